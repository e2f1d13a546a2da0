//! A node that subscribes to the publications of another.

use crate::cluster::{number, until};
use crate::node::{Node, free_address, start_on, state};
use tempfile::TempDir;
use tokio_postgres::Client;

const STREAMING: &str = "SELECT count(*) FROM phantom.subscriptions WHERE state = 'streaming'";

/// A node that keeps its address, with a client.
struct Server {
    node: Option<Node>,
    client: Client,
    address: String,
    folder: TempDir,
}

impl Server {
    async fn with(definitions: &str) -> Server {
        let (folder, address) = (tempfile::tempdir().expect("a folder"), free_address());
        let server = Server::start(folder, address).await;
        server.run(definitions).await;
        server
    }

    async fn start(folder: TempDir, address: String) -> Server {
        let node = Node::run(start_on(folder.path(), &address), folder.path()).expect("a node");
        Server {
            client: node.connect().await,
            node: Some(node),
            address,
            folder,
        }
    }

    async fn killed_and_restarted(mut self) -> Server {
        drop(self.node.take());
        Server::start(self.folder, self.address).await
    }

    async fn run(&self, sql: &str) {
        self.client.batch_execute(sql).await.expect(sql);
    }

    async fn refuses(&self, sql: &str, wanted: &str) {
        let error = self.client.batch_execute(sql).await.expect_err(sql);
        assert_eq!(state(&error), wanted, "{sql}");
    }

    async fn text(&self, query: &str) -> String {
        self.client.query_one(query, &[]).await.expect(query).get(0)
    }

    async fn rows(&self, of: &str) -> String {
        self.text(&format!(
            "SELECT ARRAY(SELECT r::text FROM {of} r ORDER BY 1)::text"
        ))
        .await
    }

    /// The statement that subscribes to this one.
    fn subscription(&self) -> String {
        let url = format!("postgres://phantom:secret@{}/phantom", self.address);
        format!("CREATE SUBSCRIPTION s CONNECTION '{url}' PUBLICATION p")
    }

    async fn catches_up_with(&self, publisher: &Server) {
        let now = publisher.text("SELECT pg_current_wal_lsn()::text").await;
        until(
            &self.client,
            &format!("{STREAMING} AND position >= '{now}'"),
            1,
        )
        .await;
    }

    /// Waits for an error, and gives the position that it names last.
    async fn fails_with(&self, part: &str) -> String {
        let failed = format!("FROM phantom.subscriptions WHERE last_error LIKE '%{part}%'");
        until(&self.client, &format!("SELECT count(*) {failed}"), 1).await;
        self.text(&format!(
            r"SELECT substring(last_error FROM '(\w+/\w+)\W*$') {failed}"
        ))
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_change_arrives_once_beside_copies_and_kills() {
    const TABLES: &str = "
        CREATE TABLE accounts (id int PRIMARY KEY, number int GENERATED ALWAYS AS IDENTITY, n int, twice int GENERATED ALWAYS AS (2 * n) STORED);
        CREATE TABLE log (account int REFERENCES accounts, note json, amount numeric);
        CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10);
        CREATE TABLE high PARTITION OF parts DEFAULT;
        CREATE RULE logged AS ON UPDATE TO accounts DO ALSO INSERT INTO log VALUES (new.id, '{}')";
    const WRITE: &str = "UPDATE accounts SET n = n + 1";
    let (mut old, mut new) = tokio::join!(Server::with(TABLES), Server::with(TABLES));
    old.run("CREATE PUBLICATION p FOR TABLE accounts, log, parts WHERE (id > 1) WITH (publish_via_partition_root)").await;
    old.run("INSERT INTO accounts (id, n) SELECT g, 0 FROM generate_series(1, 7) g; INSERT INTO parts VALUES (1), (2), (11)").await;
    // This is in the slot and in the copy.
    new.run(&format!("{} WITH (enabled = false)", old.subscription()))
        .await;
    old.run(WRITE).await;
    new.run("ALTER SUBSCRIPTION s ENABLE").await;
    new.catches_up_with(&old).await;

    old.run(WRITE).await;
    new = new.killed_and_restarted().await;
    old.run("INSERT INTO log VALUES (NULL, NULL, 1.0), (NULL, NULL, 1.00), (NULL, NULL, 1.00)")
        .await;
    old.run(
        "DELETE FROM log WHERE ctid = (SELECT ctid FROM log WHERE amount::text = '1.00' LIMIT 1)",
    )
    .await;
    old.run("UPDATE log SET note = '[]' WHERE account = 3; UPDATE parts SET id = 12 WHERE id = 2")
        .await;
    old = old.killed_and_restarted().await;
    old.run(WRITE).await;
    new.catches_up_with(&old).await;
    for table in ["accounts", "log"] {
        assert_eq!(new.rows(table).await, old.rows(table).await);
    }
    assert_eq!(new.rows("parts").await, "{(11),(12)}");

    old.run("TRUNCATE accounts, log").await;
    until(&new.client, "SELECT count(*) FROM log", 0).await;
    let next = "SELECT nextval('accounts_number_seq')";
    let last = number(&old.client, next).await;
    for later in 1..=2 {
        new.run("ALTER SUBSCRIPTION s REFRESH SEQUENCES").await;
        assert_eq!(number(&new.client, next).await, last + later);
    }
    new.run("DROP SUBSCRIPTION s").await;
    assert_eq!(old.rows("pg_replication_slots").await, "{}");
    until(
        &new.client,
        "SELECT count(*) FROM phantom.jobs WHERE command = 'SUBSCRIPTION s' AND ended IS NULL",
        0,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_stops_at_its_transaction_and_no_change_is_lost_silently() {
    let (old, new) = tokio::join!(
        Server::with("CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t"),
        Server::with("CREATE ROLE ann")
    );
    new.refuses(&old.subscription(), "42P01").await;
    new.run("CREATE TABLE t (id int PRIMARY KEY CHECK (id <> 2), writer text DEFAULT current_user); ALTER TABLE t OWNER TO ann").await;
    new.refuses(&format!("SELECT 1; {}", old.subscription()), "25001")
        .await;
    new.run(&format!(
        "{} WITH (copy_data = false, enabled = false, disable_on_error)",
        old.subscription()
    ))
    .await;
    for id in 1..=3 {
        old.run(&format!("INSERT INTO t VALUES ({id})")).await;
    }
    new.run("ALTER SUBSCRIPTION s ENABLE").await;
    let failed = new.fails_with("23514").await;
    assert_eq!(new.rows("t").await, r#"{"(1,ann)"}"#);
    assert_eq!(
        new.text("SELECT state FROM phantom.subscriptions").await,
        "disabled"
    );
    for (name, value) in [("enabled", 0.0), ("errors", 1.0)] {
        let name = format!("phantomdb_subscription_{name}{{database=\"phantom\",name=\"s\"}}");
        let shown = crate::node::eventually(&name, || new.node.as_ref()?.try_metric(&name));
        assert_eq!(shown.min(1.0), value, "{name}");
    }
    let skip =
        |at| format!("ALTER SUBSCRIPTION s SKIP (lsn = '{at}'); ALTER SUBSCRIPTION s ENABLE");
    new.run(&skip(failed)).await;
    until(&new.client, "SELECT sum(id) FROM t", 1 + 3).await;

    new.run("ALTER SUBSCRIPTION s DISABLE").await;
    until(
        &old.client,
        "SELECT count(*) FROM pg_replication_slots WHERE active",
        0,
    )
    .await;
    old.run("INSERT INTO t VALUES (10)").await;
    old.run("SELECT pg_replication_slot_advance('s', pg_current_wal_lsn())")
        .await;
    old.run("INSERT INTO t VALUES (100)").await;
    new.run("ALTER SUBSCRIPTION s ENABLE").await;
    new.run(&skip(new.fails_with("are not sent").await)).await;
    until(&new.client, "SELECT sum(id) FROM t", 1 + 3 + 100).await;

    assert!(new.rows("pg_subscription").await.contains("secret"));
    assert!(!new.rows("phantom.subscriptions").await.contains("secret"));
    new.run("SET ROLE ann").await;
    assert!(!new.rows("pg_subscription").await.contains("secret"));
    new.refuses("ALTER SUBSCRIPTION s DISABLE", "42501").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_wait_for_the_slot_and_see_columns_that_were_added_meanwhile() {
    const TABLES: &str = "CREATE TABLE early (id int); CREATE TABLE late (id int)";
    let (old, new) = tokio::join!(Server::with(TABLES), Server::with(TABLES));
    old.run("CREATE PUBLICATION p FOR ALL TABLES").await;
    new.run(&format!(
        "{} WITH (create_slot = false)",
        old.subscription()
    ))
    .await;
    let lacks_slot = "SELECT count(*) FROM phantom.subscriptions WHERE last_error LIKE '42704%'";
    until(&new.client, lacks_slot, 1).await;
    old.run("INSERT INTO early VALUES (1)").await;

    new.run(
        "CREATE SEQUENCE arrivals; SELECT pg_advisory_lock(1);
        CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS
            $$ BEGIN PERFORM nextval('public.arrivals'); PERFORM pg_advisory_xact_lock(1); RETURN new; END $$;
        CREATE TRIGGER wait BEFORE INSERT ON early FOR EACH ROW EXECUTE FUNCTION wait();
        ALTER TABLE early ENABLE ALWAYS TRIGGER wait",
    ).await;
    old.run("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        .await;
    until(
        &new.client,
        "SELECT count(*) FROM arrivals WHERE is_called",
        1,
    )
    .await;
    for server in [&new, &old] {
        server
            .run("ALTER TABLE late ADD note text; CREATE TABLE forgotten (id int)")
            .await;
    }
    old.run("INSERT INTO late VALUES (1, 'kept'); INSERT INTO forgotten VALUES (1)")
        .await;
    new.run("SELECT pg_advisory_unlock(1)").await;
    new.catches_up_with(&old).await;
    let ignored = "SELECT concat(ignored_tables) FROM phantom.subscriptions";
    assert_eq!(new.text(ignored).await, "forgotten");
    new.run("ALTER SUBSCRIPTION s REFRESH PUBLICATION").await;
    new.catches_up_with(&old).await;
    assert_eq!(new.text(ignored).await, "");
    for table in ["early", "late", "forgotten"] {
        assert_eq!(new.rows(table).await, old.rows(table).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_trigger_has_the_rights_of_its_owner_and_leaves_no_setting() {
    const TABLES: &str = "CREATE TABLE t (id int); CREATE TABLE u (id int)";
    let (old, new) = tokio::join!(Server::with(TABLES), Server::with(TABLES));
    old.run("CREATE PUBLICATION p FOR ALL TABLES; INSERT INTO t VALUES (1)")
        .await;
    new.run(
        "CREATE ROLE ann; ALTER TABLE t OWNER TO ann;
        CREATE TABLE seen (id int, role text, has_path bool); GRANT INSERT ON seen TO ann;
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO public.seen VALUES (new.id, current_user, current_schema IS NOT NULL);
            SET search_path = public; RETURN NULL;
        END $$",
    )
    .await;
    for table in ["t", "u"] {
        new.run(&format!(
            "CREATE CONSTRAINT TRIGGER note AFTER INSERT ON {table} INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note();
            ALTER TABLE {table} ENABLE ALWAYS TRIGGER note"
        )).await;
    }
    // As in a dump.
    new.run(&format!(
        "{} WITH (run_as_owner = true, synchronous_commit = \"on\")",
        old.subscription()
    ))
    .await;
    new.catches_up_with(&old).await;
    old.run("INSERT INTO t VALUES (2); INSERT INTO u VALUES (3)")
        .await;
    until(&new.client, "SELECT count(*) FROM seen", 3).await;
    assert_eq!(
        new.rows("seen").await,
        r#"{"(1,ann,f)","(2,ann,f)","(3,phantom,f)"}"#
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncate_of_partitions_and_of_the_table_that_they_refer_to_arrives() {
    const TABLES: &str = "CREATE TABLE users (id int PRIMARY KEY); INSERT INTO users VALUES (1);
        CREATE TABLE events (author int REFERENCES users) PARTITION BY LIST (author);
        CREATE TABLE rest PARTITION OF events DEFAULT; INSERT INTO events VALUES (1)";
    let (old, new) = tokio::join!(Server::with(TABLES), Server::with(TABLES));
    old.run("CREATE PUBLICATION p FOR ALL TABLES").await;
    new.run(&format!("{} WITH (copy_data = false)", old.subscription()))
        .await;
    old.run("TRUNCATE users CASCADE").await;
    until(&new.client, "SELECT count(*) FROM users", 0).await;
    assert_eq!(new.rows("events").await, "{}");
}
