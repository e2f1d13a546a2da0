//! `WITH (name = value, …)` of tables, indexes and views, and the numbers of options.

use super::unkept::Unkept;
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::names::LABELS;
use crate::parser::Parser;
use sqlparser::ast::{BinaryOperator, CreateTableOptions, Expr, Ident, SqlOption, UnaryOperator};
use types::{Error, Result, SqlState};

impl Parser<'_> {
    /// `(name = value, other)`, without those of PostgreSQL's tables of long values, and without `oids = false`.
    pub(super) fn storage_options(&mut self) -> Result<Vec<SqlOption>> {
        let options = self.in_parens(|p| {
            let mut key = p.label()?;
            if p.eat(Symbol::Dot) {
                let name = p.label()?;
                key = Ident::new(format!("{}.{}", key.value, name.value));
            }
            let value = p.eat(Symbol::Equal).then(|| p.option_value()).transpose()?;
            let name = crate::names::folded(&key);
            if name.starts_with("toast.") {
                p.leave_out(format!("option \"{name}\""), Unkept::Storage);
                return Ok(None);
            }
            if name == "oids" {
                let value = value.map(|it| it.to_string().to_ascii_lowercase());
                return match value.as_deref().map(|it| it.trim_matches(['\'', '"'])) {
                    Some("false" | "off" | "0") => Ok(None),
                    _ => Err(Error::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "tables declared WITH OIDS are not supported",
                    )),
                };
            }
            Ok(Some(match value {
                Some(value) => SqlOption::KeyValue { key, value },
                None => SqlOption::Ident(key),
            }))
        })?;
        Ok(options.into_iter().flatten().collect())
    }

    /// `WITH (…)`, if it is there.
    pub(super) fn with_options(&mut self) -> Result<CreateTableOptions> {
        if !(self.at(K::With) && self.is(1, Symbol::LeftParen)) {
            return Ok(CreateTableOptions::None);
        }
        self.next();
        self.storage_options().map(CreateTableOptions::With)
    }

    /// The same as a list of conditions, which an index has.
    pub(super) fn index_options(&mut self) -> Result<Vec<Expr>> {
        let CreateTableOptions::With(options) = self.with_options()? else {
            return Ok(Vec::new());
        };
        Ok(options
            .into_iter()
            .map(|option| match option {
                SqlOption::KeyValue { key, value } => Expr::BinaryOp {
                    left: Box::new(Expr::Identifier(key)),
                    op: BinaryOperator::Eq,
                    right: Box::new(value),
                },
                SqlOption::Ident(key) => Expr::Identifier(key),
                other => Expr::Identifier(Ident::new(other.to_string())),
            })
            .collect())
    }

    fn option_value(&mut self) -> Result<Expr> {
        match self.peek().kind {
            TokenKind::Symbol(Symbol::Minus | Symbol::Plus) => self.signed_number(),
            TokenKind::Keyword(K::True | K::False) => Ok(Expr::Value(self.literal()?)),
            _ if self.is_name(0, LABELS) => Ok(Expr::Identifier(self.label()?)),
            _ => Ok(Expr::Value(self.literal()?)),
        }
    }

    /// A number with an optional sign.
    pub(super) fn signed_number(&mut self) -> Result<Expr> {
        let op = match self.peek().kind {
            TokenKind::Symbol(Symbol::Minus) => Some(UnaryOperator::Minus),
            TokenKind::Symbol(Symbol::Plus) => Some(UnaryOperator::Plus),
            _ => None,
        };
        if op.is_some() {
            self.next();
        }
        if !self.at(TokenKind::Integer) && !self.at(TokenKind::Decimal) {
            return Err(self.unexpected());
        }
        let number = Expr::Value(self.literal()?);
        Ok(match op {
            Some(UnaryOperator::Minus) => Expr::UnaryOp {
                op: UnaryOperator::Minus,
                expr: Box::new(number),
            },
            _ => number,
        })
    }
}
