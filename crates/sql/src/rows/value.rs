//! Expressions over slots.

use super::calls::has_acting_call;
use super::plan::Output;
use crate::direct::Scalar;
use crate::direct::choice::plain_column;
use crate::functions::comparison::Comparison;
use crate::query::term_order::Risk;
use std::ops::Range;
use std::sync::Arc;
use types::SqlType;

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
    /// Each evaluation may make a call that [acts](super::calls::acts), also in a subquery.
    pub acts: bool,
    /// For which rows it may fail, as far as [`crate::query::term_order`] can tell.
    pub risk: Risk,
}

/// Slots that are to be computed. None of the values reads another.
pub type Computed = Vec<(Slot, Arc<Value>)>;

/// Conditions that all must hold, in the order in which they are tested.
pub type Conditions = Vec<Arc<Value>>;

/// A part of an expression that runs before the rest: a query, or a volatile call.
#[derive(Clone)]
pub struct Subquery {
    pub slot: Slot,
    pub asked: Asked,
    /// It runs only if each of these holds, or does not hold, as the flag says: it stands in a branch.
    pub guards: Vec<(Scalar, bool)>,
    /// What DataFusion would take for each row that it is held against: see `optimize::pairs`.
    pub pair_work: f64,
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
        let mut acts = has_acting_call(&scalar);
        scalar.collect_columns(&mut reads);
        for subquery in &subqueries {
            if let Some((_, output)) = subquery.query() {
                reads.extend(&output.reads);
                acts |= output.acts && !output.reads.is_empty();
            }
            if let Some(operand) = subquery.operand() {
                acts |= has_acting_call(operand);
                operand.collect_columns(&mut reads);
                work += super::cost::of_expression(operand);
            }
        }
        reads.retain(|slot| subqueries.iter().all(|it| it.slot != *slot));
        reads.sort_unstable();
        reads.dedup();
        Value {
            acts,
            scalar,
            subqueries,
            reads,
            work,
            is_hashable: false,
            is_counted: false,
            is_implied: false,
            risk: Risk::Any,
        }
    }

    /// Another expression that stands for it.
    pub fn restated(&self, scalar: Scalar, subqueries: Vec<Subquery>) -> Value {
        Value {
            is_hashable: self.is_hashable,
            is_counted: self.is_counted,
            is_implied: self.is_implied,
            risk: self.risk,
            ..Value::new(scalar, subqueries)
        }
    }

    /// With something else in the place of some slots, which its subqueries do not read.
    pub fn with_slots(&self, replace: impl Fn(Slot) -> Option<Scalar>) -> Value {
        let scalar = with_slots(&self.scalar, |it| replace(it).unwrap_or(Scalar::Column(it)));
        self.restated(scalar, self.subqueries.clone())
    }

    /// The conditions that this one implies for indexes, and then itself. `is_fixed`: whether a value is known before the rows are read.
    pub fn with_implied(mut self, is_fixed: &dyn Fn(&Scalar) -> bool) -> Conditions {
        // A subquery that would run for any row may as well run before all.
        let is_value = |part: &Scalar| {
            let mut read =
                (self.subqueries.iter()).filter(|it| reads_any(part, &(it.slot..it.slot + 1)));
            let runs_always =
                |slot| (self.subqueries.iter()).any(|it| it.slot == slot && it.guards.is_empty());
            is_fixed(part)
                && read.all(|it| {
                    matches!(it.query(), Some((Test::Single, query))
                        if runs_always(it.slot) && query.reads.iter().all(|slot| is_fixed(&Scalar::Column(*slot))))
                })
        };
        let is_row_comparison = matches!(self.scalar, Scalar::Or(_));
        if !self.subqueries.is_empty() && !is_row_comparison {
            return vec![Arc::new(self)];
        }
        let terms = crate::direct::implied::terms(&self.scalar, &is_value);
        self.is_counted = !terms.is_empty();
        let implied = terms.into_iter().map(|it| Value {
            is_implied: true,
            risk: self.risk,
            ..super::bind::guarded(it, &self.subqueries)
        });
        let implied = Vec::from_iter(implied).into_iter();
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

    /// An expression over the `columns` of a union, as one over those of a `part`. Its subqueries do not read them.
    pub fn moved(&self, columns: &[Slot], part: &[Slot]) -> Value {
        let place = |slot| columns.iter().position(|it| *it == slot);
        self.with_slots(|slot| Some(Scalar::Column(part[place(slot)?])))
    }

    /// All that is evaluated on the present row. The guards of its subqueries are parts of these.
    pub fn scalars(&self) -> impl Iterator<Item = &Scalar> {
        let operands = self.subqueries.iter().filter_map(Subquery::operand);
        operands.chain([&self.scalar])
    }

    /// Its subqueries but for the draws.
    pub fn queries(&self) -> impl Iterator<Item = (&Test, &Output)> {
        self.subqueries.iter().filter_map(Subquery::query)
    }

    pub fn reads_any(&self, slots: &Range<Slot>) -> bool {
        self.reads.iter().any(|slot| slots.contains(slot))
    }

    pub fn reads_one_of(&self, values: &Computed) -> bool {
        values.iter().any(|(slot, _)| self.reads.contains(slot))
    }

    /// Whether all its subqueries, if any, are values that can be had before the rows of these slots, as parameters can.
    pub fn has_known_subqueries(&self, own: &Range<Slot>) -> bool {
        self.subqueries.iter().all(|it| {
            it.is_value_without(own) && !it.guards.iter().any(|(guard, _)| reads_any(guard, own))
        })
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
        self.has_known_subqueries(own) && self.scalar.only_compares(own)
    }

    /// For which rows of these slots it may fail.
    pub fn risk_for(&self, own: &Range<Slot>) -> Risk {
        match self.risk == Risk::None || self.only_compares(own) {
            true => Risk::None,
            false => self.risk,
        }
    }
}

pub fn reads_any(scalar: &Scalar, slots: &Range<Slot>) -> bool {
    scalar.any(&mut |it| matches!(it, Scalar::Column(slot) if slots.contains(slot)))
}

/// Whether no function can tell equal values of the type apart.
pub fn is_same_if_equal(sql_type: &SqlType) -> bool {
    use SqlType::{Int2, Int4, Int8, Text, Uuid, Varchar};
    matches!(sql_type, Int2 | Int4 | Int8 | Uuid | Text | Varchar(_))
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
