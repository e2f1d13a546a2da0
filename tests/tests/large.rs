//! Transactions that write many times what their node has memory for.

use crate::gateways::Client;
use sql::instance::{Instance, InstanceOptions};
use sql::response::Response;
use std::ops::Bound::Unbounded;
use std::sync::Arc;
use std::time::{Duration, Instant};
use storage::{Engine, Keyspace, SimDisk};

const DEADLINE: Duration = Duration::from_secs(60);
/// About 4 MiB in a transaction's memory.
const ROWS: &str = "SELECT g AS id, g * 7919 % 10007 AS u, repeat('x', 100) AS pad FROM generate_series(1, 10000) g";
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, pad text)";

/// Two sessions of a node with 1 MiB for transactions, and room for 2,500 locks. The first one's statements may hold 2 MiB.
async fn small_node() -> (SimDisk, Arc<node::Store>, Client, Client) {
    let (disk, env) = (SimDisk::new(), node::testing::real_env());
    let mut options = node::Options::default();
    options.locks.table_bytes = 400_000;
    options.parts.part_bytes = 16 << 10;
    let store = node::testing::open_alone(Arc::new(disk.clone()), env.clone(), options).unwrap();
    let options = InstanceOptions {
        transaction_memory_bytes: 1 << 20,
        ..InstanceOptions::default()
    };
    let coordinator = store.coordinator(options.transaction_limits());
    let instance = Instance::open(coordinator, env, options).await.unwrap();
    let mut one = Client::new(&instance, "phantom").await.unwrap();
    one.ok("SET phantom.max_query_memory = '2MB'").await;
    (
        disk,
        store,
        one,
        Client::new(&instance, "phantom").await.unwrap(),
    )
}

fn has_parts(disk: &SimDisk) -> bool {
    disk.snapshot()
        .scan(Keyspace::Intents, (Unbounded, Unbounded), false)
        .next()
        .is_some()
}

#[tokio::test]
async fn a_transaction_reads_changes_and_undoes_what_it_has_spilled() {
    let (disk, _store, mut one, mut other) = small_node().await;
    one.ok(TABLE).await;
    one.ok(&format!("BEGIN; INSERT INTO t {ROWS}; SAVEPOINT loaded"))
        .await;
    assert_eq!(one.fails("INSERT INTO t VALUES (0, 7919)").await, "23505");
    one.ok("ROLLBACK TO loaded; DELETE FROM t WHERE id > 10; ROLLBACK TO loaded")
        .await;
    other.ok("SET lock_timeout = 1").await;
    assert_eq!(other.fails("INSERT INTO t VALUES (9000)").await, "55P03");
    other.ok("INSERT INTO t VALUES (-1)").await;
    // Each row moves to where the scan has not been yet.
    one.ok("RELEASE loaded; UPDATE t SET id = id + 10000 WHERE id > 0")
        .await;
    assert_eq!(other.ok("SELECT count(*) FROM t").await, ["1"]);
    one.ok("COMMIT").await;
    assert_eq!(other.ok("SELECT sum(id) FROM t").await, ["150004999"]);
    assert_eq!(other.ok("SELECT id FROM t WHERE u = 7919").await, ["10001"]);
    let began = Instant::now();
    while has_parts(&disk) {
        assert!(began.elapsed() < DEADLINE);
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn changes_by_joins_find_more_rows_than_fit_into_memory() {
    let (_, _store, mut one, _) = small_node().await;
    one.ok("CREATE TABLE t (id int PRIMARY KEY, pad text); INSERT INTO t SELECT generate_series(1, 6000)")
        .await;
    // Each row of the table is found twice, far apart.
    let twice =
        "(SELECT g % 6000 + 1 AS id, repeat('y', 200) AS pad FROM generate_series(0, 11999) g) s";
    let update = format!("UPDATE t SET pad = s.pad FROM {twice} WHERE t.id = s.id");
    assert_eq!(one.ok(&update).await, ["UPDATE 6000"]);
    let merge = |source: &str| {
        format!(
            "MERGE INTO t USING {source} ON t.id = s.id WHEN MATCHED THEN UPDATE SET pad = s.pad \
             WHEN NOT MATCHED THEN INSERT VALUES (s.id, s.pad)"
        )
    };
    assert_eq!(one.fails(&merge(twice)).await, "21000");
    let half = "(SELECT g AS id, 'z' AS pad FROM generate_series(5501, 6500) g) s";
    assert_eq!(one.ok(&merge(half)).await, ["MERGE 1000"]);
    assert_eq!(one.ok("SELECT sum(length(pad)) FROM t").await, ["1101000"]);
    let upsert = |keys: u32| {
        format!(
            "INSERT INTO t SELECT g % {keys} + 1 FROM generate_series(1, 1500) g \
             ON CONFLICT (id) DO UPDATE SET pad = ''"
        )
    };
    assert_eq!(one.fails(&upsert(1499)).await, "21000");
    assert_eq!(one.ok(&upsert(1500)).await, ["INSERT 0 1500"]);
}

#[tokio::test]
async fn more_checks_and_triggers_are_due_than_fit_into_memory_and_keep_their_order() {
    let (_, _store, mut one, _) = small_node().await;
    one.ok(&format!("{TABLE}; INSERT INTO t {ROWS}")).await;
    one.ok(
        "CREATE TABLE gone (t int PRIMARY KEY REFERENCES t ON DELETE CASCADE); \
            CREATE TABLE stays (t int PRIMARY KEY REFERENCES t INITIALLY DEFERRED); \
            INSERT INTO gone SELECT id FROM t WHERE id % 10 = 0; INSERT INTO stays VALUES (3); \
            CREATE SEQUENCE turn; \
            CREATE FUNCTION in_turn() RETURNS trigger LANGUAGE plpgsql AS \
              $$ BEGIN ASSERT OLD.t = 10 * nextval('turn'); RETURN NULL; END $$; \
            CREATE TRIGGER in_turn AFTER DELETE ON gone FOR EACH ROW EXECUTE FUNCTION in_turn()",
    )
    .await;
    one.ok("BEGIN; DELETE FROM t; SAVEPOINT deleted").await;
    assert_eq!(one.ok("SELECT currval('turn')").await, ["1000"]);
    assert_eq!(one.fails("SET CONSTRAINTS ALL IMMEDIATE").await, "23503");
    one.ok("ROLLBACK TO deleted; DELETE FROM stays; COMMIT")
        .await;
    assert_eq!(one.ok("SELECT count(*) FROM gone").await, ["0"]);
}

#[tokio::test]
async fn a_reader_sees_all_of_a_large_commit_or_nothing() {
    let (_, _store, mut one, mut other) = small_node().await;
    one.ok(&format!("{TABLE}; INSERT INTO t {ROWS}")).await;
    one.ok("BEGIN; UPDATE t SET pad = 'new'").await;
    let commit = tokio::spawn(async move { one.ok("COMMIT").await });
    let ends = "(SELECT pad FROM t ORDER BY id DESC LIMIT 1) UNION SELECT pad FROM t WHERE id IN (1, 5000)";
    while !commit.is_finished() {
        assert_eq!(other.ok(ends).await.len(), 1);
        tokio::task::yield_now().await;
    }
    commit.await.unwrap();
    assert_eq!(other.ok(ends).await, ["new"]);
}

#[tokio::test]
async fn a_commit_that_is_canceled_among_its_parts_leaves_no_trace() {
    let (disk, store, mut one, mut other) = small_node().await;
    one.ok(&format!("BEGIN; CREATE TABLE t AS {ROWS}")).await;
    let (cancel, began) = (one.session.cancel_token(), Instant::now());
    let until = async |holds: &dyn Fn() -> bool| {
        while !holds() {
            assert!(began.elapsed() < DEADLINE);
            tokio::task::yield_now().await;
        }
    };
    let mut commit = Box::pin(one.fails("COMMIT"));
    while !has_parts(&disk) {
        assert!(futures::poll!(&mut commit).is_pending() && began.elapsed() < DEADLINE);
        tokio::task::yield_now().await;
    }
    cancel.cancel();
    assert_eq!(commit.await, "57014");
    until(&|| !has_parts(&disk) && store.lock_counts() == (0, 0)).await;
    assert_eq!(other.fails("TABLE t").await, "42P01");
}

#[tokio::test]
async fn a_copy_checks_the_foreign_key_of_each_row_in_whatever_order_they_come() {
    let (_, _store, mut one, _) = small_node().await;
    one.ok("CREATE TABLE c (id int PRIMARY KEY, parent int REFERENCES c)")
        .await;
    let mut copy = one.session.simple("COPY c FROM STDIN (FORMAT csv)");
    assert!(matches!(
        one.session.next_simple(&mut copy).await,
        Some(Ok(Response::CopyIn(_)))
    ));
    let rows: String = (1..100).map(|id| format!("{id},\n")).collect();
    one.session
        .copy_in_data((rows + "0,777\n").into())
        .await
        .unwrap();
    assert_eq!(
        one.session.copy_in_done().await.unwrap_err().state.as_str(),
        "23503"
    );
}

#[tokio::test]
async fn a_copy_leaves_the_deferred_checks_of_all_its_batches_to_the_commit() {
    let (_, _store, mut one, _) = small_node().await;
    one.ok("CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (p int REFERENCES p INITIALLY DEFERRED)")
        .await;
    one.ok("BEGIN").await;
    let mut copy = one.session.simple("COPY c FROM STDIN");
    assert!(matches!(
        one.session.next_simple(&mut copy).await,
        Some(Ok(Response::CopyIn(_)))
    ));
    let rows = "1\n".to_owned() + &"2\n".repeat(1500);
    one.session.copy_in_data(rows.into()).await.unwrap();
    one.session.copy_in_done().await.unwrap();
    one.ok("INSERT INTO p VALUES (2)").await;
    assert_eq!(one.fails("COMMIT").await, "23503");
}

#[tokio::test]
async fn a_copy_takes_the_rows_that_meet_its_condition_once_they_have_their_defaults() {
    let (_, _store, mut one, _) = small_node().await;
    one.ok("CREATE TABLE c (gone int, n serial, v int NOT NULL, twice int GENERATED ALWAYS AS (2 * v) STORED)")
        .await;
    one.ok("ALTER TABLE c DROP gone").await;
    let mut copy = (one.session).simple("COPY c (v) FROM STDIN WHERE v > 1 AND c.n <> 4");
    assert!(matches!(
        one.session.next_simple(&mut copy).await,
        Some(Ok(Response::CopyIn(_)))
    ));
    let rows = "1\n\\N\n3\n4\n5\n";
    one.session.copy_in_data(rows.into()).await.unwrap();
    one.session.copy_in_done().await.unwrap();
    assert_eq!(one.ok("TABLE c ORDER BY n").await, ["3|3|6", "5|5|10"]);
}

#[tokio::test]
async fn a_copy_reads_the_names_of_objects_that_a_dump_has() {
    let (_, _store, mut one, _) = small_node().await;
    one.ok("CREATE TYPE target AS (relation regclass)").await;
    one.ok("CREATE TABLE c (r regclass, t regtype[], f target)")
        .await;
    let mut copy = (one.session).simple("COPY c FROM STDIN");
    assert!(matches!(
        one.session.next_simple(&mut copy).await,
        Some(Ok(Response::CopyIn(_)))
    ));
    let row = "public.c\t{int4}\t(public.c)\n";
    one.session.copy_in_data(row.into()).await.unwrap();
    one.session.copy_in_done().await.unwrap();
    one.ok("INSERT INTO c VALUES ('c', '{int4}', '(public.c)')")
        .await;
    let shown = one.ok("SELECT r::text, t::text, f::text FROM c").await;
    assert_eq!(shown, ["c|{integer}|(c)"; 2]);
}

#[test]
fn a_parent_that_was_checked_early_stays_locked_though_the_statement_passes_over_it() {
    let mut stage = crate::stage::Stage::new(1, 2);
    stage.ok(
        0,
        "CREATE TABLE s (id int PRIMARY KEY, p int REFERENCES s, f int DEFAULT 0)",
    );
    let ids: Vec<String> = (1..=600).map(|id| format!("({id})")).collect();
    stage.ok(0, &format!("INSERT INTO s VALUES {}", ids.join(",")));
    stage.ok(1, "BEGIN; UPDATE s SET f = 1 WHERE id = 600");
    let update = "BEGIN; UPDATE s SET p = CASE WHEN id < 10 THEN 600 ELSE 1 END WHERE f = 0";
    assert!(stage.act(0, update).is_none());
    stage.ok(1, "COMMIT");
    assert!(stage.act(1, "DELETE FROM s WHERE id = 600").is_none());
}
