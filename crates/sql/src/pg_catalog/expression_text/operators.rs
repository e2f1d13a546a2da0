//! The text of operators, with the conversions that PostgreSQL puts around their operands.

use super::{Kind, Part, Place, Writer};
use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};
use types::SqlType;

impl Writer<'_> {
    pub(super) fn distinct(&self, left: &Expr, right: &Expr) -> Option<Part> {
        let (left, right) = self.alike(self.write(left)?, self.write(right)?);
        let (left, right) = (
            self.inside(left, Place::Operand),
            self.inside(right, Place::Operand),
        );
        let text = format!("{left} IS DISTINCT FROM {right}");
        Some(Part::new(Kind::Test, text, SqlType::Bool))
    }

    /// Both sides of a comparison.
    fn alike(&self, left: Part, right: Part) -> (Part, Part) {
        match common_type(&left, &right) {
            Some(common) => (
                self.converted(left, &common),
                self.converted(right, &common),
            ),
            None => (left.settled(), right.settled()),
        }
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
        let operand = self.write(operand)?.settled();
        Some(match operator {
            UnaryOperator::Not => {
                let operand = self.inside(operand, Place::Condition(Kind::Not));
                Part::new(Kind::Not, format!("NOT {operand}"), SqlType::Bool)
            }
            UnaryOperator::Minus => match &operand.sql_type {
                Some(own) if operand.text.parse::<f64>().is_ok() => {
                    Part::constant(&format!("-{}", operand.text), own)
                }
                own => {
                    let own = own.clone();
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
                        let own = operand.sql_type.clone();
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
            BinaryOperator::PGCustomBinaryOperator(parts) if parts.len() == 1 => {
                return self.operator(left, &parts[0], right);
            }
            other => return self.operator(left, &other.to_string(), right),
        };
        // What was written in one row is one condition.
        let mut parts = vec![self.write(right)?];
        let mut rest = outside_parentheses(left);
        while let Expr::BinaryOp { left, op, right } = rest
            && op == operator
        {
            parts.push(self.write(right)?);
            rest = outside_parentheses(left);
        }
        parts.push(self.write(rest)?);
        parts.reverse();
        Some(self.condition(kind, parts))
    }

    pub(super) fn operator(&self, left: &Expr, written: &str, right: &Expr) -> Option<Part> {
        let (left, right) = (self.write(left)?, self.write(right)?);
        let qualified = written.strip_suffix(')').and_then(|it| it.rsplit_once('.'));
        let operator = qualified.map_or(written, |(_, symbol)| symbol);
        let kind = match operator {
            _ if qualified.is_some() => Kind::Operator,
            "+" | "-" => Kind::Sum,
            "*" | "/" | "%" => Kind::Product,
            _ => Kind::Operator,
        };
        let calculates = kind != Kind::Operator;
        let compares = matches!(operator, "=" | "<>" | "<" | ">" | "<=" | ">=");
        let matches = matches!(
            operator,
            "~~" | "!~~" | "~~*" | "!~~*" | "~" | "!~" | "~*" | "!~*"
        );
        let contains = matches!(operator, "@>" | "<@" | "&&");
        let common = match (
            compares || calculates || contains,
            matches || operator == "||",
        ) {
            (true, _) => common_type(&left, &right),
            (_, true) if is_text(&left) && is_text(&right) => Some(SqlType::Text),
            _ => None,
        };
        // Members of JSON are named by text.
        let right = match operator {
            "->" | "->>" | "?" => right.among_texts(),
            _ => right,
        };
        let returned = match calculates {
            true => common.clone().or_else(|| left.sql_type.clone()),
            false if compares || matches || contains => Some(SqlType::Bool),
            false => common.clone(),
        };
        let (left, right) = match &common {
            Some(common) => (self.converted(left, common), self.converted(right, common)),
            None => (left.settled(), right.settled()),
        };
        let place = |first| match calculates {
            true => Place::Calculation {
                sum: kind == Kind::Sum,
                first,
            },
            false => Place::Operand,
        };
        let (left, right) = (
            self.inside(left, place(true)),
            self.inside(right, place(false)),
        );
        Some(Part::new(
            kind,
            format!("{left} {written} {right}"),
            returned,
        ))
    }

    /// `value = ANY (array)`; the array stands in parentheses.
    pub(super) fn quantified(&self, value: Part, operator: &str, array: &Expr) -> Option<Part> {
        let array = self.write(array)?.settled().text;
        let value = self.inside(value.settled(), Place::Operand);
        Some(Part::new(
            Kind::Quantified,
            format!("{value} {operator} ({array})"),
            SqlType::Bool,
        ))
    }

    pub(super) fn in_list(&self, value: &Expr, list: &[Expr], negated: bool) -> Option<Part> {
        let value = self.write(value)?;
        let element = value.sql_type.as_ref()?.without_typmod();
        let items = list.iter().map(|item| {
            let item = self.converted(self.write(item)?, &element);
            Some(self.inside(item, Place::List))
        });
        let items = items.collect::<Option<Vec<String>>>()?;
        let text = format!("ARRAY[{}]", items.join(", "));
        let array = Part::new(Kind::Simple, text, SqlType::array_of(element.clone()));
        let (value, array) = match element {
            SqlType::Varchar(_) => (
                self.converted(value, &SqlType::Text),
                self.cast(array, &SqlType::array_of(SqlType::Text)),
            ),
            _ => (value, array),
        };
        let operator = if negated { "<> ALL" } else { "= ANY" };
        let value = self.inside(value, Place::Operand);
        Some(Part::new(
            Kind::Quantified,
            format!("{value} {operator} ({})", array.text),
            SqlType::Bool,
        ))
    }
}

fn outside_parentheses(mut expression: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expression {
        expression = inner;
    }
    expression
}

fn is_text(part: &Part) -> bool {
    part.undecided || part.sql_type.as_ref().is_some_and(SqlType::is_string)
}

/// The type that both sides of an operator are converted to; `None`: they stay as they are.
fn common_type(left: &Part, right: &Part) -> Option<SqlType> {
    let (a, b) = match (&left.sql_type, &right.sql_type) {
        (Some(a), Some(b)) => (a.without_typmod(), b.without_typmod()),
        (Some(known), None) if right.undecided => (known.without_typmod(), known.without_typmod()),
        (None, Some(known)) if left.undecided => (known.without_typmod(), known.without_typmod()),
        _ => return None,
    };
    let float = |t: &SqlType| matches!(t, SqlType::Float4 | SqlType::Float8);
    match (&a, &b) {
        (SqlType::Char(_), SqlType::Char(_)) => Some(a),
        _ if a.is_string() && b.is_string() => Some(SqlType::Text),
        _ if a == b => Some(a),
        // There are operators for these pairs.
        _ if a.is_integer() && b.is_integer() || float(&a) && float(&b) => None,
        _ if a.is_numeric() && b.is_numeric() => Some(match float(&a) || float(&b) {
            true => SqlType::Float8,
            false => SqlType::Numeric(None),
        }),
        _ => None,
    }
}
