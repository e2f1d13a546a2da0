//! The text of operators, with the conversions that PostgreSQL puts around their operands.

use super::signatures::{Signature, shared_type};
use super::{Kind, Part, Place, Writer};
use crate::query::binder::unnested;
use crate::query::predicates::symmetric_bound;
use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};
use std::ops::ControlFlow;
use types::SqlType;

/// Of a chain such as `a + b + …`. With parentheses around each link, a longer one might be too deep to be read again.
const MAX_SHOWN_LINKS: usize = 64;

fn is_long_chain(left: &Expr) -> bool {
    let mut operands = std::iter::successors(Some(left), |it| match it {
        Expr::BinaryOp { left, .. } => Some(&**left),
        _ => None,
    });
    operands.nth(MAX_SHOWN_LINKS).is_some()
}

impl Writer<'_> {
    pub(super) fn distinct(&self, left: &Expr, right: &Expr) -> Option<Part> {
        let (left, right, _) = self.operands(self.write(left)?, "=", self.write(right)?);
        let (left, right) = (
            self.inside(left, Place::Operand),
            self.inside(right, Place::Operand),
        );
        let text = format!("{left} IS DISTINCT FROM {right}");
        Some(Part::new(Kind::Test, text, SqlType::Bool))
    }

    /// Both sides as an operator takes them, and the type that it returns.
    pub(super) fn operands(
        &self,
        left: Part,
        operator: &str,
        right: Part,
    ) -> (Part, Part, Option<SqlType>) {
        let signature = self.certain(Signature::of_operator(
            left.given(),
            operator,
            right.given(),
        ));
        (
            self.taken(left, signature.takes(0)),
            self.taken(right, signature.takes(1)),
            signature.returns,
        )
    }

    pub(super) fn test(&self, inner: &Expr, words: &str) -> Option<Part> {
        let inner = self.write(inner)?.settled();
        let inner = self.inside(inner, Place::Operand);
        Some(Part::new(
            Kind::Test,
            format!("{inner} {words}"),
            SqlType::Bool,
        ))
    }

    pub(super) fn condition(&self, kind: Kind, parts: Vec<Part>) -> Part {
        let word = if kind == Kind::And { " AND " } else { " OR " };
        let parts = parts.into_iter();
        let parts = parts.map(|part| self.inside(part.settled(), Place::Condition(kind)));
        let text = parts.collect::<Vec<_>>().join(word);
        Part::new(kind, text, SqlType::Bool)
    }

    pub(super) fn unary(&self, operator: &UnaryOperator, operand: &Expr) -> Option<Part> {
        // The sign is a part of a number, and counts for its type.
        if let (UnaryOperator::Minus, Expr::Value(value)) = (operator, unnested(operand))
            && let Value::Number(digits, _) = &value.value
        {
            let number = format!("-{digits}");
            let own = match number.parse::<i64>() {
                Ok(whole) if i32::try_from(whole).is_ok() => SqlType::Int4,
                Ok(_) => SqlType::Int8,
                Err(_) => SqlType::Numeric(None),
            };
            return Some(Part::constant(&number, &own));
        }
        let operand = self.write(operand)?.settled();
        Some(match operator {
            UnaryOperator::Not => {
                let operand = self.inside(operand, Place::Condition(Kind::Not));
                Part::new(Kind::Not, format!("NOT {operand}"), SqlType::Bool)
            }
            UnaryOperator::Minus => match &operand.sql_type {
                Some(own) if operand.text.parse::<f64>().is_ok_and(f64::is_finite) => {
                    Part::constant(&format!("-{}", operand.text), own)
                }
                _ => {
                    let own = operand.given();
                    let operand = self.inside(operand, Place::Operand);
                    Part::new(Kind::Operator, format!("- {operand}"), own)
                }
            },
            UnaryOperator::Plus
            | UnaryOperator::BitwiseNot
            | UnaryOperator::PGAbs
            | UnaryOperator::PGSquareRoot
            | UnaryOperator::PGCubeRoot => {
                let root = matches!(
                    operator,
                    UnaryOperator::PGSquareRoot | UnaryOperator::PGCubeRoot
                );
                let (operand, returned) = match root {
                    true => (
                        self.converted(operand, &SqlType::Float8),
                        Some(SqlType::Float8),
                    ),
                    false => {
                        let own = operand.given();
                        (operand, own)
                    }
                };
                let operand = self.inside(operand, Place::Operand);
                Part::new(Kind::Operator, format!("{operator} {operand}"), returned)
            }
            _ => return None,
        })
    }

    pub(super) fn binary(
        &self,
        left: &Expr,
        operator: &BinaryOperator,
        right: &Expr,
    ) -> Option<Part> {
        let kind = match operator {
            BinaryOperator::And => Kind::And,
            BinaryOperator::Or => Kind::Or,
            _ if is_long_chain(left) => return None,
            BinaryOperator::PGCustomBinaryOperator(parts) if parts.len() == 1 => {
                return self.operator(left, &parts[0], right);
            }
            BinaryOperator::Overlaps
                if let (Expr::Tuple(left), Expr::Tuple(right)) = (left, right) =>
            {
                let (left, right) = (self.write_all(left)?, self.write_all(right)?);
                let text = format!(
                    "({}) OVERLAPS ({})",
                    self.list(left, None),
                    self.list(right, None)
                );
                return Some(Part::new(Kind::Quantified, text, SqlType::Bool));
            }
            other => return self.operator(left, &other.to_string(), right),
        };
        // What was written in one row is one condition.
        let mut parts = vec![self.write(right)?];
        let mut rest = unnested(left);
        while let Expr::BinaryOp { left, op, right } = rest
            && op == operator
        {
            parts.push(self.write(right)?);
            rest = unnested(left);
        }
        parts.push(self.write(rest)?);
        parts.reverse();
        Some(self.condition(kind, parts))
    }

    pub(super) fn operator(&self, left: &Expr, written: &str, right: &Expr) -> Option<Part> {
        Some(self.applied(self.write(left)?, written, self.write(right)?))
    }

    fn applied(&self, left: Part, written: &str, right: Part) -> Part {
        let kind = match written {
            "+" | "-" => Kind::Sum,
            "*" | "/" | "%" => Kind::Product,
            _ => Kind::Operator,
        };
        let place = |first| match kind {
            Kind::Operator => Place::Operand,
            _ => Place::Calculation {
                sum: kind == Kind::Sum,
                first,
            },
        };
        let (left, right, returns) = self.operands(left, written, right);
        let (left, right) = (
            self.inside(left, place(true)),
            self.inside(right, place(false)),
        );
        Part::new(kind, format!("{left} {written} {right}"), returns)
    }

    /// `value = ANY (array)`; the array stands in parentheses.
    pub(super) fn quantified(&self, value: Part, operator: &str, word: &str, array: Part) -> Part {
        let element = match array.given() {
            Some(SqlType::Unknown) => Some(SqlType::Unknown),
            other => other.and_then(|it| it.element_type()),
        };
        let signature = self.certain(Signature::of_operator(value.given(), operator, element));
        let whole = signature.takes(1).cloned().map(SqlType::array_of);
        let array = self.taken(array, whole.as_ref()).text;
        let value = self.inside(self.taken(value, signature.takes(0)), Place::Operand);
        Part::new(
            Kind::Quantified,
            format!("{value} {operator} {word} ({array})"),
            SqlType::Bool,
        )
    }

    pub(super) fn between(
        &self,
        value: &Expr,
        low: &Expr,
        high: &Expr,
        negated: bool,
    ) -> Option<Part> {
        let (first, second, whole, turned) = match negated {
            true => ("<", ">", Kind::Or, Kind::And),
            false => (">=", "<=", Kind::And, Kind::Or),
        };
        let (value, high) = (self.write(value)?.repeatable()?, self.write(high)?);
        let within = |low: Part, high: Part| {
            let low = self.applied(value.clone(), first, low);
            let high = self.applied(value.clone(), second, high);
            self.condition(whole, vec![low, high])
        };
        let Some(low) = symmetric_bound(low) else {
            return Some(within(self.write(low)?, high));
        };
        let (low, high) = (self.write(low)?.repeatable()?, high.repeatable()?);
        let both = vec![within(low.clone(), high.clone()), within(high, low)];
        Some(self.condition(turned, both))
    }

    /// Several items without columns make an array. The others are compared one by one.
    pub(super) fn in_list(&self, value: &Expr, list: &[Expr], negated: bool) -> Option<Part> {
        let (operator, word, joint) = match negated {
            true => ("<>", "ALL", Kind::And),
            false => ("=", "ANY", Kind::Or),
        };
        let value = self.write(value)?;
        let (mut singles, constants): (Vec<&Expr>, Vec<&Expr>) =
            list.iter().partition(|it| has_column(it));
        let mut tests = Vec::new();
        if constants.len() > 1 && !value.given()?.is_array() {
            let items = self.write_all(constants)?;
            // Items without a type in common are compared one by one.
            items.iter().try_for_each(|it| it.given().map(drop))?;
            let element = shared_type([&value].into_iter().chain(&items))?;
            tests.push(self.quantified(
                value.clone(),
                operator,
                word,
                self.array(items, Some(element)),
            ));
        } else {
            singles = Vec::from_iter(list);
        }
        for item in self.write_all(singles)? {
            tests.push(self.applied(value.clone().repeatable()?, operator, item));
        }
        match tests.len() {
            1 => tests.pop(),
            _ => Some(self.condition(joint, tests)),
        }
    }
}

fn has_column(expression: &Expr) -> bool {
    let found = syntax::walk::expressions(expression, |part| match part {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}
