//! DROP.

use super::{ExtraStatement, define, define_extra, foreign};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{self, DropExtension, ObjectType, ReferentialAction};
use types::Result;

/// Whether it is DROP INDEX CONCURRENTLY. The tree has no place for that word but the one of PURGE, which PostgreSQL lacks.
pub fn drops_concurrently(statement: &ast::Statement) -> bool {
    matches!(statement, ast::Statement::Drop { purge: true, .. })
}

impl Parser<'_> {
    /// After DROP.
    pub fn drop(&mut self) -> Result<Statement> {
        let TokenKind::Keyword(keyword) = self.peek().kind else {
            return Err(self.unexpected());
        };
        let kind = match keyword {
            K::Table => ObjectType::Table,
            K::View => ObjectType::View,
            K::Materialized if self.is(1, K::View) => {
                self.next();
                ObjectType::MaterializedView
            }
            K::Index => ObjectType::Index,
            K::Sequence => ObjectType::Sequence,
            K::Schema => ObjectType::Schema,
            K::Type => ObjectType::Type,
            K::Domain => return self.drop_domain(),
            K::Collation => return self.drop_collation(),
            K::Database => return self.drop_database(),
            K::Role | K::Group => ObjectType::Role,
            K::Owned => return self.drop_owned(),
            K::Policy => return self.drop_policy(),
            K::Publication => return self.drop_publication(),
            K::User => ObjectType::User,
            K::Extension => return self.drop_extension(),
            _ => return Err(foreign::refuse(self, foreign::DROP)),
        };
        self.next();
        let concurrently = kind == ObjectType::Index && self.eat(K::Concurrently);
        let if_exists = self.if_exists();
        let names = match kind {
            ObjectType::Role | ObjectType::User => self.list(|p| Ok(vec![p.role()?].into()))?,
            ObjectType::Type => self.list(Self::dropped_type)?,
            _ => self.list(Self::any_name)?,
        };
        let (mut cascade, mut restrict) = (false, false);
        match kind {
            ObjectType::Role | ObjectType::User => {}
            _ => match self.eat_any(&[K::Cascade, K::Restrict]) {
                Some(K::Cascade) => cascade = true,
                Some(_) => restrict = true,
                None => {}
            },
        }
        Ok(define(ast::Statement::Drop {
            object_type: kind,
            if_exists,
            names,
            cascade,
            restrict,
            purge: concurrently,
            temporary: false,
            table: None,
        }))
    }

    fn drop_database(&mut self) -> Result<Statement> {
        self.next();
        let if_exists = self.if_exists();
        let name = self.column_id()?;
        let force = self.eat(K::With) || self.at(Symbol::LeftParen);
        if force {
            self.in_parens(|p| p.expect(K::Force).map(drop))?;
        }
        Ok(define_extra(ExtraStatement::DropDatabase {
            name,
            if_exists,
            force,
        }))
    }

    fn drop_extension(&mut self) -> Result<Statement> {
        self.next();
        let if_exists = self.if_exists();
        Ok(define(ast::Statement::DropExtension(DropExtension {
            names: self.list(Self::column_id)?,
            if_exists,
            cascade_or_restrict: self.cascade_or_restrict(),
        })))
    }

    fn cascade_or_restrict(&mut self) -> Option<ReferentialAction> {
        self.eat_any(&[K::Cascade, K::Restrict])
            .map(|word| match word {
                K::Cascade => ReferentialAction::Cascade,
                _ => ReferentialAction::Restrict,
            })
    }
}
