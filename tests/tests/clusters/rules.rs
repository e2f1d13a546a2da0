//! What each rule makes of writes that have not seen each other.

use super::stage::{Stage, tell};

const ROWS: &str = "SELECT * FROM t ORDER BY id";
const CONFLICTS: &str =
    "SELECT key, kind, state, kept FROM phantom.conflicts ORDER BY key, written";

/// Row 1 is updated twice, 2 updated and then deleted, 3 deleted and then updated, 4 inserted twice.
async fn quarrel(s: &Stage, rule: &str) {
    s.everywhere("CREATE TABLE t (id int PRIMARY KEY, v text)")
        .await;
    s.everywhere(&format!("SELECT phantom.set_conflict_rule('t', '{rule}')"))
        .await;
    s.at(0, "INSERT INTO t VALUES (1, '-'), (2, '-'), (3, '-')")
        .await;
    s.join("t").await;
    s.apart(&[
        (0, "UPDATE t SET v = 'first' WHERE id < 3; DELETE FROM t WHERE id = 3; INSERT INTO t VALUES (4, 'first')"),
        (1, "UPDATE t SET v = 'last' WHERE id <> 2; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (4, 'last')"),
    ])
    .await;
}

#[test]
fn the_last_writer_wins() {
    tell(&[0, 0], |s| async move {
        quarrel(&s, "last writer wins").await;
        s.expect(ROWS, &["1|last", "3|last", "4|last"]).await;
        let conflicts = [
            r#"{"id": 1}|update/update|resolved|2"#,
            r#"{"id": 2}|update/delete|resolved|2"#,
            r#"{"id": 3}|update/delete|resolved|2"#,
            r#"{"id": 4}|insert/insert|resolved|2"#,
        ];
        s.expect(CONFLICTS, &conflicts).await;
        assert_eq!(
            s.at(0, "SELECT story, versions -> 0 -> 'row' FROM phantom.conflicts WHERE key ->> 'id' = '2'").await,
            [r#"Row (id)=(2) of t was updated at this cluster and later deleted at the peer of far, without knowledge of each other: the later write wins.|{"v": "first", "id": 2}"#]
        );
    });
}

#[test]
fn the_first_writer_wins() {
    tell(&[0, 0], |s| async move {
        quarrel(&s, "first writer wins").await;
        s.expect(ROWS, &["1|first", "2|first", "4|first"]).await;
    });
}

#[test]
fn both_are_kept_until_one_is_chosen() {
    tell(&[0, 0], |s| async move {
        quarrel(&s, "keep both").await;
        s.expect(ROWS, &["1|last", "2|first", "3|last", "4|last"])
            .await;
        let settle = |id, keep| {
            format!(
                "SELECT phantom.settle_conflict(id, {keep}) FROM phantom.conflicts WHERE key ->> 'id' = '{id}'"
            )
        };
        assert_eq!(
            s.fails(1, &settle(1, "3")).await,
            "22023: the conflict has no version 3"
        );
        for (id, keep) in [(1, "1"), (2, "2"), (3, "NULL")] {
            s.at(1, &settle(id, keep)).await;
        }
        s.expect(ROWS, &["1|first", "3|last", "4|last"]).await;
        s.expect(
            "SELECT state FROM phantom.conflicts ORDER BY key",
            &["settled", "settled", "settled", "open"],
        )
        .await;
        assert_eq!(
            s.fails(0, &settle(1, "2")).await,
            "55000: the conflict is settled already"
        );
    });
}

#[test]
fn dead_letters_are_replayed() {
    tell(&[0, 0], |s| async move {
        quarrel(&s, "dead letter").await;
        s.expect(ROWS, &["1|first", "2|first", "4|first"]).await;
        s.at(
            0,
            "SELECT phantom.replay_conflict(id) FROM phantom.conflicts WHERE state = 'open'",
        )
        .await;
        s.expect(ROWS, &["1|last", "3|last", "4|last"]).await;
        s.expect(
            "SELECT state, count(*) FROM phantom.conflicts GROUP BY 1",
            &["settled|4"],
        )
        .await;
    });
}

#[test]
fn a_write_that_has_seen_another_is_no_conflict_whatever_the_clocks_say() {
    tell(&[3600, 0], |s| async move {
        s.everywhere(
            "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'same')",
        )
        .await;
        s.join("t").await;
        for (cluster, value) in [(0, "ahead"), (1, "behind"), (0, "again")] {
            s.at(cluster, &format!("UPDATE t SET v = '{value}'")).await;
            s.expect(ROWS, &[&format!("1|{value}")]).await;
        }
        s.expect(CONFLICTS, &[]).await;
    });
}

#[test]
fn columns_merge_by_their_own_rules() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TABLE t (id int PRIMARY KEY, money numeric(8, 2), likes int, tags text[], phone text, note text,
                             twice int GENERATED ALWAYS AS (likes * 2) STORED);
             INSERT INTO t VALUES (1, 100, 0, '{old,kept}', '-', '-'), (2, 100, 0, NULL, '-', '-');
             SELECT phantom.set_conflict_rule('t', 'delta', 'money'), phantom.set_conflict_rule('t', 'counter', 'likes'),
                    phantom.set_conflict_rule('t', 'set', 'tags'), phantom.set_conflict_rule('t', 'last writer wins', 'phone')",
        )
        .await;
        s.join("t").await;
        s.apart(&[
            (0, "UPDATE t SET money = money - 0.25, likes = likes + 1, tags = array_remove(tags, 'old') || '{\"a b\"}'::text[], phone = '0', note = '0'"),
            (1, "UPDATE t SET money = money + 10, likes = likes + 1, tags = tags || '{c}'::text[], note = '1' WHERE id = 1; DELETE FROM t WHERE id = 2"),
            (0, "INSERT INTO t (id, likes) VALUES (3, 1)"),
            (1, "INSERT INTO t (id, likes) VALUES (3, 1)"),
        ])
        .await;
        let rows = [
            r#"1|109.75|2|{kept,"a b",c}|0|1|4"#,
            r#"2|99.75|1|{"a b"}|0|0|2"#,
            "3|null|2|null|null|null|4",
        ];
        s.expect(ROWS, &rows).await;
        s.expect(
            "SELECT count(*) FROM phantom.conflicts WHERE state = 'resolved'",
            &["3"],
        )
        .await;
        s.at(1, "UPDATE t SET likes = likes + 5").await;
        s.expect("SELECT sum(likes) FROM t", &["20"]).await;
    });
}

#[test]
fn three_clusters_in_a_chain_or_a_ring_count_each_increment_once() {
    for links in [
        &[(0, 1, "both"), (1, 2, "both")][..],
        &[(0, 1, "pull"), (1, 2, "pull"), (0, 2, "push")],
    ] {
        tell(&[0, 40, 7], move |s| async move {
            s.everywhere("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0); SELECT phantom.set_conflict_rule('t', 'delta', 'n')").await;
            for (at, peer, direction) in links {
                s.at(
                    *at,
                    &format!("SELECT phantom.replicate('{peer}', '{{t}}', '{direction}')"),
                )
                .await;
            }
            for _ in 0..20 {
                s.everywhere("UPDATE t SET n = n + 1").await;
            }
            s.apart(&[
                (0, "UPDATE t SET n = n + 100"),
                (2, "UPDATE t SET n = n + 1000"),
            ])
            .await;
            s.expect(ROWS, &["1|1160"]).await;
            let rows = s.at(0, "SELECT sum(rows) FROM phantom.streams").await;
            s.pass(3000).await;
            assert_eq!(
                s.at(0, "SELECT sum(rows) FROM phantom.streams").await,
                rows,
                "nothing goes round"
            );
        });
    }
}

#[test]
fn a_sum_is_not_added_to_its_copy_in_a_cluster_that_joins_later() {
    tell(&[0, 0], |s| async move {
        let rule = "SELECT phantom.set_conflict_rule('t', 'delta', 'n')";
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, n int)")
            .await;
        s.at(0, &format!("{rule}; INSERT INTO t VALUES (1, 100)"))
            .await;
        s.at(1, "INSERT INTO t VALUES (1, 100)").await;
        s.at(1, rule).await;
        s.join("t").await;
        s.expect(ROWS, &["1|100"]).await;
        s.apart(&[(0, "UPDATE t SET n = n + 1"), (1, "UPDATE t SET n = n + 2")])
            .await;
        s.expect(ROWS, &["1|103"]).await;
    });
}
