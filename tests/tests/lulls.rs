//! A lease moves under transactions that always overlap, and none of them fails.

use crate::sagas::node::{Members, Node, simulate};
use parking_lot::Mutex;
use sim::cluster_world::Options;
use sim::cluster_world::guest::{Guest, Seat};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const CLIENTS_PER_NODE: usize = 2;
const HANDOVERS: usize = 3;
/// Between two handovers.
const COMMITS: usize = 30;

/// All clients queue for one row.
#[derive(Default)]
struct Counter {
    members: Members,
    commits: AtomicUsize,
    handovers: AtomicUsize,
    failures: Mutex<Vec<String>>,
}

impl Counter {
    async fn count(self: Arc<Self>, node: Node) {
        let mut session = None;
        loop {
            let begin = "BEGIN; UPDATE counter SET n = n + 1 WHERE id = 1";
            let mut outcome = node.run(&mut session, begin).await;
            if outcome.is_ok() {
                node.sleep(10).await;
                outcome = node.run(&mut session, "COMMIT").await;
            }
            match outcome {
                Ok(_) => _ = self.commits.fetch_add(1, Relaxed),
                Err(error) => self.failures.lock().push(format!("{error:?}")),
            }
        }
    }

    fn is_due(&self) -> bool {
        self.commits.load(Relaxed) > COMMITS * (self.handovers.load(Relaxed) + 1)
    }
}

impl Guest for Counter {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            // Until the cluster has formed.
            node.sleep(5000).await;
            let table = "CREATE TABLE IF NOT EXISTS counter (id int PRIMARY KEY, n int);
                INSERT INTO counter VALUES (1, 0) ON CONFLICT DO NOTHING";
            while node.run(&mut None, table).await.is_err() {}
            for _ in 0..CLIENTS_PER_NODE {
                node.spawn(Arc::clone(&self).count(node.clone()));
            }
            while self.handovers.load(Relaxed) < HANDOVERS {
                node.sleep(100).await;
                if self.is_due() && node.store.lease_count() > 0 {
                    self.handovers.fetch_add(1, Relaxed);
                    node.store.give_up_leases().await;
                }
            }
            std::future::pending::<()>().await;
        };
        spawn.spawn("counter", Box::pin(life));
    }

    fn wind_down(&self) {}

    fn verdict(&self) -> Option<Result<(), String>> {
        match self.failures.lock().first() {
            Some(failure) => Some(Err(failure.clone())),
            None => (self.handovers.load(Relaxed) >= HANDOVERS && self.is_due()).then_some(Ok(())),
        }
    }

    fn describe(&self) -> String {
        format!("{:?} commits, {:?} handovers", self.commits, self.handovers)
    }
}

#[test]
fn transactions_that_overlap_end_before_their_lease_is_handed_over() {
    let options = Options {
        fault_nanos: 0,
        faults: Some(Vec::new()),
        ..Options::default()
    };
    simulate(1, &options, Arc::new(Counter::default())).unwrap_or_else(|it| panic!("{it}"));
}
