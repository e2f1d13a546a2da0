//! Faults at one chosen moment of a transaction, which drawn faults hit too seldom.

use super::client::Gateway;
use super::*;
use bytes::Bytes;
use txn::Transaction;
use txn::kv::{Isolation, LockMode, ReadScope, WaitPolicy};
use types::{Result, SqlState};

const SHARDS: u8 = 6;
const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

/// What a task on some node comes to.
type Awaited<T> = Arc<Mutex<Option<T>>>;

impl World {
    /// Three nodes, each of which holds leases.
    fn calm(seed: u64, skip_promises: bool) -> World {
        let options = Options {
            faults: Some(Vec::new()),
            ..Options::default()
        };
        let mut world = World::new(seed, &options);
        world.options.broken_skip_promises = skip_promises;
        for node in world.nodes() {
            world.start(node);
        }
        world.await_formation().expect("a cluster");
        world.pass(SECOND);
        world.carry_out(ONE, async |gateway| {
            for shard in 0..SHARDS {
                gateway
                    .store
                    .split_at(vec![b'r', shard].into(), "a test")
                    .await?;
            }
            Ok(())
        });
        world.pass(10 * SECOND);
        world
    }

    pub(super) fn pass(&mut self, nanos: u64) {
        self.run_until(self.now() + nanos).expect("no violation");
    }

    /// A key whose lease the node holds.
    fn key_of(&self, node: NodeId) -> [u8; 2] {
        let store = Arc::clone(&self.board.lock().gateways[&node].store);
        let leases = store.leases();
        // Shards were named in the order of their keys.
        let shard = leases.iter().find_map(|lease| lease.shard.0.checked_sub(2));
        [b'r', shard.expect("leases are spread") as u8]
    }

    pub(super) fn begin<F>(
        &self,
        node: NodeId,
        work: impl FnOnce(Gateway) -> F,
    ) -> Awaited<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let gateway = self.board.lock().gateways[&node].clone();
        let found = Arc::new(Mutex::new(None));
        let (tell, env) = (Arc::clone(&found), gateway.env.clone());
        let work = work(gateway);
        env.spawn.spawn(
            "test",
            Box::pin(async move { *tell.lock() = Some(work.await) }),
        );
        found
    }

    fn finish<T>(&mut self, awaited: Awaited<T>) -> T {
        let done = self.run_until_done(20 * SECOND, |_| awaited.lock().is_some());
        assert_eq!(done, Ok(true), "it does not end");
        awaited.lock().take().expect("it is there")
    }

    pub(super) fn carry_out<T: Send + 'static, F>(
        &mut self,
        node: NodeId,
        work: impl FnOnce(Gateway) -> F,
    ) -> T
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let awaited = self.begin(node, work);
        self.finish(awaited).expect("it succeeds")
    }

    pub(super) fn kill(&mut self, node: NodeId, away_nanos: u64) {
        self.strike(Fault::Crash {
            node,
            machine: false,
            away_nanos,
            moves: false,
        });
    }
}

/// A transaction that has locked these keys, and writes the last of them.
async fn writing(gateway: Gateway, keys: Vec<[u8; 2]>) -> Result<Transaction> {
    let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, false);
    for key in &keys {
        txn.lock(key, LockMode::Update, WaitPolicy::NoWait).await?;
    }
    txn.put(
        keys[keys.len() - 1].to_vec(),
        Bytes::from_static(b"written"),
    )?;
    Ok(txn)
}

async fn is_written(gateway: Gateway, key: [u8; 2]) -> Result<bool> {
    let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, true);
    txn.begin_statement(ReadScope::All).await?;
    Ok(txn.get(&key).await?.is_some())
}

/// As with a foreign key: one transaction locks the parent and writes the child. While its commit is on the way, the parent's
/// lease moves, and another one locks the parent, finds no child, and changes the parent. Returns whether the first commits too.
fn both_commit_while_a_lease_moves(seed: u64, skip_promises: bool) -> bool {
    let mut world = World::calm(seed, skip_promises);
    let (parent, child) = (world.key_of(ONE), world.key_of(TWO));
    let mut first = world.carry_out(ONE, |gateway| writing(gateway, vec![parent, child]));
    // The first node is not heard of for long, but its connection to the second one holds.
    let late = 4 * SECOND;
    world.network.slow_down(ONE, TWO, late..late + 1);
    world.network.cut_groups(&[ONE], &[THREE]);
    world.network.break_between(ONE, THREE);
    let first = world.begin(ONE, async move |_| first.commit().await);
    world.pass(2 * SECOND);
    world.carry_out(THREE, async move |gateway| {
        let mut second = writing(gateway.clone(), vec![parent]).await?;
        assert!(!is_written(gateway, child).await?);
        second.commit().await
    });
    match world.finish(first) {
        Ok(_) => true,
        Err(error) if error.state == SqlState::SERIALIZATION_FAILURE => false,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn conflicting_transactions_both_commit_only_if_promises_have_no_end() {
    // In some runs the child's lease moves too, which ends the first transaction anyway.
    let seed = (0..20).find(|seed| both_commit_while_a_lease_moves(*seed, true));
    let seed = seed.expect("the story does not reach the window");
    assert!(!both_commit_while_a_lease_moves(seed, false), "{seed}");
}

#[test]
fn the_next_lease_holder_tells_what_became_of_a_commit() {
    // It is on the way to the lease holder; or its answer is on the way back.
    for (millis, is_committed) in [(5, false), (35, true)] {
        let mut world = World::calm(1, false);
        let key = world.key_of(TWO);
        let mut txn = world.carry_out(ONE, |gateway| writing(gateway, vec![key]));
        world.network.slow_down(ONE, TWO, 10 * MILLI..11 * MILLI);
        world.network.cut(TWO, ONE);
        let commit = world.begin(ONE, async move |_| txn.commit().await);
        world.pass(millis * MILLI);
        world.kill(TWO, 60 * SECOND);
        let told = world.finish(commit).err().map(|error| error.state);
        assert_eq!(
            told,
            (!is_committed).then_some(SqlState::SERIALIZATION_FAILURE)
        );
        assert_eq!(
            world.carry_out(ONE, |gateway| is_written(gateway, key)),
            is_committed
        );
    }
}

#[test]
fn locks_outlast_a_stall_of_all_followers_or_of_all_nodes() {
    for stalled in [&[TWO, THREE][..], &[ONE, TWO, THREE]] {
        for commits_after_millis in [600, 1200, 1600] {
            let mut world = World::calm(1, false);
            let key = world.key_of(ONE);
            let mut txn = world.carry_out(ONE, |gateway| writing(gateway, vec![key]));
            for node in stalled {
                let (node, nanos) = (*node, 1500 * MILLI);
                world.strike(Fault::Stop { node, nanos });
            }
            world.pass(commits_after_millis * MILLI);
            let commit = world.begin(ONE, async move |_| txn.commit().await);
            let told = world.finish(commit).map(drop);
            assert_eq!(told, Ok(()), "{stalled:?}, {commits_after_millis} ms");
        }
    }
}

#[test]
fn locks_of_a_dead_gateway_go_within_two_seconds_however_soon_it_is_back() {
    for away_millis in [10, 900, 60_000] {
        let mut world = World::calm(1, false);
        let key = world.key_of(TWO);
        let held = world.carry_out(THREE, |gateway| writing(gateway, vec![key]));
        world.kill(THREE, away_millis * MILLI);
        world.pass(2 * SECOND);
        world.carry_out(TWO, |gateway| writing(gateway, vec![key]));
        drop(held);
    }
}
