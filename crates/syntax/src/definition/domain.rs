//! CREATE, ALTER and DROP DOMAIN.

use super::{DomainChange, ExtraStatement, define_extra};
use crate::Statement;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{CheckConstraint, DropBehavior, Ident, TableConstraint};
use types::Result;

impl Parser<'_> {
    /// After CREATE.
    pub(super) fn create_domain(&mut self) -> Result<Statement> {
        self.expect(K::Domain)?;
        let name = self.any_name()?;
        self.eat(K::As);
        let value = self.column_named(Ident::new("value"))?;
        for option in &value.options {
            if let sqlparser::ast::ColumnOption::Collation(name) = &option.option {
                self.leave_out_byte_order(name);
            }
        }
        Ok(define_extra(ExtraStatement::CreateDomain { name, value }))
    }

    /// After DROP.
    pub(super) fn drop_domain(&mut self) -> Result<Statement> {
        self.expect(K::Domain)?;
        Ok(define_extra(ExtraStatement::DropDomain {
            if_exists: self.if_exists(),
            names: self.list(Self::dropped_type)?,
            cascade: self.drop_behavior() == Some(DropBehavior::Cascade),
        }))
    }

    /// A name in DROP TYPE or DROP DOMAIN.
    pub(super) fn dropped_type(&mut self) -> Result<sqlparser::ast::ObjectName> {
        let name = self.any_name()?;
        match self.at(Symbol::LeftBracket) || self.at(K::Array) {
            true => Err(types::Error::unsupported("DROP of an array type")),
            false => Ok(name),
        }
    }

    /// After ALTER DOMAIN.
    pub(super) fn alter_domain(&mut self) -> Result<Statement> {
        let name = self.any_name()?;
        let change = if self.eat_all(&[K::Set, K::Default]) {
            DomainChange::Default(Some(Box::new(self.expression()?)))
        } else if self.eat_all(&[K::Drop, K::Default]) {
            DomainChange::Default(None)
        } else if self.eat_all(&[K::Set, K::Not, K::Null]) {
            DomainChange::NotNull(true)
        } else if self.eat_all(&[K::Drop, K::Not, K::Null]) {
            DomainChange::NotNull(false)
        } else if self.eat(K::Add) {
            self.domain_constraint()?
        } else if self.eat_all(&[K::Drop, K::Constraint]) {
            let (if_exists, name) = (self.if_exists(), self.column_id()?);
            self.drop_behavior();
            DomainChange::DropConstraint { name, if_exists }
        } else if self.eat_all(&[K::Rename, K::Constraint]) {
            let old = self.column_id()?;
            self.expect(K::To)?;
            DomainChange::RenameConstraint {
                old,
                new: self.column_id()?,
            }
        } else if self.eat_all(&[K::Validate, K::Constraint]) {
            DomainChange::ValidateConstraint(self.column_id()?)
        } else {
            DomainChange::Type(self.change_of_any_type()?)
        };
        Ok(define_extra(ExtraStatement::AlterDomain { name, change }))
    }

    fn domain_constraint(&mut self) -> Result<DomainChange> {
        let name = self
            .eat(K::Constraint)
            .then(|| self.column_id())
            .transpose()?;
        if self.eat_all(&[K::Not, K::Null]) {
            self.after_not_null(name.as_ref())?;
            return Ok(DomainChange::NotNull(true));
        }
        self.expect(K::Check)?;
        self.expect(Symbol::LeftParen)?;
        let condition = Box::new(self.expression()?);
        self.expect(Symbol::RightParen)?;
        let check = CheckConstraint {
            name: None,
            expr: condition.clone(),
            enforced: None,
        };
        let mut check = TableConstraint::Check(check);
        let not_valid = self.constraint_attributes(&mut check)?;
        if let TableConstraint::Check(CheckConstraint {
            enforced: Some(enforced),
            ..
        }) = check
        {
            let marked = super::column::enforcement(enforced);
            let message = format!("CHECK constraints cannot be marked {marked}");
            return Err(types::Error::new(
                types::SqlState::FEATURE_NOT_SUPPORTED,
                message,
            ));
        }
        Ok(DomainChange::AddCheck {
            name,
            condition,
            not_valid,
        })
    }

    /// After `COMMENT ON CONSTRAINT name ON`.
    pub(super) fn comment_on_domain_constraint(&mut self, constraint: Ident) -> Result<Statement> {
        self.expect(K::Domain)?;
        let name = self.any_name()?;
        let change = DomainChange::Comment {
            constraint,
            comment: self.comment_text()?,
        };
        Ok(define_extra(ExtraStatement::AlterDomain { name, change }))
    }
}
