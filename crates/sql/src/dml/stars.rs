//! `VALUES (t.*)` and `VALUES (($1).*)` in INSERT and MERGE.
//!
//! Rules, views and defaults match values with columns by their places. So the fields are written out before any of them looks.

use super::returning::select;
use super::updatable::quoted;
use crate::query::planner::Planner;
use crate::query::records::expands;
use sqlparser::ast::{self, AccessExpr, Expr, MergeAction, MergeInsertKind};
use std::collections::BTreeSet;
use types::{Error, Result, SqlType};

/// The statement with a value for each field. `None`: it has no such star.
pub(super) fn written_out(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    declared: &[Option<SqlType>],
) -> Result<Option<ast::Statement>> {
    if !has_star(statement) {
        return Ok(None);
    }
    let write_out = |values: &mut ast::Values, from: &[ast::TableWithJoins]| -> Result<()> {
        for row in &mut values.rows {
            for value in std::mem::take(&mut row.content) {
                if !expands(&value) {
                    row.content.push(value);
                    continue;
                }
                (row.content).extend(fields(planner, &value, from.to_vec(), declared)?);
            }
        }
        Ok(())
    };
    let mut statement = statement.clone();
    match &mut statement {
        ast::Statement::Insert(insert) => {
            if let Some(ast::SetExpr::Values(values)) =
                insert.source.as_mut().map(|it| &mut *it.body)
            {
                write_out(values, &[])?;
            }
        }
        ast::Statement::Merge(merge) => {
            let from = [super::merge::alone(&merge.source)];
            for clause in &mut merge.clauses {
                if let MergeAction::Insert(insert) = &mut clause.action
                    && let MergeInsertKind::Values(values) = &mut insert.kind
                {
                    write_out(values, &from)?;
                }
            }
        }
        _ => {}
    }
    Ok(Some(statement))
}

/// An expression for each field of one that ends with `.*`.
pub(super) fn fields(
    planner: &Planner<'_>,
    starred: &Expr,
    from: Vec<ast::TableWithJoins>,
    declared: &[Option<SqlType>],
) -> Result<Vec<Expr>> {
    let item = ast::SelectItem::UnnamedExpr(starred.clone());
    let query = select(vec![item], from, None)?;
    let columns = planner.query(&query, declared)?.columns;
    // Each is written out by its name, which would find the first of them.
    if BTreeSet::from_iter(columns.iter().map(|it| &it.name)).len() < columns.len() {
        return Err(Error::unsupported(
            "a star in this place for a row with several fields of one name",
        ));
    }
    Ok(Vec::from_iter(
        columns.iter().map(|it| field(starred.clone(), &it.name)),
    ))
}

fn has_star(statement: &ast::Statement) -> bool {
    let is_in = |values: &ast::Values| values.rows.iter().any(|row| row.iter().any(expands));
    match statement {
        ast::Statement::Insert(insert) => (insert.source.as_ref())
            .is_some_and(|it| matches!(&*it.body, ast::SetExpr::Values(values) if is_in(values))),
        ast::Statement::Merge(merge) => merge.clauses.iter().any(|clause| {
            matches!(&clause.action, MergeAction::Insert(insert)
                if matches!(&insert.kind, MergeInsertKind::Values(values) if is_in(values)))
        }),
        _ => false,
    }
}

/// With the name in the place of the star.
fn field(mut starred: Expr, name: &str) -> Expr {
    match &mut starred {
        Expr::QualifiedWildcard(relation, _) => {
            let path = relation.0.iter().filter_map(|it| it.as_ident().cloned());
            return Expr::CompoundIdentifier(path.chain([quoted(name)]).collect());
        }
        Expr::CompoundFieldAccess { access_chain, .. } => {
            access_chain.pop();
            access_chain.push(AccessExpr::Dot(Expr::Identifier(quoted(name))));
        }
        _ => {}
    }
    starred
}
