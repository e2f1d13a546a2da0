//! A database becomes another one as in a restore, from a snapshot in place of files: `CREATE DATABASE … TEMPLATE`.
//!
//! All is written in the statement's transaction, so a copy that fails or is cancelled leaves nothing. No session knows the new data ids
//! before the commit, so rows need no locks.

use super::binding::{Binding, Reserved};
use super::exchange::Exchange;
use super::format::Record;
use super::places::Places;
use super::renumbering::renumbered;
use super::request::Object;
use super::restoring::write_rules;
use super::selection::{Replay, Selection, database_of};
use crate::catalog::descriptor::{Database, Descriptor, Role};
use crate::catalog::ids::IdAllocator;
use crate::catalog::sequences::state_row;
use crate::catalog::store::{self, for_each_row, span_of};
use crate::context::{ReadView, StatementContext};
use crate::large_objects;
use futures::TryStreamExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::Transaction;
use txn::kv::Key;
use types::{Result, key};

/// The definitions of a copy, which are still to be written.
pub(crate) struct Copied {
    /// The database itself is among them, with the attributes of its template.
    pub descriptors: Vec<Descriptor>,
    /// The roles that have default privileges in the copy, with only those.
    pub roles: Vec<Role>,
    /// How it differs from its template.
    pub notes: Vec<String>,
}

/// Writes rows, index entries, large objects and the states of sequences, as `view` shows those of `template`.
pub(crate) async fn copy_database(
    template: &Database,
    view: ReadView,
    ids: &IdAllocator,
    txn: &mut Transaction,
    ctx: &StatementContext,
) -> Result<Copied> {
    let selection = Arc::new(select(template, &view, ctx).await?);
    let mut own_ids = selection.object_ids.clone();
    own_ids.retain(|id| selection.catalog.role(*id).is_none());
    let counts = (own_ids.len() as u32, selection.tables.len() as u32);
    let (objects, data) = ids.reserve_runs(counts.0, counts.1).await?;
    let reserved = Reserved { objects, data };
    let mut binding = Binding {
        ids: own_ids.into_iter().zip(objects..).collect(),
        ..Binding::default()
    };
    binding.exchange = Exchange::new(&binding.ids, &selection.catalog);
    let mut roles = Vec::new();
    let of_roles = selection.roles.iter().cloned().map(Descriptor::Role);
    for mut descriptor in selection.descriptors.iter().cloned().chain(of_roles) {
        ctx.pause().await?;
        if let Descriptor::Table(table) = &mut descriptor {
            reserved.move_rows(&selection, table, &binding.exchange);
        }
        match renumbered(&descriptor, &selection.catalog, &mut |id| binding.id(id))? {
            Descriptor::Role(role) if role.default_acls.is_empty() => {}
            Descriptor::Role(role) => roles.push(role),
            other => binding.descriptors.push(other),
        }
    }
    write_rules(&binding, &ctx.catalog, txn)?;
    copy_sequences(&selection, &binding, txn, ctx).await?;
    let tables = selection.tables.iter();
    let tables = tables.map(|table| span_of(&key::table_prefix(table.data_id)));
    let spans = Vec::from_iter(tables.chain(large_objects::spans(Some(template.oid))));
    let places = Places::new(&selection, reserved, &binding, &selection.catalog);
    let mut pages = view.pages(spans);
    while let Some(page) = pages.try_next().await? {
        ctx.pause().await?;
        let records = page.rows.into_iter().map(|(key, value, _)| Record {
            key,
            at: 0,
            value: Some(value),
        });
        let batch = places.batch(records.collect(), &mut Replay::default())?;
        batch.write(txn)?;
    }
    Ok(Copied {
        descriptors: binding.descriptors,
        roles,
        notes: selection.notes.clone(),
    })
}

/// Of the snapshot itself: the session's catalog may be older than the rows.
async fn select(template: &Database, view: &ReadView, ctx: &StatementContext) -> Result<Selection> {
    ctx.pause().await?;
    let mut rows = BTreeMap::new();
    for id in store::BACKED_UP {
        let span = span_of(&key::table_prefix(id));
        let keep = |key: &Key, row: &Key, _| {
            let home = key::is_catalog_key(key).then(|| database_of(row));
            if home.flatten().is_none_or(|home| home == template.oid) {
                rows.insert(key.clone(), row.clone());
            }
            ctx.cancel.check()
        };
        for_each_row(&view.shards, span, view.at, keep).await?;
    }
    Selection::new(rows, &Object::Database(template.name.clone()), false)
}

/// They go on where the template's stand. State rows are ahead of that, and serve where the session does not know the sequence yet.
async fn copy_sequences(
    selection: &Selection,
    binding: &Binding,
    txn: &mut Transaction,
    ctx: &StatementContext,
) -> Result<()> {
    for descriptor in &selection.descriptors {
        let Descriptor::Sequence(sequence) = descriptor else {
            continue;
        };
        let key_of = |oid| store::sequence_key(oid, sequence.generation);
        let Some(stored) = selection.rows.get(&key_of(sequence.oid)[..]) else {
            continue;
        };
        let row = match ctx.catalog.sequence(sequence.oid) {
            Some(known) if **known == *sequence => {
                state_row(ctx.effects.sequence_row(sequence.oid).await?).into()
            }
            _ => stored.clone(),
        };
        txn.put(key_of(binding.id(sequence.oid)), row)?;
    }
    Ok(())
}
