//! Sequences in a simulated cluster: values rise with time, whichever node gives them.

use crate::sagas::node::{Members, Node, simulate};
use parking_lot::Mutex;
use sim::cluster_world::Options;
use sim::cluster_world::guest::{Guest, Seat};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const CLIENTS_PER_NODE: usize = 2;
/// Values: those of many reservations.
const ENOUGH: usize = 500;
const DRAWS: [&str; 3] = [
    "SELECT nextval('numbers')",
    "SELECT nextval('numbers') FROM generate_series(1, 40)",
    // It uses only some of its batch.
    "SELECT CASE WHEN g < 3 THEN nextval('numbers') END FROM generate_series(1, 9) g",
];

#[derive(Default)]
struct Counting {
    members: Members,
    is_winding_down: AtomicBool,
    given: Mutex<BTreeSet<i64>>,
    failure: Mutex<Option<String>>,
}

impl Counting {
    async fn count(&self, node: &Node) {
        let mut session = None;
        loop {
            let before = self.given.lock().last().copied();
            let draw = DRAWS[node.below(DRAWS.len() as u64) as usize];
            let rows = node.run(&mut session, draw).await.unwrap_or_default();
            for value in rows.iter().filter_map(|it| it.parse().ok()) {
                if Some(value) <= before || !self.given.lock().insert(value) {
                    *self.failure.lock() = Some(format!("{value} was given after {before:?}"));
                }
            }
            node.sleep(node.below(600)).await;
        }
    }
}

impl Guest for Counting {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            let create = "CREATE SEQUENCE IF NOT EXISTS numbers";
            while node.run(&mut None, create).await.is_err() {}
            for _ in 0..CLIENTS_PER_NODE {
                let (counting, own) = (Arc::clone(&self), node.clone());
                node.spawn(async move { counting.count(&own).await });
            }
        };
        spawn.spawn("counting", Box::pin(life));
    }

    fn wind_down(&self) {
        self.is_winding_down.store(true, Relaxed);
    }

    fn verdict(&self) -> Option<Result<(), String>> {
        let is_done = self.given.lock().len() >= ENOUGH && self.is_winding_down.load(Relaxed);
        match self.failure.lock().clone() {
            Some(failure) => Some(Err(failure)),
            None => is_done.then_some(Ok(())),
        }
    }

    fn describe(&self) -> String {
        format!("{} values", self.given.lock().len())
    }
}

/// `SEEDS=300` runs more of them.
#[test]
fn no_fault_lets_a_value_come_twice_or_after_a_greater_one() {
    let seeds = std::env::var("SEEDS").map_or(2, |it| it.parse().expect("a number"));
    for seed in 0..seeds {
        let counting = Arc::new(Counting::default());
        simulate(seed, &Options::default(), counting).unwrap_or_else(|it| panic!("{it}"));
    }
}
