//! `UPDATE … SET (a, b) = (SELECT x, y …)` where the query may give other values each time: it runs once for each row.
//!
//! Other queries become one subquery for each column, which DataFusion turns into joins.

use super::insert::assignment_cast;
use super::prepared::Prepared;
use super::row_query::RowQuery;
use super::target_column;
use crate::context::StatementContext;
use crate::direct::convert;
use crate::functions::Volatility;
use crate::query::Runtime;
use crate::query::casts::CastUdf;
use crate::query::planner::Planner;
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Result, Row, SqlType};

pub struct RowValues {
    pub query: RowQuery,
    /// Positions of the columns that take the values.
    pub positions: Vec<usize>,
    casts: Vec<Option<Arc<CastUdf>>>,
    /// The query says nothing of the row, so that one run is enough for all.
    pub once: bool,
}

impl RowValues {
    /// `None` if the assignment is of another kind.
    pub fn plan(
        planner: &Planner<'_>,
        assignment: &ast::Assignment,
        target: &Prepared,
        alias: &str,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<Option<RowValues>> {
        let (ast::AssignmentTarget::Tuple(names), ast::Expr::Subquery(query)) =
            (&assignment.target, &assignment.value)
        else {
            return Ok(None);
        };
        let tried = declared.clone();
        let tables = [(alias, &*target.table)];
        let planned = RowQuery::beside(planner, query, names.len(), &tables, declared);
        // What cannot be planned so, because other tables are named in it, has its errors on the other way.
        let Some(found) = planned
            .ok()
            .filter(|found| found.query.volatility == Volatility::Volatile)
        else {
            *declared = tried;
            return Ok(None);
        };
        let table = &target.table;
        let mut positions = Vec::with_capacity(names.len());
        let mut casts = Vec::with_capacity(names.len());
        for (name, column) in names.iter().zip(found.query.columns.iter()) {
            let position = target_column(table, name)?;
            super::change::refuse_update(table, position)?;
            casts.push(assignment_cast(
                planner,
                &column.sql_type,
                &table.columns[position],
            )?);
            positions.push(position);
        }
        Ok(Some(RowValues {
            once: planner.query(query, declared).is_ok(),
            query: found,
            positions,
            casts,
        }))
    }

    /// The values for a row as it was.
    pub async fn run(
        &self,
        old: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<Row> {
        let found = self.query.run(old, params, ctx, runtime).await?;
        let values = found.into_iter().zip(&self.casts);
        values
            .map(|(value, cast)| match cast {
                Some(cast) => convert(value, cast, ctx),
                None => Ok(value),
            })
            .collect()
    }
}
