//! The SQL in a routine's body: planning, and running it.

use super::frame::Frame;
use crate::catalog::routines::Language;
use crate::direct::Scalar;
use crate::query::routine_calls::without_rows;
use crate::response::{Response, ResultColumn, RowCursor, RowSet, RowSource};
use crate::routines::Variables;
use crate::session::prepared::{Plan, Prepared, columns_changed, same_columns};
use crate::session::run::prevents_block;
use datafusion::logical_expr::{Expr, LogicalPlan};
use parking_lot::Mutex;
use sqlparser::ast;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::OnceLock;
use syntax::Statement;
use syntax::procedural::{FragmentId, Sql, VariableId};
use types::routine::Volatility;
use types::{CompositeType, Datum, Error, Result, Row, SqlState, SqlType};

/// A statement of a body, planned for the present types of its variables.
#[derive(Clone)]
pub(super) struct Planned {
    pub prepared: Arc<Prepared>,
    pub variables: Arc<Variables>,
    /// The records that it reads, with the type of the row that each had.
    records: Vec<(VariableId, SqlType)>,
    pub row_type: CompositeType,
    /// Of a query of one value that reads no rows and waits for nothing but routines. It needs no snapshot.
    pub scalar: Option<Scalar>,
    /// Its parameters are the variables themselves.
    pub is_in_place: bool,
    /// See [`Scalar::is_repeatable`].
    pub is_repeatable: bool,
    pub calls_routines: bool,
    pub may_take_long: bool,
    /// Its type is `integer` or `bigint`.
    pub is_integer: bool,
    /// The fragment is `[NOT] EXISTS (query)`, and this is its value if there is a row.
    exists: Option<bool>,
}

/// Most fragments only ever have one plan, which loops find without a lock.
#[derive(Default)]
pub(super) struct Plans {
    first: OnceLock<Arc<Planned>>,
    last: Mutex<Option<Arc<Planned>>>,
}

impl Plans {
    #[inline]
    pub fn first(&self) -> Option<&Planned> {
        self.first.get().map(|it| &**it)
    }

    /// Begins anew with one that is still current, if there is one.
    pub fn passed_on(&self, is_current: impl Fn(&Prepared) -> bool) -> Plans {
        let both = [self.first.get().cloned(), self.last.lock().clone()];
        // Other statements count as current with any catalog, although the columns of their rows may change.
        let holds = |it: &Prepared| !matches!(it.plan, Plan::Other) && is_current(it);
        let kept = both.into_iter().flatten().find(|it| holds(&it.prepared));
        Plans {
            first: kept.map(OnceLock::from).unwrap_or_default(),
            last: Mutex::default(),
        }
    }
}

/// What a statement gave.
pub(super) struct Outcome {
    pub planned: Arc<Planned>,
    pub rows: Option<RowCursor>,
    /// Rows that it has changed, or that were taken so far.
    pub count: u64,
}

/// Rows that are taken from a query at a time.
pub(super) const ROWS_AT_ONCE: usize = 64;

impl Outcome {
    /// Up to `limit` rows; none at the end.
    pub async fn take(&mut self, limit: usize) -> Result<Vec<Row>> {
        let Some(rows) = &mut self.rows else {
            return Err(Error::syntax("the command cannot return data"));
        };
        let taken = rows.take(limit, &mut Default::default()).await?;
        self.count += taken.len() as u64;
        Ok(taken)
    }

    /// Runs it to its end.
    pub async fn finish(mut self) -> Result<u64> {
        match self.rows.take() {
            Some(rows) => Ok(self.count + rows.into_rest().count().await? as u64),
            None => Ok(self.count),
        }
    }
}

impl Planned {
    /// Of an expression.
    #[inline]
    pub fn value_type(&self) -> &SqlType {
        match self.exists {
            Some(_) => &SqlType::Bool,
            None => &self.row_type.fields()[0].1,
        }
    }

    #[inline]
    pub fn operand_type(&self) -> Cow<'_, SqlType> {
        Cow::Borrowed(self.value_type())
    }

    /// Whether the records that it reads still have the types that it was planned for.
    #[inline]
    pub fn fits_records(&self, values: &[Datum]) -> bool {
        self.records
            .iter()
            .all(|(variable, before)| match (&values[*variable], before) {
                (Datum::Record(now), SqlType::Composite(before)) => now.row_type == *before,
                (Datum::Record(_), _) => false,
                (_, before) => matches!(before, SqlType::Record),
            })
    }
}

impl<'s> Frame<'s> {
    /// The value of an expression.
    pub async fn evaluate(&mut self, id: FragmentId) -> Result<(Datum, Cow<'s, Arc<Planned>>)> {
        let planned = match self.known(id) {
            Some(planned) => planned,
            None => Cow::Owned(Box::pin(self.plan_fragment(id)).await?),
        };
        let value = match self.evaluate_at_once(&planned)? {
            Some(value) => value,
            None => Box::pin(self.evaluate_query(&planned)).await?,
        };
        Ok((value, planned))
    }

    /// The same, converted as by an assignment.
    pub async fn evaluate_as(&mut self, id: FragmentId, to: &SqlType) -> Result<Datum> {
        let (value, planned) = self.evaluate(id).await?;
        self.convert(value, planned.value_type(), to)
    }

    pub async fn holds(&mut self, id: FragmentId) -> Result<bool> {
        Ok(matches!(
            self.evaluate_as(id, &SqlType::Bool).await?,
            Datum::Bool(true)
        ))
    }

    /// As a client would see the value; `None` for NULL.
    pub async fn evaluate_text(&mut self, id: FragmentId) -> Result<Option<String>> {
        let (value, planned) = self.evaluate(id).await?;
        Ok((!value.is_null())
            .then(|| value.to_text(planned.value_type(), self.session.format_context())))
    }

    /// `what` names it in the error if it is NULL.
    pub async fn evaluate_integer(&mut self, id: FragmentId, what: &str) -> Result<i32> {
        match self.evaluate_as(id, &SqlType::Int4).await? {
            Datum::Int4(value) => Ok(value),
            _ => Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("{what} cannot be null"),
            )),
        }
    }

    /// Routines that it calls have been tried by the machine already, if they can be.
    fn evaluate_at_once(&mut self, planned: &Planned) -> Result<Option<Datum>> {
        match planned.calls_routines {
            true => Ok(None),
            false => self.compute(planned),
        }
    }

    async fn evaluate_query(&mut self, planned: &Arc<Planned>) -> Result<Datum> {
        let params = planned.variables.values(&self.values).collect();
        let mut rows = self.execute(planned, params).await?.take(2).await?;
        if let Some(exists) = planned.exists {
            return Ok(Datum::Bool(exists != rows.is_empty()));
        }
        if rows.len() > 1 {
            return Err(Error::new(
                SqlState::CARDINALITY_VIOLATION,
                "query returned more than one row",
            ));
        }
        Ok(rows
            .pop()
            .and_then(|mut row| row.pop())
            .unwrap_or(Datum::Null))
    }

    /// Runs a statement, or those of a computed text, and gives the last one's rows.
    pub async fn run_sql(&mut self, sql: &Sql) -> Result<Outcome> {
        // What EXECUTE calls cannot end the transaction.
        let may_commit = self.may_commit;
        self.may_commit &= matches!(sql, Sql::Static(_));
        let outcome = self.prepare_and_run(sql).await;
        self.may_commit = may_commit;
        outcome
    }

    async fn prepare_and_run(&mut self, sql: &Sql) -> Result<Outcome> {
        let (planned, params) = self.prepare(sql).await?;
        if let (Sql::Static(_), Some(columns)) = (sql, &planned.prepared.columns)
            && let Some(value) = self.evaluate_at_once(&planned)?
        {
            let rows = RowSource::Ready(vec![vec![value]]);
            let rows = Some(RowCursor::new(RowSet {
                columns: Arc::clone(columns),
                rows,
            }));
            return Ok(Outcome {
                planned,
                rows,
                count: 0,
            });
        }
        self.execute(&planned, params).await
    }

    /// A plan and its parameters. Of several statements in a text, all but the last are run.
    pub async fn prepare(&mut self, sql: &Sql) -> Result<(Arc<Planned>, Vec<Datum>)> {
        let planned = match sql {
            Sql::Dynamic { text, using } => return Box::pin(self.prepare_text(*text, using)).await,
            Sql::Static(id) => match self.known(*id) {
                Some(planned) => planned.into_owned(),
                None => Box::pin(self.plan_fragment(*id)).await?,
            },
        };
        let params = planned.variables.values(&self.values).collect();
        Ok((planned, params))
    }

    async fn prepare_text(
        &mut self,
        text: FragmentId,
        using: &[FragmentId],
    ) -> Result<(Arc<Planned>, Vec<Datum>)> {
        let text = self.evaluate_text(text).await?;
        let text = text.ok_or_else(|| {
            Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "query string argument of EXECUTE is null",
            )
        })?;
        let (mut params, mut types) = (Vec::new(), Vec::new());
        for id in using {
            let (value, planned) = self.evaluate(*id).await?;
            types.push(present_type(planned.value_type(), &value));
            params.push(value);
        }
        let mut ranges = syntax::text::split_statements(&text)?
            .into_iter()
            .peekable();
        loop {
            let text = &text[ranges.next().unwrap_or_default()];
            let (statement, _memory) = self
                .session
                .parse_counted(text)
                .map_err(|error| self.within(error, text))?;
            let planned = Arc::new(
                self.plan(text, &statement, Variables::numbered(types.clone()))
                    .await?,
            );
            if ranges.peek().is_none() {
                return Ok((planned, params));
            }
            self.execute(&planned, params.clone())
                .await?
                .finish()
                .await?;
        }
    }

    pub async fn execute(&mut self, planned: &Arc<Planned>, params: Vec<Datum>) -> Result<Outcome> {
        let prepared = &planned.prepared;
        self.admit(prepared)?;
        let params = self.enter_statement(planned, params);
        let response = self.session.dispatch(Arc::clone(prepared), &params).await;
        self.leave_statement();
        let mut planned = Arc::clone(planned);
        let response = response.map_err(|error| self.within(error, &prepared.text))?;
        if self.basis.edition != self.types_edition {
            self.follow_row_types();
        }
        let (rows, count) = match response {
            Response::Rows { set, .. } => {
                // It may have waited for a definition of its table. Its caller has gone by the types from before, so only new columns fit.
                let known = prepared.columns.as_deref().unwrap_or_default();
                if !same_columns(set.columns.get(..known.len()), Some(known)) {
                    return Err(columns_changed());
                }
                if set.columns.len() > known.len() {
                    Arc::make_mut(&mut planned).row_type = row_type(&set.columns);
                }
                (Some(RowCursor::new(set)), 0)
            }
            Response::Complete(tag) => (None, count_in(&tag)),
            _ => (None, 0),
        };
        Ok(Outcome {
            planned,
            rows,
            count,
        })
    }

    /// Tells the session whose statement it is about to run. Returns all parameters.
    pub fn enter_statement(&mut self, planned: &Planned, mut params: Vec<Datum>) -> Vec<Datum> {
        let routines = &mut self.session.routines;
        routines.variables = Some(Arc::clone(&planned.variables));
        routines.may_commit = self.may_commit;
        if let Some((_, place)) = routines.stack.last_mut() {
            *place = self.machine.place;
        }
        params.extend(self.tables.iter().map(|(_, rows)| rows.clone()));
        params
    }

    /// Settings, the catalog or the transaction may be others now.
    pub fn leave_statement(&mut self) {
        self.session.refresh_settings();
        self.machine.ctx = Cow::Owned(self.session.context_without_rows());
        self.machine.basis = self.session.kept.basis;
    }

    pub(super) fn admit(&self, prepared: &Prepared) -> Result<()> {
        use Statement as S;
        let statement = &prepared.statement;
        if let Some(what) = prevents_block(statement) {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot be executed from a function"),
            ));
        }
        let refusal = match statement {
            S::Begin(..)
            | S::Commit { .. }
            | S::Rollback { .. }
            | S::Savepoint(_)
            | S::PrepareTransaction(_)
            | S::FinishPrepared { .. }
            | S::Release(_)
            | S::RollbackTo(_) => "unsupported transaction command in a function".into(),
            S::Copy(copy) if copy.file.is_none() => {
                "cannot COPY to/from client in a function".into()
            }
            S::Query(query)
                if query.locks.is_empty() && !matches!(prepared.plan, Plan::With(_)) =>
            {
                return Ok(());
            }
            _ if self.code.callee.routine.volatility == Volatility::Volatile => return Ok(()),
            S::Query(_) => "SELECT FOR UPDATE is not allowed in a non-volatile function".into(),
            _ => format!(
                "{} is not allowed in a non-volatile function",
                statement.command()
            ),
        };
        Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, refusal))
    }

    /// The error of a statement, as one of this routine.
    fn within(&self, mut error: Error, text: &str) -> Error {
        error.fields.position = None;
        match self.code.callee.routine.language {
            Language::Plpgsql => error.context(format!("SQL statement \"{text}\"")),
            _ => error,
        }
    }

    fn variable_type(&self, variable: VariableId) -> SqlType {
        present_type(&self.code.types[variable], &self.values[variable])
    }

    /// A plan of the fragment that still fits.
    #[inline]
    fn known(&self, id: FragmentId) -> Option<Cow<'s, Arc<Planned>>> {
        let plans = &self.code.plans[id];
        match plans.first.get()? {
            first if self.fits(first) => Some(Cow::Borrowed(first)),
            _ => plans
                .last
                .lock()
                .clone()
                .filter(|last| self.fits(last))
                .map(Cow::Owned),
        }
    }

    fn fits(&self, planned: &Planned) -> bool {
        self.session.is_current(&planned.prepared) && planned.fits_records(&self.values)
    }

    async fn plan_fragment(&mut self, id: FragmentId) -> Result<Arc<Planned>> {
        let code = self.code;
        let fragment = &code.program.fragments[id];
        let variables = Variables::new(&code.program, &fragment.references, |it| {
            self.variable_type(it)
        });
        let subquery = fragment
            .statement
            .lone_expression()
            .filter(|_| fragment.is_expression)
            .and_then(lone_subquery);
        let statement = subquery
            .as_ref()
            .map_or(&fragment.statement, |(query, _)| query);
        let mut planned = self.plan(&fragment.text, statement, variables).await?;
        planned.exists = subquery.and_then(|(_, exists)| exists);
        if planned.exists.is_some() {
            (planned.scalar, planned.is_in_place) = (None, false);
        }
        let columns = planned.row_type.fields().len();
        if fragment.is_expression && planned.exists.is_none() && columns != 1 {
            return Err(Error::syntax(format!("query returned {columns} columns")));
        }
        let records = fragment
            .references
            .iter()
            .map(|it| it.variable)
            .filter(|it| code.types[*it] == SqlType::Record);
        planned.records = records.map(|it| (it, self.variable_type(it))).collect();
        let planned = Arc::new(planned);
        *code.plans[id].last.lock() = code.plans[id].first.set(Arc::clone(&planned)).err();
        Ok(planned)
    }

    async fn plan(
        &mut self,
        text: &str,
        statement: &Statement,
        mut variables: Variables,
    ) -> Result<Planned> {
        let rows = SqlType::array_of(self.code.callee.returns.clone());
        variables.tables = self
            .tables
            .iter()
            .map(|(name, _)| (name.clone(), rows.clone()))
            .collect();
        variables.within = vec![self.code.callee.routine.oid];
        let variables = Arc::new(variables);
        self.session.routines.variables = Some(Arc::clone(&variables));
        let declared = variables.declared();
        let prepared =
            match self
                .session
                .plan(text.into(), variables.expand(statement), declared.clone())
            {
                // It may name what another gateway has just defined.
                Err(_) => {
                    self.session
                        .plan_newest(text.into(), variables.expand(statement), declared.clone())
                        .await
                }
                planned => planned,
            };
        self.leave_statement();
        let mut prepared = prepared.map_err(|error| self.within(error, text))?;
        if prepared.values_needed() > declared.len() {
            return Err(Error::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${}", prepared.parameter_types.len()),
            ));
        }
        prepared.parameter_types = declared
            .into_iter()
            .map(crate::dml::known_or_text)
            .collect();
        let scalar = lone_value(&prepared);
        let in_place = scalar.as_ref().and_then(|it| variables.in_place(it));
        let has = |test: fn(&Scalar) -> bool| scalar.as_ref().is_some_and(test);
        let row_type = row_type(prepared.columns.as_deref().unwrap_or_default());
        Ok(Planned {
            is_integer: matches!(row_type.fields(), [(_, SqlType::Int4 | SqlType::Int8)]),
            row_type,
            may_take_long: has(Scalar::may_take_long),
            calls_routines: has(Scalar::waits),
            is_repeatable: has(Scalar::is_repeatable),
            is_in_place: in_place.is_some(),
            scalar: in_place.or(scalar),
            prepared: Arc::new(prepared),
            variables,
            records: Vec::new(),
            exists: None,
        })
    }
}

pub(super) fn row_type(columns: &[ResultColumn]) -> CompositeType {
    CompositeType::anonymous(
        columns
            .iter()
            .map(|it| (it.name.clone(), it.sql_type.clone()))
            .collect(),
    )
}

/// The number of rows that ends a command tag.
pub(super) fn count_in(tag: &str) -> u64 {
    tag.rsplit(' ')
        .next()
        .and_then(|count| count.parse().ok())
        .unwrap_or(0)
}

/// A record has the type of its row.
fn present_type(declared: &SqlType, value: &Datum) -> SqlType {
    match (declared, value) {
        (SqlType::Record, Datum::Record(record)) => SqlType::Composite(record.row_type.clone()),
        _ => declared.clone(),
    }
}

/// See [`Planned::scalar`].
fn lone_value(prepared: &Prepared) -> Option<Scalar> {
    let Plan::Query { analyzed, .. } = &prepared.plan else {
        return None;
    };
    let LogicalPlan::Projection(projection) = &analyzed.plan else {
        return None;
    };
    let is_literal = |it: &Expr| matches!(it.clone().unalias(), Expr::Literal(..));
    let source = match &*projection.input {
        // A literal without a type is given one in a projection of its own.
        LogicalPlan::Projection(inner) if inner.expr.iter().all(is_literal) => &*inner.input,
        source => source,
    };
    let (LogicalPlan::EmptyRelation(source), [value]) = (source, &projection.expr[..]) else {
        return None;
    };
    let scalar = without_rows(value).filter(|_| source.produce_one_row)?;
    let is_computed = match scalar.waits() {
        true => scalar.is_repeatable(),
        false => !analyzed.has_effects,
    };
    is_computed.then_some(scalar)
}

/// The query of `(query)` or `[NOT] EXISTS (query)`. By itself it may run on the direct executor.
fn lone_subquery(expr: &ast::Expr) -> Option<(Statement, Option<bool>)> {
    match crate::query::binder::unnested(expr) {
        ast::Expr::Subquery(query) => Some((Statement::Query(query.clone()), None)),
        ast::Expr::UnaryOp {
            op: ast::UnaryOperator::Not,
            expr,
        } => lone_subquery(expr).and_then(|(query, exists)| Some((query, Some(!exists?)))),
        ast::Expr::Exists { subquery, negated } => {
            let mut query = Statement::Query(subquery.clone());
            query.limit_to(1);
            Some((query, Some(!negated)))
        }
        _ => None,
    }
}
