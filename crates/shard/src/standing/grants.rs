//! The standing leases that a store has granted, of all its shards.

use super::LEASE_MILLIS;
use smallvec::SmallVec;
use txn::kv::Span;
use txn::shard_server::LeaseId;
use types::{StoreId, Timestamp};

/// See the module.
#[derive(Debug)]
pub(crate) struct Grants {
    /// By how much clocks may differ.
    offset_millis: u64,
    grants: Vec<Grant>,
    ended_at: Timestamp,
}

#[derive(Debug)]
struct Grant {
    holder: StoreId,
    table: Span,
    lease: LeaseId,
    /// All commits above it are announced.
    since: Timestamp,
    until: Timestamp,
    /// The holder has not acknowledged an announcement.
    is_withdrawn: bool,
}

/// Which stores have acknowledged the announcement of a commit.
#[derive(Clone, Debug, Default)]
pub struct Receipts {
    pub(crate) name: u64,
    pub(crate) not_after: Timestamp,
    pub(crate) stores: SmallVec<[StoreId; 4]>,
}

impl Grants {
    pub(crate) fn new(offset_millis: u64) -> Self {
        Grants {
            offset_millis,
            grants: Vec::new(),
            ended_at: Timestamp::ZERO,
        }
    }

    /// Forgets those that are over by every clock.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        let offset = self.offset_millis;
        let is_over = |grant: &mut Grant| grant.until.plus_millis(offset) < now;
        for ended in self.grants.extract_if(.., is_over) {
            self.ended_at = self.ended_at.max(ended.until);
        }
    }

    /// Holders of leases that are forgotten may have served reads up to here.
    pub(crate) fn ended_at(&self) -> Timestamp {
        self.ended_at
    }

    /// Where a lease ends that is granted now, under a shard's lease that ends at `lease_end`.
    pub(crate) fn until(now: Timestamp, lease_end: Timestamp) -> Timestamp {
        now.plus_millis(LEASE_MILLIS).min(lease_end)
    }

    /// Grants or renews one. All commits that have a timestamp are below `now`. The answer: since when all commits are
    /// announced to this holder; `None`: it has to wait for the end of its last lease.
    pub(crate) fn grant(
        &mut self,
        (holder, table): (StoreId, &Span),
        lease: LeaseId,
        now: Timestamp,
        until: Timestamp,
    ) -> Option<Timestamp> {
        let mut known = self.grants.iter_mut();
        let Some(grant) = known.find(|it| it.holder == holder && it.table == *table) else {
            self.grants.push(Grant {
                holder,
                table: table.clone(),
                lease,
                since: now,
                until,
                is_withdrawn: false,
            });
            return Some(now);
        };
        if grant.is_withdrawn || !lease.keeps_locks_of(grant.lease) {
            return None;
        }
        grant.until = grant.until.max(until);
        Some(grant.since)
    }

    /// The stores that hold a lease on keys that are written, each once.
    pub(crate) fn holders(&self, is_written: impl Fn(&Span) -> bool) -> SmallVec<[StoreId; 4]> {
        let concerned = self.grants.iter().filter(|it| is_written(&it.table));
        let mut holders: SmallVec<[StoreId; 4]> = concerned.map(|it| it.holder).collect();
        holders.sort_unstable();
        holders.dedup();
        holders
    }

    /// Renews none of the holder's present leases. The answer: after when they are over by every clock.
    pub(crate) fn withdraw(&mut self, holder: StoreId) -> Timestamp {
        let mut until = Timestamp::ZERO;
        for grant in self.grants.iter_mut().filter(|it| it.holder == holder) {
            grant.is_withdrawn = true;
            until = until.max(grant.until);
        }
        until.plus_millis(self.offset_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLDER: StoreId = StoreId(2);

    fn table() -> Span {
        Span {
            start: "a".into(),
            end: "b".into(),
        }
    }

    fn grant(grants: &mut Grants, millis: u64) -> Option<u64> {
        let now = Timestamp::from_millis(millis);
        grants.expire(now);
        let until = Grants::until(now, Timestamp::MAX);
        let since = grants.grant((HOLDER, &table()), LeaseId::default(), now, until);
        since.map(Timestamp::millis)
    }

    #[test]
    fn a_lease_that_is_renewed_in_time_is_the_same() {
        let mut grants = Grants::new(500);
        assert_eq!(grant(&mut grants, 1_000), Some(1_000));
        assert_eq!(grant(&mut grants, 2_200), Some(1_000));
        assert_eq!(grant(&mut grants, 3_600), Some(3_600), "over at 3,500");
        assert_eq!(grants.ended_at().millis(), 3_000);
        assert_eq!(grants.holders(|_| true)[..], [HOLDER]);
        assert!(grants.holders(|_| false).is_empty());
    }

    #[test]
    fn a_holder_that_has_missed_an_announcement_cannot_keep_writers_waiting() {
        let mut grants = Grants::new(500);
        grant(&mut grants, 1_000);
        assert_eq!(grants.withdraw(HOLDER).millis(), 2_300);
        assert_eq!(grant(&mut grants, 1_200), None);
        assert_eq!(grant(&mut grants, 2_301), Some(2_301));
    }
}
