//! Users' functions as conflict rules.

use super::stage::tell;

#[test]
fn a_function_decides_for_a_column_or_for_the_row() {
    tell(&[0, 0], |s| async move {
        s.everywhere(
            "CREATE TABLE bids (id int PRIMARY KEY, price int, bidder text);
             CREATE TABLE notes (id int PRIMARY KEY, body text);
             CREATE FUNCTION highest(a bids, b bids) RETURNS bids IMMUTABLE LANGUAGE plpgsql AS
               $$ BEGIN IF b.id IS NULL OR a.price > b.price THEN RETURN a; END IF; IF b.price = 13 THEN RAISE 'unlucky' USING ERRCODE = '40001'; END IF; RETURN b; END $$;
             CREATE FUNCTION joined(a text, b text) RETURNS text IMMUTABLE RETURN a || '+' || b;
             SELECT phantom.set_conflict_rule('bids', 'function', function => 'highest');
             SELECT phantom.set_conflict_rule('notes', 'function', 'body', 'joined');
             INSERT INTO bids SELECT g, 1, '-' FROM generate_series(1, 3) g",
        )
        .await;
        s.join("bids, notes").await;
        s.apart(&[
            (0, "UPDATE bids SET price = 9, bidder = 'ann'; INSERT INTO notes VALUES (1, 'a'), (2, 'same')"),
            (1, "UPDATE bids SET price = CASE id WHEN 1 THEN 5 ELSE 13 END, bidder = 'bob'; DELETE FROM bids WHERE id = 2; INSERT INTO notes VALUES (1, 'b'), (2, 'same')"),
        ])
        .await;
        s.expect(
            "SELECT * FROM bids ORDER BY id",
            &["1|9|ann", "2|9|ann", "3|13|bob"],
        )
        .await;
        s.expect("SELECT * FROM notes ORDER BY id", &["1|a+b", "2|same"])
            .await;
        let failed =
            "SELECT key FROM phantom.conflicts WHERE state = 'open' AND story LIKE '%unlucky%'";
        s.expect(failed, &[r#"{"id": 3}"#]).await;

        assert!(
            s.fails(0, "DROP FUNCTION highest")
                .await
                .starts_with("2BP01")
        );
        s.everywhere("DROP FUNCTION highest CASCADE").await;

        s.at(
            1,
            "CREATE OR REPLACE FUNCTION joined(a text, b text) RETURNS text IMMUTABLE RETURN b",
        )
        .await;
        s.pass(3000).await;
        let stopped = "SELECT state, last_error LIKE 'the conflict rule of column body %' FROM phantom.streams";
        assert_eq!(s.at(0, stopped).await, ["retrying|t", "retrying|t"]);
    });
}

#[test]
fn a_function_must_be_deterministic() {
    tell(&[0], |s| async move {
        s.at(0, "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE FUNCTION dice() RETURNS int IMMUTABLE RETURN random() * 6").await;
        let rule = "SELECT phantom.set_conflict_rule('t', 'function', 'n', 'f')";
        for body in [
            "STABLE RETURN a",
            "IMMUTABLE RETURN a + dice()",
            "IMMUTABLE RETURN extract(day FROM current_date)",
            "IMMUTABLE LANGUAGE sql AS 'SELECT max(n) FROM public.t'",
        ] {
            s.at(
                0,
                &format!("CREATE OR REPLACE FUNCTION f(a int, b int) RETURNS int {body}"),
            )
            .await;
            assert_eq!(
                s.fails(0, rule).await,
                "42P13: function f is not deterministic",
                "{body}"
            );
        }
        s.at(0, "CREATE OR REPLACE FUNCTION f(a int, b int) RETURNS int IMMUTABLE RETURN greatest(abs(a), b)").await;
        s.at(0, rule).await;
        assert_eq!(
            s.fails(
                0,
                "SELECT phantom.set_conflict_rule('t', 'function', function => 'f')"
            )
            .await,
            "42P13: function f must take two arguments of type t and return t"
        );
    });
}
