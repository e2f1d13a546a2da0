//! Puts expressions in the place of a relation's columns.
//!
//! Which names mean those columns, also within subqueries, is for the binder to say. Each name is given a number as its place
//! in the text, which our parser leaves empty, and the binder tells the numbers of those that it found in the relation.

use super::{BASE, quoted};
use crate::query::names::fold;
use crate::query::permission::last_name;
use crate::query::planner::Planner;
use sqlparser::ast::{self, AccessExpr, Expr};
use sqlparser::tokenizer::Span;
use std::ops::ControlFlow;
use types::{Error, Result, SqlType};

/// The row that ON CONFLICT did not insert.
pub(super) const EXCLUDED: &str = "excluded";

pub(super) fn each_part(expr: &mut Expr, mut visit: impl FnMut(&mut Expr)) {
    let _ = syntax::walk::expressions_mut(expr, |part| {
        visit(part);
        ControlFlow::<()>::Continue(())
    });
}

fn number_names(expr: &mut Expr) {
    each_part(expr, set_column_apart);
    let mut place = Span::empty().start;
    each_part(expr, |part| {
        place.line += 1;
        match part {
            Expr::Identifier(name) => name.span.start = place,
            Expr::CompoundIdentifier(path) => {
                path.iter_mut().for_each(|name| name.span.start = place)
            }
            _ => {}
        }
    });
}

/// The table below a view may have columns that the view does not show (`is_unshown`). A variable or another table's column of
/// such a name is written so that it keeps its meaning once that table is in reach.
pub(super) fn keep_meanings(
    planner: &Planner<'_>,
    expr: &mut Expr,
    from: &[ast::TableWithJoins],
    is_unshown: impl Fn(&str) -> bool,
    declared: &[Option<SqlType>],
) -> Result<()> {
    let is_endangered = |part: &Expr| matches!(part, Expr::Identifier(it) if is_unshown(&fold(it)));
    let mut has_some = false;
    each_part(expr, |part| has_some |= is_endangered(part));
    if !has_some {
        return Ok(());
    }
    number_names(expr);
    let meanings = planner.meanings(from, expr, declared)?;
    each_part(expr, |part| {
        let place = last_name(part).map(|name| name.span);
        let found = meanings.iter().find(|(at, _)| Some(*at) == place);
        if let Some((_, meaning)) = found.filter(|_| is_endangered(part)) {
            *part = meaning.clone();
        }
    });
    Ok(())
}

/// Replaces the columns of the targets among `from` by `values`, and returns their positions. `others`: what the target is also
/// called, for other rows of it; these names stay.
pub(in crate::dml) fn replace(
    planner: &Planner<'_>,
    expr: &mut Expr,
    from: &[ast::TableWithJoins],
    values: &[(String, Expr)],
    others: &[&str],
    declared: &[Option<SqlType>],
) -> Result<Vec<usize>> {
    number_names(expr);
    let (found, columns) = planner.target_references(from, expr, declared)?;
    let mut replaced = Vec::new();
    // A use without a number cannot be replaced. It would mean the table below a view, with the columns that the view hides.
    let mut is_whole = found.iter().any(|place| place.start.line == 0);
    each_part(expr, |part| {
        let Some(name) = last_name(part)
            .filter(|name| found.contains(&name.span))
            .map(fold)
        else {
            return;
        };
        let Some((_, value)) = values.iter().find(|(own, _)| *own == name) else {
            is_whole = true;
            return;
        };
        let other = match part {
            Expr::CompoundIdentifier(path) => Some(fold(&path[0])),
            _ => None,
        };
        *part = value.clone();
        if let Some(other) = other.filter(|name| others.contains(&name.as_str())) {
            each_part(part, |inner| {
                if let Expr::CompoundIdentifier(path) = inner
                    && path[0].value == BASE
                {
                    path[0] = quoted(&other);
                }
            });
        }
        replaced.push(name);
    });
    let positions: std::collections::BTreeSet<usize> =
        columns.into_iter().map(|(_, position)| position).collect();
    if is_whole || positions.len() > replaced.len() {
        return Err(Error::unsupported(
            "the whole row of the target in MERGE or in a change through a view",
        ));
    }
    Ok(positions.into_iter().collect())
}

/// `t.a[1]` as `(t.a)[1]`, so that the column is an expression of its own.
fn set_column_apart(expr: &mut Expr) {
    if let Expr::CompoundFieldAccess { root, access_chain } = expr
        && let Expr::Identifier(first) = &**root
    {
        let more = access_chain.iter().map_while(|step| match step {
            AccessExpr::Dot(Expr::Identifier(name)) => Some(name),
            _ => None,
        });
        let path: Vec<_> = [first].into_iter().chain(more).cloned().collect();
        access_chain.drain(..path.len() - 1);
        **root = Expr::Nested(Box::new(match path.len() {
            1 => Expr::Identifier(first.clone()),
            _ => Expr::CompoundIdentifier(path),
        }));
    }
}
