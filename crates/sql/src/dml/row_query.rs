//! Values of one row that take a query: subqueries in RETURNING, in ON CONFLICT DO UPDATE, and in `SET (a, b) = …`.
//!
//! The query has the row as a relation of parameters, numbered after the statement's own, and runs
//! once for each row at the statement's snapshot.

use super::adopt;
use super::insert::Rows;
use super::returning::select;
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::query::planner::{AnalyzedQuery, Planner};
use crate::query::{HIDDEN, Runtime};
use sqlparser::ast;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// The query beside the row's relations.
pub(crate) const VALUES: &str = "\u{1}values";

pub struct RowQuery {
    pub query: AnalyzedQuery,
    /// How many parameters of the statement's own it may use.
    own: usize,
    /// Positions of the values that are parameters, in order.
    places: Vec<usize>,
}

impl RowQuery {
    /// `items` over tables under their aliases; at run time their rows are one after the other, each
    /// by position.
    pub fn plan(
        planner: &Planner<'_>,
        items: Vec<ast::SelectItem>,
        tables: &[(&str, &Table)],
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<RowQuery> {
        let own = items.iter().map(highest_parameter).max().unwrap_or(0);
        RowQuery::over(planner, items, own, tables, None, declared)
    }

    /// The columns of a query that may name the tables' columns; it must give one row at most.
    pub fn beside(
        planner: &Planner<'_>,
        query: &ast::Query,
        columns: usize,
        tables: &[(&str, &Table)],
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<RowQuery> {
        let names: Vec<String> = (1..=columns).map(|n| format!("c{n}")).collect();
        let item = |name: &String| {
            let path = vec![ast::Ident::with_quote('"', VALUES), ast::Ident::new(name)];
            ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(path))
        };
        let items = names.iter().map(item).collect();
        let names = names.join(", ");
        let join = format!(" LEFT JOIN LATERAL (SELECT) AS \"{VALUES}\" ({names}) ON true");
        let own = highest_parameter(query);
        RowQuery::over(planner, items, own, tables, Some((&join, query)), declared)
    }

    /// `beside`: the text of a join, and the query that takes the place of its empty one.
    fn over(
        planner: &Planner<'_>,
        items: Vec<ast::SelectItem>,
        own: usize,
        tables: &[(&str, &Table)],
        beside: Option<(&str, &ast::Query)>,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<RowQuery> {
        let own = own.max(declared.len());
        let mut types = declared.clone();
        types.resize(own, None);
        let mut places = Vec::new();
        let mut relations = Vec::new();
        let mut offset = 0;
        for (alias, table) in tables {
            let mut columns = Vec::new();
            for (position, column) in table.live_columns() {
                places.push(offset + position);
                types.push(Some(column.sql_type.clone()));
                let name = match table.hides(position) {
                    true => format!("\"{HIDDEN}{}\"", column.name),
                    false => quote_ident(&column.name),
                };
                let cast = declaring_cast(&column.sql_type);
                columns.push(format!("${}{cast} AS {name}", types.len()));
            }
            let columns = columns.join(", ");
            relations.push(format!("(SELECT {columns}) AS {}", quote_ident(alias)));
            offset += table.columns.len();
        }
        let (join, inner) = beside.unzip();
        let join = join.unwrap_or_default();
        let text = format!("SELECT 1 FROM {}{join}", relations.join(", "));
        let mut from = syntax::query(&text)?;
        if let Some(inner) = inner {
            put_last(&mut from, inner);
        }
        let ast::SetExpr::Select(relations) = *from.body else {
            return Err(Error::internal("a SELECT that is none"));
        };
        let query = planner.query(&select(items, relations.from, None)?, &types)?;
        adopt(declared, &query.used_types[..own]);
        Ok(RowQuery { query, own, places })
    }

    /// The values for a row.
    pub async fn run(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<Row> {
        let mut all = params[..self.own.min(params.len())].to_vec();
        all.resize(self.own, Datum::Null);
        for place in &self.places {
            all.push(row.get(*place).cloned().unwrap_or(Datum::Null));
        }
        let set = runtime.execute(&self.query, &all, ctx.clone()).await?;
        let mut rows = Rows::new(set.rows, &self.query);
        let found = rows.next().await?;
        if rows.next().await?.is_some() {
            return Err(Error::new(
                SqlState::CARDINALITY_VIOLATION,
                "more than one row returned by a subquery used as an expression",
            ));
        }
        found.ok_or_else(|| Error::internal("a row's query gave no row"))
    }
}

/// A parameter shows its modifier only through a cast. The name of a packed type may lack its schema or collation.
fn declaring_cast(sql_type: &SqlType) -> String {
    match sql_type.typmod() < 0 || matches!(sql_type.without_array(), SqlType::Packed(_)) {
        true => String::new(),
        false => format!("::{}", sql_type.name()),
    }
}

/// Makes `inner` the subquery that FROM ends with.
pub(super) fn put_last(query: &mut ast::Query, inner: &ast::Query) {
    if let ast::SetExpr::Select(select) = &mut *query.body
        && let Some(item) = select.from.last_mut()
        && let ast::TableFactor::Derived { subquery, .. } =
            (item.joins.last_mut()).map_or(&mut item.relation, |join| &mut join.relation)
    {
        **subquery = inner.clone();
    }
}

/// The highest `$n` of a piece of syntax; 0 if it has none.
pub fn highest_parameter(item: &impl ast::Visit) -> usize {
    let mut highest = 0;
    let _ = syntax::walk::expressions(item, |expr| {
        if let ast::Expr::Value(value) = expr
            && let ast::Value::Placeholder(name) = &value.value
            && let Some(number) = name.strip_prefix('$').and_then(|n| n.parse().ok())
        {
            highest = highest.max(number);
        }
        std::ops::ControlFlow::<()>::Continue(())
    });
    highest
}
