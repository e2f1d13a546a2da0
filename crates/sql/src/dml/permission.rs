//! Privileges and policies on the table that a statement changes.
//!
//! A statement that uses columns of its target, in a condition, a value or RETURNING, also needs SELECT on them, and is subject
//! to the policies for SELECT. Which columns it uses is found out only where that makes a difference.
//!
//! Policies for stored rows become a part of the search. Those for new rows are [`RowChecks`], which the writer runs.

use super::change::{Statement, each_assignment};
use super::images::{Images, relation_names};
use super::insert::table_factor;
use super::prepared::Prepared;
use super::row_query::RowQuery;
use crate::access::policy::{Command, Rows};
use crate::access::{Object, Privileges, denied};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::StatementContext;
use crate::direct::{Input, Scalar};
use crate::pg_catalog::relations::schema_name;
use crate::query::permission::{Mark, Noting};
use crate::query::returned::Surrounding;
use crate::query::{CastContext, Planner, Runtime, names};
use crate::waiting::settled;
use sqlparser::ast;
use std::ops::ControlFlow;
use types::{Datum, Result, SqlType};

/// What policies ask of a statement's rows.
#[derive(Default)]
pub struct Guard {
    /// Whose policies decide which stored rows may be changed.
    commands: Vec<Command>,
    /// The same for a row that is not found by a query.
    pub stored: RowChecks,
    pub inserted: RowChecks,
    pub updated: RowChecks,
}

/// Conditions, with the names of restrictive policies.
#[derive(Default)]
pub struct RowChecks(Vec<(Option<String>, RowCheck)>);

enum RowCheck {
    Scalar(Scalar),
    Query(Box<RowQuery>),
}

/// Through a view or a rule, the subqueries of policies read as its owner.
struct ReadAs(ObjectId);

impl ast::VisitorMut for ReadAs {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        if matches!(factor, ast::TableFactor::Table { args: None, .. }) {
            Mark::As(self.0).put_on(factor);
        }
        ControlFlow::Continue(())
    }
}

/// A table as a marked FROM item.
pub(crate) fn target_item(catalog: &Catalog, table: &Table, alias: &str) -> ast::TableWithJoins {
    let quoted = |name: &str| ast::Ident::with_quote('"', name);
    let name = vec![
        quoted(&schema_name(catalog, table.schema)),
        quoted(&table.name),
    ];
    ast::TableWithJoins {
        relation: table_factor(&name.into(), Some(&quoted(alias))),
        joins: Vec::new(),
    }
}

/// Checks an UPDATE or DELETE. `None`: no policies apply.
pub(super) fn of_change(
    planner: &Planner<'_>,
    table: &Table,
    statement: &Statement<'_>,
    declared: &[Option<SqlType>],
) -> Result<Option<Guard>> {
    let rights = planner.target_rights();
    if rights.is_superuser {
        return Ok(None);
    }
    let alias = statement
        .alias
        .map_or_else(|| table.name.clone(), names::fold);
    let items = assigned_values(planner, table, &alias, statement.assignments)?;
    let deletes = statement.assignments.is_empty();
    if deletes {
        rights.require(target(planner, table), Privileges::DELETE)?;
    }
    let mut from = vec![target_item(planner.catalog, table, &alias)];
    from.extend(statement.from.iter().cloned());
    let condition = statement
        .selection
        .filter(|_| syntax::current_of(statement.selection).is_none());
    let mut reads = reads_target(planner, table, &from, condition, &items, declared)?;
    if let Some(returned) = statement.returning {
        reads |= returns_target(planner, table, &alias, &statement.from, returned, declared)?;
    }
    if !rights.is_restricted(table) {
        return Ok(None);
    }
    Guard::new(
        planner,
        table,
        if deletes {
            Command::Delete
        } else {
            Command::Update
        },
        reads,
    )
    .map(Some)
}

/// Checks an INSERT into the columns `given`. `arbiters`: the columns by which ON CONFLICT looks for rows, if it names some.
pub(super) fn of_insert(
    planner: &Planner<'_>,
    table: &Table,
    insert: &ast::Insert,
    given: &[usize],
    arbiters: &[usize],
    declared: &[Option<SqlType>],
) -> Result<Option<Guard>> {
    let rights = planner.target_rights();
    if rights.is_superuser {
        return Ok(None);
    }
    rights.require_columns(target(planner, table), Privileges::INSERT, given)?;
    let alias = insert
        .table_alias
        .as_ref()
        .map_or_else(|| table.name.clone(), |it| names::fold(&it.alias));
    let from =
        super::insert::row_names(&alias).map(|alias| target_item(planner.catalog, table, alias));
    let returned = super::insert::xmax::as_constant(insert, table)?;
    let mut reads = returns_target(planner, table, &alias, &[], &returned, declared)?;
    let mut guard = Guard::default();
    if let Some(ast::OnInsert::OnConflict(on)) = &insert.on
        && on.conflict_target.is_some()
    {
        rights.require_columns(target(planner, table), Privileges::SELECT, arbiters)?;
        reads = true;
        if let ast::OnConflictAction::DoUpdate(update) = &on.action {
            let items = assigned_values(planner, table, &alias, &update.assignments)?;
            reads_target(
                planner,
                table,
                &from,
                update.selection.as_ref(),
                &items,
                declared,
            )?;
            guard = Guard::new(planner, table, Command::Update, reads)?;
        }
    }
    guard.inserted = RowChecks::plan(planner, table, &commands(Command::Insert, reads), Rows::New)?;
    Ok(rights.is_restricted(table).then_some(guard))
}

fn commands(own: Command, reads: bool) -> Vec<Command> {
    std::iter::once(own)
        .chain(reads.then_some(Command::Select))
        .collect()
}

/// Checks that the columns may be updated.
fn assigned_values(
    planner: &Planner<'_>,
    table: &Table,
    alias: &str,
    assignments: &[ast::Assignment],
) -> Result<Vec<ast::SelectItem>> {
    let (rights, mut values) = (planner.target_rights(), Vec::new());
    each_assignment(assignments, table, alias, |position, value| {
        values.extend(value.cloned().map(ast::SelectItem::UnnamedExpr));
        rights.require_columns(target(planner, table), Privileges::UPDATE, &[position])
    })?;
    Ok(values)
}

/// A view with triggers or rules is planned as a table, but errors call it a view.
fn target<'t>(planner: &Planner<'_>, table: &'t Table) -> Object<'t> {
    let noun = planner
        .catalog
        .view(table.oid)
        .map_or(table.kind(), |_| "view");
    Object {
        noun,
        ..table.object()
    }
}

/// [`reads_target`] of a RETURNING clause. `others`: the statement's relations beside the target.
pub(super) fn returns_target(
    planner: &Planner<'_>,
    table: &Table,
    alias: &str,
    others: &[ast::TableWithJoins],
    items: &[ast::SelectItem],
    declared: &[Option<SqlType>],
) -> Result<bool> {
    let (images, items) = Images::of(items, || relation_names(planner, alias, others, declared))?;
    let mut from = vec![target_item(planner.catalog, table, alias)];
    from.extend(images.items(&from[0].relation));
    from.extend(others.iter().cloned());
    reads_target(planner, table, &from, None, items, declared)
}

/// Checks that the target's columns may be read. `false`: none is, or it makes no difference.
fn reads_target(
    planner: &Planner<'_>,
    table: &Table,
    from: &[ast::TableWithJoins],
    condition: Option<&ast::Expr>,
    items: &[ast::SelectItem],
    declared: &[Option<SqlType>],
) -> Result<bool> {
    let rights = planner.target_rights();
    if rights.on(table.object()).has_any(Privileges::SELECT) && !rights.is_restricted(table) {
        return Ok(false);
    }
    let read = planner.columns_read(from, condition, items, Noting::Targets, declared)?;
    for (_, position) in &read {
        rights.require_columns(target(planner, table), Privileges::SELECT, &[*position])?;
    }
    Ok(!read.is_empty())
}

impl Guard {
    pub(super) fn new(
        planner: &Planner<'_>,
        table: &Table,
        command: Command,
        reads: bool,
    ) -> Result<Guard> {
        let commands = commands(command, reads);
        Ok(Guard {
            stored: RowChecks::plan(planner, table, &commands, Rows::Stored)?,
            inserted: RowChecks::default(),
            updated: match command {
                Command::Update => RowChecks::plan(planner, table, &commands, Rows::New)?,
                _ => RowChecks::default(),
            },
            commands,
        })
    }

    /// That of an INSERT whose rows are read.
    pub(super) fn of_returned(planner: &Planner<'_>, table: &Table) -> Result<Guard> {
        let commands = commands(Command::Insert, true);
        Ok(Guard {
            inserted: RowChecks::plan(planner, table, &commands, Rows::New)?,
            ..Guard::default()
        })
    }

    /// Limits the rows that a query finds.
    pub(super) fn mark(&self, target: &mut ast::TableFactor) {
        for command in &self.commands {
            Mark::Policies(*command).put_on(target);
        }
    }

    /// Limits the rows that a condition finds, and that it sees. `None`: that takes a query.
    pub(super) fn before(&self, condition: Option<&Scalar>) -> Option<Scalar> {
        let own = self.stored.0.iter().map(|(_, check)| match check {
            RowCheck::Scalar(scalar) if !scalar.waits() => Some(scalar),
            _ => None,
        });
        let own: Vec<&Scalar> = own.collect::<Option<_>>()?;
        let terms = own
            .into_iter()
            .chain(condition)
            .flat_map(crate::direct::access::conjuncts);
        Some(Scalar::And(terms.cloned().collect()))
    }

    /// What the policies' subqueries read.
    pub(super) fn tables(&self) -> impl Iterator<Item = (ObjectId, u64)> {
        [&self.stored, &self.inserted, &self.updated]
            .into_iter()
            .flat_map(RowChecks::tables)
    }
}

impl RowChecks {
    pub(super) fn tables(&self) -> impl Iterator<Item = (ObjectId, u64)> {
        self.0
            .iter()
            .flat_map(|(_, check)| match check {
                RowCheck::Scalar(_) => &[][..],
                RowCheck::Query(row) => &row.query.tables[..],
            })
            .copied()
    }

    fn plan(
        planner: &Planner<'_>,
        table: &Table,
        commands: &[Command],
        rows: Rows,
    ) -> Result<RowChecks> {
        let rights = planner.target_rights();
        let mut conditions = rights.conditions(table, commands, rows)?;
        if rights.authority != planner.settings.authority {
            for condition in &mut conditions {
                let _ = syntax::walk::visit_mut(
                    &mut condition.expr,
                    &mut ReadAs(rights.authority.role),
                );
            }
        }
        RowChecks::of(
            planner,
            table,
            &table.name,
            conditions
                .into_iter()
                .map(|it| (it.policy, it.expr))
                .collect(),
        )
    }

    /// Named conditions from the catalog, which call the table `alias`.
    pub(super) fn of(
        planner: &Planner<'_>,
        table: &Table,
        alias: &str,
        conditions: Vec<(Option<String>, ast::Expr)>,
    ) -> Result<RowChecks> {
        let planner = Planner {
            surrounding: Surrounding {
                is_stored: true,
                calls: planner.surrounding.calls,
                ..Surrounding::default()
            },
            ..*planner
        };
        let schema = Planner::table_schema(table, alias)?;
        let places: Vec<usize> = table.live_columns().map(|(position, _)| position).collect();
        let input = Input {
            schema: &schema,
            places: Some(&places),
        };
        let mut checks = Vec::new();
        for (name, condition) in conditions {
            let boolean = Some((&SqlType::Bool, CastContext::Implicit));
            let bound = planner.scalar(&condition, &schema, boolean, &mut Vec::new())?;
            let check = match Scalar::compile(&bound, &input) {
                Some(scalar) => RowCheck::Scalar(scalar),
                None => {
                    let items = vec![ast::SelectItem::UnnamedExpr(condition)];
                    RowCheck::Query(Box::new(RowQuery::plan(
                        &planner,
                        items,
                        &[(alias, table)],
                        &mut Vec::new(),
                    )?))
                }
            };
            checks.push((name, check));
        }
        Ok(RowChecks(checks))
    }

    /// The first condition that the row does not meet.
    pub(super) async fn unmet(
        &self,
        row: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<Option<&Option<String>>> {
        for (policy, check) in &self.0 {
            let holds = match check {
                RowCheck::Scalar(scalar) => settled(ctx, |ctx| scalar.holds(row, &[], ctx)).await?,
                RowCheck::Query(query) => {
                    query.run(row, &[], ctx, runtime).await? == [Datum::Bool(true)]
                }
            };
            if !holds {
                return Ok(Some(policy));
            }
        }
        Ok(None)
    }

    /// 42501 unless the row meets all.
    pub(super) async fn require(
        &self,
        target: &Prepared,
        row: &[Datum],
        rows: Rows,
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<()> {
        let mut row = row.to_vec();
        settled(ctx, |ctx| target.generate(&mut row, ctx)).await?;
        let Some(policy) = self.unmet(&row, ctx, runtime).await? else {
            return Ok(());
        };
        let policy = policy
            .as_ref()
            .map_or_else(String::new, |name| format!(" \"{name}\""));
        let clause = if rows == Rows::Stored {
            " (USING expression)"
        } else {
            ""
        };
        Err(denied(format!(
            "new row violates row-level security policy{policy}{clause} for table \"{}\"",
            target.table.name
        )))
    }
}
