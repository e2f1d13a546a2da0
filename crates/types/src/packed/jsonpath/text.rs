//! The canonical text of a path.

use super::parser::Bind;
use super::{Expr, JsonPath, LAST_LEVEL, Predicate, Step};
use crate::{Jsonb, json};
use std::fmt;

impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = Writer(Vec::new());
        if self.strict {
            writer.put("strict ");
        }
        writer.whole(&self.expr);
        f.write_str(&String::from_utf8_lossy(&writer.0))
    }
}

struct Writer(Vec<u8>);

fn binds(expr: &Expr) -> Bind {
    match expr {
        Expr::Plus(_) | Expr::Minus(_) => Bind::Sign,
        Expr::Arithmetic(operator, ..) => operator.binds(),
        Expr::Predicate(predicate) => predicate_binds(predicate),
        _ => Bind::Operand,
    }
}

fn predicate_binds(predicate: &Predicate) -> Bind {
    match predicate {
        Predicate::Or(..) => Bind::Or,
        Predicate::And(..) => Bind::And,
        Predicate::Compare(..) | Predicate::StartsWith(..) | Predicate::LikeRegex(..) => {
            Bind::Comparison
        }
        _ => Bind::Operand,
    }
}

impl Writer {
    fn put(&mut self, text: &str) {
        self.0.extend_from_slice(text.as_bytes());
    }

    fn infix(&mut self, symbol: &str) {
        self.put(&format!(" {symbol} "));
    }

    fn in_parens(&mut self, needed: bool, write: impl FnOnce(&mut Self)) {
        self.put(if needed { "(" } else { "" });
        write(self);
        self.put(if needed { ")" } else { "" });
    }

    /// In parentheses if it has an operator at its top.
    fn whole(&mut self, expr: &Expr) {
        self.operand(expr, Bind::Sign);
    }

    fn operand(&mut self, expr: &Expr, of: Bind) {
        self.in_parens(binds(expr) <= of, |w| w.expr(expr));
    }

    fn expr(&mut self, expr: &Expr) {
        match expr {
            Expr::Root => self.put("$"),
            Expr::Current => self.put("@"),
            Expr::Last => self.put("last"),
            Expr::Variable(name) => {
                self.put("$");
                json::write_string(name, &mut self.0);
            }
            Expr::Literal(value) => value.write_to(&mut self.0),
            Expr::Access(start, steps) => {
                let is_closed = !matches!(
                    **start,
                    Expr::Literal(Jsonb::Number(_)) | Expr::Predicate(_)
                );
                self.in_parens(!is_closed || binds(start) < Bind::Operand, |w| {
                    w.expr(start)
                });
                steps.iter().for_each(|step| self.step(step));
            }
            Expr::Plus(operand) | Expr::Minus(operand) => {
                self.put(if matches!(expr, Expr::Plus(_)) {
                    "+"
                } else {
                    "-"
                });
                self.operand(operand, Bind::Sign);
            }
            Expr::Arithmetic(operator, left, right) => {
                self.operand(left, operator.binds());
                self.infix(operator.text());
                self.operand(right, operator.binds());
            }
            Expr::Predicate(predicate) => self.predicate(predicate),
        }
    }

    fn predicate(&mut self, predicate: &Predicate) {
        match predicate {
            Predicate::And(left, right) | Predicate::Or(left, right) => {
                let own = predicate_binds(predicate);
                self.in_parens(predicate_binds(left) <= own, |w| w.predicate(left));
                self.infix(if own == Bind::Or { "||" } else { "&&" });
                self.in_parens(predicate_binds(right) <= own, |w| w.predicate(right));
            }
            Predicate::Not(inner) => {
                self.put("!");
                self.in_parens(true, |w| w.predicate(inner));
            }
            Predicate::IsUnknown(inner) => {
                self.in_parens(true, |w| w.predicate(inner));
                self.put(" is unknown");
            }
            Predicate::Exists(inner) => {
                self.put("exists ");
                self.in_parens(true, |w| w.expr(inner));
            }
            Predicate::Compare(comparison, left, right) => {
                self.expr(left);
                self.infix(comparison.text());
                self.expr(right);
            }
            Predicate::StartsWith(left, right) => {
                self.expr(left);
                self.infix("starts with");
                self.expr(right);
            }
            Predicate::LikeRegex(left, pattern, flags) => {
                self.whole(left);
                self.infix("like_regex");
                json::write_string(pattern, &mut self.0);
                if !flags.is_empty() {
                    self.put(&format!(" flag \"{flags}\""));
                }
            }
        }
    }

    fn step(&mut self, step: &Step) {
        let level = |level: &u32| match *level {
            LAST_LEVEL => "last".to_string(),
            level => level.to_string(),
        };
        match step {
            Step::Member(name) => {
                self.put(".");
                json::write_string(name, &mut self.0);
            }
            Step::AllMembers => self.put(".*"),
            Step::AllElements => self.put("[*]"),
            Step::Elements(subscripts) => {
                for (at, (from, to)) in subscripts.iter().enumerate() {
                    self.put(if at == 0 { "[" } else { "," });
                    self.expr(from);
                    if let Some(to) = to {
                        self.infix("to");
                        self.expr(to);
                    }
                }
                self.put("]");
            }
            Step::Descendants(0, LAST_LEVEL) => self.put(".**"),
            Step::Descendants(first, last) if first == last => {
                self.put(&format!(".**{{{}}}", level(first)))
            }
            Step::Descendants(first, last) => {
                self.put(&format!(".**{{{} to {}}}", level(first), level(last)))
            }
            Step::Filter(predicate) => {
                self.put("?");
                self.in_parens(true, |w| w.predicate(predicate));
            }
            Step::Method(method, arguments) => {
                self.put(&format!(".{}(", method.text()));
                for (at, argument) in arguments.iter().enumerate() {
                    self.put(if at == 0 { "" } else { "," });
                    argument.write_to(&mut self.0);
                }
                self.put(")");
            }
        }
    }
}
