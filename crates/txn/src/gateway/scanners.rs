//! Which replica scans a shard for large queries, and what it needs of the lease holder (decision 76).
//!
//! The shards of a table are dealt to their replicas in the gateway's region, the oldest shard first, each to the store that has
//! the fewest so far. Leases play no part, and a shard that is split off comes last. So all gateways of a region choose alike, and
//! go on doing so: a store's column cache stays of use. Drained stores get none.

use super::asking::{Shared, Target};
use super::scans::within;
use crate::kv::{Changes, Key, Span};
use futures::future::{Either, select};
use sharding::ShardDescriptor;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use types::{MaybeReady, StoreId, Timestamp};

/// How long a lease holder is searched for that knows of changes. Rows of the past can be read without one.
const CHANGES_PATIENCE: Duration = Duration::from_secs(2);

impl Shared {
    /// See [`crate::kv::Shards::scanners`].
    pub(super) fn scanners(&self, rows: &Span) -> Vec<(Key, Option<StoreId>)> {
        let router = self.router.load();
        let routes = Vec::from_iter(router.overlapping(&rows.start, Some(&rows.end)));
        let is_near = |store| !self.geography.is_far(store);
        // There is nothing to share.
        if matches!(&routes[..], [only] if only.holder.is_none_or(is_near)) {
            return Vec::new();
        }
        let shards = Vec::from_iter(routes.iter().map(|route| route.shard));
        let ends = shards.iter().map(|shard| within(rows, shard).end);
        let drained = self.geography.drained.load();
        let may_scan = |store| is_near(store) && !drained.contains(&store);
        ends.zip(deal(&shards, may_scan)).collect()
    }

    /// See [`crate::kv::Shards::catch_up_to_scan`]. The replica bounds the wait.
    pub(super) fn catch_up_to_scan(&self, key: &[u8], at: Timestamp) -> MaybeReady<()> {
        let router = self.router.load();
        let route = router.route(key);
        match self.answers_here(&route, at) {
            true => MaybeReady::ready(()),
            false => self.local.catch_up(route.shard.id, at).map(drop),
        }
    }

    /// See [`crate::kv::Shards::ask_changes`].
    pub(super) async fn ask_changes(
        self: Arc<Self>,
        span: Span,
        after: Timestamp,
        upto: Timestamp,
    ) -> Changes {
        let timeout = self.env.clock.sleep(CHANGES_PATIENCE);
        let target = Target::At(span.start.clone());
        let asking = pin!(self.ask(target, None, move |server, asked| {
            server.ask_changes(asked.shard.id, &span, after, upto)
        }));
        match select(asking, timeout).await {
            Either::Left((Ok(changes), _)) => changes,
            _ => Changes::Unknown,
        }
    }
}

/// A store for each shard that has a replica that may scan.
fn deal(shards: &[&ShardDescriptor], may_scan: impl Fn(StoreId) -> bool) -> Vec<Option<StoreId>> {
    let by_age = BTreeMap::from_iter(shards.iter().enumerate().map(|(place, it)| (it.id, place)));
    let mut counts = BTreeMap::<StoreId, usize>::new();
    let mut dealt = vec![None; shards.len()];
    for (id, place) in by_age {
        let stores = shards[place].replicas.iter().map(|replica| replica.store);
        let mut stores = Vec::from_iter(stores.filter(|store| may_scan(*store)));
        stores.sort_unstable();
        // Or the first shard of every table would go to the same store.
        let turn = id.0 as usize % stores.len().max(1);
        stores.rotate_left(turn);
        dealt[place] = stores.into_iter().min_by_key(|it| counts.get(it).copied());
        if let Some(store) = dealt[place] {
            *counts.entry(store).or_default() += 1;
        }
    }
    dealt
}

#[cfg(test)]
mod tests {
    use super::*;
    use sharding::{Replica, ShardId};

    /// Of shards with these ids that are on stores 1 to 3; 0: none.
    fn dealt(ids: &[u64], near: &[u64]) -> Vec<u64> {
        let shards = Vec::from_iter(ids.iter().map(|id| ShardDescriptor {
            id: ShardId(*id),
            start: Key::new(),
            end: None,
            replicas: (1..=3).map(|it| Replica::voter(StoreId(it), it)).collect(),
            next_replica: 4,
            generation: 1,
        }));
        let stores = deal(&Vec::from_iter(&shards), |store| near.contains(&store.0));
        Vec::from_iter(stores.iter().map(|it| it.map_or(0, |store| store.0)))
    }

    #[test]
    fn stores_get_equal_parts_and_keep_them_over_a_split() {
        assert_eq!(dealt(&[3, 6, 9], &[1, 2, 3]), [1, 2, 3]);
        assert_eq!(dealt(&[3, 11, 6, 9], &[1, 2, 3]), [1, 3, 2, 3]);
    }

    #[test]
    fn stores_in_other_regions_get_nothing() {
        assert_eq!(dealt(&[3, 6, 9], &[2]), [2, 2, 2]);
        assert_eq!(dealt(&[3, 6], &[]), [0, 0]);
    }
}
