//! Temporary objects as another gateway sees them.

use super::World;
use std::time::Duration;

#[tokio::test]
async fn temporary_objects_are_private_and_go_with_their_session() {
    const SCHEMAS: &str = "SELECT nspname FROM pg_namespace WHERE pg_is_other_temp_schema(oid)";
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE kept (n int); CREATE TEMP TABLE t (id serial); CREATE TEMP VIEW v AS TABLE kept").await;
    let schema = b.ok(SCHEMAS).await.remove(0);
    assert_eq!(b.fails(&format!("TABLE {schema}.t")).await, "0A000");
    assert_eq!(
        b.fails(&format!("SET search_path = {schema}; TABLE t"))
            .await,
        "42P01"
    );
    assert_eq!(b.fails("DROP TABLE kept").await, "2BP01");
    a.ok("BEGIN; INSERT INTO t DEFAULT VALUES").await;
    drop(a);
    let gone = async {
        while !b.ok(SCHEMAS).await.is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), gone)
        .await
        .expect("the schema goes");
    b.ok("DROP TABLE kept").await;
    world.end().await;
}
