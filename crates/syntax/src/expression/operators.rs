//! How tightly operators bind, and what the tree calls them.

use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use sqlparser::ast::{BinaryOperator, CastKind, DataType, Expr, UnaryOperator};
use types::Result;

/// How tightly something binds, loosest first (manual, table 4.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Bind {
    Or,
    And,
    Not,
    Is,
    Comparison,
    Like,
    /// Every operator without a place of its own.
    Other,
    Sum,
    Product,
    Power,
    At,
    Collate,
    Sign,
    Cast,
}

impl Bind {
    pub fn of(symbol: Symbol) -> Option<Bind> {
        Some(match symbol {
            Symbol::Less
            | Symbol::Greater
            | Symbol::Equal
            | Symbol::LessEqual
            | Symbol::GreaterEqual
            | Symbol::NotEqual => Bind::Comparison,
            Symbol::Operator => Bind::Other,
            Symbol::Plus | Symbol::Minus => Bind::Sum,
            Symbol::Star | Symbol::Slash | Symbol::Percent => Bind::Product,
            Symbol::Caret => Bind::Power,
            Symbol::DoubleColon => Bind::Cast,
            _ => return None,
        })
    }

    pub fn above(self) -> Bind {
        match self {
            Bind::Or => Bind::And,
            Bind::And => Bind::Not,
            Bind::Not => Bind::Is,
            Bind::Is => Bind::Comparison,
            Bind::Comparison => Bind::Like,
            Bind::Like => Bind::Other,
            Bind::Other => Bind::Sum,
            Bind::Sum => Bind::Product,
            Bind::Product => Bind::Power,
            Bind::Power => Bind::At,
            Bind::At => Bind::Collate,
            Bind::Collate => Bind::Sign,
            Bind::Sign | Bind::Cast => Bind::Cast,
        }
    }

    /// Whether `a op b op c` needs parentheses.
    pub fn is_alone(self) -> bool {
        matches!(self, Bind::Is | Bind::Comparison | Bind::Like)
    }
}

impl Parser<'_> {
    /// `(schema.+)`, after OPERATOR.
    pub fn operator_name(&mut self) -> Result<Vec<String>> {
        self.expect(Symbol::LeftParen)?;
        let mut names = Vec::new();
        while self.at_column_id() {
            names.push(self.column_id()?.to_string());
            self.expect(Symbol::Dot)?;
        }
        names.push(self.operator()?);
        self.expect(Symbol::RightParen)?;
        Ok(names)
    }

    /// Any operator's symbol.
    pub fn operator(&mut self) -> Result<String> {
        let token = self.peek();
        match token.kind {
            TokenKind::Symbol(symbol)
                if symbol != Symbol::DoubleColon && Bind::of(symbol).is_some() =>
            {
                self.next();
                Ok(self.token_text(token).to_string())
            }
            _ => Err(self.unexpected()),
        }
    }
}

pub(super) fn cast(expr: Box<Expr>, data_type: DataType) -> Expr {
    Expr::Cast {
        kind: CastKind::DoubleColon,
        expr,
        data_type,
        array: false,
        format: None,
    }
}

pub(super) fn binary(symbol: Symbol, text: &str) -> BinaryOperator {
    use BinaryOperator as B;
    match symbol {
        Symbol::Plus => return B::Plus,
        Symbol::Minus => return B::Minus,
        Symbol::Star => return B::Multiply,
        Symbol::Slash => return B::Divide,
        Symbol::Percent => return B::Modulo,
        Symbol::Caret => return B::PGExp,
        Symbol::Less => return B::Lt,
        Symbol::Greater => return B::Gt,
        Symbol::Equal => return B::Eq,
        Symbol::LessEqual => return B::LtEq,
        Symbol::GreaterEqual => return B::GtEq,
        Symbol::NotEqual => return B::NotEq,
        _ => {}
    }
    match text {
        "||" => B::StringConcat,
        "<=>" => B::Spaceship,
        "&" => B::BitwiseAnd,
        "|" => B::BitwiseOr,
        "#" => B::PGBitwiseXor,
        "<<" => B::PGBitwiseShiftLeft,
        ">>" => B::PGBitwiseShiftRight,
        "&&" => B::PGOverlap,
        "^@" => B::PGStartsWith,
        "~" => B::PGRegexMatch,
        "~*" => B::PGRegexIMatch,
        "!~" => B::PGRegexNotMatch,
        "!~*" => B::PGRegexNotIMatch,
        "~~" => B::PGLikeMatch,
        "~~*" => B::PGILikeMatch,
        "!~~" => B::PGNotLikeMatch,
        "!~~*" => B::PGNotILikeMatch,
        "->" => B::Arrow,
        "->>" => B::LongArrow,
        "#>" => B::HashArrow,
        "#>>" => B::HashLongArrow,
        "@@" => B::AtAt,
        "@>" => B::AtArrow,
        "<@" => B::ArrowAt,
        "#-" => B::HashMinus,
        "@?" => B::AtQuestion,
        "?" => B::Question,
        "?&" => B::QuestionAnd,
        "?|" => B::QuestionPipe,
        "##" => B::DoubleHash,
        "<->" => B::LtDashGt,
        "&<" => B::AndLt,
        "&>" => B::AndGt,
        "<<|" => B::LtLtPipe,
        "|>>" => B::PipeGtGt,
        "&<|" => B::AndLtPipe,
        "|&>" => B::PipeAndGt,
        "<^" => B::LtCaret,
        ">^" => B::GtCaret,
        "?#" => B::QuestionHash,
        "?-" => B::QuestionDash,
        "?-|" => B::QuestionDashPipe,
        "?||" => B::QuestionDoublePipe,
        "@" => B::At,
        "~=" => B::TildeEq,
        other => B::Custom(other.to_string()),
    }
}

/// An operator before its only operand.
pub(super) fn prefix(text: &str) -> Option<UnaryOperator> {
    Some(match text {
        "~" => UnaryOperator::BitwiseNot,
        "@" => UnaryOperator::PGAbs,
        "|/" => UnaryOperator::PGSquareRoot,
        "||/" => UnaryOperator::PGCubeRoot,
        "!!" => UnaryOperator::PGPrefixFactorial,
        "#" => UnaryOperator::Hash,
        "@-@" => UnaryOperator::AtDashAt,
        "@@" => UnaryOperator::DoubleAt,
        "?-" => UnaryOperator::QuestionDash,
        "?|" => UnaryOperator::QuestionPipe,
        _ => return None,
    })
}

pub(super) fn begins_with_operator(mut expr: &Expr) -> bool {
    loop {
        expr = match expr {
            Expr::UnaryOp { .. } => return true,
            Expr::BinaryOp { left, .. } => left,
            Expr::Cast { expr, .. }
            | Expr::Collate { expr, .. }
            | Expr::AtTimeZone {
                timestamp: expr, ..
            } => expr,
            _ => return false,
        }
    }
}
