//! The process keeps within `--memory-limit`: statements go to disk, or fail with 53200.

use crate::node::{Node, start, state};
use futures::future::join_all;
use tokio_postgres::{Client, SimpleQueryMessage};

const LIMIT_MIB: usize = 256;

/// 200 MB in rows of 20 kB, whose keys are not in the order of their numbers.
const WIDE: &str = "(SELECT g, g * 7919 % 10000 AS k, repeat(lpad(g::text, 32, '0'), 625) AS t \
                    FROM generate_series(0, 9999) g) AS wide";

fn node_with(limit_mib: usize, folder: &tempfile::TempDir) -> Node {
    let mut command = start(folder.path());
    command.args(["--memory-limit", &format!("{limit_mib}MiB")]);
    Node::run(command, folder.path()).unwrap_or_else(|ended| panic!("{ended:?}"))
}

/// The most that the node has had, without its program, which is large in a debug build.
fn peak_mib(node: &Node) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).expect("it runs");
    let kib = |name: &str| -> usize {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
        number.expect("a size")
    };
    (kib("VmHWM:") - kib("RssFile:")) >> 10
}

/// The first value, or the error's state.
async fn answer(client: &Client, sql: &str) -> String {
    match client.simple_query(sql).await {
        Ok(messages) => {
            let mut values = messages.iter().filter_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.get(0),
                _ => None,
            });
            values.next().unwrap_or_default().to_owned()
        }
        Err(error) => state(&error).to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sorts_of_wide_rows_go_to_disk_beside_statements_that_want_too_much() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node_with(LIMIT_MIB, &folder);
    let placed = format!("SELECT k, t, row_number() OVER (ORDER BY k) AS n FROM {WIDE}");
    let statements = [
        (
            format!("SELECT count(t) FROM ({placed}) s WHERE k = n - 1"),
            "10000",
        ),
        (
            format!("SELECT g, t FROM {WIDE} ORDER BY k DESC OFFSET 9999 LIMIT 1"),
            "0",
        ),
        (
            format!("SELECT t, count(*) OVER (ORDER BY g / 10000) FROM {WIDE}"),
            "53200",
        ),
        (format!("SELECT string_agg(t, ',') FROM {WIDE}"), "53200"),
        (format!("VALUES (0){}", ",(0)".repeat(400_000)), "53200"),
    ];
    join_all(statements.iter().map(async |(sql, expected)| {
        assert_eq!(
            answer(&node.connect().await, sql).await,
            *expected,
            "{sql:.60}"
        );
    }))
    .await;
    let peak = peak_mib(&node);
    assert!(peak <= LIMIT_MIB, "{peak} MiB");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_of_three_times_the_memory_goes_to_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node_with(LIMIT_MIB, &folder);
    // 800 MB on each side.
    let side =
        "(SELECT g, repeat(lpad(g::text, 32, '0'), 625) AS t FROM generate_series(0, 39999) g)";
    let sql = format!("SELECT count(*) FROM {side} a JOIN {side} b ON a.g = b.g AND a.t >= b.t");
    assert_eq!(answer(&node.connect().await, &sql).await, "40000");
    let peak = peak_mib(&node);
    assert!(peak <= LIMIT_MIB, "{peak} MiB");
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_very_different_widths_are_merged_in_several_passes() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node_with(64, &folder);
    // Every tenth row has half a megabyte, and those come together.
    let sql = "SELECT count(*) FROM ( \
                 SELECT g, octet_length(t) AS bytes, row_number() OVER (ORDER BY nullif(g % 10, 0) NULLS FIRST, g DESC) AS n \
                 FROM (SELECT g, repeat('x', CASE WHEN g % 10 = 0 THEN 500000 ELSE 1 END) AS t \
                       FROM generate_series(0, 2999) g) AS made) AS placed \
               WHERE n = g % 10 * 300 + 300 - g / 10 AND (bytes > 1) = (n <= 300)";
    assert_eq!(answer(&node.connect().await, sql).await, "3000");
}
