//! The rows that a statement is about, as a relation whose columns are those of NEW and OLD.
//!
//! It is the statement's own query: the values of an INSERT, or the target, FROM and WHERE of an UPDATE or DELETE. Only the
//! columns that a rule names are computed, so that a default takes a value from its sequence only where PostgreSQL's would.

use crate::catalog::descriptor::Table;
use crate::dml::change::{each_assignment, target_relation};
use crate::dml::insert::values_of;
use crate::dml::permission::target_item;
use crate::dml::returning::select;
use crate::dml::updatable::{is_overriding, quoted};
use crate::dml::{DmlPlan, is_default, target_column};
use crate::query::names::fold;
use crate::query::permission::{Mark, Noting};
use crate::query::planner::Planner;
use sqlparser::ast::{self, Expr, SelectItem, TableWithJoins};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::routine::Event;
use types::{Error, Result, SqlType};

/// What the relation is called.
const RULE: &str = "\u{1}rule";
/// What the rows of an INSERT are called within it.
const GIVEN: &str = "\u{1}given";

/// A column of NEW or of OLD, by its position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    New(usize),
    Old(usize),
}

pub(super) struct Source<'a> {
    pub planner: &'a Planner<'a>,
    pub table: Arc<Table>,
    pub event: Event,
    /// What the statement gives to columns, by their positions.
    pub given: BTreeMap<usize, Expr>,
    /// Of an UPDATE or DELETE, with the name that it goes by.
    target: Option<(TableWithJoins, String)>,
    /// The statement's condition names the target. If nothing does, an action is not repeated for each of its rows.
    is_searched: bool,
    from: Vec<TableWithJoins>,
    selection: Option<Expr>,
}

impl Value {
    fn name(self) -> ast::Ident {
        quoted(&match self {
            Value::New(position) => format!("{RULE} new {position}"),
            Value::Old(position) => format!("{RULE} old {position}"),
        })
    }

    /// As a column of [`Source::relation`].
    pub fn column(self) -> Expr {
        Expr::CompoundIdentifier(vec![quoted(RULE), self.name()])
    }
}

impl<'a> Source<'a> {
    /// That of no statement, to check a rule with.
    pub fn of_all_rows(planner: &'a Planner<'a>, table: &Arc<Table>, event: Event) -> Source<'a> {
        let target = || {
            (
                target_item(planner.catalog, table, &table.name),
                table.name.clone(),
            )
        };
        Source {
            planner,
            table: Arc::clone(table),
            event,
            given: BTreeMap::new(),
            target: (event != Event::Insert).then(target),
            is_searched: true,
            from: Vec::new(),
            selection: None,
        }
    }

    /// `plan` is that of the statement, which calls its target `alias`.
    pub fn of(
        planner: &'a Planner<'a>,
        table: &Arc<Table>,
        alias: &str,
        statement: &ast::Statement,
        plan: &DmlPlan,
        declared: &[Option<SqlType>],
    ) -> Result<Source<'a>> {
        let mut source = Source::of_all_rows(planner, table, Event::Insert);
        let named = match statement {
            ast::Statement::Insert(insert) => {
                return source.insert(insert, declared).map(|()| source);
            }
            ast::Statement::Update(update) => {
                each_assignment(&update.assignments, table, alias, |position, value| {
                    let value = value
                        .cloned()
                        .map_or_else(|| source.default_value(position), Ok)?;
                    source.given.insert(position, value);
                    Ok(())
                })?;
                if let Some(ast::UpdateTableFromKind::AfterSet(from)) = &update.from {
                    source.from.clone_from(from);
                }
                (source.event, source.selection) = (Event::Update, update.selection.clone());
                &update.table
            }
            ast::Statement::Delete(ast::Delete {
                from: ast::FromTable::WithFromKeyword(from),
                using,
                selection,
                ..
            }) => {
                source.from = using.clone().unwrap_or_default();
                (source.event, source.selection) = (Event::Delete, selection.clone());
                &from[0]
            }
            _ => return Err(Error::internal("a rule for a statement of another kind")),
        };
        if syntax::current_of(source.selection.as_ref()).is_some() {
            return Err(Error::unsupported(
                "WHERE CURRENT OF on a relation with rules",
            ));
        }
        let mut target = target_item(planner.catalog, table, alias);
        let all = [std::slice::from_ref(&target), &source.from[..]].concat();
        let read = planner.columns_read(
            &all,
            source.selection.as_ref(),
            &[],
            Noting::Targets,
            declared,
        )?;
        source.is_searched =
            !read.is_empty() || crate::query::system_columns::names_place(&source.selection);
        mark_checked(planner, &mut target.relation, plan);
        if syntax::is_only(target_relation(named)?.0) {
            Mark::Only.put_on(&mut target.relation);
        }
        source.target = Some((target, alias.to_owned()));
        Ok(source)
    }

    fn insert(&mut self, insert: &ast::Insert, declared: &[Option<SqlType>]) -> Result<()> {
        let Some(query) = &insert.source else {
            return Ok(());
        };
        let named = insert.columns.iter().filter(|it| !is_clause(it));
        let mut columns = named
            .map(|it| target_column(&self.table, it))
            .collect::<Result<Vec<_>>>()?;
        if columns.is_empty() {
            columns.extend(self.table.shown_columns().map(|(position, _)| position));
        }
        let mut query = ast::Query::clone(query);
        let width = match values_of(&query).as_deref() {
            Some([row]) => {
                let given = columns.into_iter().zip(row.iter().cloned());
                self.given
                    .extend(given.filter(|(_, value)| !is_default(value)));
                return Ok(());
            }
            Some(rows) => rows.first().map_or(0, |row| row.len()),
            None => self.planner.query(&query, declared)?.columns.len(),
        };
        columns.truncate(width);
        let mut kept = vec![true; columns.len()];
        if let ast::SetExpr::Values(values) = &mut *query.body {
            for (at, position) in columns.iter().enumerate() {
                kept[at] = !values.rows.iter().all(|row| is_default(&row.content[at]));
                for value in values.rows.iter_mut().map(|row| &mut row.content[at]) {
                    let own = match is_default(value) {
                        true if kept[at] => self.default_value(*position)?,
                        true => Expr::value(ast::Value::Null),
                        false => value.clone(),
                    };
                    *value = self.typed(own, *position)?;
                }
            }
        }
        let names = Vec::from_iter(columns.iter().map(|at| quoted(&format!("{GIVEN} {at}"))));
        for ((position, name), _) in columns
            .iter()
            .zip(&names)
            .zip(kept)
            .filter(|(_, kept)| *kept)
        {
            self.given.insert(
                *position,
                Expr::CompoundIdentifier(vec![quoted(GIVEN), name.clone()]),
            );
        }
        self.from = vec![derived(query, GIVEN, names)];
        Ok(())
    }

    /// It is an UPDATE or DELETE with other relations beside its target.
    pub fn is_joined(&self) -> bool {
        self.target.is_some() && !self.from.is_empty()
    }

    /// The relation, with these columns.
    pub fn relation(&self, values: &BTreeSet<Value>) -> Result<TableWithJoins> {
        let target = self
            .target
            .iter()
            .filter(|_| self.is_searched || !values.is_empty());
        let from = target
            .map(|(item, _)| item)
            .chain(&self.from)
            .cloned()
            .collect();
        let query = self.select(values, from, self.selection.clone())?;
        Ok(derived(query, RULE, Vec::new()))
    }

    /// The same for the row at hand, within the UPDATE or DELETE itself.
    pub fn row(&self, values: &BTreeSet<Value>) -> Result<TableWithJoins> {
        Ok(derived(
            self.select(values, Vec::new(), None)?,
            RULE,
            Vec::new(),
        ))
    }

    fn select(
        &self,
        values: &BTreeSet<Value>,
        from: Vec<TableWithJoins>,
        selection: Option<Expr>,
    ) -> Result<ast::Query> {
        let mut items = Vec::new();
        for value in values {
            items.push(SelectItem::ExprWithAlias {
                expr: self.expression(*value)?,
                alias: value.name(),
            });
        }
        if items.is_empty() {
            items.push(SelectItem::ExprWithAlias {
                expr: Expr::value(ast::Value::Boolean(true)),
                alias: quoted(RULE),
            });
        }
        select(items, from, selection)
    }

    /// A value in terms of the statement's own relations.
    pub fn expression(&self, value: Value) -> Result<Expr> {
        let (Value::New(position) | Value::Old(position)) = value;
        let column = &self.table.columns[position];
        match (value, self.given.get(&position), &self.target) {
            (Value::New(_), ..) if column.generated.is_some() => self.generated(position),
            (Value::New(_), Some(given), _) => self.typed(given.clone(), position),
            (.., Some((_, alias))) => Ok(Expr::CompoundIdentifier(vec![
                quoted(alias),
                quoted(&column.name),
            ])),
            (.., None) => self.typed(self.default_value(position)?, position),
        }
    }

    /// A generated column of NEW, over the others.
    fn generated(&self, position: usize) -> Result<Expr> {
        let text = self.table.columns[position].generated.as_deref();
        let mut value = syntax::expression(text.unwrap_or("NULL"))?;
        let walked = syntax::walk::expressions_mut(&mut value, |part| {
            if let Expr::Identifier(name) = part
                && let Some(other) = self.table.column_position(&fold(name))
            {
                match self.expression(Value::New(other)) {
                    Ok(other) => *part = other,
                    Err(error) => return ControlFlow::Break(error),
                }
            }
            ControlFlow::Continue(())
        });
        walked
            .break_value()
            .map_or_else(|| self.typed(value, position), Err)
    }

    fn default_value(&self, position: usize) -> Result<Expr> {
        let column = &self.table.columns[position];
        match (
            column.identity.and(column.owned_sequence),
            self.planner.catalog.default_of(column),
        ) {
            (Some(sequence), _) => syntax::expression(&format!("nextval('{sequence}'::regclass)")),
            (_, Some(text)) => syntax::expression(text),
            _ => Ok(Expr::value(ast::Value::Null)),
        }
    }

    /// A value as the column takes it. The statement's own plan has seen that it can be assigned. A cast would cut a string that
    /// is too long, so that is left to the column which stores it.
    fn typed(&self, value: Expr, position: usize) -> Result<Expr> {
        let mut sql_type = self.table.columns[position].sql_type.uncollated();
        if sql_type.without_array().is_string() {
            sql_type = sql_type.without_typmod();
        }
        let (catalog, settings) = (self.planner.catalog, self.planner.settings);
        let name = catalog.modified_type_name(settings, sql_type.oid(), sql_type.typmod());
        cast(value, &name.unwrap_or_else(|| sql_type.name()))
    }
}

/// Whether a column of an INSERT stands for OVERRIDING … VALUE.
pub(super) fn is_clause(column: &ast::ObjectName) -> bool {
    column
        .0
        .first()
        .and_then(|it| it.as_ident())
        .is_some_and(is_overriding)
}

pub(super) fn cast(value: Expr, type_name: &str) -> Result<Expr> {
    let mut cast = syntax::expression(&format!("CAST(NULL AS {type_name})"))?;
    if let Expr::Cast { expr, .. } = &mut cast {
        **expr = value;
    }
    Ok(cast)
}

/// Has the target read as the statement reads it: with its rights and behind its policies.
fn mark_checked(planner: &Planner<'_>, target: &mut ast::TableFactor, plan: &DmlPlan) {
    if let ast::TableFactor::Table { with_hints, .. } = target {
        with_hints.clear();
    }
    Mark::Checked.put_on(target);
    let view = planner
        .surrounding
        .through_view
        .and_then(|oid| planner.catalog.view(oid));
    let role = match view {
        Some(view) => (!view.has_option("security_invoker")).then_some(view.owner),
        None => planner.surrounding.rule_owner,
    };
    role.into_iter()
        .for_each(|role| Mark::As(role).put_on(target));
    plan.guard.iter().for_each(|guard| guard.mark(target));
}

fn derived(query: ast::Query, name: &str, columns: Vec<ast::Ident>) -> TableWithJoins {
    let column = |name| ast::TableAliasColumnDef {
        name,
        data_type: None,
    };
    TableWithJoins {
        relation: ast::TableFactor::Derived {
            lateral: false,
            subquery: Box::new(query),
            alias: Some(ast::TableAlias {
                explicit: true,
                name: quoted(name),
                columns: columns.into_iter().map(column).collect(),
                at: None,
            }),
            sample: None,
        },
        joins: Vec::new(),
    }
}
