//! Values to compare key columns with, evaluated for one execution and brought to the column's type.

use super::access::KeyBound;
use super::scalar::Scalar;
use crate::catalog::locale::in_key_type;
use crate::context::StatementContext;
use crate::table_codec::KeyColumn;
use std::ops::Bound;
use types::{Datum, Result, SqlType};

/// A bound value brought to the key column's type.
pub(crate) enum Converted {
    Exact(Datum),
    /// Below or above all values of the column's type.
    Below,
    Above,
    Null,
}

pub(crate) fn to_key_type(value: Datum, sql_type: &SqlType) -> Converted {
    let wide = match (&value, sql_type) {
        (Datum::Null, _) => return Converted::Null,
        (Datum::Int2(v), SqlType::Int4 | SqlType::Int8) => i64::from(*v),
        (Datum::Int4(v), SqlType::Int2 | SqlType::Int8) => i64::from(*v),
        (Datum::Int8(v), SqlType::Int2 | SqlType::Int4) => *v,
        _ => return Converted::Exact(value),
    };
    match sql_type {
        SqlType::Int8 => Converted::Exact(Datum::Int8(wide)),
        SqlType::Int4 => match i32::try_from(wide) {
            Ok(v) => Converted::Exact(Datum::Int4(v)),
            Err(_) if wide < 0 => Converted::Below,
            Err(_) => Converted::Above,
        },
        _ => match i16::try_from(wide) {
            Ok(v) => Converted::Exact(Datum::Int2(v)),
            Err(_) if wide < 0 => Converted::Below,
            Err(_) => Converted::Above,
        },
    }
}

/// `None`: no row can match.
pub(super) fn evaluate_equal(
    columns: &[KeyColumn],
    equal: &[Scalar],
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<Option<Vec<Datum>>> {
    let mut values = Vec::with_capacity(equal.len() + 1);
    for (column, scalar) in columns.iter().zip(equal) {
        // The column's own IS NULL stands here for the value NULL.
        if matches!(scalar, Scalar::Is { .. }) && !scalar.is_row_independent() {
            values.push(Datum::Null);
            continue;
        }
        let value = scalar.eval(&[], params, ctx)?;
        match to_key_type(value, &column.sql_type) {
            Converted::Exact(value) => values.push(value),
            _ => return Ok(None),
        }
    }
    Ok(Some(values))
}

/// The lower and the upper end of a range.
pub(super) type Ends = [Bound<Datum>; 2];

/// What is within all lower and all upper `bounds` of a column. `None`: no row is.
pub(super) fn evaluate_ends(
    bounds: [&[KeyBound]; 2],
    column: Option<&KeyColumn>,
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<Option<Ends>> {
    let mut ends = [Bound::Unbounded, Bound::Unbounded];
    let Some(column) = column.filter(|_| bounds.iter().any(|it| !it.is_empty())) else {
        return Ok(Some(ends));
    };
    for ((end, side), is_lower) in ends.iter_mut().zip(bounds).zip([true, false]) {
        for bound in side.iter().filter(|it| !it.only_skips_nulls()) {
            let Some(next) = evaluate_bound(bound, column, is_lower, params, ctx)? else {
                return Ok(None);
            };
            *end = tighter(
                std::mem::replace(end, Bound::Unbounded),
                next,
                column,
                is_lower,
            );
        }
    }
    // A bound that every value meets still keeps NULLs out.
    if let [low @ Bound::Unbounded, Bound::Unbounded] = &mut ends {
        *low = Bound::Excluded(Datum::Null);
    }
    Ok(Some(ends))
}

/// `None`: no row can match. `Unbounded`: every value does.
fn evaluate_bound(
    bound: &KeyBound,
    column: &KeyColumn,
    is_lower: bool,
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<Option<Bound<Datum>>> {
    let value = bound.value.eval(&[], params, ctx)?;
    Ok(match to_key_type(value, &column.sql_type) {
        Converted::Exact(value) if bound.inclusive => Some(Bound::Included(value)),
        Converted::Exact(value) => Some(Bound::Excluded(value)),
        Converted::Below if is_lower => Some(Bound::Unbounded),
        Converted::Above if !is_lower => Some(Bound::Unbounded),
        _ => None,
    })
}

/// The narrower of two bounds on the same side.
fn tighter(a: Bound<Datum>, b: Bound<Datum>, column: &KeyColumn, is_lower: bool) -> Bound<Datum> {
    let value = |bound: &Bound<Datum>| match bound {
        Bound::Included(value) => Some((value.clone(), true)),
        Bound::Excluded(value) => Some((value.clone(), false)),
        Bound::Unbounded => None,
    };
    let (Some((left, left_included)), Some((right, right_included))) = (value(&a), value(&b))
    else {
        return if matches!(a, Bound::Unbounded) { b } else { a };
    };
    let [left, right] = [&left, &right].map(|it| in_key_type(it, &column.sql_type));
    let ordering = left.compare_typed(&right, &column.sql_type);
    let ordering = if is_lower {
        ordering
    } else {
        ordering.reverse()
    };
    match ordering {
        std::cmp::Ordering::Greater => a,
        std::cmp::Ordering::Less => b,
        std::cmp::Ordering::Equal if left_included && !right_included => b,
        std::cmp::Ordering::Equal => a,
    }
}
