//! A foreign key as the row that refers sees it: its parent must be there, and stay.

use super::{Pending, Writer, found, require_same_partitions, same_values};
use crate::context::ReadView;
use crate::direct::AccessPath;
use crate::direct::cursor::Reader;
use crate::direct::query::matches;
use crate::dml::key_types::Link;
use crate::dml::prepared::Prepared;
use crate::dml::{MAX_RESTARTS, violations};
use std::sync::Arc;
use txn::LockedRow;
use txn::kv::{Isolation, Key, LockMode, WaitPolicy};
use types::{Datum, Result, Row};

/// Checks that are looked at for rows to be locked ahead.
const PARENTS_AHEAD: usize = 256;

/// Whether an update has given a row another key, so that a check may look for it where it no longer is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moved {
    No,
    /// The job that validates a foreign key may have passed its new place.
    Stored,
    /// This transaction has written it before. That check may be deferred, or be that of a statement around this one.
    Own,
}

impl Writer<'_> {
    /// `old`: the row before an update.
    pub(super) fn queue_children(
        &mut self,
        prepared: &Prepared,
        old: Option<(&Row, Moved)>,
        new: &Row,
        at: &Key,
    ) {
        for (number, outgoing) in prepared.outgoing.iter().enumerate() {
            if let Some((old, moved)) = old
                && (moved == Moved::No || moved == Moved::Stored && !outgoing.key.not_valid)
                && same_values(old, new, &outgoing.key.columns)
            {
                continue;
            }
            if outgoing
                .key
                .columns
                .iter()
                .all(|position| new[*position].is_null())
            {
                continue;
            }
            self.pending.push_back(Pending::Child {
                table: prepared.table.oid,
                key: number,
                at: at.clone(),
            });
        }
    }

    pub(super) async fn require_parent(
        &mut self,
        child: &Prepared,
        number: usize,
        values: &[Datum],
    ) -> Result<()> {
        let outgoing = &child.outgoing[number];
        let key = &outgoing.key;
        if values.iter().any(Datum::is_null) {
            if key.match_full && !values.iter().all(Datum::is_null) {
                return Err(violations::partly_null(child, key));
            }
            return Ok(());
        }
        let link = Link {
            key,
            child: &child.table,
            parent: &outgoing.parent,
        };
        let missing =
            |ctx| violations::missing_parent(child, key, &outgoing.parent.name, values, ctx);
        let Some(wanted) = link.in_parent(values) else {
            return Err(missing(self.ctx));
        };
        let point = outgoing.primary_point(&wanted, self.ctx);
        let present = match point {
            _ if key.has_period => Box::pin(self.keep_cover(outgoing, &wanted)).await?,
            Some(point) => match point? {
                Some(point) => {
                    self.lock_parents_ahead(child, number, &point).await?;
                    self.keep_parent(&point).await?
                }
                None => false,
            },
            None => match Box::pin(self.parent_looked_up(outgoing, &wanted)).await? {
                Some(parent) => self.keep_parent(&parent).await?,
                None => self.lock_referenced(outgoing, &wanted).await?,
            },
        };
        if present {
            return Ok(());
        }
        Box::pin(require_same_partitions(self.ctx, &[outgoing.parent.oid])).await?;
        Err(missing(self.ctx))
    }

    /// `first` is the key of a row that the check at hand wants to be there: asks for those of the next checks, too, where
    /// that spares exchanges with another node.
    pub(super) async fn lock_parents_ahead(
        &mut self,
        child: &Prepared,
        number: usize,
        first: &[u8],
    ) -> Result<()> {
        let mode = LockMode::KeyShare;
        if self.in_turn.is_empty() || !self.txn.is_far(first, mode) {
            return Ok(());
        }
        let mut parents = vec![Key::copy_from_slice(first)];
        for pending in self.in_turn.iter().take(PARENTS_AHEAD) {
            if matches!(pending, Pending::Child { table, key, .. } if *table == child.table.oid && *key == number)
                && let Some(parent) = self.parent_key(pending)?
                && !parents.contains(&parent)
            {
                parents.push(parent);
            }
        }
        let parents = self.txn.far_rows(parents, mode);
        self.txn.lock_ahead(parents, mode).await
    }

    /// Keeps a row that others are to refer to. As in PostgreSQL, one that is not there yet is not waited for.
    async fn keep_parent(&mut self, key: &[u8]) -> Result<bool> {
        let locked = self.txn.keep_key(key, WaitPolicy::SkipLocked).await?;
        if locked != LockedRow::Skipped {
            return Ok(found(locked).is_some());
        }
        self.see_newest().await?;
        // Only its absence counts as read.
        if self.unnoted_view()?.get(key).await?.is_none() && self.txn.get(key).await?.is_none() {
            return Ok(false);
        }
        let locked = self.txn.keep_key(key, self.ctx.wait_policy()).await?;
        Ok(found(locked).is_some())
    }

    /// The transaction's snapshot, for reads that SERIALIZABLE need not validate.
    fn unnoted_view(&self) -> Result<ReadView> {
        let shards = Arc::clone(&self.ctx.view.shards);
        Ok(ReadView {
            overlay: self.txn.overlay(),
            ..ReadView::committed(shards, self.txn.read_timestamp()?)
        })
    }

    /// Finds a row that meets the path's condition, and keeps it from going away.
    pub(super) async fn lock_match(&mut self, path: &AccessPath, values: &[Datum]) -> Result<bool> {
        if self.txn.isolation() != Isolation::ReadCommitted
            && Box::pin(self.keep_match(path, values)).await?
        {
            return Ok(true);
        }
        let (mode, policy) = (LockMode::KeyShare, self.ctx.wait_policy());
        for _ in 0..=MAX_RESTARTS {
            let mut is_gone = false;
            let mut cursor = path.open(values, self.ctx, Some(1))?;
            while let Some((key, seen)) = cursor.next(&mut Reader::Transaction(self.txn)).await? {
                self.ctx.pace().await?;
                // Children without an index are found among all rows of their table.
                if path.residual.is_some() && !matches(path, &seen, values, self.ctx)? {
                    continue;
                }
                let locked = self.txn.lock_row(&key, mode, policy).await?;
                is_gone |= matches!(locked, LockedRow::Changed(_));
                if let Some(value) = found(locked)
                    && matches(path, &value, values, self.ctx)?
                {
                    return Ok(true);
                }
                self.txn.let_go(&key);
            }
            // It may have got another primary key only, and another row its old one.
            if !is_gone || !self.txn.raise_snapshot(self.set.spans()).await? {
                break;
            }
        }
        Ok(false)
    }

    /// The same above READ COMMITTED, whatever else has become of the row. `false` says nothing of conflicts.
    async fn keep_match(&mut self, path: &AccessPath, values: &[Datum]) -> Result<bool> {
        let view = self.unnoted_view()?;
        let mut cursor = path.open(values, self.ctx, Some(1))?;
        while let Some((key, _)) = cursor.next(&mut Reader::View(&view)).await? {
            self.ctx.pace().await?;
            let locked = self.txn.keep_key(&key, self.ctx.wait_policy()).await?;
            if let Some(value) = found(locked)
                && matches(path, &value, values, self.ctx)?
            {
                return Ok(true);
            }
            self.txn.let_go(&key);
        }
        Ok(false)
    }
}
