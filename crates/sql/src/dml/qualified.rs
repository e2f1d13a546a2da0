//! Columns of a change's target that are written with its schema: `public.t.n`, `public.t.*`.
//!
//! Expressions of one row know their table by its name alone, so the schema is taken away first. Where another FROM
//! item of the statement has the name, too, the target gets an alias instead.

use super::change::target_relation;
use crate::query::names::{fold, object_name};
use crate::query::planner::Planner;
use sqlparser::ast::{
    self, OutputClause, SelectItem, SelectItemQualifiedWildcardKind as Star, TableFactor,
};
use std::ops::ControlFlow;
use syntax::{qualifiers, walk};

/// `None`: the statement stays as it is.
pub(super) fn shortened(
    planner: &Planner<'_>,
    statement: &ast::Statement,
) -> Option<ast::Statement> {
    let written = object_name(unaliased_target(statement)?);
    let (name, before) = written.split_last()?;
    let oid_in = |schema: Option<&str>| {
        let path = &planner.settings.search_path;
        let found = planner
            .catalog
            .resolve(planner.database, path, schema, name);
        found.map(|relation| relation.oid())
    };
    let target = oid_in(before.last().map(String::as_str))?;
    let is_own_schema = |schema: &str| oid_in(Some(schema)) == Some(target);
    let short = |path: &[&ast::Ident]| without_schema(path, name, &is_own_schema);
    let schema_of = |path: Vec<&ast::Ident>| short(&path).map(|_| fold(path[0]));
    let in_expression = walk::expressions(statement, |expr| {
        let found = qualifiers::of(expr).into_iter().find_map(schema_of);
        found.map_or(ControlFlow::Continue(()), ControlFlow::Break)
    });
    let schema = in_expression.break_value().or_else(|| {
        returned(statement).iter().find_map(|item| match item {
            SelectItem::QualifiedWildcard(Star::ObjectName(table), _) => {
                schema_of(qualifiers::parts(table))
            }
            _ => None,
        })
    })?;
    let mut statement = statement.clone();
    let mut namesakes = Namesakes {
        name,
        is_own_schema: &is_own_schema,
        count: 0,
    };
    let _ = walk::visit_mut(&mut statement, &mut namesakes);
    let counts_itself = before.is_empty() && !matches!(statement, ast::Statement::Insert(_));
    if namesakes.count > usize::from(counts_itself) {
        syntax::alias_target(&mut statement, &schema, name, oid_in(None) == Some(target));
        return Some(statement);
    }
    for item in returned_mut(&mut statement) {
        if let SelectItem::QualifiedWildcard(Star::ObjectName(table), _) = item {
            qualifiers::replace_before_star(table, short);
        }
    }
    let _ = walk::expressions_mut(&mut statement, |it| shorten(it, name, &is_own_schema));
    Some(statement)
}

/// The same for the condition of a policy. It stays as it is if one of its FROM items has the table's name.
pub(crate) fn shorten_condition(condition: &mut ast::Expr, schema: &str, name: &str) {
    let is_own_schema = |it: &str| it == schema;
    let mut namesakes = Namesakes {
        name,
        is_own_schema: &is_own_schema,
        count: 0,
    };
    let _ = walk::visit_mut(condition, &mut namesakes);
    if namesakes.count == 0 {
        let _ = walk::expressions_mut(condition, |it| shorten(it, name, &is_own_schema));
    }
}

fn without_schema(
    qualifier: &[&ast::Ident],
    name: &str,
    is_own_schema: &dyn Fn(&str) -> bool,
) -> Option<ast::Ident> {
    match *qualifier {
        [schema, table] if fold(table) == name && is_own_schema(&fold(schema)) => {
            Some(table.clone())
        }
        _ => None,
    }
}

fn shorten(
    expr: &mut ast::Expr,
    name: &str,
    is_own_schema: &dyn Fn(&str) -> bool,
) -> ControlFlow<()> {
    qualifiers::replace(expr, |path| without_schema(path, name, is_own_schema));
    ControlFlow::Continue(())
}

fn returned(statement: &ast::Statement) -> &[SelectItem] {
    let items = match statement {
        ast::Statement::Insert(it) => it.returning.as_deref(),
        ast::Statement::Update(it) => it.returning.as_deref(),
        ast::Statement::Delete(it) => it.returning.as_deref(),
        ast::Statement::Merge(ast::Merge {
            output: Some(OutputClause::Returning { select_items, .. }),
            ..
        }) => Some(&select_items[..]),
        _ => None,
    };
    items.unwrap_or_default()
}

fn returned_mut(statement: &mut ast::Statement) -> &mut [SelectItem] {
    let items = match statement {
        ast::Statement::Insert(it) => it.returning.as_deref_mut(),
        ast::Statement::Update(it) => it.returning.as_deref_mut(),
        ast::Statement::Delete(it) => it.returning.as_deref_mut(),
        ast::Statement::Merge(ast::Merge {
            output: Some(OutputClause::Returning { select_items, .. }),
            ..
        }) => Some(&mut select_items[..]),
        _ => None,
    };
    items.unwrap_or_default()
}

fn unaliased_target(statement: &ast::Statement) -> Option<&ast::ObjectName> {
    let table = match statement {
        ast::Statement::Insert(insert) => {
            return match (&insert.table, &insert.table_alias) {
                (ast::TableObject::TableName(name), None) => Some(name),
                _ => None,
            };
        }
        ast::Statement::Merge(merge) => {
            return match &merge.table {
                TableFactor::Table {
                    name, alias: None, ..
                } => Some(name),
                _ => None,
            };
        }
        ast::Statement::Update(update) => &update.table,
        ast::Statement::Delete(delete) => {
            let (ast::FromTable::WithFromKeyword(tables) | ast::FromTable::WithoutKeyword(tables)) =
                &delete.from;
            tables.first()?
        }
        _ => return None,
    };
    let (name, alias) = target_relation(table).ok()?;
    alias.is_none().then_some(name)
}

/// Counts the FROM items of a name, but for those that name the target's table with its schema.
struct Namesakes<'a> {
    name: &'a str,
    is_own_schema: &'a dyn Fn(&str) -> bool,
    count: usize,
}

impl ast::VisitorMut for Namesakes<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let is_namesake = match &*factor {
            TableFactor::Table {
                name, alias: None, ..
            }
            | TableFactor::Function {
                name, alias: None, ..
            } => match &object_name(name)[..] {
                [.., schema, own] => own == self.name && !(self.is_own_schema)(schema),
                [own] => own == self.name,
                [] => false,
            },
            TableFactor::Table {
                alias: Some(alias), ..
            }
            | TableFactor::Function {
                alias: Some(alias), ..
            }
            | TableFactor::Derived {
                alias: Some(alias), ..
            }
            | TableFactor::UNNEST {
                alias: Some(alias), ..
            }
            | TableFactor::NestedJoin {
                alias: Some(alias), ..
            } => fold(&alias.name) == self.name,
            _ => false,
        };
        self.count += usize::from(is_namesake);
        ControlFlow::Continue(())
    }
}
