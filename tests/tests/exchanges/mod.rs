//! Statements of many rows at a gateway without their leases: they do what they do at the lease holder, in few exchanges.

mod far;
mod reads;

use crate::gateways::{Client, World};
use far::Far;
use sql::instance::{Instance, InstanceOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use txn::Coordinator;

/// For 200 rows, of which 150 are far.
const FEW: usize = 75;
const NUMBERS: &str =
    "CREATE TABLE n (g int PRIMARY KEY); INSERT INTO n SELECT generate_series(1, 200)";

struct Pair {
    world: World,
    near: Client,
    far: Client,
    exchanges: Arc<AtomicUsize>,
    neighbours: Arc<AtomicU64>,
    catalog_scans: Arc<AtomicUsize>,
}

impl Pair {
    async fn new(schema: &str) -> Pair {
        let (world, exchanges) = (World::new().await, Arc::default());
        let mut near = world.client(0).await;
        near.ok(NUMBERS).await;
        near.ok(schema).await;
        let (env, options) = (node::testing::real_env(), InstanceOptions::default());
        let limits = options.transaction_limits();
        let (neighbours, catalog_scans) = (Arc::new(AtomicU64::new(1)), Arc::default());
        let shards = Arc::new(Far {
            shards: world.store.coordinator(limits).shards().clone(),
            exchanges: Arc::clone(&exchanges),
            neighbours: Arc::clone(&neighbours),
            catalog_scans: Arc::clone(&catalog_scans),
        });
        let gateway = Instance::open(Coordinator::new(shards, env.clone(), limits), env, options);
        let gateway = gateway.await.expect("the catalog is readable");
        let far = Client::new(&gateway, "phantom").await.expect("a session");
        Pair {
            world,
            near,
            far,
            exchanges,
            neighbours,
            catalog_scans,
        }
    }

    /// Runs statements at both gateways and undoes them. Gives the exchanges, or the state of the error.
    async fn compare(&mut self, sql: &str, tables: &[&str]) -> Result<usize, String> {
        let (mut outcomes, mut exchanges) = (Vec::new(), 0);
        for client in [&mut self.near, &mut self.far] {
            client.ok("BEGIN").await;
            let before = self.exchanges.load(Relaxed);
            let mut outcome = client.run(sql).await;
            exchanges = self.exchanges.load(Relaxed) - before;
            if let Ok(rows) = &mut outcome {
                for table in tables {
                    rows.extend(client.ok(&format!("TABLE {table} ORDER BY 1")).await);
                }
            }
            client.ok("ROLLBACK").await;
            outcomes.push(outcome);
        }
        assert_eq!(outcomes[0], outcomes[1], "{sql}");
        (outcomes.remove(0).map(|_| exchanges)).map_err(|it| it.state.as_str().into())
    }

    async fn take_few(&mut self, statements: &[&str], tables: &[&str]) {
        let mut slow = Vec::new();
        for sql in statements {
            match self.compare(sql, tables).await {
                Ok(..FEW) => {}
                other => slow.push((sql, other)),
            }
        }
        assert!(slow.is_empty(), "{slow:?}");
    }

    /// For statements that strengthen locks, which takes an exchange whenever the shard changes.
    async fn take_few_in_ranges(&mut self, statements: &[&str], tables: &[&str]) {
        self.neighbours.store(50, Relaxed);
        self.take_few(statements, tables).await;
        self.neighbours.store(1, Relaxed);
    }
}

#[tokio::test]
async fn routines_that_cannot_see_the_rows_do_not_part_them() {
    let mut pair = Pair::new(
        "CREATE FUNCTION twice(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN 2 * n; END';
         CREATE FUNCTION token() RETURNS text LANGUAGE plpgsql AS
           'DECLARE id uuid := gen_random_uuid(); BEGIN RETURN twice(length(id::text)); END';
         CREATE TABLE t (id int PRIMARY KEY, v text DEFAULT token());
         CREATE FUNCTION counted() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM t); END';
         CREATE FUNCTION place(n int) RETURNS bigint LANGUAGE plpgsql STABLE AS 'BEGIN RETURN counted() + 9 * n; END'",
    )
    .await;
    let statements = [
        "INSERT INTO t SELECT twice(g), '' FROM n",
        "INSERT INTO t SELECT g, token() FROM n",
        "INSERT INTO t SELECT g FROM n",
    ];
    pair.take_few(&statements, &["t"]).await;
    for seeing in [
        "SELECT counted() FROM n",
        "VALUES (place(1)), (place(2)), (place(3))",
    ] {
        let sql = format!("INSERT INTO t {seeing}");
        assert!(pair.compare(&sql, &["t"]).await.is_ok());
    }
}

#[tokio::test]
async fn rows_and_unique_keys_are_locked_together() {
    let table = "CREATE TABLE t (id int PRIMARY KEY, k int, v int, UNIQUE (k, id))";
    let partitioned = format!(
        "{table} PARTITION BY RANGE (id);
         CREATE TABLE low PARTITION OF t FOR VALUES FROM (MINVALUE) TO (150);
         CREATE TABLE high (v int, k int, id int NOT NULL); CREATE INDEX ON high (v);
         ALTER TABLE t ATTACH PARTITION high DEFAULT"
    );
    let with_triggers = format!(
        "{table};
         CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS
           'BEGIN IF new.id = -7 THEN RETURN NULL; END IF; new.v := new.id; RETURN new; END';
         CREATE TRIGGER a BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION stamp();
         CREATE TRIGGER b AFTER INSERT OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION stamp()"
    );
    let statements = [
        "UPDATE t SET v = 1",
        "INSERT INTO t SELECT -g, g FROM n RETURNING v",
        "INSERT INTO t SELECT 2 * g, g FROM n ON CONFLICT DO NOTHING",
        "SELECT * FROM t ORDER BY id LIMIT 190 FOR UPDATE SKIP LOCKED",
        "UPDATE t SET v = 1 WHERE id IN (SELECT id FROM t ORDER BY id LIMIT 190 FOR UPDATE SKIP LOCKED)",
    ];
    let strengthening = [
        "UPDATE t SET k = -k",
        "UPDATE t SET id = -id",
        "UPDATE t SET v = 1; DELETE FROM t",
        "MERGE INTO t USING n ON id = g + 60 WHEN MATCHED AND g < 70 THEN DELETE WHEN MATCHED THEN UPDATE SET k = 0
         WHEN NOT MATCHED THEN INSERT VALUES (-g, g)",
    ];
    let upsert = "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; INSERT INTO t SELECT 2 * g, 2 * g FROM n ON CONFLICT (k, id) DO UPDATE SET v = 1";
    for schema in [table, &partitioned, &with_triggers] {
        let mut pair = Pair::new(&format!("{schema}; INSERT INTO t SELECT g, g FROM n")).await;
        pair.take_few(&statements, &["t"]).await;
        pair.take_few_in_ranges(&strengthening, &["t"]).await;
        pair.near.ok("DROP TRIGGER IF EXISTS a ON t").await;
        pair.take_few(&[upsert], &["t"]).await;
        let twice = pair.compare("INSERT INTO t SELECT -(g % 50), g FROM n", &[]);
        assert_eq!(twice.await, Err("23505".into()));
        pair.world.end().await;
    }
}

#[tokio::test]
async fn the_ranges_of_a_list_are_read_together() {
    // One value has more rows than a page.
    let mut pair = Pair::new(
        "CREATE TABLE t (id int PRIMARY KEY, k int, v int); CREATE INDEX ON t (k);
         INSERT INTO t SELECT g, g FROM n; INSERT INTO t SELECT -g, 90 FROM generate_series(1, 300) g",
    )
    .await;
    let list = Vec::from_iter((1..=200).map(|it| it.to_string())).join(", ");
    let update = format!("UPDATE t SET v = k WHERE k IN ({list}) RETURNING id");
    let lock = format!("SELECT id FROM t WHERE k IN ({list}) FOR UPDATE");
    pair.take_few(&[&update, &lock], &["t"]).await;
    pair.world.end().await;
}

#[tokio::test]
async fn children_in_buckets_are_searched_side_by_side() {
    let mut pair = Pair::new(
        "CREATE TABLE c (id int PRIMARY KEY, g int REFERENCES n) WITH (sharding = 'hash', shards = 4); CREATE INDEX ON c (g)",
    )
    .await;
    pair.take_few(&["DELETE FROM n"], &["n"]).await;
    pair.world.end().await;
}

#[tokio::test]
async fn routines_see_the_rows_before_theirs() {
    let mut pair = Pair::new(
        "CREATE TABLE t (id int PRIMARY KEY, v int);
         CREATE FUNCTION so_far() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM t); END';
         CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN IF new.id % 9 = 0 THEN new.v := so_far(); END IF; RETURN new; END';
         CREATE TRIGGER a BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()",
    )
    .await;
    for value in ["0", "so_far()"] {
        let insert = format!("INSERT INTO t SELECT g, {value} FROM n WHERE g < 30");
        pair.compare(&insert, &["t"]).await.expect("no error");
    }
    pair.world.end().await;
}

#[tokio::test]
async fn the_trigger_of_do_update_fires_before_the_next_row_is_computed() {
    let mut pair = Pair::new(
        "CREATE TABLE t (id int PRIMARY KEY, v serial); INSERT INTO t VALUES (2, 0);
         CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.v := lastval(); RETURN new; END';
         CREATE TRIGGER a BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f()",
    )
    .await;
    let upsert =
        "INSERT INTO t VALUES (1), (2), (3) ON CONFLICT (id) DO UPDATE SET v = 0 RETURNING v";
    assert_eq!(pair.far.ok(upsert).await, ["1", "2", "3"]);
    pair.world.end().await;
}

#[tokio::test]
async fn foreign_keys_search_side_by_side() {
    let mut pair = Pair::new(
        "CREATE TABLE a (id int PRIMARY KEY, code int UNIQUE);
         CREATE TABLE b (id int PRIMARY KEY, a int UNIQUE REFERENCES a ON DELETE CASCADE);
         CREATE TABLE c (id int PRIMARY KEY, b int DEFAULT 20 REFERENCES b ON DELETE SET NULL ON UPDATE SET DEFAULT); CREATE INDEX ON c (b);
         CREATE TABLE d (code int REFERENCES a (code));
         INSERT INTO a SELECT g, -g FROM n; INSERT INTO b SELECT g, g FROM n; INSERT INTO c SELECT g, g FROM n",
    )
    .await;
    let statements = [
        "DELETE FROM a",
        "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; DELETE FROM b",
        "INSERT INTO d SELECT -g FROM n",
    ];
    pair.take_few(&statements, &["a", "b", "c", "d"]).await;
    let rekeying = "UPDATE b SET id = -id WHERE id <> 20";
    pair.take_few_in_ranges(&[rekeying], &["b", "c"]).await;
    for wrong in [
        "INSERT INTO d SELECT -g - 1 FROM n",
        "INSERT INTO d VALUES (-150); DELETE FROM a",
        // Earlier actions give children to a row that had none when it was looked up.
        "DELETE FROM c WHERE b = 20; UPDATE b SET id = -id",
    ] {
        assert_eq!(pair.compare(wrong, &[]).await, Err("23503".into()));
    }
    // A child that the snapshot does not have.
    pair.far
        .ok("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE d")
        .await;
    pair.near.ok("INSERT INTO d VALUES (-5)").await;
    assert_eq!(pair.far.fails("DELETE FROM a").await, "23503");
    pair.far.ok("ROLLBACK").await;
    pair.world.end().await;
}

#[tokio::test]
async fn rows_behind_a_wait_or_a_limit_stay_free() {
    const FREE: &str = "SELECT g FROM n ORDER BY g FOR UPDATE SKIP LOCKED";
    let mut pair = Pair::new("").await;
    let mut third = pair.world.client(0).await;
    // In each of the shards.
    for held in 10..14 {
        pair.near
            .ok(&format!("BEGIN; SELECT FROM n WHERE g = {held} FOR UPDATE"))
            .await;
        pair.far
            .ok("BEGIN; SELECT g FROM n ORDER BY g LIMIT 20 FOR UPDATE SKIP LOCKED")
            .await;
        assert_eq!(third.ok(FREE).await.len(), 200 - 21);
        pair.far.ok("ROLLBACK").await;
        let shards = pair.world.gateways[0].coordinator.shards();
        let watch = async {
            while shards.listed_locks(false).is_empty() {
                tokio::task::yield_now().await;
            }
            assert_eq!(third.ok(FREE).await.len(), 200 - held);
            pair.near.ok("ROLLBACK").await;
        };
        let both =
            async { tokio::join!(pair.far.ok("SELECT g FROM n ORDER BY g FOR UPDATE"), watch) };
        tokio::time::timeout(std::time::Duration::from_secs(60), both)
            .await
            .expect("it waits, and goes on");
    }
    pair.world.end().await;
}

#[tokio::test]
async fn rows_behind_a_wait_may_still_be_referred_to() {
    const FREE: &str = "SELECT id FROM t WHERE id > 10 FOR KEY SHARE SKIP LOCKED";
    const REFER: &str = "SELECT FROM t WHERE id = 10 FOR KEY SHARE";
    const MERGE: &str = "MERGE INTO t USING generate_series(1, 20) g ON id = g
        WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (g)";
    let mut pair = Pair::new(
        "CREATE TABLE t (id int PRIMARY KEY, k int UNIQUE, v int); INSERT INTO t SELECT g, g FROM n WHERE g BETWEEN 2 AND 20",
    )
    .await;
    for (first, second) in [
        (REFER, "UPDATE t SET k = -k"),
        (REFER, "UPDATE t SET id = -id"),
        (REFER, "UPDATE t SET v = 1; DELETE FROM t"),
        (REFER, MERGE),
        ("INSERT INTO t VALUES (1)", MERGE),
    ] {
        pair.near.ok(&format!("BEGIN; {first}")).await;
        let shards = pair.world.gateways[0].coordinator.shards();
        let watch = async {
            while shards.listed_locks(false).is_empty() {
                tokio::task::yield_now().await;
            }
            assert_eq!(pair.near.ok(FREE).await.len(), 10, "{first}; {second}");
            pair.near.ok("ROLLBACK").await;
        };
        let undone = format!("BEGIN; {second}; ROLLBACK");
        let both = async { tokio::join!(pair.far.ok(&undone), watch) };
        tokio::time::timeout(std::time::Duration::from_secs(60), both)
            .await
            .expect("it waits, and goes on");
    }
    pair.world.end().await;
}

#[tokio::test]
async fn a_chain_of_rows_is_followed_by_its_keys() {
    let mut pair = Pair::new("").await;
    let chain = "SET phantom.executor = rows; EXPLAIN ANALYZE WITH RECURSIVE r AS
        (SELECT 1 AS at UNION ALL SELECT (SELECT g FROM n WHERE g = at + 1) FROM r WHERE at < 190) SELECT count(*) FROM r";
    let plan = pair.far.ok(chain).await.join("\n");
    assert!(
        plan.contains("Exchanges: 14") && !plan.contains("Then:"),
        "{plan}"
    );
    pair.world.end().await;
}

#[tokio::test]
async fn a_cascade_locks_children_parent_by_parent() {
    let mut pair = Pair::new(
        "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT g FROM n WHERE g <= 20;
         CREATE TABLE a (id int PRIMARY KEY REFERENCES p ON DELETE CASCADE); INSERT INTO a TABLE p;
         CREATE TABLE b (id int PRIMARY KEY REFERENCES p ON DELETE CASCADE); INSERT INTO b TABLE p",
    )
    .await;
    pair.near
        .ok("BEGIN; SELECT FROM b WHERE id = 10 FOR UPDATE")
        .await;
    let shards = pair.world.gateways[0].coordinator.shards();
    let watch = async {
        while shards.listed_locks(false).is_empty() {
            tokio::task::yield_now().await;
        }
        let free = "SELECT id FROM a WHERE id > 10 FOR UPDATE SKIP LOCKED";
        assert_eq!(pair.near.ok(free).await.len(), 10);
        pair.near.ok("ROLLBACK").await;
    };
    let both = async { tokio::join!(pair.far.ok("DELETE FROM p"), watch) };
    tokio::time::timeout(std::time::Duration::from_secs(60), both)
        .await
        .expect("it waits, and goes on");
    pair.world.end().await;
}

#[tokio::test]
async fn of_a_large_catalog_only_what_has_changed_is_read() {
    let many = String::from_iter((0..130).map(|it| format!("CREATE SEQUENCE s{it};")));
    let mut pair = Pair::new(&many).await;
    let names = "SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class WHERE relname ~ '^[tu]$|^s1.9'";
    let mut scans = Vec::new();
    for (definition, found) in [
        ("CREATE TABLE t (id int)", "s109 s119 s129 t"),
        ("ALTER TABLE t RENAME TO u", "s109 s119 s129 u"),
        (
            "DROP SEQUENCE s109; CREATE VIEW t AS TABLE u",
            "s119 s129 t u",
        ),
        ("DROP TABLE u CASCADE", "s119 s129"),
    ] {
        pair.near.ok(definition).await;
        pair.near.ok("CREATE SEQUENCE brief").await;
        pair.near.ok("DROP SEQUENCE brief").await;
        assert_eq!(pair.far.ok(names).await, [found]);
        scans.push(pair.catalog_scans.swap(0, Relaxed));
    }
    // The lease holder notes keys from the first question on.
    assert_eq!(scans[1..], [0, 0, 0]);
    pair.world.end().await;
}
