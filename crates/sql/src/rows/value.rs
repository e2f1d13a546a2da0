//! Expressions over slots.

use super::plan::Output;
use crate::direct::Scalar;
use crate::direct::choice::plain_column;
use crate::functions::comparison::Comparison;
use std::ops::Range;
use std::sync::Arc;

/// A place in the one row that all steps of an execution share. The parameters come first.
pub type Slot = usize;

/// An expression. Its [`Scalar::Column`]s are slots.
#[derive(Clone)]
pub struct Value {
    pub scalar: Scalar,
    /// They run first, and leave their results in slots.
    pub subqueries: Vec<Subquery>,
    /// All other slots that it or its subqueries read.
    pub reads: Vec<Slot>,
    /// Of one evaluation without its queries, in [`super::cost`]'s unit.
    pub work: f64,
    /// It is an equality whose sides have the same hash where it holds.
    pub is_hashable: bool,
    /// Another condition has been derived from it, by which the rows are estimated.
    pub is_counted: bool,
    /// It is such a derived one, which DataFusion does not have.
    pub is_implied: bool,
    /// It has a call that [acts](super::stages::acts), outside of its subqueries.
    pub acts: bool,
}

/// Conditions that all must hold, in the order in which they are tested.
pub type Conditions = Vec<Arc<Value>>;

/// A part of an expression that runs before the rest: a query, or a volatile call.
#[derive(Clone)]
pub struct Subquery {
    pub slot: Slot,
    pub asked: Asked,
    /// It runs only if each of these holds, or does not hold, as the flag says: it stands in a branch.
    pub guards: Vec<(Scalar, bool)>,
}

#[derive(Clone)]
pub enum Asked {
    Rows(Test, Arc<Output>),
    /// A call: see `bind::volatile`.
    Draw(Scalar),
}

/// What is made of a subquery's rows.
#[derive(Clone)]
pub enum Test {
    /// The one row's value.
    Single,
    Exists,
    /// `operand comparison ANY (rows)`, or ALL.
    Quantified {
        operand: Scalar,
        comparison: Comparison,
        all: bool,
    },
}

impl Subquery {
    /// The expression that it evaluates on the present row.
    pub fn operand(&self) -> Option<&Scalar> {
        match &self.asked {
            Asked::Rows(Test::Quantified { operand, .. }, _) | Asked::Draw(operand) => {
                Some(operand)
            }
            Asked::Rows(..) => None,
        }
    }

    /// Whether it is a query for one value that reads none of these slots.
    pub fn is_value_without(&self, slots: &Range<Slot>) -> bool {
        matches!(self.query(), Some((Test::Single, output)) if !output.reads.iter().any(|slot| slots.contains(slot)))
    }

    pub fn query(&self) -> Option<(&Test, &Output)> {
        match &self.asked {
            Asked::Rows(test, output) => Some((test, output)),
            Asked::Draw(_) => None,
        }
    }
}

impl Value {
    pub fn new(scalar: Scalar, subqueries: Vec<Subquery>) -> Value {
        let (mut reads, mut work) = (Vec::new(), super::cost::of_expression(&scalar));
        scalar.collect_columns(&mut reads);
        for subquery in &subqueries {
            if let Some((_, output)) = subquery.query() {
                reads.extend(&output.reads);
            }
            if let Some(operand) = subquery.operand() {
                operand.collect_columns(&mut reads);
                work += super::cost::of_expression(operand);
            }
        }
        reads.retain(|slot| subqueries.iter().all(|it| it.slot != *slot));
        reads.sort_unstable();
        reads.dedup();
        Value {
            acts: !super::stages::sites_of(&scalar).is_empty(),
            scalar,
            subqueries,
            reads,
            work,
            is_hashable: false,
            is_counted: false,
            is_implied: false,
        }
    }

    /// The conditions that this one implies for indexes, and then itself. `is_fixed`: whether a value is known before the rows are read.
    pub fn with_implied(mut self, is_fixed: &dyn Fn(&Scalar) -> bool) -> Conditions {
        if !self.subqueries.is_empty() {
            return vec![Arc::new(self)];
        }
        let terms = crate::direct::implied::terms(&self.scalar, is_fixed);
        self.is_counted = !terms.is_empty();
        let implied = terms.into_iter().map(|it| Value {
            is_implied: true,
            ..Value::new(it, Vec::new())
        });
        implied.chain([self]).map(Arc::new).collect()
    }

    /// `slot = other`, where both hash alike.
    pub fn equality(slot: Slot, other: Scalar) -> Arc<Value> {
        let (left, right) = (Box::new(Scalar::Column(slot)), Box::new(other));
        let scalar = Scalar::Compare {
            comparison: Comparison::Eq,
            blank_padded: false,
            left,
            right,
        };
        Arc::new(Value {
            is_hashable: true,
            ..Value::new(scalar, Vec::new())
        })
    }

    /// A condition without subqueries on the `columns` of a union, as one on those of a `part`.
    pub fn moved(&self, columns: &[Slot], part: &[Slot]) -> Value {
        let in_part = |slot| {
            let place = columns.iter().position(|it| *it == slot);
            Scalar::Column(place.map_or(slot, |at| part[at]))
        };
        Value {
            is_hashable: self.is_hashable,
            is_implied: self.is_implied,
            ..Value::new(with_slots(&self.scalar, in_part), Vec::new())
        }
    }

    /// Its subqueries but for the draws.
    pub fn queries(&self) -> impl Iterator<Item = (&Test, &Output)> {
        self.subqueries.iter().filter_map(Subquery::query)
    }

    pub fn reads_any(&self, slots: &Range<Slot>) -> bool {
        self.reads.iter().any(|slot| slots.contains(slot))
    }

    /// Of a hashable equality: the side that reads only these slots, and the side that reads none of them.
    pub fn sides(&self, own: &Range<Slot>) -> Option<(&Scalar, &Scalar)> {
        let (Scalar::Compare { left, right, .. } | Scalar::Distinct { left, right, .. }) =
            &self.scalar
        else {
            return None;
        };
        let reads = |side: &Scalar, inside: bool| {
            side.any(&mut |it| matches!(it, Scalar::Column(slot) if own.contains(slot) == inside))
        };
        let mut ways = [(&**left, &**right), (&**right, &**left)]
            .into_iter()
            .filter(|_| self.is_hashable && self.subqueries.is_empty());
        ways.find(|(inner, outer)| {
            reads(inner, true) && !reads(inner, false) && !reads(outer, true)
        })
    }

    /// Of `slot = other`, with the slot among these and the other side reading none of them.
    pub fn fixes(&self, own: &Range<Slot>) -> Option<(Slot, &Scalar)> {
        let (inner, outer) = self.sides(own)?;
        matches!(
            self.scalar,
            Scalar::Compare {
                blank_padded: false,
                ..
            }
        )
        .then_some((same_as_slot(inner)?, outer))
    }

    /// Whether it only compares these slots: it cannot fail on them, and cannot tell equal values apart.
    pub fn only_compares(&self, own: &Range<Slot>) -> bool {
        self.subqueries.is_empty() && self.scalar.only_compares(own)
    }

    /// Whether it cannot hold where all these slots are NULL.
    pub fn rejects_nulls(&self, own: &Range<Slot>) -> bool {
        let is_own = |side: &Scalar| {
            plain_column(side.ordered_value().0).is_some_and(|slot| own.contains(&slot))
        };
        match &self.scalar {
            Scalar::Compare { left, right, .. } => is_own(left) || is_own(right),
            Scalar::InList {
                negated: false,
                operand,
                ..
            }
            | Scalar::Between { operand, .. }
            | Scalar::Like { text: operand, .. } => is_own(operand),
            other => is_own(other),
        }
    }
}

/// The expression with something else in the place of each slot.
pub fn with_slots(scalar: &Scalar, replace: impl Fn(Slot) -> Scalar) -> Scalar {
    let mut scalar = scalar.clone();
    scalar.rewrite(&mut |part| match part {
        Scalar::Column(slot) => Some(replace(*slot)),
        _ => None,
    });
    scalar
}

/// The slot whose value the expression has, perhaps in a wider type.
pub fn same_as_slot(scalar: &Scalar) -> Option<Slot> {
    plain_column(scalar).filter(|_| !scalar.any(&mut |part| matches!(part, Scalar::Call { .. })))
}
