//! Checks of foreign keys that a statement of many rows settles while it runs, so that they need not be kept.
//!
//! A row whose parent is there and locked needs no later check, even if the constraint is deferred: whatever the transaction
//! does to either of the two afterwards queues a check of its own. All others wait for the end of the statement, which may
//! still bring their parents.

use super::{Pending, Writer, found};
use std::collections::VecDeque;
use txn::kv::{Key, LockMode, WaitPolicy};
use types::{Datum, Result};

/// Checks that gather before they are tried.
const EARLY_CHECKS: usize = 512;

impl Writer<'_> {
    pub(super) async fn settle_early(&mut self) -> Result<()> {
        if self.pending.len() >= EARLY_CHECKS {
            let checks = std::mem::take(&mut self.pending);
            self.pending = Box::pin(self.try_checks(checks)).await?;
            self.put_aside()?;
        }
        Ok(())
    }

    /// Gives back those that are not settled.
    pub(super) async fn try_checks(
        &mut self,
        mut checks: VecDeque<Pending>,
    ) -> Result<VecDeque<Pending>> {
        let mode = LockMode::KeyShare;
        let mut parents = Vec::with_capacity(checks.len());
        for check in &checks {
            parents.push(self.parent_key(check)?);
        }
        let mut present: Vec<Key> = Vec::new();
        let mut wanted: Vec<Key> = parents.iter().flatten().cloned().collect();
        wanted.sort_unstable();
        wanted.dedup();
        for (number, parent) in wanted.iter().enumerate() {
            self.ctx.pace().await?;
            let ahead = self.txn.far_rows(wanted[number..].iter().cloned(), mode);
            self.txn.lock_ahead(ahead, mode).await?;
            let locked = self.txn.keep_key(parent, WaitPolicy::SkipLocked).await?;
            present.extend(found(locked).map(|_| parent.clone()));
        }
        // A parent may also be a row that the statement looks at later, and leaves unchanged.
        self.txn.keep_locks();
        let mut parents = parents.into_iter();
        checks.retain(|_| {
            let parent = parents.next().flatten();
            parent.is_none_or(|parent| present.binary_search(&parent).is_err())
        });
        Ok(checks)
    }

    /// The row that a check wants to be there, if it is referred to by its primary key. Of several places, the nearest.
    pub(super) fn parent_key(&self, check: &Pending) -> Result<Option<Key>> {
        let Pending::Child { table, key, at } = check else {
            return Ok(None);
        };
        let child = self.set.get(*table)?;
        let Some(row) = self.txn.written(at)? else {
            return Ok(None);
        };
        let outgoing = &child.outgoing[*key];
        let values = child.codec.decode_row(&row, &outgoing.key.columns)?;
        if outgoing.is_indirect || values.iter().any(Datum::is_null) {
            return Ok(None);
        }
        // What is wrong with a value is said when its turn comes.
        let point = outgoing.path.near_primary_point(&values, self.ctx);
        let point = point.filter(|_| outgoing.partitions.is_none());
        Ok(point.and_then(|point| point.ok()?).map(Key::from))
    }
}
