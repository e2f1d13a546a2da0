//! Which regions a statement asks.

use super::World;

const TABLES: &str = "
    CREATE TABLE users (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), email text UNIQUE, visits int DEFAULT 0)
        WITH (locality = 'regional by row');
    CREATE TABLE orders (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), buyer uuid REFERENCES users, email text REFERENCES users (email))
        WITH (locality = 'regional by row');
    CREATE TABLE invoices (id int PRIMARY KEY, buyer uuid REFERENCES users);
    CREATE TABLE stock (region text, item int, count int, PRIMARY KEY (region, item))
        WITH (locality = 'regional by row', region_column = region);
    CREATE TABLE taxes (id int PRIMARY KEY, rate int) WITH (locality = 'regional in us');
    CREATE TABLE levies (tax int PRIMARY KEY REFERENCES taxes ON DELETE CASCADE) WITH (locality = 'regional in us');
    INSERT INTO users (id, email, phantom_region) VALUES
        ('00000000-0000-0000-0000-000000000001', 'ann', 'us'), ('00000000-0000-0000-0000-000000000002', 'bo', 'asia')";

const ANN: &str = "'00000000-0000-0000-0000-000000000001'";
const BO: &str = "'00000000-0000-0000-0000-000000000002'";
const ALL: &str = "asia eu us";

/// Statements at a gateway in `us`, each with its answer and the regions that it asks.
async fn expect(statements: &[(&str, &str, &str)]) {
    let world = World::new().await;
    world.client("eu").await.ok(TABLES).await;
    let mut client = world.client("us").await;
    let mut wrong = Vec::new();
    for (sql, answer, regions) in statements {
        let sql = sql.replace("ANN", ANN).replace("BO", BO);
        let (found, asked) = world.trace(&mut client, &sql).await;
        if found.join(" ") != *answer || asked != *regions {
            wrong.push(format!("{sql}: {found:?}, asking {asked}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_within_a_region_asks_no_other() {
    let local = [
        ("SELECT email FROM users WHERE id = ANN", "ann"),
        ("SELECT visits FROM users WHERE email = 'ann'", "0"),
        ("SELECT email FROM users WHERE id = ANN FOR UPDATE", "ann"),
        ("SELECT email FROM users WHERE phantom_region = 'us'", "ann"),
        ("UPDATE users SET visits = 1 WHERE id = ANN", "UPDATE 1"),
        (
            "UPDATE users SET visits = 2 WHERE email = 'ann'",
            "UPDATE 1",
        ),
        ("INSERT INTO users DEFAULT VALUES", "INSERT 0 1"),
        (
            "INSERT INTO users VALUES (DEFAULT), (DEFAULT)",
            "INSERT 0 2",
        ),
        (
            "INSERT INTO orders (buyer, email) VALUES (ANN, 'ann')",
            "INSERT 0 1",
        ),
        (
            "INSERT INTO users (email) VALUES ('ann') ON CONFLICT DO NOTHING",
            "INSERT 0 0",
        ),
        (
            "INSERT INTO users (email) VALUES ('ann') ON CONFLICT (email) DO UPDATE SET visits = users.visits + 1 RETURNING visits",
            "3",
        ),
        (
            "INSERT INTO stock (item, count) VALUES (1, 5)",
            "INSERT 0 1",
        ),
        (
            "UPDATE stock SET count = 4 WHERE region = 'us' AND item = 1",
            "UPDATE 1",
        ),
        ("SELECT sum(count) FROM stock WHERE region = 'us'", "4"),
        (
            "DELETE FROM stock WHERE region = 'us' AND item = 1",
            "DELETE 1",
        ),
        ("DELETE FROM orders WHERE phantom_region = 'us'", "DELETE 1"),
        ("INSERT INTO taxes VALUES (1, 7)", "INSERT 0 1"),
        ("UPDATE taxes SET rate = 8 WHERE id = 1", "UPDATE 1"),
        ("SELECT rate FROM taxes", "8"),
        ("INSERT INTO levies VALUES (1)", "INSERT 0 1"),
        ("DELETE FROM taxes WHERE id = 1", "DELETE 1"),
    ];
    expect(&local.map(|(sql, answer)| (sql, answer, "us"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_not_near_is_asked_for_everywhere() {
    expect(&[
        ("SELECT email FROM users WHERE id = BO", "bo", ALL),
        ("SELECT visits FROM users WHERE email = 'nemo'", "", ALL),
        (
            "SELECT email FROM users WHERE id = BO AND phantom_region = 'asia'",
            "bo",
            "asia",
        ),
        ("UPDATE users SET visits = 1 WHERE id = BO", "UPDATE 1", ALL),
        ("INSERT INTO users (email) VALUES ('cy')", "INSERT 0 1", ALL),
        (
            "INSERT INTO users (id) VALUES (gen_random_uuid())",
            "INSERT 0 1",
            ALL,
        ),
        ("INSERT INTO orders (buyer) VALUES (BO)", "INSERT 0 1", ALL),
        // A row that moves keeps its keys, so the third region is not asked for them.
        (
            "UPDATE users SET phantom_region = 'eu' WHERE id = ANN",
            "UPDATE 1",
            "eu us",
        ),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_far_gateway_reserves_ever_more_values_of_a_sequence() {
    let world = World::new().await;
    let mut client = world.client("us").await;
    client.ok("CREATE SEQUENCE numbers").await;
    let mut far = 0;
    for expected in 1..=500 {
        let (value, asked) = world.trace(&mut client, "SELECT nextval('numbers')").await;
        assert_eq!(value, [expected.to_string()]);
        far += usize::from(asked.contains("system"));
    }
    assert_eq!(far, 5, "33, 65, 129, 257 and 513 values");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_of_sagas_asks_for_no_table() {
    let world = World::new().await;
    let mut client = world.client("us").await;
    client.ok(TABLES).await;
    let (_, asked) = world
        .trace(&mut client, "SELECT * FROM phantom.claim_step('mail', 1)")
        .await;
    assert!(!asked.contains("asia"), "{asked}");
    world.end().await;
}

/// While it has its table locked, each further one would keep the writers waiting for a shard that is far or silent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_definition_takes_one_snapshot_of_all_shards() {
    let world = World::new().await;
    let mut client = world.client("us").await;
    client.ok(TABLES).await;
    client.ok("INSERT INTO taxes VALUES (1, 1)").await;
    for sql in [
        "CREATE INDEX ON taxes (rate)",
        "ALTER TABLE taxes ADD FOREIGN KEY (rate) REFERENCES taxes",
    ] {
        world.asked.lock().clear();
        client.ok(sql).await;
        let asked = std::mem::take(&mut *world.asked.lock());
        let of_all = asked.iter().filter(|it| it.end.starts_with(&[0xff; 5]));
        assert_eq!(of_all.count(), 1, "{sql}");
    }
    world.end().await;
}
