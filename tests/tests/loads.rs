//! Tables that are filled first and get their primary key afterwards, as in the restore of a dump.

use crate::gateways::{Client, World};
use node::testing::{open_alone, real_env};
use sql::response::Response;
use sql::session::SimpleQuery;
use std::ops::Bound::Unbounded;
use std::sync::Arc;
use storage::{Engine, Keyspace, SimDisk};

/// More than are looked at within a definition's own transaction, and with a last batch of a few rows.
const ROWS: i64 = 5 * 1024 + 3;

async fn begin_copy(client: &mut Client) -> SimpleQuery<'static> {
    let mut copy = client.session.simple("COPY t (name, id) FROM STDIN");
    let response = client.session.next_simple(&mut copy).await;
    assert!(matches!(response, Some(Ok(Response::CopyIn(_)))));
    copy
}

/// Outside of a block that commits it.
async fn end_copy(client: &mut Client, mut copy: SimpleQuery<'_>) {
    client.session.copy_in_done().await.unwrap();
    assert!(client.session.next_simple(&mut copy).await.is_none());
}

async fn send(client: &mut Client, ids: impl IntoIterator<Item = i64>) {
    let rows: String = ids.into_iter().map(|id| format!("n{id}\t{id}\n")).collect();
    client.session.copy_in_data(rows.into()).await.unwrap();
}

async fn copy(client: &mut Client, ids: impl IntoIterator<Item = i64>) {
    let copy = begin_copy(client).await;
    send(client, ids).await;
    end_copy(client, copy).await;
}

/// The state and the context of the error of a COPY whose lines come in pieces that are read ahead.
async fn refusal(client: &mut Client, lines: &[String]) -> (String, Option<String>) {
    let _copy = begin_copy(client).await;
    let data = bytes::Bytes::from(lines.concat());
    let session = &mut client.session;
    let sending = async {
        for piece in data.chunks(70_001) {
            session.copy_in_data(data.slice_ref(piece)).await?;
        }
        session.copy_in_done().await
    };
    let error = sending.await.expect_err("a line is wrong");
    (
        error.state.as_str().to_owned(),
        error.fields.context.clone(),
    )
}

async fn empty_table(id_type: &str) -> (World, Client, Client) {
    let world = World::new().await;
    let (mut one, other) = world.clients().await;
    let table = format!("CREATE TABLE t (name text, id {id_type}); CREATE INDEX ON t (name)");
    one.ok(&table).await;
    (world, one, other)
}

/// Adds the key, looks for rows by it and by the index, and says whether they have stayed where they were.
async fn stays_in_place(client: &mut Client) -> bool {
    let place = "SELECT ctid FROM t WHERE name = 'n7'";
    let rows = "SELECT * FROM t ORDER BY id + 0";
    let before = (client.ok(place).await, client.ok(rows).await);
    client.ok("ALTER TABLE t ADD PRIMARY KEY (id)").await;
    assert_eq!(client.ok("SELECT * FROM t ORDER BY id").await, before.1);
    let by_key = "SELECT name FROM t WHERE id = 7";
    assert_eq!(client.ok(by_key).await, ["n7"]);
    assert_eq!(client.fails("INSERT INTO t VALUES ('', 7)").await, "23505");
    assert_eq!(client.fails("INSERT INTO t VALUES ('')").await, "23502");
    client.ok(place).await == before.0
}

#[tokio::test]
async fn rows_that_were_loaded_in_the_order_of_their_key_are_not_copied() {
    for id_type in ["int", "bigint"] {
        let (world, mut one, mut other) = empty_table(id_type).await;
        copy(&mut one, (-3..).step_by(2).take(ROWS as usize)).await;
        one.ok("ALTER TABLE t ADD later int DEFAULT 4").await;
        one.ok("UPDATE t SET name = 'changed' WHERE id = 9; DELETE FROM t WHERE id = 11")
            .await;
        assert!(stays_in_place(&mut other).await);
        world.end().await;
    }
}

#[tokio::test]
async fn rows_are_copied_if_one_has_not_its_key() {
    let changes = [
        "INSERT INTO t VALUES ('late', 0)",
        "UPDATE t SET id = -1 WHERE id = 3000",
        "UPDATE t SET id = 6001 - id WHERE id IN (3000, 3001)",
        "ALTER TABLE t ALTER id TYPE bigint",
    ];
    for change in changes {
        let (world, mut one, mut other) = empty_table("int").await;
        copy(&mut one, 1..=ROWS).await;
        one.ok(change).await;
        assert!(!stays_in_place(&mut other).await, "{change}");
        world.end().await;
    }
}

/// The node that has loaded the rows does not read them again, unless they were changed.
#[tokio::test]
async fn the_node_of_the_load_notices_changes_by_its_own_transaction_and_by_other_nodes() {
    let swap = "UPDATE t SET id = 6001 - id WHERE id IN (3000, 3001)";
    let with_last = format!("{swap}; UPDATE t SET name = 'last' WHERE id = {ROWS}");
    let (world, mut one, _) = empty_table("int").await;
    copy(&mut one, 1..=ROWS).await;
    assert!(stays_in_place(&mut one).await);
    world.end().await;
    for change in [swap, &with_last] {
        for is_own in [true, false] {
            let (world, mut one, mut other) = empty_table("int").await;
            one.ok("BEGIN").await;
            copy(&mut one, 1..=ROWS).await;
            if is_own {
                one.ok(change).await;
            }
            one.ok("COMMIT").await;
            if !is_own {
                other.ok(change).await;
            }
            assert!(!stays_in_place(&mut one).await, "{change}, {is_own}");
            world.end().await;
        }
    }
}

#[tokio::test]
async fn the_node_of_the_load_analyses_the_rows_and_adds_their_key_without_reading_them() {
    let disk = Arc::new(SimDisk::new());
    let store = open_alone(disk.clone(), real_env(), node::Options::default());
    let world = World::over(store.unwrap()).await;
    let mut one = world.client(0).await;
    one.ok("CREATE TABLE t (name text, id int)").await;
    // More than a sample has.
    copy(&mut one, 1..=4 * ROWS).await;
    let pairs = (disk.snapshot()).detached_scan(Keyspace::Data, (Unbounded, Unbounded));
    // The last one: the name "n1500" is followed by its writer's id, which may begin with the byte of a "0".
    let found = (pairs.flatten()).filter(|(_, row)| row.windows(6).any(|it| it == b"n15000"));
    let (key, _) = found.last().expect("the row is stored");
    disk.set_faults(|faults| faults.bad = Some((Keyspace::Data, key)));
    one.ok("ANALYZE t").await;
    one.ok("ALTER TABLE t ADD PRIMARY KEY (id)").await;

    disk.set_faults(|faults| faults.bad = None);
    let statistics = "SELECT s.*, reltuples FROM pg_stats s, pg_class WHERE relname = 't'";
    let of_the_load = one.ok(statistics).await;
    one.ok("ANALYZE t").await;
    assert_eq!(
        (of_the_load.len(), one.ok(statistics).await),
        (2, of_the_load)
    );
    world.end().await;
}

#[tokio::test]
async fn rows_are_read_for_their_statistics_if_they_are_not_those_of_the_load() {
    let changes = [
        "DELETE FROM t WHERE id BETWEEN 100 AND 199",
        "INSERT INTO t SELECT '', -g FROM generate_series(1, 100) g",
    ];
    for (change, is_own) in changes.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let (world, mut one, mut other) = empty_table("int").await;
        one.ok("BEGIN").await;
        copy(&mut one, 1..=ROWS).await;
        if is_own {
            one.ok(change).await;
        }
        one.ok("COMMIT").await;
        if !is_own {
            other.ok(change).await;
        }
        one.ok("ANALYZE t").await;
        let estimate = "SELECT reltuples::int FROM pg_class WHERE relname = 't'";
        let count = one.ok("SELECT count(*) FROM t").await;
        assert_eq!(one.ok(estimate).await, count, "{change}, {is_own}");
        world.end().await;
    }
}

#[tokio::test]
async fn a_value_that_comes_twice_or_is_null_refuses_the_key() {
    for (value, state) in [("2999", "23505"), ("NULL", "23502")] {
        let (world, mut one, _) = empty_table("int").await;
        copy(&mut one, 1..=ROWS).await;
        one.ok(&format!("UPDATE t SET id = {value} WHERE id = 3000"))
            .await;
        assert_eq!(one.fails("ALTER TABLE t ADD PRIMARY KEY (id)").await, state);
        world.end().await;
    }
}

#[tokio::test]
async fn a_table_without_key_keeps_all_rows_in_the_order_of_their_loads() {
    let large = i64::from(i32::MAX) - 2000;
    let loads: [&[(i64, i64)]; 3] = [
        &[(1, 2048), (1, 2048), (3000, 5000)],
        &[(1, 2050), (2050, 4000)],
        &[(1, 1024), (large, large + 2000), (0, 100)],
    ];
    for runs in loads {
        let (world, mut one, _) = empty_table("int").await;
        let ids = Vec::from_iter(runs.iter().flat_map(|(first, last)| *first..=*last));
        // The second one finds rows of its own transaction, the third committed ones.
        one.ok("BEGIN").await;
        copy(&mut one, ids.clone()).await;
        copy(&mut one, ids.clone()).await;
        one.ok("COMMIT").await;
        copy(&mut one, ids.clone()).await;
        let all = Vec::from_iter(ids.repeat(3).iter().map(i64::to_string));
        for executor in ["rows", "datafusion", "datafusion"] {
            let query = format!("SET phantom.executor = '{executor}'; SELECT id FROM t");
            assert!(one.ok(&query).await == all, "{runs:?} by {executor}");
        }
        world.end().await;
    }
}

#[tokio::test]
async fn two_loads_of_the_same_values_into_an_empty_table_lose_no_row() {
    let (world, mut one, mut other) = empty_table("int").await;
    let count = "SELECT count(*) FROM t";
    let first = begin_copy(&mut one).await;
    send(&mut one, 1..=2048).await;
    copy(&mut other, 1..=2048).await;
    end_copy(&mut one, first).await;
    assert_eq!(one.ok(count).await, ["4096"]);

    // A snapshot has none of the rows that another load has committed since.
    one.ok("TRUNCATE t").await;
    one.ok("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t")
        .await;
    copy(&mut other, 1..=2048).await;
    copy(&mut one, 1..=2048).await;
    one.ok("COMMIT").await;
    assert_eq!(one.ok(count).await, ["4096"]);

    // Or it has rows that are deleted since.
    one.ok("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t")
        .await;
    other.ok("DELETE FROM t").await;
    copy(&mut one, 1..=2048).await;
    assert_eq!(one.ok(count).await, ["6144"]);
    one.ok("COMMIT").await;
    world.end().await;
}

#[tokio::test]
async fn a_snapshot_from_before_the_key_is_not_searched_by_it() {
    let (world, mut one, mut other) = empty_table("int").await;
    copy(&mut one, 1..=ROWS).await;
    one.ok("INSERT INTO t VALUES ('stray', 0)").await;
    other
        .ok("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        .await;
    one.ok("DELETE FROM t WHERE id = 0").await;
    assert!(stays_in_place(&mut one).await);
    assert_eq!(other.fails("SELECT * FROM t WHERE id = 0").await, "40001");
    other.ok("ROLLBACK").await;
    world.end().await;
}

#[tokio::test]
async fn a_cursor_does_not_take_a_row_of_the_next_load_for_its_own() {
    let (world, mut one, mut other) = empty_table("int").await;
    copy(&mut one, 1..=2048).await;
    other
        .ok("BEGIN; DECLARE c CURSOR FOR SELECT * FROM t; FETCH c")
        .await;
    one.ok("DELETE FROM t").await;
    copy(&mut one, 1..=2048).await;
    let delete = "DELETE FROM t WHERE CURRENT OF c";
    assert_eq!(other.ok(delete).await, ["DELETE 0"]);
    other.ok("COMMIT").await;
    world.end().await;
}

#[tokio::test]
async fn lines_that_are_read_ahead_fail_in_their_order() {
    let (world, mut one, _) = empty_table("int CHECK (id > 0)").await;
    let mut lines = Vec::from_iter((1..=20_000).map(|id| format!("a name\t{id}\n")));
    // Longer than several pieces.
    lines[3] = format!("{}\t4\n", "long".repeat(100_000));
    lines[19_999] = "last\tnone".to_owned();
    let place = "COPY t, line 20000, column id: \"none\"".to_owned();
    let expected = ("22P02".to_owned(), Some(place));
    assert_eq!(refusal(&mut one, &lines).await, expected);
    lines[19_990] = "refused\t0\n".to_owned();
    assert_eq!(refusal(&mut one, &lines).await.0, "23514");
    assert_eq!(one.ok("SELECT count(*) FROM t").await, ["0"]);
    copy(&mut one, 1..=30_000).await;
    let sums = one.ok("SELECT count(*), sum(id) FROM t").await;
    assert_eq!(sums, ["30000|450015000"]);
    world.end().await;
}

#[tokio::test]
async fn a_first_line_is_loaded_skipped_or_compared_as_header_says() {
    let (world, mut client, _) = empty_table("text").await;
    for (header, data, expected) in [
        ("'False'", "a,1\nb,2\n", "COPY 2"),
        ("'TRUE'", "id,name\ra,1\rb,2\r", "COPY 2"),
        ("match", "name,\"id\"\na,1\n", "COPY 1"),
        ("match", "id,name\n1,a\n", "22P04"),
        ("match", "name\na,1\n", "22P04"),
        ("no", "a,1\n", "42601"),
    ] {
        let text = format!("COPY t FROM STDIN (FORMAT csv, HEADER {header})");
        let session = &mut client.session;
        let mut copy = session.simple(&text);
        let loading = async {
            session.next_simple(&mut copy).await.expect("a statement")?;
            session.copy_in_data(data.into()).await?;
            let tag = session.copy_in_done().await?;
            assert!(session.next_simple(&mut copy).await.is_none());
            Ok::<_, types::Error>(tag)
        };
        let outcome = loading.await.unwrap_or_else(|it| it.state.as_str().into());
        assert_eq!(outcome, expected, "{text}: {data}");
    }
    world.end().await;
}

/// The tag or the state and context of the error, and then the notices.
async fn copied(client: &mut Client, options: &str, data: impl Into<bytes::Bytes>) -> Vec<String> {
    let (sql, session) = (
        format!("COPY o FROM STDIN ({options})"),
        &mut client.session,
    );
    let mut copy = session.simple(&sql);
    let done = async {
        session.next_simple(&mut copy).await.unwrap()?;
        session.copy_in_data(data.into()).await?;
        let tag = session.copy_in_done().await?;
        assert!(session.next_simple(&mut copy).await.is_none());
        Ok(tag)
    };
    let mut said = vec![done.await.unwrap_or_else(|error: types::Error| {
        format!(
            "{} {}",
            error.state.as_str(),
            error.fields.context.as_deref().unwrap_or_default()
        )
    })];
    said.extend(
        session
            .take_notices()
            .iter()
            .map(|it| it.body.message.to_string()),
    );
    said
}

#[tokio::test]
async fn unfit_rows_are_skipped_and_marked_fields_take_their_defaults() {
    let (world, mut one, _other) = empty_table("int").await;
    one.ok("CREATE DOMAIN positive int CHECK (VALUE > 0); CREATE TABLE o (id positive PRIMARY KEY, name text DEFAULT 'none')").await;
    let options = "FORMAT csv, DEFAULT 'D', ON_ERROR ignore, LOG_VERBOSITY verbose";
    assert_eq!(
        copied(&mut one, options, "x,a\n1,D\n-1,b\n2,\"D\"\n").await,
        [
            "COPY 2",
            "skipping row due to data type incompatibility at line 1 for column \"id\": \"x\"",
            "skipping row due to data type incompatibility at line 3 for column \"id\": \"-1\"",
            "2 rows were skipped due to data type incompatibility"
        ]
    );
    assert_eq!(
        one.ok("SELECT name FROM o ORDER BY id").await,
        ["none", "D"]
    );
    for (options, data, error) in [
        (
            "ON_ERROR ignore",
            "3\ta\nx\ta\n1\ta\n",
            "23505 COPY o, line 3",
        ),
        ("ON_ERROR ignore", "3\n", "22P04 COPY o, line 1"),
        (
            "ON_ERROR ignore, REJECT_LIMIT 1",
            "x\ta\ny\ta\n",
            "22P02 COPY o, line 2, column id: \"y\"",
        ),
        ("DEFAULT '\\D'", "\\D\ta\n", "22P04 COPY o, line 1"),
        ("REJECT_LIMIT 1", "", "22023 "),
    ] {
        assert_eq!(copied(&mut one, options, data).await, [error]);
    }
    world.end().await;
}

#[tokio::test]
async fn freeze_wants_a_table_that_is_new_since_the_last_savepoint() {
    let (world, mut one, _) = empty_table("int").await;
    let create = "CREATE TABLE o (id int)";
    let saved = "CREATE TABLE o (id int); SAVEPOINT s";
    for (before, options, said) in [
        (create, "FREEZE", "COPY 1"),
        (saved, "FREEZE", "55000 "),
        (saved, "FREEZE off", "COPY 1"),
        (&format!("{saved}; TRUNCATE o"), "FREEZE on", "COPY 1"),
        (&format!("{create}; COMMIT; BEGIN"), "FREEZE", "55000 "),
        ("TRUNCATE o", "FREEZE", "COPY 1"),
        ("SAVEPOINT s; TRUNCATE o; ROLLBACK TO s", "FREEZE", "55000 "),
        (
            &format!("DROP TABLE o; {create} PARTITION BY LIST (id)"),
            "FREEZE",
            "0A000 ",
        ),
    ] {
        one.ok(&format!("BEGIN; {before}")).await;
        assert_eq!(copied(&mut one, options, "1\n").await, [said], "{before}");
        one.ok("ROLLBACK").await;
    }
    assert_eq!(one.fails("COPY o TO STDOUT (FREEZE)").await, "22023");
    world.end().await;
}

#[tokio::test]
async fn a_view_takes_a_copy_by_its_trigger() {
    let (world, mut client, _) = empty_table("int").await;
    client.ok("CREATE VIEW o AS SELECT id, name FROM t").await;
    assert!(copied(&mut client, "FORMAT csv", "1,a\n").await[0].starts_with("42809"));
    let definitions = "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
            IF NEW.id IN (SELECT id FROM t) THEN RETURN NULL; END IF;
            INSERT INTO t VALUES (upper(NEW.name), NEW.id); RETURN NEW; END$$;
        CREATE TRIGGER f INSTEAD OF INSERT ON o FOR EACH ROW EXECUTE FUNCTION f()";
    client.ok(definitions).await;
    let said = copied(&mut client, "FORMAT csv", "1,a\n2,b\n1,c\n").await;
    assert_eq!(said, ["COPY 3"]);
    assert_eq!(
        client.ok("SELECT name FROM o ORDER BY id").await,
        ["A", "B"]
    );
    world.end().await;
}

#[tokio::test]
async fn after_triggers_of_a_copy_see_all_its_rows() {
    let (world, mut client, _) = empty_table("int").await;
    let definitions = "CREATE TABLE seen (n bigint);
        CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seen SELECT count(*) FROM t; RETURN NULL; END';
        CREATE TRIGGER f AFTER INSERT ON t FOR EACH ROW WHEN (NEW.id % 1000 = 1) EXECUTE FUNCTION f()";
    client.ok(definitions).await;
    copy(&mut client, 1..=2100).await;
    assert_eq!(client.ok("SELECT n FROM seen").await, ["2100"; 3]);
    world.end().await;
}

#[tokio::test]
async fn the_routines_of_a_row_run_after_the_rows_before_it() {
    let (world, mut client, _) = empty_table("int").await;
    let definitions = "ALTER TABLE t ADD drawn serial, ADD current bigint;
        CREATE TABLE parents (name text PRIMARY KEY); ALTER TABLE t ADD parent text DEFAULT 'p' REFERENCES parents;
        CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            NEW.current := currval('t_drawn_seq'); IF NEW.id = 1025 THEN INSERT INTO parents VALUES ('p'); END IF; RETURN NEW; END $$;
        CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()";
    client.ok(definitions).await;
    copy(&mut client, 1..=1025).await;
    let right = "SELECT count(*) FROM t WHERE current = drawn";
    assert_eq!(client.ok(right).await, ["1025"]);

    let definitions = "CREATE TABLE o (n int PRIMARY KEY);
        CREATE FUNCTION following() RETURNS int LANGUAGE sql AS 'SELECT coalesce(max(n), 0) + 1 FROM o';
        ALTER TABLE o ALTER n SET DEFAULT following()";
    client.ok(definitions).await;
    let said = copied(&mut client, "DEFAULT 'd'", "d\nd\n7\nd\n").await;
    assert_eq!(said, ["COPY 4"]);
    let rows = client.ok("SELECT n FROM o ORDER BY n").await;
    assert_eq!(rows, ["1", "2", "7", "8"]);
    world.end().await;
}

#[tokio::test]
async fn binary_data_that_would_be_misread_is_refused() {
    let (world, mut client, _) = empty_table("int").await;
    client.ok("CREATE TABLE o (n int)").await;
    let file = |flags: u32, length: i32| {
        let (flags, length) = (flags.to_be_bytes(), length.to_be_bytes());
        [
            &b"PGCOPY\n\xff\r\n\0"[..],
            &flags,
            &[0, 0, 0, 0, 0, 1],
            &length,
            &[0xff, 0xff],
        ]
        .concat()
    };
    let said = copied(&mut client, "FORMAT binary", file(0, -1)).await;
    assert_eq!(said, ["COPY 1"]);
    for wrong in [file(0, -1).repeat(2), file(0, -2), file(1 << 16, -1)] {
        let said = copied(&mut client, "FORMAT binary", wrong).await;
        assert!(said[0].starts_with("22P04"), "{said:?}");
    }
    world.end().await;
}

#[tokio::test]
async fn a_star_forces_all_columns_to_be_null_or_not() {
    let (world, mut one, _other) = empty_table("int").await;
    one.ok("CREATE TABLE o (a text, b text)").await;
    for (options, nulls) in [
        ("FORMAT csv", "t|f"),
        ("FORMAT csv, FORCE_NULL *", "t|t"),
        ("FORMAT csv, FORCE_NOT_NULL *", "f|f"),
        ("FORMAT csv, FORCE_NOT_NULL *, FORCE_NULL (b)", "f|t"),
    ] {
        assert_eq!(copied(&mut one, options, ",\"\"\n").await, ["COPY 1"]);
        let taken = one.ok("DELETE FROM o RETURNING a IS NULL, b IS NULL").await;
        assert_eq!(taken, [nulls], "{options}");
    }
    world.end().await;
}
