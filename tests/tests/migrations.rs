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
