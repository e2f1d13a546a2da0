//! Snapshots that transactions share: `pg_export_snapshot()` and SET TRANSACTION SNAPSHOT, as `pg_dump --jobs` uses them.
//!
//! A snapshot's name is its timestamp. It can be imported at any node, in the same database, as long as the transaction that
//! has exported it is open or the replication slot that came with it is there. The exporter holds the history meanwhile.

use super::Session;
use crate::context::StatementContext;
use crate::streams::slots;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use txn::{Isolation, SnapshotGuard};
use types::{Datum, Error, Result, SqlState, Timestamp};

/// What a session's open transaction has exported.
#[derive(Default)]
pub(crate) struct Exported {
    snapshots: Mutex<BTreeMap<Timestamp, SnapshotGuard>>,
    /// Spares the end of each other transaction the lock.
    has_any: AtomicBool,
}

impl Exported {
    pub(crate) fn timestamps(&self) -> Vec<u64> {
        self.snapshots.lock().keys().map(|at| at.0).collect()
    }

    pub(super) fn end_transaction(&self) {
        if self.has_any.load(Ordering::Acquire) {
            self.has_any.store(false, Ordering::Relaxed);
            self.snapshots.lock().clear();
        }
    }
}

/// `pg_export_snapshot()`. The statement's snapshot is one of all shards.
pub(crate) fn export(ctx: &StatementContext, _: &[Datum]) -> Result<Datum> {
    let (instance, session) = ctx.effects.session()?;
    let (exported, at) = (&session.exported, ctx.view.at);
    let guard = instance.coordinator.hold_snapshot(at);
    exported.snapshots.lock().insert(at, guard);
    exported.has_any.store(true, Ordering::Release);
    Ok(Datum::Text(snapshot_name(at).into()))
}

/// In the form of PostgreSQL's names.
pub(super) fn snapshot_name(at: Timestamp) -> String {
    format!("{:08X}-{:08X}-1", at.0 >> 32, at.0 as u32)
}

impl Session {
    /// SET TRANSACTION SNAPSHOT.
    pub(super) async fn run_set_snapshot(&mut self, name: &str) -> Result<&'static str> {
        self.ensure_active();
        if self.active_mut()?.txn.isolation() == Isolation::ReadCommitted {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ",
            ));
        }
        let at = self.find_exported(name).await?;
        self.active_mut()?.txn.begin_at(at)?;
        slots::require_history(self.instance.coordinator.shards(), at).await?;
        // This node may not have heard of all that was defined before.
        self.see_definitions().await?;
        Ok("SET")
    }

    async fn find_exported(&mut self, name: &str) -> Result<Timestamp> {
        if !name
            .chars()
            .all(|it| matches!(it, '0'..='9' | 'A'..='F' | '-'))
        {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid snapshot identifier: \"{name}\""),
            ));
        }
        let instance = Arc::clone(&self.instance);
        let is_named = |(_, at): &(u32, u64)| snapshot_name(Timestamp(*at)) == name;
        let slots = slots::all(instance.coordinator.shards()).await?.into_iter();
        let of_slots = slots.filter_map(|slot| Some((slot.database, slot.exported?)));
        // With their databases. Where nothing is written, transactions get the same timestamp.
        let mut found = Vec::from_iter(of_slots.filter(is_named));
        if found.iter().all(|it| it.0 != self.database_oid) {
            for session in instance.survey(false).await.sessions {
                let of_session = session.exported.iter().map(|at| (session.database, *at));
                found.extend(of_session.filter(is_named));
            }
        }
        match found.iter().find(|it| it.0 == self.database_oid) {
            Some((_, at)) => Ok(Timestamp(*at)),
            None if found.is_empty() => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("snapshot \"{name}\" does not exist"),
            )
            .hint("The transaction that has called pg_export_snapshot() must still be open.")),
            None => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot import a snapshot from a different database",
            )),
        }
    }
}
