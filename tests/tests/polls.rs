//! Changes that a statement takes from a slot reach it, however often its query runs.

use crate::stage::Stage;

const READER: usize = 0;
const OTHER: usize = 1;
const CHANGE: &str = "INSERT INTO followed VALUES (1)";
const COUNT: &str = "SELECT n FROM taken";

/// Reading the view `taken` counts the changes, and consumes them.
fn with_slot() -> Stage {
    let mut stage = Stage::new(1, 2);
    for statement in [
        "CREATE TABLE followed (a int); CREATE TABLE total (id int PRIMARY KEY, sum int8); INSERT INTO total VALUES (1, 0)",
        "CREATE TABLE p (a int8) PARTITION BY LIST (a); CREATE TABLE rest PARTITION OF p DEFAULT; CREATE TABLE p1 (a int8)",
        "CREATE VIEW taken AS SELECT count(*) AS n FROM pg_logical_slot_get_changes('s', NULL, NULL) WHERE data LIKE '%followed%'",
        "CREATE FUNCTION take() RETURNS int8 LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT n FROM taken); END'",
        "SELECT pg_create_logical_replication_slot('s', 'test_decoding')",
    ] {
        stage.ok(READER, statement);
    }
    stage
}

#[test]
fn a_statement_that_has_waited_keeps_its_changes() {
    const UPDATE: &str = "UPDATE total SET sum = 7";
    let mut stage = with_slot();
    for (obstacle, statement) in [
        (UPDATE, "UPDATE total SET sum = n FROM taken RETURNING sum"),
        (UPDATE, "UPDATE total SET sum = (TABLE taken) RETURNING sum"),
        (UPDATE, "UPDATE total SET sum = n FROM take() n RETURNING n"),
        (UPDATE, "SELECT n FROM total, taken FOR UPDATE OF total"),
        (
            "ALTER TABLE p ATTACH PARTITION p1 FOR VALUES IN (1)",
            "INSERT INTO p SELECT n FROM taken RETURNING a",
        ),
        (
            "ALTER TABLE p1 ADD CHECK (a > 0)",
            "INSERT INTO p SELECT take() RETURNING a",
        ),
    ] {
        stage.ok(OTHER, CHANGE);
        stage.ok(OTHER, &format!("BEGIN; {obstacle}"));
        assert!(stage.act(READER, statement).is_none(), "{statement}");
        stage.ok(OTHER, "COMMIT");
        assert_eq!(stage.wait(READER).expect(statement), ["1"], "{statement}");
        assert_eq!(stage.ok(READER, COUNT), ["0"], "{statement}");
    }
}

#[test]
fn a_subquery_takes_changes_once() {
    let mut stage = with_slot();
    for statement in [
        "SELECT coalesce((SELECT n FROM taken), 7)",
        "SELECT id FROM total WHERE (SELECT n FROM taken) BETWEEN id AND 1",
    ] {
        stage.ok(OTHER, CHANGE);
        assert_eq!(stage.ok(READER, statement), ["1"], "{statement}");
    }
}

#[test]
fn a_query_that_is_not_needed_takes_none() {
    let mut stage = with_slot();
    for statement in [
        "SELECT CASE WHEN id > 1 THEN (SELECT n FROM taken) END FROM total",
        "SELECT n FROM taken WHERE 1 = 0",
        "SELECT n FROM taken LIMIT 0",
    ] {
        stage.ok(OTHER, CHANGE);
        stage.ok(READER, statement);
        assert_eq!(stage.ok(READER, COUNT), ["1"], "{statement}");
    }
}

#[test]
fn what_the_routines_of_a_join_write_stays_once_though_it_has_waited() {
    let mut stage = with_slot();
    stage.ok(
        READER,
        "CREATE FUNCTION noted() RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO followed VALUES (1); RETURN 1; END'",
    );
    for statement in [
        "UPDATE total SET sum = sum + 1 FROM noted() n WHERE id = n",
        "UPDATE total SET sum = sum + 1 FROM (SELECT noted() AS n FROM total) s WHERE id = n",
        "UPDATE total SET sum = sum + 1 WHERE id IN (SELECT noted() FROM total)",
        "UPDATE total SET sum = sum + 1 WHERE id = (SELECT noted())",
        "UPDATE total SET sum = sum + 1 FROM (SELECT 1) s WHERE id = (SELECT noted())",
        "WITH s AS (SELECT noted() AS n) UPDATE total SET sum = sum + 1 FROM s WHERE id = n",
        "MERGE INTO total USING noted() n ON id = n WHEN MATCHED THEN UPDATE SET sum = sum + 1",
        "DELETE FROM total USING noted() n WHERE id = n",
    ] {
        stage.ok(OTHER, "BEGIN; UPDATE total SET sum = 7");
        stage.ok(READER, "BEGIN; INSERT INTO followed VALUES (0)");
        assert!(stage.act(READER, statement).is_none(), "{statement}");
        stage.ok(OTHER, "COMMIT");
        stage.wait(READER).expect(statement);
        let written = stage.ok(READER, "SELECT a FROM followed ORDER BY a");
        assert_eq!(written, ["0", "1"], "{statement}");
        stage.ok(READER, "ROLLBACK");
    }
}
