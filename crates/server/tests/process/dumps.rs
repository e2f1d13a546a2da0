//! COPY: of a table, as `pg_dump` and a subscriber's initial copy send it; of a change; and its errors, as loaders read them.

use crate::node::Node;
use futures::{SinkExt, TryStreamExt};

#[tokio::test(flavor = "multi_thread")]
async fn every_value_of_a_large_table_is_dumped_as_it_is_stored() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    for statements in [
        "CREATE TABLE t (id int PRIMARY KEY, grid int[], price numeric(5, 2));
         INSERT INTO t VALUES (1, '{{1,2},{3,4}}', 0), (2, '[0:1]={5,6}', 1);
         INSERT INTO t SELECT g, '{7}', 2 FROM generate_series(3, 12000) g",
        "UPDATE t SET price = 'NaN' WHERE id = 1",
        "BEGIN; DELETE FROM t WHERE id = 3",
    ] {
        client.batch_execute(statements).await.expect(statements);
    }
    let data = client.copy_out("COPY t TO STDOUT").await.expect("a dump");
    let data: Vec<_> = data.try_collect().await.expect("all rows");
    let dump = String::from_utf8(data.concat()).expect("text");
    let first = "1\t{{1,2},{3,4}}\tNaN\n2\t[0:1]={5,6}\t1.00\n4\t{7}\t2.00\n";
    assert_eq!(&dump[..first.len()], first);
    assert_eq!(dump.lines().count(), 11_999);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_gives_the_rows_that_a_change_returns() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let table = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)";
    client.batch_execute(table).await.expect(table);
    for (query, expected) in [
        (
            "DELETE FROM t WHERE id = 1 RETURNING id, 'gone'",
            "1\tgone\n",
        ),
        (
            "WITH new AS (INSERT INTO t VALUES (4), (5) RETURNING id) SELECT sum(id) FROM new",
            "9\n",
        ),
        ("SELECT id FROM t ORDER BY id", "2\n3\n4\n5\n"),
    ] {
        let copy = format!("COPY ({query}) TO STDOUT");
        let data = client.copy_out(&copy).await.expect(query);
        let data: Vec<_> = data.try_collect().await.expect("all rows");
        assert_eq!(data.concat(), expected.as_bytes(), "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_copy_names_its_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let tables = "CREATE TABLE parent (n int PRIMARY KEY); INSERT INTO parent VALUES (1);
        CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL REFERENCES parent)";
    client.batch_execute(tables).await.expect(tables);
    // The wrong line stands in the middle of the second batch.
    let lines = |ids: std::ops::Range<i32>| String::from_iter(ids.map(|id| format!("{id},1\n")));
    for (rest, wrong, state, context) in [
        ("", "x", "22P02", Some("line 1500, column id: \"x\"")),
        (
            "FORCE NOT NULL n",
            "1500,",
            "22P02",
            Some("line 1500, column n: \"\""),
        ),
        ("", "1500", "22P04", Some("line 1500")),
        ("", "1500,1,1", "22P04", Some("line 1500")),
        ("", "1500,", "23502", Some("line 1500")),
        ("", "7,1", "23505", Some("line 1500")),
        ("HEADER", "7,1", "23505", Some("line 1500")),
        ("WHERE id % 2 = 1", "7,1", "23505", Some("line 1500")),
        // Foreign keys are checked at the end.
        ("", "1500,2", "23503", None),
    ] {
        let copy = format!("COPY t FROM STDIN CSV {rest}");
        let mut sink = std::pin::pin!(client.copy_in(&copy).await.expect(&copy));
        let data = format!("{}{wrong}\n{}", lines(1..1500), lines(1501..3000));
        sink.send(std::io::Cursor::new(data)).await.expect("data");
        let error = sink.finish().await.expect_err(wrong);
        let error = error.as_db_error().expect("an answer");
        let context = context.map(|it| format!("COPY t, {it}"));
        let found = (error.code().code(), error.where_());
        assert_eq!(found, (state, context.as_deref()), "{rest} {wrong}");
    }
}
