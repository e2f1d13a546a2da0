//! Which statements wait for which locks, and what comes of them.

use crate::stage::Stage;
use std::fmt::Write;

const TABLES: &str = "CREATE TABLE par (id int PRIMARY KEY, u int UNIQUE, a int); \
     CREATE TABLE kid (id int PRIMARY KEY, par int REFERENCES par, pu int REFERENCES par (u))";

/// What one session does in a transaction to row 1, or to row 2, which is not there before.
const HELD: [(&str, u32, &str); 15] = [
    (
        "key share",
        1,
        "SELECT * FROM par WHERE id = 1 FOR KEY SHARE",
    ),
    ("share", 1, "SELECT * FROM par WHERE id = 1 FOR SHARE"),
    (
        "no key update",
        1,
        "SELECT * FROM par WHERE id = 1 FOR NO KEY UPDATE",
    ),
    ("for update", 1, "SELECT * FROM par WHERE id = 1 FOR UPDATE"),
    ("insert child", 1, "INSERT INTO kid VALUES (7, 1, 1)"),
    ("update", 1, "UPDATE par SET a = 5 WHERE id = 1"),
    (
        "update all",
        1,
        "UPDATE par SET id = 1, u = 1, a = 5 WHERE id = 1",
    ),
    ("update id", 1, "UPDATE par SET id = 9 WHERE id = 1"),
    ("update u", 1, "UPDATE par SET u = 9 WHERE id = 1"),
    ("delete", 1, "DELETE FROM par WHERE id = 1"),
    (
        "replace",
        1,
        "DELETE FROM par WHERE id = 1; INSERT INTO par VALUES (1, 1, 7)",
    ),
    ("insert", 2, "INSERT INTO par VALUES (2, 2, 0)"),
    ("lock none", 2, "SELECT * FROM par WHERE id = 2 FOR UPDATE"),
    ("update none", 2, "UPDATE par SET a = 3 WHERE id = 2"),
    (
        "not this",
        1,
        "UPDATE par SET a = 3 WHERE id = 1 AND a = 77",
    ),
];

/// What another session does to the same row meanwhile.
const WANTED: [(&str, &str); 16] = [
    ("ins id", "INSERT INTO par VALUES (#, 50, 0)"),
    ("ins u", "INSERT INTO par VALUES (50, #, 0)"),
    (
        "noth id",
        "INSERT INTO par VALUES (#, 50, 0) ON CONFLICT DO NOTHING",
    ),
    (
        "noth u",
        "INSERT INTO par VALUES (50, #, 0) ON CONFLICT (u) DO NOTHING",
    ),
    (
        "ups id",
        "INSERT INTO par VALUES (#, 50, 0) ON CONFLICT (id) DO UPDATE SET a = 1",
    ),
    (
        "ups u",
        "INSERT INTO par VALUES (50, #, 0) ON CONFLICT (u) DO UPDATE SET a = 1",
    ),
    ("kid id", "INSERT INTO kid VALUES (1, #, NULL)"),
    ("kid u", "INSERT INTO kid VALUES (1, NULL, #)"),
    ("upd", "UPDATE par SET a = 10 WHERE id = #"),
    ("del", "DELETE FROM par WHERE id = #"),
    ("share", "SELECT a FROM par WHERE id = # FOR SHARE"),
    ("upd u", "UPDATE par SET a = 10 WHERE u = #"),
    ("share u", "SELECT a FROM par WHERE u = # FOR SHARE"),
    ("key sh", "SELECT a FROM par WHERE id = # FOR KEY SHARE"),
    ("mv id", "UPDATE par SET id = # WHERE id = 3"),
    ("mv u", "UPDATE par SET u = # WHERE id = 3"),
];

/// Differs from PostgreSQL's only where this one waits and knows its answer all the same (an INSERT beside a change of the
/// row that leaves the key), and in `replace`, where this one's new row is the old one's successor.
///
/// `~`: it waits. Then the number of rows, or that the key is there already (`d`) or is not there to be referred to (`r`),
/// if the first session commits, and behind the stroke if it rolls back.
const EXPECTED: &str = "
              ins id  ins u   noth id noth u  ups id  ups u   kid id  kid u   upd     del     share   upd u   share u key sh  mv id   mv u
key share     d       d       0       0       1       1       1       1       1       ~1      1       1       1       1       d       d
share         d       d       0       0       ~1      ~1      1       1       ~1      ~1      1       ~1      1       1       d       d
no key update d       d       0       0       ~1      ~1      1       1       ~1      ~1      ~1      ~1      ~1      1       d       d
for update    d       d       0       0       ~1      ~1      ~1      ~1      ~1      ~1      ~1      ~1      ~1      ~1      d       d
insert child  d       d       0       0       1       1       1       1       1       ~r/1    1       1       1       1       d       d
update        d       d       0       0       ~1      ~1      1       1       ~1      ~1      ~1      ~1      ~1      1       d       d
update all    d       d       0       0       ~1      ~1      1       1       ~1      ~1      ~1      ~1      ~1      1       d       d
update id     ~1/d    ~d      ~1/0    ~0      ~1      ~1      ~r/1    ~1      ~0/1    ~0/1    ~0/1    ~1      ~1      ~0/1    ~1/d    ~d
update u      d       ~1/d    0       ~1/0    ~1      ~1      ~1      ~r/1    ~1      ~1      ~1      ~0/1    ~0/1    ~1      d       ~1/d
delete        ~1/d    ~1/d    ~1/0    ~1/0    ~1      ~1      ~r/1    ~r/1    ~0/1    ~0/1    ~0/1    ~0/1    ~0/1    ~0/1    ~1/d    ~1/d
replace       ~d      ~d      ~0      ~0      ~1      ~1      ~1      ~1      ~1      ~1      ~1      ~1      ~1      ~1      ~d      ~d
insert        ~d/1    ~d/1    ~0/1    ~0/1    ~1      ~1      r       r       0       0       0       0       0       0       ~d/1    ~d/1
lock none     1       1       1       1       1       1       r       r       0       0       0       0       0       0       1       1
update none   1       1       1       1       1       1       r       r       0       0       0       0       0       0       1       1
not this      d       d       0       0       1       1       1       1       1       1       1       1       1       1       d       d
";

#[test]
fn statements_wait_for_what_may_change_their_outcome() {
    let mut stage = Stage::new(1, 3);
    stage.ok(0, TABLES);
    let mut table = String::from("\n             ");
    for (name, _) in WANTED {
        write!(table, " {name:7}").expect("text");
    }
    for (name, row, first) in HELD {
        write!(table, "\n{name:13}").expect("text");
        for (_, second) in WANTED {
            let second = second.replace('#', &row.to_string());
            let cells = ["COMMIT", "ROLLBACK"].map(|end| play(&mut stage, first, &second, end));
            let [committed, rolled_back] = &cells;
            let cell = match committed == rolled_back {
                true => committed.clone(),
                false => format!("{committed}/{}", rolled_back.trim_start_matches('~')),
            };
            write!(table, " {cell:7}").expect("text");
        }
    }
    let lines = table.lines().map(str::trim_end);
    let table = lines.collect::<Vec<_>>().join("\n") + "\n";
    assert!(table == EXPECTED, "{table}");
}

#[test]
fn a_parent_waits_only_for_its_own_children_also_without_their_index() {
    let mut stage = Stage::new(1, 3);
    stage.ok(0, TABLES);
    stage.ok(0, "INSERT INTO par VALUES (1, 1, 0), (3, 3, 0)");
    stage.ok(0, "INSERT INTO kid VALUES (1, 1), (2, 3)");
    stage.ok(1, "BEGIN; DELETE FROM kid WHERE id = 1");
    let refused = stage.act(2, "DELETE FROM par WHERE id = 3");
    let error = refused.expect("no wait").expect_err("it has a child");
    assert_eq!(error.state.as_str(), "23503");
    assert!(stage.act(2, "DELETE FROM par WHERE id = 1").is_none());
    stage.ok(1, "COMMIT");
    assert_eq!(stage.wait(2).expect("its child has gone"), ["DELETE 1"]);
}

#[test]
fn a_cursor_that_locks_rows_has_the_lock_of_their_table_and_leaves_none_behind() {
    let mut stage = Stage::new(1, 2);
    stage.ok(
        0,
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)",
    );
    let stable = |name: &str, body: &str| {
        format!(
            "CREATE FUNCTION {name}(c refcursor) RETURNS int STABLE LANGUAGE plpgsql \
             AS $$DECLARE n int; BEGIN {body} INTO n; RETURN n; END$$"
        )
    };
    stage.ok(0, &stable("fetches", "FETCH c"));
    stage.ok(
        0,
        &stable("opens", "OPEN c FOR SELECT id FROM t FOR UPDATE; FETCH c"),
    );
    stage.ok(
        0,
        &stable(
            "nests",
            "SELECT * FROM (SELECT id FROM t FOR UPDATE) locked",
        ),
    );
    let declare = "DECLARE c CURSOR FOR SELECT * FROM t FOR UPDATE";
    let join = "DECLARE c CURSOR FOR SELECT id FROM t JOIN t u USING (id) FOR UPDATE";
    for (sql, state) in [
        ("SELECT opens('c')", "0A000"),
        ("SELECT nests('c')", "0A000"),
        (&format!("{declare}; SELECT fetches('c')"), "0A000"),
        (&format!("{join}; SELECT fetches('c')"), "0A000"),
        (&format!("SET TRANSACTION READ ONLY; {declare}"), "25006"),
        (&format!("SET TRANSACTION READ ONLY; {join}"), "25006"),
    ] {
        let error = stage.act(0, sql).expect("no wait").expect_err(sql);
        assert_eq!(error.state.as_str(), state, "{sql}");
        assert_eq!(stage.lock_counts(), (0, 0), "{sql}");
    }

    let locks =
        "CREATE FUNCTION locks() RETURNS int LANGUAGE plpgsql AS 'BEGIN LOCK t; RETURN 1; END'";
    stage.ok(0, locks);
    stage.ok(0, &stable("calls", "SELECT locks()"));
    stage.ok(0, "BEGIN READ ONLY; SELECT calls('c'); COMMIT");
    assert_eq!(stage.lock_counts(), (0, 0));

    stage.ok(1, "BEGIN; ALTER TABLE t ADD v int DEFAULT 7");
    stage.ok(0, "BEGIN");
    assert!(stage.act(0, declare).is_none());
    stage.ok(1, "COMMIT");
    stage.wait(0).expect("declared");
    assert!(stage.act(1, "TRUNCATE t").is_none());
    assert_eq!(stage.ok(0, "FETCH c"), ["1|7"]);
    stage.ok(0, "COMMIT");
    stage.wait(1).expect("truncated");
}

#[test]
fn a_serializable_cursor_has_a_current_row_and_what_it_reads_counts() {
    for executor in ["auto", "datafusion"] {
        let mut stage = Stage::new(1, 2);
        stage.ok(
            0,
            "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0), (2, 0)",
        );
        for (who, steps) in [(0, "MOVE c; MOVE c; MOVE PRIOR c"), (1, "MOVE 2 c")] {
            stage.ok(who, &format!("SET phantom.executor = '{executor}'"));
            stage.ok(who, "BEGIN ISOLATION LEVEL SERIALIZABLE");
            stage.ok(who, "DECLARE c CURSOR FOR SELECT * FROM t");
            stage.ok(who, steps);
            let updated = stage.ok(who, "UPDATE t SET v = 1 WHERE CURRENT OF c");
            assert_eq!(updated, ["UPDATE 1"]);
        }
        stage.ok(0, "COMMIT");
        let skewed = stage.act(1, "COMMIT").expect("no wait");
        assert_eq!(skewed.expect_err(executor).state.as_str(), "40001");
    }
}

fn play(stage: &mut Stage, first: &str, second: &str, end: &str) -> String {
    stage.ok(0, "DELETE FROM kid; DELETE FROM par");
    stage.ok(0, "INSERT INTO par VALUES (1, 1, 0), (3, 3, 0)");
    stage.ok(1, "BEGIN");
    stage.ok(1, first);
    let answer = stage.act(2, second);
    let waits = if answer.is_none() { "~" } else { "" };
    stage.ok(1, end);
    let answer = answer.or_else(|| stage.answer(2));
    let outcome = match answer.expect("nobody holds anything") {
        Err(error) if error.state.as_str() == "23505" => "d".to_owned(),
        Err(error) if error.state.as_str() == "23503" => "r".to_owned(),
        Err(error) => panic!("{first}; {second}: {error}"),
        Ok(rows) if second.starts_with("SELECT") => rows.len().to_string(),
        Ok(tag) => tag[0].rsplit(' ').next().unwrap_or_default().to_owned(),
    };
    assert_eq!(stage.lock_counts(), (0, 0), "{first}; {second}");
    format!("{waits}{outcome}")
}
