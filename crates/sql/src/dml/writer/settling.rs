//! What is due at a statement's end, and what of it waits for the end of the transaction.
//!
//! ```text
//!   rows are written ──► pending ──if many──► earlier, perhaps on disk ──► in turn ──► settled, or deferred
//!                           ▲                                                            │
//!                           └───────────── actions of foreign keys ──────────────────────┘
//! ```
//! The order is kept. Each turn that searches has a snapshot that is newer than the locks of the rows that it is about.

use super::child_scans::LEAST_PARENTS;
use super::firing::{SERIES_LEAST, SERIES_MOST};
use super::{Begun, Pending, Writer};
use crate::access::Actor;
use crate::catalog::descriptor::{ForeignKey, ReferentialAction};
use crate::context::StatementContext;
use crate::dml::DeferredChecks;
use crate::dml::PreparedSet;
use crate::dml::backlog::Backlog;
use crate::dml::deferred::is_void;
use crate::dml::prepared::Prepared;
use crate::explain::TriggerTime;
use std::sync::Arc;
use txn::Transaction;
use txn::kv::Isolation;
use types::{Result, SqlState};

/// The checks, actions and AFTER triggers that a part of a statement leaves for the end of the whole.
pub struct Unfinished {
    set: Arc<PreparedSet>,
    pending: Backlog<Pending>,
    events: Vec<Begun>,
}

impl std::fmt::Debug for Unfinished {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("checks and triggers")
    }
}

impl Unfinished {
    /// Returns what waits for the end of the transaction. A statement trigger that `later` parts have, too, is left to them.
    pub async fn finish(
        self,
        later: &mut [Unfinished],
        txn: &mut Transaction,
        ctx: &StatementContext,
    ) -> Result<DeferredChecks> {
        let ctx = ctx.with_calls();
        let mut writer = Writer::new(&self.set, txn, &ctx);
        writer.events = self.events;
        writer.run_checks(self.pending).await?;
        for begun in std::mem::take(&mut writer.events) {
            let mut others = later.iter_mut().flat_map(|part| &mut part.events);
            match others.find(|other| other.is_like(&begun)) {
                Some(other) => other.absorb(begun)?,
                None => writer.events.push(begun),
            }
        }
        writer.end_events().await?;
        Ok(DeferredChecks::of(&self.set, writer.deferred))
    }
}

impl<'a> Writer<'a> {
    /// Takes away what is due, because more of the statement follows. `set` is its own. `None`: nothing is due.
    pub fn postpone(&mut self, set: &Arc<PreparedSet>) -> Result<Option<Unfinished>> {
        self.put_aside()?;
        if self.earlier.is_empty() && self.events.is_empty() {
            return Ok(None);
        }
        Ok(Some(Unfinished {
            set: Arc::clone(set),
            pending: std::mem::take(&mut self.earlier),
            events: std::mem::take(&mut self.events),
        }))
    }

    /// Moves what is due to the end of `held`, because more rows follow.
    pub fn hold_back(&mut self, held: &mut Backlog<Pending>) -> Result<()> {
        self.put_aside()?;
        let mut due = std::mem::take(&mut self.earlier).into_items();
        due.try_for_each(|it| held.push(it?, self.txn))
    }

    pub(super) fn put_aside(&mut self) -> Result<()> {
        (self.pending.drain(..)).try_for_each(|it| self.earlier.push(it, self.txn))
    }

    /// Does what foreign keys demand of the statement's changes, and fires the AFTER triggers of its rows.
    pub async fn finish(&mut self) -> Result<()> {
        while !(self.pending.is_empty() && self.earlier.is_empty()) {
            self.begin_turn().await?;
            let mut beyond_lookups = usize::MAX;
            while let Some(pending) = self.in_turn.pop_front() {
                self.ctx.pace().await?;
                let (ctx, key) = (self.ctx, self.counted_key(&pending));
                let timer = ctx.timer();
                if (1..beyond_lookups).contains(&self.in_turn.len()) && self.searches(&pending) {
                    beyond_lookups = Box::pin(self.look_up_ahead(&pending)).await?;
                }
                if self.is_deferred(&pending)? {
                    self.deferred.push(pending, self.txn)?;
                } else {
                    self.settle(pending).await?;
                    if let Some((table, key)) = key {
                        timer.end_trigger(key.oid, 1, || named(table, key));
                    }
                    // A later action may look at the parent that this check has locked, and leave it alone.
                    self.txn.keep_locks();
                }
            }
            self.lookups = None;
        }
        Ok(())
    }

    /// Under EXPLAIN ANALYZE: the foreign key of a check or an action, and the table whose change has asked for it.
    fn counted_key(&self, pending: &Pending) -> Option<(&'a Prepared, &'a ForeignKey)> {
        let set = self.ctx.profile.is_some().then_some(self.set)?;
        match pending {
            Pending::Child { table, key, .. } => set
                .get(*table)
                .ok()
                .map(|it| (&**it, &it.outgoing[*key].key)),
            Pending::Parent { table, key, .. } => set
                .get(*table)
                .ok()
                .map(|it| (&**it, &it.incoming[*key].key)),
            Pending::Trigger { .. } | Pending::Unique { .. } => None,
        }
    }

    async fn begin_turn(&mut self) -> Result<()> {
        self.in_turn = match self.earlier.is_empty() {
            true => std::mem::take(&mut self.pending),
            false => self.earlier.pop_page()?.into(),
        };
        let is_trigger = |it: &Pending| matches!(it, Pending::Trigger { .. });
        if self.is_late {
            // The replication role counts as it was when the rows were written.
            (self.in_turn).retain(|it| !is_void(it, self.set, &self.ctx.catalog));
        } else if self.ctx.is_replica() {
            self.in_turn.retain(is_trigger);
        }
        if self.set.has_regions {
            Box::pin(self.settle_near()).await?;
        }
        self.scanned = None;
        if self.in_turn.iter().any(|it| self.searches(it)) {
            self.see_newest().await?;
            if self.in_turn.len() >= LEAST_PARENTS {
                self.scanned = Box::pin(self.scan_for_turn()).await?;
            }
        }
        // Checks between them would keep the calls from being a series.
        if self.in_turn.iter().filter(|it| is_trigger(it)).count() >= SERIES_LEAST
            && (self.in_turn.iter()).any(|it| matches!(it, Pending::Child { .. }))
        {
            let checks = std::mem::take(&mut self.in_turn);
            self.in_turn = Box::pin(self.try_checks(checks)).await?;
        }
        Ok(())
    }

    /// Runs checks that an earlier writer has left, but for those whose constraints are deferred. Nothing else is due.
    pub async fn run_checks(&mut self, checks: Backlog<Pending>) -> Result<()> {
        assert!(self.pending.is_empty() && self.earlier.is_empty());
        self.earlier = checks;
        self.finish().await
    }

    /// Rows that refer to ours may have been committed while we waited for our lock.
    pub(super) async fn see_newest(&mut self) -> Result<()> {
        if self.txn.isolation() == Isolation::ReadCommitted {
            self.txn.raise_snapshot(self.set.spans()).await?;
        }
        Ok(())
    }

    /// Whether it looks for rows at a snapshot. A parent that is referred to by its primary key comes with its lock.
    pub(super) fn searches(&self, pending: &Pending) -> bool {
        match pending {
            Pending::Trigger { .. } => false,
            Pending::Child { table, key, at } => {
                let is_point = |child: &Arc<Prepared>| child.outgoing[*key].is_by_primary_key();
                self.set.has_regions
                    || !self.set.get(*table).is_ok_and(is_point)
                    || self.txn.has_written(at) != Ok(true)
            }
            Pending::Unique { .. } | Pending::Parent { .. } => true,
        }
    }

    pub(super) fn is_deferred(&self, pending: &Pending) -> Result<bool> {
        let defers = |key: &ForeignKey| match &self.ctx.constraints {
            Some(modes) => modes.defers(key),
            None => key.initially_deferred,
        };
        Ok(match pending {
            Pending::Trigger { table, trigger, .. } => {
                let trigger = &self.set.get(*table)?.triggers[*trigger].trigger;
                let modes = self.ctx.constraints.as_ref();
                trigger.deferred.is_some_and(|initially| {
                    modes.map_or(initially, |it| it.is_deferred(trigger.oid, initially))
                })
            }
            Pending::Child { table, key, .. } => defers(&self.set.get(*table)?.outgoing[*key].key),
            Pending::Unique { table, index, .. } => {
                let index = &self.set.get(*table)?.table.indexes[*index];
                match &self.ctx.constraints {
                    Some(modes) => modes.defers_unique(index),
                    None => index.deferral() == Some(true),
                }
            }
            Pending::Parent {
                table, key, new, ..
            } => {
                let incoming = &self.set.get(*table)?.incoming[*key].key;
                let action = if new.is_some() {
                    incoming.on_update
                } else {
                    incoming.on_delete
                };
                action == ReferentialAction::NoAction && defers(incoming)
            }
        })
    }

    async fn settle(&mut self, pending: Pending) -> Result<()> {
        match pending {
            Pending::Trigger {
                table,
                trigger,
                event,
                rows,
                role,
            } => {
                let _actor = self.ctx.call_as(Actor::Role(role));
                Box::pin(self.fire_after(table, trigger, event, rows)).await?;
                // That call has made the plans which a series needs.
                self.calls_before_series = self.calls_before_series.saturating_sub(1);
                while self.calls_before_series == 0 && self.in_turn.len() >= SERIES_LEAST {
                    match Box::pin(self.fire_series(table, trigger, event, role)).await? {
                        SERIES_MOST => {}
                        SERIES_LEAST.. => break,
                        _ => self.calls_before_series = SERIES_MOST,
                    }
                }
                Ok(())
            }
            Pending::Child { table, key, at } => {
                let prepared = self.set.get(table)?.clone();
                let Some(value) = self.txn.get(&at).await? else {
                    return Ok(());
                };
                let columns = &prepared.outgoing[key].key.columns;
                let values = prepared.codec.decode_row(&value, columns)?;
                let checked = self.require_parent(&prepared, key, &values).await;
                if let (Err(error), Some(orphans)) = (&checked, &mut self.orphans)
                    && error.state == SqlState::FOREIGN_KEY_VIOLATION
                    // A trigger of a later row may write the parent.
                    && (refers_to_itself(&prepared, key, self.ctx) || !self.events.is_empty())
                {
                    return orphans.push(Pending::Child { table, key, at }, self.txn);
                }
                checked
            }
            Pending::Unique { table, index, at } => {
                let prepared = self.set.get(table)?.clone();
                self.require_unique(&prepared, index, &at).await
            }
            Pending::Parent {
                table,
                key,
                old,
                new,
            } => {
                let prepared = self.set.get(table)?.clone();
                self.release_children(&prepared, key, old, new).await
            }
        }
    }
}

/// Whether the table's nth foreign key refers to the table, or to one that it is a partition of.
fn refers_to_itself(child: &Prepared, number: usize, ctx: &StatementContext) -> bool {
    let parent = child.outgoing[number].key.referenced_table;
    let mut holders = ctx.catalog.with_ancestors(&child.table);
    holders.any(|it| it.oid == parent)
}

fn named(prepared: &Prepared, key: &ForeignKey) -> TriggerTime {
    TriggerTime {
        name: key.name.clone(),
        is_constraint: true,
        relation: prepared.table.name.clone(),
        ..TriggerTime::default()
    }
}
