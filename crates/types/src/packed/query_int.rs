//! `query_int`, of the extension `intarray`: a condition on the elements of an array, `1 & (2 | !3)`.
//!
//! Its text form nests once for each `|` of a chain, and programs write long chains. So nothing here is recursive.

use super::{Kind, Reader, Value};
use crate::{Error, FormatContext, Result, long_work};

/// The type's row of `pg_type`.
pub static QUERY_INT: Kind = Kind {
    extension: Some("intarray"),
    ordered: false,
    ..Kind::of::<QueryInt>("query_int", 16018, 16019, 'U')
};

/// Its steps, each behind its operands, which it names by their positions. There is at least one.
pub struct QueryInt(Vec<Step<usize>>);

/// A number, or an operator with its operands.
#[derive(Clone, Copy)]
pub enum Step<T> {
    Has(i32),
    Not(T),
    And(T, T),
    Or(T, T),
}

/// What waits for the end of its last operand; `And` and `Or` have the position of the first.
#[derive(Clone, Copy)]
enum Open {
    Parenthesis,
    Not,
    And(usize),
    Or(usize),
}

impl QueryInt {
    /// How many numbers and operators it has.
    pub fn steps(&self) -> usize {
        self.0.len()
    }

    /// Computes a value for each step from those of its operands, and returns that of the whole.
    pub fn fold<T>(&self, mut compute: impl FnMut(Step<T>) -> T) -> T {
        let mut values = Vec::new();
        for step in &self.0 {
            let mut operand = || values.pop().expect("operands come before their step");
            // The order of two operands means nothing.
            let step = match step {
                Step::Has(number) => Step::Has(*number),
                Step::Not(_) => Step::Not(operand()),
                Step::And(..) => Step::And(operand(), operand()),
                Step::Or(..) => Step::Or(operand(), operand()),
            };
            values.push(compute(step));
        }
        values.pop().expect("a query has a step")
    }

    fn read(mut text: &str) -> Result<QueryInt> {
        let wrong = || Error::syntax("syntax error");
        let (mut query, mut open) = (QueryInt(Vec::new()), Vec::new());
        let (mut wants_operand, mut done) = (true, 0);
        while let Some(next) = text.bytes().next() {
            done += 1;
            long_work::check(done)?;
            let mut length = 1;
            match (next, wants_operand) {
                (b' ', _) => {}
                (b'!', true) => open.push(Open::Not),
                (b'(', true) => open.push(Open::Parenthesis),
                (b'-' | b'0'..=b'9', true) => {
                    length += text.bytes().skip(1).take_while(u8::is_ascii_digit).count();
                    query
                        .0
                        .push(Step::Has(number(&text[..length]).ok_or_else(wrong)?));
                    wants_operand = false;
                }
                (b'&' | b'|', false) => {
                    let left = query.close(&mut open, next == b'|');
                    open.push(if next == b'|' {
                        Open::Or(left)
                    } else {
                        Open::And(left)
                    });
                    wants_operand = true;
                }
                (b')', false) => {
                    query.close(&mut open, true);
                    open.pop().ok_or_else(wrong)?;
                }
                _ => return Err(wrong()),
            }
            text = &text[length..];
        }
        if wants_operand {
            return Err(wrong());
        }
        query.close(&mut open, true);
        open.is_empty().then_some(query).ok_or_else(wrong)
    }

    /// Behind an operand: ends the operators that wait for it, and returns the position of what they make.
    fn close(&mut self, open: &mut Vec<Open>, ends_or: bool) -> usize {
        loop {
            let last = self.0.len() - 1;
            self.0.push(match open.last() {
                Some(Open::Not) => Step::Not(last),
                Some(Open::And(left)) => Step::And(*left, last),
                Some(Open::Or(left)) if ends_or => Step::Or(*left, last),
                _ => return last,
            });
            open.pop();
        }
    }
}

/// As in PostgreSQL, a leading zero makes it octal.
fn number(text: &str) -> Option<i32> {
    let is_octal = text.trim_start_matches('-').starts_with('0');
    i32::from_str_radix(text, if is_octal { 8 } else { 10 }).ok()
}

impl Value for QueryInt {
    fn kind(&self) -> &'static Kind {
        &QUERY_INT
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        QueryInt::read(text)
    }

    fn show(&self, _: &FormatContext) -> String {
        // What is yet to be written, from the end: a sign, and the step behind it.
        let (mut text, mut rest) = (String::new(), vec![("", Some(self.0.len() - 1))]);
        while let Some((sign, at)) = rest.pop() {
            text.push_str(sign);
            let Some(at) = at else { continue };
            let is_enclosed = match self.0[at] {
                Step::Has(_) => false,
                Step::Or(..) => at + 1 < self.0.len(),
                Step::Not(_) | Step::And(..) => sign == "!",
            };
            if is_enclosed {
                text.push_str("( ");
                rest.push((" )", None));
            }
            match self.0[at] {
                Step::Has(number) => text.push_str(&number.to_string()),
                Step::Not(operand) => rest.push(("!", Some(operand))),
                Step::And(left, right) => rest.extend([(" & ", Some(right)), ("", Some(left))]),
                Step::Or(left, right) => rest.extend([(" | ", Some(right)), ("", Some(left))]),
            }
        }
        text
    }

    /// PostgreSQL has no binary form. This one is the text.
    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        QueryInt::read(bytes.text(bytes.0.len())?)
    }

    fn encode(&self) -> Vec<u8> {
        self.show(&FormatContext::default()).into_bytes()
    }
}
