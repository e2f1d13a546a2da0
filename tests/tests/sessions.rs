//! Two sessions at one node, step by step: what one does to the other through locks, snapshots and definitions.

use crate::gateways::Client;
use sql::cancel::CancelReason;
use sql::instance::{Instance, InstanceOptions};
use std::sync::Arc;

struct World {
    store: Arc<node::Store>,
    a: Client,
    b: Client,
}

impl World {
    async fn new(tables: &str) -> World {
        let store = node::testing::memory_store().expect("a store");
        let options = InstanceOptions::default();
        let coordinator = store.coordinator(options.transaction_limits());
        let instance = Instance::open(coordinator, node::testing::real_env(), options);
        let instance = instance.await.expect("a new catalog");
        let mut a = Client::new(&instance, "phantom").await.expect("a session");
        let b = Client::new(&instance, "phantom").await.expect("a session");
        a.ok(tables).await;
        World { store, a, b }
    }

    async fn end(mut self) {
        for client in [&mut self.a, &mut self.b] {
            client.ok("ROLLBACK").await;
        }
        // What the instance does in the background takes locks, too.
        let free = async {
            while self.store.lock_counts() != (0, 0) {
                tokio::task::yield_now().await;
            }
        };
        let free = tokio::time::timeout(std::time::Duration::from_secs(60), free).await;
        free.expect("no lock is left");
        self.store.shutdown().await;
    }
}

const ROWS: &str =
    "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)";
/// The rows that nobody has locked.
const FREE: &str = "SELECT id FROM t ORDER BY id FOR UPDATE SKIP LOCKED";

#[tokio::test]
async fn an_error_frees_the_locks_of_its_transaction() {
    let World {
        store,
        mut a,
        mut b,
    } = World::new(ROWS).await;
    a.ok("BEGIN; UPDATE t SET v = 0 WHERE id = 1").await;
    assert_eq!(b.ok(FREE).await, ["2", "3"]);
    assert_eq!(a.fails("SELECT 1/0").await, "22012");
    assert_eq!(b.ok(FREE).await, ["1", "2", "3"]);
    b.ok("ALTER TABLE t ADD COLUMN w int").await;
    assert_eq!(a.fails("SELECT 1").await, "25P02");
    assert_eq!(a.ok("COMMIT").await, ["ROLLBACK"]);
    assert_eq!(a.ok("SELECT v FROM t WHERE id = 1").await, ["10"]);
    World { store, a, b }.end().await;
}

#[tokio::test]
async fn an_error_after_a_savepoint_frees_what_was_locked_since() {
    let World {
        store,
        mut a,
        mut b,
    } = World::new(ROWS).await;
    a.ok("BEGIN; UPDATE t SET v = 0 WHERE id = 1; SAVEPOINT s; UPDATE t SET v = 0 WHERE id = 2")
        .await;
    a.ok("SAVEPOINT r; UPDATE t SET v = 0 WHERE id = 3").await;
    assert_eq!(a.fails("SELECT 1/0").await, "22012");
    assert_eq!(b.ok(FREE).await, ["3"]);
    a.ok("ROLLBACK TO s").await;
    assert_eq!(b.ok(FREE).await, ["2", "3"]);
    assert_eq!(a.ok("SELECT v FROM t ORDER BY id").await, ["0", "20", "30"]);
    a.ok("COMMIT").await;
    assert_eq!(b.ok("SELECT v FROM t ORDER BY id").await, ["0", "20", "30"]);
    World { store, a, b }.end().await;
}

#[tokio::test]
async fn definitions_disturb_only_who_uses_what_they_change() {
    for level in ["REPEATABLE READ", "SERIALIZABLE"] {
        let World {
            store,
            mut a,
            mut b,
        } = World::new(ROWS).await;
        b.ok("CREATE TABLE other (a int)").await;
        a.ok(&format!("BEGIN ISOLATION LEVEL {level}")).await;
        a.ok("CREATE INDEX ON t (v); ALTER TABLE t ADD COLUMN w int DEFAULT 7")
            .await;
        b.ok("CREATE TABLE more (a int); CREATE INDEX ON more (a)")
            .await;
        assert_eq!(a.ok("SELECT id, w FROM t WHERE v = 20").await, ["2|7"]);
        a.ok("UPDATE t SET v = 21 WHERE v = 20").await;
        assert_eq!(a.ok("SELECT id FROM t WHERE v = 21").await, ["2"]);
        a.ok("SELECT * FROM other; COMMIT").await;
        World { store, a, b }.end().await;
    }
}

/// Right is what PostgreSQL does.
#[tokio::test]
async fn a_row_with_a_fixed_snapshot_is_deleted_if_nothing_refers_to_it_now() {
    let tables = |action: &str| {
        format!(
            "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE k (id int PRIMARY KEY, p int REFERENCES p{action}, v int); \
             INSERT INTO p VALUES (1), (2); INSERT INTO k VALUES (1, 1, 0)"
        )
    };
    let restrict = ["DELETE 1", "23503", "23503", "DELETE 1"];
    let cascade = ["DELETE 1", "40001", "40001", "DELETE 1"];
    for level in ["REPEATABLE READ", "SERIALIZABLE"] {
        for (action, expected) in [("", restrict), (" ON DELETE CASCADE", cascade)] {
            let changes = [
                ("DELETE FROM k", 1),
                ("INSERT INTO k VALUES (2, 2, 0)", 2),
                ("UPDATE k SET v = 1", 1),
                ("UPDATE k SET p = 2", 1),
            ];
            for ((change, parent), expected) in changes.into_iter().zip(expected) {
                let World {
                    store,
                    mut a,
                    mut b,
                } = World::new(&tables(action)).await;
                a.ok(&format!("BEGIN ISOLATION LEVEL {level}")).await;
                a.ok("SELECT * FROM p").await;
                b.ok(change).await;
                let deleted = a.run(&format!("DELETE FROM p WHERE id = {parent}")).await;
                let deleted = match deleted {
                    Ok(tag) => tag.concat(),
                    Err(error) => error.state.as_str().to_owned(),
                };
                assert_eq!(deleted, expected, "{level}{action}: {change}");
                a.ok("COMMIT").await;
                b.ok("INSERT INTO p VALUES (5)").await;
                World { store, a, b }.end().await;
            }
        }
    }
}

#[tokio::test]
async fn rows_are_locked_in_tables_that_nobody_has_locked() {
    let World {
        store,
        mut a,
        mut b,
    } = World::new(ROWS).await;
    a.ok("BEGIN; LOCK TABLE t IN EXCLUSIVE MODE").await;
    assert_eq!(b.ok("SELECT count(*) FROM t").await, ["3"]);
    b.ok("SET lock_timeout = 1").await;
    assert_eq!(
        b.fails("SELECT * FROM t WHERE id = 1 FOR UPDATE").await,
        "55P03"
    );
    assert_eq!(b.fails("UPDATE t SET v = 1 WHERE id = 1").await, "55P03");
    a.ok("COMMIT; BEGIN; SELECT * FROM t WHERE id = 1 FOR SHARE")
        .await;
    assert_eq!(b.fails("DROP TABLE t").await, "55P03");
    b.ok("SELECT * FROM t WHERE id = 1 FOR SHARE").await;
    World { store, a, b }.end().await;
}

/// Right is what PostgreSQL does.
#[tokio::test]
async fn what_a_fixed_snapshot_does_not_show_is_not_changed_and_is_there_all_the_same() {
    let World {
        store,
        mut a,
        mut b,
    } = World::new(ROWS).await;
    a.ok("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t")
        .await;
    b.ok("INSERT INTO t VALUES (4, 40); UPDATE t SET v = 11 WHERE id = 1")
        .await;
    assert_eq!(a.ok("UPDATE t SET v = 0 WHERE id = 4").await, ["UPDATE 0"]);
    assert_eq!(a.ok("DELETE FROM t WHERE id = 4").await, ["DELETE 0"]);
    assert_eq!(b.ok(FREE).await, ["1", "2", "3", "4"]);
    a.ok("SAVEPOINT s").await;
    assert_eq!(a.fails("INSERT INTO t VALUES (4, 0)").await, "23505");
    a.ok("ROLLBACK TO s").await;
    assert_eq!(a.fails("UPDATE t SET v = 0 WHERE id = 1").await, "40001");
    World { store, a, b }.end().await;
}

/// Right is what PostgreSQL does.
#[tokio::test]
async fn a_fixed_snapshot_refers_to_rows_that_others_have_changed() {
    let tables = "CREATE TABLE p (id int PRIMARY KEY, n int); CREATE TABLE k (p int REFERENCES p); \
         INSERT INTO p VALUES (1, 0)";
    let World {
        store,
        mut a,
        mut b,
    } = World::new(tables).await;
    a.ok("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM p")
        .await;
    b.ok("UPDATE p SET n = 1").await;
    a.ok("INSERT INTO k VALUES (1)").await;
    b.ok("SET lock_timeout = 1").await;
    assert_eq!(b.fails("DELETE FROM p").await, "55P03");
    a.ok("COMMIT").await;
    assert_eq!(b.fails("DELETE FROM p").await, "23503");
    World { store, a, b }.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_is_dropped_while_its_temporary_objects_are() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    for _ in 0..20 {
        client.ok("CREATE DATABASE other").await;
        let parameters = sql::instance::StartupParams {
            user: "phantom".into(),
            database: "other".into(),
            ..Default::default()
        };
        let session = world.gateways[0].connect(parameters).await;
        let session = session.expect("a session");
        let mut other = Client { session };
        let temporary =
            "CREATE TEMP TABLE t (a int); CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1";
        other.ok(temporary).await;
        drop(other);
        client.ok("DROP DATABASE other").await;
    }
    world.end().await;
}

#[tokio::test]
async fn a_prepared_fetch_is_described_by_the_cursor_of_the_moment() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    let parsed = client.session.parse("f", "FETCH ALL IN c", &[]).await;
    parsed.expect("a cursor need not exist yet");
    for (items, count) in [("1", 1), ("'a', 'b'", 2)] {
        client
            .ok(&format!("BEGIN; DECLARE c CURSOR FOR SELECT {items}"))
            .await;
        let session = &mut client.session;
        session
            .bind("", "f", &[], &[], &[])
            .await
            .expect("a portal");
        let (columns, _) = session.describe_portal("").expect("the portal");
        assert_eq!(columns.map(<[_]>::len), Some(count));
        client.ok("COMMIT").await;
    }
    world.end().await;
}

#[tokio::test]
async fn fetch_and_execute_do_not_keep_the_columns_of_a_namesake() {
    let world = crate::gateways::World::new().await;
    for items in ["1", "'a', 'b'"] {
        let mut client = world.client(0).await;
        client
            .ok(&format!(
                "BEGIN; DECLARE c CURSOR FOR SELECT {items}; PREPARE p AS SELECT {items}"
            ))
            .await;
        for text in ["EXECUTE p", "FETCH ALL IN c"] {
            let session = &mut client.session;
            session.parse(text, text, &[]).await.expect(text);
            session.bind("", text, &[], &[], &[]).await.expect(text);
            session.execute("", 0, false).await.expect(text);
        }
        client.session.close_portal("c");
        client.ok("DECLARE c CURSOR FOR SELECT true").await;
        let session = &mut client.session;
        session
            .bind("", "FETCH ALL IN c", &[], &[], &[])
            .await
            .expect("a portal");
        session
            .execute("", 0, false)
            .await
            .expect("the new cursor's row");
        client.ok("COMMIT").await;
    }
    world.end().await;
}

#[tokio::test]
async fn parameters_of_an_inner_query_follow_a_new_type() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    client.ok("CREATE TABLE t (a int)").await;
    for (name, oid) in [("int", 23), ("text", 25)] {
        client
            .ok(&format!("ALTER TABLE t ALTER a TYPE {name}"))
            .await;
        for outer in ["DECLARE c CURSOR FOR", "CREATE TABLE u AS", "EXPLAIN"] {
            let text = format!("{outer} SELECT * FROM t WHERE a = $1");
            client.session.parse("", &text, &[]).await.expect(outer);
            let (types, _) = client.session.describe_statement("").await.expect(outer);
            assert_eq!(types, [oid], "{text}");
        }
    }
    world.end().await;
}

/// Runs a statement in a portal, both of this name, up to its first row. Gives the SQLSTATE of a failure.
async fn first_row(session: &mut sql::session::Session, name: &str, text: &str) -> Option<String> {
    session.close_statement(name);
    let run = async {
        session.parse(name, text, &[]).await?;
        session.bind(name, name, &[], &[], &[]).await?;
        session.execute(name, 1, false).await
    };
    run.await.err().map(|it| it.state.as_str().to_owned())
}

#[tokio::test]
async fn portals_and_statements_do_not_run_themselves() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    client.ok("CREATE FUNCTION f(c refcursor) RETURNS int LANGUAGE plpgsql AS 'BEGIN MOVE c; RETURN 1; END'; PREPARE p AS SELECT 1").await;
    client
        .session
        .parse("q", "EXECUTE p", &[])
        .await
        .expect("a statement");
    for (text, state) in [
        ("MOVE p", "55000"),
        ("SELECT f('p')", "55000"),
        ("EXECUTE q", "0A000"),
    ] {
        client.ok("BEGIN").await;
        assert_eq!(
            first_row(&mut client.session, "p", text).await.as_deref(),
            Some(state),
            "{text}"
        );
        client.ok("ROLLBACK").await;
    }
    world.end().await;
}

#[tokio::test]
async fn a_portal_rests_in_a_failed_block_and_ends_with_its_savepoint() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    let rows = "VALUES (1), (2), (3)";
    client.ok("BEGIN; DECLARE c CURSOR FOR SELECT 1").await;
    assert_eq!(first_row(&mut client.session, "early", rows).await, None);
    client.ok("SAVEPOINT s").await;
    assert_eq!(first_row(&mut client.session, "late", rows).await, None);
    assert_eq!(
        first_row(&mut client.session, "c", rows).await.as_deref(),
        Some("42P03")
    );
    client.session.fail();
    assert!(client.session.execute("early", 1, false).await.is_err());
    for name in ["early", "c"] {
        let refusal = client.session.describe_portal(name).err();
        assert_eq!(refusal.as_ref().map(|it| it.state.as_str()), Some("25P02"));
    }
    client.ok("ROLLBACK TO s").await;
    assert!(client.session.execute("early", 1, false).await.is_ok());
    assert!(client.session.execute("late", 1, false).await.is_err());
    client.ok("CLOSE ALL").await;
    assert!(client.session.describe_portal("early").is_err());
    world.end().await;
}

#[tokio::test]
async fn a_row_that_no_other_node_could_be_sent_is_refused() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    client
        .ok("CREATE TABLE t (a text); INSERT INTO t VALUES ('')")
        .await;
    let value = format!("repeat('12345678', {})", types::row::MAX_ROW_BYTES / 8);
    for sql in [
        format!("INSERT INTO t VALUES ({value})"),
        format!("UPDATE t SET a = {value}"),
    ] {
        assert_eq!(client.fails(&sql).await, "54000");
    }
    world.end().await;
}

#[tokio::test]
async fn a_notice_is_sent_by_the_setting_that_held_when_it_was_raised() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    let block = "DO $$ BEGIN DROP TABLE IF EXISTS told; SET client_min_messages = warning;
        DROP TABLE IF EXISTS hushed; SET client_min_messages = notice; END $$";
    client.ok(block).await;
    let notices = client.session.take_notices();
    let messages = Vec::from_iter(notices.iter().map(|it| it.body.message.as_str()));
    assert_eq!(messages, ["table \"told\" does not exist, skipping"]);
    world.end().await;
}

#[tokio::test]
async fn a_cancel_request_between_two_statements_ends_their_query_string_and_an_old_timeout_does_not()
 {
    let mut world = World::new(ROWS).await;
    let cancel = world.a.session.cancel_token();
    for (reason, failure) in [
        (CancelReason::Request, Some("57014")),
        (CancelReason::StatementTimeout, None),
    ] {
        let session = &mut world.a.session;
        let mut script = session.simple("DELETE FROM t WHERE id = 1; DELETE FROM t WHERE id = 2");
        assert!(matches!(
            session.next_simple(&mut script).await,
            Some(Ok(_))
        ));
        cancel.cancel_for(reason);
        let second = session.next_simple(&mut script).await.expect("an answer");
        assert_eq!(second.as_ref().err().map(|it| it.state.as_str()), failure);
        assert!(session.next_simple(&mut script).await.is_none());
        let left = world.a.ok("SELECT id FROM t").await;
        assert_eq!(left.len(), if failure.is_some() { 3 } else { 1 });
    }
    world.end().await;
}
