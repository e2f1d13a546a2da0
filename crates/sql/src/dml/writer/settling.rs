//! What is due at a statement's end, and what of it waits for the end of the transaction.

use super::firing::{SERIES_LEAST, SERIES_MOST};
use super::{Begun, Pending, Writer};
use crate::access::Actor;
use crate::catalog::descriptor::{ForeignKey, ReferentialAction};
use crate::context::StatementContext;
use crate::dml::DeferredChecks;
use crate::dml::PreparedSet;
use crate::dml::prepared::Prepared;
use crate::query::KeptRows;
use std::collections::VecDeque;
use std::sync::Arc;
use txn::Transaction;
use txn::kv::Isolation;
use types::{Result, Row, SqlState};

/// The checks, actions and AFTER triggers that a part of a statement leaves for the end of the whole.
pub struct Unfinished {
    set: Arc<PreparedSet>,
    pending: VecDeque<Pending>,
    events: Vec<Begun>,
    memory: Option<KeptRows>,
}

impl std::fmt::Debug for Unfinished {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} checks and triggers", self.pending.len())
    }
}

impl Unfinished {
    /// Returns what waits for the end of the transaction.
    pub async fn finish(
        self,
        txn: &mut Transaction,
        ctx: &StatementContext,
    ) -> Result<DeferredChecks> {
        let ctx = ctx.with_calls();
        let mut writer = Writer::new(&self.set, txn, &ctx);
        writer.pending = self.pending;
        writer.events = self.events;
        writer.memory = self.memory;
        writer.finish().await?;
        writer.end_events().await?;
        let mut left = DeferredChecks::default();
        if !writer.deferred.is_empty() {
            left.add(Arc::clone(&self.set), std::mem::take(&mut writer.deferred));
        }
        Ok(left)
    }
}

impl Writer<'_> {
    /// Takes away what is due, because more of the statement follows. `set` is its own. `None`: nothing is due.
    pub fn postpone(&mut self, set: &Arc<PreparedSet>) -> Option<Unfinished> {
        if self.pending.is_empty() && self.events.is_empty() {
            return None;
        }
        Some(Unfinished {
            set: Arc::clone(set),
            pending: std::mem::take(&mut self.pending),
            events: std::mem::take(&mut self.events),
            memory: self.memory.take(),
        })
    }

    /// [`Writer::finish`] for a batch of COPY. The checks of rows whose parents a later batch may bring stay due.
    pub async fn finish_batch(&mut self) -> Result<()> {
        self.orphans = Some(VecDeque::new());
        self.finish().await?;
        self.pending = self.orphans.take().unwrap_or_default();
        // Of all that was counted only these stay.
        self.memory = None;
        (0..self.pending.len()).try_for_each(|_| self.keep(&Row::new()))
    }

    /// Does what foreign keys demand of the statement's changes.
    pub async fn finish(&mut self) -> Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        if self.ctx.is_replica() {
            self.pending
                .retain(|it| matches!(it, Pending::Trigger { .. }));
        }
        if self.set.has_regions {
            Box::pin(self.settle_near()).await?;
        }
        if self
            .pending
            .iter()
            .any(|it| !matches!(it, Pending::Trigger { .. }))
        {
            self.see_newest().await?;
        }
        if self.has_checks_between_triggers() {
            Box::pin(self.try_checks()).await?;
        }
        // What actions add from here on takes its turn.
        self.unsettled = usize::MAX;
        while let Some(pending) = self.pending.pop_front() {
            self.ctx.pace().await?;
            if self.is_deferred(&pending)? {
                self.deferred.push(pending);
            } else {
                self.settle(pending).await?;
            }
        }
        Ok(())
    }

    /// Those would keep the calls from being a series.
    fn has_checks_between_triggers(&self) -> bool {
        let new = || self.pending.iter().skip(self.unsettled);
        new()
            .filter(|it| matches!(it, Pending::Trigger { .. }))
            .count()
            >= SERIES_LEAST
            && new().any(|it| matches!(it, Pending::Child { .. }))
    }

    /// Runs checks that were deferred, but for those whose constraints still are.
    pub async fn run_deferred(&mut self, checks: Vec<Pending>) -> Result<()> {
        self.pending.extend(checks);
        self.finish().await
    }

    /// Rows that refer to ours may have been committed while we waited for our lock.
    pub(super) async fn see_newest(&mut self) -> Result<()> {
        if self.txn.isolation() == Isolation::ReadCommitted {
            self.txn.restart_statement().await?;
        }
        Ok(())
    }

    fn is_deferred(&self, pending: &Pending) -> Result<bool> {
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
                while self.calls_before_series == 0 && self.pending.len() >= SERIES_LEAST {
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
                    && refers_to_itself(&prepared, key, self.ctx)
                {
                    orphans.push_back(Pending::Child { table, key, at });
                    return Ok(());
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
