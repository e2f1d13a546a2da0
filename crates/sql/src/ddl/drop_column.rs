//! `ALTER TABLE … DROP COLUMN`, with the indexes and constraints that used the column. The column
//! stays in the descriptor as dropped, for rows keep its place.

use super::alter_table::current;
use super::constraints::{columns_used, parse_expression};
use super::context::DdlContext;
use super::drop::{drop_defaults_of, drop_orphaned_foreign_keys, remove_sequence};
use super::names::no_column;
use super::view_text::views_of_column;
use super::{index, rewrite, rows};
use crate::catalog::descriptor::*;
use crate::catalog::store::NameKind;
use std::collections::{BTreeMap, BTreeSet};
use types::Result;

pub(super) async fn drop_column(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    d.cascades |= cascade;
    let table = current(d, oid)?;
    let Some(position) = table.column_position(name) else {
        if !if_exists {
            return Err(no_column(&table.name, name));
        }
        d.notice(format!(
            "column \"{name}\" of relation \"{}\" does not exist, skipping",
            table.name
        ));
        return Ok(());
    };
    let what = format!("column {name} of table {}", table.name);
    super::publication::parts::drop_column(d, &table, position, &what, cascade).await?;
    let mut plan = super::drop::Plan::default();
    plan.lesser
        .extend(super::lesser::statistics::of_column(d, &table, position));
    for view in views_of_column(d, &table, position)? {
        plan.add_view(d, &view, &what);
    }
    let mut generated = Vec::new();
    for (_, column) in table.live_columns() {
        if let Some(text) = &column.generated
            && columns_used(&table, &parse_expression(text)?).contains(&position)
        {
            let dependent = format!("column {} of table {}", column.name, table.name);
            plan.details.push(format!("{dependent} depends on {what}"));
            plan.cascaded.push(dependent);
            generated.push(&column.name);
        }
    }
    plan.execute(d, &what, cascade).await?;
    for name in generated {
        Box::pin(drop_column(d, oid, name, false, cascade)).await?;
    }
    let table = current(d, oid)?;
    let mut changed = (*table).clone();
    let mut of_triggers = super::drop::Plan::default();
    for trigger in changed
        .triggers
        .extract_if(.., |it| it.uses_column(position, name))
    {
        of_triggers.add_dependent(
            format!("trigger {} on table {}", trigger.name, table.name),
            &what,
        );
    }
    of_triggers.execute(d, &what, cascade).await?;
    let primary = changed
        .primary_key
        .as_ref()
        .filter(|key| key.columns.contains(&position))
        .cloned();
    let mut gone = Vec::new();
    for index in &table.indexes {
        if index::columns_needed(&table, index)?.contains(&position) {
            gone.push(index.clone());
        }
    }
    changed
        .indexes
        .retain(|index| gone.iter().all(|other| other.oid != index.oid));
    let mut checks = Vec::new();
    for check in &table.checks {
        if !columns_used(&table, &parse_expression(&check.expression)?).contains(&position) {
            checks.push(check.clone());
        }
    }
    changed.checks = checks;
    changed
        .foreign_keys
        .retain(|key| !key.columns.contains(&position));
    if primary.is_some() {
        changed.primary_key = None;
    }
    drop_orphaned_foreign_keys(d, &mut changed, &what, cascade).await?;
    for index in &gone {
        d.free_name(NameKind::Relation, table.schema, &index.name)
            .await?;
    }
    if let Some(key) = &primary {
        d.free_name(NameKind::Relation, table.schema, &key.name)
            .await?;
    }
    let owned = d.catalog.owned_sequences(oid);
    let mut sequences: BTreeSet<ObjectId> = owned
        .filter(|it| it.owned_by == Some((oid, position)))
        .map(|it| it.oid)
        .collect();
    // OWNED BY may have given the sequence of a serial column to another, or to none.
    let made_for_it = changed.columns[position].owned_sequence.take();
    sequences.extend(made_for_it.filter(|_| table.columns[position].identity.is_some()));
    let column = &mut changed.columns[position];
    column.dropped = true;
    // PostgreSQL's name for what is left; no user column can have it twice.
    column.name = format!("........pg.dropped.{}........", position + 1);
    column.not_null = false;
    column.default = None;
    column.identity = None;
    column.generated = None;
    column.missing = None;
    column.comment = None;
    let rekey = primary.is_some() && !rows::has_stayed_empty(d, &table).await?;
    if rekey {
        changed.data_id = d.data_id_for(&changed).await?;
        for column in &mut changed.columns {
            column.missing = None;
        }
    } else {
        for index in &gone {
            rows::delete_index_entries(d, &table, index).await?;
        }
    }
    let new = d.put_table(changed)?;
    if rekey {
        rewrite::rewrite(d, &table, &new, &BTreeMap::new()).await?;
    }
    for sequence in sequences {
        let sequence = d.lock_sequence(sequence).await?;
        drop_defaults_of(d, &sequence, &what, cascade).await?;
        remove_sequence(d, &sequence).await?;
    }
    Ok(())
}
