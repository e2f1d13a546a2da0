//! A node that reaches itself by dblink.

use crate::cluster::number;
use crate::node::{Node, state};

#[tokio::test(flavor = "multi_thread")]
async fn a_link_commits_by_itself_once_and_lends_no_trust() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    for (sql, wanted) in [
        (
            "CREATE EXTENSION dblink; CREATE TABLE t (n int); CREATE ROLE app",
            "",
        ),
        (
            "DO $$ BEGIN PERFORM dblink_exec('', 'CREATE DATABASE other'); END $$",
            "",
        ),
        // Any other statement would be tried again.
        (
            "DO $$ BEGIN PERFORM dblink_exec('', 'INSERT INTO t VALUES (1)'); RAISE SQLSTATE '40001'; END $$",
            "40001",
        ),
        // The same of the search for a row that has changed meanwhile.
        (
            "UPDATE t SET n = 0 FROM dblink('', 'UPDATE t SET n = n + 1') r (tag text)",
            "40001",
        ),
        ("SELECT dblink_connect('c', 'dbname=other')", ""),
        ("SELECT dblink_exec('c', 'TRUNCATE t')", "42P01"),
        ("SELECT dblink_exec('c', 'TRUNCATE t', false)", ""),
        (
            "SELECT * FROM dblink('c', 'SELECT 1, 2') r (n int)",
            "42804",
        ),
        (
            "SET LOCAL statement_timeout = 300; SELECT * FROM dblink('c', 'SELECT pg_sleep(60)') r (n text)",
            "57014",
        ),
        (
            "SELECT dblink_open('c', 'rows', 'VALUES (5), (6), (7)')",
            "",
        ),
        (
            "INSERT INTO t SELECT * FROM dblink_fetch('c', 'rows', 2) r (n int)",
            "",
        ),
        (
            "SELECT dblink_close('c', 'rows'), dblink_send_query('c', 'SELECT 100')",
            "",
        ),
        (
            "INSERT INTO t SELECT * FROM dblink_get_result('c') r (n int)",
            "",
        ),
        // A command's result, and the end of the results, need no list of columns.
        (
            "DO $$ BEGIN PERFORM dblink_get_result('c'); PERFORM dblink_send_query('c', 'SET work_mem = 4096');
             PERFORM dblink_get_result('c'); ASSERT FOUND; PERFORM dblink_get_result('c'); ASSERT NOT FOUND; END $$",
            "",
        ),
        ("SET ROLE app", ""),
        ("SELECT dblink_connect('user=phantom')", "2F003"),
        (
            "SELECT dblink_connect('user=phantom password=guess')",
            "2F003",
        ),
        (
            "SELECT dblink_connect('password=x sslcert=node.crt sslkey=node.key')",
            "42501",
        ),
        ("SELECT dblink_connect_u('user=phantom')", "42501"),
        ("RESET ROLE; DROP EXTENSION dblink", ""),
    ] {
        let error = client.batch_execute(sql).await.err();
        assert_eq!(error.as_ref().map_or("", state), wanted, "{sql}");
    }
    assert_eq!(number(&client, "SELECT sum(n) FROM t").await, 113);
}
