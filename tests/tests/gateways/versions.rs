//! Definitions that the previous release would not understand wait until no node can go back to it.

use super::World;
use parking_lot::Mutex;
use sql::cluster::{ClusterStatus, View};
use std::sync::Arc;
use types::env::BoxFuture;
use types::release::Release;
use types::{Result, Row};

const OLDER: &str =
    "CREATE TABLE t (a int, b int); CREATE VIEW v AS TABLE t; CREATE TYPE mood AS ENUM ('ok');
    CREATE FUNCTION more(int) RETURNS int RETURN $1 + 1";

/// None needs another.
const NEWER: &[&str] = &[
    "CREATE TABLE child () INHERITS (t)",
    "CREATE RULE r AS ON DELETE TO t DO INSTEAD NOTHING",
    "CREATE RULE r AS ON DELETE TO v DO INSTEAD NOTHING",
    "CREATE OPERATOR === (function = more, rightarg = int)",
    "CREATE CAST (text AS mood) WITH INOUT",
    "CREATE STATISTICS s ON a, b FROM t",
    "CREATE TEXT SEARCH CONFIGURATION c (COPY = english)",
    "CREATE TYPE span AS RANGE (subtype = float8)",
    "CREATE TABLE pages (body xml[])",
    "CREATE VIEW page AS SELECT '<a/>'::xml",
    "CREATE TYPE boxed AS (body xml)",
    "CREATE TABLE history (was t)",
    "CREATE DOMAIN whole AS t",
    "ALTER VIEW v ALTER a SET DEFAULT 1",
    "CREATE AGGREGATE counted (*) (sfunc = more, stype = int)",
    "CREATE FUNCTION watch() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'",
];

struct Cluster(Mutex<Release>);

impl ClusterStatus for Cluster {
    fn rows(&self, _: View) -> BoxFuture<Result<Vec<Row>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn cluster_version(&self) -> BoxFuture<Result<Release>> {
        Box::pin(std::future::ready(Ok(*self.0.lock())))
    }
}

#[tokio::test]
async fn newer_definitions_wait_for_the_end_of_the_upgrade() {
    let world = World::new().await;
    let cluster = Arc::new(Cluster(Mutex::new(Release::V0_1)));
    assert!(world.gateways[0].cluster.set(cluster.clone()).is_ok());
    let mut client = world.client(0).await;
    client.ok(OLDER).await;
    for definition in NEWER {
        // What is refused leaves nothing behind in a transaction that goes on.
        client.ok("BEGIN; SAVEPOINT before").await;
        assert_eq!(client.fails(definition).await, "55000", "{definition}");
        client
            .ok("ROLLBACK TO before; COMMENT ON TABLE t IS 'old'; COMMIT")
            .await;
    }
    *cluster.0.lock() = Release::V0_2;
    for definition in NEWER {
        client.ok(definition).await;
    }
    world.end().await;
}

#[tokio::test]
async fn an_index_of_ranges_is_only_recorded_until_it_is_rebuilt_after_the_upgrade() {
    let world = World::new().await;
    let cluster = Arc::new(Cluster(Mutex::new(Release::V0_1)));
    assert!(world.gateways[0].cluster.set(cluster.clone()).is_ok());
    let mut client = world.client(0).await;
    client.ok("CREATE TABLE t (r int4range); CREATE INDEX ON t USING gist (r); INSERT INTO t VALUES ('[1,5)')").await;
    let query = "SELECT count(*) FROM t WHERE r @> 3";
    for (version, statement, is_used) in [
        (Release::V0_1, "REINDEX TABLE t", false),
        (Release::V0_2, "ANALYZE t", false),
        (Release::V0_2, "REINDEX TABLE t", true),
    ] {
        *cluster.0.lock() = version;
        client.ok(statement).await;
        let plan = client
            .ok("EXPLAIN DELETE FROM t WHERE r @> 3")
            .await
            .concat();
        assert_eq!(plan.contains("t_r_idx"), is_used, "{plan}");
        assert_eq!(client.ok(query).await, ["1"]);
    }
    world.end().await;
}
