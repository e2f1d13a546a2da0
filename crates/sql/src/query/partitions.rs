//! The rows of a table with children in plans: a scan for each family of its leaves ([`crate::pruning`]).

use super::async_methods::scan_by;
use super::binder::Binder;
use super::errors::from_datafusion;
use super::key_function::{keyed_argument, value_of_key};
use super::provider::{ROW_KEY, TableData, arrow_schema};
use super::statement::Statement;
use crate::arrow_bridge::{field, scalar_value, sql_type_of};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::direct::derived::Definitions;
use crate::direct::{Input, Scalar};
use crate::pruning::{Family, Pruning};
use crate::walk::Walk;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result as DfResult, TableReference};
use datafusion::datasource::{DefaultTableSource, provider_as_source};
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, TableProviderFilterPushDown, TableScan,
    TableSource, TableType, Union,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column as PhysicalColumn, Literal};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;
use types::{Datum, Result, SqlType};

/// The column that says which leaf a row is of. No client can write this name.
pub(crate) const LEAF: &str = "\u{1}leaf";

/// Leaves whose scans are prepared side by side: each may ask another node.
const LEAVES_AT_ONCE: usize = 16;

/// A family as DataFusion scans it.
struct FamilyData {
    family: Arc<Family>,
    /// The live columns of its leaves, [`LEAF`] and perhaps [`ROW_KEY`].
    schema: SchemaRef,
    /// The positions of those columns.
    positions: Vec<usize>,
    definitions: Definitions,
}

/// The family behind a scan's source, if it is one.
pub(crate) fn family_of(source: &Arc<dyn TableSource>) -> Option<&Arc<Family>> {
    Some(&data_of(source)?.family)
}

pub(super) fn definitions_of(source: &Arc<dyn TableSource>) -> Option<&Definitions> {
    Some(&data_of(source)?.definitions)
}

/// Those that its conditions leave; none if it is no scan of a family.
pub(super) fn leaves_read_by(
    scan: &TableScan,
    context: &StatementContext,
) -> DfResult<Vec<Arc<Table>>> {
    let Some(data) = data_of(&scan.source) else {
        return Ok(Vec::new());
    };
    let pruning = data.pruning(&scan.filters)?;
    Ok(pruning.select(&[], context).leaves().cloned().collect())
}

fn data_of(source: &Arc<dyn TableSource>) -> Option<&FamilyData> {
    let source = source.as_ref().downcast_ref::<DefaultTableSource>()?;
    let provider: &dyn std::any::Any = source.table_provider.as_ref();
    provider.downcast_ref()
}

impl Binder<'_> {
    /// A plan called `reference` with the table's columns, [`LEAF`] and, if `keyed`, [`ROW_KEY`]. With `only` it has no rows.
    pub(super) fn partition_rows(
        &mut self,
        table: &Arc<Table>,
        reference: &TableReference,
        keyed: bool,
        only: bool,
    ) -> Result<LogicalPlanBuilder> {
        // A definition asks only what a query means, maybe while a column is being renamed in one partition after the other.
        let families = match only || self.planner.surrounding.is_unchecked {
            true => vec![Family::without_leaves(table)?],
            false => Family::all_of(self.planner, table)?,
        };
        for family in &families {
            self.depends_on_all(&family.leaves);
        }
        let planner = self.planner;
        let scan = |family: &Arc<Family>, reference: &TableReference| {
            let source = provider_as_source(Arc::new(FamilyData::new(planner, family, keyed)));
            LogicalPlanBuilder::scan(reference.clone(), source, None)
        };
        if let [family] = &families[..] {
            return scan(family, reference).map_err(from_datafusion);
        }
        let mut inputs = Vec::with_capacity(families.len());
        for family in &families {
            crate::cancel::check()?;
            let name = format!("{}{}", syntax::MARK, family.codec.table().name);
            let own = TableReference::bare(self.qualifier(&name));
            let names = table.live_columns().map(|(_, column)| column.name.as_str());
            let names = names.chain([LEAF]).chain(keyed.then_some(ROW_KEY));
            let columns = names.map(|name| Expr::Column(Column::new(Some(own.clone()), name)));
            let plan = scan(family, &own).and_then(|it| it.project(columns)?.build());
            inputs.push(Arc::new(plan.map_err(from_datafusion)?));
        }
        let union = Union::try_new(inputs).map_err(from_datafusion)?;
        let plan = LogicalPlanBuilder::from(LogicalPlan::Union(union));
        plan.alias(reference.clone()).map_err(from_datafusion)
    }
}

impl std::fmt::Debug for FamilyData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FamilyData({})", self.family.table.name)
    }
}

impl FamilyData {
    fn new(planner: &super::Planner<'_>, family: &Arc<Family>, keyed: bool) -> FamilyData {
        let table = family.codec.table();
        let mut fields = arrow_schema(table).fields().to_vec();
        fields.push(Arc::new(field(LEAF, &SqlType::Oid, false)));
        fields.extend(keyed.then(|| Arc::new(field(ROW_KEY, &SqlType::Bytea, false))));
        FamilyData {
            family: Arc::clone(family),
            definitions: Definitions::of(planner, table),
            schema: Arc::new(Schema::new(fields)),
            positions: table.live_columns().map(|(position, _)| position).collect(),
        }
    }

    fn pruning<'e>(&self, filters: impl IntoIterator<Item = &'e Expr>) -> DfResult<Pruning> {
        let schema = DFSchema::try_from(Arc::clone(&self.schema))?;
        let input = Input {
            schema: &schema,
            places: Some(&self.positions),
        };
        let terms = filters.into_iter().filter_map(|filter| {
            let plain = filter.clone().transform_up(|it| Ok(as_bound(it, &schema)));
            Scalar::compile(&plain.ok()?.data, &input)
        });
        Ok(Pruning::new(&self.family, &Vec::from_iter(terms)))
    }

    async fn scan_leaf(
        &self,
        leaf: Arc<Table>,
        state: &dyn Session,
        wanted: &[usize],
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let (oid, at_leaf) = (leaf.oid, self.positions.len());
        let stored = wanted.iter().filter(|at| **at != at_leaf);
        let stored: Vec<usize> = stored.map(|at| at_leaf.min(*at)).collect();
        let data = TableData::with_keys(leaf);
        let rows = data.scan(state, Some(&stored), filters, limit).await?;
        let Some(place) = wanted.iter().position(|at| *at == at_leaf) else {
            return Ok(rows);
        };
        let mut columns: Vec<(Arc<dyn PhysicalExpr>, String)> = Vec::new();
        for (at, field) in rows.schema().fields().iter().enumerate() {
            let column = PhysicalColumn::new(field.name(), at);
            columns.push((Arc::new(column), field.name().clone()));
        }
        let oid = scalar_value(&Datum::Oid(oid), &SqlType::Oid).map_err(super::errors::external)?;
        let metadata = FieldMetadata::from(self.schema.field(at_leaf));
        let oid = Literal::new_with_metadata(oid, Some(metadata));
        columns.insert(place, (Arc::new(oid), LEAF.into()));
        Ok(Arc::new(ProjectionExec::try_new(columns, rows)?))
    }

    async fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let context = Statement::of(state.config_options())?;
        let all: Vec<usize> = (0..self.schema.fields().len()).collect();
        let wanted = projection.unwrap_or(&all);
        let pruning = self.pruning(filters)?;
        let mut scans = Vec::new();
        for leaf in pruning.select(&[], context).leaves() {
            scans.push(self.scan_leaf(Arc::clone(leaf), state, wanted, filters, limit));
        }
        let scans = futures::stream::iter(scans).buffered(LEAVES_AT_ONCE);
        let scans: Vec<Arc<dyn ExecutionPlan>> = scans.try_collect().await?;
        match scans.is_empty() {
            true => Ok(Arc::new(EmptyExec::new(Arc::new(
                self.schema.project(wanted)?,
            )))),
            false => UnionExec::try_new(scans),
        }
    }
}

/// A part of a filter as the binder made it, before it got the keys of `equality`. Columns lose their relation's name.
fn as_bound(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let (operand, values): (&mut Expr, Vec<&mut Expr>) = match &mut expr {
        Expr::Column(column) => {
            column.relation = None;
            return Transformed::yes(expr);
        }
        Expr::BinaryExpr(it) if keyed_argument(&it.left).is_some() => {
            (&mut *it.left, vec![&mut *it.right])
        }
        Expr::BinaryExpr(it) => (&mut *it.right, vec![&mut *it.left]),
        Expr::InList(it) => (&mut *it.expr, it.list.iter_mut().collect()),
        _ => return Transformed::no(expr),
    };
    let plain = || {
        let inner = keyed_argument(operand)?;
        let (_, field) = inner.to_field(schema).ok()?;
        let sql_type = sql_type_of(&field);
        let literal = |key: &&mut Expr| {
            let Expr::Literal(key, _) = &**key else {
                return None;
            };
            let value = scalar_value(&value_of_key(key, &sql_type)?, &sql_type).ok()?;
            Some(Expr::Literal(value, Some(FieldMetadata::from(&*field))))
        };
        let literals: Option<Vec<Expr>> = values.iter().map(literal).collect();
        Some((inner.clone(), literals?))
    };
    if let Some((inner, literals)) = plain() {
        *operand = inner;
        for (value, literal) in values.into_iter().zip(literals) {
            *value = literal;
        }
    }
    Transformed::yes(expr)
}

impl TableProvider for FamilyData {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> DfResult<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| {
            let is_of_key = super::access::key_condition(&self.family.codec, filter).is_some();
            Ok(match is_of_key || self.pruning([*filter])?.may_prune() {
                true => TableProviderFilterPushDown::Inexact,
                false => TableProviderFilterPushDown::Unsupported,
            })
        };
        filters.iter().map(support).collect()
    }

    scan_by!(FamilyData::plan_scan);
}
