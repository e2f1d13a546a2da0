//! Transactions whose net effect a subscriber could not apply as it is stored.

use super::reader;
use crate::cluster::start;
use crate::notifications::run;
use types::packed::lsn::Lsn;

/// Runs transactions, each with what a stream of all tables has of it.
async fn tell(setup: &str, story: &[(&str, &[&str])]) {
    let folder = tempfile::tempdir().expect("a folder");
    let node = start(folder.path(), "127.0.0.1:0", "");
    let client = node.connect().await;
    let publication = "CREATE PUBLICATION p FOR ALL TABLES WITH (publish_via_partition_root)";
    let slot = "SELECT pg_create_logical_replication_slot('s', 'pgoutput')";
    for sql in [setup, publication, slot] {
        run(&client, sql).await;
    }
    let mut stream = reader(&node).await;
    stream.start("s", Lsn(0)).await.expect("a stream");
    for (sql, changes) in story {
        run(&client, sql).await;
        if !changes.is_empty() {
            assert_eq!(stream.next().await.expect(sql).changes, *changes, "{sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_written_between_the_definitions_of_a_migration() {
    let setup =
        "CREATE TABLE t (id int4 PRIMARY KEY); CREATE TABLE u (id int4); INSERT INTO t VALUES (1)";
    let story: &[(&str, &[&str])] = &[
        (
            "ALTER TABLE t ADD a int4; UPDATE t SET a = 2; ALTER TABLE t ALTER id TYPE int8",
            &["t T", "t I 1,2"],
        ),
        (
            "UPDATE t SET a = 3; ALTER TABLE t ADD b serial",
            &["t U 1,3"],
        ),
        (
            "ALTER TABLE t DROP b; UPDATE t SET a = 4; ALTER TABLE t ALTER a TYPE int8",
            &["t T", "t I 1,4"],
        ),
        (
            "DELETE FROM t; ALTER TABLE t ALTER id TYPE text",
            &["t D 1,"],
        ),
        (
            "ALTER TABLE t ALTER a TYPE text; INSERT INTO t VALUES ('x', 'y'); ALTER TABLE t DROP CONSTRAINT t_pkey",
            &["t I x,y"],
        ),
        (
            "DELETE FROM t; ALTER TABLE t ADD c int4 PRIMARY KEY",
            &["t D x,y"],
        ),
        (
            "ALTER TABLE t ADD d int4; INSERT INTO t VALUES ('x', 'y', 1, 7); INSERT INTO u SELECT d FROM t; DROP TABLE t",
            &["u I 7"],
        ),
        (
            "CREATE TABLE v (r regclass); INSERT INTO v VALUES ('v')",
            &["v I v"],
        ),
    ];
    tell(setup, story).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_of_an_index_is_given_up_before_it_is_taken() {
    let setup = "CREATE TABLE l (id int4 PRIMARY KEY, v text); CREATE UNIQUE INDEX ON l (lower(v));
        CREATE TABLE w (id int4 PRIMARY KEY, n int4, v text); CREATE UNIQUE INDEX ON w (n) WHERE v <> 'done';
        CREATE TABLE x (id int4 PRIMARY KEY, r int4range, EXCLUDE USING gist (r WITH &&));
        INSERT INTO l VALUES (1, 'a'), (2, 'b'); INSERT INTO w VALUES (1, 0, 'done'), (2, 0, 'open');
        INSERT INTO x VALUES (1, '[1,3)'), (2, '[3,5)')";
    let story: &[(&str, &[&str])] = &[
        (
            "UPDATE l SET v = 'c' WHERE id = 2; UPDATE l SET v = 'B' WHERE id = 1",
            &["l D 2,", "l U 1,B", "l I 2,c"],
        ),
        ("UPDATE l SET v = v || v", &["l U 1,BB", "l U 2,cc"]),
        (
            "UPDATE w SET v = 'done'; UPDATE w SET v = 'new' WHERE id = 1",
            &["w D 2,,", "w U 1,0,new", "w I 2,0,done"],
        ),
        (
            "UPDATE x SET r = '[4,6)' WHERE id = 2; UPDATE x SET r = '[1,4)' WHERE id = 1",
            &["x D 2,", "x U 1,[1,4)", "x I 2,[4,6)"],
        ),
        (
            "UPDATE x SET r = r * '[2,9)'",
            &["x U 1,[2,4)", "x U 2,[4,6)"],
        ),
    ];
    tell(setup, story).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_table_is_truncated_if_the_statement_has_named_it() {
    let setup = "CREATE TABLE t (id int4) PARTITION BY LIST (id); CREATE TABLE one PARTITION OF t FOR VALUES IN (1)";
    let story: &[(&str, &[&str])] = &[
        ("TRUNCATE one", &[]),
        (
            "TRUNCATE t; CREATE TABLE two PARTITION OF t FOR VALUES IN (2); INSERT INTO t VALUES (2)",
            &["t T", "t I 2"],
        ),
    ];
    tell(setup, story).await;
}
