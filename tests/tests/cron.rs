//! Cron jobs in a simulated cluster whose first machine dies, or whose leases move.

use crate::sagas::node::{Members, Node, simulate};
use parking_lot::Mutex;
use sim::cluster_world::guest::{Guest, Seat};
use sim::cluster_world::{Fault, Options};
use sim::executor::NodeId;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const SECOND: u64 = 1_000_000_000;

/// A run takes longer than the job's period. Two that overlapped would write the same number.
const SETUP: &str = "CREATE EXTENSION IF NOT EXISTS pg_cron; CREATE TABLE IF NOT EXISTS log (n int8, node int);
    SELECT cron.schedule('count', '1 second', 'SET phantom.executor = ''rows''; DO $$ DECLARE n int8 := (SELECT count(*) FROM log);
        BEGIN PERFORM pg_sleep(1.9); INSERT INTO log VALUES (n, pg_backend_pid() / 1000000); END $$')";
const OUTCOME: &str = "SELECT count(*) = count(DISTINCT n), (SELECT count(*) <= 1 FROM cron.job_run_details WHERE status = 'running')
    FROM log HAVING count(DISTINCT node) > 1 AND count(*) > 4";

#[derive(Default)]
struct Counter {
    members: Members,
    last: Mutex<Option<types::Result<Vec<String>>>>,
}

impl Guest for Counter {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            while node.run(&mut None, SETUP).await.is_err() {}
            loop {
                let outcome = node.run(&mut None, OUTCOME).await;
                *self.last.lock() = Some(outcome);
                node.sleep(1000).await;
            }
        };
        spawn.spawn("counter", Box::pin(life));
    }

    fn wind_down(&self) {}

    fn verdict(&self) -> Option<Result<(), String>> {
        let row = self.last.lock().clone()?.ok()?.pop()?;
        Some(if row == "t|t" { Ok(()) } else { Err(row) })
    }

    fn describe(&self) -> String {
        format!("{:?}", self.last.lock())
    }
}

#[test]
fn runs_go_on_at_another_node_and_do_not_overlap() {
    let crash = Fault::Crash {
        node: NodeId(1),
        machine: true,
        away_nanos: 60 * SECOND,
        moves: false,
    };
    let options = Options {
        fault_nanos: 10 * SECOND,
        faults: Some(vec![(6 * SECOND, crash)]),
        ..Options::default()
    };
    simulate(1, &options, Arc::new(Counter::default())).unwrap_or_else(|it| panic!("{it}"));
}

/// The first lease holder gives its leases up, and waits until the launcher has another owner and no commits.
#[derive(Default)]
struct Mover {
    members: Members,
    has_moved: AtomicBool,
    runs: Mutex<Option<Vec<String>>>,
}

impl Guest for Mover {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            let setup = "CREATE EXTENSION IF NOT EXISTS pg_cron; SELECT cron.schedule('boot', '@reboot', '')";
            while node.run(&mut None, setup).await.is_err() {}
            node.sleep(3000).await;
            let shards = node.instance.coordinator.shards();
            if !shards.holds_lease(&sql::catalog::store::jobs().start)
                || self.has_moved.swap(true, Relaxed)
            {
                // The instance lives as long as this task.
                return std::future::pending::<()>().await;
            }
            node.store.give_up_leases().await;
            let mut before = Vec::new();
            loop {
                node.sleep(4000).await;
                let jobs = sql::jobs::all(shards).await.unwrap_or_default();
                if jobs == before && jobs.iter().any(|it| it.token > 1) {
                    let runs = node
                        .run(&mut None, "SELECT status FROM cron.job_run_details")
                        .await;
                    *self.runs.lock() = runs.ok();
                }
                before = jobs;
            }
        };
        spawn.spawn("mover", Box::pin(life));
    }

    fn wind_down(&self) {}

    fn verdict(&self) -> Option<Result<(), String>> {
        Some(self.runs.lock().clone()?.pop().map_or(Ok(()), Err))
    }

    fn describe(&self) -> String {
        format!("moved: {:?}", self.has_moved)
    }
}

#[test]
fn an_idle_launcher_follows_the_lease_without_a_reboot_and_writes_nothing() {
    let options = Options {
        fault_nanos: 10 * SECOND,
        faults: Some(Vec::new()),
        ..Options::default()
    };
    simulate(1, &options, Arc::new(Mover::default())).unwrap_or_else(|it| panic!("{it}"));
}

#[test]
fn each_time_of_a_list_comes_once_when_summer_time_begins_and_ends() {
    let moments = |cron, from_seconds: i64| {
        let from = from_seconds * 1_000_000;
        let mut it = saga::Schedule::new(cron, "Europe/Berlin", saga::Missed::Skip, from).unwrap();
        [(); 2].map(|()| {
            let moment = it.fire(it.next_micros.unwrap()).unwrap();
            saga::Schedule::key("", moment.unwrap())[6..17].to_owned()
        })
    };
    // Midnight of UTC on the two days in 2027.
    let (spring, autumn) = (1_806_192_000, 1_824_940_800);
    let (list, star) = ("30 2,14 * * *", "30 * * * *");
    assert_eq!(moments(list, spring), ["03-28T01:00", "03-28T12:30"]);
    assert_eq!(moments(list, autumn), ["10-31T00:30", "10-31T13:30"]);
    assert_eq!(moments(star, autumn), ["10-31T00:30", "10-31T01:30"]);
}
