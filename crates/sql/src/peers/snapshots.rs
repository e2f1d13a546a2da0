//! Keeps the history that long statements and transactions of other gateways read.
//!
//! A node collects the history that is older than `--gc-ttl` and than all snapshots that it knows of. So a gateway whose oldest
//! snapshot has been open for a round tells all other nodes of it, every round. They hold it until they have not heard of it for
//! [`HOLD`]: the snapshot has ended, or its gateway has. A gateway with short transactions sends nothing.
//!
//! A node that is out of a gateway's reach for longer may collect what that gateway reads. It refuses those reads then.

use super::OLDEST_SNAPSHOT;
use crate::instance::Instance;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use types::{StoreId, Timestamp};

/// Between two looks at the open snapshots. Far below the pause between two sweeps of history.
const ROUND: Duration = Duration::from_secs(2);
/// How long another gateway's snapshot is held after its last message: several may be lost.
const HOLD: Duration = Duration::from_secs(15);

/// For each other gateway its oldest snapshot, and when that was heard of (monotonic nanoseconds).
#[derive(Default)]
pub(crate) struct ForeignSnapshots(Mutex<BTreeMap<StoreId, (Timestamp, u64)>>);

impl ForeignSnapshots {
    /// Takes in what was heard, forgets what is too old, and shows `hold` the oldest snapshot that is left.
    fn update(
        &self,
        heard: Option<(StoreId, Timestamp)>,
        now_nanos: u64,
        hold: impl FnOnce(Option<Timestamp>),
    ) {
        let mut all = self.0.lock();
        all.extend(heard.map(|(node, at)| (node, (at, now_nanos))));
        all.retain(|_, (_, heard)| Duration::from_nanos(now_nanos.saturating_sub(*heard)) < HOLD);
        hold(all.values().map(|(at, _)| *at).min());
    }
}

impl Instance {
    /// Starts the rounds, which last as long as the instance.
    pub(super) fn tell_of_snapshots(self: &Arc<Self>) {
        self.every(ROUND, "snapshots", |instance, _: &mut ()| {
            Box::pin(async move {
                instance.hold_foreign_snapshots(None);
                instance.tell_oldest_snapshot();
            })
        });
    }

    /// `body`: the sender's number and its timestamp, eight bytes each.
    pub(super) fn hear_of_snapshot(&self, body: &[u8]) {
        if let ([node, at], []) = body.as_chunks() {
            let node = StoreId(u64::from_be_bytes(*node));
            self.hold_foreign_snapshots(Some((node, Timestamp(u64::from_be_bytes(*at)))));
        }
    }

    fn hold_foreign_snapshots(&self, heard: Option<(StoreId, Timestamp)>) {
        let hold = |oldest| self.coordinator.snapshots().hold_foreign(oldest);
        self.foreign_snapshots
            .update(heard, self.env.clock.monotonic_nanos(), hold);
    }

    fn tell_oldest_snapshot(&self) {
        let recent = self.physical_time().minus_millis(ROUND.as_millis() as u64);
        let oldest = self.coordinator.snapshots().oldest_chosen();
        let (Some(peers), Some(oldest)) = (self.peers.get(), oldest.filter(|at| *at < recent))
        else {
            return;
        };
        let (own, oldest) = (peers.own_node().0.to_be_bytes(), oldest.0.to_be_bytes());
        let message = Bytes::from([&[OLDEST_SNAPSHOT], &own[..], &oldest[..]].concat());
        self.tell_others(message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_snapshot_of_a_silent_gateway_is_let_go() {
        let snapshots = ForeignSnapshots::default();
        let held = |heard: Option<(u64, u64)>, seconds: u64| {
            let mut held = None;
            let heard = heard.map(|(node, at)| (StoreId(node), Timestamp(at)));
            snapshots.update(heard, seconds * 1_000_000_000, |at| held = at);
            held.map(|at| at.0)
        };
        assert_eq!(held(Some((2, 50)), 0), Some(50));
        assert_eq!(held(Some((3, 70)), 10), Some(50));
        assert_eq!(held(None, 16), Some(70));
        assert_eq!(held(Some((3, 90)), 20), Some(90));
        assert_eq!(held(None, 36), None);
    }
}
