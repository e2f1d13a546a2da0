//! CREATE TABLE, also from a query.

use super::define;
use crate::change::marked;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use sqlparser::ast::{self, ColumnDef, CreateTable, DataType, OnCommit, SetExpr};
use types::{Error, Result};

impl Parser<'_> {
    /// After CREATE … TABLE.
    pub(super) fn create_table(&mut self, temporary: bool, unlogged: bool) -> Result<Statement> {
        let if_not_exists = self.if_not_exists();
        let mut table = CreateTableBuilder::new(self.qualified_name()?)
            .temporary(temporary)
            .transient(unlogged)
            .if_not_exists(if_not_exists)
            .build();
        let (mut of, is_typed) = (None, self.eat(K::Of));
        if is_typed {
            // The tree has no place of its own for the type.
            table.clone = Some(self.any_name()?);
            self.partition_elements(&mut table)?;
        } else if self.eat_all(&[K::Partition, K::Of]) {
            let parent = self.qualified_name()?;
            self.partition_elements(&mut table)?;
            of = Some((parent, self.partition_bound()?));
        }
        let (only_names, has_columns) = (
            self.only_names(),
            is_typed || of.is_some() || self.at(Symbol::LeftParen),
        );
        if !is_typed && of.is_none() && has_columns {
            match only_names {
                true => {
                    let names = self.columns()?;
                    table.columns = names.into_iter().map(nameless_type).collect();
                }
                false => self.elements(&mut table)?,
            }
        } else if !has_columns
            && !self.at_any(&[K::As, K::With, K::Without, K::On, K::Using, K::Tablespace])
        {
            return Err(self.unexpected());
        }
        if !is_typed && self.eat(K::Inherits) {
            table.inherits = Some(self.in_parens(Self::qualified_name)?);
        }
        let by = self.partition_by()?;
        self.access_method()?;
        table.table_options = self.with_options()?;
        if self.at(K::Without) && self.is_word(1, "oids") {
            self.next();
            self.next();
        }
        if self.eat_all(&[K::On, K::Commit]) {
            table.on_commit = Some(if self.eat(K::Drop) {
                OnCommit::Drop
            } else if self.eat_all(&[K::Delete, K::Rows]) {
                OnCommit::DeleteRows
            } else {
                self.expect_all(&[K::Preserve, K::Rows])?;
                OnCommit::PreserveRows
            });
        }
        self.tablespace()?;
        if (only_names || !has_columns) && by.is_none() && self.eat(K::As) {
            return self.rows_of_table(table);
        }
        if only_names || !has_columns {
            return Err(self.unexpected());
        }
        if by.is_some() || of.is_some() {
            let table = Box::new(table);
            return Ok(super::define_extra(
                super::ExtraStatement::CreatePartitioned { table, by, of },
            ));
        }
        Ok(define(ast::Statement::CreateTable(table)))
    }

    /// `(a, b)`: the columns of a table that is made of a query have no types.
    fn only_names(&self) -> bool {
        let mut at = 1;
        if !self.at(Symbol::LeftParen) {
            return false;
        }
        while self.is_name(at, crate::names::COLUMNS) {
            if self.is(at + 1, Symbol::RightParen) {
                return true;
            }
            if !self.is(at + 1, Symbol::Comma) {
                return false;
            }
            at += 2;
        }
        false
    }

    pub(super) fn access_method(&mut self) -> Result<()> {
        if !self.eat(K::Using) {
            return Ok(());
        }
        match self.column_id()?.value.as_str() {
            "heap" => Ok(()),
            other => Err(Error::unsupported(format!("table access method {other}"))),
        }
    }

    /// `false` after WITH NO DATA.
    pub(super) fn with_data(&mut self) -> Result<bool> {
        if !self.eat(K::With) {
            return Ok(true);
        }
        let with_data = !self.eat(K::No);
        self.expect(K::Data)?;
        Ok(with_data)
    }

    fn rows_of_table(&mut self, table: CreateTable) -> Result<Statement> {
        if self.eat(K::Execute) {
            let (name, arguments) = self.executed()?;
            return Ok(Statement::CreateTableAsExecute {
                table: Box::new(table),
                name,
                arguments,
                with_data: self.with_data()?,
            });
        }
        if !self.at_query_or_paren() {
            return Err(self.unexpected());
        }
        let query = self.query()?;
        let with_data = self.with_data()?;
        Ok(Statement::CreateTableAs {
            table: Box::new(table),
            query,
            with_data,
        })
    }

    pub(super) fn elements(&mut self, table: &mut CreateTable) -> Result<()> {
        self.expect(Symbol::LeftParen)?;
        if self.eat(Symbol::RightParen) {
            return Ok(());
        }
        loop {
            if self.at(K::Like) {
                table.columns.push(self.like()?);
            } else if self.at_table_constraint() {
                let (constraint, _) = self.table_constraint()?;
                table.constraints.push(constraint);
            } else {
                table.columns.push(self.column_definition()?);
            }
            if !self.eat(Symbol::Comma) {
                break;
            }
        }
        self.expect(Symbol::RightParen).map(drop)
    }

    /// `LIKE t INCLUDING …` stands among the columns as one that is called like the clause.
    fn like(&mut self) -> Result<ColumnDef> {
        let start = self.peek();
        self.like_clause()?;
        Ok(nameless_type(marked(self.text_from(start))))
    }

    fn like_clause(&mut self) -> Result<LikeClause> {
        self.expect(K::Like)?;
        let source = self.qualified_name()?;
        let mut parts = Vec::new();
        while let Some(word) = self.eat_any(&[K::Including, K::Excluding]) {
            let Some(part) = self.eat_any(PARTS) else {
                return Err(self.unexpected());
            };
            let name = format!("{part:?}").to_ascii_lowercase();
            parts.push((name, word == K::Including));
        }
        Ok(LikeClause { source, parts })
    }
}

/// What `LIKE t INCLUDING …` can bring along.
const PARTS: &[K] = &[
    K::All,
    K::Comments,
    K::Compression,
    K::Constraints,
    K::Defaults,
    K::Generated,
    K::Identity,
    K::Indexes,
    K::Statistics,
    K::Storage,
];

/// `LIKE source INCLUDING …` of a CREATE TABLE.
#[derive(Clone, Debug, PartialEq)]
pub struct LikeClause {
    pub source: ast::ObjectName,
    /// In the order said: a part such as `indexes` or `all`, and whether it is included.
    pub parts: Vec<(String, bool)>,
}

impl LikeClause {
    /// Reads the clause that a column is called by.
    pub fn parse(text: &str) -> Result<LikeClause> {
        let mut parser = Parser::new(text)?;
        let clause = parser.like_clause()?;
        parser.expect_end()?;
        Ok(clause)
    }
}

/// A column of which only the name counts.
fn nameless_type(name: ast::Ident) -> ColumnDef {
    ColumnDef {
        name,
        data_type: DataType::Int(None),
        options: Vec::new(),
    }
}

/// `SELECT … INTO t FROM …` is a CREATE TABLE AS.
pub(crate) fn select_into(mut query: Box<ast::Query>) -> Statement {
    let Some(into) = first_select(&mut query.body).and_then(|select| select.into.take()) else {
        return Statement::of_query(query);
    };
    let table = CreateTableBuilder::new(into.name)
        .temporary(into.temporary)
        .transient(into.unlogged)
        .build();
    Statement::CreateTableAs {
        table: Box::new(table),
        query,
        with_data: true,
    }
}

/// The SELECT that a query begins with, which is the only one that may have INTO.
fn first_select(body: &mut SetExpr) -> Option<&mut ast::Select> {
    match body {
        SetExpr::Select(select) => Some(select),
        SetExpr::SetOperation { left, .. } => first_select(left),
        SetExpr::Query(query) => first_select(&mut query.body),
        _ => None,
    }
}
