//! CREATE, ALTER and DROP PUBLICATION.

use super::{ExtraStatement, define_extra};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{Expr, Ident, ObjectName, Owner, SqlOption};
use types::Result;

#[derive(Clone, Debug, PartialEq)]
pub enum PublicationStatement {
    Create {
        name: Ident,
        all_tables: bool,
        members: Vec<Member>,
        options: Vec<SqlOption>,
    },
    Alter {
        name: Ident,
        change: PublicationChange,
    },
    Drop {
        names: Vec<Ident>,
        if_exists: bool,
    },
}

/// What a publication is for.
#[derive(Clone, Debug, PartialEq)]
pub enum Member {
    Table {
        name: ObjectName,
        /// Empty: no list.
        columns: Vec<Ident>,
        filter: Option<Box<Expr>>,
    },
    /// TABLES IN SCHEMA; `None`: CURRENT_SCHEMA.
    Schema(Option<Ident>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum PublicationChange {
    Add(Vec<Member>),
    Set(Vec<Member>),
    Drop(Vec<Member>),
    Options(Vec<SqlOption>),
    Owner(Owner),
    Rename(Ident),
    Comment(Option<String>),
}

impl From<PublicationStatement> for Statement {
    fn from(statement: PublicationStatement) -> Statement {
        define_extra(ExtraStatement::Publication(Box::new(statement)))
    }
}

impl Parser<'_> {
    /// After CREATE.
    pub(super) fn create_publication(&mut self) -> Result<Statement> {
        self.expect(K::Publication)?;
        let name = self.column_id()?;
        let all_tables = self.eat_all(&[K::For, K::All, K::Tables]);
        let members = match !all_tables && self.eat(K::For) {
            true => self.publication_members()?,
            false => Vec::new(),
        };
        let options = match self.eat(K::With) {
            true => self.storage_options()?,
            false => Vec::new(),
        };
        Ok(PublicationStatement::Create {
            name,
            all_tables,
            members,
            options,
        }
        .into())
    }

    /// After ALTER PUBLICATION.
    pub(super) fn alter_publication(&mut self) -> Result<Statement> {
        let name = self.column_id()?;
        let change = if self.eat(K::Add) {
            PublicationChange::Add(self.publication_members()?)
        } else if self.eat(K::Drop) {
            PublicationChange::Drop(self.publication_members()?)
        } else if self.eat_all(&[K::Owner, K::To]) {
            PublicationChange::Owner(self.owner()?)
        } else if self.eat_all(&[K::Rename, K::To]) {
            PublicationChange::Rename(self.column_id()?)
        } else {
            self.expect(K::Set)?;
            match self.at(Symbol::LeftParen) {
                true => PublicationChange::Options(self.storage_options()?),
                false => PublicationChange::Set(self.publication_members()?),
            }
        };
        Ok(PublicationStatement::Alter { name, change }.into())
    }

    /// After COMMENT ON PUBLICATION.
    pub(super) fn comment_on_publication(&mut self) -> Result<Statement> {
        let name = self.column_id()?;
        let change = PublicationChange::Comment(self.comment_text()?);
        Ok(PublicationStatement::Alter { name, change }.into())
    }

    /// After DROP.
    pub(super) fn drop_publication(&mut self) -> Result<Statement> {
        self.expect(K::Publication)?;
        let if_exists = self.if_exists();
        let names = self.list(Self::column_id)?;
        self.drop_behavior();
        Ok(PublicationStatement::Drop { names, if_exists }.into())
    }

    /// A name without a word before it is of the kind of the one before.
    fn publication_members(&mut self) -> Result<Vec<Member>> {
        let mut are_tables = None;
        self.list(|p| {
            if p.eat(K::Table) {
                are_tables = Some(true);
            } else if p.eat_all(&[K::Tables, K::In, K::Schema]) {
                are_tables = Some(false);
            }
            match are_tables {
                None => Err(p.refuse(p.peek(), "invalid publication object list")),
                Some(true) => p.published_table(),
                Some(false) if p.eat(K::CurrentSchema) => Ok(Member::Schema(None)),
                Some(false) => Ok(Member::Schema(Some(p.column_id()?))),
            }
        })
    }

    fn published_table(&mut self) -> Result<Member> {
        let name = self.relation()?;
        let columns = match self.at(Symbol::LeftParen) {
            true => self.columns()?,
            false => Vec::new(),
        };
        let mut filter = None;
        if self.eat(K::Where) {
            self.expect(Symbol::LeftParen)?;
            filter = Some(Box::new(self.expression()?));
            self.expect(Symbol::RightParen)?;
        }
        Ok(Member::Table {
            name,
            columns,
            filter,
        })
    }
}
