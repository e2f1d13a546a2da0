//! A plan outlives the definitions that do not concern it, and no others (decision 71).

use crate::gateways::{Client, World};

const OBJECTS: &str = "CREATE SCHEMA front; CREATE ROLE reader;
    CREATE TABLE t (id int PRIMARY KEY, v int DEFAULT 1); INSERT INTO t VALUES (1, 1);
    GRANT SELECT ON t TO reader;
    CREATE TABLE p (id int) PARTITION BY LIST (id);
    CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1, 2) PARTITION BY LIST (id);
    CREATE VIEW w AS SELECT id FROM t; CREATE SEQUENCE s; CREATE TYPE mood AS ENUM ('sad');
    CREATE FUNCTION f(bigint) RETURNS text LANGUAGE sql AS $$SELECT 'long'$$;
    CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
    CREATE FUNCTION counted() RETURNS text LANGUAGE plpgsql AS
        'DECLARE x t.v%TYPE := 1.5; BEGIN RETURN f(1) || x + (SELECT count(*) FROM t); END';
    CREATE TABLE noted (v int); INSERT INTO noted VALUES (1); CREATE TABLE notes (note text);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN INSERT INTO notes SELECT f(1) || to_json(n) FROM n; RETURN NULL; END';
    CREATE TRIGGER note AFTER UPDATE ON noted REFERENCING NEW TABLE n EXECUTE FUNCTION note()";

const NOTED: &str = "UPDATE noted SET v = 2; SELECT note FROM notes";

/// A statement, and a definition that changes its answer.
#[rustfmt::skip]
const CHANGES: &[(&str, &str)] = &[
    ("SELECT count(*) FROM t", "CREATE TABLE front.t (id int)"),
    ("SELECT count(*) FROM t", "CREATE SCHEMA later; CREATE TABLE later.t (id int)"),
    ("SELECT count(*) FROM t", "CREATE TABLE child () INHERITS (t); INSERT INTO child VALUES (7)"),
    ("SELECT count(*) FROM w", "TRUNCATE t"),
    ("SELECT count(*) FROM p", "CREATE TABLE leaf PARTITION OF p1 DEFAULT; INSERT INTO leaf VALUES (1)"),
    ("INSERT INTO p VALUES (1)", "CREATE TABLE leaf PARTITION OF p1 DEFAULT"),
    ("DELETE FROM t", "CREATE TABLE c (id int REFERENCES t); INSERT INTO c VALUES (1)"),
    ("DELETE FROM t", "CREATE TRIGGER skip BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION skip()"),
    ("DELETE FROM w", "CREATE RULE never AS ON DELETE TO t DO INSTEAD NOTHING"),
    ("INSERT INTO w VALUES (2)", "CREATE UNIQUE INDEX ON t (v)"),
    ("SELECT f(id) FROM t", "CREATE FUNCTION f(int) RETURNS text RETURN 'short'"),
    ("SELECT f(id) FROM t", "CREATE OR REPLACE FUNCTION f(bigint) RETURNS text RETURN 'new'"),
    ("SELECT counted()", "CREATE FUNCTION f(int) RETURNS text RETURN 'short'"),
    ("SELECT counted()", "ALTER TABLE t ALTER v TYPE numeric"),
    ("SELECT counted()", "CREATE TABLE front.t (v int)"),
    (NOTED, "CREATE FUNCTION f(int) RETURNS text RETURN 'short'"),
    (NOTED, "ALTER TABLE noted ADD more int"),
    (NOTED, "CREATE OR REPLACE TRIGGER note AFTER UPDATE ON noted REFERENCING OLD TABLE n NEW TABLE m EXECUTE FUNCTION note()"),
    (NOTED, "CREATE TABLE front.notes (note varchar(3))"),
    ("SELECT json_populate_record(NULL::t, '{}')::text", "ALTER TABLE t ADD more int"),
    ("SELECT enum_range(NULL::mood)::text", "ALTER TYPE mood ADD VALUE 'glad'"),
    ("SELECT nextval('s') < 100", "CREATE SEQUENCE front.s START 100"),
    ("SELECT count(*) FROM t WHERE to_regclass('u') IS NULL", "CREATE TABLE u ()"),
    ("SELECT count(*) FROM pg_attribute WHERE attrelid = 't'::regclass", "CREATE TABLE front.t ()"),
    ("SELECT count(*) FROM pg_class WHERE relname = 'u'", "CREATE TABLE u ()"),
    ("SET LOCAL ROLE reader; SELECT count(*) FROM t", "REVOKE USAGE ON SCHEMA public FROM public"),
    ("SET LOCAL ROLE reader; SELECT count(*) FROM w", "GRANT pg_read_all_data TO reader"),
    ("SET LOCAL ROLE reader; SELECT count(*) FROM t", "ALTER TABLE t ENABLE ROW LEVEL SECURITY"),
];

async fn client(world: &World, gateway: usize) -> Client {
    let mut client = world.client(gateway).await;
    client.ok("SET search_path = later, front, public").await;
    client
}

async fn answer(client: &mut Client, statement: &str) -> Result<Vec<String>, String> {
    client.ok("BEGIN").await;
    let answer = client.run(statement).await;
    client.ok("ROLLBACK").await;
    answer.map_err(|it| it.to_string())
}

#[tokio::test]
async fn a_kept_plan_answers_as_a_new_one() {
    for (statement, definition) in CHANGES {
        let world = World::new().await;
        let (mut keeper, mut definer) = (client(&world, 0).await, world.client(1).await);
        definer.ok(OBJECTS).await;
        let before = answer(&mut keeper, statement).await;
        definer.ok("CREATE TABLE unrelated ()").await;
        assert_eq!(answer(&mut keeper, statement).await, before, "{statement}");
        definer.ok(definition).await;
        let fresh = answer(&mut client(&world, 1).await, statement).await;
        assert_ne!(fresh, before, "{statement}: {definition}");
        let kept = answer(&mut keeper, statement).await;
        assert_eq!(kept, fresh, "{statement}: {definition}");
        world.end().await;
    }
}

#[tokio::test]
async fn a_new_tenant_costs_others_no_plans() {
    const WORK: &str = "SELECT v FROM t WHERE id = 1; SELECT f(id) FROM w JOIN p USING (id);
        UPDATE t SET v = 1 WHERE id = 1; UPDATE noted SET v = 1; SELECT counted()";
    let world = World::new().await;
    let (mut keeper, mut definer) = world.clients().await;
    definer.ok(OBJECTS).await;
    keeper.ok(WORK).await;
    let answers = keeper.ok(WORK).await;
    let made = world.gateways[0].plans.made();
    for definition in [
        "CREATE SCHEMA tenant",
        "CREATE TABLE tenant.t (id serial PRIMARY KEY, v text UNIQUE)",
        "CREATE FUNCTION tenant.f(int) RETURNS int RETURN 1",
        "CREATE VIEW over_t AS SELECT * FROM t",
        "TRUNCATE tenant.t",
        "DROP SCHEMA tenant CASCADE",
    ] {
        definer.ok(definition).await;
        assert_eq!(keeper.ok(WORK).await, answers);
        assert_eq!(world.gateways[0].plans.made(), made, "{definition}");
    }
    world.end().await;
}

#[tokio::test]
async fn explain_analyze_keeps_its_plan_until_a_definition_concerns_it() {
    const EXPLAIN: &str =
        "EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) SELECT sum(v) FROM t";
    let world = World::new().await;
    let (mut keeper, mut definer) = (client(&world, 0).await, world.client(1).await);
    definer.ok(OBJECTS).await;
    let made = || world.gateways[0].plans.made();
    let before = made();
    keeper.ok(EXPLAIN).await;
    definer.ok("INSERT INTO t VALUES (2)").await;
    assert!(keeper.ok(EXPLAIN).await.concat().contains("rows=2"));
    assert_eq!(made(), before + 2, "of EXPLAIN, and of its query");
    definer.ok("CREATE TABLE front.t (v int)").await;
    assert!(keeper.ok(EXPLAIN).await.concat().contains("rows=0"));
    keeper.ok("SET ROLE reader").await;
    keeper.ok(EXPLAIN).await;
    definer.ok("REVOKE SELECT ON t FROM reader").await;
    assert!(keeper.run(EXPLAIN).await.is_err());
    world.end().await;
}

#[tokio::test]
async fn explain_analyze_shows_the_plan_that_other_literals_have_left() {
    let query = |id: i32| format!("SELECT sum(b.v) FROM t a JOIN t b USING (id) WHERE a.id = {id}");
    let explain = |id| format!("EXPLAIN ANALYZE {}", query(id));
    let world = World::new().await;
    let (mut keeper, mut definer) = (client(&world, 0).await, world.client(1).await);
    definer.ok(OBJECTS).await;
    keeper.ok("SET ROLE reader").await;
    keeper.ok(&query(1)).await;
    keeper.ok(&explain(2)).await;
    let made = world.gateways[0].plans.made();
    let plan = keeper.ok(&explain(3)).await.concat();
    assert!(plan.contains("id = 3)"), "{plan}");
    assert_eq!(world.gateways[0].plans.made(), made);
    // The first of its shape was planned with its literal, and stays so.
    keeper.ok(&explain(1)).await;
    assert!(world.gateways[0].plans.made() > made);
    let union = format!("EXPLAIN ANALYZE VALUES (1) UNION ALL {}", query(3));
    let plan = keeper.ok(&union).await;
    assert!(plan[0].contains("rows=2 loops"), "{plan:?}");
    definer.ok("REVOKE SELECT ON t FROM reader").await;
    assert_eq!(keeper.fails(&explain(4)).await, "42501");
    world.end().await;
}

/// The first plan of the block knows another `p` than its snapshot does.
#[tokio::test]
async fn an_old_plan_does_not_date_the_names_of_a_block() {
    let world = World::new().await;
    let (mut keeper, mut definer) = world.clients().await;
    definer.ok(OBJECTS).await;
    keeper.ok("SELECT v FROM t WHERE id = 1").await;
    definer.ok("DROP TABLE p; CREATE TABLE p AS SELECT 5").await;
    keeper.ok("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    keeper.ok("SELECT v FROM t WHERE id = 1").await;
    world.client(0).await.ok("CREATE TABLE unrelated ()").await;
    assert_eq!(keeper.ok("SELECT * FROM p").await, ["5"]);
    keeper.ok("COMMIT").await;
    world.end().await;
}

/// The fields of an interval's type help to read a literal, but not a parameter.
#[tokio::test]
async fn literals_and_parameters_share_no_plan() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    let prepared = client.session.parse("", "SELECT $1::interval day", &[]);
    prepared.await.expect("a statement");
    for _ in 0..2 {
        assert_eq!(client.ok("SELECT '3'::interval day").await, ["3 days"]);
    }
    world.end().await;
}

#[tokio::test]
async fn an_unnamed_statement_with_declared_types_is_planned_once_for_each_list_of_them() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok(OBJECTS).await;
    let (int4, int8) = (23, 20);
    let mut made = Vec::new();
    for oid in [int4, int4, int8, int4] {
        let text = "SELECT v FROM t WHERE id = $1";
        let parsed = client.session.parse("", text, &[oid]).await;
        parsed.expect("a statement");
        made.push(world.gateways[0].plans.made());
    }
    assert_eq!(made, [0, 0, 1, 1].map(|more| made[0] + more));
    world.end().await;
}
