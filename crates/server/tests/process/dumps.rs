//! COPY of a table, as `pg_dump` and a subscriber's initial copy send it.

use crate::node::Node;
use futures::TryStreamExt;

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
