//! Which conditions of a WHERE clause a key order answers, and how well ([`Merit`]).

use super::access::{KeyBound, List, Locator, OrderColumn};
use super::implication::{FALSE, TRUE};
use super::points::{Later, Points};
use super::scalar::{Scalar, Truth};
use super::sets::alternatives;
use crate::catalog::locale::TextOrder;
use crate::functions::comparison::Comparison;
use crate::query::casts::CastUdf;
use crate::query::comparisons::BESIDE_CHAR;
use crate::table_codec::{Access, KeyColumn, TableCodec};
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

impl Merit {
    /// Whether the path is better than reading the table, whatever its rows are.
    pub(super) fn is_evident(&self, order: &[OrderColumn]) -> bool {
        self.equal > 0 || self.some_bound || self.ordered && !order.is_empty()
    }
}

/// The conditions that a path uses.
pub(crate) struct Match {
    pub(crate) locator: Locator,
    pub(crate) used: Vec<usize>,
    /// Those that bound it too, and are still to be tested.
    pub(crate) narrowing: Vec<usize>,
    pub(super) merit: Merit,
    pub(crate) reverse: bool,
    /// The order is wanted, and needs several buckets to be merged.
    pub(crate) merged: bool,
}

pub(crate) fn matching(
    codec: &TableCodec,
    access: Access,
    terms: &[Scalar],
    order: &[OrderColumn],
) -> Option<Match> {
    let columns = codec.key_columns(access);
    let index = match access {
        Access::Primary => None,
        Access::Secondary(index) => Some(codec.index_descriptor(index)),
    };
    let mut taken = Taken {
        terms,
        columns,
        used: Vec::new(),
        narrowing: Vec::new(),
        is_certain: true,
        codec,
        access,
        may_be_probed: index.is_some_and(|it| crate::overlap::is_method(&it.method)),
    };
    let equal = Vec::from_iter((0..columns.len()).map_while(|at| taken.equality(at)));
    let fixed = equal.len();
    let (locator, valued, direction) = match taken.points(fixed) {
        Some(points) => {
            let valued = fixed + 1 + points.later.len();
            (
                Locator::Points { equal, points },
                valued,
                order.is_empty().then_some(false),
            )
        }
        None => {
            let [lower, upper] = taken.bounds(fixed);
            let direction = order_of(codec, access, fixed, order);
            if taken.used.is_empty() && (order.is_empty() || direction.is_none()) {
                return None;
            }
            (
                Locator::Range {
                    equal,
                    lower,
                    upper,
                },
                fixed,
                direction,
            )
        }
    };
    let sides = locator
        .bounds()
        .map(|side| side.iter().any(|it| !it.only_skips_nulls()));
    let merit = Merit {
        unique: index.is_none_or(|it| it.unique) && valued > 0 && locator.named() == columns.len(),
        equal: valued,
        both_bounds: sides == [true; 2],
        some_bound: sides.contains(&true),
        ordered: direction.is_some(),
        primary: index.is_none(),
    };
    Some(Match {
        locator,
        used: taken.used,
        narrowing: taken.narrowing,
        merit,
        reverse: direction.unwrap_or(false),
        merged: !order.is_empty() && direction.is_some() && codec.buckets_read(access, fixed) > 1,
    })
}

/// The terms that the columns of a key have taken so far. Its methods name a column by its place in the key.
struct Taken<'a> {
    terms: &'a [Scalar],
    codec: &'a TableCodec,
    access: Access,
    columns: &'a [KeyColumn],
    /// A probe must know how many columns have values, and skips NULLs by itself.
    may_be_probed: bool,
    used: Vec<usize>,
    narrowing: Vec<usize>,
    /// Each execution will come to the next column.
    is_certain: bool,
}

impl Taken<'_> {
    /// Its number in terms.
    fn column(&self, at: usize) -> Option<usize> {
        Some(
            self.columns
                .get(at)?
                .column
                .unwrap_or(FIRST_EXPRESSION + at),
        )
    }

    /// `is_whole`: the term says nothing else.
    fn take(&mut self, number: usize, is_whole: bool) {
        if is_whole && self.is_certain {
            self.used.push(number);
        } else if !self.narrowing.contains(&number) {
            self.narrowing.push(number);
        }
    }

    fn equality(&mut self, at: usize) -> Option<Scalar> {
        let (column, mut terms) = (self.column(at)?, self.terms.iter().enumerate());
        let (number, value) =
            terms.find_map(|(number, it)| Some((number, equality_on(it, column)?)))?;
        self.take(number, true);
        Some(value.clone())
    }

    /// The number of a term, and [`list_on`] of it. One that pairs the values with those of the next column comes first.
    fn list(&self, at: usize) -> Option<(usize, (List, bool))> {
        let (column, terms) = (self.column(at)?, self.terms.iter().enumerate());
        let lists = terms.filter_map(|(number, it)| Some((number, list_on(it, column)?)));
        lists.min_by_key(|(number, (_, is_whole))| {
            (self.paired(*number, at + 1).is_none(), !is_whole)
        })
    }

    /// The column's value in each alternative of a term.
    fn paired(&self, number: usize, at: usize) -> Option<Vec<Scalar>> {
        match list_on(&self.terms[number], self.column(at)?)? {
            (List::Values(values), false) => Some(values),
            _ => None,
        }
    }

    fn points(&mut self, from: usize) -> Option<Points> {
        let (listed, (first, is_whole)) = self.list(from)?;
        self.take(listed, is_whole);
        let later = Vec::from_iter((from + 1..self.columns.len()).map_while(|at| {
            if let Some(value) = self.equality(at) {
                return Some(Later::Equal(value));
            } else if let Some(values) = self.paired(listed, at) {
                return Some(Later::Paired(values));
            }
            let (number, (list, _)) = self.list(at).filter(|_| !self.may_be_probed)?;
            self.is_certain = false;
            self.take(number, false);
            Some(Later::AnyOf(list))
        }));
        let valued = from + 1 + later.len();
        let [lower, upper] = self.bounds(valued);
        let buckets = usize::from(self.codec.buckets_read(self.access, valued));
        let leaves = self.codec.family.upgrade().map_or(1, |it| it.leaves.len());
        Some(Points {
            places: buckets.max(1) * leaves.max(1),
            has_gaps: false,
            first,
            later,
            lower,
            upper,
        })
    }

    /// The lower ones, and the upper ones.
    fn bounds(&mut self, at: usize) -> [Vec<KeyBound>; 2] {
        let mut sides = [Vec::new(), Vec::new()];
        let Some(column) = self.column(at) else {
            return sides;
        };
        let column = (column, self.columns[at].text_order());
        for (number, term) in self.terms.iter().enumerate() {
            if let Some(ends) = bounds_on(term, column) {
                self.take(number, true);
                sides
                    .iter_mut()
                    .zip(ends)
                    .for_each(|(side, end)| side.extend(end));
            }
        }
        if sides.iter().all(Vec::is_empty) {
            sides[0].extend(self.without_nulls(column.0));
        }
        sides
    }

    /// See [`KeyBound::only_skips_nulls`]. `column` is its number in terms.
    fn without_nulls(&mut self, column: usize) -> Option<KeyBound> {
        if self.may_be_probed
            || self
                .codec
                .table()
                .columns
                .get(column)
                .is_some_and(|it| it.not_null)
        {
            return None;
        }
        let number = self.terms.iter().position(|term| {
            matches!(term, Scalar::Is { truth: Truth::Null, negated: true, operand }
                if plain_column(operand.ordered_value().0) == Some(column))
        })?;
        self.take(number, true);
        Some(KeyBound {
            value: self.terms[number].clone(),
            inclusive: false,
        })
    }
}

/// The lower and the upper bound that a term gives a column, if it says no more than that.
pub(super) fn bounds_on(
    term: &Scalar,
    column: (usize, TextOrder),
) -> Option<[Option<KeyBound>; 2]> {
    let bound = |value: &Scalar, inclusive| {
        Some(KeyBound {
            value: value.clone(),
            inclusive,
        })
    };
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
        return Some([bound(low, true), bound(high, true)]);
    }
    let (_, comparison, value) = comparison_on(term).filter(|it| it.0 == column)?;
    match comparison {
        Comparison::Gt | Comparison::GtEq => {
            Some([bound(value, comparison == Comparison::GtEq), None])
        }
        Comparison::Lt | Comparison::LtEq => {
            Some([None, bound(value, comparison == Comparison::LtEq)])
        }
        Comparison::Eq | Comparison::NotEq => None,
    }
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

/// Whether it is `(a, b) IN (…)`, as an OR.
pub(crate) fn lists_rows(term: &Scalar) -> bool {
    matches!(term, Scalar::Or(list) if alternatives(list).is_some_and(|it| it.operands.len() > 1))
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
