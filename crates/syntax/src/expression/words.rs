//! Words and gaps in expressions for which `sqlparser`'s tree has no place.
//!
//! They stand as numbers whose text is no number. The tree prints those as they are, so a definition's text is ordinary SQL, and
//! what walks a tree passes over them. An operator before its operand is one between no words and that operand.

use sqlparser::ast::{BinaryOperator, Expr, Value};

/// What is printed as this text, which does not begin as a number does.
pub fn words(text: impl Into<String>) -> Expr {
    Expr::value(Value::Number(text.into(), false))
}

/// The text of what [`words`] has made.
pub fn words_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::Number(text, _) if !text.starts_with(begins_number) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

/// `op operand`
pub fn prefixed(op: BinaryOperator, operand: Expr) -> Expr {
    Expr::BinaryOp {
        left: Box::new(words("")),
        op,
        right: Box::new(operand),
    }
}

fn begins_number(first: char) -> bool {
    first.is_ascii_digit() || ".+-".contains(first)
}
