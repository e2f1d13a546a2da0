//! Streams: how they begin, rest and end, and what definitions do to them.

use super::stage::tell;

const ROWS: &str = "SELECT * FROM t ORDER BY 1";

#[test]
fn a_stream_copies_pauses_and_ends() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, v text)")
            .await;
        s.at(
            0,
            "INSERT INTO t SELECT g, repeat('x', 600) FROM generate_series(1, 2500) g",
        )
        .await;
        s.at(0, "SELECT phantom.replicate('1', '{t}', 'push', 'out')")
            .await;
        s.expect("SELECT count(*) FROM t", &["2500"]).await;
        s.pass(2000).await;
        let shown =
            "SELECT name, direction, peer, tables, state, lag_seconds, rows FROM phantom.streams";
        assert_eq!(
            s.at(0, shown).await,
            ["out|push|cluster 1|{public.t}|streaming|0|2500"]
        );
        assert_eq!(
            s.at(1, shown).await,
            ["out|incoming|null|null|run by the peer|null|null"]
        );

        s.at(0, "SELECT phantom.pause_stream('out')").await;
        s.at(0, "DELETE FROM t WHERE id > 1; UPDATE t SET v = 'y'")
            .await;
        s.pass(5000).await;
        assert_eq!(s.at(1, "SELECT count(*) FROM t").await, ["2500"]);
        assert_eq!(
            s.at(0, "SELECT state, lag_seconds > 5 FROM phantom.streams")
                .await,
            ["paused|t"]
        );
        s.at(0, "SELECT phantom.resume_stream('out')").await;
        s.expect(ROWS, &["1|y"]).await;

        s.at(1, "INSERT INTO t VALUES (2, 'stays here')").await;
        assert_eq!(
            s.fails(1, "SELECT phantom.pause_stream('out')").await,
            "42809: stream \"out\" is run by another cluster"
        );
        s.everywhere("SELECT phantom.drop_stream('out')").await;
        s.at(0, "UPDATE t SET v = 'z'").await;
        s.expect("SELECT name FROM phantom.streams", &[]).await;
        assert_eq!(s.at(0, ROWS).await, ["1|z"]);
        assert_eq!(s.at(1, ROWS).await, ["1|y", "2|stays here"]);
    });
}

#[test]
fn definitions_change_on_one_side() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, n int, old text)")
            .await;
        s.join("t").await;
        s.at(0, "ALTER TABLE t ADD added text DEFAULT 'none', DROP old, ALTER id TYPE bigint, ALTER n TYPE bigint; ALTER TABLE t RENAME n TO amount").await;
        s.at(1, "INSERT INTO t VALUES (1, 1, 'old')").await;
        s.at(0, "INSERT INTO t VALUES (2, 2, 'new'), (3, 1e10, 'wide')")
            .await;
        s.pass(2000).await;
        s.at(1, "UPDATE t SET n = n + 10").await;
        s.pass(2000).await;
        assert_eq!(
            s.at(0, ROWS).await,
            ["1|11|none", "2|12|new", "3|10000000000|wide"]
        );
        assert_eq!(s.at(1, ROWS).await, ["1|11|old", "2|12|null"]);
        s.expect(
            "SELECT key, kind FROM phantom.conflicts",
            &[r#"{"id": 3}|rejected"#],
        )
        .await;

        s.at(1, "ALTER TABLE t ADD added text DEFAULT 'none', DROP old")
            .await;
        s.at(1, "ALTER TABLE t ALTER n TYPE bigint").await;
        s.pass(2000).await;
        s.expect(ROWS, &["1|11|none", "2|12|new", "3|10000000000|wide"])
            .await;
        s.at(1, "ALTER TABLE t RENAME TO u; UPDATE u SET n = 0")
            .await;
        s.pass(2000).await;
        assert_eq!(s.at(0, "SELECT sum(amount) FROM t").await, ["0"]);
    });
}

#[test]
fn values_of_all_kinds_arrive_as_they_are() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE pair AS (a int, b text);
             CREATE TABLE t (m mood, c char(4), n numeric, f float8, b bytea, at timestamptz, i interval, j json, p pair, r int4range, a float4[],
                             PRIMARY KEY (m, c, n)) WITH (sharding = 'hash', shards = 2)",
        )
        .await;
        s.join("t").await;
        s.at(0, r#"SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'German'; SET extra_float_digits = -3;
                   INSERT INTO t VALUES ('glad', 'a', 1.0, 0.1::float8 + 0.2, '\x00ff', '2001-02-03 04:05:06.789Z', '-1 day 2 s', '{ "a":1 }', '(1,"x,")', '[1,5)', '{{NaN},{-0}}');
                   RESET TimeZone; RESET DateStyle; RESET extra_float_digits"#).await;
        let row = s.at(0, ROWS).await;
        s.expect(ROWS, &[&row[0]]).await;
        s.at(1, "UPDATE t SET n = 1.00").await;
        s.expect("SELECT n FROM t", &["1.00"]).await;
    });
}

#[test]
fn rules_must_agree() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, n int)")
            .await;
        let delta = "SELECT phantom.set_conflict_rule('t', 'delta', 'n')";
        s.at(1, delta).await;
        assert_eq!(
            s.fails(0, "SELECT phantom.replicate('1', '{t}')").await,
            "55000: the conflict rule of column n of table public.t is \"delta\" where the changes come from, and \"that of the table\" where they go"
        );
        s.at(0, delta).await;
        s.join("t").await;
        s.at(
            0,
            "SELECT phantom.set_conflict_rule('t', 'keep both'); INSERT INTO t VALUES (1, 1)",
        )
        .await;
        s.pass(3000).await;
        assert_eq!(
            s.at(0, "SELECT DISTINCT state FROM phantom.streams").await,
            ["retrying"]
        );
        assert_eq!(s.at(1, ROWS).await, [""; 0]);
        s.at(1, "SELECT phantom.set_conflict_rule('t', 'keep both')")
            .await;
        s.pass(2000).await;
        s.expect(ROWS, &["1|1"]).await;
        s.expect(
            "SELECT * FROM phantom.conflict_rules",
            &["t|null|keep both|public.t|7 days", "t|n|delta|n|null"],
        )
        .await;
    });
}

#[test]
fn a_client_that_holds_a_row_delays_the_stream_and_is_no_victim() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0); SELECT phantom.set_conflict_rule('t', 'delta', 'n')").await;
        s.join("t").await;
        s.at(0, "BEGIN; UPDATE t SET n = n + 1 WHERE id = 2").await;
        s.at(1, "UPDATE t SET n = n + 10").await;
        s.pass(3000).await;
        assert_eq!(
            s.at(0, "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n")
                .await,
            ["1"]
        );
        s.at(0, "COMMIT").await;
        s.expect(ROWS, &["1|11", "2|11"]).await;
    });
}

#[test]
fn tombstones_end_and_a_stream_that_has_missed_them_says_so() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, v text)")
            .await;
        s.at(
            0,
            "SELECT phantom.replicate('1', '{t}', 'both', 'far', retention => '1 min')",
        )
        .await;
        s.apart(&[
            (0, "INSERT INTO t VALUES (1, 'a'), (2, 'a')"),
            (1, "INSERT INTO t VALUES (1, 'b')"),
        ])
        .await;
        s.expect("SELECT count(*) FROM phantom.conflicts", &["1"])
            .await;
        s.cut();
        s.at(0, "DELETE FROM t WHERE id = 2").await;
        s.pass(100_000).await;
        s.heal().await;
        s.expect("SELECT count(*) FROM phantom.conflicts", &["0"])
            .await;
        let stopped =
            "SELECT state, last_error LIKE '%older than the tombstones%' FROM phantom.streams";
        assert_eq!(s.at(0, stopped).await, ["retrying|t", "retrying|t"]);
        s.at(0, "SELECT phantom.resume_stream('far', copy => true)")
            .await;
        s.expect(ROWS, &["1|b", "2|a"]).await;
    });
}

#[test]
fn a_long_cut_heals_by_a_scan() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, '-'), (2, '-'), (3, '-')").await;
        s.join("t").await;
        s.cut();
        s.at(0, "DELETE FROM t WHERE id = 1").await;
        s.at(1, "UPDATE t SET v = 'new' WHERE id = 2").await;
        s.pass(70_000).await;
        s.heal().await;
        s.expect(ROWS, &["2|new", "3|-"]).await;
    });
}

#[test]
fn what_cannot_be_is_refused() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, v text); CREATE TABLE heap (n int); CREATE ROLE guest").await;
        s.at(
            0,
            "CREATE TABLE here (id int PRIMARY KEY); CREATE TABLE other (id text PRIMARY KEY)",
        )
        .await;
        s.at(1, "CREATE TABLE other (id int PRIMARY KEY)").await;
        s.join("t").await;
        s.apart(&[
            (0, "INSERT INTO t VALUES (1, 'a')"),
            (1, "INSERT INTO t VALUES (1, 'b')"),
        ])
        .await;
        for (sql, state) in [
            ("SELECT phantom.replicate('1', '{heap}')", "0A000"),
            ("SELECT phantom.replicate('1', '{here}')", "42P01"),
            ("SELECT phantom.replicate('1', '{other}')", "55000"),
            ("SELECT phantom.replicate('0', '{t}')", "55000"),
            ("SELECT phantom.replicate('1', '{}')", "22023"),
            ("SELECT phantom.replicate('1', '{t}', 'up')", "22023"),
            (
                "SELECT phantom.replicate('1', '{t}', name => 'far')",
                "42710",
            ),
            ("SELECT phantom.replicate(NULL, '{t}')", "22004"),
            ("SELECT phantom.drop_stream('near')", "42704"),
            ("SELECT phantom.set_conflict_rule('t', 'luck')", "22023"),
            ("SELECT phantom.set_conflict_rule('t', 'delta')", "22023"),
            (
                "SELECT phantom.set_conflict_rule('t', 'delta', 'v')",
                "42804",
            ),
            (
                "SELECT phantom.set_conflict_rule('t', 'delta', 'id')",
                "22023",
            ),
            ("SELECT phantom.replay_conflict(gen_random_uuid())", "42704"),
            ("SELECT phantom.stream_exchange('\\x01')", "08P01"),
            ("TRUNCATE t", "0A000"),
            ("ALTER TABLE t DROP CONSTRAINT t_pkey", "0A000"),
            ("ALTER TABLE t ALTER id TYPE text", "0A000"),
            (
                "SET ROLE guest; SELECT phantom.pause_stream('far')",
                "42501",
            ),
            (
                "SET ROLE guest; SELECT phantom.stream_exchange('')",
                "42501",
            ),
            (
                "SET ROLE guest; SELECT phantom.stop_replicating('t')",
                "42501",
            ),
            ("SET ROLE guest; SELECT * FROM phantom.streams", "42501"),
        ] {
            let error = s.fails(0, sql).await;
            assert!(error.starts_with(state), "{sql}: {error}");
        }
        assert_eq!(
            s.at(1, "SET ROLE guest; SELECT count(*) FROM phantom.conflicts")
                .await,
            ["0"]
        );
        assert_eq!(
            s.at(0, "SELECT phantom.stop_replicating('t'); TRUNCATE t")
                .await,
            ["TRUNCATE TABLE"]
        );
    });
}

#[test]
fn a_new_cluster_must_know_a_renamed_column_by_its_first_name() {
    tell(&[0, 0], |s| async move {
        s.at(1, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 7); SELECT phantom.set_conflict_rule('t', NULL)").await;
        s.at(1, "ALTER TABLE t RENAME v TO w").await;
        s.at(0, "CREATE TABLE t (id int PRIMARY KEY, w int)").await;
        let error = s.fails(0, "SELECT phantom.replicate('1', '{t}')").await;
        assert!(
            error.starts_with("55000: column w of table public.t was replicated as v"),
            "{error}"
        );
        s.at(0, "ALTER TABLE t RENAME w TO v").await;
        s.join("t").await;
        s.at(0, "ALTER TABLE t RENAME v TO w").await;
        s.expect("SELECT w FROM t", &["7"]).await;
    });
}

#[test]
fn what_states_remember_does_not_undo_a_definition() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE t (id int PRIMARY KEY, n numeric, w int, m mood)").await;
        s.at(1, "ALTER TABLE t ALTER n TYPE numeric(5, 1)").await;
        s.join("t").await;
        s.at(0, "INSERT INTO t VALUES (1, 1.2345, 5)").await;
        s.expect("SELECT w FROM t", &["5"]).await;
        s.at(1, "UPDATE t SET m = 'ok'").await;
        s.expect("SELECT m FROM t", &["ok"]).await;
        s.everywhere("ALTER TABLE t DROP w, ALTER n TYPE numeric")
            .await;
        s.everywhere("ALTER TABLE t ADD w int DEFAULT 7").await;
        s.pass(2000).await;
        s.expect("SELECT n, w FROM t", &["1.2345|7"]).await;
        let error = s
            .fails(0, "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'")
            .await;
        assert!(error.starts_with("0A000"), "{error}");
    });
}

#[test]
fn definitions_after_which_states_would_mean_other_rows_are_refused() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE pair (a int, b int); CREATE TABLE t (k text, n numeric(5, 2), ts timestamp(3), p pair, b bool, at timestamp, x numeric, PRIMARY KEY (k, n, ts))").await;
        s.join("t").await;
        for change in [
            "t ALTER k TYPE text COLLATE \"en-x-icu\"",
            "t ALTER n TYPE numeric(5, 1)",
            "t ALTER ts TYPE timestamp(0)",
            "t ALTER b TYPE text",
            "t ALTER at TYPE timestamptz",
            "t ALTER x TYPE int",
            "pair DROP a",
            "pair ADD c int",
        ] {
            let error = s.fails(0, &format!("ALTER TABLE {change}")).await;
            assert!(error.starts_with("0A000"), "{change}: {error}");
        }
        s.everywhere("ALTER TABLE t ALTER k TYPE varchar(9), ALTER n TYPE numeric(9, 2), ALTER ts TYPE timestamp(6)").await;
    });
}

#[test]
fn rows_on_their_way_get_the_value_that_a_column_was_added_with() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
            .await;
        s.join("t").await;
        s.cut();
        s.at(0, "INSERT INTO t VALUES (2)").await;
        s.everywhere("ALTER TABLE t ADD v int NOT NULL DEFAULT 5, ADD w int DEFAULT 6")
            .await;
        s.everywhere("ALTER TABLE t ALTER v DROP DEFAULT, ALTER w SET DEFAULT 7")
            .await;
        s.heal().await;
        s.expect("SELECT v, w FROM t", &["5|6", "5|6"]).await;
    });
}

#[test]
fn a_write_keeps_the_value_of_a_column_that_was_just_added() {
    tell(&[0, 0], |s| async move {
        s.everywhere("CREATE TABLE t (id int PRIMARY KEY, v int)")
            .await;
        s.join("t").await;
        s.at(
            0,
            "ALTER TABLE t ADD w int; INSERT INTO t VALUES (1, 1, 10)",
        )
        .await;
        s.pass(2000).await;
        s.at(1, "ALTER TABLE t ADD w int; UPDATE t SET v = 5").await;
        s.pass(2000).await;
        s.expect("SELECT v, w FROM t", &["5|10"]).await;
    });
}
