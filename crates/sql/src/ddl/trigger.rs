//! CREATE, ALTER, COMMENT ON and DROP TRIGGER; ENABLE and DISABLE TRIGGER.

use super::DdlContext;
use super::attached::{self, lock, position, put};
use super::context::wrong_kind;
use super::names::{ident, no_column, object_name};
use crate::access::{Privileges, denied};
use crate::catalog::Relation;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::routines::{Enabled, Trigger, pseudo};
use crate::dml::triggers::PreparedTrigger;
use crate::functions::triggers::{BuiltInTrigger, MODDATETIME};
use sqlparser::ast;
use syntax::{Amendment, CreateTrigger, RoutineName, TriggerChange, TriggerStatement};
use txn::kv::LockMode;
use types::routine::{Event, RoutineKind, Timing};
use types::{Error, Result, SqlState};

pub(super) async fn execute(
    d: &mut DdlContext<'_>,
    statement: &TriggerStatement,
) -> Result<&'static str> {
    let may_miss = statement.change == TriggerChange::Amend(Amendment::Drop { if_exists: true });
    match change(d, statement).await {
        Err(error) if may_miss => attached::skip_missing::<Trigger>(d, error),
        done => done,
    }
}

async fn change(d: &mut DdlContext<'_>, statement: &TriggerStatement) -> Result<&'static str> {
    let ((schema, relation), name) = (object_name(d, &statement.relation)?, ident(&statement.name));
    let mut table = match d.require(schema.as_deref(), &relation)? {
        found @ (Relation::Table(_) | Relation::View(_)) => {
            match &statement.change {
                TriggerChange::Create(_) => d
                    .rights()
                    .require_on(found.oid(), const { Privileges::of("t") })?,
                _ => d.owned(found.oid()).map(drop)?,
            }
            lock(d, found.oid()).await?
        }
        _ => return Err(wrong_kind(&relation, "a table or view")),
    };
    let place = position(&table.triggers, &table.name, &name);
    let tag = match &statement.change {
        TriggerChange::Create(create) => {
            let mut trigger = define(d, &table, name, create).await?;
            if let Some(place) = place.ok().filter(|_| create.or_replace) {
                let old = table.triggers.remove(place);
                (trigger.oid, trigger.comment) = (old.oid, old.comment);
            }
            table.triggers.push(trigger);
            "CREATE TRIGGER"
        }
        TriggerChange::Amend(amendment) => attached::amend(&mut table.triggers, place?, amendment),
    };
    attached::sort(&mut table.triggers, &relation)?;
    put(d, table).map(|()| tag)
}

pub(super) async fn remove(
    d: &mut DdlContext<'_>,
    relation: ObjectId,
    trigger: ObjectId,
) -> Result<()> {
    let mut table = lock(d, relation).await?;
    table.triggers.retain(|it| it.oid != trigger);
    put(d, table)
}

/// To be called after a definition, which may have dropped what a trigger names in FROM.
pub(super) async fn follow(d: &mut DdlContext<'_>) -> Result<()> {
    for (table, trigger) in d.catalog.orphaned_triggers(d.database) {
        remove(d, table, trigger).await?;
    }
    Ok(())
}

/// The relation in FROM, which is kept from being dropped meanwhile.
async fn referenced(
    d: &mut DdlContext<'_>,
    table: &Table,
    create: &CreateTrigger,
) -> Result<Option<ObjectId>> {
    let Some(name) = &create.referenced else {
        return Ok(None);
    };
    let (schema, name) = object_name(d, name)?;
    let found = d.require(schema.as_deref(), &name)?;
    d.rights()
        .require_on(found.oid(), const { Privileges::of("t") })?;
    if d.catalog.is_temporary_schema(found.schema()) && found.schema() != table.schema {
        return Err(
            Error::unsupported("a temporary table in FROM of a permanent table's trigger")
                .hint("Leave out FROM."),
        );
    }
    d.refresh(found.oid(), LockMode::Share).await?;
    Ok(Some(d.require(schema.as_deref(), &name)?.oid()))
}

/// The object id of a trigger's function, which is kept from being dropped meanwhile.
async fn function_of(d: &mut DdlContext<'_>, create: &CreateTrigger) -> Result<ObjectId> {
    let function = RoutineName {
        kind: Some(RoutineKind::Function),
        name: create.function.clone(),
        parameters: Some(Vec::new()),
    };
    let function = match d.require_routine(&function) {
        Ok(found) => d.lock_routine(found.oid, LockMode::KeyShare).await?,
        Err(missing) => {
            let mut names = crate::query::names::object_name(&function.name);
            let (name, schema) = (names.pop().unwrap_or_default(), names.pop());
            let path = &d.statement.settings.search_path;
            let extension = d.catalog.extension_by_name(d.database, &name).filter(|it| {
                name == MODDATETIME.name && d.catalog.reaches(it, path, schema.as_deref())
            });
            let built_in = BuiltInTrigger::named(&name).map(|own| own.oid);
            return built_in.or(extension.map(|it| it.oid)).ok_or(missing);
        }
    };
    d.rights().require(function.object(), Privileges::EXECUTE)?;
    if function.returns != pseudo::TRIGGER {
        return Err(Error::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("function {} must return type trigger", function.name),
        ));
    }
    Ok(function.oid)
}

async fn define(
    d: &mut DdlContext<'_>,
    table: &Table,
    name: String,
    create: &CreateTrigger,
) -> Result<Trigger> {
    let function = function_of(d, create).await?;
    let columns = create.columns.iter().map(ident).map(|it| {
        table
            .column_position(&it)
            .ok_or_else(|| no_column(&table.name, &it))
    });
    let columns = columns.collect::<Result<_>>()?;
    let mut when = create.when.clone();
    when.iter_mut()
        .for_each(|when| super::definition_types::bind_expression(d, when));
    let mut trigger = Trigger {
        oid: d.ids.object_id().await?,
        name,
        function,
        arguments: create.arguments.clone(),
        timing: create.timing,
        events: create.events.clone(),
        columns,
        for_each_row: create.for_each_row,
        when: when.as_ref().map(ToString::to_string),
        old_table: create.old_table.as_ref().map(ident),
        new_table: create.new_table.as_ref().map(ident),
        is_constraint: create.is_constraint,
        referenced_table: referenced(d, table, create).await?,
        deferred: create.deferred,
        enabled: Enabled::Origin,
        comment: None,
    };
    check(&trigger, d.catalog.view(table.oid).is_some())?;
    let planner = d.analyser.planner_for(d.catalog)?;
    let prepare = |it: &Trigger| PreparedTrigger::new(&planner, table.oid, &table.row_type(), it);
    prepare(&trigger)?;
    if let Some(when) = when {
        let fixed = super::time_literals::fixed(d, &when, |it| {
            prepare(&Trigger {
                when: Some(it.to_string()),
                ..trigger.clone()
            })
        });
        trigger.when = Some(fixed.to_string());
    }
    Ok(trigger)
}

fn check(trigger: &Trigger, is_view: bool) -> Result<()> {
    let (wrong, refused, invalid) = (
        SqlState::WRONG_OBJECT_TYPE,
        SqlState::FEATURE_NOT_SUPPORTED,
        SqlState::INVALID_OBJECT_DEFINITION,
    );
    let has = |event| trigger.events.contains(&event);
    let (row, instead) = (trigger.for_each_row, trigger.timing == Timing::InsteadOf);
    let tables = trigger.new_table.is_some() || trigger.old_table.is_some();
    let condition = trigger.condition()?;
    let [reads_new, reads_old] = [0, 1].map(|at| {
        condition
            .as_ref()
            .is_some_and(|it| it.variables[at].is_read)
    });
    let rules = [
        (
            instead && !is_view,
            wrong,
            "tables cannot have INSTEAD OF triggers",
        ),
        (
            is_view && (row && !instead || has(Event::Truncate) || tables),
            wrong,
            "views can only have INSTEAD OF triggers and plain statement triggers",
        ),
        (
            row && has(Event::Truncate),
            refused,
            "TRUNCATE FOR EACH ROW triggers are not supported",
        ),
        (
            instead && !row,
            refused,
            "INSTEAD OF triggers must be FOR EACH ROW",
        ),
        (
            instead && (condition.is_some() || !trigger.columns.is_empty()),
            refused,
            "INSTEAD OF triggers cannot have WHEN conditions or column lists",
        ),
        (
            tables && trigger.timing != Timing::After,
            invalid,
            "transition table name can only be specified for an AFTER trigger",
        ),
        (
            tables
                && (trigger.events.len() > 1
                    || has(Event::Truncate)
                    || !trigger.columns.is_empty()),
            refused,
            "transition tables need one event, without a column list",
        ),
        (
            trigger.new_table.is_some() && has(Event::Delete),
            invalid,
            "NEW TABLE can only be specified for an INSERT or UPDATE trigger",
        ),
        (
            trigger.old_table.is_some() && has(Event::Insert),
            invalid,
            "OLD TABLE can only be specified for a DELETE or UPDATE trigger",
        ),
        (
            !row && (reads_new || reads_old),
            invalid,
            "statement trigger's WHEN condition cannot reference column values",
        ),
        (
            reads_old && has(Event::Insert),
            invalid,
            "INSERT trigger's WHEN condition cannot reference OLD values",
        ),
        (
            reads_new && has(Event::Delete),
            invalid,
            "DELETE trigger's WHEN condition cannot reference NEW values",
        ),
    ];
    rules
        .into_iter()
        .find(|(is_broken, ..)| *is_broken)
        .map_or(Ok(()), |(_, state, message)| {
            Err(Error::new(state, message))
        })
}

/// Of one trigger, of USER, or of ALL, which are also those of foreign keys.
pub(super) fn switch(
    d: &mut DdlContext<'_>,
    table: &Table,
    name: &ast::Ident,
    enabled: Enabled,
) -> Result<()> {
    let mut changed = table.clone();
    match (name.quote_style, ident(name).as_str()) {
        (None, word @ ("all" | "user")) => {
            changed
                .triggers
                .iter_mut()
                .for_each(|it| it.enabled = enabled);
            if word == "all" {
                let mut keys = d.catalog.tables(d.database).flat_map(|it| &it.foreign_keys);
                if !d.is_superuser()
                    && (!table.foreign_keys.is_empty()
                        || keys.any(|key| key.referenced_table == table.oid))
                {
                    return Err(denied(
                        "permission denied: a foreign key has system triggers",
                    ));
                }
                changed.triggers_disabled = enabled == Enabled::Never;
            }
        }
        (_, name) => {
            changed.triggers[position(&table.triggers, &table.name, name)?].enabled = enabled
        }
    }
    d.put_table(changed).map(drop)
}

impl Trigger {
    /// In UPDATE OF or in WHEN.
    pub(super) fn uses_column(&self, position: usize, name: &str) -> bool {
        let condition = self.condition().ok().flatten();
        self.columns.contains(&position)
            || condition.is_some_and(|it| {
                it.fragments[0]
                    .references
                    .iter()
                    .any(|it| it.field.as_deref() == Some(name))
            })
    }
}
