//! A partition's *floor*: a time below which its index has no entry.
//!
//! Deleted entries stay for as long as history does, hours of them. A sweep begins at the floor and so walks over those of two minutes
//! at most, also the first one of a new owner.
//!
//! The runner keeps the floor [`LAG_MICROS`] behind its clock, and not above the first entry. A transaction that commits an entry of
//! half that age or more locks the floor and lowers it. So a raise either sees that entry, or comes before the lowering.

use super::ledger::SCAN_BYTES;
use super::{Aftermath, encode, keys};
use crate::instance::Instance;
use std::sync::atomic::Ordering;
use txn::kv::{LockMode, ReadScope, ScanRequest, Span, WaitPolicy};
use txn::{Isolation, Transaction};
use types::Result;

/// Far more than a commit takes, and than clocks differ. The floor is raised in steps of this, too.
const LAG_MICROS: i64 = 60_000_000;

impl Aftermath {
    /// To be called last before the commit. `is_slow`: the commit may be long in coming.
    pub(crate) async fn lower_floors(
        &self,
        instance: &Instance,
        txn: &mut Transaction,
        is_slow: bool,
    ) -> Result<()> {
        let safe = instance.env.clock.wall_micros() - LAG_MICROS / 2;
        for (partition, due) in self.due.into_iter().enumerate() {
            // The floor is above `safe` only if the clock was set back.
            let known = instance.sagas.floors[partition].load(Ordering::Relaxed);
            let Some(due) = due.filter(|due| is_slow || *due < safe.max(known)) else {
                continue;
            };
            let policy = WaitPolicy::Wait {
                deadline_nanos: None,
            };
            let key = keys::floor(partition);
            txn.lock(&key, LockMode::Update, policy).await?;
            // Not `lock_and_get`: that the floor has moved since the snapshot is no conflict.
            let floor = match txn.written(&key)? {
                Some(own) => super::decode(&own)?,
                None => read(instance, partition).await?,
            };
            if due < floor {
                // It may have become read-only after it wrote.
                txn.set_read_only(false);
                txn.put(key, encode(&due))?;
            }
        }
        Ok(())
    }
}

/// Raises the floor if that is worth a commit, and gives it.
pub(super) async fn raise(instance: &Instance, partition: usize) -> Result<i64> {
    let wanted = instance.env.clock.wall_micros() - LAG_MICROS;
    if wanted - read(instance, partition).await? >= LAG_MICROS
        && let Err(error) = raise_to(instance, partition, wanted).await
    {
        tracing::debug!("the floor of due sagas stays: {error}");
    }
    let floor = read(instance, partition).await?;
    instance.sagas.floors[partition].store(floor, Ordering::Relaxed);
    Ok(floor)
}

async fn raise_to(instance: &Instance, partition: usize, wanted: i64) -> Result<()> {
    let key = keys::floor(partition);
    let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
    if !txn
        .lock(&key, LockMode::Update, WaitPolicy::SkipLocked)
        .await?
    {
        return Ok(());
    }
    let floor = read(instance, partition).await?;
    let raised = first_entry(instance, partition, floor, wanted)
        .await?
        .unwrap_or(wanted);
    if raised > floor {
        txn.put(key, encode(&raised))?;
        txn.commit().await?;
    }
    Ok(())
}

async fn read(instance: &Instance, partition: usize) -> Result<i64> {
    let floor = instance.newest_row(&keys::floor(partition)).await?;
    Ok(floor.unwrap_or(0))
}

/// The due time of the first entry between two times.
async fn first_entry(
    instance: &Instance,
    partition: usize,
    from: i64,
    to: i64,
) -> Result<Option<i64>> {
    let shards = instance.coordinator.shards();
    let [start, end] = [from, to].map(|micros| keys::due_from(partition, micros));
    let mut span = Span { start, end };
    let at = shards
        .read_timestamp(ReadScope::Spans(std::slice::from_ref(&span)))
        .await?;
    while span.start < span.end {
        let page = shards.scan(ScanRequest {
            span: span.clone(),
            at,
            reverse: false,
            limit: 1,
            limit_bytes: SCAN_BYTES,
        });
        let page = page.await?;
        if let Some((key, ..)) = page.rows.first() {
            return Ok(Some(keys::Item::of_due_key(key)?.0));
        }
        let Some(resume) = page.resume else { break };
        span.start = resume;
    }
    Ok(None)
}
