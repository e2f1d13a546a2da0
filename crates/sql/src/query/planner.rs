//! The entry into analysis: a parsed query or expression becomes a typed DataFusion plan.

use super::binder::{Binder, Bound};
use super::coerce::CastContext;
use super::expressions::Site;
use super::returned::Surrounding;
use super::routine_bodies::Bodies;
use super::scope::{DOMAIN, HIDDEN, Scope};
use crate::arrow_bridge::scalar_value;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::ExprSettings;
use crate::functions::{Registry, Volatility};
use crate::pg_catalog::VirtualTables;
use crate::pg_catalog::relations::schema_name;
use crate::response::ResultColumn;
use crate::rows::RowPlans;
use crate::table_codec::{table_lock_key, writer_lock_key};
use crate::walk::Walk;
use datafusion::common::DFSchema;
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use sqlparser::ast;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Datum, Result, SqlType};

/// All that analysis depends on. Cheap to make, one per statement.
pub struct Planner<'a> {
    pub catalog: &'a Arc<Catalog>,
    pub database: ObjectId,
    pub settings: &'a Arc<ExprSettings>,
    pub registry: &'a Arc<Registry>,
    pub virtual_tables: &'a Arc<VirtualTables>,
    /// What stands around a statement that is a part of another.
    pub surrounding: Surrounding<'a>,
}

/// A query that is ready to run any number of times: nothing in it depends on a snapshot.
#[derive(Clone, Debug)]
pub struct AnalyzedQuery {
    /// Typed, with placeholders; not optimised.
    pub plan: LogicalPlan,
    /// The same query for the row executor.
    pub row_plans: Arc<RowPlans>,
    /// What the client sees. Names may repeat; the plan's own are unique.
    pub columns: Arc<[ResultColumn]>,
    /// The columns that are text only because nothing says what they are: quoted literals, and NULL.
    pub untyped: Vec<usize>,
    pub parameter_types: Vec<SqlType>,
    /// The same without those that it does not use, whose types other parts of its statement may decide.
    pub used_types: Vec<Option<SqlType>>,
    /// Tables and views it depends on, with their versions.
    pub tables: Vec<(ObjectId, u64)>,
    pub volatility: Volatility,
    /// It takes advisory locks or changes settings, so it must have run before its transaction ends.
    pub has_effects: bool,
    /// A row is computed only when the one before has been taken, so that routines see what was done with that.
    pub takes_turns: bool,
    /// The same in the row executor, which needs it only where the reader writes between the rows, or has a LIMIT that is not in the plan.
    /// About so many rows are taken then.
    pub turns: Option<usize>,
    /// FOR UPDATE and its kin, in the order written.
    pub locking: Vec<Locking>,
}

impl AnalyzedQuery {
    /// Tells it and its clones from all other queries that are there now. It stays when subplans are replaced by their rows.
    pub fn address(&self) -> usize {
        Arc::as_ptr(&self.row_plans).addr()
    }

    /// Whether it calls a function that returns a set, outside of subqueries.
    pub fn has_sets(&self) -> bool {
        let is_set = |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Unnest(_)));
        self.plan.exists(is_set).is_ok_and(|found| found)
    }

    /// The keys of its tables and views that a gateway in `region` locks before it locks their rows.
    pub fn lock_keys(&self, catalog: &Catalog, region: Option<&str>) -> Vec<Vec<u8>> {
        let key = |(oid, _): &(ObjectId, u64)| match catalog.table(*oid) {
            Some(table) => writer_lock_key(table, region),
            None => table_lock_key(*oid),
        };
        self.tables.iter().map(key).collect()
    }

    /// Its rows whose columns, by number, have these values. NULL is equal to NULL.
    pub fn with_values<'v>(
        &self,
        values: impl Iterator<Item = (usize, &'v Datum)>,
    ) -> Result<AnalyzedQuery> {
        let shown = self.plan.schema().columns();
        let mut same = Vec::new();
        for (column, value) in values {
            let (expr, sql_type) = (
                Expr::Column(shown[column].clone()),
                &self.columns[column].sql_type,
            );
            let metadata = FieldMetadata::from(self.plan.schema().field(column).as_ref());
            same.push(match value.is_null() {
                true => expr.is_null(),
                false => expr.eq(Expr::Literal(
                    scalar_value(value, sql_type)?,
                    Some(metadata),
                )),
            });
        }
        let Some(same) = same.into_iter().reduce(Expr::and) else {
            return Ok(self.clone());
        };
        let filtered = |plan| {
            let filter = Filter::try_new(same.clone(), Arc::new(plan));
            filter
                .map(LogicalPlan::Filter)
                .map_err(super::errors::from_datafusion)
        };
        Ok(AnalyzedQuery {
            plan: filtered(self.plan.clone())?,
            row_plans: Arc::new(self.row_plans.changed(filtered)?),
            ..self.clone()
        })
    }
}

/// A row-locking clause.
#[derive(Clone, Debug, PartialEq)]
pub struct Locking {
    pub strength: LockStrength,
    pub wait: LockWait,
    /// The FROM items that OF names. `None`: rows of all tables are locked.
    pub tables: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockStrength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

/// Of several clauses for one table, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockWait {
    Block,
    SkipLocked,
    NoWait,
}

impl<'a> Planner<'a> {
    /// Analyses a query. `declared` are the parameter types the client gave; `None` is to be inferred.
    pub fn query(&self, query: &ast::Query, declared: &[Option<SqlType>]) -> Result<AnalyzedQuery> {
        let (binder, bound) = self.bind(query, declared, Bodies::default())?;
        self.analyzed(binder, bound)
    }

    /// The same for one that is a statement by itself, or is over before its statement writes: see [`super::routine_bodies`].
    pub fn whole_query(
        &self,
        query: &ast::Query,
        declared: &[Option<SqlType>],
    ) -> Result<AnalyzedQuery> {
        let bodies = Bodies {
            may_be_volatile: true,
            ..Bodies::default()
        };
        let (binder, bound) = self.bind(query, declared, bodies)?;
        match binder.bodies.has_volatile && binder.is_volatile() {
            true => self.query(query, declared),
            false => self.analyzed(binder, bound),
        }
    }

    /// Twice if relations turn out to need witnesses ([`super::presence`]).
    pub(super) fn bind(
        &self,
        query: &ast::Query,
        declared: &[Option<SqlType>],
        bodies: Bodies,
    ) -> Result<(Binder<'_>, Bound)> {
        let bind = |witnesses| -> Result<_> {
            let mut binder = Binder::new(self, declared.to_vec());
            (binder.witnesses.given, binder.bodies) = (witnesses, bodies);
            binder.show_system_columns(query);
            let bound = binder.surrounded(|binder| binder.query(query, None))?;
            Ok((binder, bound))
        };
        let (binder, bound) = bind(BTreeSet::new())?;
        match binder.witnesses.missed.is_empty() {
            true => Ok((binder, bound)),
            false => bind(binder.witnesses.missed),
        }
    }

    fn analyzed(&self, mut binder: Binder<'_>, bound: Bound) -> Result<AnalyzedQuery> {
        let untyped = (0..bound.columns.len())
            .filter(|at| bound.columns[*at].ty == SqlType::Unknown)
            .collect();
        let bound = binder.settle_unknowns(bound)?;
        let columns = bound
            .columns
            .iter()
            .map(|column| ResultColumn {
                name: column.name.clone(),
                sql_type: column.shown_type(),
                table: column.table,
                attribute: column.attribute,
                domain: column.domain,
            })
            .collect();
        let parts = binder.finish();
        let plan = super::nested::settle(bound.plan.clone())?;
        let row_plans = Arc::new(RowPlans::new(
            bound.plan,
            super::nested::runs_for_each_row(&plan),
            parts.acts.is_some() || !parts.locking.is_empty(),
        ));
        if let Some(acts) = parts.acts {
            super::actions::check_places(&plan, acts)?;
        }
        Ok(AnalyzedQuery {
            row_plans,
            takes_turns: (parts.has_effects
                || parts.locks_by_calls
                || parts.calls_routines && super::in_order::calls_reading_routine(&plan))
                && super::in_order::may_end_early(&plan),
            turns: None,
            plan,
            columns,
            untyped,
            parameter_types: parts.parameter_types,
            used_types: parts.used_types,
            tables: parts.tables,
            volatility: parts.volatility,
            has_effects: parts.has_effects || parts.calls_routines,
            locking: parts.locking,
        })
    }

    /// The same planner, whose tables have `xmin` if that is `wanted`, or if they had it before.
    pub(crate) fn showing_xmin(&self, wanted: bool) -> Planner<'a> {
        let mut surrounding = self.surrounding;
        surrounding.shows_xmin |= wanted;
        Planner {
            surrounding,
            ..*self
        }
    }

    /// The type that a statement names.
    pub fn sql_type(&self, data_type: &ast::DataType) -> Result<SqlType> {
        let path = &self.settings.search_path;
        super::type_names::in_catalog(data_type, self.catalog, self.database, path)
    }

    /// The columns that FROM items bring: the name of each one's relation, and its own. `with_hidden`: also those that no `*`
    /// stands for, and witnesses.
    pub fn columns_of(
        &self,
        from: &[ast::TableWithJoins],
        with_hidden: bool,
        declared: &[Option<SqlType>],
    ) -> Result<Vec<(String, String)>> {
        let mut binder = Binder::new(self, declared.to_vec());
        let (_, scope) = binder.surrounded(|binder| binder.from(from, None))?;
        let columns = scope.relations.iter().flat_map(|relation| {
            let columns = relation
                .columns
                .iter()
                .enumerate()
                .filter(|(_, it)| match with_hidden {
                    // These are fetched in case that they are named, which is checked apart.
                    true => !binder.permission.refuses(&it.value.expr),
                    false => !it.hidden,
                });
            let names = columns.map(|(place, _)| relation.name_at(place));
            let witness = with_hidden && relation.row.nullable;
            let names = names.chain(witness.then(|| super::WITNESS.into()));
            names.map(move |name| (relation.alias.clone(), name))
        });
        let all: Vec<_> = columns.collect();
        // Tables of two schemas may have one name.
        let once = |column: &&(String, String)| all.iter().filter(|c| c == column).count() == 1;
        Ok(all.iter().filter(once).cloned().collect())
    }

    /// The names of the columns that `*` stands for. Each has its relation's before it, unless USING has computed it.
    pub(crate) fn star_of(
        &self,
        from: &[ast::TableWithJoins],
        declared: &[Option<SqlType>],
    ) -> Result<Vec<ast::Expr>> {
        let mut binder = Binder::new(self, declared.to_vec());
        let (_, scope) = binder.surrounded(|binder| binder.from(from, None))?;
        let names = scope.visible.iter().filter(|it| !it.hidden).map(|column| {
            let alone = || ast::Expr::Identifier(ast::Ident::with_quote('"', &column.name));
            scope.long_name(&column.value.expr).unwrap_or_else(alone)
        });
        Ok(names.collect())
    }

    /// By their places, the names in an expression that mean a variable or a column of `from`: as a parameter, or with their relation.
    pub(crate) fn meanings(
        &self,
        from: &[ast::TableWithJoins],
        expr: &ast::Expr,
        declared: &[Option<SqlType>],
    ) -> Result<Vec<(sqlparser::tokenizer::Span, ast::Expr)>> {
        let mut binder = Binder::new(self, declared.to_vec());
        let scope = binder.surrounded(|binder| {
            let (_, scope) = binder.from(from, None)?;
            binder.names_met = Some(Vec::new());
            binder.expr(expr, &Site::plain(&scope, super::binder::LONE_CLAUSE))?;
            Ok(scope)
        })?;
        let meaning = |(name, value): (ast::Expr, Expr)| {
            let written = match value {
                Expr::Placeholder(own) => ast::Expr::value(ast::Value::Placeholder(own.id)),
                Expr::OuterReferenceColumn(_, column) => scope.long_name(&Expr::Column(column))?,
                value => scope.long_name(&value)?,
            };
            Some((super::permission::last_name(&name)?.span, written))
        };
        Ok(binder
            .names_met
            .into_iter()
            .flatten()
            .filter_map(meaning)
            .collect())
    }

    /// Analyses an expression over the columns of `schema`. With a `target` it is converted to that
    /// type as far as the context allows; otherwise, and when that is not possible, it keeps its own
    /// (the caller compares and words the error). Parameter types found are written to `declared`.
    pub fn scalar(
        &self,
        expr: &ast::Expr,
        schema: &DFSchema,
        target: Option<(&SqlType, CastContext)>,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<Expr> {
        self.typed_scalar(expr, schema, target, declared)
            .map(|(expr, _)| expr)
    }

    /// [`Planner::scalar`], with the expression's SQL type.
    pub fn typed_scalar(
        &self,
        expr: &ast::Expr,
        schema: &DFSchema,
        target: Option<(&SqlType, CastContext)>,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<(Expr, SqlType)> {
        let mut binder = Binder::new(self, std::mem::take(declared));
        let mut scope = Scope::of_schema(schema);
        for relation in &mut scope.relations {
            let oid = schema.metadata().get(&relation.alias);
            let oid = oid.and_then(|it| it.parse().ok());
            relation.schema = oid.map(|it| schema_name(self.catalog, it).to_string());
        }
        let result = binder.surrounded(|binder| binder.scalar(expr, &scope, target));
        if let Some(acts) = binder.acts {
            return Err(super::actions::misplaced(acts));
        }
        *declared = binder.into_declared();
        result.map(|typed| (typed.expr, typed.ty))
    }

    /// The columns of a table as a plan's schema: live columns, qualified by `alias`. If that is the table's name, the metadata has the id
    /// of the table's schema under it, so that expressions may write `schema.table.column`.
    pub fn table_schema(table: &Table, alias: &str) -> Result<DFSchema> {
        let mut schema = super::provider::arrow_schema(table);
        let hidden = [table.hidden_column(), table.xmin_column()];
        let mut fields = schema.fields.to_vec();
        for (field, (position, column)) in fields.iter_mut().zip(table.live_columns()) {
            let domain = column.domain.filter(|it| !it.array);
            let marks = [
                (hidden.contains(&Some(position))).then(|| (HIDDEN, String::new())),
                domain.map(|it| (DOMAIN, it.oid.to_string())),
            ];
            for (key, value) in marks.into_iter().flatten() {
                (Arc::make_mut(field).metadata_mut()).insert(key.to_owned(), value);
            }
        }
        schema.fields = fields.into();
        if alias == table.name {
            (schema.metadata).insert(table.name.clone(), table.schema.to_string());
        }
        // As a string the name would be parsed: folded, and cut at its dots.
        let alias = datafusion::common::TableReference::bare(alias);
        DFSchema::try_from_qualified_schema(alias, &schema).map_err(super::errors::from_datafusion)
    }
}
