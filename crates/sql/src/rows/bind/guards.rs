//! When the subqueries of an expression run: one in a branch that is not taken must not fail, and one that has run need not run again.

use crate::direct::Scalar;
use crate::direct::scalar::Truth;
use crate::functions::comparison::Comparison;
use crate::rows::calls::has_acting_call;
use crate::rows::value::{Slot, Subquery, Value};

/// The expression with those of the subqueries that it reads. One is listed again for each place that may be reached without the
/// earlier ones.
pub fn guarded(scalar: Scalar, subqueries: &[Subquery]) -> Value {
    let mut walk = Walk {
        subqueries,
        acts: (subqueries.iter().filter_map(Subquery::query)).any(|(_, query)| query.acts),
        guards: Vec::new(),
        known: Vec::new(),
        runs: Vec::new(),
    };
    if !subqueries.is_empty() {
        walk.visit(&scalar);
    }
    Value::new(scalar, walk.runs)
}

struct Walk<'a> {
    subqueries: &'a [Subquery],
    /// One of them has a call that acts.
    acts: bool,
    /// What holds, or does not, wherever the present part is looked at.
    guards: Vec<(Scalar, bool)>,
    /// The subqueries that have run by then, each with the number of those guards under which it has.
    known: Vec<(Slot, usize)>,
    runs: Vec<Subquery>,
}

impl Walk<'_> {
    fn visit(&mut self, scalar: &Scalar) {
        let outer = self.guards.len();
        match scalar {
            Scalar::Column(slot) => self.need(*slot),
            Scalar::And(parts) | Scalar::Or(parts) | Scalar::Coalesce(parts) => {
                for part in parts {
                    self.visit(part);
                    self.guards.push(match scalar {
                        Scalar::And(_) => (is(Truth::False, part), false),
                        Scalar::Or(_) => (part.clone(), false),
                        _ => (is(Truth::Null, part), true),
                    });
                }
            }
            Scalar::Case {
                operand,
                blank_padded,
                branches,
                otherwise,
            } => {
                operand.iter().for_each(|it| self.visit(it));
                for (when, then) in branches {
                    self.visit(when);
                    let taken = match operand.clone() {
                        None => when.clone(),
                        Some(left) => Scalar::Compare {
                            comparison: Comparison::Eq,
                            blank_padded: *blank_padded,
                            left,
                            right: Box::new(when.clone()),
                        },
                    };
                    self.guards.push((taken.clone(), true));
                    self.visit(then);
                    self.keep_guards(self.guards.len() - 1);
                    self.guards.push((taken, false));
                }
                otherwise.iter().for_each(|it| self.visit(it));
            }
            other => {
                for part in other.clone().parts() {
                    self.visit(part);
                    // A guard that always holds makes its calls before those of the subqueries behind it.
                    if self.acts && has_acting_call(part) {
                        let never = vec![is(Truth::Null, part), Scalar::Constant(false.into())];
                        self.guards.push((Scalar::And(never), false));
                    }
                }
            }
        }
        self.keep_guards(outer);
    }

    fn need(&mut self, slot: Slot) {
        let subquery = self.subqueries.iter().find(|it| it.slot == slot);
        let Some(subquery) = subquery.filter(|_| self.known.iter().all(|it| it.0 != slot)) else {
            return;
        };
        if let Some(operand) = subquery.operand() {
            self.visit(operand);
        }
        self.known.push((slot, self.guards.len()));
        self.runs.push(Subquery {
            slot,
            asked: subquery.asked.clone(),
            guards: self.guards.clone(),
            pair_work: subquery.pair_work,
        });
    }

    fn keep_guards(&mut self, count: usize) {
        self.guards.truncate(count);
        self.known.retain(|(_, guards)| *guards <= count);
    }
}

fn is(truth: Truth, operand: &Scalar) -> Scalar {
    Scalar::Is {
        truth,
        negated: false,
        operand: Box::new(operand.clone()),
    }
}
