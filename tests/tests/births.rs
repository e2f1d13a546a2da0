//! The shards of a new table, each split off from the one before, have all their replicas at once.

use crate::sagas::node::{Members, Node, simulate};
use parking_lot::Mutex;
use sim::cluster_world::Options;
use sim::cluster_world::guest::{Guest, Seat};
use std::sync::Arc;

const SHARDS: usize = 24;
/// Between the first node that has them all and the last.
const MAX_LAG_MILLIS: u64 = 1500;
const LOOK_MILLIS: u64 = 100;

#[derive(Default)]
struct NewTable {
    members: Members,
    /// How long each node has waited for its replicas after the first had them.
    waits: Mutex<Vec<u64>>,
}

impl Guest for NewTable {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            // Until the cluster has formed.
            node.sleep(5000).await;
            let table = format!(
                "CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY) WITH (sharding = 'hash', shards = {SHARDS})"
            );
            while node.run(&mut None, &table).await.is_err() {}
            let mut waited = 0;
            while node.store.report().await.replicas.len() < SHARDS {
                node.sleep(LOOK_MILLIS).await;
                waited += LOOK_MILLIS * u64::from(!self.waits.lock().is_empty());
            }
            self.waits.lock().push(waited);
            std::future::pending::<()>().await;
        };
        spawn.spawn("new-table", Box::pin(life));
    }

    fn wind_down(&self) {}

    fn verdict(&self) -> Option<Result<(), String>> {
        let last = *self.waits.lock().get(2)?;
        Some(
            (last <= MAX_LAG_MILLIS)
                .then_some(())
                .ok_or_else(|| self.describe()),
        )
    }

    fn describe(&self) -> String {
        format!("the nodes lag by {:?} ms", self.waits.lock())
    }
}

#[test]
fn a_follower_keeps_up_with_a_series_of_splits() {
    let options = Options {
        fault_nanos: 0,
        faults: Some(Vec::new()),
        ..Options::default()
    };
    simulate(1, &options, Arc::new(NewTable::default())).unwrap_or_else(|it| panic!("{it}"));
}
