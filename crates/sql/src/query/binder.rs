//! The binder: from syntax to a typed plan.
//!
//! It works bottom-up, as PostgreSQL's parse analysis does: every expression gets its SQL type when it
//! is bound, unknown literals and parameters take theirs from the context at once, and each operator
//! or function call is resolved to one overload with explicit conversions around its arguments. What
//! comes out needs no further coercion, so the direct road can compile it as it stands.

use super::casts::{cast_expr, format_context, is_read_by_the_clock};
use super::coerce::CastContext;
use super::outer_aggregates::MovedOut;
use super::permission::Permission;
use super::planner::{Locking, Planner};
use super::scope::{Scope, Typed};
use crate::arrow_bridge::{field, null_scalar, scalar_value};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::domains::DomainUse;
use crate::cluster::actions::Action;
use crate::functions::Volatility;
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::scalar::ScalarValue;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// Where an expression stands that is no part of a query.
pub(super) const LONE_CLAUSE: &str = "this expression";

/// Nesting of expressions and queries that analysis follows, in levels. Analysis of one level takes
/// a few kilobytes of stack, and worker threads have two megabytes.
const MAX_NESTING: usize = 160;
/// With less stack left, the next level gets a new one. Without optimisation a level takes some 40 KiB.
const STACK_NEEDED_BYTES: usize = 512 << 10;
/// The highest parameter number, as in the wire protocol.
const MAX_PARAMETERS: usize = 65535;

/// A query's plan and the columns it shows.
#[derive(Clone, Debug)]
pub(crate) struct Bound {
    pub plan: LogicalPlan,
    pub columns: Vec<OutputColumn>,
}

#[derive(Clone, Debug)]
pub(crate) struct OutputColumn {
    /// As shown to the client; may repeat.
    pub name: String,
    /// In the plan; unique and unqualified.
    pub internal: String,
    pub ty: SqlType,
    /// The type's modifier was declared, not derived: see [`super::modifiers`].
    pub declared_modifier: bool,
    pub table: u32,
    pub attribute: i16,
    pub domain: Option<DomainUse>,
}

impl OutputColumn {
    /// The type without modifiers that only bound a computed value.
    pub fn shown_type(&self) -> SqlType {
        match self.declared_modifier {
            true => self.ty.clone(),
            false => self.ty.without_typmod(),
        }
    }
}

/// A WITH query in reach.
#[derive(Clone)]
pub(crate) struct CommonTable {
    pub name: String,
    pub bound: Bound,
}

pub(crate) struct Binder<'p> {
    pub planner: &'p Planner<'p>,
    pub permission: Permission<'p>,
    /// Those of the database, for its operators and casts.
    pub lesser: &'p [crate::catalog::lesser::Lesser],
    parameters: Vec<Option<SqlType>>,
    /// The numbers of those that were met.
    used_parameters: BTreeSet<usize>,
    tables: Vec<(ObjectId, u64)>,
    pub volatility: Volatility,
    /// It calls what does more than give a value.
    pub has_effects: bool,
    /// A call of `set_config` has been bound, so a routine that follows cannot be called before the statement runs.
    pub changes_settings: bool,
    /// One of those calls may change a setting that is not an application's own.
    pub changes_built_in_settings: bool,
    /// Some that need the session for their rows. Either makes [`super::planner::AnalyzedQuery::has_effects`].
    pub calls_routines: bool,
    /// It has [`super::locking_calls`], which do not count for `has_effects`.
    pub locks_by_calls: bool,
    pub locking: Vec<Locking>,
    qualifiers: BTreeSet<String>,
    pub common_tables: Vec<CommonTable>,
    /// The view whose query is being bound.
    pub in_view: Option<std::sync::Arc<crate::catalog::descriptor::View>>,
    /// WINDOW clauses of the queries around, innermost last.
    pub windows: Vec<ast::NamedWindowDefinition>,
    /// The query being bound is a subquery of an expression: its outputs get names that no column
    /// has, because DataFusion mixes them with columns when it turns the subquery into a join.
    pub unique_outputs: bool,
    /// The statement names `ctid`, so all scans have the keys of their rows.
    pub shows_row_keys: bool,
    /// The internal names of the columns of subqueries that show a `ctid`.
    pub ctid_columns: BTreeSet<String>,
    /// The text that is being bound names `xmin`, so its tables have that column.
    pub shows_xmin: bool,
    /// Of the items of FROM so far: see [`super::xmin_order`].
    pub xmin_columns: Vec<datafusion::common::Column>,
    /// A function that acts on the cluster is called.
    pub acts: Option<&'static Action>,
    /// Aggregates in subqueries that are over the rows of a query around.
    pub moved_out: Vec<MovedOut>,
    /// The collations other than the default of the operands of the expressions that are being bound.
    pub operands: Vec<super::collations::Derived>,
    /// While a subquery that locks rows is bound for a call.
    pub(super) names_met: Option<super::locking_calls::NamesMet>,
    pub(super) subquery_modifiers: super::modifiers::SubqueryModifiers,
    pub(super) witnesses: super::presence::Witnesses,
    /// While the query of a new view is bound.
    pub(super) opened: Option<super::later::OpenedRows>,
    pub(super) bodies: super::routine_bodies::Bodies,
    /// How many BETWEENs have been met, which tells whether one lies within another.
    pub(super) betweens: usize,
    depth: usize,
}

pub(crate) struct Parts {
    pub parameter_types: Vec<SqlType>,
    /// See [`super::planner::AnalyzedQuery::used_types`].
    pub used_types: Vec<Option<SqlType>>,
    pub tables: Vec<(ObjectId, u64)>,
    pub volatility: Volatility,
    /// It calls what does more than give a value.
    pub has_effects: bool,
    /// Some that need the session for their rows. Either makes [`super::planner::AnalyzedQuery::has_effects`].
    pub calls_routines: bool,
    /// It has [`super::locking_calls`], which do not count for `has_effects`.
    pub locks_by_calls: bool,
    pub locking: Vec<Locking>,
    pub acts: Option<&'static Action>,
}

pub(super) fn too_deep() -> Error {
    Error::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        "stack depth limit exceeded",
    )
    .hint("Expressions and subqueries are nested too deeply.")
}

impl<'p> Binder<'p> {
    pub fn new(planner: &'p Planner<'p>, parameters: Vec<Option<SqlType>>) -> Self {
        Binder {
            planner,
            permission: Permission::new(planner),
            lesser: planner.catalog.lesser_objects(planner.database),
            parameters,
            used_parameters: BTreeSet::new(),
            tables: Vec::new(),
            volatility: Volatility::Immutable,
            has_effects: false,
            locks_by_calls: false,
            changes_settings: false,
            changes_built_in_settings: false,
            calls_routines: false,
            locking: Vec::new(),
            qualifiers: BTreeSet::new(),
            common_tables: Vec::new(),
            in_view: None,
            windows: Vec::new(),
            unique_outputs: false,
            shows_row_keys: false,
            ctid_columns: BTreeSet::new(),
            shows_xmin: planner.surrounding.shows_xmin,
            xmin_columns: Vec::new(),
            acts: None,
            moved_out: Vec::new(),
            operands: Vec::new(),
            names_met: None,
            subquery_modifiers: Default::default(),
            witnesses: Default::default(),
            opened: None,
            bodies: Default::default(),
            betweens: 0,
            depth: 0,
        }
    }

    /// What was found along the way. Parameters whose type nothing decided are text.
    pub fn finish(self) -> Parts {
        let parameter_types = self.parameters.into_iter().map(crate::dml::known_or_text);
        let parameter_types: Vec<SqlType> = parameter_types.collect();
        let used_types = (1..)
            .zip(&parameter_types)
            .map(|(number, own)| self.used_parameters.contains(&number).then(|| own.clone()));
        Parts {
            used_types: used_types.collect(),
            parameter_types,
            tables: self.tables,
            volatility: self.volatility,
            has_effects: self.has_effects,
            locks_by_calls: self.locks_by_calls,
            calls_routines: self.calls_routines,
            locking: self.locking,
            acts: self.acts,
        }
    }

    pub fn into_declared(self) -> Vec<Option<SqlType>> {
        self.parameters
    }

    /// An expression outside a query, brought to `target` if that is allowed.
    pub fn scalar(
        &mut self,
        expr: &ast::Expr,
        scope: &Scope<'_>,
        target: Option<(&SqlType, CastContext)>,
    ) -> Result<Typed> {
        if let Some((to, _)) = target {
            self.expect_fields(expr, to)?;
        }
        let typed = self.expr(expr, &super::expressions::Site::plain(scope, LONE_CLAUSE))?;
        match target {
            Some((to, context)) => {
                if typed.is_unknown() || self.can_cast(&typed.ty, to, context) {
                    self.coerce(typed, to, context == CastContext::Explicit)
                } else {
                    Ok(typed)
                }
            }
            None => self.settle(typed),
        }
    }

    /// Runs `step` one level deeper; 54001 when a statement nests too far. All analysis comes by here, and ends here
    /// when the statement is to end.
    pub fn deeper<T>(&mut self, step: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        crate::cancel::check()?;
        if self.depth >= MAX_NESTING {
            return Err(too_deep());
        }
        self.depth += 1;
        let result =
            stacker::maybe_grow(STACK_NEEDED_BYTES, 16 * STACK_NEEDED_BYTES, || step(self));
        self.depth -= 1;
        result
    }

    /// Nothing has been bound around this, and no other part of a statement stands before it.
    pub fn is_outermost(&self) -> bool {
        self.depth == 0 && self.planner.surrounding.with.is_none()
    }

    /// A subquery of an expression.
    pub fn expression_query(&mut self, query: &ast::Query, scope: &Scope<'_>) -> Result<Bound> {
        let outside = std::mem::replace(&mut self.unique_outputs, true);
        let locked = self.permission.locked.take();
        let bound = self.apart(|binder| binder.deeper(|binder| binder.query(query, Some(scope))));
        self.permission.locked = locked;
        self.unique_outputs = outside;
        bound
    }

    /// A relation name that no other relation of the statement has.
    pub fn qualifier(&mut self, wanted: &str) -> String {
        let mut name = wanted.to_string();
        let mut suffix = 1;
        while !self.qualifiers.insert(name.clone()) {
            suffix += 1;
            name = format!("{wanted}#{suffix}");
        }
        name
    }

    pub fn depends_on(&mut self, oid: ObjectId, version: u64) {
        if !self.tables.iter().any(|(known, _)| *known == oid) {
            self.tables.push((oid, version));
        }
    }

    /// [`Binder::depends_on`] of tables that may be thousands.
    pub fn depends_on_all(&mut self, tables: &[std::sync::Arc<crate::catalog::descriptor::Table>]) {
        let known: BTreeSet<ObjectId> = self.tables.iter().map(|(oid, _)| *oid).collect();
        let new = tables.iter().filter(|it| !known.contains(&it.oid));
        self.tables.extend(new.map(|it| (it.oid, it.version)));
    }

    pub fn saw_volatility(&mut self, volatility: Volatility) {
        self.volatility = match (self.volatility, volatility) {
            (Volatility::Volatile, _) | (_, Volatility::Volatile) => Volatility::Volatile,
            (Volatility::Stable, _) | (_, Volatility::Stable) => Volatility::Stable,
            _ => Volatility::Immutable,
        };
    }

    // ---- parameters and literals ------------------------------------------------------------

    /// `$n` with its type as far as it is known.
    pub fn parameter(&mut self, text: &str) -> Result<Typed> {
        let number = text
            .strip_prefix('$')
            .and_then(|n| n.parse::<usize>().ok())
            .filter(|n| (1..=MAX_PARAMETERS).contains(n))
            .ok_or_else(|| {
                Error::new(
                    SqlState::UNDEFINED_PARAMETER,
                    format!("there is no parameter {text}"),
                )
            })?;
        self.used_parameters.insert(number);
        if self.parameters.len() < number {
            self.parameters.resize(number, None);
        }
        let ty = match &self.parameters[number - 1] {
            Some(SqlType::Unknown) | None => SqlType::Unknown,
            Some(known) => known.clone(),
        };
        Ok(placeholder(number, ty))
    }

    /// The number of a parameter whose type neither the client nor the statement has said yet.
    pub fn undeclared(&self, typed: &Typed) -> Option<usize> {
        let Expr::Placeholder(parameter) = &typed.expr else {
            return None;
        };
        let number: usize = parameter.id.trim_start_matches('$').parse().ok()?;
        let declared = self.parameters.get(number.checked_sub(1)?)?;
        declared.is_none().then_some(number)
    }

    /// The same of an expression that is not bound yet.
    pub(super) fn untyped_parameter(&self, expr: &ast::Expr) -> Option<usize> {
        let ast::Expr::Value(ast::ValueWithSpan {
            value: ast::Value::Placeholder(text),
            ..
        }) = expr
        else {
            return None;
        };
        let number: usize = text.strip_prefix('$')?.parse().ok()?;
        let declared = self.parameters.get(number.checked_sub(1)?);
        declared.is_none_or(Option::is_none).then_some(number)
    }

    /// A string is read anew for each value that it is compared with, but the parameter that stands for it in a shared plan has one
    /// type. After this error the statement is planned with its literals.
    pub(super) fn require_one_reading<'t>(
        &self,
        value: &Typed,
        others: impl IntoIterator<Item = &'t Typed>,
    ) -> Result<()> {
        let Expr::Placeholder(parameter) = &value.expr else {
            return Ok(());
        };
        let number = parameter.id.trim_start_matches('$').parse::<usize>();
        let declared = number.ok().and_then(|it| self.parameters.get(it - 1));
        let mut types = others.into_iter().map(|it| it.ty.without_typmod());
        let first = types.next();
        if declared != Some(&Some(SqlType::Unknown)) || types.all(|it| Some(it) == first) {
            return Ok(());
        }
        Err(Error::new(
            SqlState::AMBIGUOUS_PARAMETER,
            format!("inconsistent types deduced for parameter {}", parameter.id),
        ))
    }

    /// Gives a parameter that has been bound a type, as its client could have.
    pub(super) fn declare(&mut self, number: usize, sql_type: SqlType) {
        self.parameters[number - 1] = Some(sql_type);
    }

    /// The value converted to `to`, which the caller has found to be allowed. Unknown literals are
    /// read as `to`, with PostgreSQL's error if they do not look like one.
    pub fn coerce(&mut self, typed: Typed, to: &SqlType, explicit: bool) -> Result<Typed> {
        match self.user_cast(&typed.ty, to, super::casts::cast_context(explicit)) {
            Some(cast) => self.apply_cast(cast, typed, to, explicit),
            None if types::packed::xid::XID.is(to) => {
                self.coerce_built_in(self.before_cast_to_xid(typed), to, explicit)
            }
            None if self.is_typed_row(&typed.ty, to) => {
                let record = self.coerce_built_in(typed, &SqlType::Record, explicit)?;
                self.coerce_built_in(record, to, explicit)
            }
            None => match to {
                SqlType::Composite(parent) if self.is_row_below(&typed.ty, to) => {
                    let arguments = vec![super::records::template(parent)?, typed];
                    self.internal_call("record of parent", arguments, to.clone())
                }
                _ => self.coerce_built_in(typed, to, explicit),
            },
        }
    }

    /// The same without the casts of users.
    pub(super) fn coerce_built_in(
        &mut self,
        typed: Typed,
        to: &SqlType,
        explicit: bool,
    ) -> Result<Typed> {
        if !typed.is_unknown() {
            if matches!(to, SqlType::Numeric(None)) {
                // An unconstrained numeric keeps the scale of what it is made from.
                if let Some((precision, scale)) = super::coerce::numeric_shape(&typed.ty) {
                    let kept = super::coerce::numeric_of(precision, scale);
                    let expr = cast_expr(typed.expr, &typed.ty, &kept, explicit);
                    return Ok(Typed::new(expr, kept));
                }
            }
            if self.planner.surrounding.is_indexed
                && let Some(cast) = super::casts::cast_in_default_style(&typed.ty, to, explicit)
            {
                return Ok(Typed::new(cast.call(typed.expr), to.clone()));
            }
            if to.is_oid() || typed.ty.is_oid() {
                self.saw_volatility(Volatility::Stable);
            }
            let expr = match constant(&typed) {
                Some(value) if !reads_settings(&typed.ty, to) => {
                    match self.constant_cast(value, &typed.ty, to, explicit) {
                        Some(expr) => expr,
                        None => cast_expr(typed.expr, &typed.ty, to, explicit),
                    }
                }
                _ => cast_expr(typed.expr, &typed.ty, to, explicit),
            };
            return Ok(Typed::new(expr, to.clone()));
        }
        match &typed.expr {
            Expr::Placeholder(p) => {
                let number: usize =
                    p.id.trim_start_matches('$')
                        .parse()
                        .map_err(|_| Error::internal(format!("a parameter called {}", p.id)))?;
                match self.parameters.get(number - 1) {
                    Some(Some(known)) if *known != SqlType::Unknown => {
                        let known = placeholder(number, known.clone());
                        self.coerce(known, to, explicit)
                    }
                    declared => {
                        let base = match to {
                            // It stands for a literal, which the fields of an interval's type help to read.
                            SqlType::Interval(Some(modifier))
                                if modifier.fields().is_some()
                                    && declared == Some(&Some(SqlType::Unknown)) =>
                            {
                                to.clone()
                            }
                            _ => to.uncollated().without_typmod(),
                        };
                        self.parameters[number - 1] = Some(base.clone());
                        let typed = placeholder(number, base);
                        if typed.ty == *to {
                            Ok(typed)
                        } else {
                            let expr = cast_expr(typed.expr, &typed.ty, to, explicit);
                            Ok(Typed::new(expr, to.clone()))
                        }
                    }
                }
            }
            Expr::Literal(scalar, _) => {
                let text = match scalar {
                    ScalarValue::Utf8(Some(text)) => text,
                    _ => {
                        return Ok(Typed::new(Expr::Literal(null_scalar(to), None), to.clone()));
                    }
                };
                if is_read_by_the_clock(text, to, &format_context(self.planner.settings))
                    || super::object_names::are_in_fields(to)
                {
                    self.saw_volatility(Volatility::Stable);
                    let expr = cast_expr(typed.expr, &SqlType::Text, to, true);
                    return Ok(Typed::new(expr, to.clone()));
                }
                let (value, to) = self.read_literal(text, to, explicit)?;
                Ok(Typed::new(literal(&value, &to)?, to))
            }
            // A column of unknown type, from a subquery's literal.
            _ => {
                let expr = cast_expr(typed.expr, &SqlType::Text, to, explicit);
                Ok(Typed::new(expr, to.clone()))
            }
        }
    }

    /// A string literal as a value of `to`; a numeric literal brings its own scale.
    fn read_literal(
        &mut self,
        text: &str,
        to: &SqlType,
        explicit: bool,
    ) -> Result<(Datum, SqlType)> {
        let settings = self.planner.settings;
        if super::object_names::are_read_for(to) {
            let value = super::object_names::parse(text, to, self.planner.catalog, settings)?;
            return Ok((value, to.clone()));
        }
        let format = format_context(settings);
        let base = match to {
            // Its fields say what a number without a unit means.
            SqlType::Interval(_) => to.clone(),
            _ => to.without_typmod(),
        };
        let value = Datum::parse_text(text, &base, &format)?;
        let value = if *to == base {
            value
        } else {
            let context = if explicit {
                CastContext::Explicit
            } else {
                CastContext::Assignment
            };
            types::cast::cast(value, &base, to, context, &format)?
        };
        if let (Datum::Numeric(number), SqlType::Numeric(None)) = (&value, to)
            && let Some(own) = numeric_literal_type(number)
        {
            return Ok((value, own));
        }
        Ok((value, to.clone()))
    }

    /// A constant converted at once; `None` leaves a failing conversion to the statement's run.
    fn constant_cast(
        &self,
        value: Datum,
        from: &SqlType,
        to: &SqlType,
        explicit: bool,
    ) -> Option<Expr> {
        let context = if explicit {
            CastContext::Explicit
        } else {
            CastContext::Assignment
        };
        let format = format_context(self.planner.settings);
        let value = types::cast::cast(value, from, to, context, &format).ok()?;
        literal(&value, to).ok()
    }

    /// What is still unknown becomes text.
    pub fn settle(&mut self, typed: Typed) -> Result<Typed> {
        if typed.is_unknown() {
            self.coerce(typed, &SqlType::Text, false)
        } else {
            Ok(typed)
        }
    }

    /// Converts where an implicit conversion is allowed; else the error that `mismatch` words.
    pub fn implicit(
        &mut self,
        typed: Typed,
        to: &SqlType,
        mismatch: impl FnOnce(&SqlType) -> Error,
    ) -> Result<Typed> {
        if self.can_cast(&typed.ty, to, CastContext::Implicit) {
            self.coerce(typed, to, false)
        } else {
            Err(mismatch(&typed.ty))
        }
    }
}

pub(crate) fn placeholder(number: usize, ty: SqlType) -> Typed {
    let id = format!("${number}");
    let known = (!matches!(ty, SqlType::Unknown)).then(|| Arc::new(field(&id, &ty, true)));
    Typed::new(
        Expr::Placeholder(Placeholder::new_with_field(id, known)),
        ty,
    )
}

pub(crate) fn literal(value: &Datum, ty: &SqlType) -> Result<Expr> {
    Ok(Expr::Literal(scalar_value(value, ty)?, told_type(ty)))
}

/// What a constant has to tell of its type. Only that tells a `bpchar` from a text, whose blanks at the end count.
pub(super) fn told_type(ty: &SqlType) -> Option<FieldMetadata> {
    (*ty == SqlType::BPCHAR).then(|| FieldMetadata::from(&field("", ty, true)))
}

/// The value of a typed literal.
pub(crate) fn constant(typed: &Typed) -> Option<Datum> {
    match &typed.expr {
        Expr::Literal(scalar, _) => crate::arrow_bridge::datum_from_scalar(scalar, &typed.ty).ok(),
        _ => None,
    }
}

/// Whether the conversion depends on more than the value.
fn reads_settings(from: &SqlType, to: &SqlType) -> bool {
    let stable = |t: &SqlType| {
        matches!(t, SqlType::TimestampTz(_))
            || t.is_oid()
            || super::object_names::are_read_for(t)
            || super::object_names::are_in_fields(t)
            || t.is_array()
            || super::casts::holds_times(t)
    };
    let styled = to.uncollated().is_string() && super::casts::is_styled(from);
    stable(from) || stable(to) || styled || (from.uncollated().is_string() && to.is_datetime())
}

/// A numeric constant's own precision and scale.
pub(crate) fn numeric_literal_type(number: &types::Numeric) -> Option<SqlType> {
    let (mantissa, scale) = number.to_bigint_parts()?;
    let digits = mantissa.magnitude().to_string().len() as i32;
    let scale = i32::from(scale);
    match super::coerce::numeric_of(digits.max(scale), scale) {
        SqlType::Numeric(None) => None,
        bounded => Some(bounded),
    }
}

/// Unwraps parentheses.
pub(crate) fn unnested(mut expr: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}
