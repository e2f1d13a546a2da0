//! ALTER of everything but tables.

use super::{define, foreign};
use crate::keywords::Keyword as K;
use crate::lexer::TokenKind;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{self, AlterSchema, AlterSchemaOperation, Owner};
use types::{Error, Result};

impl Parser<'_> {
    /// After ALTER.
    pub fn alter(&mut self) -> Result<Statement> {
        let TokenKind::Keyword(keyword) = self.peek().kind else {
            return Err(self.unexpected());
        };
        if self.eat_all(&[K::Default, K::Privileges]) {
            return self.default_privileges();
        }
        if self.eat(K::Procedural) || keyword == K::Language {
            return self.alter_language();
        }
        let read = match keyword {
            K::Table => Self::alter_table,
            K::Index => Self::alter_index,
            K::View => Self::alter_view,
            K::Materialized => Self::alter_materialized_view,
            K::Sequence => Self::alter_sequence,
            K::Schema => Self::alter_schema,
            K::Role | K::User | K::Group => Self::alter_role,
            K::System => Self::alter_system,
            K::Policy => Self::alter_policy,
            K::Publication => Self::alter_publication,
            K::Database => Self::alter_database,
            K::Type => Self::alter_type,
            K::Collation => Self::alter_collation,
            K::Domain => Self::alter_domain,
            K::Extension => Self::alter_extension,
            K::Large => Self::alter_large_object,
            _ => return Err(foreign::refuse(self, foreign::ALTER)),
        };
        self.next();
        read(self)
    }

    fn alter_large_object(&mut self) -> Result<Statement> {
        self.expect(K::Object)?;
        let oid = self
            .token_text(self.peek())
            .parse()
            .map_err(|_| self.unexpected())?;
        self.next();
        self.expect_all(&[K::Owner, K::To])?;
        let owner = self.owner()?;
        Ok(super::define_extra(
            super::ExtraStatement::AlterLargeObject { oid, owner },
        ))
    }

    fn alter_language(&mut self) -> Result<Statement> {
        self.expect(K::Language)?;
        let name = self.column_id()?;
        if self.at(K::Rename) {
            return Err(Error::unsupported("ALTER LANGUAGE … RENAME"));
        }
        self.expect_all(&[K::Owner, K::To])?;
        let owner = self.owner()?;
        Ok(super::define_extra(super::ExtraStatement::AlterLanguage {
            name,
            owner,
        }))
    }

    fn alter_index(&mut self) -> Result<Statement> {
        self.alter_relation("ALTER INDEX")
    }

    fn alter_view(&mut self) -> Result<Statement> {
        self.alter_relation("ALTER VIEW")
    }

    fn alter_materialized_view(&mut self) -> Result<Statement> {
        self.expect(K::View)?;
        self.alter_relation("ALTER MATERIALIZED VIEW")
    }

    fn alter_extension(&mut self) -> Result<Statement> {
        let name = self.column_id()?;
        let schema = if self.eat_all(&[K::Set, K::Schema]) {
            Some(self.column_id()?)
        } else if self.eat(K::Update) {
            if self.eat(K::To) {
                self.string()
                    .map(drop)
                    .or_else(|_| self.free_word().map(drop))?;
            }
            None
        } else {
            return Err(self.unsupported_action("ALTER EXTENSION"));
        };
        Ok(super::define_extra(super::ExtraStatement::AlterExtension {
            name,
            schema,
        }))
    }

    fn alter_schema(&mut self) -> Result<Statement> {
        let name = vec![self.column_id()?].into();
        let operation = if self.eat_all(&[K::Rename, K::To]) {
            AlterSchemaOperation::Rename {
                name: vec![self.column_id()?].into(),
            }
        } else {
            self.expect_all(&[K::Owner, K::To])?;
            AlterSchemaOperation::OwnerTo {
                owner: self.owner()?,
            }
        };
        Ok(define(ast::Statement::AlterSchema(AlterSchema {
            name,
            if_exists: false,
            operations: vec![operation],
        })))
    }

    /// What may be the owner of something.
    pub(super) fn owner(&mut self) -> Result<Owner> {
        Ok(
            match self.eat_any(&[K::CurrentUser, K::CurrentRole, K::SessionUser]) {
                Some(K::CurrentUser) => Owner::CurrentUser,
                Some(K::CurrentRole) => Owner::CurrentRole,
                Some(_) => Owner::SessionUser,
                None => Owner::Ident(self.role()?),
            },
        )
    }

    /// The error for an action that begins with the next word.
    pub(super) fn unsupported_action(&self, statement: &str) -> Error {
        const ACTIONS: &[K] = &[
            K::Add,
            K::Alter,
            K::Attach,
            K::Cluster,
            K::Depends,
            K::Detach,
            K::Disable,
            K::Drop,
            K::Enable,
            K::Force,
            K::Inherit,
            K::No,
            K::Not,
            K::Of,
            K::Options,
            K::Rename,
            K::Reset,
            K::Restart,
            K::Set,
        ];
        if !self.at_any(ACTIONS) {
            return self.unexpected();
        }
        let mut words = Vec::new();
        while words.len() < 2 && matches!(self.peek_at(words.len()).kind, TokenKind::Keyword(_)) {
            let word = self.token_text(self.peek_at(words.len()));
            words.push(word.to_ascii_uppercase());
        }
        Error::unsupported(format!("{statement} … {}", words.join(" ")))
    }
}
