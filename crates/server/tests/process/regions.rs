//! Three processes in three regions: what one of them reads by itself.

use crate::cluster::{at_last, number, rpc_of, start_with, until};
use crate::node::{DEADLINE, Node, state};
use std::time::Instant;

fn metric(node: &Node, name: &str) -> u64 {
    let (_, metrics) = node.get("/metrics");
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    value.map_or(0, |value| value.trim().parse().expect("a count"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_reads_global_tables_by_itself_and_the_past_when_it_is_alone() {
    let folder = tempfile::tempdir().expect("a folder");
    let start = |region: &str, join: &str| {
        let locality = ["--locality", &format!("region={region}")];
        start_with(&folder.path().join(region), "127.0.0.1:0", join, &locality)
    };
    let eu = start("eu", "");
    let join = rpc_of(&eu);
    let (us, asia) = (start("us", &join), start("asia", &join));
    let (writer, reader) = (eu.connect().await, us.connect().await);
    let voters = "SELECT count(*) FROM phantom.replicas WHERE role = 'voter'";
    until(&writer, voters, 3).await;
    for statement in [
        "ALTER DATABASE phantom SET (phantom.regions = 'eu, us, asia', phantom.survive = 'region')",
        "CREATE TABLE rates (id int PRIMARY KEY, n int8) WITH (locality = 'global')",
        "CREATE TABLE orders (id int PRIMARY KEY)",
        "INSERT INTO rates VALUES (1, 0) ON CONFLICT DO NOTHING",
        "INSERT INTO orders VALUES (1), (2) ON CONFLICT DO NOTHING",
    ] {
        at_last(async || writer.execute(statement, &[]).await).await;
    }

    // Each write is seen at once, also when it had to be announced.
    let (began, mut written) = (Instant::now(), 0);
    while metric(&eu, "phantomdb_announcements_total ") < 20
        || metric(&us, "phantomdb_standing_lease_snapshots_total ") == 0
    {
        assert!(began.elapsed() < DEADLINE, "no standing lease is granted");
        written += 1;
        let update = "UPDATE rates SET n = $1 WHERE id = 1";
        at_last(async || writer.execute(update, &[&written]).await).await;
        // The first read may meet the announcement, and ask the home region.
        for _ in 0..5 {
            let seen = number(&reader, "SELECT n FROM rates WHERE id = 1").await;
            assert_eq!(seen, written);
        }
    }

    // The catalog and each table get a shard. One that is split off after its last read is not closed here.
    until(&writer, voters, 9).await;
    // A region that is cut off cannot read what had its lease there. On a busy machine an election may have put one there.
    let away = "SELECT count(*) FROM phantom.shards WHERE lease_holder IS DISTINCT FROM 1";
    until(&writer, away, 0).await;
    let nearest = "SET phantom.read_from = 'nearest'";
    reader.batch_execute(nearest).await.expect("settings");
    let both = "SELECT count(*) + sum(n)::int8 FROM orders, rates";
    assert_eq!(number(&reader, both).await, 2 + 2 * written);
    // Until the catalog and both tables are closed here beyond the session's last snapshot.
    let newest = "BEGIN; SELECT FROM orders; COMMIT";
    reader.batch_execute(newest).await.expect("a snapshot");
    // A read that is not closed here yet asks the home region. One that sees a later write lies beyond that snapshot.
    written += 1;
    let update = "UPDATE rates SET n = $1 WHERE id = 1";
    at_last(async || writer.execute(update, &[&written]).await).await;
    until(&reader, both, 2 + 2 * written).await;
    // The lease holder last, or the other two could elect this region's replica.
    drop((asia, eu));
    assert_eq!(number(&reader, both).await, 2 + 2 * written);
    let longer = "SET phantom.max_staleness = '1h'";
    reader.batch_execute(longer).await.expect("a setting");
    let refused = reader.batch_execute("INSERT INTO orders VALUES (3)").await;
    assert_eq!(state(&refused.expect_err("there is no majority")), "57P03");
    assert_eq!(number(&reader, "SELECT count(*) FROM orders").await, 2);
    // The standing lease has ended by now. This text's plan is kept.
    assert_eq!(number(&reader, both).await, 2 + 2 * written);
    let report =
        "BEGIN READ ONLY; EXPLAIN SELECT * FROM orders; PREPARE p AS SELECT 1; EXECUTE p; COMMIT";
    reader.batch_execute(report).await.expect("a report");
}
