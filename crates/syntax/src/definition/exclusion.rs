//! EXCLUDE constraints, and keys WITHOUT OVERLAPS, which mean such a constraint.
//!
//! `sqlparser`'s tree has none. One stands there as an index of the table that is called like the whole clause.

use super::constraint::key_column;
use crate::change::{MARK, marked};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, Token};
use crate::parser::Parser;
use sqlparser::ast::{
    ConstraintCharacteristics, CreateIndex, Ident, IndexColumn, IndexConstraint, IndexType,
    NullsDistinctOption, ObjectName, TableConstraint,
};
use types::{Error, Result};

/// `[CONSTRAINT name] EXCLUDE USING method (element WITH operator, …) …`
#[derive(Clone, Debug, PartialEq)]
pub struct ExclusionClause {
    pub name: Option<Ident>,
    /// The index that serves it, without names.
    pub index: CreateIndex,
    /// One for each column of the index.
    pub operators: Vec<String>,
    pub characteristics: Option<ConstraintCharacteristics>,
    /// It was written as a key WITHOUT OVERLAPS.
    pub is_key: bool,
    pub is_primary: bool,
}

impl ExclusionClause {
    /// The clause that a constraint stands for; `None` if it is another kind of constraint.
    pub fn of(constraint: &TableConstraint) -> Result<Option<ExclusionClause>> {
        let TableConstraint::Index(IndexConstraint {
            name: Some(name), ..
        }) = constraint
        else {
            return Ok(None);
        };
        let Some(text) = name.value.strip_prefix(MARK) else {
            return Ok(None);
        };
        let mut parser = Parser::new(text)?;
        let name = match parser.eat(K::Constraint) {
            true => Some(parser.column_id()?),
            false => None,
        };
        parser.exclusion_clause(name).map(Some)
    }
}

impl Parser<'_> {
    /// Whether a PRIMARY KEY or UNIQUE comes next whose last column is WITHOUT OVERLAPS.
    pub(super) fn at_temporal_key(&self) -> bool {
        // The longest beginning is UNIQUE NULLS NOT DISTINCT.
        let list = (1..=4).find(|at| self.is(*at, Symbol::LeftParen));
        let Some(mut at) = list.filter(|_| self.at_any(&[K::Primary, K::Unique])) else {
            return false;
        };
        while self.is(at + 2, Symbol::Comma) {
            at += 2;
        }
        self.is(at + 2, K::Without)
    }

    /// At EXCLUDE or such a key. The constraint has begun at `start`.
    pub(super) fn exclusion(&mut self, start: Token) -> Result<TableConstraint> {
        self.exclusion_clause(None)?;
        Ok(TableConstraint::Index(IndexConstraint {
            display_as_key: false,
            name: Some(marked(self.text_from(start))),
            index_type: None,
            columns: Vec::new(),
            index_options: Vec::new(),
        }))
    }

    fn temporal_elements(&mut self) -> Result<Vec<(IndexColumn, String)>> {
        self.expect(Symbol::LeftParen)?;
        let names = self.list(Self::column_id)?;
        self.expect_all(&[K::Without, K::Overlaps])?;
        self.expect(Symbol::RightParen)?;
        let operators = std::iter::repeat_n("=", names.len() - 1).chain(["&&"]);
        Ok(names
            .into_iter()
            .map(key_column)
            .zip(operators.map(String::from))
            .collect())
    }

    fn exclusion_element(&mut self) -> Result<(IndexColumn, String)> {
        let column = self.index_element()?;
        self.expect(K::With)?;
        let operator = match self.eat(K::Operator) {
            true => self.operator_name()?.pop().unwrap_or_default(),
            false => self.operator()?,
        };
        Ok((column, operator.replace("!=", "<>")))
    }

    fn exclusion_clause(&mut self, name: Option<Ident>) -> Result<ExclusionClause> {
        let is_key = !self.eat(K::Exclude);
        let is_primary = is_key && self.eat_all(&[K::Primary, K::Key]);
        if is_key && !is_primary {
            self.expect(K::Unique)?;
            if self.nulls_distinct()? == NullsDistinctOption::NotDistinct {
                return Err(Error::unsupported(
                    "NULLS NOT DISTINCT with WITHOUT OVERLAPS",
                ));
            }
        }
        let (using, elements) = match is_key {
            true => (Some(IndexType::GiST), self.temporal_elements()?),
            false => (
                self.index_method()?,
                self.in_parens(Self::exclusion_element)?,
            ),
        };
        let (columns, operators) = elements.into_iter().unzip();
        let include = match self.eat(K::Include) {
            true => self.columns()?,
            false => Vec::new(),
        };
        let with = self.index_options()?;
        self.constraint_storage()?;
        let mut predicate = None;
        if !is_key && self.eat(K::Where) {
            self.expect(Symbol::LeftParen)?;
            predicate = Some(self.expression()?);
            self.expect(Symbol::RightParen)?;
        }
        Ok(ExclusionClause {
            name,
            index: CreateIndex {
                name: None,
                table_name: ObjectName(Vec::new()),
                using,
                columns,
                unique: false,
                concurrently: false,
                if_not_exists: false,
                include,
                nulls_distinct: None,
                with,
                predicate,
                index_options: Vec::new(),
                alter_options: Vec::new(),
            },
            operators,
            characteristics: self.deferral()?,
            is_key,
            is_primary,
        })
    }
}
