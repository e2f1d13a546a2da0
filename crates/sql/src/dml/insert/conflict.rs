//! INSERT … ON CONFLICT: the plan of the clause.

mod arbiters;
mod running;

pub(super) use running::{act, find};

use super::assignment_cast;
use crate::catalog::descriptor::Table;
use crate::direct::{Input, Scalar};
use crate::dml::change;
use crate::dml::prepared::{Assigned, Prepared, assigned};
use crate::dml::row_query::RowQuery;
use crate::query::casts::CastUdf;
use crate::query::coerce::CastContext;
use crate::query::planner::Planner;
use sqlparser::ast;
use std::sync::Arc;
use txn::kv::LockMode;
use types::{Error, Result, SqlState, SqlType};

/// What ON CONFLICT does.
pub(super) enum Action {
    Nothing,
    /// On the stored row's columns by position, then the proposed row's.
    Update {
        sets: Vec<(usize, Replacement)>,
        condition: Option<Condition>,
        mode: LockMode,
    },
}

/// What a column of the row in the way gets.
pub(super) enum Replacement {
    Default,
    Value(Assigned),
    /// For what has a subquery in it.
    Query(Box<RowQuery>, Option<Arc<CastUdf>>),
}

pub(super) enum Condition {
    Scalar(Scalar),
    Query(Box<RowQuery>),
}

pub(super) struct Conflict {
    /// Unique indexes that are looked at; `None` is the primary key.
    pub arbiters: Vec<Option<usize>>,
    /// The statement names none, and so means all.
    means_all: bool,
    pub action: Action,
}

impl Conflict {
    /// Those by which rows in the way are found.
    pub(super) fn columns(&self, table: &Table) -> Result<Vec<usize>> {
        let mut columns = Vec::new();
        for arbiter in &self.arbiters {
            match arbiter {
                None => columns.extend(table.primary_key.iter().flat_map(|key| &key.columns)),
                Some(index) => {
                    columns.extend(crate::ddl::columns_needed(table, &table.indexes[*index])?)
                }
            }
        }
        Ok(columns)
    }

    pub(super) fn updated(&self) -> Option<Vec<usize>> {
        match &self.action {
            Action::Update { sets, .. } => {
                Some(sets.iter().map(|(position, _)| *position).collect())
            }
            Action::Nothing => None,
        }
    }

    pub(super) fn takes_queries(&self) -> bool {
        let Action::Update {
            sets, condition, ..
        } = &self.action
        else {
            return false;
        };
        matches!(condition, Some(Condition::Query(_)))
            || sets.iter().any(|it| matches!(it.1, Replacement::Query(..)))
    }

    /// Whether it may change the row in the way.
    pub(super) fn updates(&self) -> bool {
        matches!(self.action, Action::Update { .. })
    }
}

pub(super) fn plan(
    planner: &Planner<'_>,
    on: &ast::OnConflict,
    target: &Prepared,
    alias: &str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Conflict> {
    let table = &target.table;
    let arbiters = arbiters::of(planner, on, target, alias, declared)?;
    let action = match &on.action {
        ast::OnConflictAction::DoNothing => Action::Nothing,
        ast::OnConflictAction::DoUpdate(update) => {
            if arbiters
                .iter()
                .flatten()
                .any(|at| table.indexes[*at].exclusion().is_some())
            {
                return Err(Error::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    "ON CONFLICT DO UPDATE not supported with exclusion constraints",
                ));
            }
            let [stored, proposed] = row_names(alias).map(|it| Planner::table_schema(table, it));
            let schema = stored?
                .join(&proposed?)
                .map_err(crate::query::errors::from_datafusion)?;
            let width = table.columns.len();
            let mut places = target.readable.clone();
            places.extend(target.readable.iter().map(|position| width + position));
            let mut sets = Vec::new();
            change::each_assignment(&update.assignments, table, alias, |position, value| {
                let column = &table.columns[position];
                let Some(expr) = value else {
                    sets.push((position, Replacement::Default));
                    return Ok(());
                };
                change::refuse_update(table, position)?;
                let value = match assigned(planner, expr, column, &schema, &places, declared)? {
                    Some(value) => Replacement::Value(value),
                    None => {
                        let query = both_rows(planner, expr, alias, table, declared)?;
                        let cast =
                            assignment_cast(planner, &query.query.columns[0].sql_type, column)?;
                        Replacement::Query(Box::new(query), cast)
                    }
                };
                sets.push((position, value));
                Ok(())
            })?;
            let condition = match &update.selection {
                None => None,
                Some(condition) => {
                    let expr = condition;
                    let target = Some((&SqlType::Bool, CastContext::Implicit));
                    let expr = planner.scalar(expr, &schema, target, declared)?;
                    let input = Input {
                        schema: &schema,
                        places: Some(&places),
                    };
                    Some(match Scalar::compile(&expr, &input) {
                        Some(scalar) if !scalar.waits() => Condition::Scalar(scalar),
                        _ => {
                            let query = both_rows(planner, condition, alias, table, declared)?;
                            Condition::Query(Box::new(query))
                        }
                    })
                }
            };
            let changed: Vec<usize> = sets.iter().map(|(position, _)| *position).collect();
            Action::Update {
                sets,
                condition,
                mode: target.lock_mode(&changed),
            }
        }
    };
    Ok(Conflict {
        means_all: on.conflict_target.is_none(),
        arbiters,
        action,
    })
}

/// What DO UPDATE calls the stored row and the proposed one. Beside a target that is itself called `excluded`, that name is
/// ambiguous and finds neither.
pub(in crate::dml) fn row_names(alias: &str) -> [&str; 2] {
    match alias {
        "excluded" => ["excluded (stored)", "excluded (proposed)"],
        _ => [alias, "excluded"],
    }
}

/// An expression of the stored row and the proposed one that takes a query.
fn both_rows(
    planner: &Planner<'_>,
    expr: &ast::Expr,
    alias: &str,
    table: &Table,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<RowQuery> {
    let items = vec![ast::SelectItem::UnnamedExpr(expr.clone())];
    RowQuery::plan(
        planner,
        items,
        &row_names(alias).map(|name| (name, table)),
        declared,
    )
}
