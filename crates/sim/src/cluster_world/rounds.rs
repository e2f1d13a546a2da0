//! How often a commit or a query crosses the network before its client is answered. Disks and processors take no time here, so it is
//! read off the clock.

use super::client::Gateway;
use super::*;
use bytes::Bytes;
use sql::instance::{Instance, InstanceOptions, StartupParams};
use sql::response::Response;
use sql::session::Session;
use txn::LockedRow;
use txn::kv::{Isolation, LockMode, ReadScope, WaitPolicy};
use types::Result;

/// One way between two nodes.
const LATENCY_NANOS: u64 = 10 * MILLI;
const SHARDS: u8 = 8;

fn key(shard: u8) -> Vec<u8> {
    vec![b'r', shard]
}

/// Writes one row in each of these shards, or reads one if there are none. Says how long the commit took.
async fn commit(gateway: &Gateway, shards: &[u8]) -> Result<u64> {
    let (clock, coordinator) = (&gateway.env.clock, &gateway.coordinator);
    let mut txn = coordinator.begin(Isolation::ReadCommitted, shards.is_empty());
    txn.begin_statement(ReadScope::All).await?;
    txn.get(&key(0)).await?;
    let forever = WaitPolicy::Wait {
        deadline_nanos: None,
    };
    for shard in shards {
        txn.lock(&key(*shard), LockMode::Exclusive, forever).await?;
        txn.put(key(*shard), Bytes::from_static(b"written"))?;
    }
    let before = clock.monotonic_nanos();
    txn.commit().await?;
    Ok(clock.monotonic_nanos() - before)
}

/// How many rounds the second of two such commits takes: the first one after others have read waits for them.
async fn rounds(gateway: &Gateway, shards: &[u8]) -> Result<u64> {
    commit(gateway, shards).await?;
    let took = commit(gateway, shards).await?;
    // Clocks drift by some millionths.
    Ok((took + MILLI) / (2 * LATENCY_NANOS))
}

/// Gives each key a shard, and the leases time to spread.
async fn split(gateway: &Gateway) -> Result<()> {
    for shard in 1..SHARDS {
        let at = key(shard).into();
        gateway.store.split_at(at, "the test asks for it").await?;
    }
    gateway.env.clock.sleep(Duration::from_secs(5)).await;
    Ok(())
}

fn distant_nodes() -> World {
    nodes_apart(LATENCY_NANOS)
}

/// Three nodes that are well.
fn nodes_apart(latency_nanos: u64) -> World {
    with_copies(3, latency_nanos)
}

fn with_copies(copies: usize, latency_nanos: u64) -> World {
    let options = Options {
        faults: Some(Vec::new()),
        ..Options::default()
    };
    let mut world = World::new(1, &options);
    world.options.manager.replication_factor = copies;
    for node in world.nodes() {
        world.start(node);
    }
    world.await_formation().expect("a cluster");
    let all_serve = |world: &mut World| world.board.lock().gateways.len() == 3;
    assert_eq!(world.run_until_done(10 * SECOND, all_serve), Ok(true));
    for from in world.nodes() {
        for to in world.nodes().filter(|to| *to != from) {
            let latency = latency_nanos..latency_nanos + 1;
            world.network.slow_down(from, to, latency);
        }
    }
    world
}

#[test]
fn a_commit_takes_one_round_over_however_many_shards_and_none_without_writes() {
    let mut world = distant_nodes();
    let took = world.carry_out(NodeId(1), async |gateway| -> Result<[u64; 4]> {
        split(&gateway).await?;
        let all: Vec<u8> = (0..SHARDS).collect();
        let (here, _) = here_and_elsewhere(&gateway);
        assert!((2..all.len()).contains(&here.len()), "{here:?}");
        Ok([
            rounds(&gateway, &[]).await?,
            rounds(&gateway, &here[..1]).await?,
            rounds(&gateway, &here).await?,
            // The way to the other nodes and back takes as long as a round.
            rounds(&gateway, &all).await?,
        ])
    });
    assert_eq!(took, [0, 1, 1, 2]);
}

/// The shards whose lease is at the gateway, and the others.
fn here_and_elsewhere(gateway: &Gateway) -> (Vec<u8>, Vec<u8>) {
    let (router, leases) = (gateway.store.router(), gateway.store.leases());
    (0..SHARDS).partition(|at| {
        let shard = router.route(&key(*at)).shard.id;
        leases.iter().any(|lease| lease.shard == shard)
    })
}

#[test]
fn writers_of_the_same_rows_in_several_shards_take_one_round_each() {
    const WRITERS: u8 = 10;
    let took = distant_nodes().carry_out(NodeId(1), async |gateway| -> Result<u64> {
        split(&gateway).await?;
        let (here, _) = here_and_elsewhere(&gateway);
        assert!(here.len() > 1);
        commit(&gateway, &here).await?;
        let (before, mut last) = (gateway.env.clock.monotonic_nanos(), Bytes::from("written"));
        for number in 0..WRITERS {
            let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, false);
            let next = Bytes::from(vec![number]);
            for shard in &here {
                let row = txn.lock_and_get(&key(*shard), LockMode::Exclusive, WaitPolicy::NoWait);
                assert_eq!(row.await?, LockedRow::Unchanged(Some(last.clone())));
                txn.put(key(*shard), next.clone())?;
            }
            txn.commit().await?;
            last = next;
        }
        Ok((gateway.env.clock.monotonic_nanos() - before + MILLI) / (2 * LATENCY_NANOS))
    });
    assert_eq!(took, u64::from(WRITERS));
}

#[test]
fn a_commit_over_shards_is_answered_before_its_apply_and_outlives_a_node_that_never_applies_it() {
    let mut world = distant_nodes();
    let engine = Arc::clone(
        &world
            .host(NodeId(1))
            .running
            .as_ref()
            .expect("it runs")
            .engine,
    );
    let here = world.carry_out(NodeId(1), async move |gateway| {
        split(&gateway).await?;
        let (here, _) = here_and_elsewhere(&gateway);
        assert!(here.len() > 1);
        // Ends the read leases, and leaves nothing to apply.
        commit(&gateway, &here).await?;
        gateway.env.clock.sleep(Duration::from_millis(45)).await;
        let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, false);
        for shard in &here {
            txn.put(key(*shard), Bytes::from_static(b"not applied"))?;
        }
        let fill = async {
            // The entries are synced here, and on their way to a follower.
            (gateway.env.clock.sleep(Duration::from_nanos(LATENCY_NANOS))).await;
            engine.set_full(true);
        };
        futures::join!(txn.commit(), fill).0?;
        Ok(here)
    });
    world.kill(NodeId(1), 60 * SECOND);
    world.carry_out(NodeId(2), async move |gateway| {
        let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, true);
        txn.begin_statement(ReadScope::All).await?;
        for shard in here {
            assert_eq!(txn.get(&key(shard)).await?, Some("not applied".into()));
        }
        Ok(())
    });
}

#[test]
fn a_writer_does_not_wait_for_a_serializable_reader_that_has_ended() {
    let took = distant_nodes().carry_out(NodeId(1), async |gateway| -> Result<u64> {
        split(&gateway).await?;
        let (here, elsewhere) = here_and_elsewhere(&gateway);
        let mut txn = gateway.coordinator.begin(Isolation::Serializable, false);
        txn.begin_statement(ReadScope::All).await?;
        txn.get(&key(elsewhere[0])).await?;
        txn.lock(&key(here[0]), LockMode::Exclusive, WaitPolicy::NoWait)
            .await?;
        txn.put(key(here[0]), Bytes::new())?;
        txn.commit().await?;
        commit(&gateway, &elsewhere[..1]).await
    });
    // The way there and back, and a round.
    assert_eq!((took + MILLI) / (2 * LATENCY_NANOS), 2);
}

#[test]
fn a_fixed_snapshot_lacks_what_a_node_with_a_slower_clock_commits_next() {
    let mut world = distant_nodes();
    world.carry_out(NodeId(1), async |gateway| split(&gateway).await);
    world.strike(Fault::Clock {
        node: NodeId(2),
        error_micros: 100_000,
        drift_ppm: 0,
    });
    let writer = world.board.lock().gateways[&NodeId(3)].clone();
    let row = key(here_and_elsewhere(&writer).0[0]);
    let seen = world.carry_out(NodeId(1), async move |reader| {
        let mut seen = 0;
        for number in 0..10 {
            let value = Bytes::from(vec![number]);
            let mut writing = writer.coordinator.begin(Isolation::ReadCommitted, false);
            writing.put(row.clone(), value.clone())?;
            let mut reading = reader.coordinator.begin(Isolation::RepeatableRead, true);
            reading.begin_statement(ReadScope::All).await?;
            reading.fix_snapshot().await;
            writing.commit().await?;
            seen += u8::from(reading.get(&row).await? == Some(value));
        }
        Ok(seen)
    });
    assert_eq!(seen, 0);
}

#[test]
fn the_prepares_of_a_commit_share_one_sync_and_one_message_at_each_node() {
    const COMMITS: usize = 31;
    let mut world = nodes_apart(MILLI / 5);
    let engine = |node| Arc::clone(&world.host(node).running.as_ref().expect("it runs").engine);
    let engines = [1, 2, 3].map(NodeId).map(engine);
    let network = world.network.clone();
    // With equal ways, messages of both other nodes reach the gateway at one moment, and it often syncs twice.
    network.slow_down(NodeId(2), NodeId(1), MILLI / 10..MILLI / 10 + 1);
    let (mut counts, mut messages) = world.carry_out(NodeId(1), async move |gateway| {
        split(&gateway).await?;
        let (all, mut counts, mut messages) = (Vec::from_iter(0..SHARDS), Vec::new(), Vec::new());
        let syncs = || engines.iter().map(|engine| engine.syncs()).sum::<u64>();
        for _ in 0..COMMITS {
            // Until the last outcome is everywhere.
            gateway.env.clock.sleep(Duration::from_millis(45)).await;
            let (before, sent) = (syncs(), network.stats().messages_sent);
            commit(&gateway, &all).await?;
            counts.push(syncs() - before);
            messages.push(network.stats().messages_sent - sent);
        }
        Ok((counts, messages))
    });
    // Some meet heartbeats, read leases, or what earlier commits have left to do.
    counts.sort_unstable();
    assert_eq!(counts[COMMITS / 5], 3, "{counts:?}");
    // Each leader asks one follower, which answers. Two more release locks. Unlike in the server, calls that arrive together are tasks of
    // their own here, so a store may send one prepare ahead of the others.
    messages.sort_unstable();
    assert_eq!(messages[COMMITS / 10], 8, "{messages:?}");
}

/// How many rows the last of these statements gives.
async fn run(session: &mut Session, sql: &str) -> Result<usize> {
    let (mut query, mut rows) = (session.simple(sql), 0);
    while let Some(response) = session.next_simple(&mut query).await {
        if let Response::Rows { set, .. } = response? {
            rows = set.collect().await?.len();
        }
    }
    Ok(rows)
}

const SHOP: &str = "
    CREATE TABLE customers (id int PRIMARY KEY, name text);
    CREATE TABLE orders (id int PRIMARY KEY, customer int);
    CREATE TABLE items (id int PRIMARY KEY, \"order\" int);
    INSERT INTO customers SELECT g, 'c' || g FROM generate_series(1, 1000) g;
    INSERT INTO orders SELECT g, 1 + g * 7 % 1000 FROM generate_series(1, 1000) g;
    INSERT INTO items SELECT g, 1 + g * 3 % 1000 FROM generate_series(1, 1000) g;
    ANALYZE";
const JOIN: &str = "SELECT c.name FROM items i JOIN orders o ON o.id = i.\"order\" JOIN customers c ON c.id = o.customer";

/// At a node without the lease, each time just after a write: the rows of these queries, and the round trips that they take.
fn rows_and_round_trips(
    mut world: World,
    latency_nanos: u64,
    setup: &'static str,
    queries: Vec<String>,
) -> Vec<(usize, u64)> {
    let is_holder =
        |world: &World, node| !world.board.lock().gateways[&node].store.leases().is_empty();
    let far = world
        .nodes()
        .find(|node| !is_holder(&world, *node))
        .expect("one shard has one lease");
    world.carry_out(far, async move |gateway| -> Result<Vec<(usize, u64)>> {
        let options = InstanceOptions::default();
        let instance =
            Instance::open(gateway.coordinator.clone(), gateway.env.clone(), options).await?;
        let (user, database) = ("phantom".into(), "phantom".into());
        let mut session = instance
            .connect(StartupParams {
                user,
                database,
                ..StartupParams::default()
            })
            .await?;
        run(&mut session, SHOP).await?;
        run(&mut session, setup).await?;
        let mut took = Vec::new();
        for sql in queries {
            run(&mut session, &sql).await?;
            run(&mut session, &sql).await?;
            // The first ends the read lease by which this node would answer by itself. Followers put the second off.
            for id in [1, 2] {
                let write = format!("UPDATE customers SET name = name || '.' WHERE id = {id}");
                run(&mut session, &write).await?;
            }
            let before = gateway.env.clock.monotonic_nanos();
            let rows = run(&mut session, &sql).await?;
            let nanos = gateway.env.clock.monotonic_nanos() - before;
            took.push((rows, (nanos + latency_nanos / 10) / (2 * latency_nanos)));
        }
        Ok(took)
    })
}

#[test]
fn a_join_by_keys_takes_one_exchange_for_each_table_however_many_rows() {
    let queries = ["i.id = 5", "i.id BETWEEN 1 AND 40"].map(|it| format!("{JOIN} WHERE {it}"));
    let took = rows_and_round_trips(distant_nodes(), LATENCY_NANOS, "", queries.into());
    // A first row that is known by its key comes with the snapshot; a range takes an exchange of its own.
    assert_eq!(took, [(1, 3), (40, 4)]);
}

#[test]
fn a_long_query_reads_the_latest_writes_at_its_own_replica() {
    let next = "SELECT id FROM orders WHERE id >= i.id ORDER BY id LIMIT 1";
    let query = format!("{JOIN} WHERE c.name || ({next}) LIKE '%.%'");
    let setup = "SET phantom.executor = rows";
    let took = rows_and_round_trips(nodes_apart(MILLI), MILLI, setup, vec![query]);
    // For the snapshot, and to catch up.
    assert_eq!(took, [(2, 2)]);
}

#[test]
fn a_replica_skips_deleted_rows_only_as_of_their_snapshot() {
    let setup = "SET phantom.executor = rows; DELETE FROM items WHERE id <= 50";
    let with_first = |id| {
        format!(
            "{JOIN} WHERE (SELECT id FROM items WHERE id + c.id > 0 ORDER BY id LIMIT 1) = {id}"
        )
    };
    let insert = "INSERT INTO items VALUES (7, 1) ON CONFLICT DO NOTHING";
    let queries = vec![with_first(51), insert.to_owned(), with_first(7)];
    let took = rows_and_round_trips(nodes_apart(MILLI), MILLI, setup, queries);
    assert_eq!([took[0], took[2]], [(950, 2), (951, 2)]);
}

#[test]
fn without_a_replica_a_long_query_gets_all_keys_and_pages() {
    let setup = "SET phantom.executor = rows;
        CREATE TABLE wide (id int PRIMARY KEY, filler text);
        INSERT INTO wide SELECT g, repeat('x', 4000) FROM generate_series(1, 400) g";
    let queries = [
        "SELECT FROM generate_series(3000, 1, -1) g, LATERAL (SELECT FROM items WHERE id = g LIMIT 1) i",
        "SELECT FROM wide w LEFT JOIN items i USING (id) WHERE length(w.filler) > i.id",
    ];
    let took = rows_and_round_trips(
        with_copies(1, MILLI),
        MILLI,
        setup,
        queries.map(String::from).into(),
    );
    assert_eq!([took[0].0, took[1].0], [1000, 400]);
}
