//! Reads beside commits in flight.
//!
//! A read waits for the commits in flight at or below its snapshot that write its keys, and for no others.
//!
//! # Which of them a new snapshot holds
//! In a cluster of one shard, none: all snapshots lie below them, so no read ever waits. With several shards, all. A slow commit
//! here may lie below a quick one elsewhere, and a snapshot of both shards between the two. A client that saw the quick one and
//! then read below the slow one would see them in the other order than that snapshot does (a *long fork*).
//!
//! Snapshots never go back: a gateway that has read the catalog at one cannot run a statement at an older one.

use super::{Closed, Replica};
use futures::channel::oneshot;
use std::sync::atomic::Ordering;
use txn::Footprint;
use types::Timestamp;

impl Replica {
    /// The same as [`Replica::snapshot_timestamp`], but as low as it can be, so that read leases of other shards may vouch for it.
    pub fn least_snapshot_timestamp(&self) -> Timestamp {
        let is_decided = !self.has_prepared();
        let newest = Timestamp(self.newest.load(Ordering::Relaxed)).max(self.decided_at());
        let snapshot = self.snapshot_timestamp();
        match is_decided {
            true => newest.min(snapshot),
            false => snapshot,
        }
    }

    /// The timestamp of a new snapshot, as far as this shard has a say. See the module.
    pub fn snapshot_timestamp(&self) -> Timestamp {
        let newest = Timestamp(self.newest.load(Ordering::Relaxed));
        let acknowledged = self.safe_timestamp().max(self.decided_at());
        if newest <= acknowledged {
            return acknowledged;
        }
        let given = || Timestamp(self.newest_snapshot.load(Ordering::SeqCst));
        let is_only_shard = self.is_only_shard();
        if is_only_shard && given() <= acknowledged {
            return acknowledged;
        }
        let state = self.state.lock();
        if state.closed.is_some() {
            // The commits of a failed store never end.
            return acknowledged;
        }
        // Gateways hear of a definition only once it is applied.
        if !is_only_shard && state.catalog_at <= acknowledged {
            self.newest_snapshot.fetch_max(newest.0, Ordering::SeqCst);
        }
        acknowledged.max(given())
    }

    fn is_only_shard(&self) -> bool {
        let descriptor = self.descriptor.load();
        descriptor.start.is_empty() && descriptor.end.is_none()
    }

    /// Moves all later commits above `at`, and waits for those in flight below it that write a key, or the keys from one to below
    /// another. `None`: no need to.
    pub fn raise(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: Timestamp,
    ) -> Option<oneshot::Receiver<()>> {
        if at <= self.settled_at() {
            return None;
        }
        let mut state = self.state.lock();
        if state.lease.is_none() {
            // It went just now: the receiver is cancelled.
            return Some(oneshot::channel().1);
        }
        self.observe(&mut state, at);
        let (last, _) = state
            .sequencer
            .in_flight_up_to(at)
            .rfind(|(_, footprint)| footprint.writes(start, end))?;
        let (sender, receiver) = oneshot::channel();
        // The commits that a failed store has left open never end.
        if !matches!(state.closed, Some(Closed::Failed(_))) {
            state.readers.entry(last).or_default().push(sender);
        }
        Some(receiver)
    }

    /// Moves all later commits above `at`, and says where those in flight below it write. `None`: the lease has gone.
    pub fn raise_without_waiting(&self, at: Timestamp) -> Option<Vec<Footprint>> {
        let mut state = self.state.lock();
        state.lease?;
        self.observe(&mut state, at);
        let in_flight = state.sequencer.in_flight_up_to(at);
        Some(in_flight.map(|(_, footprint)| footprint.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::lapse_tests::{commit, commit_key, holder, millis};
    use txn::kv::Key;
    use types::key::{CATALOG_TABLE_ID, index_prefix};

    #[test]
    fn a_read_waits_only_for_commits_that_write_its_keys() {
        let replica = holder();
        assert!(commit(&replica, 1100).is_ok());
        let at = millis(1200);
        assert!(replica.raise(b"other", None, at).is_none());
        assert!(replica.raise(b"a", Some(b"key"), at).is_none());
        assert!(replica.raise(b"key", None, millis(1050)).is_none());
        let mut row = replica.raise(b"key", None, at).unwrap();
        let mut span = replica.raise(b"a", Some(b"z"), at).unwrap();
        assert_eq!((row.try_recv(), span.try_recv()), (Ok(None), Ok(None)));
        replica.complete(&[millis(1100)], 0);
        assert_eq!(row.try_recv(), Ok(Some(())));
        assert_eq!(span.try_recv(), Ok(Some(())));
    }

    #[test]
    fn a_snapshot_holds_commits_in_flight_once_there_is_another_shard() {
        let replica = holder();
        assert!(commit(&replica, 1100).is_ok());
        assert!(replica.snapshot_timestamp() < millis(1100));
        let mut half = (*replica.descriptor()).clone();
        half.end = Some(Key::from_static(b"m"));
        replica.set_descriptor(half);
        assert_eq!(replica.snapshot_timestamp(), millis(1100));
    }

    #[test]
    fn snapshots_do_not_go_back_beside_a_definition_or_after_the_last_merge() {
        let replica = holder();
        let whole = (*replica.descriptor()).clone();
        let mut half = whole.clone();
        half.end = Some(Key::from_static(b"m"));
        replica.set_descriptor(half);
        assert!(commit(&replica, 1100).is_ok());
        assert_eq!(replica.snapshot_timestamp(), millis(1100));
        assert!(commit_key(&replica, &index_prefix(CATALOG_TABLE_ID, 1), 1200).is_ok());
        assert_eq!(replica.snapshot_timestamp(), millis(1100));
        replica.set_descriptor(whole);
        assert_eq!(replica.snapshot_timestamp(), millis(1100));
        replica.complete(&[millis(1100), millis(1200)], 0);
        assert_eq!(replica.snapshot_timestamp(), millis(1200));
    }
}
