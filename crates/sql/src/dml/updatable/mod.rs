//! Changes through automatically updatable views (manual, "CREATE VIEW").
//!
//! A statement on a view of one relation becomes a statement on the table below it: the view's columns are replaced by what
//! they stand for (`columns`), and the conditions of all views on the way (`flat`) join the statement's own. So it finds and
//! locks rows as any other, also by key.
//!
//! The statement is checked against the view with the session's rights first. The table is then changed with the rights of
//! the view, and goes by a name that the statement cannot have used, so that nothing which the view hides comes into reach.

pub(super) mod columns;
mod defaults;
mod flat;
pub(super) mod merged;
mod parameters;

use super::DmlPlan;
use super::images::{Images, relation_names};
use super::permission::{RowChecks, target_item};
use crate::access::Privileges;
use crate::catalog::Relation;
use crate::catalog::descriptor::View;
use crate::query::names::{fold, object_name, output_name};
use crate::query::planner::Planner;
use crate::query::records::expands;
use flat::Flat;
pub(crate) use flat::updatable_columns;
pub(super) use flat::{base_columns, not_updatable, transplanted};
use sqlparser::ast::{self, Expr, Ident, SelectItem};
use types::routine::{Event, Timing};
use types::{Error, Result, SqlState, SqlType};

/// Whether a trigger of the view carries out this kind of change.
pub(crate) fn has_instead_trigger(view: &View, event: Event) -> bool {
    let mut triggers = view.triggers.iter();
    triggers.any(|it| it.timing == Timing::InsteadOf && it.events.contains(&event))
}

/// Whether all changes of this kind are done by one of its rules, or `with_triggers` by a trigger.
pub(crate) fn is_replaced(view: &View, event: Event, with_triggers: bool) -> bool {
    let mut rules = view.rules.iter();
    rules.any(|it| it.event == event && it.replaces())
        || with_triggers && has_instead_trigger(view, event)
}

/// What the table is called in the rewritten statement.
pub(super) const BASE: &str = "\u{1}base";

pub(super) fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

/// `None`: the statement's target is no view, or one whose triggers or rules carry the change out.
pub(super) fn plan(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Option<DmlPlan>> {
    let (view, alias, event) = match named_target(planner, statement) {
        Some((Relation::View(view), alias, event))
            if !view.carries_out(event, planner.settings.is_replica) =>
        {
            (view, alias, event)
        }
        _ => return Ok(None),
    };
    let planner = &planner.showing_xmin(crate::catalog::xmin::mentions_xmin(&view.query));
    let flat = Flat::of(planner, &view, event)?;
    let known = parameters::with_shared(planner, statement, &view, &alias, declared);
    let through = Through {
        planner,
        view: &view,
        alias,
        flat: &flat,
        event,
        declared: &known,
    };
    let mut statement = statement.clone();
    match &mut statement {
        ast::Statement::Insert(insert) => through.insert(insert)?,
        ast::Statement::Update(update) => {
            let from = match &update.from {
                Some(
                    ast::UpdateTableFromKind::BeforeSet(from)
                    | ast::UpdateTableFromKind::AfterSet(from),
                ) => &from[..],
                None => &[],
            };
            through.assignments(&mut update.assignments, from)?;
            through.search(&mut update.selection, from)?;
            through.returning(&mut update.returning, from)?;
            update.table = flat.target(planner.catalog);
        }
        ast::Statement::Delete(delete) => {
            flat.require_delete(planner)?;
            let from = delete.using.as_deref().unwrap_or_default();
            through.search(&mut delete.selection, from)?;
            through.returning(&mut delete.returning, from)?;
            delete.from = ast::FromTable::WithFromKeyword(vec![flat.target(planner.catalog)]);
        }
        _ => return Ok(None),
    }
    let mut planner = Planner { ..*planner };
    planner.surrounding.through_view = flat.levels.first().map(|level| level.view.oid);
    let mut plan = super::plan_part(&planner, &statement, declared)?;
    let checks = flat.checks();
    if event != Event::Delete && !checks.is_empty() {
        let checks = RowChecks::of(&planner, &flat.table, BASE, checks)?;
        plan.tables.extend(checks.tables());
        plan.view_checks = Some(checks);
    }
    Ok(Some(plan))
}

/// The target of an INSERT, UPDATE or DELETE, and the name that it goes by.
pub(super) fn named_target(
    planner: &Planner<'_>,
    statement: &ast::Statement,
) -> Option<(Relation, String, Event)> {
    let ((name, alias), event) = match statement {
        ast::Statement::Insert(ast::Insert {
            table: ast::TableObject::TableName(name),
            table_alias,
            ..
        }) => (
            (name, table_alias.as_ref().map(|given| &given.alias)),
            Event::Insert,
        ),
        ast::Statement::Update(update) => (
            super::change::target_relation(&update.table).ok()?,
            Event::Update,
        ),
        ast::Statement::Delete(ast::Delete {
            from: ast::FromTable::WithFromKeyword(from),
            ..
        }) => (
            super::change::target_relation(from.first()?).ok()?,
            Event::Delete,
        ),
        _ => return None,
    };
    let (found, own) = named_relation(planner, name)?;
    Some((found, alias.map_or(own, fold), event))
}

/// What the name of a target means, and its last part.
pub(super) fn named_relation(
    planner: &Planner<'_>,
    name: &ast::ObjectName,
) -> Option<(Relation, String)> {
    let mut path = object_name(name);
    let (name, schema) = (path.pop()?, path.pop());
    let path = &planner.settings.search_path;
    let found =
        super::naming_rights(planner).relation(planner.database, path, schema.as_deref(), &name);
    Some((found.ok()?, name))
}

/// Rewrites the clauses of a statement on a view.
struct Through<'a> {
    planner: &'a Planner<'a>,
    view: &'a View,
    alias: String,
    flat: &'a Flat,
    event: Event,
    declared: &'a [Option<SqlType>],
}

impl Through<'_> {
    fn item(&self, alias: &str) -> ast::TableWithJoins {
        target_item(self.planner.catalog, &self.view.as_target(), alias)
    }

    fn expression(&self, expr: &mut Expr, beside: &[ast::TableWithJoins]) -> Result<()> {
        self.over(expr, beside, &[columns::EXCLUDED]).map(drop)
    }

    /// Returns the positions of the columns that it names. `others`: see [`columns::replace`].
    fn over(
        &self,
        expr: &mut Expr,
        beside: &[ast::TableWithJoins],
        others: &[&str],
    ) -> Result<Vec<usize>> {
        let from: Vec<_> = [self.item(&self.alias)]
            .into_iter()
            .chain(beside.iter().cloned())
            .collect();
        let values = &self.flat.columns;
        let is_unshown = |name: &str| {
            self.flat.table.column_position(name).is_some() && values.iter().all(|it| it.0 != name)
        };
        columns::keep_meanings(self.planner, expr, &from, is_unshown, self.declared)?;
        let positions = columns::replace(self.planner, expr, &from, values, others, self.declared)?;
        for position in &positions {
            self.flat
                .require(self.planner, Privileges::SELECT, *position)?;
        }
        Ok(positions)
    }

    /// Makes the name of one of the view's columns that of the table's.
    fn column(&self, name: &mut Ident, privilege: Privileges) -> Result<()> {
        let (own, view) = (fold(name), &self.view.name);
        let position = self.view.columns.iter().position(|(name, _)| *name == own);
        let position = position.ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{own}\" of relation \"{view}\" does not exist"),
            )
        })?;
        *name = flat::plain_column(&self.flat.columns[position].1)
            .cloned()
            .ok_or_else(|| {
                let verb = if privilege == Privileges::UPDATE {
                    "update"
                } else {
                    "insert into"
                };
                Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!("cannot {verb} column \"{own}\" of view \"{view}\""),
                )
                .detail(
                    "View columns that are not columns of their base relation are not updatable.",
                )
            })?;
        self.flat.require(self.planner, privilege, position)
    }

    fn columns(&self, names: &mut [ast::ObjectName], privilege: Privileges) -> Result<()> {
        for name in names {
            if let Some(ast::ObjectNamePart::Identifier(name)) = name.0.first_mut()
                && !is_overriding(name)
            {
                self.column(name, privilege)?;
            }
        }
        Ok(())
    }

    fn assignments(
        &self,
        assignments: &mut [ast::Assignment],
        from: &[ast::TableWithJoins],
    ) -> Result<()> {
        for assignment in assignments {
            let names = match &mut assignment.target {
                ast::AssignmentTarget::ColumnName(name) => std::slice::from_mut(name),
                ast::AssignmentTarget::Tuple(names) => names,
            };
            let defaults = Vec::from_iter(names.iter().map(|it| self.default_of(it)));
            self.columns(names, Privileges::UPDATE)?;
            super::change::each_value(assignment, |value| self.expression(value, from))?;
            let values = match &mut assignment.value {
                Expr::Tuple(values) => &mut values[..],
                one => std::slice::from_mut(one),
            };
            for (value, default) in values.iter_mut().zip(defaults) {
                if super::is_default(value) {
                    *value = syntax::expression(default)?;
                }
            }
        }
        Ok(())
    }

    /// What DEFAULT means in an assignment: the view's, also where only the table has one.
    fn default_of(&self, column: &ast::ObjectName) -> &str {
        let name = object_name(column).into_iter().next();
        let mut all = self.view.defaults.iter();
        let found = all.find(|(at, _)| Some(&self.view.columns[**at].0) == name.as_ref());
        found.map_or("NULL", |(_, text)| text)
    }

    fn search(&self, condition: &mut Option<Expr>, from: &[ast::TableWithJoins]) -> Result<()> {
        match syntax::current_of(condition.as_ref()).as_deref() {
            Some(merged::MERGED_ROW) => return Ok(()),
            Some(_) => return Err(Error::unsupported("WHERE CURRENT OF on a view")),
            None => {}
        }
        if let Some(own) = condition {
            self.expression(own, from)?;
        }
        *condition = self.flat.restrict(condition.take())?;
        Ok(())
    }

    fn returning(
        &self,
        items: &mut Option<Vec<SelectItem>>,
        from: &[ast::TableWithJoins],
    ) -> Result<()> {
        let Some(items) = items else {
            return Ok(());
        };
        let own = self
            .view
            .columns
            .iter()
            .map(|(name, _)| (self.alias.clone(), name.clone()));
        let with_name = |value: Expr| {
            let alias = quoted(&output_name(&value));
            (value, alias)
        };
        let named = |(relation, name): (String, String)| {
            with_name(Expr::CompoundIdentifier(vec![
                quoted(&relation),
                quoted(&name),
            ]))
        };
        let relations = || relation_names(self.planner, &self.alias, from, self.declared);
        let (images, given) = Images::of(items, relations)?;
        let given = given.to_vec();
        // What names the images stays.
        items.truncate(items.len() - given.len());
        let others: Vec<&str> = images.names().collect();
        let beside = [from, &images.items(&self.item(&self.alias).relation)[..]].concat();
        for item in given {
            let values: Vec<(Expr, Ident)> = match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }
                    if expands(&expr) =>
                {
                    let from = [&[self.item(&self.alias)], &beside[..]].concat();
                    let fields = super::stars::fields(self.planner, &expr, from, self.declared)?;
                    fields.into_iter().map(with_name).collect()
                }
                SelectItem::UnnamedExpr(expr) => vec![with_name(expr)],
                SelectItem::ExprWithAlias { expr, alias } => vec![(expr, alias)],
                SelectItem::Wildcard(_) => own
                    .clone()
                    .chain(self.planner.columns_of(from, false, self.declared)?)
                    .map(named)
                    .collect(),
                SelectItem::QualifiedWildcard(
                    ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) => {
                    let wanted = object_name(&name).pop().unwrap_or_default();
                    let all = own.clone().chain(self.planner.columns_of(
                        &beside,
                        false,
                        self.declared,
                    )?);
                    let found: Vec<_> = all
                        .filter(|(relation, _)| *relation == wanted)
                        .map(named)
                        .collect();
                    if found.is_empty() {
                        return Err(Error::new(
                            SqlState::UNDEFINED_TABLE,
                            format!("missing FROM-clause entry for table \"{wanted}\""),
                        ));
                    }
                    found
                }
                other => return Err(Error::unsupported(format!("RETURNING {other}"))),
            };
            for (mut expr, alias) in values {
                let positions = self.over(&mut expr, &beside, &others)?;
                // Where a row has no image, that would not be NULL.
                let is_computed =
                    |at: &usize| flat::plain_column(&self.flat.columns[*at].1).is_none();
                if self.event != Event::Update
                    && !others.is_empty()
                    && positions.iter().any(is_computed)
                {
                    return Err(Error::unsupported(
                        "a computed column of a view beside OLD or NEW in the RETURNING of an INSERT or DELETE",
                    ));
                }
                items.push(SelectItem::ExprWithAlias { expr, alias });
            }
        }
        Ok(())
    }

    fn insert(&self, insert: &mut ast::Insert) -> Result<()> {
        self.flat.require_any(self.planner, Privileges::INSERT)?;
        let first = insert
            .columns
            .first()
            .and_then(|name| name.0.first()?.as_ident());
        if let Some(source) = insert
            .source
            .as_ref()
            .filter(|_| first.is_none_or(is_overriding))
        {
            let width = match &*source.body {
                ast::SetExpr::Values(values) => {
                    values.rows.first().map_or(0, |row| row.content.len())
                }
                _ => self.planner.query(source, self.declared)?.columns.len(),
            };
            let names = self
                .view
                .columns
                .iter()
                .take(width)
                .map(|(name, _)| vec![quoted(name)].into());
            insert.columns.splice(0..0, names);
        }
        self.columns(&mut insert.columns, Privileges::INSERT)?;
        if !self.flat.defaults.is_empty() {
            defaults::fill_in(insert, &self.flat.defaults)?;
        }
        if let Some(ast::OnInsert::OnConflict(on)) = &mut insert.on {
            self.on_conflict(on)?;
        }
        self.returning(&mut insert.returning, &[])?;
        let table = &self.flat.table;
        let schema = crate::pg_catalog::relations::schema_name(self.planner.catalog, table.schema);
        insert.table =
            ast::TableObject::TableName(vec![quoted(&schema), quoted(&table.name)].into());
        insert.table_alias = Some(ast::TableAliasWithoutColumns {
            explicit: true,
            alias: quoted(BASE),
        });
        Ok(())
    }

    fn on_conflict(&self, on: &mut ast::OnConflict) -> Result<()> {
        if let Some(ast::ConflictTarget::Columns(names)) = &mut on.conflict_target {
            for name in names {
                if name.value.starts_with(syntax::MARK) {
                    return Err(Error::unsupported(
                        "ON CONFLICT with an expression or a condition on a view",
                    ));
                }
                self.column(name, Privileges::SELECT)?;
            }
        }
        if let ast::OnConflictAction::DoUpdate(update) = &mut on.action {
            let proposed = [self.item(columns::EXCLUDED)];
            self.assignments(&mut update.assignments, &proposed)?;
            if let Some(condition) = &mut update.selection {
                self.expression(condition, &proposed)?;
            }
        }
        Ok(())
    }
}

pub(super) fn is_overriding(column: &Ident) -> bool {
    [syntax::OVERRIDING_SYSTEM, syntax::OVERRIDING_USER].contains(&column.value.as_str())
}
