//! Our own aggregates: those that DataFusion lacks or gives another meaning.
//!
//! There are two kinds. Some collect the rows of a group as datums (`collected`) and compute the
//! result at the end (`kind`), so ORDER BY and DISTINCT inside a call are the same for all. Others
//! keep a sum or a value (`folded`, `fold`): they are for types that DataFusion's own aggregates do
//! not know, and work in moving frames too. `corr` and its kin stand apart (`pairs`).

mod by_row;
mod collected;
mod float_sum;
mod floats;
mod fold;
mod folded;
pub(crate) mod grouped;
mod kind;
mod pairs;
mod percentiles;
mod vectors;

pub use by_row::{Accumulator, RowAggregate};
pub(crate) use floats::checked_sum;
pub use pairs::OfPairs;

use super::packed::Bitwise;
use crate::query::coerce::numeric_shape;
use collected::Collected;
use datafusion::logical_expr::AggregateUDF;
use floats::FloatResult;
use folded::{FoldKind, Folded};
use kind::Kind;
use std::sync::Arc;
use types::packed::bits::{BIT, VARBIT};
use types::packed::vector::Precision;
use types::{Error, Result, SqlType};

/// An aggregate chosen for the types of a call.
pub struct OwnAggregate {
    pub udaf: Arc<AggregateUDF>,
    /// What each argument is to be converted to.
    pub arguments: Vec<SqlType>,
    pub returns: SqlType,
    /// DISTINCT is done within.
    pub distinct: bool,
}

/// Registry name of the function that makes a JSON member's name of any value.
pub(super) const JSON_KEY: &str = "op json key";

/// `json_agg` for `json_agg_strict`, and so for the others that leave NULLs out or want unique keys. Any other name as it is.
pub fn plain_name(name: &str) -> &str {
    let lax = name.strip_suffix("_strict").unwrap_or(name);
    match (lax, lax.strip_suffix("_unique").unwrap_or(lax)) {
        ("json_agg" | "jsonb_agg", plain)
        | (_, plain @ ("json_object_agg" | "jsonb_object_agg")) => plain,
        _ => name,
    }
}

/// Whether `name` is one of ours.
pub fn is_own(name: &str) -> bool {
    matches!(
        plain_name(name),
        "json_agg"
            | "jsonb_agg"
            | "json_object_agg"
            | "jsonb_object_agg"
            | "any_value"
            | "range_agg"
            | "range_intersect_agg"
            | "regr_count"
            | "percentile_cont"
            | "percentile_disc"
            | "mode"
    )
}

/// Whether it is one of ours that keeps all its rows until the end.
pub fn is_collected(aggregate: &AggregateUDF) -> bool {
    aggregate.inner().downcast_ref::<Collected>().is_some()
}

/// The same with those of DataFusion.
pub fn collects(aggregate: &AggregateUDF) -> bool {
    is_collected(aggregate) || matches!(aggregate.name(), "array_agg" | "string_agg")
}

/// Whether a call of this name needs WITHIN GROUP, whose expression becomes its last argument.
pub fn is_ordered_set(name: &str) -> bool {
    matches!(name, "percentile_cont" | "percentile_disc" | "mode")
}

/// The registry function that each argument goes through first, which may need the statement's
/// context, such as its time zone.
pub fn preparation(name: &str) -> &'static [Option<&'static str>] {
    match plain_name(name) {
        "json_agg" => &[Some("json element")],
        "jsonb_agg" => &[Some("to_jsonb")],
        "json_object_agg" => &[Some(JSON_KEY), Some("to_json")],
        "jsonb_object_agg" => &[Some(JSON_KEY), Some("to_jsonb")],
        _ => &[],
    }
}

/// The type in which values are collected: strings without the length that a column declares.
pub fn element_type(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Unknown => SqlType::Text,
        SqlType::Varchar(_) | SqlType::Char(_) => ty.without_typmod(),
        other => other.clone(),
    }
}

/// Our aggregate for a call; `None` leaves the name to DataFusion's.
pub fn resolve(name: &str, arguments: &[SqlType], distinct: bool) -> Result<Option<OwnAggregate>> {
    use SqlType as T;
    if let [argument] = arguments
        && !distinct
        && let Some((kind, returns)) = fold_of(name, argument)
    {
        // Exact numbers come as they are: the fold reads them all.
        let argument = match kind {
            FoldKind::NumericSum => T::Numeric(None),
            _ => argument.clone(),
        };
        let folded = Folded::new(name, kind, argument.clone(), returns.clone());
        return Ok(Some(OwnAggregate {
            udaf: Arc::new(AggregateUDF::new_from_impl(folded)),
            arguments: vec![argument],
            returns,
            distinct: false,
        }));
    }
    if let ("sum", [T::Float8], false) | ("avg", [T::Float4 | T::Float8], false) =
        (name, arguments, distinct)
    {
        let own = float_sum::FloatSum::new(name == "avg");
        return Ok(Some(OwnAggregate {
            udaf: Arc::new(AggregateUDF::new_from_impl(own)),
            arguments: vec![T::Float8],
            returns: T::Float8,
            distinct: false,
        }));
    }
    let plain = element_type;
    let json = |plain: &'static Kind| match plain_name(name) == name {
        true => *plain,
        false => Kind::Sifted {
            plain,
            strict: name.ends_with("_strict"),
            unique: name.contains("_unique"),
        },
    };
    let (kind, arguments, returns) = match (plain_name(name), arguments) {
        ("json_agg", [_]) => (json(&Kind::JsonArray), vec![T::Json], T::Json),
        ("jsonb_agg", [_]) => (json(&Kind::JsonbArray), vec![T::Jsonb], T::Jsonb),
        ("json_object_agg", [_, _]) => (json(&Kind::JsonObject), vec![T::Text, T::Json], T::Json),
        ("jsonb_object_agg", [_, _]) => {
            (json(&Kind::JsonbObject), vec![T::Text, T::Jsonb], T::Jsonb)
        }
        ("any_value", [ty]) => (Kind::Any, vec![plain(ty)], plain(ty)),
        ("range_agg" | "range_intersect_agg", [ty]) => {
            match types::packed::multirange::type_over(ty) {
                Some(many) if name == "range_agg" => (Kind::RangeUnion, vec![ty.clone()], many),
                Some(_) => (Kind::RangeIntersection, vec![ty.clone()], ty.clone()),
                None => return Ok(None),
            }
        }
        // Over groups, DataFusion's overlooks DISTINCT.
        ("bit_xor", [ty]) if distinct && ty.is_integer() => {
            (Kind::Xor, vec![ty.clone()], ty.clone())
        }
        ("bit_and" | "bit_or" | "bit_xor", [ty]) if BIT.is(ty) || VARBIT.is(ty) => {
            let operation = match name {
                "bit_and" => Bitwise::And,
                "bit_or" => Bitwise::Or,
                _ => Bitwise::Xor,
            };
            (Kind::Bits(operation), vec![ty.clone()], BIT.sql_type())
        }
        ("regr_count", [_, _]) => (Kind::CountPairs, vec![T::Float8; 2], T::Int8),
        ("mode", [ty]) => (Kind::Mode, vec![plain(ty)], plain(ty)),
        ("percentile_disc" | "percentile_cont", [T::Array(_), ty]) => {
            let (kind, value) = match (name, ty) {
                ("percentile_disc", ty) => (Kind::Discrete, plain(ty)),
                (_, T::Interval(_) | T::Time(_)) => (Kind::Continuous, T::Interval(None)),
                _ => (Kind::Continuous, T::Float8),
            };
            let fractions = T::Array(Box::new(T::Float8));
            let returns = T::Array(Box::new(value.clone()));
            (kind, vec![fractions, value], returns)
        }
        ("percentile_disc", [_, ty]) => (Kind::Discrete, vec![T::Float8, plain(ty)], plain(ty)),
        ("percentile_cont", [_, T::Interval(_) | T::Time(_)]) => (
            Kind::Continuous,
            vec![T::Float8, T::Interval(None)],
            T::Interval(None),
        ),
        ("percentile_cont", [_, _]) => (Kind::Continuous, vec![T::Float8; 2], T::Float8),
        ("array_agg", [ty]) if distinct || ty.is_array() => {
            return Ok(Some(array_of(ty, distinct)));
        }
        (
            "sum" | "avg" | "stddev" | "stddev_samp" | "stddev_pop" | "variance" | "var_samp"
            | "var_pop",
            [ty],
        ) if distinct => match fold_of(name, ty).or_else(|| fold_of_floats(name, ty)) {
            Some((kind, returns)) => (Kind::Sum(kind), vec![returns.clone()], returns),
            None => return Ok(None),
        },
        _ => return Ok(None),
    };
    let values = match kind {
        Kind::Discrete | Kind::Continuous => &arguments[1..],
        _ => &[],
    };
    if values.iter().any(SqlType::is_array) {
        return Err(Error::unsupported(format!("{name} over arrays")));
    }
    let collected = Collected::new(name, kind, arguments.clone(), returns.clone(), distinct);
    Ok(Some(OwnAggregate {
        udaf: Arc::new(AggregateUDF::new_from_impl(collected)),
        arguments,
        returns,
        distinct: true,
    }))
}

/// `array_agg` with an order, with DISTINCT, or of arrays, where it gives one of a dimension more.
pub fn array_of(value: &SqlType, distinct: bool) -> OwnAggregate {
    let value = element_type(value);
    let (kind, returns) = match value.is_array() {
        true => (
            Kind::Nested,
            value
                .element_type()
                .map_or_else(|| value.clone(), SqlType::array_of),
        ),
        false => (Kind::Array, SqlType::Array(Box::new(value.clone()))),
    };
    let arguments = vec![value];
    let collected = Collected::new(
        "array_agg",
        kind,
        arguments.clone(),
        returns.clone(),
        distinct,
    );
    OwnAggregate {
        udaf: Arc::new(AggregateUDF::new_from_impl(collected)),
        arguments,
        returns,
        distinct: true,
    }
}

/// `string_agg` with an order, with DISTINCT, of bytes, or with separators that differ. DataFusion's has none of these
/// twice in one query, and is for the others.
pub fn joined(arguments: &[SqlType], distinct: bool) -> Option<OwnAggregate> {
    let ty = match arguments {
        [SqlType::Bytea, _] => SqlType::Bytea,
        [value, _] if value.uncollated().is_string() => SqlType::Text,
        _ => return None,
    };
    // DISTINCT goes by the collation.
    let arguments = vec![ty.collated(arguments[0].collation()), ty.clone()];
    let joined = Collected::new(
        "string_agg",
        Kind::Joined,
        arguments.clone(),
        ty.clone(),
        distinct,
    );
    Some(OwnAggregate {
        udaf: Arc::new(AggregateUDF::new_from_impl(joined)),
        arguments,
        returns: ty,
        distinct: true,
    })
}

/// Whether DISTINCT gives the call's values an order, so that the rows' own says nothing.
pub fn is_distinct(udaf: &AggregateUDF) -> bool {
    Collected::is_distinct(udaf)
}

/// The sum or mean of floats over a window: DataFusion's subtract what leaves a moving frame.
pub fn over_window(name: &str, arguments: &[SqlType]) -> Option<OwnAggregate> {
    let [argument] = arguments else {
        return None;
    };
    let (kind, returns) = fold_of_floats(name, argument)?;
    let folded = Folded::new(name, kind, argument.clone(), returns.clone());
    Some(OwnAggregate {
        udaf: Arc::new(AggregateUDF::new_from_impl(folded)),
        arguments: vec![argument.clone()],
        returns,
        distinct: false,
    })
}

/// [`fold_of`] for the sums and means that have a faster way where they are plain.
fn fold_of_floats(name: &str, ty: &SqlType) -> Option<(FoldKind, SqlType)> {
    let single = *ty == SqlType::Float4;
    match name {
        _ if !ty.is_float() => None,
        "sum" => Some((FoldKind::Floats(FloatResult::Sum { single }), ty.clone())),
        "avg" => Some((FoldKind::Floats(FloatResult::Mean), SqlType::Float8)),
        _ => None,
    }
}

/// Types whose equal values may differ in their Arrow form.
fn has_own_equality(ty: &SqlType) -> bool {
    crate::query::key_function::is_keyed(&crate::arrow_bridge::arrow_type(ty))
}

/// The fold that answers an aggregate of one argument, with the result's type.
fn fold_of(name: &str, ty: &SqlType) -> Option<(FoldKind, SqlType)> {
    use SqlType as T;
    let exact = ty.is_integer() || matches!(ty, T::Numeric(_));
    let spread = |root, sample| {
        let kind = FoldKind::Spread { root, sample };
        if ty.is_float() {
            let kind = FoldKind::Floats(FloatResult::Spread { root, sample });
            return Some((kind, T::Float8));
        }
        exact.then_some((kind, T::Numeric(None)))
    };
    match name {
        "sum" | "avg" if Precision::of(ty).is_some() => {
            let (is_mean, precision) = (name == "avg", Precision::of(ty)?);
            Some((
                FoldKind::Vectors { is_mean, precision },
                precision.kind().sql_type(),
            ))
        }
        "sum" => match ty {
            T::Numeric(_) if numeric_shape(ty).is_none() => {
                Some((FoldKind::NumericSum, T::Numeric(None)))
            }
            T::Interval(_) => Some((FoldKind::IntervalSum, T::Interval(None))),
            _ => None,
        },
        "min" | "max" if !ty.is_orderable() => None,
        // DataFusion orders floats well.
        "min" | "max" if has_own_equality(ty) && !ty.is_float() && *ty != T::Jsonb => {
            let kind = if name == "min" {
                FoldKind::Least
            } else {
                FoldKind::Greatest
            };
            Some((kind, ty.clone()))
        }
        "stddev" | "stddev_samp" => spread(true, true),
        "stddev_pop" => spread(true, false),
        "variance" | "var_samp" => spread(false, true),
        "var_pop" => spread(false, false),
        _ => None,
    }
}
