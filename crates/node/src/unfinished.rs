//! Transactions over several shards whose gateway is gone: any store that holds a part of one ends it. So it does with the holds of
//! prepared transactions that nobody has released.

use crate::inbox::Ended;
use crate::registry::Registry;
use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use shard::replica::Unfinished;
use shard::{LocalShards, Replica};
use sharding::ShardId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use txn::TxnId;
use txn::gateway::Gateway;
use txn::kv::Key;

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a gateway may be silent: it says three times in this time that it is still there.
const PATIENCE: Duration = Duration::from_secs(1);
/// Between two looks whether a hold still has its record. Each is one read in the system shard.
const HOLD_PAUSE: Duration = Duration::from_secs(2);
/// Transactions that are ended at the same time: a gateway may leave thousands behind.
const AT_ONCE: usize = 1024;

/// Of a transaction, and for a hold its shard.
type Name = (TxnId, Option<ShardId>);

/// Runs until the store has stopped.
pub(crate) async fn run(shards: Arc<LocalShards>, gateway: Arc<Gateway>, registry: Arc<Registry>) {
    let mut ended = registry.inbox.ended();
    drop(registry);
    // Side by side: a large transaction takes until all of its parts are resolved.
    let mut running = FuturesUnordered::new();
    let mut names = BTreeSet::new();
    let mut pause = shards.clock.sleep_about(PAUSE);
    loop {
        tokio::select! {
            biased;
            _ = ended.wait_for(|ended| *ended >= Ended::Writer) => return,
            Some(name) = running.next() => drop(names.remove(&name)),
            () = &mut pause => {
                pause = shards.clock.sleep_about(PAUSE);
                for it in shards.unfinished(PATIENCE) {
                    if names.len() < AT_ONCE && names.insert((it.txn, None)) {
                        running.push(finish(&gateway, it).left_future());
                    }
                }
                let now = shards.clock.monotonic_nanos();
                let before = now.saturating_sub(HOLD_PAUSE.as_nanos() as u64);
                for replica in shards.replicas.watched() {
                    let room = AT_ONCE - names.len();
                    for (name, record) in replica.holds_to_look_after(before, now, room) {
                        if names.insert((name, Some(replica.shard))) {
                            let look = look_after(&gateway, Arc::clone(&replica), name, record);
                            running.push(look.right_future());
                        }
                    }
                }
            }
        }
    }
}

async fn finish(gateway: &Gateway, it: Unfinished) -> Name {
    if let Err(error) = gateway.finish(it.txn, &it.shards, it.outcome).await {
        // A shard does not answer: it is looked at again.
        tracing::debug!(%error, "a transaction cannot be ended yet");
    }
    (it.txn, None)
}

async fn look_after(gateway: &Gateway, replica: Arc<Replica>, name: TxnId, record: Key) -> Name {
    // What fails is done at the next look, here or by the next lease holder.
    if let Ok(true) = gateway.is_abandoned(name, &record).await {
        tracing::debug!(%name, shard = replica.shard.0, "a hold is abandoned");
        let _ = replica.decide(name, None);
    }
    (name, Some(replica.shard))
}
