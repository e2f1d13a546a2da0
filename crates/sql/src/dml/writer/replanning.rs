//! Whether the plan of a running statement still fits the partitions.
//!
//! A statement begins with the locks of the leaves in which it looks for rows. The leaf that a new row goes to is locked when the row
//! comes. If a definition has changed that leaf, or a table related to it, since the statement was planned, the session undoes the statement and plans it again.
//! So too if it looks for rows at a newer snapshot, and a table that it reads or refers to has got a partition meanwhile.

use super::Writer;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::StatementContext;
use crate::ddl::treats_rows_alike;
use crate::dml::prepared::Prepared;
use std::sync::Arc;
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

const CHANGED: &str = "could not serialize access due to a concurrent change of a partition";

/// Whether a statement has failed because its plan does not fit a partition any more.
pub fn is_partition_changed(error: &Error) -> bool {
    error.state == SqlState::SERIALIZATION_FAILURE && error.message == CHANGED
}

/// For a statement that has taken a newer snapshot, in which rows of these tables may be where its plan does not look.
pub async fn require_same_partitions(ctx: &StatementContext, tables: &[ObjectId]) -> Result<()> {
    let tables = tables.iter().filter_map(|oid| ctx.catalog.table(*oid));
    let roots = Vec::from_iter(tables.filter(|it| it.partitioning.is_some()));
    let (false, Ok((instance, _))) = (roots.is_empty(), ctx.effects.session()) else {
        return Ok(());
    };
    instance.see_definitions().await?;
    let now = instance.catalog.current();
    let mut levels = roots.iter().flat_map(|it| ctx.catalog.partition_tree(it));
    replan_if(levels.any(|it| has_other_partitions(&it, &now)))
}

impl Writer<'_> {
    /// Takes a newer snapshot to find rows with. `false`: the transaction must keep its own.
    pub async fn look_again(&mut self) -> Result<bool> {
        if !self.txn.raise_snapshot(self.set.spans()).await? {
            return Ok(false);
        }
        let roots = (self.set.tables()).filter(|it| it.routing.is_some());
        let roots = Vec::from_iter(roots.map(|it| it.table.oid));
        Box::pin(require_same_partitions(self.ctx, &roots)).await?;
        Ok(true)
    }

    pub(super) async fn lock_leaf(&mut self, leaf: &Prepared, first_locks: usize) -> Result<()> {
        let key = &leaf.lock_key;
        let is_held = self.txn.holds(key, LockMode::KeyShare);
        if !is_held {
            let policy = self.ctx.wait_policy();
            self.txn.lock(key, LockMode::KeyShare, policy).await?;
        } else if self.ctx.queue.is_none() {
            // Else a routine of the statement may have locked it, by a newer plan.
            return Ok(());
        }
        let Ok((instance, _)) = self.ctx.effects.session() else {
            return Ok(());
        };
        match !is_held && types::key::is_user_key(key) {
            true => Box::pin(instance.see_definitions()).await?,
            false => instance.catch_up().await?,
        }
        let (planned, now) = (&self.ctx.catalog, instance.catalog.current());
        // A transaction that has changed the catalog itself locks all leaves when a statement begins.
        if Arc::ptr_eq(planned, &now) || is_held && !self.txn.has_asked_since(first_locks, key) {
            return Ok(());
        }
        let related = [planned, &now].map(|it| related_tables(it, &leaf.table));
        replan_if((related.into_iter().flatten()).any(|oid| is_changed(planned, &now, oid)))
    }
}

fn replan_if(is_changed: bool) -> Result<()> {
    match is_changed {
        true => Err(Error::new(SqlState::SERIALIZATION_FAILURE, CHANGED)),
        false => Ok(()),
    }
}

/// The tables whose definitions matter to the writers of a leaf. A level above may get a partition that takes rows from it, or lose it.
/// Foreign keys lead from these to others, and from others to these.
fn related_tables(catalog: &Catalog, leaf: &Arc<Table>) -> Vec<ObjectId> {
    let mut related = Vec::new();
    for level in catalog.with_ancestors(leaf) {
        related.push(level.oid);
        related.extend(catalog.referencing_tables(level.oid).map(|it| it.oid));
    }
    let referenced = (leaf.foreign_keys.iter()).filter_map(|it| catalog.table(it.referenced_table));
    let referenced = referenced.flat_map(|it| catalog.with_descendants(it));
    related.extend(referenced.map(|it| it.oid));
    related
}

/// Whether a table takes other rows than it did, or does something else with them.
fn is_changed(planned: &Catalog, now: &Catalog, oid: ObjectId) -> bool {
    let Some((old, new)) = planned.table(oid).zip(now.table(oid)) else {
        return true;
    };
    let takes_less = |parent: &Arc<Table>| {
        (parent.partitioning.as_ref()).is_some_and(|it| it.default_partition() == Some(oid))
            && has_other_partitions(parent, now)
    };
    planned.with_ancestors(old).nth(1).is_some_and(takes_less)
        || old.version != new.version
            && (!treats_rows_alike(old, new)
                || planned.bound_of(old).map(|it| it.1) != now.bound_of(new).map(|it| it.1))
}

/// By another transaction: a version of the statement's own is ahead of the committed one.
fn has_other_partitions(planned: &Table, now: &Catalog) -> bool {
    (now.table(planned.oid))
        .is_some_and(|it| it.version > planned.version && it.partitioning != planned.partitioning)
}
