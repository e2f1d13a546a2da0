//! Predicates of a path, which are true, false or unknown.

use super::evaluation::Evaluation;
use super::{Item, silenced};
use crate::functions::pattern::{Options, Pattern};
use types::packed::jsonpath::{Comparison, Expr, Predicate};
use types::{Jsonb, Result};

/// `None`: unknown.
type Truth = Option<bool>;

impl Evaluation<'_> {
    pub(super) fn holds(&mut self, predicate: &Predicate) -> Result<Truth> {
        let outside = std::mem::replace(&mut self.silent, true);
        let truth = self.test(predicate);
        self.silent = outside;
        truth
    }

    fn test(&mut self, predicate: &Predicate) -> Result<Truth> {
        Ok(match predicate {
            Predicate::And(left, right) => self.joined(left, right, false)?,
            Predicate::Or(left, right) => self.joined(left, right, true)?,
            Predicate::Not(inner) => self.holds(inner)?.map(|holds| !holds),
            Predicate::IsUnknown(inner) => Some(self.holds(inner)?.is_none()),
            Predicate::Exists(expr) => silenced(self.has_item(expr), true)?,
            Predicate::Compare(comparison, left, right) => {
                self.comparison(*comparison, left, right)?
            }
            Predicate::StartsWith(texts, start) => {
                let Some(texts) = silenced(self.operand(texts), true)? else {
                    return Ok(None);
                };
                let mut starts = Vec::new();
                silenced(self.collect(start, &mut starts), false)?;
                let start = starts.first().and_then(string);
                self.for_some(texts.iter(), |_, text| {
                    Ok(string(text)
                        .zip(start)
                        .map(|(text, start)| text.starts_with(start)))
                })?
            }
            Predicate::LikeRegex(texts, pattern, flags) => {
                let literal = flags.contains('q');
                let options = Options {
                    ignore_case: flags.contains('i'),
                    newline_stops: !literal && !flags.contains('s'),
                    newline_anchors: !literal && flags.contains('m'),
                    literal,
                    ..Options::default()
                };
                let pattern = Pattern::new(pattern, options)?;
                let Some(texts) = silenced(self.operand(texts), true)? else {
                    return Ok(None);
                };
                self.for_some(texts.iter(), |own, text| {
                    let check = || own.context.cancel.check();
                    string(text)
                        .map(|text| pattern.is_match(text, &check))
                        .transpose()
                })?
            }
        })
    }

    /// `&&` and `||`: one side with the deciding value is enough.
    fn joined(&mut self, left: &Predicate, right: &Predicate, deciding: bool) -> Result<Truth> {
        let left = self.holds(left)?;
        if left == Some(deciding) {
            return Ok(left);
        }
        let right = self.holds(right)?;
        Ok(if right == Some(!deciding) {
            left
        } else {
            right
        })
    }

    fn comparison(&mut self, comparison: Comparison, left: &Expr, right: &Expr) -> Result<Truth> {
        let Some(left) = silenced(self.operand(left), true)? else {
            return Ok(None);
        };
        let Some(right) = silenced(self.operand(right), true)? else {
            return Ok(None);
        };
        let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
        self.for_some(pairs, |own, (a, b)| own.compare(comparison, a, b))
    }

    /// Whether a test is true for any. An unknown one decides in strict mode, and a true one in lax mode.
    fn for_some<T>(
        &mut self,
        all: impl Iterator<Item = T>,
        test: impl Fn(&Self, T) -> Result<Truth>,
    ) -> Result<Truth> {
        let mut truth = Some(false);
        for one in all {
            self.look()?;
            match test(self, one)? {
                Some(false) => {}
                other if other.is_none() == self.strict => return Ok(other),
                other => truth = other,
            }
        }
        Ok(truth)
    }

    fn compare(&self, comparison: Comparison, a: &Item, b: &Item) -> Result<Truth> {
        use Item::{Json, Time};
        let order = match (a, b) {
            (Json(Jsonb::Null), Json(Jsonb::Null)) => Some(std::cmp::Ordering::Equal),
            (Json(Jsonb::Null), _) | (_, Json(Jsonb::Null)) => {
                return Ok(Some(comparison == Comparison::NotEqual));
            }
            (Json(Jsonb::Bool(a)), Json(Jsonb::Bool(b))) => Some(a.cmp(b)),
            (Json(Jsonb::Number(a)), Json(Jsonb::Number(b))) => Some(a.cmp(b)),
            (Json(Jsonb::String(a)), Json(Jsonb::String(b))) => Some(a.cmp(b)),
            (Time(a), Time(b)) => self.compare_times(a, b)?,
            _ => None,
        };
        Ok(order.map(|order| match comparison {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }))
    }
}

fn string(item: &Item) -> Option<&str> {
    match item {
        Item::Json(Jsonb::String(text)) => Some(text),
        _ => None,
    }
}
