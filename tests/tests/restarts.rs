//! Statements at READ COMMITTED that look for their rows again after they have waited.

use crate::races::race;
use crate::stage::Stage;

/// Rows of `d` belong to the version that `current` names.
const VERSIONS: &str = "CREATE TABLE current (ver int); INSERT INTO current VALUES (1); CREATE TABLE log (id int); \
    CREATE TABLE d (id int PRIMARY KEY, ver int); INSERT INTO d VALUES (1, 0), (2, 0), (3, 1); \
    CREATE FUNCTION cur() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT ver FROM current); END'; \
    CREATE FUNCTION cur(int) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT ver FROM current); END'; \
    CREATE FUNCTION logged(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (n); RETURN n; END'";
const NEXT_VERSION: &str =
    "UPDATE current SET ver = 2; DELETE FROM d WHERE id = 1; INSERT INTO d VALUES (4, 2)";

fn rows(stage: &mut Stage, table: &str) -> String {
    stage.ok(0, &format!("TABLE {table} ORDER BY id")).join(" ")
}

/// Each outcome is PostgreSQL's, or that of the statement after the other transaction.
#[test]
fn a_newer_row_is_not_judged_or_filled_by_the_first_snapshot() {
    for (statement, left) in [
        ("DELETE FROM d WHERE ver <> cur()", "3|1 4|2"),
        ("DELETE FROM d USING current c WHERE d.ver <> cur()", "4|2"),
        ("UPDATE d SET ver = cur()", "2|1 3|1 4|2"),
        ("UPDATE d SET ver = cur(id)", "2|1 3|1 4|2"),
        ("UPDATE d SET ver = cur(id) FROM current", "2|2 3|2 4|2"),
        (
            "WITH c AS MATERIALIZED (TABLE current) DELETE FROM d WHERE ver NOT IN (TABLE c)",
            "3|1 4|2",
        ),
        (
            "WITH c AS MATERIALIZED (TABLE current) MERGE INTO d USING c ON c.ver = d.ver WHEN NOT MATCHED BY SOURCE THEN DELETE",
            "3|1 4|2",
        ),
        (
            "WITH saved AS (INSERT INTO log SELECT id FROM d) DELETE FROM d USING current",
            "4|2",
        ),
        (
            "CREATE RULE saved AS ON DELETE TO d DO ALSO INSERT INTO log VALUES (old.id)",
            "4|2",
        ),
    ] {
        let (tables, statement) = match statement.starts_with("CREATE") {
            true => (format!("{VERSIONS}; {statement}"), "DELETE FROM d"),
            false => (VERSIONS.to_owned(), statement),
        };
        let (mut stage, _) = race(&tables, NEXT_VERSION, statement);
        assert_eq!(rows(&mut stage, "d"), left, "{statement}");
    }
}

#[test]
fn the_action_of_a_rule_that_has_waited_keeps_to_the_rows_of_its_statement() {
    let tables = format!(
        "{VERSIONS}; INSERT INTO log SELECT id FROM d; CREATE VIEW shown AS TABLE log; \
         CREATE RULE through AS ON DELETE TO shown DO INSTEAD DELETE FROM log WHERE id = old.id; \
         CREATE RULE along AS ON DELETE TO d DO ALSO DELETE FROM"
    );
    let next = format!("{NEXT_VERSION}; INSERT INTO log VALUES (4)");
    for (target, first, condition, left) in [
        ("log", &next[..], "true", "4"),
        ("log", &next, "ver <> cur()", "3 4"),
        ("shown", &next, "ver <> cur()", "3 4"),
        ("log", "UPDATE d SET ver = 0 WHERE id = 3", "ver = 0", "3"),
    ] {
        let (mut stage, _) = race(
            &format!("{tables} {target} WHERE id = old.id"),
            &format!("{first}; DELETE FROM log WHERE id = 1"),
            &format!("DELETE FROM d WHERE {condition}"),
        );
        let kept = stage.ok(0, "SELECT id FROM d ORDER BY id").join(" ");
        assert_eq!([kept, rows(&mut stage, "log")], [left; 2], "{condition}");
    }
}

#[test]
fn what_is_returned_for_a_newer_row_is_read_where_that_row_is() {
    for (statement, expected) in [
        (
            "DELETE FROM d WHERE id IN (1, 4) RETURNING id, (SELECT count(*) FROM d own WHERE own.id = d.id)",
            "4|1",
        ),
        (
            "SELECT id FROM d WHERE ver <> cur() ORDER BY id FOR UPDATE",
            "2 3",
        ),
    ] {
        assert_eq!(race(VERSIONS, NEXT_VERSION, statement).1, expected);
    }
}

#[test]
fn a_row_is_followed_to_its_new_key_while_constant_calls_stay_the_same() {
    let (first, second) = (
        "UPDATE d SET id = 9 WHERE id = 3",
        "DELETE FROM d WHERE ver = cur() RETURNING id",
    );
    assert_eq!(race(VERSIONS, first, second).1, "9");
}

#[test]
fn a_query_whose_only_row_is_not_picked_any_more_locks_the_one_that_is() {
    let first = "UPDATE d SET ver = 0 WHERE id = 3; INSERT INTO d VALUES (4, 1)";
    for query in [
        "SELECT id FROM d WHERE id = (SELECT max(id) FROM d) FOR UPDATE",
        "SELECT id FROM d JOIN current USING (ver) FOR UPDATE OF d",
    ] {
        assert_eq!(race(VERSIONS, first, query).1, "4", "{query}");
    }
}

#[test]
fn a_trigger_that_has_kept_a_row_is_not_asked_again() {
    let tables = format!(
        "{VERSIONS}; CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (0), (1); \
         ALTER TABLE d ADD FOREIGN KEY (ver) REFERENCES p ON DELETE CASCADE; \
         CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM logged(old.id); RETURN NULL; END'; \
         CREATE TRIGGER keep BEFORE DELETE ON d FOR EACH ROW WHEN (old.id = 2) EXECUTE FUNCTION keep()"
    );
    for statement in ["DELETE FROM d", "DELETE FROM p WHERE id = 0"] {
        let (mut stage, _) = race(&tables, "DELETE FROM d WHERE id = 1", statement);
        assert_eq!(rows(&mut stage, "log"), "2", "{statement}");
    }
}

#[test]
fn routines_write_once_beside_a_with_query_that_is_not_kept() {
    for statement in [
        "WITH x (n) AS (VALUES (1)) UPDATE d SET ver = logged(n) FROM x WHERE id = n",
        "WITH x AS (INSERT INTO current VALUES (1) RETURNING ver AS n) UPDATE d SET ver = logged(n) FROM x, p WHERE id = n",
    ] {
        let tables = format!("{VERSIONS}; CREATE TABLE p AS SELECT 1 AS one");
        let (mut stage, _) = race(&tables, "UPDATE d SET ver = 7", statement);
        assert_eq!(rows(&mut stage, "log"), "1", "{statement}");
    }
}

#[test]
fn only_the_advisory_locks_of_the_last_run_stay() {
    let claim = "UPDATE d SET ver = 5 WHERE id = (SELECT id FROM d WHERE ver = 0 AND pg_try_advisory_lock(id) LIMIT 1) RETURNING id";
    for (first, claimed) in [
        ("UPDATE d SET ver = 0 WHERE id = 1", "1"),
        ("UPDATE d SET ver = 5 WHERE id = 1", "2"),
    ] {
        let (mut stage, answer) = race(VERSIONS, first, claim);
        assert_eq!(answer, claimed);
        let unlock = format!("SELECT pg_advisory_unlock({claimed})");
        assert_eq!(stage.ok(1, &unlock), ["t"]);
        let others = "SELECT pg_try_advisory_lock(1), pg_try_advisory_lock(2)";
        assert_eq!(stage.ok(0, others), ["t|t"], "{first}");
    }
}
