//! CREATE DATABASE … TEMPLATE, which copies as a restore does.

use super::{NoTls, ask, connect, node, portrait, refusal, state, try_ask, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_has_all_kinds_of_objects_and_outlives_its_template() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let admin = node.connect().await;
    ask(&admin, "CREATE DATABASE shop").await;
    let shop = connect(&node, "shop").await;
    ask(&shop, include_str!("shop.sql")).await;
    let original = portrait(&shop).await;
    ask(&shop, "CREATE TEMP TABLE fleeting AS SELECT 1").await;
    ask(&shop, "BEGIN; DELETE FROM stock.moves").await;
    ask(&admin, "CREATE DATABASE copy TEMPLATE shop OWNER ann").await;
    ask(&shop, "COMMIT").await;
    drop(shop);
    until(&admin, "DROP DATABASE shop", "").await;

    let copy = connect(&node, "copy").await;
    let settings = "SELECT count(*) FROM pg_db_role_setting s JOIN pg_database d ON d.oid = setdatabase WHERE datname = 'copy'";
    assert_eq!(ask(&copy, settings).await, "0");
    ask(
        &copy,
        "ALTER ROLE ann IN DATABASE copy SET work_mem = '7MB'",
    )
    .await;
    assert_eq!(portrait(&copy).await, original);
    let new = "INSERT INTO customers (name) VALUES ('new') RETURNING id, name, mood";
    assert_eq!(ask(&copy, new).await, "201 NEW fine");
    let taken = "INSERT INTO customers (name, mail) VALUES ('', 'm1@X')";
    assert!(refusal(&copy, taken).await.starts_with("23505"));
    assert!((refusal(&copy, "CREATE TABLE orders ()").await).starts_with("42P07"));
    let fleeting = "SELECT count(*) FROM pg_class WHERE relname = 'fleeting'";
    assert_eq!(ask(&copy, fleeting).await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_strings_that_end_in_a_number_are_copied_as_they_are() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let admin = node.connect().await;
    ask(&admin, "CREATE DATABASE base").await;
    let table = r#"CREATE TABLE t ("Order #20001" int CHECK ("Order #20001" > 0), note text DEFAULT 'see "ticket #20002"')"#;
    ask(&connect(&node, "base").await, table).await;
    ask(&admin, "CREATE DATABASE copy TEMPLATE base").await;
    let copy = connect(&node, "copy").await;
    let note = ask(&copy, "INSERT INTO t VALUES (1) RETURNING note").await;
    assert_eq!(note, r#"see "ticket #20002""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn who_may_copy_drop_and_enter_a_database() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let admin = node.connect().await;
    ask(&admin, "CREATE ROLE maker CREATEDB").await;
    let outcomes = [
        ("CREATE DATABASE base", ""),
        ("CREATE DATABASE a TEMPLATE absent", "3D000"),
        ("CREATE DATABASE base TEMPLATE base", "42P04"),
        (
            "CREATE TABLE t (); CREATE DATABASE a TEMPLATE base",
            "25001",
        ),
        ("SET ROLE maker", ""),
        ("CREATE DATABASE a TEMPLATE base", "42501"),
        ("ALTER DATABASE base IS_TEMPLATE true", "42501"),
        ("RESET ROLE", ""),
        (
            "ALTER DATABASE base WITH IS_TEMPLATE = on ALLOW_CONNECTIONS 0",
            "",
        ),
        ("ALTER DATABASE base IS_TEMPLATE perhaps", "42601"),
        ("ALTER DATABASE phantom ALLOW_CONNECTIONS false", "22023"),
        ("DROP DATABASE base", "42809"),
        ("SET ROLE maker", ""),
        ("CREATE DATABASE a TEMPLATE base", ""),
        ("RESET ROLE", ""),
    ];
    for (sql, expected) in outcomes {
        let error = try_ask(&admin, sql).await.err();
        assert_eq!(error.as_ref().map_or("", |it| state(it)), expected, "{sql}");
    }
    let flags = "SELECT datname, datistemplate, datallowconn FROM pg_database WHERE datname ~ '^(a|base|t.*)$' ORDER BY 1";
    let expected = "a f t\nbase t f\ntemplate0 t f\ntemplate1 t t";
    assert_eq!(ask(&admin, flags).await, expected);
    let url = format!("postgres://phantom@{}/base", node.sql);
    let refused = tokio_postgres::connect(&url, NoTls).await.err();
    assert_eq!(state(&refused.expect("no login")), "55000");

    // What template1 has, each database gets that names no other.
    let first = connect(&node, "template1").await;
    ask(&first, "GRANT CREATE ON SCHEMA public TO maker").await;
    ask(&admin, "CREATE DATABASE open").await;
    let making = "SET ROLE maker; CREATE TABLE own ()";
    ask(&connect(&node, "open").await, making).await;
    ask(&first, "CREATE TABLE given AS SELECT 1").await;
    ask(&admin, "CREATE DATABASE b").await;
    ask(&admin, "CREATE DATABASE c TEMPLATE template0").await;
    assert_eq!(ask(&connect(&node, "b").await, "TABLE given").await, "1");
    assert!((refusal(&connect(&node, "c").await, "TABLE given").await).starts_with("42P01"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_is_not_lost_because_it_was_being_rebuilt() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (admin, builder) = (node.connect().await, node.connect().await);
    let setup = "CREATE FUNCTION held(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql
            AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN n; END';
        CREATE TABLE t AS SELECT generate_series(1, 4100) AS n;
        CREATE INDEX terms ON t USING gin ((ARRAY[held(n)])) WHERE n = 1;
        SELECT pg_advisory_lock(1)";
    ask(&admin, setup).await;
    let is_valid = "SELECT indisvalid FROM pg_index WHERE indexrelid = 'terms'::regclass";
    tokio::join!(ask(&builder, "REINDEX INDEX terms"), async {
        until(&admin, is_valid, "f").await;
        ask(&admin, "CREATE DATABASE copy TEMPLATE phantom").await;
        ask(&admin, "SELECT pg_advisory_unlock(1)").await;
    });
    let copy = connect(&node, "copy").await;
    assert_eq!(ask(&copy, is_valid).await, "f");
    ask(&copy, "REINDEX INDEX terms").await;
    assert_eq!(ask(&copy, is_valid).await, "t");
}
