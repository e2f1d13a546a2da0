//! Statements that lock the unique keys of many rows ahead, at all nodes of a simulated cluster at once.

use crate::gateways::Client;
use crate::sagas::node::{Members, Node, simulate};
use parking_lot::Mutex;
use sim::cluster_world::Options;
use sim::cluster_world::guest::{Guest, Seat};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use types::Error;

const NODES: usize = 3;
const ROUNDS: usize = 12;
const TABLE: &str =
    "CREATE TABLE IF NOT EXISTS counters (id int PRIMARY KEY, name int UNIQUE, n int NOT NULL)";
/// What the counters add up to, and whether the index finds each.
const SUMS: &str = "SELECT coalesce(sum(n), 0), count(*) = count((SELECT o.id FROM counters o WHERE o.name = c.name AND o.id = c.id)) FROM counters c";

#[derive(Default)]
struct Counted {
    members: Members,
    is_winding_down: AtomicBool,
    /// What the answers of all statements say that the counters have.
    sum: Mutex<i64>,
    ready: AtomicUsize,
    finished: AtomicUsize,
    verdict: Mutex<Option<Result<(), String>>>,
}

impl Counted {
    /// All take their rows in one order, so none may fail.
    async fn change(&self, node: &Node, session: &mut Option<Client>) -> Result<(), Error> {
        let first = node.below(200);
        let last = first + 1 + node.below(100);
        let insert = format!(
            "INSERT INTO counters SELECT g, -g, 1 FROM generate_series({first}, {last}) g ON CONFLICT"
        );
        let change = match node.below(3) {
            0 => format!("{insert} DO NOTHING RETURNING 1"),
            1 => format!("{insert} (id) DO UPDATE SET n = counters.n + 1 RETURNING 1"),
            _ => format!("DELETE FROM counters WHERE id BETWEEN {first} AND {last} RETURNING -n"),
        };
        let rows = node.run(session, &change).await?;
        let added = rows.iter().map(|it| it.parse::<i64>().expect("a number"));
        *self.sum.lock() += added.sum::<i64>();
        Ok(())
    }

    async fn live(&self, node: &Node) -> Result<(), String> {
        let mut session = None;
        for _ in 0..ROUNDS {
            let changed = self.change(node, &mut session).await;
            changed.map_err(|error| format!("{error:?}"))?;
            node.sleep(node.below(30)).await;
        }
        self.finished.fetch_add(1, Relaxed);
        while self.finished.load(Relaxed) < NODES {
            node.sleep(100).await;
        }
        let (found, wanted) = (node.run(&mut session, SUMS).await, *self.sum.lock());
        match found == Ok(vec![format!("{wanted}|t")]) {
            true => Ok(()),
            false => Err(format!("{found:?} instead of {wanted}")),
        }
    }
}

impl Guest for Counted {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            while node.run(&mut None, TABLE).await.is_err() {}
            // Until the cluster has formed, and then all at the same time.
            node.sleep(15_000).await;
            self.ready.fetch_add(1, Relaxed);
            while self.ready.load(Relaxed) < NODES {
                node.sleep(10).await;
            }
            let verdict = self.live(&node).await;
            self.verdict.lock().get_or_insert(verdict);
        };
        spawn.spawn("counted", Box::pin(life));
    }

    fn wind_down(&self) {
        self.is_winding_down.store(true, Relaxed);
    }

    fn verdict(&self) -> Option<Result<(), String>> {
        let verdict = self.verdict.lock().clone();
        verdict.filter(|it| it.is_err() || self.is_winding_down.load(Relaxed))
    }

    fn describe(&self) -> String {
        format!("{:?} nodes have finished", self.finished)
    }
}

/// `SEEDS=300` runs more of them.
#[test]
fn rows_in_one_order_make_no_deadlock_and_none_is_lost() {
    let options = Options {
        fault_nanos: 0,
        faults: Some(Vec::new()),
        ..Options::default()
    };
    let seeds = std::env::var("SEEDS").map_or(1, |it| it.parse().expect("a number"));
    for seed in 0..seeds {
        simulate(seed, &options, Arc::new(Counted::default())).unwrap_or_else(|it| panic!("{it}"));
    }
}
