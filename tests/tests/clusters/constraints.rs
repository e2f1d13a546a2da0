//! Conflicts that appear through constraints.

use super::stage::tell;

const CONFLICTS: &str =
    "SELECT relation, key, kind, state FROM phantom.conflicts ORDER BY relation::text, key";

#[test]
fn one_row_keeps_a_unique_value_and_the_other_can_be_replayed() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TABLE users (id int PRIMARY KEY, email text); CREATE UNIQUE INDEX ON users (lower(email));
             CREATE TABLE posts (id int PRIMARY KEY, author int REFERENCES users)",
        )
        .await;
        s.join("users, posts").await;
        s.apart(&[
            (
                0,
                "INSERT INTO users VALUES (1, 'ann@x'); INSERT INTO posts VALUES (10, 1)",
            ),
            (
                1,
                "INSERT INTO users VALUES (2, 'Ann@x'); INSERT INTO posts VALUES (20, 2)",
            ),
        ])
        .await;
        s.expect(
            "SELECT id FROM users WHERE lower(email) = 'ann@x' UNION ALL SELECT id FROM posts",
            &["2", "20"],
        )
        .await;
        s.expect(
            CONFLICTS,
            &[
                r#"posts|{"id": 10}|foreign key|open"#,
                r#"users|{"id": 1}|unique|open"#,
            ],
        )
        .await;
        let replay = |kind| {
            format!(
                "SELECT phantom.replay_conflict(id) FROM phantom.conflicts WHERE kind = '{kind}'"
            )
        };
        assert!(s.fails(1, &replay("unique")).await.starts_with("23505"));
        assert!(
            s.fails(1, &replay("foreign key"))
                .await
                .starts_with("23503")
        );
        s.at(1, "UPDATE users SET email = 'other@x'").await;
        s.at(
            1,
            &format!("{}; {}", replay("unique"), replay("foreign key")),
        )
        .await;
        let both = "SELECT email, p.id FROM users u JOIN posts p ON author = u.id ORDER BY 2";
        s.expect(both, &["ann@x|10", "other@x|20"]).await;
    });
}

#[test]
fn what_one_transaction_could_do_is_no_conflict() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, place int UNIQUE, boss int REFERENCES t ON UPDATE CASCADE)").await;
        s.at(0, "INSERT INTO t VALUES (1, 1, 3), (2, 2, 3), (3, 3, NULL)")
            .await;
        s.at(1, "ALTER TABLE t ADD own text").await;
        s.join("t").await;
        s.at(1, "UPDATE t SET own = 'kept' WHERE id = 1").await;
        s.pass(1000).await;
        s.at(0, "UPDATE t SET place = -place; UPDATE t SET place = 4 + place; UPDATE t SET id = 9 WHERE id = 3").await;
        s.expect(
            "SELECT id, place, boss FROM t ORDER BY place",
            &["9|1|null", "2|2|9", "1|3|9"],
        )
        .await;
        assert_eq!(s.at(1, "SELECT own FROM t WHERE place = 3").await, ["kept"]);
        s.expect(CONFLICTS, &[]).await;
    });
}

#[test]
fn a_child_of_a_deleted_parent_follows_its_foreign_key() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TABLE parents (id int PRIMARY KEY); INSERT INTO parents VALUES (1), (2);
             CREATE TABLE gone (id int PRIMARY KEY, parent int REFERENCES parents ON DELETE CASCADE);
             CREATE TABLE loose (id int PRIMARY KEY, parent int REFERENCES parents ON DELETE SET NULL)",
        )
        .await;
        s.join("parents, gone, loose").await;
        s.at(
            1,
            "CREATE TABLE own (parent int REFERENCES parents); INSERT INTO own VALUES (2)",
        )
        .await;
        s.apart(&[
            (
                1,
                "INSERT INTO gone VALUES (1, 1); INSERT INTO loose VALUES (1, 1)",
            ),
            (0, "DELETE FROM parents"),
        ])
        .await;
        s.expect(
            "SELECT * FROM gone UNION ALL SELECT * FROM loose",
            &["1|null"],
        )
        .await;
        let conflicts = [
            r#"gone|{"id": 1}|foreign key|resolved"#,
            r#"loose|{"id": 1}|foreign key|resolved"#,
            r#"parents|{"id": 2}|rejected|open"#,
        ];
        s.expect(CONFLICTS, &conflicts).await;
        assert_eq!(s.at(1, "SELECT * FROM parents").await, ["2"]);
        s.at(1, "DELETE FROM own; SELECT phantom.replay_conflict(id) FROM phantom.conflicts WHERE state = 'open'").await;
        s.expect("SELECT * FROM parents", &[]).await;
    });
}

#[test]
fn a_sum_that_breaks_a_check_is_not_shown() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE FUNCTION is_covered(n int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n >= 0; END';
             CREATE TABLE stock (id int PRIMARY KEY, n int CHECK (is_covered(n))); INSERT INTO stock VALUES (1, 10), (2, 20);
             SELECT phantom.set_conflict_rule('stock', 'delta', 'n')",
        )
        .await;
        s.join("stock").await;
        s.apart(&[
            (0, "UPDATE stock SET n = n - 7"),
            (1, "UPDATE stock SET n = n - 6"),
        ])
        .await;
        s.expect("SELECT n FROM stock ORDER BY id", &["4", "7"])
            .await;
        s.expect(
            "SELECT key, kind FROM phantom.conflicts WHERE state = 'open'",
            &[r#"{"id": 1}|check"#],
        )
        .await;
        s.apart(&[
            (0, "UPDATE stock SET n = n + 1"),
            (1, "UPDATE stock SET n = n + 2"),
        ])
        .await;
        s.expect("SELECT n FROM stock ORDER BY id", &["7", "10"])
            .await;
    });
}

#[test]
fn what_a_cluster_rejects_is_not_lost_and_stops_nothing() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TABLE t (id int PRIMARY KEY, n int, note text); INSERT INTO t VALUES (1, 10);
             SELECT phantom.set_conflict_rule('t', 'delta', 'n')",
        )
        .await;
        s.at(
            0,
            "ALTER TABLE t ADD CONSTRAINT small CHECK (n < 100); CREATE INDEX ON t (note)",
        )
        .await;
        s.join("t").await;
        s.at(
            1,
            "UPDATE t SET n = n + 200; INSERT INTO t VALUES (2, 0, repeat('x', 40000))",
        )
        .await;
        s.expect(
            "SELECT count(*) FROM phantom.conflicts WHERE kind = 'rejected'",
            &["2"],
        )
        .await;
        s.at(
            0,
            "UPDATE t SET n = n + 1; ALTER TABLE t DROP CONSTRAINT small",
        )
        .await;
        s.at(0, "SELECT phantom.replay_conflict(id) FROM phantom.conflicts WHERE kind = 'rejected' AND key->>'id' = '1'").await;
        s.expect("SELECT n FROM t WHERE id = 1", &["211"]).await;

        for computing in [
            "ALTER n TYPE int8 USING n * 100",
            "ADD at timestamptz DEFAULT now()",
            "ADD s serial",
        ] {
            let error = s.fails(0, &format!("ALTER TABLE t {computing}")).await;
            assert!(error.starts_with("0A000"), "{error}");
        }
        s.everywhere(
            "ALTER TABLE t ALTER n TYPE int8 USING n::int8, ADD day date DEFAULT '2026-01-01'",
        )
        .await;
    });
}

#[test]
fn children_of_a_parent_that_nobody_has_deleted_stay_at_their_source() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TABLE users (id int PRIMARY KEY, name text);
             CREATE TABLE posts (id int PRIMARY KEY, author int8);
             CREATE TABLE links (id int PRIMARY KEY, post int REFERENCES posts ON DELETE SET NULL)",
        )
        .await;
        s.at(0, "INSERT INTO posts VALUES (9, 9)").await;
        s.everywhere("ALTER TABLE posts ADD FOREIGN KEY (author) REFERENCES users ON DELETE CASCADE NOT VALID").await;
        s.at(
            1,
            "ALTER TABLE users ADD CONSTRAINT short CHECK (length(name) < 3)",
        )
        .await;
        s.join("users, posts, links").await;
        s.at(0, "INSERT INTO users VALUES (1, 'long'); INSERT INTO posts VALUES (1, 1); INSERT INTO links VALUES (5, 1)").await;
        let conflicts = [
            r#"links|{"id": 5}|rejected|open"#,
            r#"posts|{"id": 1}|rejected|open"#,
            r#"posts|{"id": 9}|rejected|open"#,
            r#"users|{"id": 1}|rejected|open"#,
        ];
        s.expect(CONFLICTS, &conflicts).await;
        let all = "SELECT * FROM posts UNION ALL SELECT * FROM links ORDER BY 1";
        assert_eq!(s.at(0, all).await, ["1|1", "5|1", "9|9"]);
        assert_eq!(s.at(1, all).await, ["5|null"]);
        s.at(0, "DELETE FROM posts WHERE id = 9").await;
        s.at(1, "ALTER TABLE users DROP CONSTRAINT short").await;
        for table in ["users", "posts", "links"] {
            let own = format!("relation::text = '{table}' AND key->>'id' <> '9'");
            s.at(
                1,
                &format!("SELECT phantom.replay_conflict(id) FROM phantom.conflicts WHERE {own}"),
            )
            .await;
        }
        s.expect(all, &["1|1", "5|1"]).await;
    });
}

#[test]
fn values_that_a_rejection_has_left_in_a_row_remove_nothing_at_the_source() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TYPE step AS ENUM ('open'); CREATE TABLE lists (id int PRIMARY KEY);
             CREATE TABLE jobs (id int PRIMARY KEY, place int UNIQUE, list int REFERENCES lists, step step)",
        )
        .await;
        s.at(0, "INSERT INTO lists VALUES (1), (2); INSERT INTO jobs VALUES (1, 1), (2, 2), (3, 3); UPDATE jobs SET list = 1 WHERE id = 3").await;
        s.join("lists, jobs").await;
        let new_step = "ALTER TYPE step ADD VALUE 'done'";
        s.at(0, new_step).await;
        s.at(
            0,
            "UPDATE jobs SET place = -place, list = 2, step = 'done' WHERE id <> 2;
             UPDATE jobs SET place = 1 WHERE id = 2; DELETE FROM lists WHERE id = 1",
        )
        .await;
        s.expect("SELECT DISTINCT kind FROM phantom.conflicts", &["rejected"])
            .await;
        let all = "SELECT id, place, list FROM jobs ORDER BY id";
        assert_eq!(s.at(1, all).await, ["1|1|null", "2|2|null"]);
        s.at(1, new_step).await;
        for id in 1..=3 {
            s.at(1, &format!("SELECT phantom.replay_conflict(id) FROM phantom.conflicts WHERE key->>'id' = '{id}'")).await;
        }
        s.expect(all, &["1|-1|2", "2|1|null", "3|-3|2"]).await;
    });
}
