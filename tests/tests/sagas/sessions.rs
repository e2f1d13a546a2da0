//! Sagas beside other sessions of one node.

use crate::gateways::Client;
use sql::instance::{Instance, InstanceOptions, StartupParams};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use txn::kv::{ReadScope, ScanRequest, Span};
use types::Timestamp;
use types::env::{BoxFuture, Clock, Env};
use types::key;

async fn open() -> (Arc<node::Store>, Arc<Instance>, Client) {
    open_in(node::testing::real_env()).await
}

async fn open_in(env: Env) -> (Arc<node::Store>, Arc<Instance>, Client) {
    let store = node::testing::memory_store().expect("a store");
    let options = InstanceOptions::default();
    let coordinator = store.coordinator(options.transaction_limits());
    let instance = Instance::open(coordinator, env, options);
    let instance = instance.await.expect("an instance");
    let client = Client::new(&instance, "phantom").await.expect("a session");
    (store, instance, client)
}

/// All rows that sagas keep, but the job and the floor of each partition, whose keys are the shortest.
async fn stored_rows(instance: &Instance) -> usize {
    let shards = instance.coordinator.shards();
    let [start, end] = [8, 7].map(|it| {
        key::table_prefix(key::FIRST_SEPARATE_TABLE_ID - it)
            .to_vec()
            .into()
    });
    let page = shards.scan(ScanRequest {
        span: Span { start, end },
        at: shards
            .read_timestamp(ReadScope::All)
            .await
            .expect("a snapshot"),
        reverse: false,
        limit: 1000,
        limit_bytes: 1 << 20,
    });
    let rows = page.await.expect("rows").rows;
    rows.iter()
        .filter(|(key, ..)| key.len() > key::INDEX_PREFIX_LEN + 1)
        .count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_that_hang_hold_up_no_other_saga_and_end_when_canceled() {
    let (store, instance, mut client) = open().await;
    client
        .ok(r#"CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0);
               SELECT phantom.define_saga('hangs', '{"steps": [{"name": "a", "sql": "UPDATE t SET n = n + 1 WHERE id = 1", "timeout": "1h"}]}');
               SELECT phantom.define_saga('quick', '{"steps": [{"name": "a", "sql": "SELECT 1"}]}')"#)
        .await;
    let mut blocker = Client::new(&instance, "phantom").await.expect("a session");
    blocker.ok("BEGIN; SELECT * FROM t FOR UPDATE").await;
    client
        .ok("SELECT phantom.start_saga('hangs') FROM generate_series(1, 300)")
        .await;
    assert_eq!(
        client.ok("SELECT phantom.start_saga('quick')").await,
        ["301"]
    );
    assert_eq!(client.ok("SELECT phantom.await_saga(301)").await, ["done"]);
    client
        .ok("SELECT phantom.cancel_saga(id) FROM generate_series(1, 200) id")
        .await;
    blocker.ok("COMMIT").await;
    let ends = "SELECT phantom.await_saga(id), count(*) FROM generate_series(1, 300) id GROUP BY 1 ORDER BY 1";
    assert_eq!(client.ok(ends).await, ["compensated|200", "done|100"]);
    assert_eq!(client.ok("SELECT n FROM t").await, ["100"]);
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_are_told_and_never_get_the_same_step() {
    let (store, instance, mut first) = open().await;
    let mut second = Client::new(&instance, "phantom").await.expect("a session");
    second.ok("LISTEN phantom_steps").await;
    first
        .ok(r#"SELECT phantom.define_saga('job', '{"steps": [{"name": "a", "sql": "SELECT 1"}, {"name": "b", "worker": "mail"}]}');
               SELECT phantom.start_saga('job')"#)
        .await;
    let inbox = Arc::clone(second.session.inbox().expect("it listens"));
    std::future::poll_fn(|cx| inbox.poll(cx))
        .await
        .expect("none is lost");
    assert_eq!(&*inbox.take()[0].1.payload, "mail");
    let claim = "SELECT claim FROM phantom.claim_step('mail')";
    // The runner's transaction has let go of the saga by the time that its notification comes.
    assert_eq!(first.ok(&format!("BEGIN; {claim}")).await, ["1.1.1"]);
    assert!(second.ok(claim).await.is_empty());
    first.ok("ROLLBACK").await;
    assert_eq!(second.ok(claim).await, ["1.1.1"]);
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_database_leaves_nothing() {
    let (store, instance, mut client) = open().await;
    client.ok("CREATE DATABASE other").await;
    let parameters = StartupParams {
        user: "phantom".into(),
        database: "other".into(),
        ..StartupParams::default()
    };
    let session = instance.connect(parameters).await.expect("a session");
    let mut other = Client { session };
    other
        .ok(r#"SELECT phantom.define_saga('s', '{"steps": [{"name": "a", "worker": "q"}, {"name": "b", "sleep": "1h", "after": []}]}');
               SELECT phantom.start_saga('s', key => 'k'), phantom.schedule('n', '@yearly', 'SELECT 1')"#)
        .await;
    assert_eq!(client.ok("SELECT count(*) FROM phantom.sagas").await, ["0"]);
    assert_eq!(client.fails("SELECT phantom.cancel_saga(1)").await, "42704");
    assert_eq!(stored_rows(&instance).await, 10);
    drop(other);
    client.ok("DROP DATABASE other").await;
    assert_eq!(stored_rows(&instance).await, 0);
    store.shutdown().await;
}

/// A clock that stands until it is set. Sleeping takes real time.
struct SetClock {
    micros: AtomicI64,
    real: Arc<dyn Clock>,
}

impl Clock for SetClock {
    fn wall_micros(&self) -> i64 {
        self.micros.load(Ordering::SeqCst)
    }

    fn monotonic_nanos(&self) -> u64 {
        self.wall_micros() as u64 * 1000
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<()> {
        self.real.sleep(duration)
    }
}

/// Or else its saga would be lost if the alarm were.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_commits_an_hour_late_lowers_the_floor() {
    commit_an_hour_late(r#""sql": "SELECT 1""#, 0).await;
}

/// No alarm was due when it started its saga.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleep_that_is_over_before_its_commit_lowers_the_floor() {
    commit_an_hour_late(r#""sleep": "10s""#, 10_000_000).await;
}

/// `due_micros`: how long after the saga's start its only step is due.
async fn commit_an_hour_late(action: &str, due_micros: i64) {
    const BEGUN: i64 = 1 << 40;
    let mut env = node::testing::real_env();
    let clock = Arc::new(SetClock {
        micros: AtomicI64::new(BEGUN),
        real: env.clock,
    });
    env.clock = clock.clone();
    let (store, instance, mut client) = open_in(env).await;
    let floor = async || {
        let partition = key::index_prefix(key::FIRST_SEPARATE_TABLE_ID - 8, 16 + 1);
        let row = instance
            .coordinator
            .shards()
            .get(&[&partition[..], &[3]].concat(), Timestamp::MAX);
        let row = row.await.expect("a read");
        row.map_or(0, |(row, _)| {
            String::from_utf8_lossy(&row)
                .parse::<i64>()
                .expect("a time")
        })
    };
    client
        .ok(&format!(
            r#"SELECT phantom.define_saga('s', '{{"steps": [{{"name": "a", {action}}}]}}')"#
        ))
        .await;
    client
        .ok("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT phantom.start_saga('s')")
        .await;
    clock.micros.fetch_add(3_600_000_000, Ordering::SeqCst);
    let raised = async {
        while floor().await <= BEGUN {
            clock.sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), raised)
        .await
        .expect("a sweep raises it");
    client.ok("COMMIT").await;
    assert_eq!(floor().await, BEGUN + due_micros);
    assert_eq!(client.ok("SELECT phantom.await_saga(1)").await, ["done"]);
    store.shutdown().await;
}
