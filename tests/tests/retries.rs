//! Statements whose locks are lost under them, as when a lease moves: whom the session spares the error, and whom not.

use crate::gateways::Client;
use sql::instance::{Instance, InstanceOptions};
use sql::response::TransactionStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use txn::Coordinator;
use txn::kv::*;
use types::{Error, MaybeReady, Result, SqlState, Timestamp};

/// Shards of which some of the next calls find that the transaction's locks are gone.
struct Moving {
    shards: Arc<dyn Shards>,
    /// Commits and locks that will be refused yet.
    commits: AtomicU32,
    locks: AtomicU32,
    /// Commits that were refused.
    refused: AtomicU32,
    unknown: bool,
}

impl Moving {
    fn refuses(&self, left: &AtomicU32) -> Option<Error> {
        let less = |left: u32| left.checked_sub(1);
        left.fetch_update(Ordering::SeqCst, Ordering::SeqCst, less)
            .ok()?;
        let state = match self.unknown {
            true => SqlState::STATEMENT_COMPLETION_UNKNOWN,
            false => SqlState::SERIALIZATION_FAILURE,
        };
        Some(Error::new(state, "the lease has moved"))
    }
}

impl Shards for Moving {
    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        self.shards.read_timestamp(scope)
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shards.catalog_changed()
    }

    fn get(&self, key: &[u8], at: Timestamp) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        self.shards.get(key, at)
    }

    fn newest_version(&self, key: &[u8]) -> MaybeReady<Result<Option<Timestamp>>> {
        self.shards.newest_version(key)
    }

    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        self.shards.scan(request)
    }

    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        match self.refuses(&self.locks) {
            Some(error) => MaybeReady::ready(Err(error)),
            None => self.shards.lock(txn, key, mode, policy),
        }
    }

    fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.shards.unlock(txn, keys);
    }

    fn unlock_all(&self, txn: TxnId) {
        self.shards.unlock_all(txn);
    }

    fn commit(&self, request: CommitRequest) -> MaybeReady<Result<Committed>> {
        match self.refuses(&self.commits) {
            Some(error) => {
                self.refused.fetch_add(1, Ordering::SeqCst);
                self.shards.unlock_all(request.txn);
                MaybeReady::ready(Err(error))
            }
            None => self.shards.commit(request),
        }
    }
}

struct World {
    store: Arc<node::Store>,
    moving: Arc<Moving>,
    client: Client,
}

impl World {
    /// One client, whose table `t` has the row `(1, 0)`.
    async fn new(unknown: bool) -> World {
        let store = node::testing::memory_store().expect("a store");
        let options = InstanceOptions::default();
        let whole = store.coordinator(options.transaction_limits());
        let moving = Arc::new(Moving {
            shards: Arc::clone(whole.shards()),
            commits: AtomicU32::new(0),
            locks: AtomicU32::new(0),
            refused: AtomicU32::new(0),
            unknown,
        });
        let env = node::testing::real_env();
        let shards = Arc::clone(&moving) as Arc<dyn Shards>;
        let coordinator = Coordinator::new(shards, env.clone(), options.transaction_limits());
        let instance = Instance::open(coordinator, env, options).await;
        let instance = instance.expect("a new catalog");
        let mut client = Client::new(&instance, "phantom").await.expect("a session");
        let table = "CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 0)";
        client.ok(table).await;
        World {
            store,
            moving,
            client,
        }
    }

    fn refuse_commits(&self, commits: u32) {
        self.moving.refused.store(0, Ordering::SeqCst);
        self.moving.commits.store(commits, Ordering::SeqCst);
    }

    fn refused(&self) -> u32 {
        self.moving.refused.load(Ordering::SeqCst)
    }

    async fn value(&mut self) -> Vec<String> {
        self.client.ok("SELECT a FROM t WHERE id = 1").await
    }

    async fn end(self) {
        drop(self.client);
        self.store.shutdown().await;
    }
}

#[tokio::test]
async fn a_statement_by_itself_is_tried_again_until_it_succeeds() {
    let mut world = World::new(false).await;
    world.refuse_commits(3);
    let add = "UPDATE t SET a = a + 1 WHERE id = 1 RETURNING a";
    assert_eq!(world.client.ok(add).await, ["1"]);
    assert_eq!(world.refused(), 3);
    world.moving.locks.store(2, Ordering::SeqCst);
    assert_eq!(world.client.ok(add).await, ["2"]);
    // A definition, too.
    world.refuse_commits(1);
    world.client.ok("CREATE TABLE u (id int)").await;
    assert_eq!(world.client.ok("SELECT count(*) FROM u").await, ["0"]);
    assert_eq!(world.value().await, ["2"]);
    world.end().await;
}

#[tokio::test]
async fn whoever_moves_on_and_on_is_given_up() {
    let mut world = World::new(false).await;
    world.refuse_commits(u32::MAX);
    let state = world.client.fails("UPDATE t SET a = 9").await;
    assert_eq!(state, "40001");
    assert_eq!(world.refused(), 11);
    world.refuse_commits(0);
    assert_eq!(world.value().await, ["0"]);
    world.end().await;
}

#[tokio::test]
async fn an_unknown_outcome_is_told_at_once() {
    let mut world = World::new(true).await;
    world.refuse_commits(1);
    assert_eq!(world.client.fails("UPDATE t SET a = 9").await, "40003");
    assert_eq!(world.refused(), 1);
    world.end().await;
}

#[tokio::test]
async fn the_first_statement_of_a_block_is_tried_again_with_what_was_set_for_it() {
    let mut world = World::new(false).await;
    for sql in [
        "BEGIN",
        "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
        "SET LOCAL app.step = 6",
        "SAVEPOINT s",
    ] {
        world.client.ok(sql).await;
    }
    world.moving.locks.store(2, Ordering::SeqCst);
    let add = "UPDATE t SET a = a + current_setting('app.step')::int RETURNING a";
    assert_eq!(world.client.ok(add).await, ["6"]);
    let level = "SHOW transaction_isolation";
    assert_eq!(world.client.ok(level).await, ["serializable"]);
    world.client.ok("ROLLBACK TO s; COMMIT").await;
    assert_eq!(world.value().await, ["0"]);

    // One that is given up leaves a failed block.
    for (level, refusals) in [("REPEATABLE READ", 1), ("READ COMMITTED", 11)] {
        let begin = format!("BEGIN ISOLATION LEVEL {level}");
        world.client.ok(&begin).await;
        world.moving.locks.store(refusals, Ordering::SeqCst);
        assert_eq!(world.client.fails("UPDATE t SET a = 6").await, "40001");
        assert_eq!(world.client.fails("SELECT 1").await, "25P02");
        world.client.ok("ROLLBACK").await;
    }
    world.end().await;
}

#[tokio::test]
async fn a_transaction_within_one_query_string_is_run_again() {
    let mut world = World::new(false).await;
    for (sql, value) in [
        ("UPDATE t SET a = a + 1; UPDATE t SET a = a * 3", "3"),
        (
            "BEGIN; UPDATE t SET a = a + 1; UPDATE t SET a = a * 3; COMMIT",
            "12",
        ),
    ] {
        world.refuse_commits(2);
        world.client.ok(sql).await;
        assert_eq!(world.refused(), 2);
        assert_eq!(world.value().await, [value]);
    }
    world.end().await;
}

#[tokio::test]
async fn what_the_client_may_have_acted_on_is_not_run_again() {
    let mut world = World::new(false).await;
    // The first value takes a commit of its own.
    world.client.ok("CREATE SEQUENCE s").await;
    world.client.ok("SELECT nextval('s')").await;
    for (before, failing) in [
        ("BEGIN; UPDATE t SET a = 5", "COMMIT"),
        ("BEGIN", "UPDATE t SET a = 5; SET LOCAL app.x = 1; COMMIT"),
        (
            "",
            "DO $$BEGIN EXECUTE 'PREPARE p AS SELECT 1'; UPDATE t SET a = 5; END$$",
        ),
        ("BEGIN; SELECT a FROM t", "UPDATE t SET a = 5; COMMIT"),
        ("", "UPDATE t SET a = 5 RETURNING a; UPDATE t SET a = 6"),
        ("BEGIN", "UPDATE t SET a = 5; SAVEPOINT s; COMMIT"),
        // The second run inserts no row.
        (
            "BEGIN",
            "INSERT INTO t SELECT 2, 0 WHERE nextval('s') = 2; UPDATE t SET a = 5; COMMIT",
        ),
    ] {
        world.refuse_commits(1);
        world.client.ok(before).await;
        assert_eq!(world.client.fails(failing).await, "40001", "{failing}");
        assert_eq!(world.client.session.status(), TransactionStatus::Idle);
        assert_eq!(world.client.ok("SELECT * FROM t").await, ["1|0"]);
    }
    world.end().await;
}

#[tokio::test]
async fn a_second_run_does_not_see_what_the_first_has_drawn() {
    let mut world = World::new(false).await;
    world
        .client
        .ok("CREATE SEQUENCE s; CREATE SEQUENCE r")
        .await;
    world.client.ok("SELECT nextval('r'), nextval('s')").await;
    world.refuse_commits(1);
    let both = "UPDATE t SET a = 10 * currval('s') + lastval(); INSERT INTO t VALUES (nextval('s'), nextval('r'))";
    world.client.ok(both).await;
    assert_eq!(
        world.client.ok("TABLE t ORDER BY id").await,
        ["1|11", "3|3"]
    );
    world.end().await;
}

#[tokio::test]
async fn savepoints_outlast_a_time_limit_between_two_runs() {
    let mut world = World::new(false).await;
    world.client.ok("BEGIN; SAVEPOINT s").await;
    world.client.ok("SET LOCAL statement_timeout = 100").await;
    world.moving.locks.store(u32::MAX, Ordering::SeqCst);
    assert_eq!(world.client.fails("UPDATE t SET a = 6").await, "57014");
    world.moving.locks.store(0, Ordering::SeqCst);
    let again = "ROLLBACK TO s; UPDATE t SET a = 7; COMMIT";
    world.client.ok(again).await;
    assert_eq!(world.value().await, ["7"]);
    world.end().await;
}

#[tokio::test]
async fn a_pipeline_is_run_again_until_its_client_waits() {
    let mut world = World::new(false).await;
    let add = "UPDATE t SET a = a * 10 + $1";
    let parsed = world.client.session.parse("add", add, &[]).await;
    parsed.expect("it is valid");
    for flushes in [false, true] {
        world.refuse_commits(1);
        let session = &mut world.client.session;
        for (digit, last) in [("1", false), ("2", true)] {
            let digit = [Some(digit.into())];
            let bound = session.bind("", "add", &[], &digit, &[]).await;
            bound.expect("an int");
            let answer = session.execute("", 0, last).await;
            assert_eq!(answer.is_err(), flushes && last);
            if flushes {
                session.note_flush();
            }
        }
        session.sync().await.expect("it has ended already");
        assert_eq!(world.value().await, ["12"]);
    }
    world.end().await;
}

#[tokio::test]
async fn with_the_extended_protocol_it_depends_on_sync() {
    let mut world = World::new(false).await;
    let session = &mut world.client.session;
    let add = "UPDATE t SET a = a + $1 RETURNING a";
    session.parse("add", add, &[]).await.expect("it is valid");
    for (last, shown) in [(true, "10"), (false, "20")] {
        world.refuse_commits(1);
        let session = &mut world.client.session;
        let ten = Some(bytes::Bytes::from_static(b"10"));
        session
            .bind("", "add", &[], &[ten], &[])
            .await
            .expect("an int");
        let execution = session.execute("", 0, last).await.expect("it runs");
        let rows = world.client.read(execution.response).await;
        assert_eq!(rows.expect("rows"), [shown]);
        let synced = world.client.session.sync().await;
        assert_eq!(world.refused(), 1);
        match last {
            true => synced.expect("it has ended already"),
            // The client has been told of a row that is not there now.
            false => assert_eq!(
                synced.expect_err("the lease has moved").state,
                SqlState::SERIALIZATION_FAILURE
            ),
        }
    }
    assert_eq!(world.value().await, ["10"]);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflict_names_its_row_and_the_other_transaction() {
    let world = crate::gateways::World::new().await;
    let (mut client, mut other) = world.clients().await;
    client
        .ok("CREATE TABLE t (id int PRIMARY KEY, n int)")
        .await;
    client
        .ok("INSERT INTO t SELECT g, 0 FROM generate_series(1, 200) g")
        .await;
    for (level, theirs, own, named) in [
        ("SERIALIZABLE", "id = 2", 1, "row (id)=(2)"),
        ("SERIALIZABLE", "id > 1", 1, "a row"),
        ("REPEATABLE READ", "id = 3", 3, "row (id)=(3)"),
    ] {
        client
            .ok(&format!(
                "BEGIN ISOLATION LEVEL {level}; SELECT sum(n) FROM t"
            ))
            .await;
        other
            .ok(&format!(
                "BEGIN ISOLATION LEVEL {level}; UPDATE t SET n = n + 1 WHERE {theirs}; COMMIT"
            ))
            .await;
        let write = format!("UPDATE t SET n = 7 WHERE id = {own}; COMMIT");
        let error = client.run(&write).await.expect_err("a conflict");
        let detail = client
            .session
            .with_names(error)
            .fields
            .detail
            .clone()
            .expect("a detail");
        let end = format!(" after this one's snapshot has written {named} of table \"t\".");
        assert!(detail.ends_with(&end), "{detail}");
        client.ok("ROLLBACK").await;
    }
    world.end().await;
}
