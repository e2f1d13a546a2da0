//! `xmin` of a replicated table is each cluster's own, and changes with what a stream brings.

use super::stage::tell;

#[test]
fn a_write_of_the_other_cluster_outdates_a_version() {
    tell(&[0, 0], |s| async move {
        let version = |id: u8| format!("SELECT xmin FROM t WHERE id = {id}");
        let save = |seen: &[String]| {
            format!(
                "UPDATE t SET v = 'near' WHERE id = 1 AND xmin = '{}' RETURNING xmin",
                seen[0]
            )
        };
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, v text)")
            .await;
        s.join("t").await;
        let made = s
            .at(0, "INSERT INTO t VALUES (1, '-'), (2, '-') RETURNING xmin")
            .await;
        s.expect(
            "SELECT * FROM t WHERE xmin <> 0 ORDER BY id",
            &["1|-", "2|-"],
        )
        .await;
        // Its own write does not come back.
        assert_eq!(s.at(0, "SELECT xmin FROM t").await, made);
        s.at(1, "UPDATE t SET v = 'far' WHERE id = 1").await;
        s.expect("SELECT v FROM t ORDER BY id", &["far", "-"]).await;
        assert_eq!(s.at(0, &save(&made)).await, [""; 0]);
        assert_eq!(s.at(0, &version(2)).await, made[1..]);
        let saved = s.at(0, &save(&s.at(0, &version(1)).await)).await;
        s.expect("SELECT v FROM t ORDER BY id", &["near", "-"])
            .await;
        assert_eq!(s.at(0, &version(1)).await, saved);
    });
}
