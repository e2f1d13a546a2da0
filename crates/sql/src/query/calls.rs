//! Binding of function calls: special forms, registry functions, aggregates and window functions.

use super::binder::{Binder, Bound, constant};
use super::coerce::{CastContext, can_cast, numeric_of, numeric_shape};
use super::expressions::Site;
use super::functions::FunctionUdf;
use super::names::object_name;
use super::overload::undefined_function;
use super::row_order::{Reach, numbered_unless_limited};
use super::scope::Typed;
use super::text_order::ordered_type;
use crate::cluster::actions::Action;
use crate::functions::{ArgType, ReturnType, ScalarFunction, blocking};
use crate::walk::Walk;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use sqlparser::ast;
use std::sync::Arc;
use types::extract::Field;
use types::{Datum, Error, Result, SqlState, SqlType};

/// The arguments of a call, as far as all kinds of functions share them.
pub(crate) struct CallParts<'a> {
    /// Empty: none was written.
    pub schema: String,
    pub name: String,
    pub arguments: Vec<&'a ast::Expr>,
    pub star: bool,
    pub distinct: bool,
    pub order_by: &'a [ast::OrderByExpr],
}

fn parts<'a>(function: &'a ast::Function, is_of_extension: bool) -> Result<CallParts<'a>> {
    let mut names = object_name(&function.name);
    let name = names.pop().unwrap_or_default();
    if let Some(schema) = names.first()
        && !is_of_extension
        && schema != "pg_catalog"
        && schema != "phantom"
        && schema != "information_schema"
    {
        return Err(Error::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {}.{name} does not exist", names.join(".")),
        ));
    }
    let mut found = CallParts {
        schema: names.pop().unwrap_or_default(),
        name,
        arguments: Vec::new(),
        star: false,
        distinct: false,
        order_by: &[],
    };
    match &function.args {
        ast::FunctionArguments::None => {}
        ast::FunctionArguments::Subquery(_) => {
            return Err(Error::unsupported(
                "a subquery as all arguments of a function",
            ));
        }
        ast::FunctionArguments::List(list) => {
            found.distinct = matches!(
                list.duplicate_treatment,
                Some(ast::DuplicateTreatment::Distinct)
            );
            for argument in &list.args {
                match argument {
                    ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => {
                        found.arguments.push(expr);
                    }
                    ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Wildcard) => found.star = true,
                    ast::FunctionArg::Unnamed(_) => {
                        return Err(Error::unsupported("a whole row as an argument"));
                    }
                    _ => return Err(Error::unsupported("named arguments")),
                }
            }
            if found.distinct && found.star {
                return Err(Error::syntax("syntax error at or near \"*\""));
            }
            for clause in &list.clauses {
                match clause {
                    ast::FunctionArgumentClause::OrderBy(order) => found.order_by = order,
                    other => return Err(Error::unsupported(format!("{other} in a call"))),
                }
            }
        }
    }
    Ok(found)
}

/// The type of NULLIF: the first argument's, as the operator `=` takes it.
fn nullif_type(left: &SqlType, right: &SqlType) -> SqlType {
    match (left, right) {
        (SqlType::Char(_), SqlType::Char(_) | SqlType::Varchar(_) | SqlType::Unknown) => {
            left.clone()
        }
        (SqlType::Varchar(_), SqlType::Char(_)) => SqlType::BPCHAR,
        _ if left.is_string() => SqlType::Text,
        _ if left.is_integer() && matches!(right, SqlType::Numeric(_)) => SqlType::Numeric(None),
        _ if left.is_numeric() && !left.is_float() && right.is_float() => SqlType::Float8,
        _ => left.clone(),
    }
}

/// A constant that tells something of an argument. An aggregate there still makes the query a grouped one.
fn told_of(constant: Typed, argument: &Typed) -> Typed {
    if !counts_rows(&argument.expr) {
        return constant;
    }
    let types = vec![constant.ty.clone(), argument.ty.clone()];
    let function = Arc::new(super::comparisons::first_argument());
    let call = FunctionUdf::new(function, types, constant.ty.clone());
    Typed::new(
        call.call(vec![constant.expr, argument.expr.clone()]),
        constant.ty,
    )
}

fn check_sortable_elements(array: &SqlType) -> Result<()> {
    let element = array.without_array();
    if !element.is_orderable() {
        let name = element.bare_name();
        let message = format!("could not identify a comparison function for type {name}");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    super::collations::check_determined(element)
}

impl Binder<'_> {
    pub fn function(&mut self, function: &ast::Function, site: &Site<'_>) -> Result<Typed> {
        if let ast::FunctionArguments::Subquery(query) = &function.args
            && object_name(&function.name).last().map(String::as_str) == Some("array")
        {
            return self.array_subquery(query, site);
        }
        if let Some(form) = syntax::sql_json::Form::of(function) {
            return self.json_form(Some(function), &form, site);
        }
        if let Some(form) = syntax::xml::XmlForm::of(function) {
            return self.xml_form(form, site);
        }
        if let Some(value) = self.routine_in_expression(function, site)? {
            return Ok(value);
        }
        if let Some(value) = self.variadic_call(function, site)? {
            return Ok(value);
        }
        if let Some(value) = self.extension_in_expression(function, site)? {
            return Ok(value);
        }
        if let Some(value) = self.type_call(function, site)? {
            return Ok(value);
        }
        if let Some(value) = self.range_constructor(function, site)? {
            return Ok(value);
        }
        if let Some(ordered) = self.call_in_order(function, site)? {
            return self.function(&ordered, site);
        }
        let call = parts(function, self.is_aggregate_of_extension(&function.name))?;
        if call.name == "row" {
            return self.row(&call.arguments, None, site);
        }
        if call.name == "xmlagg" {
            return self.xml_aggregate(function, site);
        }
        if function.over.is_some() {
            return self.window_call(function, &call, site);
        }
        if super::aggregates::is_aggregate(&call.name) {
            return self.aggregate_call(function, &call, site);
        }
        if super::windows::is_window_only(&call.name) {
            if !function.within_group.is_empty() {
                return self.hypothetical(function, &call, site);
            }
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("window function {} requires an OVER clause", call.name),
            ));
        }
        if call.distinct || function.filter.is_some() || !call.order_by.is_empty() {
            let what = if call.distinct {
                "DISTINCT"
            } else if function.filter.is_some() {
                "FILTER"
            } else {
                "ORDER BY"
            };
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!(
                    "{what} specified, but {} is not an aggregate function",
                    call.name
                ),
            ));
        }
        let mut arguments = Vec::with_capacity(call.arguments.len());
        for argument in &call.arguments {
            arguments.push(self.expr(argument, site)?);
        }
        if super::set_functions::is_set_returning(&call.name) {
            return self.set_returning(&call.name, arguments, site);
        }
        if let ("pg_typeof", [value]) = (call.name.as_str(), arguments.as_slice())
            && let Some(domain) = self.domain_of(call.arguments[0], &value.ty, site.scope)
        {
            let oid = super::binder::literal(&Datum::Oid(domain.type_oid()), &SqlType::Regtype)?;
            return Ok(told_of(Typed::new(oid, SqlType::Regtype), value));
        }
        if let Some(action) = Action::named(&call.schema, &call.name) {
            return self.action(action, arguments);
        }
        self.special_or_call(&call.name, arguments)
    }

    /// Forms that look like functions and have rules of their own, then ordinary functions.
    pub(super) fn special_or_call(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        self.has_effects |= matches!(name, "set_config" | "pg_notify" | "pg_export_snapshot")
            || blocking::is_advisory(name);
        if name == "set_config" {
            self.changes_settings = true;
            self.changes_built_in_settings |= !arguments
                .first()
                .is_some_and(super::in_order::is_custom_setting);
        }
        match name {
            syntax::WITH_ELEMENT => self.with_element(arguments),
            syntax::WITH_SLICE => self.with_slice(arguments),
            "pg_sleep_for" | "pg_sleep_until" if arguments.len() == 1 => {
                let mut time = arguments[0].clone();
                if name == "pg_sleep_until" {
                    let now = self.call("clock_timestamp", Vec::new())?;
                    time = self.operator("-", time, now)?;
                }
                let time = self.explicit(time, &SqlType::Interval(None))?;
                let seconds = self.call(
                    "date_part",
                    vec![super::literals::text_literal("epoch"), time],
                )?;
                self.call("pg_sleep", vec![seconds])
            }
            "mod" if arguments.len() == 2 => {
                let left = self.before_operator("%", arguments[0].clone(), &arguments[1]);
                self.call(name, vec![left, arguments[1].clone()])
            }
            "coalesce" if !arguments.is_empty() => {
                let bound = self.coalesce(arguments, "COALESCE")?;
                let ty = bound[0].ty.clone();
                Ok(Typed::new(super::formulas::first_not_null(bound, &ty)?, ty))
            }
            "nullif" if arguments.len() == 2 => {
                self.repeating("nullif", arguments, 1, &Self::null_if)
            }
            "greatest" | "least" if !arguments.is_empty() => {
                let greatest = name == "greatest";
                let bound =
                    self.coalesce(arguments, if greatest { "GREATEST" } else { "LEAST" })?;
                let plain = bound[0].ty.clone();
                let bound =
                    Vec::from_iter(bound.into_iter().map(|it| it.ordered(self.text_order())));
                let ty = bound[0].ty.clone();
                let function = super::comparisons::extreme(greatest, &ty);
                let types = vec![ty.clone(); bound.len()];
                let call = FunctionUdf::new(Arc::new(function), types, ty.clone());
                let arguments = bound.into_iter().map(|b| b.expr).collect();
                Ok(Typed::new(call.call(arguments), ty).unordered(&plain))
            }
            "json_populate_record" | "jsonb_populate_record" => self.populate(name, arguments),
            "enum_first" | "enum_last" | "enum_range" => self.enum_function(name, arguments),
            "pg_collation_for" if arguments.len() == 1 => {
                Ok(told_of(self.collation_for(&arguments[0])?, &arguments[0]))
            }
            // Only here is the declared type known.
            "pg_typeof" if arguments.len() == 1 => {
                let argument = &arguments[0];
                let oid = Datum::Oid(argument.ty.oid());
                let named = super::binder::literal(&oid, &SqlType::Regtype)?;
                Ok(told_of(Typed::new(named, SqlType::Regtype), argument))
            }
            _ => self.call(name, arguments),
        }
    }

    fn null_if(&mut self, arguments: Vec<Typed>) -> Result<Typed> {
        let [left, right]: [Typed; 2] = arguments
            .try_into()
            .map_err(|_| Error::internal("NULLIF without two arguments"))?;
        // As beside `=`, a literal or parameter without a type takes that of the other value.
        let left = match right.ty.uncollated().without_typmod() {
            SqlType::Unknown | SqlType::Varchar(_) => self.settle(left)?,
            other if left.is_unknown() => self.coerce(left, &other, false)?,
            _ => left,
        };
        let left = super::in_order::for_copies(left);
        let ty = nullif_type(&left.ty, &right.ty);
        let left = self.coerce(left, &ty, false)?;
        let equal = self.compare(left.clone(), Operator::Eq, right)?;
        let null = Expr::Literal(crate::arrow_bridge::null_scalar(&left.ty), None);
        let case = datafusion::logical_expr::expr::Case::new(
            None,
            vec![(Box::new(equal.expr), Box::new(null))],
            Some(Box::new(left.expr)),
        );
        Ok(Typed::new(Expr::Case(case), left.ty))
    }

    /// `enum_range(anyenum)` and its like, which ask for the type of their arguments.
    fn enum_function(&mut self, name: &str, mut arguments: Vec<Typed>) -> Result<Typed> {
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        let mut of = types.iter().filter(|ty| !matches!(ty, SqlType::Unknown));
        let (count, two) = (types.len(), name == "enum_range" && types.len() == 2);
        let own = match of.next() {
            Some(SqlType::Enum(own)) if count == 1 || two => own.clone(),
            _ => return Err(undefined_function(name, &types)),
        };
        let ty = SqlType::Enum(own.clone());
        if !of.all(|other| *other == ty) {
            return Err(undefined_function(name, &types));
        }
        if name == "enum_range" {
            let all = own.values().map(Datum::Enum).collect();
            let all = types::Array::from_elements(ty.clone(), all);
            let array = SqlType::array_of(ty);
            let all = super::binder::literal(&Datum::Array(Arc::new(all)), &array)?;
            let all = Typed::new(all, array);
            if !two {
                return Ok(all);
            }
            arguments.insert(0, all);
            return self.call(crate::functions::ENUM_RANGE, arguments);
        }
        let mut values = own.values();
        let found = match name {
            "enum_first" => values.next(),
            _ => values.next_back(),
        };
        let found = found.ok_or_else(|| {
            Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("enum {} contains no values", own.quoted_name()),
            )
        })?;
        let found = super::binder::literal(&Datum::Enum(found), &ty)?;
        Ok(Typed::new(found, ty))
    }

    /// A function of the registry.
    pub fn call(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        if let Some(calls) = self.planner.surrounding.calls {
            calls.lock().shares_snapshot |=
                crate::functions::streams::OF_ALL_SHARDS.contains(&name);
        }
        self.has_effects |= crate::functions::streams::WITH_EFFECTS.contains(&name);
        let registry = self.planner.registry.clone();
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        let overloads =
            &*super::made_ranges::with_made_range(registry.overloads(name).into(), &types);
        // There is no cast from smallint to boolean, and a function of integers.
        if let ("bool", [argument]) = (name, arguments.as_slice())
            && argument.ty == SqlType::Int2
        {
            let integer = self.coerce(argument.clone(), &SqlType::Int4, false)?;
            return self.coerce(integer, &SqlType::Bool, true);
        }
        // `int8(x)`, `text(x)`: a type's name called as a function is a cast.
        let reads_shape = |argument: &Typed| {
            argument.ty.is_string()
                && types::packed::Kind::by_name(name).is_some_and(|kind| kind.category == 'G')
        };
        if let [argument] = arguments.as_slice()
            && (overloads.is_empty()
                || name == "bit"
                || reads_shape(argument)
                || argument.is_unknown() && name.ends_with("multirange"))
            && let Ok(to) = SqlType::from_internal_name(name)
            && super::type_calls::is_cast_by_call(&argument.ty, &to)
            && can_cast(&argument.ty, &to, CastContext::Explicit)
        {
            return self.coerce(argument.clone(), &to, true);
        }
        let Some(chosen) = self.choose(overloads, &types, false)? else {
            return self.column_call(name, &arguments)?.ok_or_else(|| {
                let refusal = |given| super::missing::argument(name, given);
                (types.iter().find_map(refusal)).unwrap_or_else(|| undefined_function(name, &types))
            });
        };
        let returns = match &chosen.returns {
            SqlType::Numeric(None) => rounded_type(name, &chosen.arguments, &arguments),
            other => other.clone(),
        };
        self.invoke(
            chosen.function,
            chosen.arguments.clone(),
            returns,
            arguments,
        )
    }

    /// The call of one overload, with its arguments converted.
    pub fn invoke(
        &mut self,
        function: &ScalarFunction,
        mut types: Vec<SqlType>,
        returns: SqlType,
        arguments: Vec<Typed>,
    ) -> Result<Typed> {
        self.saw_volatility(function.volatility);
        self.check_search(function.name, &arguments)?;
        let writes_text = matches!(
            function.returns,
            ReturnType::Exact(SqlType::Text | SqlType::Json | SqlType::Jsonb)
        );
        for (index, (argument, ty)) in arguments.iter().zip(&mut types).enumerate() {
            let wanted = function.arguments.get(index).or(function.arguments.last());
            // A value does not tell a `regclass` from an `oid`, so a function that writes any type is given the name.
            if writes_text
                && !matches!(wanted, Some(ArgType::Exact(_)))
                && super::object_names::are_read_for(ty)
            {
                *ty = match ty.is_array() {
                    true => SqlType::array_of(SqlType::Text),
                    false => SqlType::Text,
                };
            }
            if wanted == Some(&ArgType::Any)
                && let Some(number) = self.undeclared(argument)
            {
                return Err(Error::new(
                    SqlState::INDETERMINATE_DATATYPE,
                    format!("could not determine data type of parameter ${number}"),
                ));
            }
        }
        if let ("array_sort", Some(array)) = (function.name, types.first()) {
            check_sortable_elements(array)?;
            if let Some(ordered) = ordered_type(self.text_order(), array) {
                let plain = std::mem::replace(&mut types[0], ordered.clone());
                let mut arguments = arguments;
                arguments[0] = arguments[0].clone().ordered(self.text_order());
                return Ok(self
                    .invoke(function, types, ordered, arguments)?
                    .unordered(&plain));
            }
        }
        if function.name == "width_bucket" {
            for own in &mut types {
                if let Some(ordered) = self.text_order().applied_to(own) {
                    *own = ordered;
                }
            }
        }
        let arguments = self.without_regard_to_blanks(function.name, arguments, &mut types)?;
        let (bound, bound_types) = self.arguments(arguments, types)?;
        let call = FunctionUdf::new(Arc::new(function.clone()), bound_types, returns.clone());
        Ok(Typed::new(call.call(bound), returns))
    }

    /// Arguments brought to the types that a chosen overload wants, and those types as they came out.
    pub(super) fn arguments(
        &mut self,
        arguments: Vec<Typed>,
        types: Vec<SqlType>,
    ) -> Result<(Vec<Expr>, Vec<SqlType>)> {
        let mut bound = Vec::with_capacity(arguments.len());
        let mut bound_types = Vec::with_capacity(arguments.len());
        for (argument, ty) in arguments.into_iter().zip(types) {
            let typed = self.coerce(argument, &ty, false)?;
            bound_types.push(typed.ty.clone());
            bound.push(typed.expr);
        }
        Ok((bound, bound_types))
    }

    pub(super) fn array_subquery(&mut self, query: &ast::Query, site: &Site<'_>) -> Result<Typed> {
        let bound = self.expression_query(query, site.scope)?;
        self.array_of_rows(query, bound)
    }

    /// The same for a query that is bound already.
    pub(super) fn array_of_rows(&mut self, query: &ast::Query, bound: Bound) -> Result<Typed> {
        let bound = self.settle_unknowns(bound)?;
        let [column] = bound.columns.as_slice() else {
            return Err(Error::syntax("subquery must return only one column"));
        };
        self.subquery_modifiers.note(query, &bound);
        let nested = column
            .ty
            .is_array()
            .then(|| crate::functions::aggregates::array_of(&column.ty, false));
        let ty = nested.as_ref().map_or_else(
            || SqlType::array_of(column.ty.clone()),
            |it| it.returns.clone(),
        );
        let value = Expr::Column(datafusion::common::Column::new_unqualified(
            &column.internal,
        ));
        let (mut input, mut order) = into_ordered(bound.plan);
        if order.is_empty()
            && let Some((numbered, number)) =
                numbered_unless_limited(&input, &self.qualifier("row#"), Reach::BelowJoins)?
        {
            (input, order) = (numbered, vec![number.sort(true, false)]);
        }
        let aggregate = match nested {
            Some(nested) => {
                super::aggregates::aggregate(nested.udaf, vec![value], false, None, order)
            }
            None => super::aggregates::array_agg(value, order),
        };
        let plan = datafusion::logical_expr::LogicalPlanBuilder::from(input)
            .aggregate(Vec::<Expr>::new(), vec![aggregate])
            .and_then(|b| b.build())
            .and_then(|plan| super::array_forms::collected_in(plan, &column.ty))
            .map_err(super::errors::from_datafusion)?;
        let subquery = super::quantified::subquery_of(plan);
        // No rows make an empty array, where array_agg gives NULL.
        let empty = Datum::Array(Arc::new(types::Array::from_elements(
            ty.without_array().clone(),
            Vec::new(),
        )));
        let rows = super::array_forms::collected(Expr::ScalarSubquery(subquery), &ty);
        let empty = super::binder::literal(&empty, &ty)?;
        let values = [rows, empty].map(|it| Typed::new(it, ty.clone()));
        Ok(Typed::new(
            super::formulas::first_not_null(values.into(), &ty)?,
            ty,
        ))
    }
}

/// Whether an aggregate or a window function stands in an expression.
fn counts_rows(expr: &Expr) -> bool {
    let counts = |e: &Expr| matches!(e, Expr::AggregateFunction(_) | Expr::WindowFunction(_));
    expr.exists(|e| Ok(counts(e))).unwrap_or(false)
}

/// A query without its last ORDER BY, and that: an aggregate above must say itself which order it
/// needs.
fn into_ordered(plan: LogicalPlan) -> (LogicalPlan, Vec<Sort>) {
    let sort = match &plan {
        LogicalPlan::Sort(sort) => sort,
        // The projection takes hidden sort keys away.
        LogicalPlan::Projection(projection)
            if projection.expr.iter().all(|e| matches!(e, Expr::Column(_))) =>
        {
            match projection.input.as_ref() {
                LogicalPlan::Sort(sort) => sort,
                _ => return (plan, Vec::new()),
            }
        }
        _ => return (plan, Vec::new()),
    };
    if sort.fetch.is_some() {
        return (plan, Vec::new());
    }
    (sort.input.as_ref().clone(), sort.expr.clone())
}

/// Those of an `integer`: a comparison with one then needs no cast, which the year of an infinite date would fail.
const EXTRACTED_DIGITS: i32 = 10;

/// The bounds of a numeric function's result where they follow from its arguments.
fn rounded_type(name: &str, types: &[SqlType], arguments: &[Typed]) -> SqlType {
    if name == "extract" {
        return extracted_type(types, arguments);
    }
    let Some((precision, scale)) = types.first().and_then(numeric_shape) else {
        return SqlType::Numeric(None);
    };
    let digits = match (name, arguments) {
        ("abs", _) => return numeric_of(precision, scale),
        ("round" | "trunc", [_]) | ("ceil" | "ceiling" | "floor", _) => 0,
        ("round" | "trunc", [_, digits]) => match constant(digits) {
            Some(Datum::Int4(n)) if n >= 0 => n,
            _ => return SqlType::Numeric(None),
        },
        _ => return SqlType::Numeric(None),
    };
    numeric_of(precision - scale + 1 + digits, digits)
}

/// `extract(year from …)` and its like are integers, whose decimals are fast to group by.
fn extracted_type(types: &[SqlType], arguments: &[Typed]) -> SqlType {
    let field = match arguments.first().and_then(constant) {
        Some(Datum::Text(name)) => Field::parse(&name),
        _ => None,
    };
    let of_date = matches!(
        types.get(1),
        Some(SqlType::Date | SqlType::Timestamp(_) | SqlType::TimestampTz(_))
    );
    match field {
        Some(
            Field::Year | Field::Month | Field::Day | Field::Hour | Field::Minute | Field::Quarter,
        ) if of_date => numeric_of(EXTRACTED_DIGITS, 0),
        _ => SqlType::Numeric(None),
    }
}
