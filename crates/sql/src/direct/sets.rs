//! Long lists of values, looked up instead of compared one by one.
//!
//! `a IN (…)`, `a = ANY (…)` and `a = 1 AND b = 2 OR a = 3 AND b = 4 OR …`, which is what `(a, b) IN (…)` means,
//! cost a comparison for each row and value. Where the values are the same for all rows, an execution
//! puts a sorted set in the list's place before it looks at rows ([`Scalar::with_sets`]). It also computes once what is made of a
//! text, a document or an array and of no row, such as `to_tsquery($1)`.

use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::functions::comparison::{self, Comparison};
use std::cmp::Ordering;
use std::sync::Arc;
use types::{Datum, Result};

/// After so many rows it pays to compute the constant parts of expressions, and to make sets of lists.
pub(crate) const ROWS_BEFORE_FOLDING: u32 = 8;
/// Shorter lists are compared value by value, which is quicker than making a set.
const LEAST_VALUES: usize = 8;

/// Whether rows have values that are in a set.
#[derive(Clone)]
pub struct Membership {
    operands: Vec<Scalar>,
    /// Sorted, without NULLs.
    values: Vec<Vec<Datum>>,
    blank_padded: bool,
    negated: bool,
    /// The list had NULLs: what is not found may be in it.
    partial: bool,
    /// The condition as it was, for what a set cannot tell.
    written: Scalar,
}

impl Membership {
    pub(super) fn operands(&self) -> &[Scalar] {
        &self.operands
    }

    pub(super) fn truth(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<bool>> {
        let mut wanted = Vec::with_capacity(self.operands.len());
        for operand in &self.operands {
            wanted.push(operand.eval(row, params, ctx)?);
        }
        let single = self.operands.len() == 1;
        if wanted.iter().any(Datum::is_null) {
            // The lists of sets are not empty: NULL is neither in them nor out of them.
            return match single {
                true => Ok(None),
                false => self.written.truth(row, params, ctx),
            };
        }
        let found = self
            .values
            .binary_search_by(|value| order(value, &wanted, self.blank_padded));
        match (found, self.partial) {
            (Ok(_), _) => Ok(Some(!self.negated)),
            (Err(_), false) => Ok(Some(self.negated)),
            (Err(_), true) if single => Ok(None),
            (Err(_), true) => self.written.truth(row, params, ctx),
        }
    }
}

fn order(left: &[Datum], right: &[Datum], blank_padded: bool) -> Ordering {
    let mut pairs = left.iter().zip(right);
    let differing = pairs.find_map(|(left, right)| {
        comparison::compare(left, right, blank_padded).filter(|ordering| ordering.is_ne())
    });
    differing.unwrap_or(Ordering::Equal)
}

impl Scalar {
    /// Whether [`Scalar::with_constants`] saves more than it costs.
    pub(crate) fn has_costly_constant(&self, params: &[Datum]) -> bool {
        let mut is_long = |node: &Scalar| {
            matches!(
                node.standing(&[], params),
                Some(Datum::Text(_) | Datum::Json(_) | Datum::Jsonb(_) | Datum::Array(_))
            )
        };
        self.any(&mut |part| part.is_constant_call(params) && part.any(&mut is_long))
    }

    /// The expression for one execution.
    pub(crate) fn with_constants(&self, params: &[Datum], ctx: &StatementContext) -> Scalar {
        let mut folded = self.clone();
        // One part may change a setting that another reads.
        if !self.is_volatile() {
            folded.fold(&|part| part.is_constant_call(params), params, ctx);
        }
        folded
    }

    /// Puts values in the place of the outermost parts that are constant. One that fails stays as it is: no row may come to it.
    pub(crate) fn fold(
        &mut self,
        is_constant: &dyn Fn(&Scalar) -> bool,
        params: &[Datum],
        ctx: &StatementContext,
    ) {
        self.rewrite(&mut |part| {
            let value = is_constant(part).then(|| part.eval(&[], params, ctx));
            value?.ok().map(Scalar::Constant)
        });
    }

    fn is_constant_call(&self, params: &[Datum]) -> bool {
        matches!(self, Scalar::Call { .. } | Scalar::Cast { .. })
            && is_fixed(self)
            && !self.waits()
            && !self.grows(params)
    }

    /// Whether [`Scalar::with_sets`] has something to do.
    pub(super) fn has_long_list(&self) -> bool {
        match self {
            Scalar::And(list) => list.iter().any(Scalar::has_long_list),
            Scalar::Not(operand) => operand.has_long_list(),
            Scalar::Or(list) => {
                list.len() >= LEAST_VALUES || list.iter().any(Scalar::has_long_list)
            }
            Scalar::InList { list, .. } => list.len() >= LEAST_VALUES,
            Scalar::Call { function, .. } => matches!(function.name, "op = any" | "op <> all"),
            _ => false,
        }
    }

    /// The condition for one execution, with sets in the place of long lists.
    pub(crate) fn with_sets(&self, params: &[Datum], ctx: &StatementContext) -> Scalar {
        let each = |list: &[Scalar]| -> Vec<Scalar> {
            list.iter()
                .map(|item| item.with_sets(params, ctx))
                .collect()
        };
        // A list whose values cannot be had stays as it is, and fails if a row comes to it.
        let set = match self {
            Scalar::And(list) => return Scalar::And(each(list)),
            Scalar::Not(operand) => return Scalar::Not(Box::new(operand.with_sets(params, ctx))),
            Scalar::Or(list) => match (list.len() >= LEAST_VALUES)
                .then(|| alternatives(list))
                .flatten()
            {
                Some(found) => self.set_of_rows(found, params, ctx),
                None => return Scalar::Or(each(list)),
            },
            Scalar::InList {
                negated,
                blank_padded,
                operand,
                list,
            } if list.len() >= LEAST_VALUES && list.iter().all(is_fixed) => {
                let values = list.iter().map(|item| item.eval(&[], params, ctx));
                let values = values.collect::<Result<Vec<_>>>().ok();
                values.map(|v| self.set(operand, v, *blank_padded, *negated))
            }
            Scalar::Call {
                function,
                arguments,
                ..
            } => match (function.name, arguments.as_slice()) {
                (name @ ("op = any" | "op <> all"), [operand, array]) if is_fixed(array) => {
                    match array.eval(&[], params, ctx) {
                        Ok(Datum::Array(array)) if array.elements.len() >= LEAST_VALUES => {
                            let (values, negated) = (array.elements.clone(), name == "op <> all");
                            Some(self.set(operand, values, false, negated))
                        }
                        _ => None,
                    }
                }
                _ => None,
            },
            _ => None,
        };
        set.unwrap_or_else(|| self.clone())
    }

    fn set(
        &self,
        operand: &Scalar,
        values: Vec<Datum>,
        blank_padded: bool,
        negated: bool,
    ) -> Scalar {
        let rows = values.into_iter().map(|value| vec![value]).collect();
        self.set_of(vec![operand.clone()], rows, blank_padded, negated)
    }

    fn set_of_rows(
        &self,
        found: Alternatives<'_>,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Scalar> {
        let rows = found.rows.iter().map(|row| {
            let values = row.iter().map(|value| value.eval(&[], params, ctx));
            values.collect::<Result<Vec<_>>>()
        });
        let rows = rows.collect::<Result<Vec<_>>>().ok()?;
        let operands = found.operands.into_iter().cloned().collect();
        Some(self.set_of(operands, rows, false, false))
    }

    fn set_of(
        &self,
        operands: Vec<Scalar>,
        mut values: Vec<Vec<Datum>>,
        blank_padded: bool,
        negated: bool,
    ) -> Scalar {
        let all = values.len();
        values.retain(|row| !row.iter().any(Datum::is_null));
        let partial = values.len() < all;
        values.sort_by(|a, b| order(a, b, blank_padded));
        Scalar::Member(Arc::new(Membership {
            operands,
            values,
            blank_padded,
            negated,
            partial,
            written: self.clone(),
        }))
    }
}

/// The value is one for all rows, and evaluating it does nothing else.
fn is_fixed(scalar: &Scalar) -> bool {
    match scalar {
        Scalar::Constant(_) | Scalar::Parameter(_) => true,
        other => other.is_row_independent() && !other.is_volatile(),
    }
}

/// `a = 1 AND b = 2 OR a = 3 AND b = 4 OR …`, taken apart.
pub(super) struct Alternatives<'s> {
    pub operands: Vec<&'s Scalar>,
    /// One value for each operand.
    pub rows: Vec<Vec<&'s Scalar>>,
}

/// `None` if the items of a disjunction are not equalities on the same columns, or too few to care.
pub(super) fn alternatives(list: &[Scalar]) -> Option<Alternatives<'_>> {
    let mut operands: Vec<&Scalar> = Vec::new();
    let mut rows = Vec::with_capacity(list.len());
    for item in list {
        let mut row = Vec::with_capacity(operands.len());
        for (place, part) in super::access::conjuncts(item).iter().enumerate() {
            let Scalar::Compare {
                comparison: Comparison::Eq,
                blank_padded: false,
                left,
                right,
            } = part
            else {
                return None;
            };
            if !is_fixed(right) {
                return None;
            }
            match operands.get(place) {
                Some(operand) if same_column(operand, left) => {}
                None if rows.is_empty() && same_column(left, left) => operands.push(left),
                _ => return None,
            }
            row.push(right.as_ref());
        }
        if row.len() != operands.len() {
            return None;
        }
        rows.push(row);
    }
    Some(Alternatives { operands, rows })
}

/// Both are one column, converted alike.
fn same_column(left: &Scalar, right: &Scalar) -> bool {
    match (left, right) {
        (Scalar::Column(left), Scalar::Column(right)) => left == right,
        (
            Scalar::Cast {
                operand: left,
                cast: one,
            },
            Scalar::Cast {
                operand: right,
                cast: other,
            },
        ) => one.from == other.from && one.to == other.to && same_column(left, right),
        _ => false,
    }
}
