//! The steps of migrations without downtime, beside writers at another gateway.

use crate::stage::Stage;

const MIGRATION: usize = 0;
const WRITER: usize = 1;
const NEXT_WRITER: usize = 2;
const WRITE: &str = "INSERT INTO t VALUES (1); INSERT INTO p VALUES (1)";

fn with_tables() -> Stage {
    let mut stage = Stage::new(1, 1);
    stage.add_gateway(2);
    stage.ok(
        MIGRATION,
        "CREATE TABLE r (a int PRIMARY KEY); INSERT INTO r VALUES (1);
         CREATE TABLE t (a int); CREATE INDEX i ON t (a);
         ALTER TABLE t ADD CONSTRAINT c CHECK (a > 0) NOT VALID, ADD CONSTRAINT f FOREIGN KEY (a) REFERENCES r NOT VALID;
         CREATE TABLE p (a int) PARTITION BY LIST (a); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
         CREATE TABLE rest PARTITION OF p DEFAULT; CREATE TABLE p2 (a int)",
    );
    stage
}

#[test]
fn these_neither_wait_for_writers_nor_keep_them_out() {
    let mut stage = with_tables();
    stage.ok(WRITER, &format!("BEGIN; {WRITE}"));
    for definition in [
        "COMMENT ON COLUMN t.a IS 'one'",
        "ALTER TABLE t SET (fillfactor = 70), ALTER a SET STATISTICS 10, CLUSTER ON i",
        "ALTER TABLE t VALIDATE CONSTRAINT c, VALIDATE CONSTRAINT f",
        "ALTER INDEX i RENAME TO j",
        "COMMENT ON CONSTRAINT c ON t IS 'positive'",
        "LOCK t, p IN SHARE UPDATE EXCLUSIVE MODE",
        "ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2)",
    ] {
        stage.ok(MIGRATION, &format!("BEGIN; {definition}"));
        stage.ok(NEXT_WRITER, WRITE);
        stage.ok(MIGRATION, "COMMIT");
    }
    stage.ok(WRITER, "INSERT INTO p VALUES (2); COMMIT");
    assert_eq!(stage.ok(MIGRATION, "TABLE p2"), ["2"]);
}

#[test]
fn a_row_that_waited_for_the_default_partition_goes_to_the_new_one() {
    let mut stage = with_tables();
    stage.ok(
        MIGRATION,
        "BEGIN; ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2)",
    );
    assert!(stage.act(WRITER, "INSERT INTO p VALUES (2)").is_none());
    assert!(
        stage
            .act(NEXT_WRITER, "INSERT INTO p SELECT generate_series(1, 2)")
            .is_none()
    );
    stage.ok(MIGRATION, "COMMIT");
    assert!(stage.wait(WRITER).is_ok() && stage.wait(NEXT_WRITER).is_ok());
    assert_eq!(stage.ok(MIGRATION, "TABLE p2"), ["2", "2"]);
}

const ATTACH: &str = "ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2)";

/// Runs a definition in the middle of a statement that calls `f()`, which then does `body` and returns 2.
fn amid(stage: &mut Stage, statement: &str, body: &str, definition: &str) {
    let function = format!(
        "CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); {body}; RETURN 2; END'"
    );
    stage.ok(MIGRATION, &function);
    stage.ok(MIGRATION, "SELECT pg_advisory_lock(1)");
    assert!(stage.act(WRITER, statement).is_none());
    stage.ok(MIGRATION, definition);
    stage.ok(MIGRATION, "SELECT pg_advisory_unlock(1)");
    stage.wait(WRITER).expect(statement);
}

#[test]
fn a_routine_that_locks_the_default_partition_does_not_hide_a_new_one() {
    let mut stage = with_tables();
    let body = "INSERT INTO rest VALUES (9)";
    amid(&mut stage, "INSERT INTO p VALUES (f())", body, ATTACH);
    assert_eq!(stage.ok(MIGRATION, "TABLE rest"), ["9"]);
    // The first try has given its advisory lock back, too.
    stage.ok(MIGRATION, "SELECT pg_advisory_lock(1)");
}

#[test]
fn a_deferred_check_finds_its_parent_in_a_new_partition() {
    let mut stage = with_tables();
    stage.ok(MIGRATION, "ALTER TABLE p ADD UNIQUE (a); CREATE TABLE child (a int REFERENCES p (a) INITIALLY DEFERRED)");
    stage.ok(WRITER, "BEGIN; INSERT INTO child VALUES (2)");
    stage.ok(MIGRATION, ATTACH);
    stage.ok(WRITER, "INSERT INTO p VALUES (2); COMMIT");
}

#[test]
fn a_statement_that_cannot_be_repeated_outlasts_them() {
    for statement in [
        "BEGIN; CREATE TABLE own (); INSERT INTO t VALUES (f() - 1)",
        "BEGIN; UPDATE p SET a = f() + 1 WHERE a = 1",
    ] {
        let mut stage = with_tables();
        stage.ok(
            MIGRATION,
            "DROP TABLE rest; CREATE TABLE p3 PARTITION OF p FOR VALUES IN (3)",
        );
        stage.ok(WRITER, WRITE);
        let all = format!("COMMENT ON TABLE t IS 't'; COMMENT ON COLUMN p.a IS 'a'; {ATTACH}");
        amid(&mut stage, statement, "PERFORM FROM r", &all);
    }
}

#[test]
fn a_row_that_was_waited_for_is_followed_into_a_new_partition() {
    for statement in [
        "DELETE FROM p RETURNING a",
        "DELETE FROM p USING r WHERE p.a >= r.a RETURNING p.a",
        "SELECT a FROM p FOR UPDATE",
    ] {
        let mut stage = with_tables();
        stage.ok(MIGRATION, &format!("DROP TABLE rest; {WRITE}"));
        stage.ok(WRITER, "BEGIN; UPDATE p SET a = 1");
        assert!(stage.act(NEXT_WRITER, statement).is_none());
        stage.ok(MIGRATION, ATTACH);
        stage.ok(WRITER, "UPDATE p SET a = 2; COMMIT");
        assert_eq!(stage.wait(NEXT_WRITER).unwrap(), ["2"], "{statement}");
    }
}

#[test]
fn a_join_that_runs_again_finds_its_partner_in_a_new_partition() {
    for statement in [
        "UPDATE t SET a = 1 FROM p WHERE p.a >= t.a RETURNING p.a",
        "MERGE INTO t USING p ON p.a >= t.a WHEN MATCHED THEN UPDATE SET a = 1
         WHEN NOT MATCHED BY SOURCE THEN DELETE RETURNING p.a",
        "SELECT p.a FROM t JOIN p ON p.a >= t.a FOR UPDATE OF t",
    ] {
        let mut stage = with_tables();
        stage.ok(MIGRATION, &format!("DROP TABLE rest; {WRITE}"));
        stage.ok(WRITER, "BEGIN; UPDATE t SET a = 1; UPDATE p SET a = 1");
        assert!(stage.act(NEXT_WRITER, statement).is_none());
        stage.ok(MIGRATION, ATTACH);
        stage.ok(WRITER, "UPDATE p SET a = 2; COMMIT");
        assert_eq!(stage.wait(NEXT_WRITER).unwrap(), ["2"], "{statement}");
    }
}

#[test]
fn a_foreign_key_follows_its_parent_out_of_the_default_partition() {
    let mut stage = with_tables();
    stage.ok(MIGRATION, "ALTER TABLE p ADD UNIQUE (a); CREATE TABLE child (a int REFERENCES p (a)); INSERT INTO p VALUES (2)");
    let moving = format!("BEGIN; DELETE FROM rest; INSERT INTO p2 VALUES (2); {ATTACH}");
    stage.ok(MIGRATION, &moving);
    let insert = "BEGIN; INSERT INTO child VALUES (2)";
    assert!(stage.act(WRITER, insert).is_none());
    stage.ok(MIGRATION, "COMMIT");
    stage.wait(WRITER).expect(insert);
    assert_eq!(stage.ok(WRITER, "TABLE child"), ["2"]);
}

#[test]
fn a_serializable_writer_has_read_that_there_was_no_other_partition() {
    let mut stage = with_tables();
    stage.ok(MIGRATION, "DROP TABLE rest");
    let skew =
        |a| format!("BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO p VALUES ({a}); TABLE p");
    stage.ok(WRITER, &skew(1));
    stage.ok(MIGRATION, ATTACH);
    stage.ok(NEXT_WRITER, &format!("{}; COMMIT", skew(2)));
    assert!(matches!(stage.act(WRITER, "COMMIT"), Some(Err(_))));
}

#[test]
fn none_deadlocks_with_a_writer_of_several_partitions() {
    for (definition, next) in [
        ("COMMENT ON INDEX k IS 'k'", WRITE),
        (ATTACH, "INSERT INTO p VALUES (5)"),
        ("ALTER TABLE p ALTER a SET STATISTICS 10", "TRUNCATE p"),
    ] {
        let mut stage = with_tables();
        stage.ok(
            MIGRATION,
            "DROP TABLE rest; CREATE TABLE rest PARTITION OF p DEFAULT PARTITION BY LIST (a); CREATE INDEX k ON p (a);
             CREATE TABLE p4 PARTITION OF rest FOR VALUES IN (4); CREATE TABLE p5 PARTITION OF rest FOR VALUES IN (5)",
        );
        stage.ok(WRITER, "BEGIN; INSERT INTO p VALUES (4)");
        let done = stage.act(MIGRATION, definition);
        stage.ok(WRITER, &format!("{next}; COMMIT"));
        (done.unwrap_or_else(|| stage.wait(MIGRATION))).expect(definition);
    }
}

#[test]
fn these_wait_for_a_writer_and_let_the_next_one_pass() {
    let mut stage = with_tables();
    for definition in [
        "DROP INDEX CONCURRENTLY i",
        "ALTER TABLE p DETACH PARTITION rest CONCURRENTLY",
    ] {
        stage.ok(WRITER, &format!("BEGIN; {WRITE}"));
        assert!(stage.act(MIGRATION, definition).is_none());
        let passed = stage.act(NEXT_WRITER, WRITE);
        assert!(passed.unwrap_or_else(|| stage.wait(NEXT_WRITER)).is_ok());
        stage.ok(WRITER, "COMMIT");
        assert!(stage.wait(MIGRATION).is_ok());
    }
}

#[test]
fn only_a_valid_check_of_the_column_itself_stands_for_not_null() {
    let mut stage = Stage::new(1, 1);
    stage.ok(
        MIGRATION,
        "CREATE TABLE t (a int, b int, CHECK (b IS NOT NULL AND (a IS NOT NULL OR b > 0))); INSERT INTO t VALUES (NULL, 1);
         ALTER TABLE t ADD CHECK (a IS NOT NULL) NOT VALID, ALTER b SET NOT NULL",
    );
    let set = stage.act(MIGRATION, "ALTER TABLE t ALTER a SET NOT NULL");
    assert!(matches!(set, Some(Err(_))));
}

#[test]
fn an_open_writer_gets_the_new_default_of_a_domain() {
    let mut stage = with_tables();
    stage.ok(
        MIGRATION,
        "CREATE DOMAIN d int DEFAULT 1; ALTER TABLE t ADD b d",
    );
    let insert = "INSERT INTO t VALUES (1) RETURNING b";
    stage.ok(WRITER, "BEGIN");
    assert_eq!(stage.ok(WRITER, insert), ["1"]);
    stage.ok(MIGRATION, "ALTER DOMAIN d SET DEFAULT 2");
    assert_eq!(stage.ok(NEXT_WRITER, insert), ["2"]);
    assert_eq!(stage.ok(WRITER, insert), ["2"]);
}

#[test]
fn a_lock_that_admits_writers_keeps_definitions_out() {
    let mut stage = with_tables();
    stage.ok(WRITER, "BEGIN; LOCK p IN SHARE UPDATE EXCLUSIVE MODE");
    assert!(stage.act(MIGRATION, ATTACH).is_none());
    stage.ok(WRITER, "COMMIT");
    stage.wait(MIGRATION).expect(ATTACH);
}

const REFER: &str = "ALTER TABLE p ADD FOREIGN KEY (a) REFERENCES r";

#[test]
fn the_partitions_of_all_levels_are_validated_beside_their_writers() {
    let mut stage = with_tables();
    let deep = "CREATE TABLE p3 PARTITION OF p FOR VALUES IN (3) PARTITION BY LIST (a);
         CREATE TABLE deep PARTITION OF p3 DEFAULT; INSERT INTO p VALUES (3)";
    stage.ok(MIGRATION, &format!("{deep}; {REFER} NOT VALID"));
    stage.ok(WRITER, &format!("BEGIN; {WRITE}"));
    let validate = "ALTER TABLE p VALIDATE CONSTRAINT p_a_fkey";
    assert!(matches!(stage.act(MIGRATION, validate), Some(Err(_))));
    stage.ok(NEXT_WRITER, "INSERT INTO r VALUES (3)");
    stage.ok(MIGRATION, &format!("BEGIN; {validate}"));
    stage.ok(NEXT_WRITER, "INSERT INTO p VALUES (1), (3)");
    stage.ok(MIGRATION, "COMMIT");
    let valid = "SELECT count(*) FROM pg_constraint WHERE conname = 'p_a_fkey' AND convalidated";
    assert_eq!(stage.ok(MIGRATION, valid), ["5"]);
}

#[test]
fn a_definition_of_several_tables_gives_way_to_their_writer() {
    for (definition, first) in [
        (REFER, "INSERT INTO r VALUES (2)"),
        ("CREATE INDEX ON p (a)", "INSERT INTO rest VALUES (2)"),
        ("TRUNCATE p, t", "INSERT INTO t VALUES (1)"),
    ] {
        for (migration, writer) in [(MIGRATION, WRITER), (WRITER, MIGRATION)] {
            let mut stage = with_tables();
            stage.ok(writer, &format!("BEGIN; {first}"));
            stage.ok(migration, "BEGIN; INSERT INTO p2 VALUES (7)");
            assert!(stage.act(migration, definition).is_none());
            stage.ok(writer, "INSERT INTO p VALUES (2); COMMIT");
            stage.wait(migration).expect(definition);
            stage.ok(migration, "COMMIT");
            assert_eq!(stage.ok(writer, "TABLE p2"), ["7"]);
        }
    }
}

#[test]
fn a_definition_that_cannot_give_its_table_back_is_the_one_that_fails() {
    let mut stage = with_tables();
    stage.ok(WRITER, "BEGIN; INSERT INTO r VALUES (2)");
    stage.ok(MIGRATION, "BEGIN; ALTER TABLE p ADD b int");
    assert!(stage.act(MIGRATION, REFER).is_none());
    stage.ok(WRITER, "INSERT INTO p VALUES (2); COMMIT");
    assert!(stage.wait(MIGRATION).is_err());
}

#[tokio::test]
async fn attach_reads_no_rows_that_constraints_keep_in_their_place() {
    let world = crate::gateways::World::new().await;
    let mut client = world.client(0).await;
    client.ok("SET client_min_messages = debug1").await;
    let range = ("int", "RANGE", "FROM (10) TO (20)");
    let list = ("text", "LIST", "IN ('x', 'y', NULL)");
    let time = ("timestamptz", "RANGE", "FROM (MINVALUE) TO ('2999-01-01')");
    // Whether the check spares the new partition, and the default one.
    for ((key, by, bound), check, spared) in [
        (
            range,
            "(a IS NOT NULL AND a >= 10 AND a < 20)",
            [true, false],
        ),
        (
            range,
            "(a IS NOT NULL AND a >= 10 AND a < 20) NOT VALID",
            [false; 2],
        ),
        (range, "(a IS NOT NULL AND a BETWEEN 10 AND 20)", [false; 2]),
        (range, "(a >= 10 AND a < 20)", [false; 2]),
        (range, "(NOT (a >= 10 AND a < 20))", [false, true]),
        (list, "(a = ANY ('{x,y}'))", [true, false]),
        (list, "(a IN ('x', NULL))", [false; 2]),
        (list, "(a NOT IN ('x', 'y'))", [false; 2]),
        (time, "(a IS NOT NULL AND a < '2999-01-01')", [true, false]),
        (time, "(a IS NOT NULL AND a < now())", [false; 2]),
        (
            time,
            "(a IS NOT NULL AND a < date '2999-01-01')",
            [false; 2],
        ),
    ] {
        let tables = format!(
            "BEGIN; CREATE TABLE p (a {key}) PARTITION BY {by} (a); CREATE TABLE rest PARTITION OF p DEFAULT;
             CREATE TABLE part (LIKE p); ALTER TABLE part ADD CHECK {check}; ALTER TABLE rest ADD CHECK {check}"
        );
        client.ok(&tables).await;
        client.session.take_notices();
        client
            .ok(&format!(
                "ALTER TABLE p ATTACH PARTITION part FOR VALUES {bound}"
            ))
            .await;
        let notices = client.session.take_notices();
        let is_spared = |name| {
            let end = format!("\"{name}\" is implied by existing constraints");
            notices.iter().any(|it| it.body.message.ends_with(&end))
        };
        assert_eq!(["part", "rest"].map(is_spared), spared, "{check}");
        client.ok("ROLLBACK").await;
    }
    world.end().await;
}

#[test]
fn an_index_condition_means_one_instant_after_its_column_has_got_a_time_zone() {
    let mut stage = with_tables();
    stage.ok(
        MIGRATION,
        "ALTER TABLE t ADD at timestamp; CREATE UNIQUE INDEX ON t (a) WHERE at >= '2024-01-01';
         INSERT INTO t VALUES (1, '2024-06-01'); ALTER TABLE t ALTER at TYPE timestamptz",
    );
    stage.ok(WRITER, "SET TIME ZONE 'America/Lima'");
    let twin = stage.act(WRITER, "INSERT INTO t VALUES (1, '2024-01-01 01:00+00')");
    assert!(matches!(twin, Some(Err(_))));
}

#[test]
fn full_and_empty_partitions_share_one_scan_after_a_change_of_collation() {
    let mut stage = with_tables();
    stage.ok(
        MIGRATION,
        "ALTER TABLE p ADD b text; CREATE INDEX ON p (b); INSERT INTO p VALUES (1, 'x');
         ALTER TABLE p ALTER b TYPE text COLLATE \"en-x-icu\"",
    );
    let plan = stage.ok(WRITER, "EXPLAIN SELECT * FROM p WHERE b = 'x'");
    assert!(plan[0].starts_with("Append on p"), "{plan:?}");
}

#[test]
fn a_check_is_not_validated_without_the_partitions() {
    let mut stage = with_tables();
    stage.ok(MIGRATION, "ALTER TABLE p ADD CHECK (a > 0) NOT VALID");
    let only = "ALTER TABLE ONLY p VALIDATE CONSTRAINT p_a_check";
    assert!(matches!(stage.act(MIGRATION, only), Some(Err(_))));
    stage.ok(MIGRATION, "ALTER TABLE p VALIDATE CONSTRAINT p_a_check");
    stage.ok(MIGRATION, only);
}

#[test]
fn an_older_snapshot_reads_beside_a_new_unique_index_and_does_not_write() {
    let mut stage = with_tables();
    stage.ok(WRITER, "INSERT INTO t VALUES (1)");
    stage.ok(
        WRITER,
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t",
    );
    stage.ok(MIGRATION, "DROP INDEX i");
    stage.ok(MIGRATION, "CREATE UNIQUE INDEX CONCURRENTLY ON t (a)");
    stage.ok(MIGRATION, "DELETE FROM t");
    assert_eq!(stage.ok(WRITER, "SELECT a FROM t WHERE a = 1"), ["1"]);
    let refused = stage.act(WRITER, "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING");
    let error = refused
        .expect("it does not wait")
        .expect_err("it lacks the index");
    assert_eq!(error.state, types::SqlState::SERIALIZATION_FAILURE);
}

#[test]
fn a_lock_of_only_the_parent_admits_the_writers_of_its_partitions() {
    let mut stage = with_tables();
    stage.ok(MIGRATION, "BEGIN; LOCK TABLE ONLY p");
    stage.ok(WRITER, "INSERT INTO p1 VALUES (1)");
    let refused = stage.act(WRITER, "BEGIN; LOCK p1, p NOWAIT");
    assert_eq!(
        refused.expect("it does not wait").unwrap_err().message,
        "could not obtain lock on relation \"p\""
    );
    assert!(stage.act(NEXT_WRITER, "INSERT INTO p VALUES (1)").is_none());
    stage.ok(MIGRATION, "COMMIT");
    stage.wait(NEXT_WRITER).expect("the lock is gone");
}

#[test]
fn a_routine_that_has_waited_for_a_definition_returns_the_new_columns() {
    let mut stage = with_tables();
    stage.ok(
        WRITER,
        "INSERT INTO t VALUES (1);
         CREATE FUNCTION touched() RETURNS text LANGUAGE plpgsql AS $$
         DECLARE changed record;
         BEGIN UPDATE t SET a = a RETURNING * INTO changed; RETURN changed; END $$",
    );
    stage.ok(MIGRATION, "BEGIN; ALTER TABLE t ADD b text DEFAULT 'new'");
    assert!(stage.act(WRITER, "SELECT touched()").is_none());
    stage.ok(MIGRATION, "COMMIT");
    assert_eq!(stage.wait(WRITER).expect("it has waited"), ["(1,new)"]);
    stage.ok(MIGRATION, "BEGIN; ALTER TABLE t DROP b");
    assert!(stage.act(WRITER, "SELECT touched()").is_none());
    stage.ok(MIGRATION, "COMMIT");
    let refused = stage.wait(WRITER).unwrap_err();
    assert_eq!(refused.message, "cached plan must not change result type");
}
