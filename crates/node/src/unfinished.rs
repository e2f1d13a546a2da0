//! Transactions over several shards whose gateway is gone: any store that holds a part of one ends it.

use crate::inbox::Ended;
use crate::registry::Registry;
use futures::stream::{FuturesUnordered, StreamExt};
use shard::LocalShards;
use shard::replica::Unfinished;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use txn::TxnId;
use txn::gateway::Gateway;

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a gateway may be silent: it says three times in this time that it is still there.
const PATIENCE: Duration = Duration::from_secs(1);
/// Transactions that are ended at the same time: a gateway may leave thousands behind.
const AT_ONCE: usize = 1024;

/// Runs until the store has stopped.
pub(crate) async fn run(shards: Arc<LocalShards>, gateway: Arc<Gateway>, registry: Arc<Registry>) {
    let mut ended = registry.inbox.ended();
    drop(registry);
    // Side by side: a large transaction takes until all of its parts are resolved.
    let mut running = FuturesUnordered::new();
    let mut names = BTreeSet::new();
    let mut pause = shards.clock.sleep(PAUSE);
    loop {
        tokio::select! {
            biased;
            _ = ended.wait_for(|ended| *ended >= Ended::Writer) => return,
            Some(txn) = running.next() => drop(names.remove(&txn)),
            () = &mut pause => {
                pause = shards.clock.sleep(PAUSE);
                for it in shards.unfinished(PATIENCE) {
                    if names.len() < AT_ONCE && names.insert(it.txn) {
                        running.push(finish(&gateway, it));
                    }
                }
            }
        }
    }
}

async fn finish(gateway: &Gateway, it: Unfinished) -> TxnId {
    if let Err(error) = gateway.finish(it.txn, &it.shards, it.outcome).await {
        // A shard does not answer: it is looked at again.
        tracing::debug!(%error, "a transaction cannot be ended yet");
    }
    it.txn
}
