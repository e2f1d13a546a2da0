//! Binding of aggregate calls, plain and over a window.

use super::aggregate_types::{AGGREGATES, Resolved, resolve};
use super::binder::Binder;
use super::calls::CallParts;
use super::casts::cast_expr;
use super::expressions::Site;
use super::key_function::float_order;
use super::overload::undefined_function;
use super::scope::Typed;
use super::windows::Window;
use crate::catalog::locale::TextOrder;
use crate::walk::Walk;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_aggregate as df;
use datafusion::logical_expr::expr::{
    AggregateFunction, Sort, WindowFunction, WindowFunctionParams,
};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{AggregateUDF, Expr, WindowFunctionDefinition};
use datafusion::scalar::ScalarValue;
use sqlparser::ast;
use std::sync::Arc;
use types::packed::{citext::CITEXT, money::MONEY};
use types::{Error, Result, SqlState, SqlType};

/// How the pieces of an aggregate call become an expression: plain, or over a window.
pub(crate) enum Form<'a> {
    Plain,
    Window(&'a Window),
}

/// Whether a built-in aggregate has this name.
pub(crate) fn is_aggregate(name: &str) -> bool {
    AGGREGATES.contains(&name) || crate::functions::aggregates::is_own(name)
}

/// GROUPING is none: it does not compute its arguments.
pub(super) fn is_volatile_aggregate(expr: &Expr) -> bool {
    matches!(expr, Expr::AggregateFunction(call) if call.func.name() != "grouping")
        && expr.is_volatile()
}

impl Binder<'_> {
    pub fn aggregate_call(
        &mut self,
        function: &ast::Function,
        call: &CallParts<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let misplaced = || {
            Error::new(
                SqlState::GROUPING_ERROR,
                match site.clause {
                    "aggregate" => "aggregate function calls cannot be nested".to_string(),
                    clause => format!("aggregate functions are not allowed in {clause}"),
                },
            )
        };
        if !site.aggregates && (site.scope.parent.is_none() || site.clause == "aggregate") {
            return Err(misplaced());
        }
        let mut aggregate = self.aggregate_in(function, call, site, &Form::Plain)?;
        aggregate.expr = self.told_apart(aggregate.expr)?;
        // One of an outer query is a constant here.
        if !site.aggregates && super::outer_aggregates::owner(&aggregate.expr, site.scope).is_none()
        {
            return Err(misplaced());
        }
        self.at_its_level(aggregate, site.scope)
    }

    /// Equal aggregates are computed once. So a volatile one gets a name of its own for its argument.
    fn told_apart(&mut self, expr: Expr) -> Result<Expr> {
        let named = expr.transform_up(|mut part| {
            if is_volatile_aggregate(&part)
                && let Expr::AggregateFunction(call) = &mut part
                && let Some(first) = call.params.args.first_mut()
            {
                *first = std::mem::take(first).alias(self.qualifier("volatile#"));
                return Ok(Transformed::yes(part));
            }
            Ok(Transformed::no(part))
        });
        named
            .map(|it| it.data)
            .map_err(super::errors::from_datafusion)
    }

    pub fn aggregate_in(
        &mut self,
        function: &ast::Function,
        call: &CallParts<'_>,
        site: &Site<'_>,
        form: &Form<'_>,
    ) -> Result<Typed> {
        let ordered_set = crate::functions::aggregates::is_ordered_set(&call.name);
        if ordered_set == function.within_group.is_empty() {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                if ordered_set {
                    format!(
                        "WITHIN GROUP is required for ordered-set aggregate {}",
                        call.name
                    )
                } else {
                    format!(
                        "{} is not an ordered-set aggregate, so it cannot have WITHIN GROUP",
                        call.name
                    )
                },
            ));
        }
        // Inside a plain aggregate no other may stand; inside a windowed one it may.
        let inner = match form {
            Form::Plain => Site {
                clause: "aggregate",
                aggregates: false,
                windows: false,
                sets: false,
                ..*site
            },
            Form::Window(_) => Site {
                windows: false,
                sets: false,
                ..*site
            },
        };
        let filter = match &function.filter {
            Some(filter) => {
                Some(self.condition(filter, &Site::plain(site.scope, "FILTER"), "FILTER")?)
            }
            None => None,
        };
        if let Some(json) = syntax::sql_json::Form::of(function) {
            return self.json_aggregate(&json, &inner, filter, form);
        }
        let mut arguments = Vec::new();
        for argument in &call.arguments {
            arguments.push(self.expr(argument, &inner)?);
        }
        if let ("sum" | "avg", [time]) = (call.name.as_str(), arguments.as_mut_slice())
            && matches!(time.ty, SqlType::Time(_))
        {
            *time = self.coerce(time.clone(), &SqlType::Interval(None), false)?;
        }
        let mut as_text = None;
        if let ("string_agg", [text, _]) = (call.name.as_str(), arguments.as_mut_slice())
            && CITEXT.is(&text.ty)
        {
            as_text = Some(text.clone());
            *text = self.coerce(text.clone(), &SqlType::Text, false)?;
        }
        if let Some(preferred) = super::aggregate_types::of_unknown(&call.name) {
            for argument in arguments.iter_mut().filter(|it| it.is_unknown()) {
                *argument = self.coerce(argument.clone(), &preferred, false)?;
            }
        }
        for item in &function.within_group {
            arguments.push(self.expr(&item.expr, &inner)?);
        }
        let mut order_by = if ordered_set {
            self.sort_list(&function.within_group, &inner)?
        } else {
            self.sort_list(call.order_by, &inner)?
        };
        let texts = self.text_order();
        // A key that repeats the argument is the argument, with its cast.
        if let Some(written) = as_text {
            let written = written.ordered(texts).expr;
            for key in order_by.iter_mut().filter(|it| it.expr == written) {
                key.expr = arguments[0].clone().ordered(texts).expr;
            }
        }
        // It is the same call, too.
        for key in order_by.iter_mut().filter(|it| it.expr.is_volatile()) {
            let mut keys = arguments.iter().map(|it| it.clone().ordered(texts).expr);
            if let Some(same) = keys.find(|it| *it == key.expr) {
                key.expr = same;
            }
        }
        // And the same subquery, although no two bound ones are equal.
        for (key, item) in order_by.iter_mut().zip(call.order_by) {
            let mut written = call.arguments.iter().zip(&arguments);
            if call.distinct
                && let Some((_, same)) = written.find(|(it, _)| ***it == item.expr)
            {
                key.expr = same.clone().ordered(texts).expr;
            }
        }
        let shown = |sort: &Sort| {
            arguments
                .iter()
                .any(|a| a.clone().ordered(texts).expr == sort.expr)
        };
        if call.distinct && !ordered_set && !order_by.iter().all(shown) {
            return Err(Error::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
            ));
        }
        // Some arguments are first brought to another form.
        let preparation = crate::functions::aggregates::preparation(&call.name);
        // Distinct values come in their own order, which is not that of their JSON.
        if let ([_], [value], true) = (
            preparation,
            &arguments[..],
            call.distinct && order_by.is_empty(),
        ) && value.ty.is_orderable()
            && !value.is_unknown()
            && !value.expr.is_volatile()
        {
            order_by.push(value.clone().ordered(texts).expr.sort(true, false));
        }
        if let ("min" | "max", [text]) = (call.name.as_str(), arguments.as_mut_slice())
            && matches!(text.ty, SqlType::Varchar(_))
        {
            text.ty = SqlType::Text;
        }
        // These compare the values themselves.
        let compared = match call.name.as_str() {
            "min" | "max" => 1,
            "array_agg" | "string_agg" if call.distinct => 1,
            _ if ordered_set => arguments.len(),
            _ => 0,
        };
        let plain = arguments
            .iter()
            .take(compared)
            .next_back()
            .map(|it| it.ty.clone());
        for argument in arguments.iter_mut().take(compared) {
            *argument = argument.clone().ordered(texts);
        }
        if preparation.len() == arguments.len() {
            for (argument, function) in arguments.iter_mut().zip(preparation) {
                if let Some(function) = function {
                    *argument = self.call(function, vec![argument.clone()])?;
                }
            }
        }
        if call.star {
            if call.name != "count" || !arguments.is_empty() {
                return Err(undefined_function(&call.name, &[]));
            }
            let one = Expr::Literal(ScalarValue::Int64(Some(1)), None);
            let expr = make(
                df::count::count_udaf(),
                vec![one],
                false,
                filter,
                order_by,
                form,
            )?;
            return Ok(Typed::new(expr, SqlType::Int8));
        }
        if call.name == "count" && arguments.is_empty() {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                "count(*) must be used to call a parameterless aggregate function",
            ));
        }
        if let ("count", [row], Form::Plain) = (call.name.as_str(), &mut arguments[..], form)
            && let Some(whole) = self.as_whole_row(&row.expr).filter(|_| !call.distinct)
        {
            *row = Typed::new(whole.counted(), SqlType::Bool);
        }
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        if matches!(call.name.as_str(), "min" | "max") {
            types
                .iter()
                .try_for_each(super::collations::check_determined)?;
        }
        if call.name == "avg"
            && let [
                SqlType::Int2
                | SqlType::Int4
                | SqlType::Int8
                | SqlType::Numeric(_)
                | SqlType::Interval(_),
            ] = types.as_slice()
        {
            return self.exact_average(arguments, call.distinct, filter, form);
        }
        if let ("sum", [money]) = (call.name.as_str(), &arguments[..])
            && MONEY.is(&money.ty)
        {
            let amounts = self.coerce(money.clone(), &SqlType::Numeric(None), true)?;
            let sum = resolve("sum", &[SqlType::Numeric(None)], call.distinct)?;
            let sum =
                self.aggregate_expr(sum, vec![amounts], call.distinct, filter, order_by, form)?;
            return self.coerce(sum, &money.ty, true);
        }
        if let ("sum", false, [argument]) = (call.name.as_str(), call.distinct, &arguments[..])
            && let Some(sum) = self.case_sum(argument, filter.as_ref(), form)?
        {
            return Ok(sum);
        }
        if let ("min" | "max", [float @ (SqlType::Float4 | SqlType::Float8)]) =
            (call.name.as_str(), types.as_slice())
        {
            return self.float_extreme(&call.name, float, arguments, filter, form);
        }
        let own = match (call.name.as_str(), arguments.as_slice(), form) {
            ("string_agg", [value, separator], _) => {
                let constant = matches!(separator.expr, Expr::Literal(..) | Expr::Placeholder(_));
                let plain = constant && order_by.is_empty() && !call.distinct;
                match plain && value.ty != SqlType::Bytea && value.ty.collation().is_none() {
                    true => None,
                    false => crate::functions::aggregates::joined(&types, call.distinct),
                }
            }
            ("array_agg", [value], Form::Plain) if !order_by.is_empty() => Some(
                crate::functions::aggregates::array_of(&value.ty, call.distinct),
            ),
            (name, _, Form::Window(_)) => crate::functions::aggregates::over_window(name, &types),
            _ => None,
        };
        // Repeated values change no extreme, and DISTINCT would give it keys in the place of values.
        let distinct = call.distinct && !matches!(call.name.as_str(), "min" | "max");
        let resolved = match own {
            Some(own) => own.into(),
            None => resolve(&call.name, &types, distinct)?,
        };
        let expr = self.aggregate_expr(resolved, arguments, distinct, filter, order_by, form)?;
        Ok(match plain {
            Some(plain) => expr.unordered(&plain),
            None => expr,
        })
    }

    /// The least or greatest of floats, with NaN above all others.
    fn float_extreme(
        &mut self,
        name: &str,
        float: &SqlType,
        arguments: Vec<Typed>,
        filter: Option<Expr>,
        form: &Form<'_>,
    ) -> Result<Typed> {
        let order = match float {
            SqlType::Float4 => SqlType::Int4,
            _ => SqlType::Int8,
        };
        let arguments = arguments.into_iter();
        let orders = arguments.map(|a| Typed::new(float_order(a.expr), order.clone()));
        let resolved = resolve(name, std::slice::from_ref(&order), false)?;
        let extreme =
            self.aggregate_expr(resolved, orders.collect(), false, filter, Vec::new(), form)?;
        Ok(Typed::new(float_order(extreme.expr), float.clone()))
    }

    pub(super) fn aggregate_expr(
        &mut self,
        resolved: Resolved,
        arguments: Vec<Typed>,
        distinct: bool,
        filter: Option<Expr>,
        order_by: Vec<Sort>,
        form: &Form<'_>,
    ) -> Result<Typed> {
        let mut bound = Vec::with_capacity(arguments.len());
        for (argument, ty) in arguments.into_iter().zip(&resolved.arguments) {
            let argument = self.coerce(argument, ty, false)?;
            bound.push(cast_expr(argument.expr, &argument.ty, ty, false));
        }
        let distinct = distinct && !resolved.distinct_within;
        let mut order_by = order_by;
        if distinct
            && order_by.is_empty()
            && resolved.udaf.name() == "array_agg"
            && let Some(value) = bound.first()
        {
            // PostgreSQL finds the distinct values by sorting them, and so they come.
            order_by.push(value.clone().sort(true, false));
        }
        let makes_list = resolved.udaf == df::array_agg::array_agg_udaf();
        let expr = make(resolved.udaf, bound, distinct, filter, order_by, form)?;
        let expr = if makes_list {
            super::array_forms::collected(expr, &resolved.returns)
        } else {
            cast_expr(expr, &resolved.produces, &resolved.returns, false)
        };
        Ok(Typed::new(expr, resolved.returns))
    }

    /// The average of exact numbers and of intervals: `sum / count`, NULL over no rows because the sum is.
    fn exact_average(
        &mut self,
        arguments: Vec<Typed>,
        distinct: bool,
        filter: Option<Expr>,
        form: &Form<'_>,
    ) -> Result<Typed> {
        let argument = arguments
            .first()
            .cloned()
            .ok_or_else(|| Error::internal("avg of nothing"))?;
        let of_case = match distinct {
            true => None,
            false => self.case_sum(&argument, filter.as_ref(), form)?,
        };
        let sum = match of_case {
            Some(sum) => sum,
            None => {
                let sum = resolve("sum", std::slice::from_ref(&argument.ty), distinct)?;
                let (values, filter) = (arguments.clone(), filter.clone());
                self.aggregate_expr(sum, values, distinct, filter, Vec::new(), form)?
            }
        };
        let count = resolve("count", std::slice::from_ref(&argument.ty), distinct)?;
        let count = self.aggregate_expr(count, arguments, distinct, filter, Vec::new(), form)?;
        let divisor = match sum.ty {
            SqlType::Interval(_) => SqlType::Float8,
            _ => SqlType::Numeric(None),
        };
        let sum = match sum.ty {
            SqlType::Interval(_) => sum,
            _ => self.coerce(sum, &divisor, false)?,
        };
        let count = self.coerce(count, &divisor, false)?;
        self.operator("/", sum, count)
    }

    /// ORDER BY inside a call or a window: expressions only.
    pub fn sort_list(&mut self, items: &[ast::OrderByExpr], site: &Site<'_>) -> Result<Vec<Sort>> {
        let mut sorts = Vec::with_capacity(items.len());
        for item in items {
            let typed = self.apart(|binder| binder.settled_expr(&item.expr, site))?;
            sorts.push(sort(typed, &item.options, self.text_order())?);
        }
        Ok(sorts)
    }
}

/// NULLs sort as if larger than all else, unless told.
pub(crate) fn sort(typed: Typed, options: &ast::OrderByOptions, texts: TextOrder) -> Result<Sort> {
    if !typed.ty.is_orderable() {
        return Err(Error::new(
            SqlState::UNDEFINED_FUNCTION,
            format!(
                "could not identify an ordering operator for type {}",
                typed.ty.bare_name()
            ),
        )
        .hint("Use an explicit ordering operator or modify the query."));
    }
    super::collations::check_sortable(&typed.ty)?;
    let ascending = options.asc.unwrap_or(true);
    Ok(Sort {
        expr: typed.ordered(texts).expr,
        asc: ascending,
        nulls_first: options.nulls_first.unwrap_or(!ascending),
    })
}

/// `array_agg(value ORDER BY order)`.
pub(crate) fn array_agg(value: Expr, order: Vec<Sort>) -> Expr {
    aggregate(
        df::array_agg::array_agg_udaf(),
        vec![value],
        false,
        None,
        order,
    )
}

pub(super) fn aggregate(
    udaf: Arc<AggregateUDF>,
    arguments: Vec<Expr>,
    distinct: bool,
    filter: Option<Expr>,
    order_by: Vec<Sort>,
) -> Expr {
    Expr::AggregateFunction(AggregateFunction::new_udf(
        udaf,
        arguments,
        distinct,
        filter.map(Box::new),
        order_by,
        None,
    ))
}

/// An argument that cannot fail for the rows that its aggregate's FILTER leaves out.
pub(super) fn only_where(filter: &Expr, argument: Expr) -> Expr {
    if super::barrier::is_harmless(&argument) {
        return argument;
    }
    null_unless(filter, argument)
}

pub(super) fn null_unless(filter: &Expr, argument: Expr) -> Expr {
    let branches = vec![(Box::new(filter.clone()), Box::new(argument))];
    Expr::Case(datafusion::logical_expr::Case::new(None, branches, None))
}

fn make(
    udaf: Arc<AggregateUDF>,
    arguments: Vec<Expr>,
    distinct: bool,
    filter: Option<Expr>,
    order_by: Vec<Sort>,
    form: &Form<'_>,
) -> Result<Expr> {
    match form {
        Form::Plain => {
            // An order that the result does not show is not made.
            let shown = udaf.order_sensitivity() == AggregateOrderSensitivity::SoftRequirement;
            let order_by = if shown { order_by } else { Vec::new() };
            Ok(aggregate(udaf, arguments, distinct, filter, order_by))
        }
        Form::Window(window) => {
            if !order_by.is_empty() {
                return Err(Error::unsupported(
                    "aggregate ORDER BY is not implemented for window functions",
                ));
            }
            // The arguments of a window are computed for all rows. Those that are collected count as memory unless they are NULL.
            let collects = crate::functions::aggregates::collects(&udaf);
            let guarded = |(at, argument): (usize, Expr)| match &filter {
                Some(filter) if collects && at == 0 => null_unless(filter, argument),
                Some(filter) => only_where(filter, argument),
                None => argument,
            };
            Ok(Expr::WindowFunction(Box::new(WindowFunction {
                fun: WindowFunctionDefinition::AggregateUDF(udaf),
                params: WindowFunctionParams {
                    args: arguments.into_iter().enumerate().map(guarded).collect(),
                    partition_by: window.partition_by.clone(),
                    order_by: window.order_by.clone(),
                    window_frame: window.frame.clone(),
                    filter: filter.map(Box::new),
                    null_treatment: None,
                    distinct,
                },
            })))
        }
    }
}
