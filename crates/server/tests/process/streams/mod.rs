//! Logical replication as a client sees it: through definitions, splits and merges, and while its node dies.

mod reader;
mod subscribers;

use crate::cluster::{at_last, number, start, start_with, until};
use crate::node::{DEADLINE, Node};
use crate::notifications::{run, three_nodes};
use reader::{GONE, Reader};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use types::packed::lsn::Lsn;

async fn reader(node: &Node) -> Reader {
    let connected = Reader::connect(node, "phantom").await;
    connected.expect("a replication connection")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_has_what_its_snapshot_has_not_whatever_is_defined_meanwhile() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = start(folder.path(), "127.0.0.1:0", "");
    let client = node.connect().await;
    let setup = "CREATE TABLE t (id int4 PRIMARY KEY, v text UNIQUE); CREATE TABLE other (n int4);
        INSERT INTO t VALUES (1, 'a'); CREATE PUBLICATION p FOR TABLE t; CREATE ROLE plain LOGIN";
    run(&client, setup).await;
    let refused = Reader::connect(&node, "plain").await.err();
    assert_eq!(refused.as_deref(), Some("42501"));
    let mut first = reader(&node).await;
    let made = first
        .query("CREATE_REPLICATION_SLOT s LOGICAL pgoutput")
        .await;
    let snapshot = &made.expect("a slot")[2];

    let story: &[(&str, &[&str])] = &[
        (
            "INSERT INTO t VALUES (2, 'b'); INSERT INTO other VALUES (1)",
            &["t I 2,b"],
        ),
        (
            "UPDATE t SET v = NULL WHERE id = 1; UPDATE t SET v = 'a' WHERE id = 2; UPDATE t SET v = 'b' WHERE id = 1",
            &["t D 2,", "t U 1,b", "t I 2,a"],
        ),
        ("UPDATE t SET id = 0 WHERE id = 2", &["t D 2,", "t I 0,a"]),
        (
            "BEGIN; DELETE FROM t; ROLLBACK; ALTER TABLE t ADD n int4 DEFAULT 7",
            &[],
        ),
        (
            "ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET n = 8 WHERE id = 1",
            &["t U 1,b,7 1,b,8"],
        ),
        (
            "ALTER TABLE t ALTER id TYPE int8; ALTER TABLE t ALTER n TYPE text",
            &[],
        ),
        ("ALTER TABLE t ADD r int4 DEFAULT (random() * 0)::int4", &[]),
        (
            "DELETE FROM t WHERE id = 0; ALTER TABLE t ALTER r TYPE int8",
            &["t D 0,a,7,0"],
        ),
        (
            "ALTER TABLE t ALTER r TYPE int4; UPDATE t SET r = 1",
            &["t T", "t I 1,b,8,1"],
        ),
        (
            "TRUNCATE t; INSERT INTO t VALUES (3)",
            &["t T", "t I 3,,7,0"],
        ),
        // A subscriber could not truncate it now.
        ("CREATE TABLE child (t int8 REFERENCES t)", &[]),
        (
            "ALTER TABLE t ALTER r TYPE int8; UPDATE t SET r = 2",
            &["t D 3,,7,0", "t I 3,,7,2"],
        ),
        ("ALTER PUBLICATION p SET TABLE other", &[]),
        ("DELETE FROM t; DELETE FROM other", &["other D 1"]),
        ("ALTER PUBLICATION p SET (publish = 'insert')", &[]),
        ("INSERT INTO other VALUES (2)", &["other I 2"]),
        ("UPDATE other SET n = 3", &[]),
        (
            "INSERT INTO other VALUES (4); DROP TABLE other",
            &["other I 4"],
        ),
    ];
    let (before_rewrites, rest) = story.split_at(3);
    for (sql, _) in before_rewrites {
        run(&client, sql).await;
    }
    let import =
        format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{snapshot}'");
    run(&client, &import).await;
    assert_eq!(number(&client, "SELECT sum(ascii(v)) FROM t").await, 97);
    run(&client, "COMMIT").await;
    for (sql, _) in rest {
        run(&client, sql).await;
    }

    first.start("s", Lsn(0)).await.expect("a stream");
    let mut second = reader(&node).await;
    assert_eq!(second.start("s", Lsn(0)).await, Err("55006".into()));
    let mut ends = Vec::new();
    for (sql, changes) in story.iter().filter(|(_, changes)| !changes.is_empty()) {
        let transaction = first.next().await.expect(sql);
        assert_eq!(transaction.changes, *changes, "{sql}");
        ends.push(transaction.end);
    }
    let confirmed = ends[ends.len() - 2];
    first.confirm(confirmed).await;
    let senders = format!(
        "SELECT count(*) FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid
         WHERE state = 'streaming' AND flush_lsn = '{confirmed}' AND sent_lsn > flush_lsn"
    );
    until(&client, &senders, 1).await;
    first.stop().await;
    until(&client, "SELECT count(*) FROM pg_stat_replication", 0).await;
    second.start("s", Lsn(0)).await.expect("a free slot");
    assert_eq!(
        second.next().await.expect("the rest").changes,
        ["other I 4"]
    );
    run(&client, "DROP PUBLICATION p").await;
    assert_eq!(second.next().await.err().as_deref(), Some("42704"));

    let temporary = "CREATE_REPLICATION_SLOT t TEMPORARY LOGICAL pgoutput (SNAPSHOT 'nothing')";
    for command in [temporary, "DROP_REPLICATION_SLOT s WAIT", "SELECT 1"] {
        first.query(command).await.expect(command);
    }
    let slots = "SELECT count(*) FROM pg_replication_slots";
    assert_eq!(number(&client, slots).await, 1);
    drop(first);
    until(&client, slots, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_has_the_rows_and_columns_that_its_publications_choose() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = start(folder.path(), "127.0.0.1:0", "");
    let client = node.connect().await;
    let setup = "CREATE TABLE t (id int4 PRIMARY KEY, secret text, n int4);
        CREATE TABLE parted (id int4, n int4) PARTITION BY LIST (id);
        CREATE TABLE leaf (n int4, id int4); ALTER TABLE parted ATTACH PARTITION leaf DEFAULT;
        CREATE PUBLICATION p FOR TABLE t (id, n) WHERE (n > 0), parted WHERE (n = 1) WITH (publish_via_partition_root);
        CREATE PUBLICATION q FOR TABLE t (n, id) WHERE (secret = 'open') WITH (publish = 'insert')";
    run(&client, setup).await;
    let slot = "SELECT pg_create_logical_replication_slot('s', 'pgoutput')";
    run(&client, slot).await;
    let story: &[(&str, &[&str])] = &[
        (
            "INSERT INTO t VALUES (1, 'a', 1), (2, 'b', 0), (3, 'c', NULL), (4, 'open', 0)",
            &["t I 1,1", "t I 4,0"],
        ),
        ("UPDATE t SET n = -1 WHERE id > 2", &[]),
        ("UPDATE t SET n = 2 WHERE id = 1", &["t U 1,2"]),
        // One row leaves the filter, and one comes into it.
        (
            "UPDATE t SET n = 2 - n WHERE id < 3",
            &["t D 1,", "t I 2,2"],
        ),
        (
            "INSERT INTO parted VALUES (1, 2), (2, 1)",
            &["parted I 2,1"],
        ),
        (
            "ALTER TABLE t RENAME n TO m; DELETE FROM t WHERE id < 3",
            &["t D 2,"],
        ),
        // Without its key a row is known by all that is sent of it.
        (
            "ALTER PUBLICATION q DROP TABLE t; ALTER PUBLICATION p SET TABLE t (m)",
            &[],
        ),
        ("UPDATE t SET m = 5 WHERE id = 3", &["t U -1 5"]),
    ];
    let mut stream = reader(&node).await;
    stream.start_of("p,q", "s", Lsn(0)).await.expect("a stream");
    for (sql, changes) in story {
        run(&client, sql).await;
        if !changes.is_empty() {
            assert_eq!(stream.next().await.expect(sql).changes, *changes, "{sql}");
        }
    }
    run(&client, "ALTER PUBLICATION q ADD TABLE t").await;
    assert_eq!(stream.next().await.err().as_deref(), Some("0A000"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_position_older_than_the_history_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = start_with(folder.path(), "127.0.0.1:0", "", &["--gc-ttl", "1s"]);
    let client = node.connect().await;
    let setup = "CREATE PUBLICATION p; SELECT pg_create_logical_replication_slot('s', 'pgoutput')";
    run(&client, setup).await;
    let lost = "SELECT count(*) FROM pg_replication_slots WHERE wal_status = 'lost'";
    until(&client, lost, 1).await;
    let mut late = reader(&node).await;
    assert_eq!(late.start("s", Lsn(0)).await, Err("72000".into()));
    let advance = "SELECT pg_replication_slot_advance('s', pg_current_wal_lsn())";
    assert_eq!(late.query(advance).await, Err("72000".into()));
}

/// Each transaction counts two rows up, which lie in different shards most of the time.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_goes_on_at_another_node_without_a_gap_or_a_double() {
    let folder = tempfile::tempdir().expect("a folder");
    let nodes = three_nodes(folder.path()).await;
    let (writer, operator) = (nodes[1].connect().await, nodes[2].connect().await);
    for sql in [
        "CREATE TABLE t (id int4 PRIMARY KEY, n int8); INSERT INTO t VALUES (1, 0), (2, 0)",
        "CREATE TABLE done (id int4 PRIMARY KEY); CREATE PUBLICATION p FOR ALL TABLES",
        "SELECT pg_create_logical_replication_slot('s', 'pgoutput')",
    ] {
        run(&operator, sql).await;
    }
    let is_enough = AtomicBool::new(false);
    let write = async {
        while !is_enough.load(Ordering::Relaxed) {
            // Whatever the answer is, the rows tell what was committed.
            let _ = writer.batch_execute("UPDATE t SET n = n + 1").await;
        }
        let done = "INSERT INTO done VALUES (1) ON CONFLICT DO NOTHING";
        at_last(async || writer.execute(done, &[]).await).await;
    };
    let read = async {
        let mut stream = reader(&nodes[0]).await;
        stream.start("s", Lsn(0)).await.expect("a stream");
        let (mut count, mut position, mut moved_at) = (0, Lsn(0), None);
        loop {
            let transaction = match stream.next().await {
                // On a busy machine a new lease holder may take longer than a read waits.
                Err(failure) if failure == GONE || failure == "57P03" => {
                    drop(stream);
                    // It must be at the first node when that is killed.
                    let is_killed = count >= 40;
                    stream = resume(&nodes[if is_killed { 2 } else { 0 }], position).await;
                    moved_at = moved_at.or(is_killed.then_some(count));
                    continue;
                }
                read => read.expect("a transaction"),
            };
            if transaction.changes == ["done I 1"] {
                return count;
            }
            count += 1;
            assert_eq!(
                transaction.changes,
                [1, 2].map(|id| format!("t U {id},{count}"))
            );
            position = transaction.end;
            stream.confirm(position).await;
            // A merge is refused while the right shard has locks: the stream must be right either way.
            match count {
                5 | 25 => drop(
                    operator
                        .batch_execute("SELECT phantom.split_shard('t', 2)")
                        .await,
                ),
                15 => drop(
                    operator
                        .batch_execute("SELECT phantom.merge_shards('t')")
                        .await,
                ),
                40 => nodes[0].signal("KILL"),
                _ => {}
            }
            if moved_at.is_some_and(|at| count > at + 20) {
                is_enough.store(true, Ordering::Relaxed);
            }
        }
    };
    let ((), count) = tokio::join!(write, read);
    assert_eq!(count, number(&operator, "SELECT max(n) FROM t").await);
}

/// Tries again while the cluster has no lease holder for the slot.
async fn resume(node: &Node, position: Lsn) -> Reader {
    let began = Instant::now();
    loop {
        let started = async {
            let mut reader = Reader::connect(node, "phantom").await?;
            reader.start("s", position).await.map(|()| reader)
        };
        match started.await {
            Ok(reader) => return reader,
            Err(state) => assert!(began.elapsed() < DEADLINE, "{state}"),
        }
    }
}
