//! CREATE and ALTER SEQUENCE, and the options of identity columns.

use super::unkept::Unkept;
use super::{AlterSequence, ExtraStatement, define, define_extra};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{self, DataType, ObjectName, SequenceOptions};
use types::Result;

/// What CREATE and ALTER SEQUENCE and identity columns share, in any order.
#[derive(Default)]
pub(super) struct SequenceParts {
    pub data_type: Option<DataType>,
    pub options: Vec<SequenceOptions>,
    pub owned_by: Option<ObjectName>,
    pub sequence_name: Option<ObjectName>,
}

/// The value of RESTART among the options of a new sequence. Trees have no such option, so it stands as START in parentheses.
pub fn restart_of(option: &SequenceOptions) -> Option<&ast::Expr> {
    match option {
        SequenceOptions::StartWith(ast::Expr::Nested(value), _) => Some(value),
        _ => None,
    }
}

impl Parser<'_> {
    /// One option, if there is one.
    pub(super) fn sequence_part(&mut self, parts: &mut SequenceParts) -> Result<bool> {
        let option = if self.eat(K::As) {
            parts.data_type = Some(self.data_type()?);
            return Ok(true);
        } else if self.at_all(&[K::Owned, K::By]) {
            self.next();
            self.next();
            parts.owned_by = Some(match self.at(K::None) {
                true => vec![self.label()?].into(),
                false => self.any_name()?,
            });
            return Ok(true);
        } else if self.at_all(&[K::Sequence, K::Name]) {
            self.next();
            self.next();
            parts.sequence_name = Some(self.any_name()?);
            return Ok(true);
        } else if let Some(word) = self.eat_any(&[K::Logged, K::Unlogged]) {
            self.sequence_persistence(word == K::Unlogged);
            return Ok(true);
        } else if self.eat(K::Restart) {
            let Some(value) = self.restart_value()? else {
                return Ok(true);
            };
            let value = ast::Expr::value(ast::Value::Number(value.to_string(), false));
            SequenceOptions::StartWith(ast::Expr::Nested(Box::new(value)), true)
        } else if self.eat(K::Increment) {
            let by = self.eat(K::By);
            SequenceOptions::IncrementBy(self.signed_number()?, by)
        } else if self.eat_all(&[K::No, K::Minvalue]) {
            SequenceOptions::MinValue(None)
        } else if self.eat(K::Minvalue) {
            SequenceOptions::MinValue(Some(self.signed_number()?))
        } else if self.eat_all(&[K::No, K::Maxvalue]) {
            SequenceOptions::MaxValue(None)
        } else if self.eat(K::Maxvalue) {
            SequenceOptions::MaxValue(Some(self.signed_number()?))
        } else if self.eat(K::Start) {
            let with = self.eat(K::With);
            SequenceOptions::StartWith(self.signed_number()?, with)
        } else if self.eat(K::Cache) {
            SequenceOptions::Cache(self.signed_number()?)
        } else if self.eat_all(&[K::No, K::Cycle]) {
            SequenceOptions::Cycle(true)
        } else if self.eat(K::Cycle) {
            SequenceOptions::Cycle(false)
        } else {
            return Ok(false);
        };
        parts.options.push(option);
        Ok(true)
    }

    pub(super) fn sequence_persistence(&mut self, unlogged: bool) {
        if unlogged {
            self.leave_out("UNLOGGED of a sequence", Unkept::Unlogged);
        }
    }

    pub(super) fn create_sequence(&mut self, temporary: bool) -> Result<Statement> {
        let if_not_exists = self.if_not_exists();
        let name = self.qualified_name()?;
        let mut parts = SequenceParts::default();
        while self.sequence_part(&mut parts)? {}
        if temporary {
            return Ok(define(ast::Statement::CreateSequence {
                temporary,
                if_not_exists,
                name,
                data_type: parts.data_type,
                sequence_options: parts.options,
                owned_by: parts.owned_by,
            }));
        }
        Ok(define_extra(ExtraStatement::CreateSequence {
            name,
            if_not_exists,
            data_type: parts.data_type,
            options: parts.options,
            owned_by: parts.owned_by,
        }))
    }

    /// After ALTER SEQUENCE.
    pub(super) fn alter_sequence(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        let mut alter = AlterSequence {
            name: self.qualified_name()?,
            if_exists,
            data_type: None,
            options: Vec::new(),
            restart: None,
            owned_by: None,
            owner: None,
            rename: None,
            schema: None,
        };
        let mut parts = SequenceParts::default();
        if self.at_end() {
            return Err(self.unexpected());
        }
        loop {
            if self.eat(K::Restart) {
                alter.restart = Some(self.restart_value()?);
            } else if self.eat_all(&[K::Owner, K::To]) {
                alter.owner = Some(self.role()?);
            } else if self.eat_all(&[K::Rename, K::To]) {
                alter.rename = Some(self.column_id()?);
            } else if self.eat_all(&[K::Set, K::Schema]) {
                alter.schema = Some(self.column_id()?);
            } else if self.at(K::Set) && (self.is(1, K::Logged) || self.is(1, K::Unlogged))
                || self.at(Symbol::Comma) && self.is(1, K::Set)
                || self.at(Symbol::Comma) && self.is(1, K::Owner)
            {
                self.next();
            } else if self.at_any(&[K::Set]) {
                return Err(self.unsupported_action("ALTER SEQUENCE"));
            } else if !self.sequence_part(&mut parts)? {
                break;
            }
        }
        alter.data_type = parts.data_type;
        alter.options = parts.options;
        alter.owned_by = parts.owned_by;
        Ok(define_extra(ExtraStatement::AlterSequence(alter)))
    }

    /// After RESTART.
    pub(super) fn restart_value(&mut self) -> Result<Option<i64>> {
        let given = self.eat(K::With)
            || self.at(TokenKind::Integer)
            || self.at(Symbol::Minus)
            || self.at(Symbol::Plus);
        given.then(|| self.integer()).transpose()
    }

    /// A whole number with an optional sign.
    pub fn integer(&mut self) -> Result<i64> {
        let negative = self.eat(Symbol::Minus);
        if !negative {
            self.eat(Symbol::Plus);
        }
        let token = self.expect(TokenKind::Integer)?;
        let sign = if negative { "-" } else { "" };
        let text = format!(
            "{sign}{}",
            crate::expression::number(self.token_text(token))
        );
        text.parse()
            .map_err(|_| self.error_at(token, "syntax error"))
    }

    /// The options in parentheses after IDENTITY, if there are any.
    pub(super) fn identity_options(&mut self) -> Result<SequenceParts> {
        let mut parts = SequenceParts::default();
        if self.eat(Symbol::LeftParen) {
            while self.sequence_part(&mut parts)? {}
            self.expect(Symbol::RightParen)?;
        }
        Ok(parts)
    }
}

/// Puts options into the order that trees have them in.
pub(super) fn ordered(mut options: Vec<SequenceOptions>) -> Vec<SequenceOptions> {
    options.sort_by_key(|option| match option {
        SequenceOptions::IncrementBy(..) => 0,
        SequenceOptions::MinValue(_) => 1,
        SequenceOptions::MaxValue(_) => 2,
        SequenceOptions::StartWith(..) => 3,
        SequenceOptions::Cache(_) => 4,
        SequenceOptions::Cycle(_) => 5,
    });
    options
}
