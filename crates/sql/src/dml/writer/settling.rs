//! What is due at a statement's end, and what of it waits for the end of the transaction.

use super::firing::{SERIES_LEAST, SERIES_MOST};
use super::{Pending, Writer};
use crate::access::Actor;
use crate::catalog::descriptor::{ForeignKey, ReferentialAction};
use txn::kv::Isolation;
use types::Result;

impl Writer<'_> {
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
                self.require_parent(&prepared, key, &values).await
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
