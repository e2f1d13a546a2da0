//! The end of tombstones and of closed conflicts: they are deleted once they were not written for their table's retention. A stream
//! whose position is older than that is refused ([`super::reading`]), so none misses a deletion unnoticed.

use super::states::{CONFLICTS, STATES, States, body};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::dml::writer::found;
use crate::instance::Instance;
use futures::TryStreamExt;
use replication::conflict::Status;
use replication::{Conflict, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use txn::Isolation;
use txn::kv::{LockMode, WaitPolicy};
use types::Result;

/// How often tables are looked for that are due.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(10);
/// A table is swept so many times within its retention.
const SWEEPS_PER_RETENTION: u64 = 8;
/// But at least every six hours, so that a node which is restarted daily gets to it.
const MAX_PERIOD_MICROS: u64 = 6 * 3600 * 1_000_000;
/// After each page: nothing waits for a sweep.
const PAGE_REST: Duration = Duration::from_millis(10);

/// What one round leaves for the next.
#[derive(Default)]
pub(super) struct Sweeps {
    /// By table: when it was swept here, or first seen, in monotonic nanoseconds.
    swept: BTreeMap<ObjectId, u64>,
    /// The tables, and the catalog's version that has them.
    known: Option<(u64, Vec<States>)>,
}

/// Sweeps the tables that are due.
pub(super) async fn round(instance: &Arc<Instance>, Sweeps { swept, known }: &mut Sweeps) {
    if !instance.keeps_streams() {
        return;
    }
    let version = instance.catalog.version();
    known.take_if(|(own, _)| *own != version);
    let (_, tables) = known.get_or_insert_with(|| (version, tables(&instance.catalog.current())));
    swept.retain(|oid, _| tables.iter().any(|it| it.table.oid == *oid));
    for states in &*tables {
        let now_nanos = instance.env.clock.monotonic_nanos();
        let last_nanos = swept.entry(states.table.oid).or_insert(now_nanos);
        let period_micros = states.replicated().retention_micros / SWEEPS_PER_RETENTION;
        if (now_nanos - *last_nanos) / 1000 >= period_micros.min(MAX_PERIOD_MICROS) {
            *last_nanos = now_nanos;
            if let Err(error) = sweep(instance, states).await {
                tracing::debug!("table {} is swept later: {error}", states.table.name);
            }
        }
    }
}

fn tables(catalog: &Arc<Catalog>) -> Vec<States> {
    let tables = catalog.databases().flat_map(|it| catalog.tables(it.oid));
    tables.filter_map(States::of).collect()
}

async fn sweep(instance: &Instance, states: &States) -> Result<()> {
    let retention_millis = states.replicated().retention_micros / 1000;
    // Readers judge by a present that may be a little behind this clock.
    let margin_millis = LOOK_EVERY.as_millis() as u64;
    let border = instance
        .physical_time()
        .minus_millis(retention_millis + margin_millis);
    for index in [STATES, CONFLICTS] {
        let span = states.span(index);
        let mut pages = instance.view_of(&span).await?.pages([span]);
        while let Some(page) = pages.try_next().await? {
            let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
            for (key, value, _) in page.rows.into_iter().filter(|(.., at)| *at < border) {
                let is_over = match index {
                    STATES => State::decode(body(&value))?.is_tombstone(),
                    _ => Conflict::decode(body(&value))?.status != Status::Open,
                };
                if is_over {
                    let now = txn.lock_and_get(&key, LockMode::Update, WaitPolicy::SkipLocked);
                    if found(now.await?) == Some(value) {
                        txn.delete(key)?;
                    }
                }
            }
            txn.commit().await?;
            instance.env.clock.sleep(PAGE_REST).await;
        }
    }
    Ok(())
}
