//! Busy gateways lock tables for their transactions in pools. A table's lock keeps its writers out all the same.

use crate::gateways::Client;
use crate::sagas::node::{Members, Node, simulate};
use parking_lot::Mutex;
use sim::cluster_world::Options;
use sim::cluster_world::guest::{Guest, Seat};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use types::{Error, SqlState};

const WRITERS_PER_NODE: u64 = 4;
/// Transactions that have locked the table, and times that a pool was seen.
const ENOUGH: usize = 8;
const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS counters (id int PRIMARY KEY, n int) WITH (sharding = 'hash', shards = 2);
    CREATE TABLE IF NOT EXISTS audits (at int);
    INSERT INTO counters SELECT generate_series(0, 63), 0 ON CONFLICT DO NOTHING";

#[derive(Default)]
struct Audited {
    members: Members,
    /// Else no statement may fail but for a deadlock.
    has_faults: bool,
    is_winding_down: AtomicBool,
    audits: AtomicUsize,
    pools: AtomicUsize,
    failures: Mutex<Vec<String>>,
}

impl Audited {
    /// Most transactions end while their pool is open. Others outlast it, and some of those lock tables in the other order than an audit.
    async fn write(node: &Node, session: &mut Option<Client>) -> Result<(), Error> {
        let id = node.below(64);
        let update = format!("BEGIN; UPDATE counters SET n = n + 1 WHERE id = {id}");
        node.run(session, &update).await?;
        let (millis, end) = match node.below(200) {
            0 => (150, "INSERT INTO audits VALUES (0); COMMIT"),
            1 => (0, "LOCK counters; COMMIT"),
            2..6 => (node.below(200), "COMMIT"),
            6..12 => (0, "ROLLBACK"),
            _ => (node.below(8), "COMMIT"),
        };
        node.sleep(millis).await;
        node.run(session, end).await.map(drop)
    }

    async fn audit(&self, node: &Node) -> Result<(), Error> {
        let (session, sum) = (&mut None, "SELECT sum(n) FROM counters");
        node.run(session, "BEGIN; LOCK audits; LOCK counters")
            .await?;
        let before = node.run(session, sum).await?;
        node.sleep(220).await;
        let after = node.run(session, sum).await?;
        // Only a commit that writes shows that the locks have stood.
        node.run(session, "INSERT INTO audits VALUES (1); COMMIT")
            .await?;
        if before != after {
            let failure = format!("{before:?} became {after:?} under the table's lock");
            self.failures.lock().push(failure);
        }
        self.audits.fetch_add(1, Relaxed);
        Ok(())
    }

    fn judge(&self, outcome: Result<(), Error>) {
        let is_expected = |it: &Error| self.has_faults || it.state == SqlState::DEADLOCK_DETECTED;
        let unexpected = outcome.err().filter(|error| !is_expected(error));
        self.failures
            .lock()
            .extend(unexpected.map(|it| format!("{it:?}")));
    }
}

impl Guest for Audited {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            while node.run(&mut None, TABLES).await.is_err() {}
            // Until the cluster has formed, and the table has its shards.
            node.sleep(if self.has_faults { 0 } else { 15_000 }).await;
            for _ in 0..WRITERS_PER_NODE {
                let (audited, own) = (Arc::clone(&self), node.clone());
                node.spawn(async move {
                    let mut session = None;
                    loop {
                        audited.judge(Self::write(&own, &mut session).await);
                    }
                });
            }
            loop {
                for _ in 0..10 + node.below(20) {
                    node.sleep(100).await;
                    let locks = node.instance.coordinator.shards().listed_locks(true);
                    let is_pooled = locks.iter().any(|it| it.txn.is_pool());
                    self.pools.fetch_add(is_pooled.into(), Relaxed);
                }
                self.judge(self.audit(&node).await);
            }
        };
        spawn.spawn("audited", Box::pin(life));
    }

    fn wind_down(&self) {
        self.is_winding_down.store(true, Relaxed);
    }

    fn verdict(&self) -> Option<Result<(), String>> {
        let is_enough = self.audits.load(Relaxed).min(self.pools.load(Relaxed)) >= ENOUGH;
        match self.failures.lock().first() {
            Some(failure) => Some(Err(failure.clone())),
            None => (is_enough && self.is_winding_down.load(Relaxed)).then_some(Ok(())),
        }
    }

    fn describe(&self) -> String {
        format!("{:?} audits, {:?} pools", self.audits, self.pools)
    }
}

#[test]
fn writers_in_pools_and_audits_wait_for_each_other_and_only_deadlocks_fail() {
    let options = Options {
        fault_nanos: 0,
        faults: Some(Vec::new()),
        ..Options::default()
    };
    simulate(1, &options, Arc::new(Audited::default())).unwrap_or_else(|it| panic!("{it}"));
}

/// `SEEDS=300` runs more of them.
#[test]
fn no_fault_lets_a_writer_commit_under_the_lock_of_its_table() {
    let seeds = std::env::var("SEEDS").map_or(sim::share_of(2), |it| it.parse().expect("a number"));
    for seed in 0..seeds {
        let guest = Audited {
            has_faults: true,
            ..Audited::default()
        };
        simulate(seed, &Options::default(), Arc::new(guest)).unwrap_or_else(|it| panic!("{it}"));
    }
}
