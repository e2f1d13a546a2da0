//! EXCLUDE constraints.
//!
//! `sqlparser`'s tree has none. One stands there as an index of the table that is called like the whole clause.

use crate::change::{MARK, marked};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, Token};
use crate::parser::Parser;
use sqlparser::ast::{
    ConstraintCharacteristics, CreateIndex, Ident, IndexConstraint, ObjectName, TableConstraint,
};
use types::Result;

/// `[CONSTRAINT name] EXCLUDE USING method (element WITH operator, …) …`
#[derive(Clone, Debug, PartialEq)]
pub struct ExclusionClause {
    pub name: Option<Ident>,
    /// The index that serves it, without names.
    pub index: CreateIndex,
    /// One for each column of the index.
    pub operators: Vec<String>,
    pub characteristics: Option<ConstraintCharacteristics>,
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
    /// At EXCLUDE. The constraint has begun at `start`.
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

    fn exclusion_clause(&mut self, name: Option<Ident>) -> Result<ExclusionClause> {
        self.expect(K::Exclude)?;
        let using = self.index_method()?;
        let elements = self.in_parens(|p| {
            let column = p.index_element()?;
            p.expect(K::With)?;
            let operator = match p.eat(K::Operator) {
                true => p.operator_name()?.pop().unwrap_or_default(),
                false => p.operator()?,
            };
            Ok((column, operator.replace("!=", "<>")))
        })?;
        let (columns, operators) = elements.into_iter().unzip();
        let include = match self.eat(K::Include) {
            true => self.columns()?,
            false => Vec::new(),
        };
        let with = self.index_options()?;
        self.constraint_storage()?;
        let mut predicate = None;
        if self.eat(K::Where) {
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
            characteristics: self.characteristics()?,
        })
    }
}
