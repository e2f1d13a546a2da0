//! Subqueries over system catalogs that run for each row, as tools write them:
//! `(SELECT … FROM pg_attrdef d WHERE d.adrelid = a.attrelid AND …)`.
//!
//! Catalogs have no indexes, so this makes one. What the subquery reads regardless of the outer row is computed once and
//! grouped by the columns that its condition compares with outer values. For each outer row, the direct executor runs the
//! subquery on that group alone.

use super::errors::external;
use super::{KeptRows, in_order, virtual_table};
use crate::arrow_bridge::{datum_at, sql_type_of};
use crate::context::StatementContext;
use crate::direct::{Input, Scalar, StepsOver};
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, LogicalPlan, Operator};
use datafusion::physical_plan::execute_stream;
use futures::StreamExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, Row, SqlType, compare::DatumKey};

pub(super) struct CatalogLookup {
    groups: BTreeMap<Vec<DatumKey>, Vec<Row>>,
    /// Of parameters alone: the key of the group.
    key: Vec<Scalar>,
    steps: StepsOver,
    _memory: KeptRows,
}

impl CatalogLookup {
    /// `plan` has parameters for what it takes from outside. `None`: it is of another kind.
    pub async fn new(
        plan: &LogicalPlan,
        state: &SessionState,
        ctx: &StatementContext,
    ) -> Result<Option<CatalogLookup>> {
        let Some(filter) = filter_of_catalogs(plan) else {
            return Ok(None);
        };
        let (fixed, varying): (Vec<&Expr>, Vec<&Expr>) = split_conjunction(&filter.predicate)
            .into_iter()
            .partition(|term| is_fixed(term));
        let input = Input {
            schema: filter.input.schema(),
            places: None,
        };
        let (columns, key): (Vec<usize>, Vec<Scalar>) = varying
            .into_iter()
            .filter_map(|term| key_part(term, &input))
            .unzip();
        let Some(steps) = StepsOver::new(plan, &filter.input).filter(|_| !key.is_empty()) else {
            return Ok(None);
        };
        let source = match conjunction(fixed.into_iter().cloned()) {
            Some(fixed) => LogicalPlan::Filter(Filter::try_new(fixed, Arc::clone(&filter.input))?),
            None => filter.input.as_ref().clone(),
        };
        let types: Vec<SqlType> = source
            .schema()
            .fields()
            .iter()
            .map(|field| sql_type_of(field))
            .collect();
        let mut batches = execute_stream(
            in_order::physical_plan(source, state).await?,
            state.task_ctx(),
        )?;
        let (mut groups, mut memory) =
            (BTreeMap::<_, Vec<Row>>::new(), ctx.large_values.kept_rows());
        while let Some(batch) = batches.next().await.transpose()? {
            for at in 0..batch.num_rows() {
                let values = batch
                    .columns()
                    .iter()
                    .zip(&types)
                    .map(|(array, ty)| datum_at(array, at, ty));
                let row = values.collect::<types::Result<Row>>().map_err(external)?;
                memory.add(std::slice::from_ref(&row)).map_err(external)?;
                groups
                    .entry(
                        columns
                            .iter()
                            .map(|at| DatumKey(row[*at].clone()))
                            .collect(),
                    )
                    .or_default()
                    .push(row);
            }
        }
        Ok(Some(CatalogLookup {
            groups,
            key,
            steps,
            _memory: memory,
        }))
    }

    /// `None`: the key cannot be computed. Other terms of the condition may be there to prevent that.
    pub fn rows(
        &self,
        parameters: &[Datum],
        ctx: &StatementContext,
    ) -> types::Result<Option<Vec<Row>>> {
        let key = self
            .key
            .iter()
            .map(|part| part.eval(&[], parameters, ctx).ok().map(DatumKey));
        let group = key
            .collect::<Option<Vec<_>>>()
            .map(|key| self.groups.get(&key).cloned().unwrap_or_default());
        group
            .map(|group| self.steps.run(group, parameters, ctx))
            .transpose()
    }
}

/// The same for all outer rows.
fn is_fixed(expr: &Expr) -> bool {
    let varies = |part: &Expr| {
        Ok(matches!(part, Expr::Placeholder(_)) || super::nested::subquery_in(part).is_some())
    };
    !expr.is_volatile() && !expr.exists(varies).unwrap_or(true)
}

/// The first filter whose input is fixed, and reads catalogs without multiplying them.
fn filter_of_catalogs(plan: &LogicalPlan) -> Option<&Filter> {
    let [input] = plan.inputs()[..] else {
        return None;
    };
    let fits = |node: &LogicalPlan| {
        node.expressions().iter().all(is_fixed)
            && match node {
                LogicalPlan::TableScan(scan) => virtual_table::table_of(&scan.source).is_some(),
                LogicalPlan::Join(join) => join.filter.is_some() || !join.on.is_empty(),
                other => matches!(
                    other,
                    LogicalPlan::Projection(_)
                        | LogicalPlan::SubqueryAlias(_)
                        | LogicalPlan::Filter(_)
                ),
            }
    };
    match plan {
        LogicalPlan::Filter(filter) if !input.exists(|node| Ok(!fits(node))).ok()? => Some(filter),
        _ => filter_of_catalogs(input),
    }
}

/// `column = value from outside`, of a type whose equal values are identical.
fn key_part(term: &Expr, input: &Input<'_>) -> Option<(usize, Scalar)> {
    let Expr::BinaryExpr(BinaryExpr {
        left,
        op: Operator::Eq,
        right,
    }) = term
    else {
        return None;
    };
    [(left, right), (right, left)]
        .into_iter()
        .find_map(|(column, value)| {
            let at = input.schema.maybe_index_of_column(column.try_as_col()?)?;
            let ty = sql_type_of(input.schema.field(at));
            let is_plain =
                ty.is_oid() || ty.is_integer() || matches!(ty, SqlType::Name | SqlType::Text);
            let value = Scalar::compile(value, input)
                .filter(|value| is_plain && value.is_row_independent() && !value.is_volatile())?;
            Some((at, value))
        })
}
