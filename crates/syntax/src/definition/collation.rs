//! CREATE, ALTER, DROP and COMMENT ON COLLATION.

use super::{ExtraStatement, TypeChange, define_extra};
use crate::change::{MARK, marked};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{DropBehavior, Expr, ObjectName, ObjectNamePart, SqlOption};
use types::Result;

#[derive(Clone, Debug, PartialEq)]
pub enum CollationStatement {
    Create {
        name: ObjectName,
        if_not_exists: bool,
        source: CollationSource,
    },
    /// Without a change, REFRESH VERSION.
    Alter {
        name: ObjectName,
        change: Option<TypeChange>,
    },
    Drop {
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
    },
    Comment {
        name: ObjectName,
        comment: Option<String>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum CollationSource {
    From(ObjectName),
    /// Names and values; one without a value is `true`.
    Options(Vec<(String, String)>),
}

/// `ALTER COLUMN … TYPE` has no place for a collation in `sqlparser`'s tree: it stands around the USING, with a mark before its name.
pub(super) fn around_using(mut collation: ObjectName, using: Option<Expr>) -> Expr {
    collation
        .0
        .insert(0, ObjectNamePart::Identifier(marked("")));
    let expr = Box::new(using.unwrap_or(Expr::Tuple(Vec::new())));
    Expr::Collate { expr, collation }
}

/// The COLLATE and the USING of `ALTER COLUMN … TYPE`, from what stands for both.
pub fn collation_and_using(both: Option<&Expr>) -> (Option<ObjectName>, Option<&Expr>) {
    match both {
        Some(Expr::Collate { expr, collation })
            if collation
                .0
                .first()
                .and_then(|it| it.as_ident())
                .is_some_and(|it| it.value.starts_with(MARK)) =>
        {
            let is_given = **expr != Expr::Tuple(Vec::new());
            (
                Some(ObjectName(collation.0[1..].to_vec())),
                is_given.then_some(&**expr),
            )
        }
        using => (None, using),
    }
}

fn statement(statement: CollationStatement) -> Result<Statement> {
    Ok(define_extra(ExtraStatement::Collation(Box::new(statement))))
}

impl Parser<'_> {
    /// At COLLATION.
    pub(super) fn create_collation(&mut self) -> Result<Statement> {
        self.next();
        let if_not_exists = self.if_not_exists();
        let name = self.any_name()?;
        let source = if self.eat(K::From) {
            CollationSource::From(self.any_name()?)
        } else if self.is(1, K::From) && self.eat(Symbol::LeftParen) {
            self.next();
            self.expect(Symbol::Equal)?;
            let from = self.any_name()?;
            self.expect(Symbol::RightParen)?;
            CollationSource::From(from)
        } else {
            let options = Vec::from_iter(self.storage_options()?.into_iter().map(option));
            for (name, value) in &options {
                match name.as_str() {
                    "lc_ctype" => self.leave_out("LC_CTYPE", super::unkept::Unkept::Locale),
                    "provider" if value.eq_ignore_ascii_case("builtin") => {
                        self.leave_out("the provider builtin", super::unkept::Unkept::Locale)
                    }
                    _ => {}
                }
            }
            CollationSource::Options(options)
        };
        statement(CollationStatement::Create {
            name,
            if_not_exists,
            source,
        })
    }

    /// After ALTER COLLATION.
    pub(super) fn alter_collation(&mut self) -> Result<Statement> {
        let name = self.any_name()?;
        let change = match self.eat_all(&[K::Refresh, K::Version]) {
            true => None,
            false => Some(self.change_of_any_type()?),
        };
        statement(CollationStatement::Alter { name, change })
    }

    /// At COLLATION.
    pub(super) fn drop_collation(&mut self) -> Result<Statement> {
        self.next();
        statement(CollationStatement::Drop {
            if_exists: self.if_exists(),
            names: self.list(Self::any_name)?,
            cascade: self.drop_behavior() == Some(DropBehavior::Cascade),
        })
    }

    /// After COMMENT ON COLLATION.
    pub(super) fn comment_on_collation(&mut self) -> Result<Statement> {
        statement(CollationStatement::Comment {
            name: self.any_name()?,
            comment: self.comment_text()?,
        })
    }
}

fn option(given: SqlOption) -> (String, String) {
    match given {
        SqlOption::KeyValue { key, value } => {
            let value = match value {
                Expr::Identifier(word) => folded(&word),
                Expr::Value(value) => value
                    .value
                    .clone()
                    .into_string()
                    .unwrap_or_else(|| value.to_string()),
                other => other.to_string(),
            };
            (folded(&key), value)
        }
        other => (other.to_string().to_lowercase(), "true".into()),
    }
}
