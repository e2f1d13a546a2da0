//! Foreign keys and unique keys where a statement waits for another transaction. All outcomes are PostgreSQL's.

use crate::stage::Stage;

/// Session 0 does `first` in a block, for which `second` of session 1 waits. Returns what comes of that after the commit: its rows or tag, or the state of its error.
pub fn race(tables: &str, first: &str, second: &str) -> (Stage, String) {
    let mut stage = Stage::new(1, 2);
    stage.ok(0, tables);
    stage.ok(0, &format!("BEGIN; {first}"));
    assert_eq!(stage.act(1, second), None, "{second}");
    stage.ok(0, "COMMIT");
    let answer = match stage.wait(1) {
        Ok(rows) => rows.join(" "),
        Err(error) => error.state.as_str().to_owned(),
    };
    (stage, answer)
}

/// Parents 1 and 2, and child 7 of the first.
fn family(action: &str) -> String {
    format!(
        "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1), (2); \
         CREATE TABLE c (id int PRIMARY KEY, p int DEFAULT 2 REFERENCES p {action}); INSERT INTO c VALUES (7, 1)"
    )
}

const CASCADE: &str = "ON DELETE CASCADE ON UPDATE CASCADE";
const DELETE: &str = "DELETE FROM p WHERE id = 1";

#[test]
fn a_cascade_finds_the_rows_that_came_while_it_waited_for_their_parent() {
    for (action, expected, left) in [
        ("ON DELETE CASCADE", "DELETE 1", "0"),
        ("ON DELETE SET NULL", "DELETE 1", "0"),
        ("", "23503", "1"),
    ] {
        let tables = family(CASCADE) + "; CREATE TABLE g (c int REFERENCES c " + action + ")";
        let (mut stage, answer) = race(&tables, "INSERT INTO g VALUES (7)", DELETE);
        assert_eq!(answer, expected);
        assert_eq!(stage.ok(0, "SELECT count(c) FROM g"), [left], "{action}");
    }
}

#[test]
fn a_cascade_that_meets_a_rule_lets_a_child_go_that_was_taken_away_meanwhile() {
    let tables = family(CASCADE) + "; CREATE RULE told AS ON DELETE TO c DO NOTIFY gone";
    for first in ["DELETE FROM c", "UPDATE c SET p = 2"] {
        let (mut stage, answer) = race(&tables, first, DELETE);
        assert_eq!(answer, "DELETE 1", "{first}");
        assert_eq!(stage.ok(0, "SELECT count(*) FROM c WHERE p = 1"), ["0"]);
    }
    // PostgreSQL follows the row.
    let in_block = format!("BEGIN; SELECT 1; {DELETE}");
    assert_eq!(race(&tables, "UPDATE c SET id = 8", &in_block).1, "40001");
}

#[test]
fn one_scan_for_many_parents_misses_no_child_that_gets_another_key() {
    let tables = family(CASCADE)
        + "; INSERT INTO p VALUES (3), (4); INSERT INTO c VALUES (8, 2), (9, 3), (10, 4)";
    // The search after the first wait has a snapshot in which the others have their new keys already.
    let moves = "UPDATE c SET id = id + 10";
    let (mut stage, answer) = race(&tables, moves, "DELETE FROM p WHERE id < 4");
    assert_eq!(answer, "DELETE 3");
    assert_eq!(stage.ok(0, "TABLE c"), ["20|4"]);
}

#[test]
fn a_row_is_followed_to_its_new_key_when_another_has_taken_the_old_one() {
    let swap = "UPDATE c SET id = 8; INSERT INTO c VALUES (7, 2)";
    for (change, left) in [
        (DELETE, &["7|2"][..]),
        ("UPDATE p SET id = 5 WHERE id = 1", &["7|2", "8|5"]),
    ] {
        let (mut stage, _) = race(&family(CASCADE), swap, change);
        assert_eq!(stage.ok(0, "TABLE c ORDER BY id"), left);
    }
    let tables = "CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE); INSERT INTO p VALUES (1, 1); \
                  CREATE TABLE c (u int REFERENCES p (u))";
    let swap = "UPDATE p SET id = 2; INSERT INTO p VALUES (1, 9)";
    assert_eq!(
        race(tables, swap, "INSERT INTO c VALUES (1)").1,
        "INSERT 0 1"
    );
}

#[test]
fn a_parent_stays_locked_though_a_cascade_of_the_statement_passes_over_it() {
    let tables = family(CASCADE) + "; CREATE TABLE g (c int REFERENCES c)";
    let both = format!("BEGIN; WITH d AS ({DELETE}) INSERT INTO g VALUES (7)");
    let (mut stage, _) = race(&tables, "UPDATE c SET p = 2", &both);
    assert_eq!(stage.act(0, "DELETE FROM c"), None);
}

#[test]
fn what_an_action_writes_is_checked_against_what_it_has_waited_for() {
    let tables = family("ON DELETE SET DEFAULT UNIQUE DEFERRABLE");
    assert_eq!(
        race(&tables, "INSERT INTO c VALUES (8, 2)", DELETE).1,
        "23505"
    );
}

#[test]
fn a_parent_waits_for_the_deletion_of_its_children() {
    for action in ["", "ON DELETE RESTRICT"] {
        assert_eq!(race(&family(action), "DELETE FROM c", DELETE).1, "DELETE 1");
        assert_eq!(
            race(&family(action), "UPDATE c SET id = 8", DELETE).1,
            "23503"
        );
    }
}

#[test]
fn the_writer_of_a_partition_sees_foreign_keys_as_they_are_once_it_has_its_lock() {
    let parent = "CREATE TABLE p (id int PRIMARY KEY, u int) PARTITION BY RANGE (id); \
                  CREATE TABLE p1 PARTITION OF p DEFAULT; ALTER TABLE p1 ADD UNIQUE (u); INSERT INTO p VALUES (1, 1)";
    let plain = format!("{parent}; CREATE TABLE c AS SELECT 1 AS n");
    let upsert = "INSERT INTO p VALUES (1, 2) ON CONFLICT (id) DO UPDATE SET u = 2";
    let to_leaf = "ALTER TABLE c ADD FOREIGN KEY (n) REFERENCES p1 (u)";
    assert_eq!(race(&plain, to_leaf, upsert).1, "23503");
    let to_parent = "ALTER TABLE c ADD FOREIGN KEY (n) REFERENCES p";
    assert_eq!(race(&plain, to_parent, "TRUNCATE p1").1, "0A000");

    let partitioned = format!(
        "{parent}; CREATE TABLE c (n int) PARTITION BY RANGE (n); CREATE TABLE c1 PARTITION OF c DEFAULT; \
         ALTER TABLE c1 ADD FOREIGN KEY (n) REFERENCES p"
    );
    for definition in [
        "ALTER TABLE p DETACH PARTITION p1",
        "ALTER TABLE p ALTER u TYPE text; DELETE FROM p",
    ] {
        let (_, answer) = race(&partitioned, definition, "INSERT INTO c VALUES (1)");
        assert_eq!(answer, "23503", "{definition}");
    }
}

#[test]
fn an_upsert_that_waits_to_change_a_key_lets_those_who_refer_to_the_row_change_it() {
    let tables = "CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE, n int); INSERT INTO p VALUES (1, 1, 0); \
                  CREATE TABLE c (p int REFERENCES p ON DELETE CASCADE)";
    let upsert = "INSERT INTO p VALUES (1, 2, 0) ON CONFLICT (id) DO UPDATE SET u = excluded.u";
    for (change, left) in [("UPDATE p SET n = 1", "1|2|1"), ("DELETE FROM p", "1|2|0")] {
        let mut stage = Stage::new(1, 2);
        stage.ok(0, tables);
        stage.ok(0, "BEGIN; INSERT INTO c VALUES (1)");
        assert_eq!(stage.act(1, upsert), None);
        stage.ok(0, &format!("{change}; COMMIT"));
        stage.wait(1).expect(change);
        assert_eq!(stage.ok(0, "TABLE p"), [left], "{change}");
    }
}
