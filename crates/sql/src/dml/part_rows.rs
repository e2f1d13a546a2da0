//! `UPDATE jobs SET … FROM next WHERE jobs.id = next.id`, where `next` is a part of the statement that has run before.
//!
//! Its rows are known when the change begins, so the table's rows are looked up by key for each of them: the columns
//! of `next` are parameters, and the rest is a change of one table. A condition that leads to no key takes a join.

use super::change::{self, Statement};
use super::joined_names::JoinedNames;
use super::{DmlPlan, target_table};
use crate::catalog::descriptor::Table;
use crate::query::names;
use crate::query::planner::Planner;
use crate::response::ResultColumn;
use sqlparser::ast;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::procedural::Conflict;
use types::{Datum, Result, SqlType};

/// A change that runs once for each row of a part.
pub struct EachRow {
    /// The part: see [`crate::context::StatementParts::returned`].
    slot: usize,
    /// How many parameters of the statement's own come before the part's columns.
    own: usize,
}

impl EachRow {
    pub fn slot(&self) -> usize {
        self.slot
    }

    /// The parameters for a row of the part.
    pub fn parameters(&self, params: &[Datum], row: &[Datum]) -> Vec<Datum> {
        let mut all = params[..self.own.min(params.len())].to_vec();
        all.resize(self.own, Datum::Null);
        all.extend_from_slice(row);
        all
    }
}

/// `None`: the statement is of another kind, or wrong in some way that the usual one tells.
pub fn plan(
    planner: &Planner<'_>,
    statement: &Statement<'_>,
    command: &'static str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Option<DmlPlan>> {
    let [from] = statement.from.as_slice() else {
        return Ok(None);
    };
    let ast::TableFactor::Table {
        name,
        alias: given,
        args: None,
        ..
    } = &from.relation
    else {
        return Ok(None);
    };
    let path = names::object_name(name);
    let mut parts = planner.surrounding.returned.iter().enumerate();
    let found = parts.find(|(_, part)| path == [part.name.as_str()]);
    let Some((slot, columns)) = found.and_then(|(slot, part)| Some((slot, part.columns.clone()?)))
    else {
        return Ok(None);
    };
    let renamed = given
        .as_ref()
        .is_some_and(|given| !given.columns.is_empty());
    if !from.joins.is_empty() || renamed || shows_other_names(planner, &path[0]) {
        return Ok(None);
    }
    let table = target_table(planner, statement.name, statement.event())?;
    let mut assignments = statement.assignments.to_vec();
    let mut selection = statement.selection.cloned();
    let mut returning = statement.returning.cloned();
    let alias = given
        .as_ref()
        .map_or(path[0].clone(), |it| names::fold(&it.name));
    // Where a variable has such a name, the routine's rule for conflicts decides.
    let own_names = JoinedNames::from_iter(
        columns
            .iter()
            .map(|it| it.name.clone())
            .chain([alias.clone()]),
    );
    let variables = planner.surrounding.variables;
    if variables.is_some_and(|it| it.conflict != Conflict::UseColumn)
        && (own_names.are_variables_in(planner, &assignments)
            || own_names.are_variables_in(planner, &selection)
            || own_names.are_variables_in(planner, &returning))
    {
        return Ok(None);
    }
    let highest = [
        super::row_query::highest_parameter(&assignments),
        super::row_query::highest_parameter(&selection),
        super::row_query::highest_parameter(&returning),
    ];
    let own = highest.into_iter().fold(declared.len(), usize::max);
    let shown = |alias: &ast::Ident| names::fold(alias);
    let mut columns = Columns {
        alias,
        columns,
        target: table.clone(),
        target_alias: statement.alias.map_or(table.name.clone(), shown),
        own,
        fits: true,
    };
    for assignment in &mut assignments {
        columns.replace(&mut assignment.value);
    }
    if let Some(selection) = &mut selection {
        columns.replace(selection);
    }
    if let Some(items) = &mut returning {
        *items = columns.items(std::mem::take(items));
    }
    if !columns.fits {
        return Ok(None);
    }
    let mut types = declared.clone();
    types.resize(own, None);
    types.extend(columns.columns.iter().map(|c| Some(c.sql_type.clone())));
    let inner = Statement {
        name: statement.name,
        alias: statement.alias,
        from: Vec::new(),
        selection: selection.as_ref(),
        returning: returning.as_ref(),
        assignments: &assignments,
    };
    let each = EachRow { slot, own };
    let planned = change::plan_one(planner, inner, command, &mut types, Some(each));
    let Some(mut planned) = planned.ok().filter(DmlPlan::finds_by_key) else {
        return Ok(None);
    };
    planner.surrounding.returned[slot].note_read();
    planned.parameter_types.truncate(own);
    types.truncate(own);
    *declared = types;
    Ok(Some(planned))
}

/// `WITH next (a, b) AS …` has names of its own for its columns.
fn shows_other_names(planner: &Planner<'_>, name: &str) -> bool {
    let with = planner.surrounding.with.iter();
    let mut tables = with.flat_map(|with| &with.cte_tables);
    tables.any(|cte| names::fold(&cte.alias.name) == name && !cte.alias.columns.is_empty())
}

/// The part's columns, on their way to become parameters.
struct Columns {
    alias: String,
    columns: Arc<[ResultColumn]>,
    target: Arc<Table>,
    target_alias: String,
    own: usize,
    /// Nothing was found that means more than one thing.
    fits: bool,
}

impl Columns {
    fn parameter(&self, column: usize) -> ast::Expr {
        let name = format!("${}", self.own + column + 1);
        ast::Expr::Value(ast::Value::Placeholder(name).into())
    }

    /// Whether there was a column of the part in it.
    fn replace(&mut self, expr: &mut ast::Expr) -> bool {
        // What a name means in a query inside is not known here.
        let query = syntax::walk::expressions(expr, |inner| match inner {
            ast::Expr::Subquery(_)
            | ast::Expr::Exists { .. }
            | ast::Expr::InSubquery { .. }
            | ast::Expr::Function(ast::Function {
                args: ast::FunctionArguments::Subquery(_),
                ..
            }) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        self.fits &= query.is_continue();
        let mut replaced = false;
        let _ = syntax::walk::expressions_mut(expr, |inner| {
            let name = match inner {
                ast::Expr::Identifier(name) => {
                    let name = names::fold(name);
                    let is_target = self.target.column_position(&name).is_some();
                    let is_part = self.columns.iter().any(|c| c.name == name);
                    self.fits &= !(is_target && is_part);
                    (!is_target).then_some(name)
                }
                ast::Expr::CompoundIdentifier(path) => match path.as_slice() {
                    [table, name] if names::fold(table) == self.alias => Some(names::fold(name)),
                    _ => None,
                },
                _ => None,
            };
            if let Some(name) = name {
                let mut named = self.columns.iter().enumerate();
                match named.find(|(_, column)| column.name == name) {
                    Some((column, _)) => {
                        *inner = self.parameter(column);
                        replaced = true;
                    }
                    None => self.fits = false,
                }
            }
            ControlFlow::<()>::Continue(())
        });
        replaced
    }

    fn items(&mut self, items: Vec<ast::SelectItem>) -> Vec<ast::SelectItem> {
        let quoted = |name: &str| ast::Ident::with_quote('"', name);
        let mut all = Vec::new();
        for item in items {
            match item {
                ast::SelectItem::UnnamedExpr(mut expr) => {
                    let name = names::output_name(&expr);
                    let alias = quoted(&name);
                    all.push(match self.replace(&mut expr) {
                        true => ast::SelectItem::ExprWithAlias { expr, alias },
                        false => ast::SelectItem::UnnamedExpr(expr),
                    });
                }
                ast::SelectItem::ExprWithAlias { mut expr, alias } => {
                    self.replace(&mut expr);
                    all.push(ast::SelectItem::ExprWithAlias { expr, alias });
                }
                ast::SelectItem::Wildcard(options) => {
                    let target = ast::ObjectName::from(vec![quoted(&self.target_alias)]);
                    let target = ast::SelectItemQualifiedWildcardKind::ObjectName(target);
                    all.push(ast::SelectItem::QualifiedWildcard(target, options));
                    all.extend(self.columns.iter().enumerate().map(|(number, column)| {
                        ast::SelectItem::ExprWithAlias {
                            expr: self.parameter(number),
                            alias: quoted(&column.name),
                        }
                    }));
                }
                ast::SelectItem::QualifiedWildcard(
                    ast::SelectItemQualifiedWildcardKind::ObjectName(ref name),
                    _,
                ) if names::object_name(name) == [self.target_alias.as_str()] => all.push(item),
                _ => self.fits = false,
            }
        }
        all
    }
}
