//! Which implementation answers an aggregate's name, and with which types.
//!
//! Our own aggregates come first, then DataFusion's where the two agree. `sum` and `avg` take their
//! exact types here: integers sum into wider integers and decimals, and an average of exact numbers is
//! a quotient of sum and count, divided with PostgreSQL's precision.

use super::coerce::{numeric_of, numeric_shape};
use super::overload::undefined_function;
use crate::functions::aggregates::{OfPairs, OwnAggregate};
use datafusion::functions_aggregate as df;
use datafusion::logical_expr::AggregateUDF;
use std::sync::Arc;
use types::{Error, Result, SqlType};

/// Digits that a sum may have more than its summands: sums of 10^18 rows.
const SUM_DIGITS: i32 = 18;
/// Digits that DataFusion itself adds for a sum.
const DATAFUSION_SUM_DIGITS: i32 = 10;

/// An aggregate bound to its argument types.
pub(crate) struct Resolved {
    pub udaf: Arc<AggregateUDF>,
    /// What each argument is converted to.
    pub arguments: Vec<SqlType>,
    /// What DataFusion's function returns for them.
    pub produces: SqlType,
    /// What the call returns in SQL.
    pub returns: SqlType,
    /// The function sees to DISTINCT itself.
    pub distinct_within: bool,
}

pub(crate) const AGGREGATES: [&str; 39] = [
    "grouping",
    "count",
    "sum",
    "avg",
    "min",
    "max",
    "bool_and",
    "bool_or",
    "every",
    "string_agg",
    "array_agg",
    "json_agg",
    "jsonb_agg",
    "json_object_agg",
    "jsonb_object_agg",
    "stddev",
    "stddev_samp",
    "stddev_pop",
    "variance",
    "var_samp",
    "var_pop",
    "corr",
    "covar_pop",
    "covar_samp",
    "regr_avgx",
    "regr_avgy",
    "regr_count",
    "regr_intercept",
    "regr_r2",
    "regr_slope",
    "regr_sxx",
    "regr_sxy",
    "regr_syy",
    "bit_and",
    "bit_or",
    "bit_xor",
    "percentile_cont",
    "percentile_disc",
    "mode",
];

/// DataFusion's aggregates that plans have, but for those that keep all rows. Its own list would bring the others into the program.
const OF_DATAFUSION: &[fn() -> Arc<AggregateUDF>] = &[
    df::bit_and_or_xor::bit_and_udaf,
    df::bit_and_or_xor::bit_or_udaf,
    df::bit_and_or_xor::bit_xor_udaf,
    df::bool_and_or::bool_and_udaf,
    df::bool_and_or::bool_or_udaf,
    df::count::count_udaf,
    df::first_last::first_value_udaf,
    df::min_max::max_udaf,
    df::min_max::min_udaf,
    df::stddev::stddev_pop_udaf,
    df::stddev::stddev_udaf,
    df::sum::sum_udaf,
    df::variance::var_pop_udaf,
    df::variance::var_samp_udaf,
];

impl From<OwnAggregate> for Resolved {
    fn from(own: OwnAggregate) -> Self {
        Resolved {
            udaf: own.udaf,
            arguments: own.arguments,
            produces: own.returns.clone(),
            returns: own.returns,
            distinct_within: own.distinct,
        }
    }
}

/// One of [`OF_DATAFUSION`], by any of its names.
pub(crate) fn of_datafusion(name: &str) -> Option<Arc<AggregateUDF>> {
    let mut all = OF_DATAFUSION.iter().map(|function| function());
    all.find(|it| it.name() == name || it.aliases().iter().any(|alias| alias == name))
}

/// The type that a parameter, a NULL or a quoted constant gets as an argument of this aggregate, where that is not `text`.
pub(super) fn of_unknown(name: &str) -> Option<SqlType> {
    match name {
        "bool_and" | "bool_or" | "every" => Some(SqlType::Bool),
        "stddev" | "stddev_samp" | "stddev_pop" | "variance" | "var_samp" | "var_pop"
        | "regr_count" => Some(SqlType::Float8),
        _ => OfPairs::named(name).map(|_| SqlType::Float8),
    }
}

/// Finds the aggregate of this name for these argument types.
pub(crate) fn resolve(name: &str, types: &[SqlType], distinct: bool) -> Result<Resolved> {
    use SqlType as T;
    let missing = || undefined_function(name, types);
    let named = |name| of_datafusion(name).ok_or_else(missing);
    let same = |udaf, ty: &SqlType| Resolved {
        udaf,
        arguments: vec![ty.clone()],
        produces: ty.clone(),
        returns: ty.clone(),
        distinct_within: false,
    };
    if let Some(own) = crate::functions::aggregates::resolve(name, types, distinct)? {
        return Ok(own.into());
    }
    Ok(match (name, types) {
        ("count", [_]) => Resolved {
            udaf: df::count::count_udaf(),
            arguments: types
                .iter()
                .map(|t| {
                    if matches!(t, T::Unknown) {
                        T::Text
                    } else {
                        t.clone()
                    }
                })
                .collect(),
            produces: T::Int8,
            returns: T::Int8,
            distinct_within: false,
        },
        ("grouping", [_, ..]) => Resolved {
            udaf: df::grouping::grouping_udaf(),
            arguments: types.to_vec(),
            produces: T::Int4,
            returns: T::Int4,
            distinct_within: false,
        },
        ("sum", [ty]) => match ty {
            T::Int2 | T::Int4 => Resolved {
                udaf: df::sum::sum_udaf(),
                arguments: vec![T::Int8],
                produces: T::Int8,
                returns: T::Int8,
                distinct_within: false,
            },
            T::Float4 | T::Float8 => Resolved {
                udaf: df::sum::sum_udaf(),
                arguments: vec![T::Float8],
                produces: T::Float8,
                returns: ty.clone(),
                distinct_within: false,
            },
            T::Int8 | T::Numeric(_) => match decimal_sum(ty) {
                Some(sum) => sum,
                None => return resolve(name, &[T::Numeric(None)], distinct),
            },
            _ => return Err(missing()),
        },
        ("min" | "max", [ty]) if !ty.is_orderable() => return Err(missing()),
        ("min" | "max", [ty]) if has_extremes(ty) => same(named(name)?, &text_if_unknown(ty)),
        ("bool_and" | "bool_or", [T::Bool]) => same(named(name)?, &T::Bool),
        ("every", [T::Bool]) => same(named("bool_and")?, &T::Bool),
        ("string_agg", [value, _]) if value.is_string() => Resolved {
            udaf: df::string_agg::string_agg_udaf(),
            arguments: vec![T::Text, T::Text],
            produces: T::Json,
            returns: T::Text,
            distinct_within: false,
        },
        ("array_agg", [ty]) => {
            let ty = crate::functions::aggregates::element_type(ty);
            Resolved {
                udaf: df::array_agg::array_agg_udaf(),
                arguments: vec![ty.clone()],
                produces: T::Array(Box::new(ty.clone())),
                returns: T::Array(Box::new(ty)),
                distinct_within: false,
            }
        }
        ("bit_and" | "bit_or" | "bit_xor", [ty]) if ty.is_integer() => same(named(name)?, ty),
        (_, [a, b]) if a.is_numeric() && b.is_numeric() => {
            let udaf = OfPairs::named(name).ok_or_else(missing)?;
            if distinct {
                return Err(Error::unsupported(format!("DISTINCT in {name}")));
            }
            Resolved {
                arguments: vec![T::Float8; 2],
                ..same(udaf, &T::Float8)
            }
        }
        _ if matches!(
            name,
            "json_agg"
                | "jsonb_agg"
                | "json_object_agg"
                | "jsonb_object_agg"
                | "percentile_cont"
                | "percentile_disc"
                | "mode"
                | "array_agg"
                | "min"
                | "max"
        ) =>
        {
            return Err(Error::unsupported(format!(
                "aggregate {}",
                super::overload::call_text(name, types)
            )));
        }
        _ => return Err(missing()),
    })
}

fn text_if_unknown(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Unknown | SqlType::Varchar(_) => SqlType::Text,
        other => other.clone(),
    }
}

/// Types with `min` and `max` that DataFusion's order suits.
fn has_extremes(ty: &SqlType) -> bool {
    ty.is_orderable() && !ty.is_array() && !matches!(ty, SqlType::Bool | SqlType::Jsonb)
}

/// The sum of decimals that have their scale in their type, in one that cannot overflow; `None` if
/// there is none.
fn decimal_sum(ty: &SqlType) -> Option<Resolved> {
    let (precision, scale) = numeric_shape(ty)?;
    let narrow = i32::from(crate::arrow_bridge::DECIMAL128_PRECISION);
    let (argument, produces) = if precision + DATAFUSION_SUM_DIGITS <= narrow {
        (precision, precision + DATAFUSION_SUM_DIGITS)
    } else {
        // DataFusion adds digits to a Decimal256 as far as it has them.
        let wide = i32::from(crate::arrow_bridge::DECIMAL256_PRECISION);
        let digits = (precision + SUM_DIGITS).max(narrow + 1);
        if digits > wide {
            return None;
        }
        (digits, (digits + DATAFUSION_SUM_DIGITS).min(wide))
    };
    let returns = numeric_of(produces, scale);
    Some(Resolved {
        udaf: df::sum::sum_udaf(),
        arguments: vec![numeric_of(argument, scale)],
        produces: returns.clone(),
        returns,
        distinct_within: false,
    })
}
