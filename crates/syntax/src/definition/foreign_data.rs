//! Foreign servers, user mappings, foreign tables and IMPORT FOREIGN SCHEMA.
//!
//! ALTER, DROP and COMMENT ON SERVER are those of any lesser object, and ALTER FOREIGN TABLE is that of any relation.

use super::lesser::LesserChange;
use super::{ExtraStatement, define_extra};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use sqlparser::ast::{
    ColumnOption, ColumnOptionDef, CreateTable, DropBehavior, Expr, Ident, ObjectName, SqlOption,
    Value,
};
use types::{Error, Result};

#[derive(Clone, Debug, PartialEq)]
pub enum ForeignStatement {
    CreateServer(CreateServer),
    UserMapping {
        user: Ident,
        server: Ident,
        change: MappingChange,
    },
    CreateTable {
        table: Box<CreateTable>,
        server: Ident,
        options: Vec<OptionChange>,
    },
    DropTables {
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
    },
    CommentOnTable(ObjectName, Option<String>),
    Import(Import),
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateServer {
    pub name: Ident,
    pub if_not_exists: bool,
    pub server_type: Option<String>,
    pub version: Option<String>,
    pub wrapper: Ident,
    pub options: Vec<OptionChange>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum MappingChange {
    Create {
        if_not_exists: bool,
        options: Vec<OptionChange>,
    },
    Alter(Vec<OptionChange>),
    Drop {
        if_exists: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Import {
    pub remote_schema: Ident,
    /// Of LIMIT TO or EXCEPT.
    pub tables: Vec<ObjectName>,
    /// LIMIT TO.
    pub is_limited: bool,
    pub server: Ident,
    pub schema: Ident,
    pub options: Vec<OptionChange>,
}

/// One element of `OPTIONS (…)`, with a folded name. CREATE only adds.
#[derive(Clone, Debug, PartialEq)]
pub enum OptionChange {
    Add(String, String),
    Set(String, String),
    Drop(String),
}

impl ForeignStatement {
    /// Its command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::CreateServer(_) => "CREATE SERVER",
            Self::UserMapping { change, .. } => match change {
                MappingChange::Create { .. } => "CREATE USER MAPPING",
                MappingChange::Alter(_) => "ALTER USER MAPPING",
                MappingChange::Drop { .. } => "DROP USER MAPPING",
            },
            Self::CreateTable { .. } => "CREATE FOREIGN TABLE",
            Self::DropTables { .. } => "DROP FOREIGN TABLE",
            Self::CommentOnTable(..) => "COMMENT",
            Self::Import(_) => "IMPORT FOREIGN SCHEMA",
        }
    }
}

impl Parser<'_> {
    /// One of these statements; `None`, with nothing taken, if another one comes.
    pub(crate) fn foreign_statement(&mut self) -> Result<Option<Statement>> {
        // A role may be called `mapping`.
        let is_mapping = self.is(1, K::User)
            && self.is(2, K::Mapping)
            && (self.is(3, K::For) || self.is(3, K::If));
        let statement = if self.eat_all(&[K::Create, K::Server]) {
            self.create_server()?
        } else if is_mapping && let Some(verb) = self.eat_any(&[K::Create, K::Alter, K::Drop]) {
            self.user_mapping(verb)?
        } else if self.eat_all(&[K::Create, K::Foreign, K::Table]) {
            self.create_foreign_table()?
        } else if self.eat_all(&[K::Alter, K::Foreign, K::Table]) {
            return self.alter_relation("ALTER FOREIGN TABLE").map(Some);
        } else if self.eat_all(&[K::Drop, K::Foreign, K::Table]) {
            ForeignStatement::DropTables {
                if_exists: self.if_exists(),
                names: self.list(Self::any_name)?,
                cascade: self.drop_behavior() == Some(DropBehavior::Cascade),
            }
        } else if self.eat_all(&[K::Comment, K::On, K::Foreign, K::Table]) {
            ForeignStatement::CommentOnTable(self.any_name()?, self.comment_text()?)
        } else if self.eat_all(&[K::Import, K::Foreign, K::Schema]) {
            self.import()?
        } else {
            return Ok(None);
        };
        Ok(Some(define_extra(ExtraStatement::Foreign(Box::new(
            statement,
        )))))
    }

    /// After ALTER SERVER and its name.
    pub(super) fn server_change(&mut self) -> Result<LesserChange> {
        if self.at_any(&[K::Rename, K::Owner]) {
            return self.change_of_any_type().map(LesserChange::Place);
        }
        let version = self.server_version()?;
        let options = match version.is_some() && !self.at(K::Options) {
            true => Vec::new(),
            false => self.option_changes()?,
        };
        Ok(LesserChange::Server { version, options })
    }

    /// `OPTIONS ([ADD | SET | DROP] name ['value'], …)`
    pub(super) fn option_changes(&mut self) -> Result<Vec<OptionChange>> {
        self.expect(K::Options)?;
        self.in_parens(|p| {
            let verb = p.eat_any(&[K::Add, K::Set, K::Drop]);
            let name = folded(&p.label()?);
            Ok(match verb {
                Some(K::Drop) => OptionChange::Drop(name),
                Some(K::Set) => OptionChange::Set(name, p.string()?),
                _ => OptionChange::Add(name, p.string()?),
            })
        })
    }

    /// The `OPTIONS (…)` behind a column's type, if they come next.
    pub(super) fn options_of_column(&mut self) -> Result<Option<ColumnOptionDef>> {
        if !self.eat(K::Options) {
            return Ok(None);
        }
        let options = self.in_parens(|p| {
            Ok(SqlOption::KeyValue {
                key: p.label()?,
                value: Expr::value(Value::SingleQuotedString(p.string()?)),
            })
        })?;
        Ok(Some(ColumnOptionDef {
            name: None,
            option: ColumnOption::Options(options),
        }))
    }

    /// `[OPTIONS (name 'value', …)]`
    fn new_options(&mut self) -> Result<Vec<OptionChange>> {
        match self.eat(K::Options) {
            true => self.in_parens(|p| Ok(OptionChange::Add(folded(&p.label()?), p.string()?))),
            false => Ok(Vec::new()),
        }
    }

    /// `[VERSION 'text' | NULL]`
    fn server_version(&mut self) -> Result<Option<Option<String>>> {
        if !self.eat(K::Version) {
            return Ok(None);
        }
        (!self.eat(K::Null))
            .then(|| self.string())
            .transpose()
            .map(Some)
    }

    fn column_id_after(&mut self, words: &[K]) -> Result<Ident> {
        self.expect_all(words)?;
        self.column_id()
    }

    fn create_server(&mut self) -> Result<ForeignStatement> {
        Ok(ForeignStatement::CreateServer(CreateServer {
            if_not_exists: self.if_not_exists(),
            name: self.column_id()?,
            server_type: self.eat(K::Type).then(|| self.string()).transpose()?,
            version: self.server_version()?.flatten(),
            wrapper: self.column_id_after(&[K::Foreign, K::Data, K::Wrapper])?,
            options: self.new_options()?,
        }))
    }

    fn user_mapping(&mut self, verb: K) -> Result<ForeignStatement> {
        self.expect_all(&[K::User, K::Mapping])?;
        let if_not_exists = verb == K::Create && self.if_not_exists();
        let if_exists = verb == K::Drop && self.if_exists();
        self.expect(K::For)?;
        Ok(ForeignStatement::UserMapping {
            user: match self.eat(K::User) {
                true => Ident::new("current_user"),
                false => self.role()?,
            },
            server: self.column_id_after(&[K::Server])?,
            change: match verb {
                K::Create => MappingChange::Create {
                    if_not_exists,
                    options: self.new_options()?,
                },
                K::Alter => MappingChange::Alter(self.option_changes()?),
                _ => MappingChange::Drop { if_exists },
            },
        })
    }

    fn create_foreign_table(&mut self) -> Result<ForeignStatement> {
        let if_not_exists = self.if_not_exists();
        let mut table = CreateTableBuilder::new(self.qualified_name()?)
            .if_not_exists(if_not_exists)
            .build();
        if self.at(K::Partition) {
            return Err(Error::unsupported("a foreign table as a partition"));
        }
        self.elements(&mut table)?;
        if self.at(K::Inherits) && self.is(1, Symbol::LeftParen) {
            return Err(Error::unsupported("inheritance with a foreign table"));
        }
        Ok(ForeignStatement::CreateTable {
            table: Box::new(table),
            server: self.column_id_after(&[K::Server])?,
            options: self.new_options()?,
        })
    }

    fn import(&mut self) -> Result<ForeignStatement> {
        let remote_schema = self.column_id()?;
        let is_limited = self.eat_all(&[K::Limit, K::To]);
        Ok(ForeignStatement::Import(Import {
            remote_schema,
            is_limited,
            tables: match is_limited || self.eat(K::Except) {
                true => self.in_parens(Self::qualified_name)?,
                false => Vec::new(),
            },
            server: self.column_id_after(&[K::From, K::Server])?,
            schema: self.column_id_after(&[K::Into])?,
            options: self.new_options()?,
        }))
    }
}
