//! CREATE TYPE and ALTER TYPE: enum, composite and range types.

use super::AttributeChange;
use super::{ExtraStatement, TypeChange, define, define_extra};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{self, Ident, UserDefinedTypeRepresentation};
use types::enumeration::LabelPlace;
use types::{Error, Result};

impl Parser<'_> {
    /// After CREATE TYPE.
    pub(super) fn create_type(&mut self) -> Result<Statement> {
        let name = self.any_name()?;
        if !self.eat(K::As) {
            return Err(Error::unsupported("CREATE TYPE of a base type"));
        }
        if self.eat(K::Range) {
            let options = self.lesser_options()?;
            self.leave_out("the multirange type", super::unkept::Unkept::Multirange);
            return Ok(define_extra(ExtraStatement::CreateRange { name, options }));
        }
        if self.eat(Symbol::LeftParen) {
            let attributes = match self.at(Symbol::RightParen) {
                true => Vec::new(),
                false => self.list(Self::attribute)?,
            };
            self.expect(Symbol::RightParen)?;
            return Ok(define_extra(ExtraStatement::CreateComposite {
                name,
                attributes,
            }));
        }
        self.expect(K::Enum)?;
        let mut labels = Vec::new();
        self.expect(Symbol::LeftParen)?;
        if !self.at(Symbol::RightParen) {
            labels = self.list(|p| Ok(Ident::with_quote('\'', p.string()?)))?;
        }
        self.expect(Symbol::RightParen)?;
        Ok(define(ast::Statement::CreateType {
            name,
            representation: Some(UserDefinedTypeRepresentation::Enum { labels }),
        }))
    }

    /// After ALTER TYPE.
    pub(super) fn alter_type(&mut self) -> Result<Statement> {
        let name = self.any_name()?;
        let change = if self.eat_all(&[K::Add, K::Value]) {
            let if_not_exists = self.if_not_exists();
            let label = self.string()?;
            let place = if self.eat(K::Before) {
                LabelPlace::Before(self.string()?)
            } else if self.eat(K::After) {
                LabelPlace::After(self.string()?)
            } else {
                LabelPlace::Last
            };
            TypeChange::AddLabel {
                label,
                place,
                if_not_exists,
            }
        } else if self.eat_all(&[K::Rename, K::Value]) {
            let old = self.string()?;
            self.expect(K::To)?;
            TypeChange::RenameLabel {
                old,
                new: self.string()?,
            }
        } else if self.is(1, K::Attribute) {
            TypeChange::Attributes(self.list(Self::attribute_change)?)
        } else {
            self.change_of_any_type()?
        };
        Ok(define_extra(ExtraStatement::AlterType { name, change }))
    }

    pub(super) fn change_of_any_type(&mut self) -> Result<TypeChange> {
        if self.eat_all(&[K::Rename, K::To]) {
            Ok(TypeChange::Rename(self.column_id()?))
        } else if self.eat_all(&[K::Set, K::Schema]) {
            Ok(TypeChange::SetSchema(self.column_id()?))
        } else if self.eat_all(&[K::Owner, K::To]) {
            Ok(TypeChange::SetOwner(self.role()?))
        } else if self.at_any(&[K::Set, K::Drop]) {
            Err(Error::unsupported("this form of ALTER TYPE"))
        } else {
            Err(self.unexpected())
        }
    }

    fn attribute(&mut self) -> Result<ast::ColumnDef> {
        let name = self.column_id()?;
        self.attribute_named(name)
    }

    fn attribute_named(&mut self, name: Ident) -> Result<ast::ColumnDef> {
        let data_type = self.data_type()?;
        let mut options = Vec::new();
        if let Some(collation) = self.declared_collation()? {
            let option = ast::ColumnOption::Collation(collation);
            options.push(ast::ColumnOptionDef { name: None, option });
        }
        Ok(ast::ColumnDef {
            name,
            data_type,
            options,
        })
    }

    fn attribute_change(&mut self) -> Result<(AttributeChange, bool)> {
        let change = if self.eat_all(&[K::Add, K::Attribute]) {
            AttributeChange::Add(self.attribute()?)
        } else if self.eat_all(&[K::Drop, K::Attribute]) {
            AttributeChange::Drop {
                if_exists: self.if_exists(),
                name: self.column_id()?,
            }
        } else if self.eat_all(&[K::Rename, K::Attribute]) {
            let old = self.column_id()?;
            self.expect(K::To)?;
            AttributeChange::Rename {
                old,
                new: self.column_id()?,
            }
        } else {
            self.expect_all(&[K::Alter, K::Attribute])?;
            let name = self.column_id()?;
            self.eat_all(&[K::Set, K::Data]);
            self.expect(K::Type)?;
            AttributeChange::SetType(self.attribute_named(name)?)
        };
        Ok((
            change,
            self.drop_behavior() == Some(ast::DropBehavior::Cascade),
        ))
    }
}
