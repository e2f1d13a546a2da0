//! The actions of foreign keys on tables that have rules for them.
//!
//! Rules rewrite statements (decision 40), so such an action is a statement, as each one is in PostgreSQL. It is the body of a function
//! that the session runs as it runs a trigger's: planned at its first call, since a rule may lead back to the same table.

use crate::catalog::descriptor::{ForeignKey, ReferentialAction, Table};
use crate::catalog::routines::{Language, Parameter, Routine};
use crate::ddl::quote_ident;
use crate::query::planner::Planner;
use crate::routines::Callee;
use std::sync::Arc;
use types::routine::{Event, Mode, RoutineKind, Volatility};
use types::{Result, SqlType};

/// The function for a parent's `event`, if the action meets a rule of `declaring`, which is `child` or a table above it. It takes the
/// old values of the key's columns, and for ON UPDATE CASCADE then the new ones.
pub(super) fn function(
    planner: &Planner<'_>,
    key: &ForeignKey,
    [child, declaring]: [&Table; 2],
    event: Event,
) -> Result<Option<Arc<Callee>>> {
    let action = match event {
        Event::Delete => key.on_delete,
        _ => key.on_update,
    };
    let own_event = match action {
        ReferentialAction::NoAction | ReferentialAction::Restrict => return Ok(None),
        ReferentialAction::Cascade => event,
        ReferentialAction::SetNull | ReferentialAction::SetDefault => Event::Update,
    };
    let is_replica = planner.settings.is_replica;
    if !(declaring.rules.iter()).any(|it| it.is_for(own_event, is_replica)) {
        return Ok(None);
    }
    if let Some(calls) = planner.surrounding.calls {
        calls.lock().needs_session = true;
    }
    let takes_new = action == ReferentialAction::Cascade && event == Event::Update;
    let parameter = |position: &usize| Parameter {
        name: String::new(),
        mode: Mode::In,
        type_oid: child.columns[*position].sql_type.oid(),
        default: None,
    };
    let positions = key.columns.repeat(1 + usize::from(takes_new));
    let routine = Routine {
        oid: key.oid,
        name: key.name.clone(),
        owner: declaring.owner,
        security_definer: true,
        kind: RoutineKind::Function,
        parameters: positions.iter().map(parameter).collect(),
        returns: SqlType::Void.oid(),
        language: Language::Sql,
        body: statement(planner, key, [child, declaring], event, action),
        volatility: Volatility::Volatile,
        ..Routine::default()
    };
    Ok(Some(Arc::new(Callee {
        // With their collations.
        types: Vec::from_iter(
            positions
                .iter()
                .map(|at| child.columns[*at].sql_type.clone()),
        ),
        ..Callee::new(planner.catalog, &Arc::new(routine), None)?
    })))
}

fn statement(
    planner: &Planner<'_>,
    key: &ForeignKey,
    [child, declaring]: [&Table; 2],
    event: Event,
    action: ReferentialAction,
) -> String {
    let list = |positions: &[usize], value: &dyn Fn(usize) -> String, separator| {
        let name = |at: &usize| quote_ident(&child.columns[*at].name);
        let items = (1..).zip(positions);
        Vec::from_iter(items.map(|(n, at)| format!("{} = {}", name(at), value(n)))).join(separator)
    };
    let schema = planner.catalog.schema(declaring.schema);
    let schema = schema.map_or_else(String::new, |it| quote_ident(&it.name));
    let only = declaring.partitioning.as_ref().map_or("ONLY ", |_| "");
    let table = format!("{only}{schema}.{}", quote_ident(&declaring.name));
    let condition = list(&key.columns, &|n| format!("${n}"), " AND ");
    let set = match event {
        Event::Delete if action == ReferentialAction::Cascade => {
            return format!("DELETE FROM {table} WHERE {condition}");
        }
        Event::Delete => key.columns_set_on_delete(),
        _ => key.columns.clone(),
    };
    let value = |number: usize| match action {
        ReferentialAction::Cascade => format!("${}", key.columns.len() + number),
        ReferentialAction::SetDefault => "DEFAULT".into(),
        _ => "NULL".into(),
    };
    let set = list(&set, &value, ", ");
    format!("UPDATE {table} SET {set} WHERE {condition}")
}
