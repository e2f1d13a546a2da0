//! A cluster that has used many of its ids.

use super::{Client, World};
use sql::catalog::temporary_ids::{FIRST_REUSED_ID, REST};
use sql::instance::{Instance, InstanceOptions};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use types::env::{BoxFuture, Clock};

/// The real clock, and so many rests.
struct Hurried(Arc<dyn Clock>, AtomicU64);

impl Clock for Hurried {
    fn wall_micros(&self) -> i64 {
        self.0.wall_micros()
    }

    fn monotonic_nanos(&self) -> u64 {
        self.0.monotonic_nanos() + self.1.load(Ordering::Relaxed) * REST.as_nanos() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<()> {
        self.0.sleep(duration)
    }
}

const OWN_IDS: &str = "SELECT oid FROM pg_class WHERE relnamespace = pg_my_temp_schema()
    UNION ALL SELECT oid FROM pg_constraint WHERE connamespace = pg_my_temp_schema()";
const TABLE: &str = "CREATE TEMP TABLE t (id serial PRIMARY KEY, v int UNIQUE CHECK (v > 0))";
const ROW: &str = "INSERT INTO t (v) VALUES (7) RETURNING id";

#[tokio::test]
async fn temporary_objects_get_the_ids_of_those_that_are_gone() {
    let mut world = World::new().await;
    let (mut env, options) = (node::testing::real_env(), InstanceOptions::default());
    let clock = Arc::new(Hurried(env.clock, AtomicU64::new(0)));
    env.clock = clock.clone();
    let coordinator = world.store.coordinator(options.transaction_limits());
    let old = Instance::open(coordinator, env, options).await.unwrap();
    old.ids.reserve_runs(FIRST_REUSED_ID, 0).await.unwrap();
    world.gateways[0] = old;

    let (mut keeping, mut open) = (world.client(0).await, world.client(0).await);
    keeping.ok(TABLE).await;
    open.ok(&format!("BEGIN; {TABLE}")).await;
    let kept = [keeping.ok(OWN_IDS).await, open.ok(OWN_IDS).await].concat();
    let (mut busy, mut far) = world.clients().await;
    let mut seen = BTreeSet::new();
    for round in 0..12 {
        clock.1.fetch_add(1, Ordering::Relaxed);
        busy.ok(&format!("BEGIN; {TABLE}; SAVEPOINT s")).await;
        assert_eq!(busy.fails("SELECT currval('t_id_seq')").await, "55000");
        busy.ok("ROLLBACK TO s").await;
        assert_eq!(busy.ok(ROW).await, ["1"]);
        if round % 4 == 3 {
            // So that ids go to objects of other kinds.
            busy.ok("CREATE INDEX ON t (v, id)").await;
        }
        seen.extend(busy.ok(OWN_IDS).await);
        if round % 3 == 0 {
            busy.ok("ROLLBACK").await;
            continue;
        }
        busy.ok("COMMIT").await;
        if round % 3 == 1 {
            same_relations(&world, &mut far, &seen).await;
        }
        busy.ok("DROP TABLE t").await;
    }
    assert!(seen.len() <= 16, "{seen:?}");
    assert!(kept.iter().all(|id| !seen.contains(id)));
    open.ok("COMMIT").await;
    assert_eq!([keeping.ok(ROW).await, open.ok(ROW).await], [["1"], ["1"]]);
    let lasting = busy
        .ok("CREATE TABLE p (); SELECT 'p'::regclass::oid")
        .await;
    assert!(!seen.contains(&lasting[0]));
    // It would outlast its claim.
    let prepared = format!("BEGIN; {TABLE}; DROP TABLE t; PREPARE TRANSACTION 'x'");
    assert_eq!(busy.fails(&prepared).await, "0A000");
    world.end().await;
}

/// The second gateway learns at once that one table is gone and that another has its ids.
async fn same_relations(world: &World, far: &mut Client, ids: &BTreeSet<String>) {
    far.ok("SELECT count(*) FROM pg_namespace").await;
    for id in ids.iter().map(|id| id.parse().unwrap()) {
        let kind = |at: usize| Some(world.gateways[at].catalog.current().relation(id)?.kind());
        assert_eq!(kind(0), kind(1), "{id}");
    }
}

#[tokio::test]
async fn the_end_of_data_ids_is_announced_and_is_an_error() {
    let world = World::new().await;
    let (mut client, ids) = (world.client(0).await, &world.gateways[0].ids);
    let insight = "SELECT object FROM phantom.insights WHERE kind = 'ids running out'";
    assert!(client.ok(insight).await.is_empty());
    let (_, first) = ids.reserve_runs(0, 1 << 30).await.unwrap();
    assert_eq!(client.ok(insight).await, ["data ids"]);
    ids.reserve_runs(0, (1 << 30) - first).await.unwrap();
    assert_eq!(client.fails("CREATE TABLE t ()").await, "54000");
    world.end().await;
}
