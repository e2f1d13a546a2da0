//! `xmin` as a token of optimistic concurrency, wherever a table's rows lie.

use super::World;

#[tokio::test]
async fn a_version_that_one_region_read_is_checked_in_another() {
    let world = World::new().await;
    let (mut eu, mut us) = (world.client("eu").await, world.client("us").await);
    let version = "SELECT xmin FROM t WHERE id = 1";
    for locality in ["global", "regional in asia", "regional by row"] {
        eu.ok(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, mail text UNIQUE) WITH (locality = '{locality}')")).await;
        let made = eu.ok("INSERT INTO t VALUES (1, 'a') RETURNING xmin").await;
        assert_eq!(us.ok(version).await, made, "{locality}");
        assert_eq!(
            us.ok("SELECT xmin FROM t WHERE mail = 'a'").await,
            made,
            "{locality}"
        );
        assert_eq!(
            us.ok("SELECT *, t FROM t WHERE xmin <> 0").await,
            ["1|a|(1,a)"]
        );
        let save = format!(
            "UPDATE t SET mail = 'b' WHERE id = 1 AND xmin = '{}' RETURNING xmin",
            made[0]
        );
        let saved = us.ok(&save).await;
        assert!(saved.len() == 1 && saved != made, "{locality}: {saved:?}");
        assert_eq!(eu.ok(&save).await, [""; 0], "{locality}");
        assert_eq!(eu.ok(version).await, saved, "{locality}");
    }
    // A row that moves to another region is written anew.
    let before = eu.ok(version).await;
    let moved = us
        .ok("UPDATE t SET phantom_region = 'asia' RETURNING xmin")
        .await;
    assert_ne!(moved, before);
    assert_eq!(eu.ok(version).await, moved);
    let delete = format!(
        "DELETE FROM t WHERE xmin = '{}' RETURNING phantom_region",
        moved[0]
    );
    assert_eq!(eu.ok(&delete).await, ["asia"]);
    world.end().await;
}
