//! Moves that must not be made, or not as they were planned.

use super::{Cluster, DEADLINE};
use crate::inbox::{Inspection, Request};
use crate::manager::ReplicaReport;
use crate::mover::Mover;
use crate::testing::real_env;
use consensus::{Change, ReplicaId};
use futures::channel::oneshot;
use sharding::shard_map::FIRST_SHARD;
use std::sync::Arc;
use std::time::{Duration, Instant};
use types::{Error, SqlState};

fn is_not_now(refused: &Error) -> bool {
    refused.state == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_planned_before_a_change_is_refused_and_a_leader_does_not_leave() {
    let cluster = Cluster::start(3).await;
    cluster.until_settled().await;
    let holder = cluster.holder().await;
    let (me, other) = (cluster.name(holder), cluster.name((holder + 1) % 3));
    let registry = Arc::clone(&cluster.nodes[holder].store.registry);
    let mover = Mover::new(Arc::clone(&registry), real_env().clock, me);
    let seen = mover.inspect(FIRST_SHARD).await.expect("it leads");
    let now = seen.descriptor.generation;

    let old = mover.remove(FIRST_SHARD, now - 1, other).await;
    assert!(old.is_err_and(|refused| is_not_now(&refused)));
    let old = mover.add(FIRST_SHARD, now - 1, other, None).await;
    assert!(old.is_err_and(|refused| is_not_now(&refused)));
    let own = mover.remove(FIRST_SHARD, now, me).await;
    assert!(own.is_err_and(|refused| is_not_now(&refused)));

    // A voter must have a place, and a leader stays by any other way, too.
    let nowhere = ReplicaId(seen.descriptor.next_replica);
    let mut descriptor = seen.descriptor.clone();
    descriptor.generation += 1;
    let (reply, answer) = oneshot::channel();
    registry.inbox.request(Request::ChangeMembers {
        shard: FIRST_SHARD,
        changes: vec![Change::AddVoter(nowhere)],
        descriptor,
        reply,
    });
    let lost = answer.await.expect("an answer");
    assert!(lost.is_err_and(|refused| is_not_now(&refused)));
    let mut descriptor = seen.descriptor.clone();
    let leader = descriptor.replica_on(me).expect("it has a replica");
    descriptor.replicas.retain(|replica| *replica != leader);
    descriptor.generation += 1;
    let (reply, answer) = oneshot::channel();
    registry.inbox.request(Request::ChangeMembers {
        shard: FIRST_SHARD,
        changes: vec![Change::Remove(ReplicaId(leader.id))],
        descriptor,
        reply,
    });
    let own = answer.await.expect("an answer");
    assert!(own.is_err_and(|refused| is_not_now(&refused)));

    let after = mover.inspect(FIRST_SHARD).await.expect("it leads");
    assert_eq!(after.membership, seen.membership);
    assert_eq!(after.descriptor, seen.descriptor);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_stays_if_the_others_are_no_majority_without_it() {
    let mut cluster = Cluster::start(3).await;
    cluster.until_settled().await;
    let holder = cluster.holder().await;
    let registry = Arc::clone(&cluster.nodes[holder].store.registry);
    let mover = Mover::new(registry, real_env().clock, cluster.name(holder));
    let needed = cluster.name((holder + 1) % 3);
    cluster.kill((holder + 2) % 3).await;

    let before = mover.inspect(FIRST_SHARD).await.expect("it leads");
    let removed = mover.remove(FIRST_SHARD, before.descriptor.generation, needed);
    assert!(removed.await.is_err_and(|refused| is_not_now(&refused)));
    let after = mover.inspect(FIRST_SHARD).await.expect("it leads");
    assert_eq!(after.membership, before.membership);
}

/// Four nodes, of which three have the first shard, and nobody is moving it.
struct Moving {
    cluster: Cluster,
    /// The shard's leader.
    holder: usize,
    mover: Arc<Mover>,
    seen: Inspection,
    /// The node without a copy.
    free: usize,
}

impl Moving {
    async fn start() -> Moving {
        let cluster = Cluster::start(4).await;
        let began = Instant::now();
        let holder = loop {
            let reports = cluster.reports().await;
            let leader = reports.iter().position(|report| {
                let mut replicas = report.replicas.iter();
                replicas.any(|it| it.leads && it.voters.len() == 3 && !it.changing)
            });
            let copies = reports.iter().map(|report| report.replicas.len());
            match leader {
                Some(leader) if copies.sum::<usize>() == 3 => break leader,
                _ => assert!(began.elapsed() < DEADLINE, "not settled: {reports:#?}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let registry = Arc::clone(&cluster.nodes[holder].store.registry);
        let mover = Mover::new(registry, real_env().clock, cluster.name(holder));
        let seen = mover.inspect(FIRST_SHARD).await.expect("it leads");
        let has_copy = |at: &usize| seen.descriptor.replica_on(cluster.name(*at)).is_some();
        let free = (0..4).find(|at| !has_copy(at)).expect("four stores");
        Moving {
            cluster,
            holder,
            mover: Arc::new(mover),
            seen,
            free,
        }
    }

    /// Waits until the leader says that the shard has so many replicas.
    async fn until_replicas(&self, count: usize) -> ReplicaReport {
        let began = Instant::now();
        loop {
            let report = self.cluster.nodes[self.holder].store.report().await;
            let [leader] = &report.replicas[..] else {
                panic!("one shard: {report:#?}");
            };
            if leader.descriptor.replicas.len() == count {
                return leader.clone();
            }
            assert!(began.elapsed() < DEADLINE, "not {count}: {report:#?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_is_alone_until_it_is_broken_off() {
    let it = Moving::start().await;
    let to = it.cluster.name(it.free);
    let generation = it.seen.descriptor.generation;
    it.cluster.cut_off(it.free, true);
    let mover = Arc::clone(&it.mover);
    let never_done =
        tokio::spawn(async move { mover.add(FIRST_SHARD, generation, to, None).await });
    let leader = it.until_replicas(4).await;
    assert!(leader.changing, "else it is taken for left over");
    let generation = leader.descriptor.generation;
    let other = it.mover.remove(FIRST_SHARD, generation, to).await;
    assert!(other.is_err_and(|refused| is_not_now(&refused)));

    never_done.abort();
    let leader = it.until_replicas(3).await;
    assert_eq!(leader.voters.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_did_not_hear_of_its_removal_is_told_later() {
    let it = Moving::start().await;
    let cluster = &it.cluster;
    let group = &it.seen.descriptor;
    let has_copy = |at: &usize| group.replica_on(cluster.name(*at)).is_some();
    let leaver = (0..4).find(|at| has_copy(at) && *at != it.holder);
    let leaver = leaver.expect("three copies");

    cluster.cut_off(leaver, true);
    let (from, to) = (cluster.name(leaver), cluster.name(it.free));
    let moved = it.mover.add(FIRST_SHARD, group.generation, to, Some(from));
    moved.await.expect("the others are a majority");
    let report = cluster.nodes[leaver].store.report().await;
    assert_eq!(report.replicas.len(), 1, "it cannot know");
    cluster.cut_off(leaver, false);
    let began = Instant::now();
    while !cluster.nodes[leaver]
        .store
        .report()
        .await
        .replicas
        .is_empty()
    {
        assert!(began.elapsed() < DEADLINE, "it stays");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
