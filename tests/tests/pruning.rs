//! Partitions that are ruled out change no answer, and are not locked.

use crate::gateways::Client;
use crate::stage::Stage;
use sim::Dice;
use sql::instance::{Instance, InstanceOptions};

const STATEMENTS: usize = 120;

/// Each takes all rows of `(id, a, b)`.
const LAYOUTS: [&str; 4] = [
    "PARTITION BY RANGE (a);
     CREATE TABLE p1 PARTITION OF parted FOR VALUES FROM (MINVALUE) TO (2);
     CREATE TABLE p2 PARTITION OF parted FOR VALUES FROM (2) TO (3);
     CREATE TABLE p3 PARTITION OF parted FOR VALUES FROM (5) TO (MAXVALUE);
     CREATE TABLE p4 PARTITION OF parted DEFAULT",
    "PARTITION BY RANGE (a, b);
     CREATE TABLE p1 PARTITION OF parted FOR VALUES FROM (1, MINVALUE) TO (1, 4);
     CREATE TABLE p2 PARTITION OF parted FOR VALUES FROM (1, 4) TO (3, MAXVALUE);
     CREATE TABLE p3 PARTITION OF parted FOR VALUES FROM (4, 2) TO (6, 5);
     CREATE TABLE p4 PARTITION OF parted DEFAULT;
     CREATE INDEX ON p2 (b)",
    "PARTITION BY LIST (a);
     CREATE TABLE p1 PARTITION OF parted FOR VALUES IN (1, 5, NULL);
     CREATE TABLE p2 PARTITION OF parted FOR VALUES IN (2);
     CREATE TABLE p3 PARTITION OF parted DEFAULT PARTITION BY HASH (b);
     CREATE TABLE p4 PARTITION OF p3 FOR VALUES WITH (MODULUS 2, REMAINDER 0);
     CREATE TABLE p5 PARTITION OF p3 FOR VALUES WITH (MODULUS 4, REMAINDER 1);
     CREATE TABLE p6 PARTITION OF p3 FOR VALUES WITH (MODULUS 4, REMAINDER 3)",
    "PARTITION BY RANGE (id);
     CREATE TABLE p1 PARTITION OF parted FOR VALUES FROM (MINVALUE) TO (3);
     CREATE TABLE p2 PARTITION OF parted FOR VALUES FROM (3) TO (6);
     CREATE TABLE p3 PARTITION OF parted FOR VALUES FROM (6) TO (MAXVALUE);
     CREATE UNIQUE INDEX ON parted (id DESC)",
];

fn pick<'a>(dice: &mut Dice, all: &[&'a str]) -> &'a str {
    all[dice.below(all.len() as u64) as usize]
}

fn value(dice: &mut Dice) -> String {
    match dice.below(20) {
        0 => "NULL".into(),
        1 => pick(dice, &["5000000000", "-5000000000"]).into(),
        _ => dice.below(8).to_string(),
    }
}

fn condition(dice: &mut Dice, depth: u32) -> String {
    let column = pick(dice, &["t.a", "t.a", "t.b", "t.id"]);
    let (x, y, not) = (value(dice), value(dice), pick(dice, &["", "", "NOT"]));
    match dice.below(if depth == 0 { 7 } else { 13 }) {
        0 | 1 => format!("{column} = {x}"),
        2 => format!("{column} {} {x}", pick(dice, &["<", "<=", ">", ">=", "<>"])),
        3 => format!("{column} {not} IN ({x}, {y})"),
        4 => format!("{column} {not} BETWEEN {x} AND {y}"),
        5 => format!("{column} IS {not} NULL"),
        6 => format!("{column} = ANY (ARRAY[{x}, {y}, 0])"),
        7 => format!(
            "({}) IS {not} {}",
            condition(dice, depth - 1),
            pick(dice, &["TRUE", "FALSE"])
        ),
        _ => format!(
            "{not} ({} {} {})",
            condition(dice, depth - 1),
            pick(dice, &["AND", "AND", "OR"]),
            condition(dice, depth - 1)
        ),
    }
}

/// With whether the order of its rows counts.
fn statement(dice: &mut Dice) -> (String, bool) {
    let holds = condition(dice, 2);
    let (column, way) = (pick(dice, &["a", "b", "id"]), pick(dice, &["", "DESC"]));
    let text = match dice.below(7) {
        0 => {
            let first = format!("ORDER BY {column} {way} LIMIT 9");
            return (
                format!("SELECT {column} FROM @ t WHERE {holds} {first}"),
                true,
            );
        }
        1 => format!(
            "SELECT * FROM plain o LEFT JOIN @ t ON t.{column} = o.b AND {holds} WHERE o.id < 4"
        ),
        2 => format!("SELECT * FROM @ t WHERE {holds} FOR UPDATE"),
        3 => format!("UPDATE @ t SET a = (a + 3) % 8, b = a WHERE {holds} RETURNING old, new.*"),
        4 => format!("DELETE FROM @ t WHERE {holds} RETURNING *"),
        _ => format!("SELECT * FROM @ t WHERE {holds}"),
    };
    (text, false)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_table_answers_as_a_plain_one() {
    for (seed, layout) in (0..).zip(LAYOUTS) {
        let store = node::testing::memory_store().expect("an empty store");
        let options = InstanceOptions::default();
        let coordinator = store.coordinator(options.transaction_limits());
        let instance = Instance::open(coordinator, node::testing::real_env(), options).await;
        let instance = instance.expect("a new catalog");
        let mut client = Client::new(&instance, "phantom").await.expect("a session");
        let mut dice = Dice::new(seed);
        for sql in [
            &format!("CREATE TABLE parted (id int, a int, b smallint) {layout}"),
            "CREATE INDEX ON parted (a, b)",
            "CREATE TABLE plain AS SELECT n AS id, nullif(n % 9, 8) AS a, nullif(n / 9, 8)::smallint AS b FROM generate_series(0, 80) n",
            "INSERT INTO parted TABLE plain",
        ] {
            client.ok(sql).await;
        }
        let mut found = 0;
        for _ in 0..STATEMENTS {
            let (sql, is_ordered) = statement(&mut dice);
            let executor = pick(&mut dice, &["auto", "rows", "datafusion"]);
            client
                .ok(&format!("SET phantom.executor = {executor}"))
                .await;
            let mut answers = [Vec::new(), Vec::new()];
            for (rows, table) in answers.iter_mut().zip(["plain", "parted"]) {
                client.ok("BEGIN").await;
                *rows = client.ok(&sql.replace('@', table)).await;
                client.ok("ROLLBACK").await;
                if !is_ordered {
                    rows.sort();
                }
            }
            let [plain, parted] = answers;
            assert_eq!(plain, parted, "{sql} by {executor}, {layout}");
            found += usize::from(!plain.is_empty());
        }
        assert!(found > STATEMENTS / 2, "{found}");
    }
}

fn with_partitions(count: usize) -> Stage {
    let mut stage = Stage::new(0, 2);
    stage.ok(
        0,
        "CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id)",
    );
    for at in 0..count {
        let (from, to) = (10 * at, 10 * at + 10);
        stage.ok(
            0,
            &format!("CREATE TABLE t{at} PARTITION OF t FOR VALUES FROM ({from}) TO ({to})"),
        );
    }
    stage.ok(0, "INSERT INTO t VALUES (1, 1)");
    stage
}

#[test]
fn a_statement_about_one_row_locks_one_partition() {
    let mut stage = with_partitions(40);
    for sql in [
        "INSERT INTO t VALUES (2, 2)",
        "INSERT INTO t VALUES (1, 2) ON CONFLICT (id) DO UPDATE SET n = 3",
        "UPDATE t SET n = 2 WHERE id = 1",
        "DELETE FROM t WHERE id = 1",
        "SELECT * FROM t WHERE id = 1 FOR UPDATE",
    ] {
        stage.ok(0, "BEGIN");
        stage.ok(0, sql);
        // The table, the partition, the row, and what clears up after TRUNCATE.
        assert!(stage.lock_counts().0 < 8, "{sql}");
        stage.ok(1, "TRUNCATE t1");
        assert!(stage.act(1, "TRUNCATE t0").is_none(), "{sql}");
        stage.ok(0, "ROLLBACK");
        assert!(matches!(stage.answer(1), Some(Ok(_))), "{sql}");
        stage.ok(0, "INSERT INTO t VALUES (1, 1)");
    }
}

#[test]
fn a_row_that_waits_for_its_partition_finds_it_as_it_is_then() {
    for (change, value) in [
        ("INSERT INTO t VALUES (11, 7)", "7"),
        ("UPDATE t SET id = 11, n = n + 1 WHERE id = 1", "2"),
    ] {
        let mut stage = with_partitions(2);
        stage.ok(1, "BEGIN; TRUNCATE t1; CREATE UNIQUE INDEX ON t1 (n)");
        stage.ok(0, "BEGIN; INSERT INTO t VALUES (3, 3)");
        assert!(stage.act(0, change).is_none());
        stage.ok(1, "COMMIT");
        assert!(matches!(stage.answer(0), Some(Ok(_))), "{change}");
        stage.ok(0, "COMMIT");
        let found = stage.ok(1, &format!("SELECT id FROM t1 WHERE n = {value}"));
        assert_eq!(found, ["11"]);
    }
}

#[test]
fn a_row_goes_to_a_partition_that_came_while_it_waited() {
    let mut stage = with_partitions(1);
    stage.ok(
        0,
        "CREATE TABLE mid PARTITION OF t DEFAULT PARTITION BY LIST (id)",
    );
    stage.ok(0, "CREATE TABLE rest PARTITION OF mid DEFAULT");
    stage.ok(
        1,
        "BEGIN; CREATE TABLE own PARTITION OF mid FOR VALUES IN (50)",
    );
    stage.ok(0, "BEGIN");
    assert!(stage.act(0, "INSERT INTO t VALUES (50, 0)").is_none());
    stage.ok(1, "COMMIT");
    assert!(matches!(stage.answer(0), Some(Ok(_))));
    stage.ok(0, "COMMIT");
    assert_eq!(stage.ok(1, "SELECT id FROM own"), ["50"]);
}

#[test]
fn definitions_of_partitions_lock_the_parent_first_and_no_sibling() {
    let mut stage = with_partitions(3);
    stage.ok(0, "BEGIN; INSERT INTO t0 VALUES (2, 2)");
    stage.ok(1, "ALTER TABLE t DETACH PARTITION t2");
    stage.ok(
        1,
        "ALTER TABLE t ATTACH PARTITION t2 FOR VALUES FROM (20) TO (30)",
    );
    stage.ok(0, "INSERT INTO t VALUES (3, 3)");
    assert!(stage.act(1, "DROP TABLE t1").is_none());
    stage.ok(0, "UPDATE t SET n = 0");
    stage.ok(0, "COMMIT");
}
