//! The node with the register's lease keeps it short, and ends the ids that nobody else will: those of lost gateways, of prepared
//! transactions that were rolled back, and those that the counter has skipped.

use super::TransactionIds;
use crate::instance::Instance;
use crate::peers::RUNNING_IDS;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use types::Result;

/// Between two sweeps, and between two messages of a gateway. A snapshot reads a row for each id that has ended in this time.
const ROUND: Duration = Duration::from_millis(500);
/// An id is ended after so many rounds without word of it. Rounds, not time: a sweeper that stalls hears nothing either.
const SILENT_ROUNDS: u32 = 8;
/// Of one commit, which stays a small one with three rows for each.
const MAX_SWEPT_IDS: usize = 333;

impl Instance {
    /// Starts the sweeper's rounds.
    pub(crate) fn sweep_transaction_ids(self: &Arc<Self>) {
        self.every(ROUND, "sweeper of ids", |instance, _: &mut ()| {
            Box::pin(async move {
                let ids = &instance.transaction_ids;
                if !ids.register.is_leased_here() || ids.sweep().await.is_err() {
                    // It may be this node that is out of reach.
                    ids.silences.lock().clear();
                }
            })
        });
    }

    /// Starts the rounds in which a gateway speaks for its ids. To all nodes: an idle one does not know where the lease is.
    pub(crate) fn tell_of_transaction_ids(self: &Arc<Self>) {
        self.every(ROUND, "running ids", |instance, _: &mut ()| {
            Box::pin(async move {
                let running = instance.transaction_ids.running.lock().clone();
                if !running.is_empty() {
                    let body = running.into_iter().flat_map(u64::to_be_bytes);
                    instance.tell_others(Bytes::from_iter([RUNNING_IDS].into_iter().chain(body)));
                }
            })
        });
    }
}

impl TransactionIds {
    /// `body`: the ids of another gateway's transactions, eight bytes each.
    pub fn hear(&self, body: &[u8]) {
        let mut silences = self.silences.lock();
        for id in body.as_chunks().0 {
            silences.remove(&u64::from_be_bytes(*id));
        }
    }

    async fn sweep(&self) -> Result<()> {
        let (mut ended, running) = self.register.ended_and_running().await?;
        ended.extend(self.count_silences(&running));
        for some in ended.chunks(MAX_SWEPT_IDS) {
            self.register.sum_up(some).await?;
        }
        Ok(())
    }

    /// Counts a round for the ids that the register has as running. Returns those that are taken for lost.
    fn count_silences(&self, running: &BTreeSet<u64>) -> Vec<u64> {
        let foreign = running - &*self.running.lock();
        let mut silences = self.silences.lock();
        silences.retain(|id, _| foreign.contains(id));
        let is_lost = |id: &u64| {
            let rounds = silences.entry(*id).or_default();
            *rounds = SILENT_ROUNDS.min(*rounds + 1);
            *rounds == SILENT_ROUNDS
        };
        foreign.into_iter().filter(is_lost).collect()
    }
}
