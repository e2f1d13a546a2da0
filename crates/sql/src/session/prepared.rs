//! A statement with its plan, good for any number of executions.

use super::{Session, run};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::editions::Edition;
use crate::catalog::reads::{CatalogReads, Recording};
use crate::direct::{DirectQuery, compile_query};
use crate::dml::with::WithPlan;
use crate::dml::{self, DmlPlan};
use crate::plan_cache::{MAX_TEXT_BYTES, PlanKey};
use crate::pruning::Pruning;
use crate::query::KeptRows;
use crate::query::returned::Surrounding;
use crate::query::routine_calls::ProcedureCall;
use crate::query::{AnalyzedQuery, Planner};
use crate::response::ResultColumn;
use crate::routines::PlannedCalls;
use crate::table_codec::spans_of_tables;
use crate::table_codec::{Locked, prefix_span, writer_lock_key};
use sqlparser::ast;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::Statement;
use txn::kv::Span;
use types::{Datum, Error, Result, SqlState, SqlType, key};

pub struct Prepared {
    pub text: Arc<str>,
    pub statement: Statement,
    pub plan: Plan,
    pub calls: PlannedCalls,
    pub parameter_types: Vec<SqlType>,
    /// `None`: the statement returns no rows.
    pub columns: Option<Arc<[ResultColumn]>>,
    /// What the client declared, to plan again.
    pub declared: Vec<Option<SqlType>>,
    /// A catalog of the edition that it was planned with.
    pub(super) catalog: Arc<Catalog>,
    basis: Basis,
    reads: CatalogReads,
    /// The keys of its tables.
    spans: Box<[Span]>,
    /// Of a query that locks rows: the lock keys of its tables, but for [`Prepared::locked_partitions`].
    pub(super) query_locks: Box<[Vec<u8>]>,
    /// One of them is regional by row.
    pub(super) is_by_row: bool,
    /// A materialized view among them that has no data. It may be planned with, and not read.
    unpopulated: Option<Box<str>>,
    /// What its tree and its plan take ([`Session::parse_counted`]).
    pub(super) memory: KeptRows,
    /// Of a text whose literals were lifted out: the last statement of its shape ran without DataFusion, which plans better
    /// with the literals.
    pub(super) is_small: std::sync::atomic::AtomicBool,
    /// Of EXPLAIN ANALYZE whose literals were lifted out: the plan that its statement has by itself.
    pub(super) explained: Option<Arc<Prepared>>,
    /// Of CREATE TABLE AS or its like that is planned for one EXPLAIN ANALYZE: where its query counts.
    pub(super) profile: Option<Arc<crate::explain::profile::Profile>>,
    /// Of all plans of its text.
    pub(super) cost: Arc<admission::Cost>,
    /// From its first execution by a client on.
    pub(super) shape: std::sync::OnceLock<Arc<crate::monitor::shape::Shape>>,
}

/// What a text's plan follows from.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Basis {
    /// See [`PlanKey::space`].
    pub space: u64,
    pub edition: Edition,
}

pub enum Plan {
    Query {
        analyzed: AnalyzedQuery,
        /// Set when the direct executor takes it.
        direct: Option<DirectQuery>,
    },
    Change(DmlPlan),
    With(WithPlan),
    Call(ProcedureCall),
    /// Session and definition statements are carried out from their syntax.
    Other,
}

impl Prepared {
    /// Whether the types of its parameters are those of a query within it, as in DECLARE. Nothing tells when a definition
    /// has outdated them, so it must not be found by its text later.
    pub(super) fn has_inner_parameters(&self) -> bool {
        matches!(self.plan, Plan::Other) && !self.parameter_types.is_empty()
    }

    /// The types of its parameters, to plan a part of it with.
    pub fn declared_types(&self) -> Vec<Option<SqlType>> {
        self.parameter_types.iter().cloned().map(Some).collect()
    }

    /// The catalog that it was planned with. What the planner has not read may be outdated there.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Whether planning it with this catalog, which is of this basis, would give the same.
    #[inline]
    pub(super) fn holds(&self, basis: Basis, catalog: &Catalog) -> bool {
        self.basis == basis
            || self.basis.space == basis.space && self.reads.are_same(&self.catalog, catalog)
    }

    /// Tables and views that the plan depends on, with their versions.
    pub fn tables(&self) -> Vec<(ObjectId, u64)> {
        match &self.plan {
            Plan::Query { analyzed, .. } => analyzed.tables.clone(),
            Plan::Change(plan) => plan.tables.clone(),
            Plan::With(plan) => plan.tables().collect(),
            Plan::Call(_) | Plan::Other => Vec::new(),
        }
    }

    /// Those whose rows it may write.
    pub fn written_tables(&self) -> Vec<ObjectId> {
        let keys: Vec<&[u8]> = match &self.plan {
            Plan::Change(plan) => plan.lock_keys().collect(),
            Plan::With(plan) => plan.lock_keys().collect(),
            _ => Vec::new(),
        };
        let tables = keys.into_iter().filter_map(|key| match Locked::of(key)? {
            Locked::Table(oid) => Some(oid),
            Locked::Advisory { .. } => None,
        });
        tables.collect()
    }

    /// Of a query that locks rows in partitions: only those that an execution looks into are locked as tables.
    pub(super) fn locked_partitions(&self) -> Option<&Pruning> {
        match &self.plan {
            Plan::Query { direct, .. } => direct.as_ref().filter(|it| it.locks_rows())?.pruning(),
            _ => None,
        }
    }

    /// Where it reads at its snapshot: all keys of its tables.
    pub fn spans(&self) -> &[Span] {
        &self.spans
    }

    pub(super) fn check_populated(&self) -> Result<()> {
        let Some(name) = &self.unpopulated else {
            return Ok(());
        };
        Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("materialized view \"{name}\" has not been populated"),
        )
        .hint("Use the REFRESH MATERIALIZED VIEW command."))
    }

    /// It is a query that locks nothing and calls nothing that may write.
    pub(super) fn only_reads(&self) -> bool {
        let Plan::Query { analyzed, .. } = &self.plan else {
            return false;
        };
        analyzed.locking.is_empty() && !analyzed.has_effects && !self.calls.needs_session
    }

    /// Runs without DataFusion.
    pub fn is_direct(&self) -> bool {
        match &self.plan {
            Plan::Query { direct, .. } => direct.is_some(),
            Plan::Change(plan) => plan.is_direct(),
            Plan::With(_) | Plan::Call(_) | Plan::Other => false,
        }
    }
}

/// Bytes of the syntax tree and the plans for each word of a statement; measured with lists of values.
const BYTES_PER_WORD: usize = 1200;
/// How often they hold a long constant.
const TEXT_COPIES: usize = 4;

impl Session {
    /// Parses a statement. One that is too long for the plan cache counts among what queries hold, from before its tree is made.
    pub(super) fn parse_counted(&self, text: &str) -> Result<(Statement, KeptRows)> {
        let mut memory = KeptRows::default();
        if text.len() > MAX_TEXT_BYTES {
            memory = self.instance.runtime.kept_rows();
            memory.add_bytes(
                syntax::text::count_words(text)? * BYTES_PER_WORD + text.len() * TEXT_COPIES,
            )?;
        }
        Ok((Statement::parse(text)?, memory))
    }

    /// Plans a statement against the newest catalog: definitions acknowledged before this call count,
    /// whichever gateway they were made at.
    pub(super) async fn plan_newest(
        &mut self,
        text: Arc<str>,
        statement: Statement,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Prepared> {
        if run::is_planned(&statement) || run::looks_names_up(&statement) && text.contains('$') {
            self.see_definitions_for(&statement).await?;
        }
        self.plan(text, statement, declared)
    }

    /// With this session's database and settings.
    pub(super) fn planner<'a>(
        &'a self,
        catalog: &'a Arc<Catalog>,
        surrounding: Surrounding<'a>,
    ) -> Planner<'a> {
        Planner {
            catalog,
            database: self.database_oid,
            settings: &self.expr_settings,
            registry: &self.instance.registry,
            virtual_tables: &self.instance.virtual_tables,
            surrounding,
        }
    }

    /// Plans a statement against the catalog as this session sees it.
    pub(super) fn plan(
        &mut self,
        text: Arc<str>,
        statement: Statement,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Prepared> {
        self.plan_for(text, statement, declared, &[])
    }

    /// The same for one execution, with the `values` of its parameters.
    fn plan_for(
        &mut self,
        text: Arc<str>,
        statement: Statement,
        declared: Vec<Option<SqlType>>,
        values: &[Datum],
    ) -> Result<Prepared> {
        let _span = types::trace::Span::child("plan");
        self.refresh_settings();
        let context = self.context_without_rows();
        let (catalog, basis) = (Arc::clone(&self.kept.plan_catalog), self.kept.basis);
        let recording = Recording::begin(self.database_oid, declared.iter().flatten());
        self.check_temporary()?;
        let (variables, calls) = (self.routines.variables.clone(), Default::default());
        let surrounding = Surrounding {
            variables: variables.as_deref(),
            calls: Some(&calls),
            context: Some(&context),
            values: Some(values),
            is_applied: self.applies && !self.in_routine(),
            ..Surrounding::default()
        };
        let planner = self.planner(&catalog, surrounding);
        let parts = dml::with::plan_locking(&planner, &statement, &declared)?;
        let with_parts = |plan: WithPlan| {
            let types = plan.parameter_types.clone();
            let columns = plan.columns.clone();
            (Plan::With(plan), types, columns)
        };
        let (plan, parameter_types, columns) = match (parts, &statement) {
            (Some(parts), _) => with_parts(parts),
            (None, Statement::Query(query)) => {
                let analyzed = planner.whole_query(query, &declared)?;
                let direct = compile_query(&analyzed);
                if direct.is_none() && !analyzed.locking.is_empty() {
                    with_parts(dml::with::plan(&planner, query, &declared)?)
                } else {
                    let columns = Arc::clone(&analyzed.columns);
                    let types = analyzed.parameter_types.clone();
                    (Plan::Query { analyzed, direct }, types, Some(columns))
                }
            }
            (None, Statement::Change(change)) => {
                let plan = dml::plan(&planner, change, &declared)?;
                let types = plan.parameter_types.clone();
                let columns = plan.returning.clone();
                (Plan::Change(plan), types, columns)
            }
            (None, Statement::ChangeWith(query)) => {
                with_parts(dml::with::plan(&planner, query, &declared)?)
            }
            (None, Statement::Call(call)) => {
                let call = planner.procedure_call(call, &declared)?;
                let column = |(name, sql_type): &(String, SqlType)| ResultColumn {
                    sql_type: sql_type.clone(),
                    ..super::utility::text_column(name)
                };
                let columns = match &call.callee.returns {
                    SqlType::Composite(row) => Some(row.fields().iter().map(column).collect()),
                    _ => None,
                };
                let types = call.parameter_types.clone();
                (Plan::Call(call), types, columns)
            }
            (None, Statement::Refused(refusal)) => return Err(refusal.clone()),
            (None, other) => {
                let types = self.types_of_inner(other, &text, &declared)?;
                (Plan::Other, types, self.columns_of(other)?)
            }
        };
        let mut prepared = Prepared {
            cost: self.instance.gate.cost_of(self.database_oid, &text),
            text,
            statement,
            plan,
            parameter_types,
            calls: calls.into_inner(),
            columns,
            declared,
            catalog,
            basis,
            reads: CatalogReads::default(),
            spans: Box::default(),
            query_locks: Box::default(),
            is_by_row: false,
            unpopulated: None,
            is_small: false.into(),
            explained: None,
            profile: None,
            shape: Default::default(),
            memory: KeptRows::default(),
        };
        let tables = prepared.tables().into_iter();
        // A view among them has no keys; its tables are among them, too.
        let tables = tables.filter_map(|(oid, _)| prepared.catalog.table(oid));
        for table in tables.clone().filter(|table| table.locality.is_some()) {
            let keys = prefix_span(&key::table_prefix(table.data_id));
            let shards = self.instance.coordinator.shards();
            shards.set_global(&keys, table.is_global());
        }
        prepared.is_by_row = tables.clone().any(|table| table.is_by_row());
        let unpopulated = tables.clone().find(|table| !table.is_populated());
        prepared.unpopulated = unpopulated.map(|table| table.name.as_str().into());
        let spans = spans_of_tables(tables.map(|table| table.data_id).collect());
        prepared.spans = match prepared.calls.shares_snapshot {
            true => [Span {
                start: key::table_prefix(0).to_vec().into(),
                end: key::table_prefix(u32::MAX).to_vec().into(),
            }]
            .into(),
            false => spans,
        };
        if let Plan::Query { analyzed, .. } = &prepared.plan
            && !analyzed.locking.is_empty()
        {
            let region = self.expr_settings.region.as_deref();
            let leaves = prepared.locked_partitions().into_iter();
            let leaves = leaves.flat_map(|it| &it.family.leaves);
            let later: BTreeSet<_> = leaves.map(|it| writer_lock_key(it, region)).collect();
            let mut keys = analyzed.lock_keys(&prepared.catalog, region);
            keys.retain(|key| !later.contains(key));
            prepared.query_locks = keys.into();
        }
        prepared.reads = recording.finish();
        Ok(prepared)
    }

    /// The plan of a statement that the client keeps, made anew if the catalog or the search path has changed
    /// under it. Parameters keep the types that the client was told.
    pub(super) async fn current_kept(&mut self, kept: &Arc<Prepared>) -> Result<Arc<Prepared>> {
        self.refresh_settings();
        if self.is_current(kept) {
            return Ok(Arc::clone(kept));
        }
        let types = kept.parameter_types.iter();
        let catalog = self.catalog();
        let declared = types.map(|sql_type| catalog.sql_type(sql_type.oid(), -1));
        Box::pin(self.plan_again(kept, declared.collect())).await
    }

    /// The types of the parameters in a query that is part of a statement of another kind, as in `DECLARE c CURSOR
    /// FOR SELECT $1`. It is planned here for them alone.
    fn types_of_inner(
        &mut self,
        statement: &Statement,
        text: &str,
        declared: &[Option<SqlType>],
    ) -> Result<Vec<SqlType>> {
        if !text.contains('$') {
            return Ok(Vec::new());
        }
        let inner = match statement {
            Statement::Explain { statement, .. } => statement.explained(),
            other => other.inner_query(),
        };
        match inner {
            Some(inner) => Ok(self
                .plan("".into(), inner, declared.to_vec())?
                .parameter_types),
            None => Ok(Vec::new()),
        }
    }

    /// The query of a cursor, if its rows can tell which rows of tables they are made of.
    pub(super) fn trace(
        &mut self,
        query: &ast::Query,
        declared: &[Option<SqlType>],
        values: &[Datum],
    ) -> Result<Option<dml::TracedQuery>> {
        let (context, catalog) = (self.context_without_rows(), self.catalog());
        let (variables, calls) = (self.routines.variables.clone(), Default::default());
        let surrounding = Surrounding {
            variables: variables.as_deref(),
            calls: Some(&calls),
            context: Some(&context),
            values: Some(values),
            ..Surrounding::default()
        };
        let planner = self.planner(&catalog, surrounding);
        let analyzed = planner.query(query, declared)?;
        if calls.lock().needs_session {
            return Ok(None);
        }
        dml::TracedQuery::for_cursor(&planner, query, &analyzed)
    }

    /// From the plan cache. It may be outdated.
    pub(super) fn kept_plan(&self, text: &str) -> Option<Arc<Prepared>> {
        self.instance.plans.get(self.plan_key(text))
    }

    pub(super) fn keep_plan(&self, text: &str, plan: &Arc<Prepared>) {
        // The columns of these are those of a cursor or a statement that only this session has, and only for now.
        if !matches!(
            plan.statement,
            Statement::Fetch(_) | Statement::Execute { .. }
        ) {
            (self.instance.plans).put(self.plan_key(text), Arc::clone(plan));
        }
    }

    /// A transaction that has other definitions than the newest keeps its plans apart, so that they do not replace those of other sessions.
    /// A later copy may get the same address; [`Session::is_current`] tells their plans apart.
    fn plan_key<'t>(&self, text: &'t str) -> PlanKey<'t> {
        let differs = || self.basis() != self.basis_with(&self.instance.catalog.current());
        let own = self.own_catalog().filter(|_| differs());
        let own = own.map(|it| Arc::as_ptr(it).addr());
        PlanKey {
            space: self.plan_space ^ own.unwrap_or(0) as u64,
            text,
        }
    }

    /// Whether the plan still means the same.
    pub(super) fn is_current(&self, prepared: &Prepared) -> bool {
        match prepared.plan {
            Plan::Other => true,
            _ => self.with_basis(|basis, catalog| prepared.holds(basis, catalog)),
        }
    }

    /// The plan, made anew if the catalog or the search path has changed under it.
    pub(super) async fn current(&mut self, prepared: Arc<Prepared>) -> Result<Arc<Prepared>> {
        self.refresh_settings();
        if self.is_current(&prepared) {
            return Ok(prepared);
        }
        let declared = prepared.declared.clone();
        Box::pin(self.plan_again(&prepared, declared)).await
    }

    async fn plan_again(
        &mut self,
        prepared: &Prepared,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Arc<Prepared>> {
        let text = Arc::clone(&prepared.text);
        let statement = prepared.statement.clone();
        let plan = self.plan_newest(text, statement, declared).await;
        plan.map(Arc::new)
    }

    /// The same with parameters that were read for the plan. A parameter whose type has changed with a
    /// column's is read again from its text, as if the client had sent it now.
    pub(super) async fn current_with<'p>(
        &mut self,
        prepared: Arc<Prepared>,
        params: Cow<'p, [Datum]>,
    ) -> Result<(Arc<Prepared>, Cow<'p, [Datum]>)> {
        self.refresh_settings();
        if self.is_current(&prepared) {
            return Ok((self.with_values(prepared, &params)?, params));
        }
        if self.is_lifted(&prepared) {
            return Ok((Box::pin(self.plan_as_written()).await?, Cow::Borrowed(&[])));
        }
        let declared = prepared.declared.clone();
        let current = Box::pin(self.plan_again(&prepared, declared)).await?;
        let (before, now) = (&prepared.parameter_types, &current.parameter_types);
        if before == now {
            return Ok((self.with_values(current, &params)?, params));
        }
        let types = before.iter().zip(now);
        let params = params.iter().zip(types).map(|(param, (before, now))| {
            if before == now || param.is_null() {
                return Ok(param.clone());
            }
            self.read_text(&param.to_text(before, self.format_context()), now)
        });
        let params = params.collect::<Result<Vec<_>>>()?;
        Ok((self.with_values(current, &params)?, Cow::Owned(params)))
    }

    /// A plan that can run with these parameters: see [`PlannedCalls::needs_values`].
    #[inline]
    fn with_values(&mut self, prepared: Arc<Prepared>, params: &[Datum]) -> Result<Arc<Prepared>> {
        if !prepared.calls.needs_values {
            return Ok(prepared);
        }
        let (text, statement) = (Arc::clone(&prepared.text), prepared.statement.clone());
        let plan = self.plan_for(text, statement, prepared.declared_types(), params)?;
        match plan.calls.needs_values {
            true => Err(Error::internal("a parameter has no value")),
            false => Ok(Arc::new(plan)),
        }
    }
}

/// Whether rows with these columns look the same to a client: names and types with their modifiers.
pub(super) fn same_columns(a: Option<&[ResultColumn]>, b: Option<&[ResultColumn]>) -> bool {
    let (Some(a), Some(b)) = (a, b) else {
        return a.is_none() && b.is_none();
    };
    // A type that a user made stays the same with another label.
    let same_type = |a: &SqlType, b: &SqlType| {
        a == b || (a.user_type().is_some() && a.user_type() == b.user_type() && a.same_base(b))
    };
    let same = |(a, b): (&ResultColumn, &ResultColumn)| {
        a.name == b.name
            && same_type(&a.sql_type, &b.sql_type)
            && a.domain_array() == b.domain_array()
    };
    std::ptr::eq(a, b) || (a.len() == b.len() && a.iter().zip(b).all(same))
}

/// PostgreSQL's refusal. JDBC and ActiveRecord know it by the routine, and prepare anew.
pub(super) fn columns_changed() -> Error {
    Error::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "cached plan must not change result type",
    )
    .routine("RevalidateCachedQuery")
}
