//! Binding of calls of users' routines, and of the variables in their bodies.

use super::binder::{Binder, placeholder};
use super::expressions::Site;
use super::names::{fold, object_name};
use super::returned::Surrounding;
use super::routine_conditions::Inlined;
use super::routine_overloads::Resolved;
use super::scope::{Scope, Typed};
use super::set_functions::SetColumns;
use super::{CastContext, FunctionUdf, Planner};
use crate::catalog::routines::{Language, pseudo};
use crate::ddl::quote_ident;
use crate::direct::{Input, Scalar};
use crate::functions::{ScalarFunction, Volatility, signature};
use crate::routines::{Callee, Evaluation, Variables, program};
use crate::transaction_ids::routines::IdFunction;
use crate::walk::Walk;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, Volatility as DfVolatility};
use sqlparser::ast;
use std::sync::Arc;
use syntax::procedural::Conflict;
use types::routine::RoutineKind;
use types::{CompositeType, Error, Result, SqlState, SqlType};

/// The built-in functions and aggregates that take a row, and may be written as its columns. Active Record sorts by `t.count`.
const OF_ROWS: [&str; 7] = [
    "array_agg",
    "count",
    "json_agg",
    "jsonb_agg",
    "row_to_json",
    "to_json",
    "to_jsonb",
];

/// Levels of functions that are inlined into each other.
const MAX_INLINED: usize = 6;

/// The plan of CALL.
pub struct ProcedureCall {
    pub callee: Arc<Callee>,
    /// One for each input parameter.
    pub arguments: Vec<Scalar>,
    /// For each argument as written, its parameter's place.
    pub places: Vec<usize>,
    pub parameter_types: Vec<SqlType>,
}

impl<'a> Planner<'a> {
    pub fn procedure_call(
        &self,
        call: &ast::Function,
        declared: &[Option<SqlType>],
    ) -> Result<ProcedureCall> {
        let mut binder = Binder::new(self, declared.to_vec());
        let name = object_name(&call.name).join(".");
        let resolved = binder.resolve_routine(
            &call.name,
            arguments_of(call),
            &Site::plain(&Scope::default(), "CALL arguments"),
        )?;
        let Resolved {
            callee,
            arguments,
            places,
            ..
        } = resolved.ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("procedure {name} does not exist"),
            )
            .hint("No procedure matches the given name and argument types.")
        })?;
        if callee.routine.kind != RoutineKind::Procedure {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{name} is not a procedure"),
            )
            .hint("To call a function, use SELECT."));
        }
        let arguments: Option<_> = arguments.iter().map(|it| without_rows(&it.expr)).collect();
        let arguments = arguments.ok_or_else(|| {
            Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in CALL argument",
            )
        })?;
        Ok(ProcedureCall {
            callee: Arc::new(callee),
            arguments,
            places,
            parameter_types: binder.finish().parameter_types,
        })
    }

    /// For the expressions that a table's definition keeps. They know no variables, and may outlive the statement.
    pub fn for_definitions(&self) -> Planner<'a> {
        Planner {
            surrounding: Surrounding {
                calls: self.surrounding.calls,
                is_definition: true,
                is_stored: true,
                is_unchecked: self.surrounding.is_unchecked,
                ..Surrounding::default()
            },
            ..*self
        }
    }
}

impl Binder<'_> {
    /// What a name means within a routine, given what it means as a column.
    pub(super) fn or_variable(&self, parts: &[ast::Ident], column: Result<Typed>) -> Result<Typed> {
        let Some(variables) =
            self.planner.surrounding.variables.filter(|_| {
                !self.is_in_view_or_policy() && !parts.iter().any(super::names::is_stored)
            })
        else {
            return column;
        };
        let path: Vec<String> = parts.iter().map(fold).collect();
        let is_column = column
            .as_ref()
            .err()
            .is_none_or(|error| error.state == SqlState::AMBIGUOUS_COLUMN);
        match (variables.find(&path), is_column, variables.conflict) {
            (None, ..) | (Some(Err(_)), true, _) | (_, true, Conflict::UseColumn) => column,
            (_, true, Conflict::Error) => Err(Error::new(
                SqlState::AMBIGUOUS_COLUMN,
                format!("column reference \"{}\" is ambiguous", path.join(".")),
            )
            .detail("It could refer to either a PL/pgSQL variable or a table column.")),
            (Some(variable), ..) => {
                variable.map(|(number, sql_type)| placeholder(number, sql_type))
            }
        }
    }

    /// `None`: the function is none of a user's.
    pub(super) fn routine_in_expression(
        &mut self,
        call: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let list = arguments_of(call);
        let has_star = matches!(
            list,
            [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Wildcard)]
        );
        let resolved = self.resolve_routine(&call.name, if has_star { &[] } else { list }, site)?;
        let Some(mut resolved) =
            resolved.filter(|it| !has_star || it.callee.routine.aggregate.is_some())
        else {
            return Ok(None);
        };
        let (routine, element) = (
            Arc::clone(&resolved.callee.routine),
            resolved.callee.returns.clone(),
        );
        let has_clauses = matches!(&call.args, ast::FunctionArguments::List(list) if !list.clauses.is_empty() || list.duplicate_treatment.is_some());
        if let Some(aggregate) = &routine.aggregate {
            if list.is_empty() {
                let name = &routine.name;
                let message =
                    format!("{name}(*) must be used to call a parameterless aggregate function");
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            let state = self
                .planner
                .catalog
                .declared_type(aggregate.state, Some(&resolved.polymorphic))?;
            let row = row_of_arguments(call, &mut resolved)?;
            if let Some(count) = self.running_count(call, site)? {
                let inner = Site {
                    windows: false,
                    sets: false,
                    ..*site
                };
                let row = self.expr(&row, &inner)?;
                take_rows(&mut resolved, SqlType::array_of(row.ty.clone()), state);
                return self.running_aggregate(resolved, row, count, site).map(Some);
            }
            let inputs = self.collect_inputs(call, row, site)?;
            take_rows(&mut resolved, inputs.ty.clone(), state);
            resolved.arguments = vec![inputs];
        } else if has_clauses || call.over.is_some() || call.filter.is_some() {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!(
                    "{} is not a window function nor an aggregate function",
                    routine.name
                ),
            ));
        }
        let value = self.routine_call(resolved, site)?;
        match routine.returns_set {
            false => Ok(Some(value)),
            true if site.sets => {
                let set = datafusion::logical_expr::expr::Unnest::new(
                    super::array_forms::to_unnest(value.expr, &value.ty),
                );
                Ok(Some(Typed::new(Expr::Unnest(set), element)))
            }
            true => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("set-returning functions are not allowed in {}", site.clause),
            )),
        }
    }

    /// `t.f` and `(t).f` as `f(t)` (manual, section 8.16.5). `None`: there is no such function.
    pub(super) fn computed_column(
        &mut self,
        row: &str,
        name: &ast::Ident,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let (number, name) = (name.span.start.line, quote_ident(&fold(name)));
        let Ok(ast::Expr::Function(call)) = syntax::expression(&format!("{name}({row})")) else {
            return Ok(None);
        };
        let mut value = self.routine_in_expression(&call, site)?;
        if value.is_none() && OF_ROWS.contains(&name.as_str()) {
            value = Some(self.function(&call, site)?);
        }
        // Its text would not follow the function when that is renamed.
        let around = &self.planner.surrounding;
        if let Some(calls) = around.calls.filter(|_| value.is_some())
            && let Some(found) = &mut calls.lock().computed_columns
        {
            found.push(number);
            return Ok(value);
        }
        match value.is_some() && (around.is_definition || around.is_unchecked) {
            true => Err(
                Error::unsupported("a function in the place of a column in a definition")
                    .hint(format!("Write {name}({row}).")),
            ),
            false => Ok(value),
        }
    }

    /// `f(x) IN (query)` as `f(x) = ANY (ARRAY(query))`, and the same with ANY and ALL: a join cannot wait for its key.
    pub(super) fn with_subquery_as_array(
        &mut self,
        expr: &ast::Expr,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        use ast::{BinaryOperator as B, Expr as E};
        let (left, operator, query, all) = match expr {
            _ if !self.planner.catalog.has_routines() => return Ok(None),
            E::InSubquery {
                expr,
                subquery,
                negated,
            } => (
                expr,
                if *negated { &B::NotEq } else { &B::Eq },
                subquery,
                *negated,
            ),
            E::AnyOp {
                left,
                compare_op,
                right,
                ..
            }
            | E::AllOp {
                left,
                compare_op,
                right,
            } => match super::binder::unnested(right) {
                E::Subquery(query) => (left, compare_op, query, matches!(expr, E::AllOp { .. })),
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        if super::predicates::compared_row(left).is_some() {
            return Ok(None);
        }
        let value = self.on_trial(|binder| binder.expr(left, site))?;
        // Arrays could not be told apart within another one.
        if !super::in_order::has_waiting_call(&value.expr) || value.ty.is_array() {
            return Ok(None);
        }
        let arguments = ast::FunctionArguments::Subquery(query.clone());
        let array = with_arguments("ARRAY(SELECT)", arguments)?;
        self.quantified(left, operator, &array, all, site).map(Some)
    }

    /// An aggregate is a function of all rows of its group: `array_agg(ROW(arguments))`.
    fn collect_inputs(
        &mut self,
        call: &ast::Function,
        row: ast::Expr,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let mut collecting = call.clone();
        collecting.name = vec![ast::Ident::new("pg_catalog"), ast::Ident::new("array_agg")].into();
        if let ast::FunctionArguments::List(list) = &mut collecting.args {
            let texts = Vec::from_iter(list.args.iter().map(ToString::to_string));
            for clause in &mut list.clauses {
                // With DISTINCT the key has to be the argument. A row of one value sorts as that value does.
                if let ast::FunctionArgumentClause::OrderBy(keys) = clause
                    && let [key] = keys.as_mut_slice()
                    && list.duplicate_treatment.is_some()
                    && key.options.nulls_first.is_none()
                    && texts == [key.expr.to_string()]
                {
                    key.expr = row.clone();
                }
            }
            list.args = vec![ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(row))];
        }
        self.function(&collecting, site)
    }

    /// The value of a function in FROM, and whether that is a set. `None`: the function is none of a user's.
    pub(super) fn routine_in_from(
        &mut self,
        name: &ast::ObjectName,
        arguments: &[ast::FunctionArg],
        alias: Option<&ast::TableAlias>,
        site: &Site<'_>,
    ) -> Result<Option<(SetColumns, bool)>> {
        let Some(mut resolved) = self.resolve_routine(name, arguments, site)? else {
            return Ok(None);
        };
        let routine = Arc::clone(&resolved.callee.routine);
        if routine.kind == RoutineKind::Aggregate {
            return Err(Error::new(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in functions in FROM",
            ));
        }
        let mut fields = Vec::new();
        for column in alias.iter().flat_map(|alias| &alias.columns) {
            if let Some(data_type) = &column.data_type {
                fields.push((fold(&column.name), self.planner.sql_type(data_type)?));
            }
        }
        match (
            resolved.callee.returns == SqlType::Record && routine.returns != pseudo::TRIGGER,
            fields.is_empty(),
        ) {
            (true, true) => {
                return Err(Error::syntax(
                    "a column definition list is required for functions returning \"record\"",
                ));
            }
            (false, false) => {
                return Err(Error::syntax(
                    "a column definition list is only allowed for functions returning \"record\"",
                ));
            }
            (true, false) => {
                resolved.callee.returns = SqlType::Composite(CompositeType::anonymous(fields))
            }
            (false, true) => {}
        }
        let value = self.routine_call(resolved, site)?;
        let column = routine
            .outputs()
            .map(|(_, it)| it.name.clone())
            .find(|name| !name.is_empty());
        Ok(Some((vec![(column, value)], routine.returns_set)))
    }

    pub(super) fn routine_call(&mut self, resolved: Resolved, site: &Site<'_>) -> Result<Typed> {
        let routine = Arc::clone(&resolved.callee.routine);
        let value = self.unchecked_call(resolved, site)?;
        match routine.returns_set {
            true => Ok(value),
            false => self.as_declared(value, routine.returns),
        }
    }

    /// Without the constraints of a domain that it returns.
    fn unchecked_call(&mut self, resolved: Resolved, site: &Site<'_>) -> Result<Typed> {
        let Resolved {
            mut callee,
            arguments,
            ..
        } = resolved;
        let routine = Arc::clone(&callee.routine);
        if routine.kind == RoutineKind::Procedure {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{} is a procedure", routine.name),
            )
            .hint("To call a procedure, use CALL."));
        }
        // It fails when it runs: a rule may call one in order to refuse a change.
        if matches!(routine.returns, pseudo::TRIGGER | pseudo::EVENT_TRIGGER) {
            return self.internal_call("trigger function", Vec::new(), SqlType::Void);
        }
        if let Some(body) = self.inlined(&callee) {
            // As in PostgreSQL it is the body that counts then, so that an index can have the call or be searched by it.
            let volatility = match (body.volatility, routine.volatility) {
                (Volatility::Immutable, _) => Volatility::Immutable,
                // What has effects may change the settings that the body reads.
                (own, Volatility::Volatile) if !self.has_effects => own,
                _ => routine.volatility,
            };
            self.saw_volatility(volatility);
            let is_in_routine = self.planner.surrounding.variables.is_some();
            if let Some(condition) = body.in_place(&callee, &arguments, is_in_routine) {
                return Ok(condition);
            }
            callee.evaluation = Evaluation::Inline(body.compiled);
            return Ok(call_of(callee, volatility, arguments));
        }
        let is_constant = routine.volatility != Volatility::Volatile
            && !self.changes_settings
            // So may a routine that an earlier item of the list calls.
            && !(self.has_effects && self.calls_routines && site.clause == "SELECT")
            && arguments
                .iter()
                .all(|it| without_rows(&it.expr).is_some_and(|it| !it.is_volatile()));
        let around = &self.planner.surrounding;
        // A routine that calls itself relies on its conditions being evaluated first.
        let is_recursive = around
            .variables
            .is_some_and(|it| it.within.contains(&routine.oid));
        let has_rows = std::iter::successors(Some(site.scope), |it| it.parent)
            .any(|it| !it.relations.is_empty());
        let follows_writes = IdFunction::of(&routine).is_some_and(IdFunction::follows_writes);
        let is_ahead = is_constant
            && (!follows_writes || matches!(site.clause, "WHERE" | "LIMIT"))
            && (has_rows || site.clause == "LIMIT")
            && !is_recursive
            && !around.is_definition
            && around.returned.is_empty();
        let is_in_from = site.clause == super::from_functions::CLAUSE;
        let is_table = routine.returns_set && is_in_from && site.scope.parent.is_none();
        // Nothing is gained for a value that is computed once.
        if is_table || !is_ahead && (has_rows || self.bodies.level > 0) {
            if !is_recursive {
                callee.body = self.body_of(&callee, is_in_from);
            }
            callee.only_reads = routine.volatility == Volatility::Volatile
                && (callee.body.is_some() || self.counts_as_stable(&callee));
        }
        self.bodies.has_volatile |= callee.only_reads;
        self.bodies.may_raise |= routine.language == Language::Plpgsql && !callee.only_reads;
        let volatility = match callee.only_reads {
            true => Volatility::Stable,
            false => routine.volatility,
        };
        self.saw_volatility(volatility);
        let call = call_of(callee.clone(), volatility, arguments);
        let mut calls = around.calls.map(|calls| calls.lock());
        match &mut calls {
            // It reads no rows. The session only keeps its value for a query's plan: rows to insert stay in batches.
            Some(calls) if IdFunction::of(&routine).is_some_and(IdFunction::tells_id) => {
                calls.needs_session |= is_ahead || site.clause != super::binder::LONE_CLAUSE;
            }
            Some(calls) => calls.add(&routine),
            None => {}
        }
        if is_ahead
            && callee.body.is_none()
            && let (Some(calls), Some(scalar)) = (&mut calls, without_rows(&call.expr))
        {
            let known = calls
                .constants
                .iter()
                .position(|(known, _)| *known == call.expr);
            let place = known.unwrap_or(calls.constants.len());
            calls
                .constants
                .extend(known.is_none().then_some((call.expr, scalar)));
            callee.label = format!("{}.{place}", callee.label);
            callee.evaluation = Evaluation::Constant(place);
            return Ok(call_of(callee, routine.volatility, Vec::new()));
        }
        self.calls_routines = true;
        if super::locking_calls::is_one(&callee) {
            self.locks_by_calls = true;
        } else {
            self.has_effects |= is_recursive || volatility == Volatility::Volatile;
        }
        Ok(call)
    }

    /// The body of a function that is one expression of SQL and needs no session. What is wrong with a body is said when it runs.
    fn inlined(&mut self, callee: &Callee) -> Option<Inlined> {
        let routine = &callee.routine;
        let mut within = self
            .planner
            .surrounding
            .variables
            .map_or_else(Vec::new, |it| it.within.clone());
        let is_plain = !routine.returns_set
            && !routine.security_definer
            && !callee.may_be_denied
            && routine.settings.is_empty()
            && !callee.returns.is_record();
        if matches!(routine.language, Language::Plpgsql | Language::Internal)
            || !is_plain
            || within.len() > MAX_INLINED
            || within.contains(&routine.oid)
        {
            return None;
        }
        within.push(routine.oid);
        let program = program(routine).ok()?;
        let [fragment] = program.fragments.as_slice() else {
            return None;
        };

        let mut variables = Variables::new(&program, &fragment.references, |at| {
            callee.types[at].clone()
        });
        variables.within = within;
        let planner = Planner {
            surrounding: Surrounding {
                variables: Some(&variables),
                is_indexed: self.planner.surrounding.is_indexed,
                ..Surrounding::default()
            },
            ..*self.planner
        };
        let mut binder = Binder::new(&planner, variables.declared());
        let target = Some((&callee.returns, CastContext::Assignment));
        let body = binder
            .scalar(
                fragment.statement.lone_expression()?,
                &Scope::default(),
                target,
            )
            .ok()?;
        if binder.has_effects
            || binder.calls_routines
            || binder.acts.is_some()
            || !body.ty.same_base(&callee.returns)
        {
            return None;
        }
        binder.saw_volatility(volatility(&body.expr));
        let bound = variables.renumbered(body.expr.clone());
        let compiled = match &bound {
            Some(bound) => without_rows(bound),
            None => variables.in_place(&without_rows(&body.expr)?),
        };
        let compiled = compiled.filter(|it| !it.waits())?;
        Some(Inlined {
            bound,
            compiled,
            volatility: binder.volatility,
        })
    }
}

pub(super) fn arguments_of(call: &ast::Function) -> &[ast::FunctionArg] {
    match &call.args {
        ast::FunctionArguments::List(list) => &list.args,
        _ => &[],
    }
}

/// The arguments of a call of an aggregate, as one row.
fn row_of_arguments(call: &ast::Function, resolved: &mut Resolved) -> Result<ast::Expr> {
    let mut args = arguments_of(call).to_vec();
    if resolved.callee.types.is_empty() {
        // Its rows are only counted.
        let counted = ast::FunctionArgExpr::Expr(ast::Expr::value(ast::Value::Boolean(true)));
        args = vec![ast::FunctionArg::Unnamed(counted)];
        resolved.callee.types = vec![SqlType::Bool];
    }
    let fields = ast::FunctionArgumentList {
        duplicate_treatment: None,
        args,
        clauses: Vec::new(),
    };
    with_arguments("ROW(NULL)", ast::FunctionArguments::List(fields))
}

/// Gives an aggregate the types of its routine's variables: all rows, one row, the state.
fn take_rows(resolved: &mut Resolved, inputs: SqlType, state: SqlType) {
    let fields = (1..).map(|number| format!("f{number}"));
    let fields = fields.zip(resolved.callee.types.drain(..));
    let input = SqlType::Composite(CompositeType::anonymous(fields.collect()));
    resolved.callee.types = vec![inputs, input, state];
}

/// The call `form` with other arguments. Their text would lack the marks that say whose rights count, and the places of names.
fn with_arguments(form: &str, args: ast::FunctionArguments) -> Result<ast::Expr> {
    match syntax::expression(form)? {
        ast::Expr::Function(call) => Ok(ast::Expr::Function(ast::Function { args, ..call })),
        _ => Err(Error::internal(format!("{form} is no call"))),
    }
}

/// The most that any function in the expression can change.
pub fn volatility(expr: &Expr) -> Volatility {
    let mut found = Volatility::Immutable;
    let walked = expr.apply(|part| {
        if let Expr::ScalarFunction(call) = part {
            found = match (call.func.signature().volatility, found) {
                (_, Volatility::Volatile) | (DfVolatility::Volatile, _) => Volatility::Volatile,
                (_, Volatility::Stable) | (DfVolatility::Stable, _) => Volatility::Stable,
                _ => Volatility::Immutable,
            };
        }
        Ok(TreeNodeRecursion::Continue)
    });
    match walked {
        Ok(_) => found,
        Err(_) => Volatility::Volatile,
    }
}

/// `None` if the expression needs a row or a query.
pub fn without_rows(expr: &Expr) -> Option<Scalar> {
    Scalar::compile(
        expr,
        &Input {
            schema: &DFSchema::empty(),
            places: None,
        },
    )
}

fn call_of(callee: Callee, volatility: Volatility, arguments: Vec<Typed>) -> Typed {
    let returns = match callee.routine.returns_set {
        true => SqlType::Array(Box::new(callee.returns.clone())),
        false => callee.returns.clone(),
    };
    let plain = signature("routine() text", volatility);
    let function = ScalarFunction {
        strict: callee.routine.strict,
        callee: Some(Arc::new(callee)),
        ..plain
    };
    let (arguments, types) = arguments.into_iter().map(|it| (it.expr, it.ty)).unzip();
    Typed::new(
        FunctionUdf::new(Arc::new(function), types, returns.clone()).call(arguments),
        returns,
    )
}
