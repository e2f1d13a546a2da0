//! Pages that begin behind a row: `WHERE (a, b) > (x, y) ORDER BY a, b`.
//!
//! An index is bounded by `a >= x`, which the condition implies. Where many rows tie in `a`, such a scan would pass over all of
//! those before `y`. So the table is read twice: by `a = x AND b > y`, and then by `a > x`.

use super::access::{OrderColumn, conjuncts};
use super::choice::ordered_column;
use super::implied::is_same_value;
use super::scalar::Scalar;
use crate::functions::comparison::Comparison;

/// To pass over fewer rows is cheaper than a second scan.
pub const MANY_TIES: f64 = 16.0;

/// `beyond OR ties`, of which no row meets both.
pub struct Halves<'s> {
    pub beyond: &'s Scalar,
    pub ties: &'s Scalar,
    ties_first: bool,
}

impl<'s> Halves<'s> {
    /// Of `key > x OR key = x AND …`, and of the same with `<`.
    pub fn of(
        term: &'s Scalar,
        key: OrderColumn,
        is_fixed: &dyn Fn(&Scalar) -> bool,
    ) -> Option<Self> {
        let Scalar::Or(alternatives) = term else {
            return None;
        };
        let [beyond, ties] = &alternatives[..] else {
            return None;
        };
        let on_key = |term: &'s Scalar| match term {
            Scalar::Compare {
                comparison,
                left,
                right,
                blank_padded: false,
            } if is_fixed(right) => {
                let (column, texts) = ordered_column(left)?;
                // Texts of the same bytes tie in any order.
                let fits = texts == key.texts || *comparison == Comparison::Eq && texts.is_bytes();
                (column == key.column && fits).then_some((*comparison, &**right))
            }
            _ => None,
        };
        match (on_key(beyond)?, on_key(conjuncts(ties).first()?)?) {
            ((side @ (Comparison::Gt | Comparison::Lt), value), (Comparison::Eq, other))
                if is_same_value(value, other) =>
            {
                let ties_first = (side == Comparison::Gt) == key.ascending;
                Some(Halves {
                    beyond,
                    ties,
                    ties_first,
                })
            }
            _ => None,
        }
    }

    /// What reads each half, in the order of the key.
    pub fn in_order<T>(&self, ties: T, beyond: T) -> [T; 2] {
        match self.ties_first {
            true => [ties, beyond],
            false => [beyond, ties],
        }
    }
}
