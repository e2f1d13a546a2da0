//! Constraints of tables.

use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{
    CheckConstraint, ConstraintUsingIndex, Expr, Ident, IndexColumn, KeyOrIndexDisplay,
    OrderByExpr, OrderByOptions, PrimaryKeyConstraint, TableConstraint, UniqueConstraint,
};
use types::{Error, Result};

const BEGIN: &[K] = &[
    K::Constraint,
    K::Check,
    K::Unique,
    K::Primary,
    K::Foreign,
    K::Exclude,
];

impl Parser<'_> {
    pub(super) fn at_table_constraint(&self) -> bool {
        // EXCLUDE may also be a column.
        self.at_any(BEGIN)
            && (!self.at(K::Exclude) || self.is(1, K::Using) || self.is(1, Symbol::LeftParen))
    }

    /// A constraint, and whether it says NOT VALID.
    pub(super) fn table_constraint(&mut self) -> Result<(TableConstraint, bool)> {
        let start = self.peek();
        let name = match self.eat(K::Constraint) {
            true => Some(self.column_id()?),
            false => None,
        };
        let mut constraint = if self.eat(K::Check) {
            self.expect(Symbol::LeftParen)?;
            let expr = Box::new(self.expression()?);
            self.expect(Symbol::RightParen)?;
            self.no_inherit()?;
            TableConstraint::Check(CheckConstraint {
                name,
                expr,
                enforced: self.enforced(),
            })
        } else if self.eat_all(&[K::Foreign, K::Key]) {
            let columns = self.columns()?;
            self.expect(K::References)?;
            let mut key = self.foreign_key(columns)?;
            key.name = name;
            TableConstraint::ForeignKey(key)
        } else if self.eat(K::Unique) {
            if let Some(using) = self.using_index(&name)? {
                TableConstraint::UniqueUsingIndex(using)
            } else {
                let nulls_distinct = self.nulls_distinct()?;
                let columns = self.key_columns()?;
                self.constraint_storage()?;
                TableConstraint::Unique(UniqueConstraint {
                    name,
                    index_name: None,
                    index_type_display: KeyOrIndexDisplay::None,
                    index_type: None,
                    columns,
                    index_options: Vec::new(),
                    characteristics: self.characteristics()?,
                    nulls_distinct,
                })
            }
        } else if self.eat_all(&[K::Primary, K::Key]) {
            if let Some(using) = self.using_index(&name)? {
                TableConstraint::PrimaryKeyUsingIndex(using)
            } else {
                let columns = self.key_columns()?;
                self.constraint_storage()?;
                TableConstraint::PrimaryKey(PrimaryKeyConstraint {
                    name,
                    index_name: None,
                    index_type: None,
                    columns,
                    index_options: Vec::new(),
                    characteristics: self.characteristics()?,
                })
            }
        } else if self.at(K::Exclude) {
            self.exclusion(start)?
        } else if self.at_all(&[K::Not, K::Null]) {
            return Err(Error::unsupported("NOT NULL as a constraint of the table"));
        } else {
            return Err(self.unexpected());
        };
        let not_valid = self.eat_all(&[K::Not, K::Valid]);
        if not_valid {
            self.no_inherit()?;
            // The rest may follow too.
            if let TableConstraint::ForeignKey(key) = &mut constraint
                && key.characteristics.is_none()
            {
                key.characteristics = self.characteristics()?;
            }
        }
        Ok((constraint, not_valid))
    }

    fn using_index(&mut self, name: &Option<Ident>) -> Result<Option<ConstraintUsingIndex>> {
        if !self.eat_all(&[K::Using, K::Index]) {
            return Ok(None);
        }
        Ok(Some(ConstraintUsingIndex {
            name: name.clone(),
            index_name: self.column_id()?,
            characteristics: self.characteristics()?,
        }))
    }

    fn key_columns(&mut self) -> Result<Vec<IndexColumn>> {
        let columns = self.in_parens(|p| {
            let name = p.column_id()?;
            match p.at_all(&[K::Without, K::Overlaps]) {
                true => {
                    Err(Error::unsupported("WITHOUT OVERLAPS").hint("Use an EXCLUDE constraint."))
                }
                false => Ok(name),
            }
        })?;
        if self.at(K::Include) {
            return Err(Error::unsupported("INCLUDE in a constraint"));
        }
        let columns = columns.into_iter().map(|name| IndexColumn {
            column: OrderByExpr {
                expr: Expr::Identifier(name),
                options: OrderByOptions {
                    asc: None,
                    nulls_first: None,
                },
                with_fill: None,
            },
            operator_class: None,
        });
        Ok(columns.collect())
    }
}
