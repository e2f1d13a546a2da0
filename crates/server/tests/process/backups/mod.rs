//! Backups and restores: what comes back, as of when, and what happens when nodes die and files rot.

mod faults;
mod metrics;
mod names;
mod retention;
mod templates;

use crate::node::{DEADLINE, Node, program, state};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

/// Between two looks at a condition.
const POLL: Duration = Duration::from_millis(20);

/// What is the same in a database and in its restored copy, whatever ids its objects have.
const PORTRAIT: &[&str] = &[
    "SELECT count(*), md5(string_agg(c::text, '' ORDER BY id)) FROM customers c",
    "SELECT count(*), md5(string_agg(o::text, '' ORDER BY id)) FROM orders o",
    "SELECT tableoid::regclass::text, count(*) FROM stock.moves GROUP BY 1 ORDER BY 1",
    "SELECT id FROM customers WHERE tags @> '{t0}' ORDER BY id",
    "SELECT id FROM customers WHERE mail = 'm9@X' OR twice(id) = 8 AND mood = 'fine' ORDER BY id",
    "SELECT id FROM customers ORDER BY taste <-> '[50,1]' LIMIT 1",
    "SELECT name, mood, (whole).best FROM moods WHERE id = 3",
    "SELECT total(amount), (SELECT * FROM sums), cheer() FROM stock.moves",
    "SET ROLE ann; SELECT count(*), lo_get(4711) FROM orders; RESET ROLE",
    "SELECT indexdef FROM pg_indexes WHERE schemaname IN ('public', 'stock') ORDER BY 1",
    "SELECT conrelid::regclass::text, conname, pg_get_constraintdef(oid), obj_description(oid) FROM pg_constraint WHERE oid > 16383 ORDER BY 1, 2",
    "SELECT attrelid::regclass::text, attname, format_type(atttypid, atttypmod), (SELECT collname FROM pg_collation WHERE oid = attcollation), \
     (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum) FROM pg_attribute WHERE attrelid > 16383 ORDER BY 1, 2",
    "SELECT relname, relowner::regrole::text, relacl::text FROM pg_class WHERE oid > 16383 ORDER BY 1",
    "SELECT oid::regprocedure::text, prorettype::regtype::text FROM pg_proc WHERE proname IN ('twice', 'cheer', 'total') ORDER BY 1",
    "SELECT pg_get_viewdef('moods'), pg_get_serial_sequence('customers', 'id')",
    "SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE NOT tgisinternal",
    "SELECT policyname, roles::text, qual FROM pg_policies",
    "SELECT tablename FROM pg_publication_tables",
    "SELECT n::text, (SELECT string_agg(v::text, '' ORDER BY next) FROM noted v), pg_get_viewdef('noted') FROM notes n ORDER BY id",
    "SELECT pg_get_statisticsobjdef(oid) FROM pg_statistic_ext",
    "SELECT inhrelid::regclass::text, inhparent::regclass::text FROM pg_inherits ORDER BY 1",
    "SELECT defaclnamespace::regnamespace::text, defaclacl::text FROM pg_default_acl",
    "SELECT setconfig::text FROM pg_db_role_setting s JOIN pg_database d ON d.oid = setdatabase WHERE datname = current_database()",
];

fn node(folder: &Path, name: &str) -> Node {
    crate::cluster::start(&folder.join(name), "127.0.0.1:0", "")
}

fn url(folder: &Path) -> String {
    format!("file://{}/backups", folder.display())
}

async fn connect(node: &Node, database: &str) -> Client {
    let url = format!("postgres://phantom@{}/{database}", node.sql);
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.expect("a login");
    tokio::spawn(connection);
    client
}

/// The rows, a line each.
async fn try_ask(client: &Client, sql: &str) -> Result<String, tokio_postgres::Error> {
    let line = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => {
            let cells = (0..row.len()).map(|at| row.get(at).unwrap_or("-"));
            Some(Vec::from_iter(cells).join(" "))
        }
        _ => None,
    };
    let messages = client.simple_query(sql).await?;
    Ok(Vec::from_iter(messages.iter().filter_map(line)).join("\n"))
}

async fn ask(client: &Client, sql: &str) -> String {
    let answer = try_ask(client, sql).await;
    answer.unwrap_or_else(|error| panic!("{sql}: {error:?}"))
}

/// The SQLSTATE and the message.
async fn refusal(client: &Client, sql: &str) -> String {
    let error = try_ask(client, sql).await.expect_err(sql);
    let message = error.as_db_error().map_or("", |error| error.message());
    format!("{} {message}", state(&error))
}

/// Also while the cluster has no lease holder.
async fn until(client: &Client, sql: &str, wanted: &str) {
    let began = Instant::now();
    loop {
        let answer = try_ask(client, sql).await;
        if answer.as_ref().is_ok_and(|answer| answer == wanted) {
            return;
        }
        assert!(began.elapsed() < DEADLINE, "{sql}: {answer:?}");
        tokio::time::sleep(POLL).await;
    }
}

async fn portrait(client: &Client) -> Vec<String> {
    let mut answers = Vec::new();
    for query in PORTRAIT {
        answers.push(ask(client, query).await);
    }
    assert!(!answers.contains(&String::new()), "{answers:?}");
    answers
}

/// A moment after all commits until now, and before all later ones.
async fn moment(client: &Client) -> String {
    let passed = async |moment: &str| {
        let query = format!("SELECT clock_timestamp() > '{moment}'::timestamptz + '2 ms'");
        until(client, &query, "t").await;
    };
    passed(&ask(client, "SELECT clock_timestamp()").await).await;
    let moment = ask(client, "SELECT clock_timestamp()").await;
    passed(&moment).await;
    moment
}

/// Whether the program succeeds, and what it prints.
fn phantomdb(arguments: &[&str]) -> (bool, String) {
    let output = Command::new(program()).args(arguments).output();
    let output = output.expect("the program runs");
    let said = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&said).into(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn all_kinds_of_objects_come_back_in_another_cluster_and_beside_their_originals() {
    let folder = tempfile::tempdir().expect("a folder");
    let (first, second) = (node(folder.path(), "1"), node(folder.path(), "2"));
    let (to, admin) = (url(folder.path()), first.connect().await);
    ask(
        &admin,
        "CREATE TABLE plain (n int); INSERT INTO plain VALUES (1), (2)",
    )
    .await;
    ask(&admin, "CREATE TEMP TABLE fleeting AS SELECT 1").await;
    ask(&admin, "CREATE DATABASE shop").await;
    let shop = connect(&first, "shop").await;
    ask(&shop, include_str!("shop.sql")).await;
    let original = portrait(&shop).await;
    ask(&admin, &format!("BACKUP TO '{to}'")).await;

    // This cluster has given away the same ids, for other things.
    let other = second.connect().await;
    ask(
        &other,
        "CREATE TABLE plain (n int); INSERT INTO plain VALUES (0)",
    )
    .await;
    let restore = format!("RESTORE FROM '{to}' WITH (verify)");
    let refused = refusal(&other, &restore).await;
    assert_eq!(refused, "42P04 database \"phantom\" already exists");
    ask(&other, "DROP TABLE plain").await;
    ask(&other, &restore).await;
    ask(&other, "INSERT INTO plain VALUES (3)").await;
    assert_eq!(ask(&other, "SELECT sum(n) FROM plain").await, "6");
    let fleeting = "SELECT count(*) FROM pg_class WHERE relname = 'fleeting'";
    assert_eq!(ask(&other, fleeting).await, "0");
    let ann = "SELECT rolcanlogin, rolpassword FROM pg_authid WHERE rolname = 'ann'";
    assert_eq!(ask(&other, ann).await, ask(&admin, ann).await);

    ask(
        &admin,
        &format!("RESTORE DATABASE shop AS copy FROM '{to}'"),
    )
    .await;
    let table = format!("RESTORE TABLE customers AS before FROM '{to}' WITH (verify)");
    ask(&shop, &table).await;
    assert!(refusal(&shop, &table).await.starts_with("42P07"));
    let new = "INSERT INTO before (name) VALUES ('new') RETURNING id > 200, name, mood";
    assert_eq!(ask(&shop, new).await, "t NEW fine");
    ask(&shop, &format!("RESTORE TABLE orders AS paid FROM '{to}'")).await;
    assert!((refusal(&shop, "INSERT INTO paid (customer) VALUES (0)").await).starts_with("23503"));
    ask(
        &shop,
        &format!("RESTORE TABLE stock.moves AS m FROM '{to}'"),
    )
    .await;
    assert_eq!(ask(&shop, "SELECT count(*) FROM stock.m_late").await, "21");
    let elsewhere = format!("RESTORE TABLE shop.public.customers FROM '{to}'");
    assert!((refusal(&admin, &elsewhere).await).starts_with("42704 the table needs"));
    drop(shop);
    until(&admin, "DROP DATABASE shop", "").await;

    for copy in [
        connect(&first, "copy").await,
        connect(&second, "shop").await,
    ] {
        assert_eq!(portrait(&copy).await, original);
        let new = "INSERT INTO customers (name) VALUES ('new') RETURNING id > 200, name, mood";
        assert_eq!(ask(&copy, new).await, "t NEW fine");
        ask(&copy, "INSERT INTO stock.moves VALUES (1, 1)").await;
        assert_eq!(ask(&copy, "SELECT count(*) FROM stock.early").await, "20");
        for (wrong, state) in [
            (
                "INSERT INTO customers (name, mail) VALUES ('', 'm1@X')",
                "23505",
            ),
            ("INSERT INTO orders (paid) VALUES (-1)", "23514"),
            ("DELETE FROM customers WHERE id = 1", "23503"),
            ("DROP FUNCTION twice", "2BP01"),
            ("CREATE TABLE customers_tags ()", "42P07"),
        ] {
            assert_eq!(&refusal(&copy, wrong).await[..5], state, "{wrong}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_gives_back_the_moments_before_a_wrong_delete_and_a_wrong_drop() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let backup = format!("BACKUP DATABASE phantom TO '{to}' WITH (incremental, rate = '64MB')");
    let sum = |table: &str| format!("SELECT count(*), sum(n), sum(length(pad)) FROM {table}");
    let too_early = moment(&client).await;
    ask(
        &client,
        "CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE, pad text)",
    )
    .await;
    ask(
        &client,
        "INSERT INTO t SELECT g, g FROM generate_series(1, 100) g",
    )
    .await;
    ask(&client, &backup).await;

    let mut moments = Vec::new();
    // The versions of one row fill several pages.
    let large = "UPDATE t SET n = n + 1000, pad = repeat('x', 600000 + n) WHERE id = 1";
    for change in [
        large,
        large,
        large,
        "DELETE FROM t WHERE id > 1",
        &backup,
        "INSERT INTO t VALUES (2, 2), (3, 3)",
        "ALTER TABLE t ALTER n TYPE int8",
        "TRUNCATE t; INSERT INTO t VALUES (7, 7)",
        "DROP TABLE t",
    ] {
        moments.push((moment(&client).await, ask(&client, &sum("t")).await));
        ask(&client, change).await;
    }
    ask(&client, &backup).await;
    // A new chain leaves no gap behind the old one.
    ask(&client, "CREATE TABLE t AS SELECT 5 AS n, '' AS pad").await;
    moments.push((moment(&client).await, ask(&client, &sum("t")).await));
    ask(&client, "UPDATE t SET n = 6").await;
    ask(
        &client,
        &backup.replace("rate = '64MB'", "full_every = '1ms'"),
    )
    .await;
    let kinds = "SELECT string_agg(kind, ' ' ORDER BY begun) FROM phantom.backups";
    assert_eq!(
        ask(&client, kinds).await,
        "full incremental incremental full"
    );
    let listed = ask(&client, &format!("SHOW BACKUPS IN '{to}'")).await;
    assert_eq!(listed.matches("database phantom").count(), 4, "{listed}");

    for (number, (moment, wanted)) in moments.iter().enumerate() {
        let restore = format!("RESTORE TABLE t AS t{number} FROM '{to}' AS OF '{moment}'");
        ask(&client, &restore).await;
        let found = ask(&client, &sum(&format!("t{number}"))).await;
        assert_eq!(&found, wanted, "{number}");
    }
    assert_eq!(ask(&client, "SELECT id FROM t3 WHERE n = 3001").await, "1");
    assert_eq!(ask(&client, "SELECT id FROM t3 WHERE n = 1001").await, "");
    let before = format!("RESTORE TABLE t AS u FROM '{to}' AS OF '{too_early}'");
    assert_eq!(
        refusal(&client, &before).await,
        "22023 no backup covers this time"
    );
    let second =
        "SELECT name FROM phantom.backups WHERE kind = 'incremental' ORDER BY begun LIMIT 1";
    let second = ask(&client, second).await;
    let verified = format!("RESTORE TABLE t AS u FROM '{to}' WITH (verify, backup = '{second}')");
    ask(&client, &verified).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_start_backups_and_only_superusers_do() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let create =
        format!("CREATE BACKUP SCHEDULE often TO '{to}' WITH (cron = '* * * * * *', incremental)");
    ask(&client, &create).await;
    let made = "SELECT count(DISTINCT kind) FROM phantom.backups WHERE schedule = 'often' AND state = 'done'";
    until(&client, made, "2").await;
    let shown = "SELECT what, location, last_backup > 0 FROM phantom.backup_schedules";
    assert_eq!(ask(&client, shown).await, format!("cluster {to} t"));
    for (wrong, state) in [
        (create.as_str(), "42710"),
        ("DROP BACKUP SCHEDULE never", "42704"),
        ("CANCEL BACKUP 1", "42704"),
        ("BACKUP TO 'ftp://host/folder'", "22023"),
        ("BACKUP TO 'file://relative/folder'", "22023"),
        ("BACKUP TO 'file:///a' WITH (rate = 'fast')", "22023"),
        ("BACKUP TO 'file:///a' WITH (verify)", "42601"),
        ("BACKUP DATABASE none TO 'file:///a'", "3D000"),
        ("BACKUP TO 'file:///dev/null/a'", "58030"),
        ("BEGIN; BACKUP TO 'file:///a'", "25001"),
        (
            "ROLLBACK; DO $$ BEGIN EXECUTE 'BACKUP TO ''file:///a'''; END $$",
            "25001",
        ),
        (
            "CREATE ROLE ann; SET ROLE ann; SHOW BACKUPS IN 'file:///a'",
            "42501",
        ),
    ] {
        assert_eq!(&refusal(&client, wrong).await[..5], state, "{wrong}");
    }
    ask(&client, "DROP BACKUP SCHEDULE often").await;
    assert_eq!(ask(&client, shown).await, "");

    let secret =
        "BACKUP TO 's3://b/p?secret_access_key=hush&nonsense=1' WITH (passphrase = 'hush')";
    assert_eq!(
        refusal(&client, secret).await,
        "22023 invalid backup location \"s3://b/p\""
    );
    let queries = "SELECT query FROM pg_stat_activity WHERE query LIKE 'BACKUP%'";
    let shown = ask(&node.connect().await, queries).await;
    assert!(
        shown.starts_with("BACKUP TO") && !shown.contains("hush"),
        "{shown}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_comes_back_only_where_its_definitions_mean_what_they_did() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let setup = "CREATE TABLE allowed (id int); INSERT INTO allowed VALUES (1);
        CREATE FUNCTION twice(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 * 2';
        CREATE TABLE t (id int CHECK (t.id > 0)); CREATE INDEX ON t (twice(t.id)); INSERT INTO t VALUES (1), (2);
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (t.id IN (SELECT id FROM allowed));
        CREATE ROLE ann; GRANT SELECT ON t, allowed TO ann; CREATE TYPE mood AS ENUM ('fine')";
    ask(&client, setup).await;
    ask(&client, &format!("BACKUP TO '{to}'")).await;
    let restore = |name: &str| format!("RESTORE TABLE t AS {name} FROM '{to}'");
    let state = async |sql: &str| {
        let error = try_ask(&client, sql).await.expect_err(sql);
        crate::node::state(&error).to_owned()
    };

    ask(&client, &restore("copy")).await;
    ask(&client, "INSERT INTO copy VALUES (3); SET ROLE ann").await;
    assert_eq!(ask(&client, "SELECT count(*) FROM copy").await, "1");
    ask(&client, "RESET ROLE").await;
    assert_eq!(state(&restore("mood")).await, "42710");

    ask(&client, "ALTER TABLE allowed RENAME id TO other").await;
    assert_eq!(state(&restore("again")).await, "42804");
    ask(&client, "ALTER TABLE allowed RENAME other TO id").await;
    let thrice = "CREATE OR REPLACE FUNCTION twice(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 * 3'";
    ask(&client, thrice).await;
    assert_eq!(state(&restore("again")).await, "42804");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_does_not_come_back_where_its_indexes_have_lost_their_meaning() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let setup = "CREATE FUNCTION next(int) RETURNS int IMMUTABLE LANGUAGE sql RETURN $1 + 1;
        CREATE FUNCTION twice_next(int) RETURNS int IMMUTABLE LANGUAGE sql RETURN 2 * next($1);
        CREATE TABLE by_call (a int); CREATE INDEX ON by_call (twice_next(a));
        CREATE FUNCTION plus(int, int) RETURNS int IMMUTABLE LANGUAGE sql RETURN $1 + $2;
        CREATE FUNCTION minus(int, int) RETURNS int IMMUTABLE LANGUAGE sql RETURN $1 - $2;
        CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = plus);
        CREATE TABLE by_operator (a int); CREATE INDEX ON by_operator ((a ### 1));
        CREATE TYPE pair AS (x int, y int); CREATE TABLE by_field (p pair); CREATE INDEX ON by_field (((p).x))";
    ask(&client, setup).await;
    ask(&client, &format!("BACKUP TO '{to}'")).await;
    for (table, change) in [
        (
            "by_call",
            "CREATE OR REPLACE FUNCTION next(int) RETURNS int IMMUTABLE LANGUAGE sql RETURN $1 + 100",
        ),
        (
            "by_operator",
            "DROP OPERATOR ### (int, int); CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = minus)",
        ),
        ("by_field", "ALTER TYPE pair RENAME ATTRIBUTE x TO z"),
    ] {
        let restore = format!("RESTORE TABLE {table} FROM '{to}'");
        ask(&client, &format!("DROP TABLE {table}")).await;
        ask(&client, &restore).await;
        ask(&client, &format!("DROP TABLE {table}; {change}")).await;
        assert!(
            refusal(&client, &restore).await.starts_with("42804"),
            "{table}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_comes_back_without_its_kin_and_its_rules_says_so() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let setup = "CREATE TABLE above (a int); CREATE TABLE t () INHERITS (above); CREATE TABLE below () INHERITS (t);
        CREATE RULE keep AS ON DELETE TO t DO INSTEAD NOTHING";
    ask(&client, setup).await;
    ask(&client, &format!("BACKUP TO '{to}'")).await;
    ask(&client, &format!("RESTORE TABLE t AS u FROM '{to}'")).await;
    let note = "SELECT note FROM phantom.backups WHERE kind = 'restore'";
    let note = ask(&client, note).await;
    let named = Vec::from_iter(note.split('"').skip(1).step_by(2));
    assert_eq!(named, ["below", "above", "keep"], "{note}");
}
