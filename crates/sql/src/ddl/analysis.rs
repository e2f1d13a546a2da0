//! What DDL asks of the query analyser: the type, volatility and value of the expressions that
//! descriptors keep as text, and the columns of a view's query.

use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Table};
use crate::context::StatementContext;
use crate::functions::Volatility;
use crate::query::domains::DomainRules;
use crate::response::ResultColumn;
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Result, SqlType};

/// An expression over the columns of one table, ready to be evaluated on its rows.
pub trait RowExpression: Send + Sync {
    /// Whether it is to be evaluated within [`crate::waiting::settled`].
    fn waits(&self) -> bool {
        false
    }

    /// The positions of the columns that it reads, perhaps repeated.
    fn collect_columns(&self, out: &mut Vec<usize>);

    /// `row` has a place for every column of the table, and values in those that it reads.
    fn evaluate(&self, row: &[Datum], ctx: &StatementContext) -> Result<Datum>;
}

pub struct Analysed {
    pub sql_type: SqlType,
    pub volatility: Volatility,
    pub expression: Box<dyn RowExpression>,
}

/// The analyser as DDL sees it.
pub trait Analyser: Send + Sync {
    /// For routines and triggers, whose statements have variables.
    fn planner_for<'a>(&'a self, _catalog: &'a Arc<Catalog>) -> Result<crate::query::Planner<'a>> {
        Err(types::Error::internal("this analyser has no planner"))
    }

    /// Analyses `expr` over the columns of `table` (none: a constant expression), cast to `target`
    /// as an assignment would.
    fn expression(
        &self,
        catalog: &Arc<Catalog>,
        table: Option<&Arc<Table>>,
        expr: &ast::Expr,
        target: Option<&SqlType>,
    ) -> Result<Analysed>;

    /// The same for a text of the catalog's, whose calls are bound: no search path hides its built-in functions and operators.
    fn kept_expression(
        &self,
        catalog: &Arc<Catalog>,
        table: Option<&Arc<Table>>,
        text: &str,
        target: Option<&SqlType>,
    ) -> Result<Analysed> {
        self.expression(catalog, table, &super::parse_expression(text)?, target)
    }

    /// The same for a key or the predicate of an index, whose casts follow no settings.
    fn index_expression(
        &self,
        catalog: &Arc<Catalog>,
        table: &Arc<Table>,
        text: &str,
        target: Option<&SqlType>,
    ) -> Result<Analysed> {
        self.kept_expression(catalog, Some(table), text, target)
    }

    /// For each reference to a column in a query's plan, its place in the input; `None` for one of an outer query. Texts that
    /// differ in nothing but names mean the same if these are the same.
    fn column_places(
        &self,
        _catalog: &Arc<Catalog>,
        _query: &ast::Query,
    ) -> Result<Vec<Option<usize>>> {
        Ok(Vec::new())
    }

    /// What the domains in a column's type ask of its values.
    fn domain_rules(&self, catalog: &Arc<Catalog>, column: &Column) -> Result<Option<DomainRules>>;

    /// The result columns of a query.
    fn query(&self, catalog: &Arc<Catalog>, query: &ast::Query) -> Result<Vec<ResultColumn>>;

    /// The columns that a query uses of the relations that it names, each once; and the rows that it opens.
    fn columns_of_query(
        &self,
        _catalog: &Arc<Catalog>,
        _query: &ast::Query,
    ) -> Result<(
        Vec<crate::query::permission::ColumnId>,
        crate::query::later::OpenedRows,
    )> {
        Ok(Default::default())
    }

    /// The columns of all relations that a policy's condition uses. `is_stored`: it is from the catalog.
    fn columns_read(
        &self,
        _catalog: &Arc<Catalog>,
        _table: &Table,
        _condition: &ast::Expr,
        _is_stored: bool,
    ) -> Result<Vec<crate::query::permission::ColumnId>> {
        Err(types::Error::unsupported("a policy in this place"))
    }
}
