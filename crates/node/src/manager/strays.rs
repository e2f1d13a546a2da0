//! Replicas that have not heard that they were removed.
//!
//! A leader tells a follower of its removal together with the others, and sends it nothing from then on. Who was cut off or far
//! behind at that moment keeps its replica: one without a vote that nobody writes to. It takes space, keeps a node that is to
//! leave from leaving, and keeps shards that were split off meanwhile from having copies on its store. The manager sees from the
//! reports that it is there, and tells its store. So it does of replicas whose shards have become parts of others.

use super::Manager;
use super::rounds::{Leaders, Reports};
use super::wire::Call;
use crate::inbox::Request;
use bytes::Bytes;
use sharding::ShardId;
use std::collections::BTreeMap;
use types::StoreId;

/// A replica that its group knows no more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stray {
    store: StoreId,
    shard: ShardId,
    replica: u64,
}

impl Manager {
    /// Tells the stores of all strays. `false`: there are none.
    pub(super) fn dismiss_strays(&self, leaders: &Leaders<'_>, reports: &Reports) -> bool {
        let strays = strays(leaders, reports);
        for stray in &strays {
            let Stray {
                store,
                shard,
                replica,
            } = *stray;
            if store == self.identity.store {
                self.leave(shard, replica);
                continue;
            }
            let call = Call::Removed { shard, replica };
            let told = self.transport.call(store, call.encode());
            let task = async move {
                // Whoever does not hear it is told again in the next round.
                let _ = told.await;
            };
            self.env.spawn.spawn("dismissal", Box::pin(task));
        }
        !strays.is_empty()
    }

    /// This store's replica was removed from its group.
    pub(super) fn leave(&self, shard: ShardId, replica: u64) {
        let inbox = &self.registry.inbox;
        inbox.request(Request::Removed { shard, replica });
    }
}

/// Names of replicas are given in order and once, so one that is older than the next and no member was removed for good.
/// Until a majority of those that stay know of the removal, the vote of the one that leaves may be needed to elect somebody who
/// does.
fn strays(leaders: &Leaders<'_>, reports: &Reports) -> Vec<Stray> {
    let replicas = reports.iter().flat_map(|(store, report)| {
        let replicas = report.replicas.iter();
        replicas.map(|replica| (*store, replica))
    });
    // By the first key of each shard without a leader, the shards with leaders that hold that key. After a restart there are thousands.
    let descriptors = replicas.clone().map(|(_, replica)| &replica.descriptor);
    let unled = descriptors.filter(|shard| !leaders.contains_key(&shard.id));
    let mut holders = BTreeMap::from_iter(unled.map(|shard| (&shard.start, Vec::new())));
    for led in leaders.values().map(|(_, leader)| &leader.descriptor) {
        let held = holders.range_mut::<&Bytes, _>(&led.start..);
        let held = held.take_while(|(start, _)| led.holds(start));
        held.for_each(|(_, holders)| holders.push(led));
    }
    let strays = replicas.filter(|(store, replica)| {
        let Some((_, leader)) = leaders.get(&replica.descriptor.id) else {
            // Stores that have the one that took it in find out by themselves.
            let mut others = holders[&replica.descriptor.start].iter();
            return others.any(|other| {
                // Not so if it was split off again, and a copy has brought the left neighbour past both.
                let is_passed = || {
                    reports[store].replicas.iter().any(|left| {
                        left.descriptor.end.as_ref() == Some(&replica.descriptor.start)
                            && left.descriptor.generation >= other.generation
                    })
                };
                other.has_absorbed(&replica.descriptor)
                    && (other.replica_on(*store).is_none() || is_passed())
            });
        };
        let group = &leader.descriptor;
        let is_member = |id: u64| group.replicas.iter().any(|member| member.id == id);
        let knows = |voter: &&u64| {
            let home = group.replicas.iter().find(|member| member.id == **voter);
            let report = home.and_then(|home| reports.get(&home.store));
            let mut replicas = report.into_iter().flat_map(|report| &report.replicas);
            replicas.any(|other| {
                other.replica == **voter
                    && other.descriptor.id == group.id
                    && other.descriptor.generation >= group.generation
            })
        };
        replica.replica < group.next_replica
            && !is_member(replica.replica)
            && !leader.changing
            && leader.voters.iter().filter(knows).count() * 2 > leader.voters.len()
    });
    let strays = strays.map(|(store, replica)| Stray {
        store,
        shard: replica.descriptor.id,
        replica: replica.replica,
    });
    strays.collect()
}
