//! Binding of window functions and of OVER clauses.

use super::aggregates::Form;
use super::binder::Binder;
use super::calls::CallParts;
use super::casts::cast_expr;
use super::coerce::common_type;
use super::expressions::Site;
use super::names::fold;
use super::overload::undefined_function;
use super::scope::Typed;
use crate::walk::Walk;
use datafusion::functions_window as dfw;
use datafusion::logical_expr::expr::{
    Case, NullTreatment, Sort, WindowFunction, WindowFunctionParams,
};
use datafusion::logical_expr::{Expr, WindowFrame, WindowFunctionDefinition, WindowUDF, lit};
use sqlparser::ast;
use std::sync::Arc;
use syntax::FrameExclusion;
use types::{Error, Result, SqlState, SqlType};

/// A bound OVER clause.
#[derive(Clone)]
pub(crate) struct Window {
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<Sort>,
    pub frame: WindowFrame,
}

impl Binder<'_> {
    /// A call with OVER.
    pub fn window_call(
        &mut self,
        function: &ast::Function,
        call: &CallParts<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if !site.windows {
            return Err(match site.clause {
                "aggregate" => Error::new(
                    SqlState::GROUPING_ERROR,
                    "aggregate function calls cannot contain window function calls",
                ),
                clause => Error::new(
                    SqlState::WINDOWING_ERROR,
                    format!("window functions are not allowed in {clause}"),
                ),
            });
        }
        let over = function
            .over
            .as_ref()
            .ok_or_else(|| Error::internal("a window call without a window"))?;
        let mut spec = match over {
            ast::WindowType::WindowSpec(spec) => spec.clone(),
            ast::WindowType::NamedWindow(name) => self.named_window(&fold(name))?,
        };
        let exclusion = FrameExclusion::take(&mut spec);
        let window = self.window(spec, site)?;
        let mut value = self.call_over(function, call, site, window)?;
        if let Some(exclusion) = exclusion {
            value.expr = super::frame_exclusion::excluding(value.expr, exclusion)?;
        }
        Ok(value)
    }

    fn call_over(
        &mut self,
        function: &ast::Function,
        call: &CallParts<'_>,
        site: &Site<'_>,
        window: Window,
    ) -> Result<Typed> {
        if super::aggregates::is_aggregate(&call.name) {
            if call.distinct {
                return Err(Error::unsupported(
                    "DISTINCT is not implemented for window functions",
                ));
            }
            return self.aggregate_in(function, call, site, &Form::Window(&window));
        }
        let Some(udwf) = window_udf(&call.name) else {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!(
                    "OVER specified, but {} is not a window function nor an aggregate function",
                    call.name
                ),
            ));
        };
        let inner = Site {
            windows: false,
            sets: false,
            ..*site
        };
        let mut arguments = Vec::new();
        for argument in &call.arguments {
            arguments.push(self.expr(argument, &inner)?);
        }
        let (arguments, produces, returns) = self.window_types(&call.name, arguments)?;
        // DataFusion's own need a constant distance, and do not heed one that is NULL.
        let is_number = |it: &Expr| matches!(it, Expr::Literal(value, _) if !value.is_null());
        let is_by_row = matches!(call.name.as_str(), "lag" | "lead")
            && arguments.get(1).is_some_and(|it| !is_number(it));
        let udwf = match is_by_row {
            true => super::shift::by_row(call.name == "lead"),
            false => super::counted::for_call(&call.name, &arguments).unwrap_or(udwf),
        };
        let null_treatment = match function.null_treatment {
            Some(ast::NullTreatment::IgnoreNulls) => Some(NullTreatment::IgnoreNulls),
            _ => None,
        };
        let call = |arguments: Vec<Expr>| {
            Expr::WindowFunction(Box::new(WindowFunction {
                fun: WindowFunctionDefinition::WindowUDF(udwf.clone()),
                params: WindowFunctionParams {
                    args: arguments,
                    partition_by: window.partition_by.clone(),
                    order_by: window.order_by.clone(),
                    window_frame: window.frame.clone(),
                    filter: None,
                    null_treatment,
                    distinct: false,
                },
            }))
        };
        let expr = match arguments.as_slice() {
            // `lead(x, 1, y)`, where y differs from row to row: there is no such row where it has no constant.
            [value, offset, default] if is_by_row || is_computed_by_row(default) => {
                let there = call(vec![lit(true), offset.clone()]);
                let found = call(vec![value.clone(), offset.clone()]);
                let is_missing = there.is_null().and(offset.clone().is_not_null());
                let missing = (Box::new(is_missing), Box::new(default.clone()));
                Expr::Case(Case::new(None, vec![missing], Some(Box::new(found))))
            }
            _ => call(arguments),
        };
        let expr = match produces {
            Some(arrow) if arrow != crate::arrow_bridge::arrow_type(&returns) => {
                Expr::Cast(datafusion::logical_expr::expr::Cast::new_from_field(
                    Box::new(expr),
                    Arc::new(crate::arrow_bridge::field("", &returns, true)),
                ))
            }
            _ => expr,
        };
        Ok(Typed::new(expr, returns))
    }

    /// Arguments, the Arrow type that DataFusion's function gives, and the SQL type.
    fn window_types(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
    ) -> Result<(
        Vec<Expr>,
        Option<datafusion::arrow::datatypes::DataType>,
        SqlType,
    )> {
        use datafusion::arrow::datatypes::DataType;
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        let missing = || undefined_function(name, &types);
        Ok(match (name, arguments.len()) {
            ("row_number" | "rank" | "dense_rank", 0) => {
                (Vec::new(), Some(DataType::UInt64), SqlType::Int8)
            }
            ("percent_rank" | "cume_dist", 0) => (Vec::new(), None, SqlType::Float8),
            ("ntile", 1) => {
                let mut bound = Vec::new();
                for argument in arguments {
                    bound.push(self.count_argument(argument)?);
                }
                (bound, Some(DataType::UInt64), SqlType::Int4)
            }
            ("lag" | "lead", 1..=3) | ("first_value" | "last_value", 1) | ("nth_value", 2) => {
                let mut arguments = arguments.into_iter();
                let value = arguments.next().ok_or_else(missing)?;
                let offset = arguments.next();
                let default = arguments.next();
                let mut value = match &default {
                    Some(default) if value.is_unknown() && !default.is_unknown() => {
                        self.coerce(value, &default.ty.without_typmod(), false)?
                    }
                    _ => self.settle(value)?,
                };
                if let Some(default) = &default {
                    // Both are of one type, which may be wider than the value's.
                    let common = common_type([&value.ty, &default.ty], name)?;
                    if common != value.ty {
                        let converted = self.coerce(value, &common, false)?;
                        let expr = cast_expr(converted.expr, &converted.ty, &common, false);
                        value = Typed::new(expr, common);
                    }
                }
                let ty = value.ty.clone();
                let mut bound = vec![value.expr];
                if let Some(offset) = offset {
                    bound.push(self.count_argument(offset)?);
                }
                if let Some(default) = default {
                    let default = self.coerce(default, &ty, false)?;
                    bound.push(cast_expr(default.expr, &default.ty, &ty, false));
                }
                (bound, None, ty)
            }
            _ => return Err(missing()),
        })
    }

    /// A number of rows or groups.
    fn count_argument(&mut self, count: Typed) -> Result<Expr> {
        let count = match count.is_unknown() {
            true => self.coerce(count, &SqlType::Int4, false)?,
            false => count,
        };
        Ok(self.coerce(count, &SqlType::Int8, false)?.expr)
    }

    fn window(&mut self, mut spec: ast::WindowSpec, site: &Site<'_>) -> Result<Window> {
        let mut bases = 0;
        while let Some(name) = spec.window_name.as_ref().map(fold) {
            bases += 1;
            if bases > self.windows.len() {
                return Err(undefined_window(&name));
            }
            let base = self.named_window(&name)?;
            check_copy(&spec, &base, &name)?;
            (spec.window_name, spec.partition_by) = (base.window_name, base.partition_by);
            if spec.order_by.is_empty() {
                spec.order_by = base.order_by;
            }
        }
        let inner = Site {
            windows: false,
            ..*site
        };
        let mut partition_by = Vec::new();
        for expr in &spec.partition_by {
            partition_by.push(self.apart(|binder| binder.settled_expr(expr, &inner))?.expr);
        }
        let mut order_by = self.sort_list(&spec.order_by, &inner)?;
        let frame = match &spec.window_frame {
            Some(frame) => self.frame(frame, &spec.order_by, &mut order_by, &inner)?,
            None => WindowFrame::new((!order_by.is_empty()).then_some(false)),
        };
        frame
            .regularize_order_bys(&mut order_by)
            .map_err(super::errors::from_datafusion)?;
        Ok(Window {
            partition_by,
            order_by,
            frame,
        })
    }

    fn named_window(&self, name: &str) -> Result<ast::WindowSpec> {
        let mut wanted = name.to_string();
        // Names may refer to names; each step must find another one.
        for _ in 0..=self.windows.len() {
            let found = self
                .windows
                .iter()
                .rev()
                .find(|definition| fold(&definition.0) == wanted);
            match found.map(|definition| &definition.1) {
                Some(ast::NamedWindowExpr::WindowSpec(spec)) => return Ok(spec.clone()),
                Some(ast::NamedWindowExpr::NamedWindow(other)) => wanted = fold(other),
                None => break,
            }
        }
        Err(undefined_window(name))
    }
}

/// A window may only add to its base, and the frame is its own.
fn check_copy(own: &ast::WindowSpec, base: &ast::WindowSpec, name: &str) -> Result<()> {
    let message = if !own.partition_by.is_empty() {
        format!("cannot override PARTITION BY clause of window \"{name}\"")
    } else if !own.order_by.is_empty() && !base.order_by.is_empty() {
        format!("cannot override ORDER BY clause of window \"{name}\"")
    } else if base.window_frame.is_some() {
        format!("cannot copy window \"{name}\" because it has a frame clause")
    } else {
        return Ok(());
    };
    Err(Error::new(SqlState::WINDOWING_ERROR, message))
}

fn undefined_window(name: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("window \"{name}\" does not exist"),
    )
}

/// Whether DataFusion will not have a constant for it.
fn is_computed_by_row(argument: &Expr) -> bool {
    argument.any_column_refs()
        || argument.is_volatile()
        || super::nested::contains_subquery(argument)
        || argument
            .exists(|it| Ok(matches!(it, Expr::AggregateFunction(_))))
            .unwrap_or(true)
}

fn window_udf(name: &str) -> Option<Arc<WindowUDF>> {
    Some(match name {
        "row_number" => dfw::row_number::row_number_udwf(),
        "rank" => dfw::rank::rank_udwf(),
        "dense_rank" => dfw::rank::dense_rank_udwf(),
        "percent_rank" => dfw::rank::percent_rank_udwf(),
        "cume_dist" => dfw::cume_dist::cume_dist_udwf(),
        "ntile" => dfw::ntile::ntile_udwf(),
        "lag" => dfw::lead_lag::lag_udwf(),
        "lead" => dfw::lead_lag::lead_udwf(),
        "first_value" => dfw::nth_value::first_value_udwf(),
        "last_value" => dfw::nth_value::last_value_udwf(),
        "nth_value" => dfw::nth_value::nth_value_udwf(),
        _ => return None,
    })
}

pub(crate) fn is_window_only(name: &str) -> bool {
    window_udf(name).is_some()
}
