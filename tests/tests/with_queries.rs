//! A WITH query that both sides of a join read, on several threads.

use crate::gateways::World;
use std::time::Duration;

const RUNS: usize = 100;
const PATIENCE: Duration = Duration::from_secs(60);
const TABLES: &str = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3), (4)";
/// The subquery is planned for each row. That keeps the first side busy with the WITH query while the second side is opened.
const QUERY: &str = "WITH x AS (
        SELECT id, ntile(2) OVER (ORDER BY id),
            (SELECT max(id) FROM (SELECT id FROM t u WHERE u.id = t.id ORDER BY id LIMIT 1) one FULL JOIN t w USING (id)) AS most
        FROM t)
    SELECT x.most, y.most FROM x JOIN x y ON x.id = y.id + 1";

/// Opening the second side once locked the rows, and did not wake the first side that had found them locked. It was a race, lost in a
/// few runs of a hundred.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_reader_waits_for_one_that_has_not_begun() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok(TABLES).await;
    for _ in 0..RUNS {
        let answer = tokio::time::timeout(PATIENCE, client.ok(QUERY)).await;
        assert_eq!(answer.expect("the query ends"), ["4|4"; 3]);
    }
    world.end().await;
}
