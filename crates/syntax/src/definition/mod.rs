//! Definitions: CREATE, ALTER, DROP and their like.
//!
//! What `sqlparser`'s tree can say becomes one of its statements, the rest an [`ExtraStatement`]. What PostgreSQL has and
//! this program has not is refused by its name as soon as it is known ([`foreign`]).

pub mod access;
mod alter;
mod alter_table;
pub(crate) mod amendment;
pub mod collation;
mod column;
mod constraint;
mod domain;
mod drop;
mod event_trigger;
mod exclusion;
mod extra;
mod foreign;
pub mod foreign_data;
mod grant;
mod index;
pub mod lesser;
mod options;
mod partition;
mod policy;
pub mod publication;
mod role;
pub(crate) mod routine;
pub mod rule;
mod sequence;
mod table;
mod table_change;
pub(crate) mod trigger;
pub(crate) mod unkept;
mod user_type;
mod view;

pub use constraint::{CheckClause, two_lists, without_period};
pub use drop::drops_concurrently;
pub use exclusion::ExclusionClause;
pub use extra::{
    AlterSequence, AttributeChange, DatabaseOptions, DomainChange, ExtraStatement, RoleChange,
    TypeChange,
};
pub use partition::{PartitionBound, PartitionBy};
pub use sequence::restart_of;
pub use table::LikeClause;
pub(crate) use table::select_into;
pub use table_change::{ColumnChange, TableChange};

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{self, CommentObject, CreateExtension, SchemaName};
use types::{Error, Result};

/// A definition that `sqlparser`'s tree can say.
fn define(statement: ast::Statement) -> Statement {
    Statement::Define(Box::new(statement))
}

fn define_extra(statement: ExtraStatement) -> Statement {
    Statement::DefineExtra(Box::new(statement))
}

impl Parser<'_> {
    /// After CREATE.
    pub fn create(&mut self) -> Result<Statement> {
        let or_replace = self.eat_all(&[K::Or, K::Replace]);
        let unique = !or_replace && self.at(K::Unique) && self.is(1, K::Index);
        if unique {
            self.next();
        }
        let temporary = self.persistence();
        let unlogged = !temporary && !or_replace && self.eat(K::Unlogged);
        let TokenKind::Keyword(keyword) = self.peek().kind else {
            return Err(self.unexpected());
        };
        match keyword {
            K::Table if !or_replace => {
                self.next();
                return self.create_table(temporary, unlogged);
            }
            K::View | K::Recursive if !unlogged => return self.create_view(or_replace, temporary),
            K::Sequence if !or_replace => {
                self.next();
                self.sequence_persistence(unlogged);
                return self.create_sequence(temporary);
            }
            _ if temporary || unlogged => return Err(self.unexpected()),
            K::Trusted | K::Procedural | K::Language => return self.create_language(or_replace),
            _ => {}
        }
        if or_replace {
            return Err(foreign::refuse(self, foreign::REPLACE));
        }
        match keyword {
            K::Materialized => self.create_materialized_view(),
            K::Index => {
                self.next();
                self.create_index(unique)
            }
            K::Policy => self.create_policy(),
            K::Collation => self.create_collation(),
            K::Publication => self.create_publication(),
            K::Schema => {
                self.next();
                self.create_schema()
            }
            K::Database => {
                self.next();
                self.create_database()
            }
            K::Role | K::Group | K::User => {
                self.next();
                self.create_role(keyword == K::User)
            }
            K::Extension => {
                self.next();
                self.create_extension()
            }
            K::Domain => self.create_domain(),
            K::Type => {
                self.next();
                self.create_type()
            }
            _ => Err(foreign::refuse(self, foreign::CREATE)),
        }
    }

    /// `[LOCAL | GLOBAL] TEMPORARY`
    fn persistence(&mut self) -> bool {
        let scoped = self.at_any(&[K::Local, K::Global]);
        let word = usize::from(scoped);
        if !self.is(word, K::Temporary) && !self.is(word, K::Temp) {
            return false;
        }
        for _ in 0..=word {
            self.next();
        }
        true
    }

    pub(crate) fn if_not_exists(&mut self) -> bool {
        self.eat_all(&[K::If, K::Not, K::Exists])
    }

    pub(crate) fn if_exists(&mut self) -> bool {
        self.eat_all(&[K::If, K::Exists])
    }

    fn create_schema(&mut self) -> Result<Statement> {
        let if_not_exists = self.if_not_exists();
        let schema_name = if self.eat(K::Authorization) {
            SchemaName::UnnamedAuthorization(self.role()?)
        } else {
            let name = vec![self.column_id()?].into();
            match self.eat(K::Authorization) {
                true => SchemaName::NamedAuthorization(name, self.role()?),
                false => SchemaName::Simple(name),
            }
        };
        let elements = self.schema_elements()?;
        if if_not_exists && !elements.is_empty() {
            return Err(Error::new(
                types::SqlState::FEATURE_NOT_SUPPORTED,
                "CREATE SCHEMA IF NOT EXISTS cannot include schema elements",
            ));
        }
        let schema_name = match schema_name {
            SchemaName::UnnamedAuthorization(role) if !elements.is_empty() => {
                SchemaName::NamedAuthorization(vec![role.clone()].into(), role)
            }
            other => other,
        };
        let schema = ast::Statement::CreateSchema {
            schema_name,
            if_not_exists,
            with: None,
            options: None,
            default_collate_spec: None,
            clone: None,
        };
        Ok(match elements.is_empty() {
            true => define(schema),
            false => define_extra(ExtraStatement::CreateSchema {
                schema: Box::new(schema),
                elements,
            }),
        })
    }

    /// The texts of the definitions within CREATE SCHEMA. One may use those of an earlier kind, wherever they stand.
    fn schema_elements(&mut self) -> Result<Vec<String>> {
        const KINDS: [K; 6] = [
            K::Sequence,
            K::Table,
            K::View,
            K::Index,
            K::Trigger,
            K::Grant,
        ];
        const BEFORE_KIND: [K; 7] = [
            K::Create,
            K::Or,
            K::Replace,
            K::Unique,
            K::Unlogged,
            K::Recursive,
            K::Constraint,
        ];
        let mut elements = Vec::new();
        while self.at_any(&[K::Create, K::Grant]) {
            let first = self.peek();
            while self.eat_any(&BEFORE_KIND).is_some() {}
            let Some(kind) = KINDS.iter().position(|kind| self.at(*kind)) else {
                return Err(self.unexpected());
            };
            self.back_to(first.start());
            self.statement()?;
            elements.push((kind, self.text_from(first).to_string()));
        }
        elements.sort_by_key(|(kind, _)| *kind);
        Ok(elements.into_iter().map(|(_, text)| text).collect())
    }

    /// Without a handler it means the extension of that name, as in PostgreSQL. Old dumps have it.
    fn create_language(&mut self, or_replace: bool) -> Result<Statement> {
        self.eat(K::Trusted);
        self.eat(K::Procedural);
        self.expect(K::Language)?;
        let name = self.column_id()?;
        if self.at(K::Handler) {
            return Err(Error::unsupported("CREATE LANGUAGE with a handler"));
        }
        Ok(define(ast::Statement::CreateExtension(CreateExtension {
            name,
            if_not_exists: or_replace,
            cascade: false,
            schema: None,
            version: None,
        })))
    }

    fn create_extension(&mut self) -> Result<Statement> {
        let if_not_exists = self.if_not_exists();
        let mut create = CreateExtension {
            name: self.column_id()?,
            if_not_exists,
            cascade: false,
            schema: None,
            version: None,
        };
        self.eat(K::With);
        loop {
            if self.eat(K::Schema) {
                create.schema = Some(self.column_id()?);
            } else if self.eat(K::Version) {
                create.version = Some(match self.at_string() {
                    true => ast::Ident::with_quote('\'', self.string()?),
                    false => self.free_word()?,
                });
            } else if self.eat(K::Cascade) {
                create.cascade = true;
            } else {
                return Ok(define(ast::Statement::CreateExtension(create)));
            }
        }
    }

    /// After COMMENT.
    pub fn comment(&mut self) -> Result<Statement> {
        self.expect(K::On)?;
        if self.eat(K::Collation) {
            return self.comment_on_collation();
        }
        if self.eat(K::Publication) {
            return self.comment_on_publication();
        }
        if self.eat(K::Policy) {
            return self.comment_on_policy();
        }
        if self.eat(K::Constraint) {
            let constraint = self.column_id()?;
            self.expect(K::On)?;
            if self.at(K::Domain) && !self.is(1, K::Is) && !self.is(1, Symbol::Dot) {
                return self.comment_on_domain_constraint(constraint);
            }
            let table = self.any_name()?;
            return Ok(define_extra(ExtraStatement::CommentOnConstraint {
                constraint,
                table,
                comment: self.comment_text()?,
            }));
        }
        let kind = match self.peek().kind {
            TokenKind::Keyword(K::Table) => CommentObject::Table,
            TokenKind::Keyword(K::Column) => CommentObject::Column,
            TokenKind::Keyword(K::View) => CommentObject::View,
            TokenKind::Keyword(K::Materialized) if self.is(1, K::View) => {
                self.next();
                CommentObject::MaterializedView
            }
            TokenKind::Keyword(K::Index) => CommentObject::Index,
            TokenKind::Keyword(K::Sequence) => CommentObject::Sequence,
            TokenKind::Keyword(K::Schema) => CommentObject::Schema,
            TokenKind::Keyword(K::Database) => CommentObject::Database,
            TokenKind::Keyword(K::Role) => CommentObject::Role,
            TokenKind::Keyword(K::Extension) => CommentObject::Extension,
            TokenKind::Keyword(K::Type) => CommentObject::Type,
            TokenKind::Keyword(K::Domain) => CommentObject::Domain,
            _ => return Err(foreign::refuse(self, foreign::COMMENT)),
        };
        self.next();
        let name = self.any_name()?;
        if kind == CommentObject::Type && self.at(Symbol::LeftBracket) {
            return Err(Error::unsupported("COMMENT ON an array type"));
        }
        let comment = self.comment_text()?;
        Ok(define_extra(ExtraStatement::Comment {
            kind,
            name,
            comment,
        }))
    }

    fn comment_text(&mut self) -> Result<Option<String>> {
        self.expect(K::Is)?;
        match self.eat(K::Null) {
            true => Ok(None),
            false => self.string().map(Some),
        }
    }

    /// After TRUNCATE.
    pub fn truncate(&mut self) -> Result<Statement> {
        let table = self.eat(K::Table);
        let table_names = self.list(|p| {
            Ok(ast::TruncateTableTarget {
                name: p.relation()?,
                only: false,
                has_asterisk: false,
            })
        })?;
        let identity = if self.eat_all(&[K::Restart, K::Identity]) {
            Some(ast::TruncateIdentityOption::Restart)
        } else if self.eat_all(&[K::Continue, K::Identity]) {
            Some(ast::TruncateIdentityOption::Continue)
        } else {
            None
        };
        let cascade = match self.eat_any(&[K::Cascade, K::Restrict]) {
            Some(K::Cascade) => Some(ast::CascadeOption::Cascade),
            Some(_) => Some(ast::CascadeOption::Restrict),
            None => None,
        };
        Ok(define(ast::Statement::Truncate(ast::Truncate {
            table_names,
            partitions: None,
            table,
            if_exists: false,
            identity,
            cascade,
            on_cluster: None,
        })))
    }

    /// `CASCADE` or `RESTRICT`, if either is there.
    fn drop_behavior(&mut self) -> Option<ast::DropBehavior> {
        self.eat_any(&[K::Cascade, K::Restrict])
            .map(|word| match word {
                K::Cascade => ast::DropBehavior::Cascade,
                _ => ast::DropBehavior::Restrict,
            })
    }

    /// The only place there is.
    fn tablespace(&mut self) -> Result<()> {
        if !self.eat(K::Tablespace) {
            return Ok(());
        }
        match self.column_id()?.value.as_str() {
            "pg_default" => Ok(()),
            _ => Err(Error::unsupported("TABLESPACE")),
        }
    }

    fn at_element_end(&self) -> bool {
        self.at_end()
            || matches!(
                self.peek().kind,
                TokenKind::Symbol(Symbol::Comma | Symbol::RightParen | Symbol::Semicolon)
            )
    }
}
