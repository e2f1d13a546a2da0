//! A definition that comes to need an object, beside one that drops or changes it. Whichever comes second waits, and then
//! does what it would have done after the other.

use super::stories::wait_for_waiters;
use super::{Client, World};

const OBJECTS: &str = "CREATE SCHEMA here; SET search_path = here;
    CREATE TABLE t (a int PRIMARY KEY, b int); CREATE TABLE u (a int); CREATE VIEW w AS SELECT 1 AS x; CREATE SEQUENCE s;
    CREATE TYPE e AS ENUM ('a'); CREATE DOMAIN d AS int; CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN 1;
    CREATE FUNCTION g() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END';
    CREATE OPERATOR === (function = abs, rightarg = int)";

const VIEW: &str = "CREATE VIEW v AS SELECT * FROM t";
const RULE: &str = "CREATE RULE r AS ON INSERT TO u DO ALSO INSERT INTO t VALUES (1, f(2))";
const POLICY: &str = "CREATE POLICY p ON u USING (a IN (SELECT b FROM t) AND 'a'::e IS NOT NULL)";
const ATOMIC: &str = "CREATE FUNCTION h(e) RETURNS int BEGIN ATOMIC SELECT f(a) FROM t; END";

/// What needs something, what takes that away, and the state of the first if it comes second.
const PAIRS: &[(&str, &str, &str)] = &[
    (VIEW, "DROP TABLE t", "42P01"),
    (
        "CREATE VIEW v AS SELECT b FROM t",
        "ALTER TABLE t DROP b",
        "42703",
    ),
    ("CREATE VIEW v AS SELECT * FROM w", "DROP VIEW w", "42P01"),
    ("CREATE VIEW v AS SELECT f(1)", "DROP FUNCTION f", "42883"),
    (
        "CREATE VIEW v AS SELECT 'a'::e::text",
        "DROP TYPE e",
        "42704",
    ),
    (
        "CREATE VIEW v AS SELECT === 1",
        "DROP OPERATOR === (NONE, int)",
        "42883",
    ),
    (
        "CREATE MATERIALIZED VIEW v AS SELECT * FROM t",
        "DROP TABLE t",
        "42P01",
    ),
    (RULE, "DROP TABLE t", "42P01"),
    (RULE, "DROP FUNCTION f", "42883"),
    (POLICY, "ALTER TABLE t DROP b", "42703"),
    (POLICY, "DROP TABLE t", "42P01"),
    (POLICY, "DROP TYPE e", "42704"),
    (
        "CREATE TRIGGER g BEFORE INSERT ON u EXECUTE FUNCTION g()",
        "DROP FUNCTION g",
        "42883",
    ),
    (
        "ALTER TABLE u ALTER a SET DEFAULT f(1)",
        "DROP FUNCTION f",
        "42883",
    ),
    (
        "ALTER TABLE u ALTER a SET DEFAULT nextval('s')",
        "DROP SEQUENCE s",
        "42P01",
    ),
    ("CREATE INDEX ON u (f(a))", "DROP FUNCTION f", "42883"),
    ("CREATE TABLE n (a e[])", "DROP TYPE e", "42704"),
    ("CREATE TABLE n (a d)", "DROP DOMAIN d", "42704"),
    (
        "CREATE TABLE n (a int REFERENCES t)",
        "DROP TABLE t",
        "42P01",
    ),
    (ATOMIC, "DROP TABLE t", "42P01"),
    (ATOMIC, "DROP TYPE e", "42704"),
    (ATOMIC, "DROP FUNCTION f", "42883"),
];

/// Two sessions at two gateways.
struct Stage<'w> {
    world: &'w World,
    first: Client,
    second: Client,
}

impl<'w> Stage<'w> {
    async fn new(world: &'w World) -> Stage<'w> {
        let (first, mut second) = world.clients().await;
        second.ok("SET search_path = here").await;
        Stage {
            world,
            first,
            second,
        }
    }

    /// With fresh objects, the second statement comes while the first is not committed. Gives its state.
    async fn race(&mut self, first: &str, second: &str) -> String {
        self.first.ok("DROP SCHEMA IF EXISTS here CASCADE").await;
        self.first.ok(OBJECTS).await;
        self.first.ok(&format!("BEGIN; {first}")).await;
        // In a block, nothing is tried again for it.
        self.second.ok("BEGIN").await;
        let result = {
            let mut running = std::pin::pin!(self.second.run(second));
            tokio::select! {
                result = &mut running => panic!("{second} did not wait for {first}: {result:?}"),
                () = wait_for_waiters(self.world, 1) => {}
            }
            self.first.ok("COMMIT").await;
            running.await
        };
        self.second.ok("COMMIT").await;
        result.map_or_else(|error| error.state.as_str().into(), |_| "00000".into())
    }
}

#[tokio::test]
async fn what_is_needed_is_not_taken_away() {
    let world = World::new().await;
    let mut stage = Stage::new(&world).await;
    for (needing, taking, missing) in PAIRS {
        assert_eq!(
            stage.race(needing, taking).await,
            "2BP01",
            "{needing}; {taking}"
        );
        assert_eq!(
            stage.race(taking, needing).await,
            *missing,
            "{taking}; {needing}"
        );
    }
    world.end().await;
}

#[tokio::test]
async fn who_has_waited_takes_the_new_object_into_account() {
    let world = World::new().await;
    let mut stage = Stage::new(&world).await;
    for rename in ["ALTER TABLE t RENAME TO t2", "ALTER TABLE t RENAME b TO c"] {
        assert_eq!(stage.race(VIEW, rename).await, "00000");
        assert_eq!(stage.first.ok("SELECT count(b) FROM v").await, ["0"]);
    }
    assert_eq!(
        stage.race(VIEW, "ALTER TABLE t ALTER b TYPE text").await,
        "0A000"
    );
    assert_eq!(stage.race("ALTER TABLE t DROP b", VIEW).await, "00000");
    assert_eq!(
        stage.first.ok("INSERT INTO t VALUES (1); TABLE v").await,
        ["1"]
    );
    for (made, dropping) in [
        (VIEW, "DROP TABLE t CASCADE"),
        ("CREATE TABLE v ()", "DROP SCHEMA here CASCADE"),
        ("CREATE SEQUENCE v OWNED BY t.b", "DROP TABLE t"),
    ] {
        assert_eq!(stage.race(made, dropping).await, "00000");
        let left = stage
            .first
            .ok("SELECT count(*) FROM pg_class WHERE relname = 'v'")
            .await;
        assert_eq!(left, ["0"], "{dropping}");
    }
    world.end().await;
}

#[tokio::test]
async fn what_takes_nothing_away_goes_beside_new_objects() {
    let world = World::new().await;
    let mut stage = Stage::new(&world).await;
    stage.first.ok(OBJECTS).await;
    stage.second.ok("SET lock_timeout = '20s'").await;
    let making = "CREATE TABLE n (a int); CREATE TEMP TABLE m (a int); CREATE POLICY p ON u USING (a = f(1))";
    stage.first.ok(&format!("BEGIN; {making}")).await;
    for other in [
        "GRANT USAGE ON SCHEMA here TO public",
        "COMMENT ON SCHEMA here IS 'ours'",
        "ALTER SCHEMA here OWNER TO current_user",
        "CREATE EXTENSION citext",
        "CREATE COLLATION plain FROM \"C\"",
        "CREATE OPERATOR ==== (function = abs, rightarg = int)",
        "CREATE TABLE o (a int, b int); CREATE STATISTICS ab ON a, b FROM o; CREATE PUBLICATION news FOR TABLE o",
        "DROP TABLE o",
    ] {
        stage.second.ok(other).await;
    }
    // Neither overwrites what the other has added.
    stage
        .first
        .ok("CREATE EXTENSION hstore; ALTER TABLE n ADD b citext, ADD c text COLLATE plain")
        .await;
    stage.second.ok("CREATE TABLE beside (a citext)").await;
    stage.first.ok("COMMIT").await;
    assert_eq!(
        stage
            .second
            .ok("SELECT ==== -1 WHERE 'a=>1'::hstore ? 'a'")
            .await,
        ["1"]
    );
    // What is taken from the database's lists on the way is still waited for.
    let view = "CREATE VIEW v AS SELECT #! 1";
    stage
        .first
        .ok("CREATE SCHEMA there; CREATE OPERATOR there.#! (function = abs, rightarg = int)")
        .await;
    stage
        .first
        .ok(&format!(
            "BEGIN; SET LOCAL search_path = here, there; {view}"
        ))
        .await;
    {
        let mut dropping = std::pin::pin!(stage.second.ok("DROP SCHEMA there CASCADE"));
        tokio::select! {
            _ = &mut dropping => panic!("the operator went beside a view that needs it"),
            () = wait_for_waiters(&world, 1) => {}
        }
        stage.first.ok("COMMIT").await;
        dropping.await;
    }
    assert_eq!(
        stage
            .first
            .ok("SELECT count(*) FROM pg_class WHERE relname = 'v'")
            .await,
        ["0"]
    );
    world.end().await;
}

#[tokio::test]
async fn a_migration_with_one_snapshot_is_not_overtaken_by_a_grant() {
    let world = World::new().await;
    let mut stage = Stage::new(&world).await;
    let first = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; CREATE TABLE n ()";
    let state = stage.race(first, "GRANT USAGE ON SCHEMA here TO public");
    assert_eq!(state.await, "00000");
    world.end().await;
}

#[tokio::test]
async fn a_policy_does_not_hold_the_namesakes_of_another_schema() {
    let world = World::new().await;
    let mut stage = Stage::new(&world).await;
    stage.first.ok(OBJECTS).await;
    stage.second.ok(&OBJECTS.replace("here", "her")).await;
    stage.first.ok(&format!("BEGIN; {POLICY}; {RULE}")).await;
    stage.second.ok("SET lock_timeout = '20s'").await;
    stage
        .second
        .ok("DROP FUNCTION f; DROP TYPE e; ALTER SCHEMA her RENAME TO gone")
        .await;
    stage.first.ok("COMMIT").await;
    world.end().await;
}
