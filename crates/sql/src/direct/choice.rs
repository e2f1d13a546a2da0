//! Which conditions of a WHERE clause a key order answers, and how well ([`Merit`]).

use super::access::{KeyBound, List, Locator, OrderColumn};
use super::implication::{FALSE, TRUE};
use super::scalar::{Scalar, Truth};
use super::sets::alternatives;
use crate::catalog::locale::TextOrder;
use crate::functions::comparison::Comparison;
use crate::query::casts::CastUdf;
use crate::query::comparisons::BESIDE_CHAR;
use crate::table_codec::{Access, TableCodec};
use types::{Datum, SqlType};

/// In terms, the expression that is an index's nth column stands as the column with this number and n more. No row is as wide.
pub(super) const FIRST_EXPRESSION: usize = 1 << 30;

/// How well a path suits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Merit {
    /// At most one row for each key.
    unique: bool,
    equal: usize,
    both_bounds: bool,
    some_bound: bool,
    ordered: bool,
    primary: bool,
}

/// The conditions that a path uses.
pub(crate) struct Match {
    pub(crate) locator: Locator,
    pub(crate) used: Vec<usize>,
    pub(super) merit: Merit,
    pub(crate) reverse: bool,
    /// The order is wanted, and needs several buckets to be merged.
    pub(super) merged: bool,
}

pub(crate) fn matching(
    codec: &TableCodec,
    access: Access,
    terms: &[Scalar],
    order: &[OrderColumn],
) -> Option<Match> {
    let columns = codec.key_columns(access);
    let unique_key = match access {
        Access::Primary => true,
        Access::Secondary(index) => codec.index_descriptor(index).unique,
    };
    let mut used = Vec::new();
    let mut equal = Vec::new();
    let mut merit = Merit {
        unique: false,
        equal: 0,
        both_bounds: false,
        some_bound: false,
        ordered: false,
        primary: access == Access::Primary,
    };
    for key in columns {
        let column = key.column.unwrap_or(FIRST_EXPRESSION + equal.len());
        let found = terms
            .iter()
            .enumerate()
            .find_map(|(number, term)| Some((number, equality_on(term, column)?)));
        if let Some((number, value)) = found {
            used.push(number);
            equal.push(value.clone());
            continue;
        }
        let found = terms
            .iter()
            .enumerate()
            .find_map(|(number, term)| Some((number, list_on(term, column)?)));
        if let Some((number, (list, whole))) = found {
            if whole {
                used.push(number);
            }
            merit.equal = equal.len() + 1;
            merit.unique = unique_key && merit.equal == columns.len();
            merit.ordered = order.is_empty();
            return Some(Match {
                locator: Locator::Points { equal, list },
                used,
                merit,
                reverse: false,
                merged: false,
            });
        }
        break;
    }
    let (mut lower, mut upper) = (Vec::new(), Vec::new());
    if let Some(key) = columns.get(equal.len()) {
        let column = (
            key.column.unwrap_or(FIRST_EXPRESSION + equal.len()),
            key.text_order(),
        );
        for (number, term) in terms.iter().enumerate() {
            if let Scalar::Between {
                negated: false,
                operand,
                low,
                high,
                ..
            } = term
                && ordered_column(operand) == Some(column)
                && is_bound_value(low)
                && is_bound_value(high)
            {
                used.push(number);
                lower.push(KeyBound {
                    value: (**low).clone(),
                    inclusive: true,
                });
                upper.push(KeyBound {
                    value: (**high).clone(),
                    inclusive: true,
                });
                continue;
            }
            let Some((on, comparison, value)) = comparison_on(term) else {
                continue;
            };
            if on != column {
                continue;
            }
            let (side, inclusive) = match comparison {
                Comparison::Gt => (&mut lower, false),
                Comparison::GtEq => (&mut lower, true),
                Comparison::Lt => (&mut upper, false),
                Comparison::LtEq => (&mut upper, true),
                Comparison::Eq | Comparison::NotEq => continue,
            };
            used.push(number);
            side.push(KeyBound {
                value: value.clone(),
                inclusive,
            });
        }
    }
    merit.equal = equal.len();
    merit.unique = unique_key && !columns.is_empty() && equal.len() == columns.len();
    merit.both_bounds = !lower.is_empty() && !upper.is_empty();
    merit.some_bound = !lower.is_empty() || !upper.is_empty();
    let direction = order_of(codec, access, equal.len(), order);
    merit.ordered = direction.is_some();
    if used.is_empty() && (order.is_empty() || direction.is_none()) {
        return None;
    }
    let merged =
        !order.is_empty() && direction.is_some() && codec.buckets_read(access, equal.len()) > 1;
    Some(Match {
        locator: Locator::Range {
            equal,
            lower,
            upper,
        },
        used,
        merit,
        reverse: direction.unwrap_or(false),
        merged,
    })
}

/// Whether the keys behind `equal` fixed columns give this order: forwards `Some(false)`, backwards
/// `Some(true)`.
pub(super) fn order_of(
    codec: &TableCodec,
    access: Access,
    equal: usize,
    order: &[OrderColumn],
) -> Option<bool> {
    let keys = codec.key_columns(access);
    if keys.is_empty() && !order.is_empty() {
        // Rows of a table without a primary key lie as they were written.
        return None;
    }
    let fixed = &keys[..equal.min(keys.len())];
    // Entries with equal values lie in the order of their rows.
    let is_ordered =
        matches!(access, Access::Secondary(index) if codec.index_descriptor(index).is_ordered());
    let has_suffix = is_ordered && codec.buckets() == 0;
    let suffix = codec
        .key_columns(Access::Primary)
        .iter()
        .filter(|key| has_suffix && keys.iter().all(|own| own.column != key.column));
    let mut rest = keys.iter().chain(suffix).enumerate().skip(fixed.len());
    let mut direction = None;
    for wanted in order {
        if fixed.iter().any(|key| key.column == Some(wanted.column)) {
            continue;
        }
        let Some((at, key)) = rest.next() else {
            // The whole primary key is one row: what follows decides nothing.
            return match access {
                Access::Primary => Some(direction.unwrap_or(false)),
                Access::Secondary(_) => None,
            };
        };
        if key.column.unwrap_or(FIRST_EXPRESSION + at) != wanted.column
            || key.text_order() != wanted.texts
        {
            return None;
        }
        let backwards = wanted.ascending == key.descending;
        let not_null = codec
            .table()
            .columns
            .get(wanted.column)
            .is_some_and(|column| column.not_null);
        if !not_null && (wanted.nulls_first == key.nulls_first) == backwards {
            return None;
        }
        if *direction.get_or_insert(backwards) != backwards {
            return None;
        }
    }
    Some(direction.unwrap_or(false))
}

/// The key column inside casts that keep its values' identity and order.
pub(crate) fn plain_column(scalar: &Scalar) -> Option<usize> {
    match scalar {
        Scalar::Column(column) => Some(*column),
        Scalar::Cast { operand, cast } if widens(cast) => plain_column(operand),
        // Keys have no blanks at the end.
        Scalar::Call {
            function,
            arguments,
            ..
        } if function.name == BESIDE_CHAR => plain_column(arguments.first()?),
        _ => None,
    }
}

/// The same within a cast that gives texts an order.
pub(crate) fn ordered_column(scalar: &Scalar) -> Option<(usize, TextOrder)> {
    let (value, texts) = scalar.ordered_value();
    Some((plain_column(value)?, texts))
}

/// Whether a cast keeps the identity and the order of values.
pub(super) fn widens(cast: &CastUdf) -> bool {
    cast.rules.is_none()
        && match (&cast.from, &cast.to) {
            (SqlType::Int2, SqlType::Int4 | SqlType::Int8) => true,
            (SqlType::Int4, SqlType::Int8) => true,
            (SqlType::Char(short), SqlType::Char(long)) => long >= short,
            (SqlType::Numeric(_), SqlType::Numeric(None)) => true,
            (from, to) if from.is_datetime() && from.same_base(to) => to.typmod() == -1,
            (SqlType::Numeric(Some((p, s))), SqlType::Numeric(Some((wide_p, wide_s)))) => {
                wide_s >= s
                    && i32::from(*wide_p) - i32::from(*wide_s) >= i32::from(*p) - i32::from(*s)
            }
            (from, SqlType::Text | SqlType::Varchar(None)) => {
                matches!(from, SqlType::Varchar(_) | SqlType::Text)
            }
            _ => false,
        }
}

/// A value that can be known before any row is read.
pub(super) fn is_bound_value(scalar: &Scalar) -> bool {
    scalar.is_row_independent() && !scalar.is_volatile()
}

/// If the term holds just where a boolean has one value: that boolean, and the value.
pub(super) fn truth_test(term: &Scalar) -> Option<(&Scalar, bool)> {
    match term {
        Scalar::Column(_) => Some((term, true)),
        Scalar::Not(operand) => Some((&**operand, false)),
        Scalar::Is {
            truth: truth @ (Truth::True | Truth::False),
            negated: false,
            operand,
        } => Some((&**operand, *truth == Truth::True)),
        Scalar::Compare {
            comparison: comparison @ (Comparison::Eq | Comparison::NotEq),
            left,
            right,
            ..
        } => match (&**left, &**right) {
            (operand, Scalar::Constant(Datum::Bool(value)))
            | (Scalar::Constant(Datum::Bool(value)), operand) => {
                Some((operand, *value == (*comparison == Comparison::Eq)))
            }
            _ => None,
        },
        _ => None,
    }
}

/// `column comparison value`, however it was written.
fn comparison_on(term: &Scalar) -> Option<((usize, TextOrder), Comparison, &Scalar)> {
    if let Some((Scalar::Column(column), value)) = truth_test(term) {
        return Some((
            (*column, TextOrder::default()),
            Comparison::Eq,
            if value { &TRUE } else { &FALSE },
        ));
    }
    let Scalar::Compare {
        comparison,
        left,
        right,
        ..
    } = term
    else {
        return None;
    };
    if let Some(column) = ordered_column(left)
        && is_bound_value(right)
    {
        return Some((column, *comparison, right));
    }
    if let Some(column) = ordered_column(right)
        && is_bound_value(left)
    {
        return Some((column, comparison.flipped(), left));
    }
    None
}

pub(crate) fn equality_on(term: &Scalar, column: usize) -> Option<&Scalar> {
    match term {
        Scalar::Is {
            truth: Truth::Null,
            negated: false,
            operand,
        } if plain_column(operand) == Some(column) => Some(term),
        _ => match comparison_on(term)? {
            (on, Comparison::Eq, value) if on == (column, TextOrder::default()) => Some(value),
            _ => None,
        },
    }
}

/// The values that a column has in the rows that meet the term, and whether that is all the term asks for.
pub(crate) fn list_on(term: &Scalar, column: usize) -> Option<(List, bool)> {
    match term {
        Scalar::Or(list) => {
            let found = alternatives(list)?;
            let mut operands = found.operands.iter();
            let place = operands.position(|operand| plain_column(operand) == Some(column))?;
            let values = found.rows.iter().map(|row| row[place].clone()).collect();
            Some((List::Values(values), found.operands.len() == 1))
        }
        Scalar::InList {
            negated: false,
            operand,
            list,
            ..
        } if plain_column(operand) == Some(column) && list.iter().all(is_bound_value) => {
            Some((List::Values(list.clone()), true))
        }
        Scalar::Call {
            function,
            arguments,
            ..
        } if function.name == "op = any" => match arguments.as_slice() {
            [value, array] if plain_column(value) == Some(column) && is_bound_value(array) => {
                Some((List::Array(array.clone()), true))
            }
            _ => None,
        },
        _ => None,
    }
}
