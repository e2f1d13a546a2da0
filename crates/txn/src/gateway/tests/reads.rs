//! Snapshots and scans.

use super::*;

#[test]
fn scans_cross_shards_in_both_directions() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 2);
    for (n, k) in ["b", "c", "h", "q", "r", "s"].into_iter().enumerate() {
        client.put(TxnId(n as u128), k);
    }
    let at = client.snapshot();
    let scan = |whole: Span, reverse: bool, limit: usize| {
        let mut rest = whole;
        let mut pages: Vec<String> = Vec::new();
        loop {
            let request = page(rest.clone(), at, reverse, limit);
            let page = client.wait(client.gateway.scan(request)).expect("readable");
            let keys = page.rows.iter().map(|(k, _, _)| k[0] as char);
            pages.push(keys.collect());
            match page.resume {
                Some(resume) if reverse => rest.end = resume,
                Some(resume) => rest.start = resume,
                None => return pages,
            }
        }
    };
    assert_eq!(scan(span("", "z"), false, 10), ["bc", "h", "qrs"]);
    assert_eq!(scan(span("", "z"), true, 10), ["srq", "h", "cb"]);
    assert_eq!(scan(span("", "z"), false, 2), ["bc", "h", "qr", "s"]);
    assert_eq!(scan(span("c", "r"), true, 1), ["q", "h", "c"]);
    // Shards without rows are passed over.
    assert_eq!(scan(span("d", "q"), false, 9), ["h", ""]);
    assert_eq!(scan(span("i", "q"), false, 9), [""]);
    assert_eq!(scan(span("i", "z"), false, 9), ["qrs"]);
    assert_eq!(scan(span("d", "h"), true, 9), [""]);
    assert_eq!(scan(span("x", "b"), false, 9), [""]);
}

/// Shards 2 to 401 begin at k000 to k399; store 1 holds all leases.
fn many_shards() -> Arc<Cluster> {
    let cluster = Cluster::new(3);
    for n in 0..400 {
        cluster.split(&format!("k{n:03}"), n + 2);
    }
    cluster
}

#[test]
fn one_lease_that_moved_does_not_make_a_snapshot_ask_for_every_shard() {
    let cluster = many_shards();
    let client = Client::at(&cluster, 2);
    cluster.move_lease(300, Some(3));
    Client::at(&cluster, 3).put(T1, "k298");
    cluster.asked();
    assert_eq!(client.get("k298"), Some(key("new")));
    assert!(cluster.asked().len() < 100);
}

#[test]
fn small_shards_share_pages_also_while_they_change() {
    let cluster = many_shards();
    let client = Client::at(&cluster, 2);
    let mut keys = Vec::from_iter((0..400).map(|n| format!("k{n:03}")));
    // More than its part of a page.
    keys.extend((0..9).map(|n| format!("k020-{n}")));
    keys.sort();
    for (n, k) in keys.iter().enumerate() {
        client.put(TxnId(n as u128), k);
    }
    let at = client.snapshot();
    cluster.move_lease(100, Some(3));
    cluster.split("k200-", 500);
    let (mut found, mut pages, mut next) = (Vec::new(), 0, Some(key("k")));
    while let Some(start) = next {
        let end = key("z");
        let request = page(Span { start, end }, at, false, 256);
        let page = client.wait(client.gateway.scan(request)).expect("readable");
        found.extend(page.rows.into_iter().map(|row| row.0));
        (pages, next) = (pages + 1, page.resume);
    }
    assert_eq!(found, Vec::from_iter(keys.iter().map(|k| key(k))));
    assert!(pages < 100, "{pages}");
}

#[test]
fn only_what_is_here_is_visited_and_its_changes_known() {
    let cluster = three_shards();
    let client = Client::at(&cluster, 2);
    client.put(T1, "h");
    let at = client.snapshot();
    let visit = |span: Span| {
        let mut seen = 0;
        let mut show = |_: &[u8], _: &[u8]| {
            seen += 1;
            Ok(())
        };
        let resume = client.gateway.visit(&page(span, at, false, 9), &mut show);
        (resume, seen)
    };
    assert_eq!(visit(span("g", "z")), (Some(Ok(Some(key("p")))), 1));
    assert_eq!(visit(span("g", "p")), (Some(Ok(None)), 1));
    assert_eq!(visit(span("a", "z")), (None, 0));
    assert_eq!(visit(span("z", "a")), (Some(Ok(None)), 0));
    let changes = |span| {
        client
            .gateway
            .changes(&span, Timestamp::ZERO, Timestamp::MAX)
    };
    assert!(matches!(changes(span("g", "p")), Changes::Keys(keys) if keys.len() == 1));
    assert_eq!(changes(span("g", "q")), Changes::Unknown);
    // Believed to be here, and is not any more.
    cluster.move_lease(2, Some(3));
    assert_eq!(visit(span("g", "p")), (None, 0));
    assert_eq!(changes(span("g", "p")), Changes::Unknown);
}

#[test]
fn a_snapshot_holds_what_was_acknowledged_in_its_scope() {
    let cluster = three_shards();
    let writer = Client::at(&cluster, 1);
    let reader = Client::at(&cluster, 2);
    writer.put(T1, "h");
    writer.put(T2, "x");
    reader.snapshot();
    let scope = [span("h", "i"), span("x", "y"), span("h", "j")];
    cluster.asked();
    let at = reader.gateway.read_timestamp(ReadScope::Spans(&scope));
    let at = reader.wait(at).expect("all answer");
    // Each store once, and the catalog's always.
    let mut asked = cluster.asked();
    asked.sort_unstable();
    let expected = [1, 2, 3].map(|store| (store, "read_timestamp"));
    assert_eq!(asked, expected);
    for k in ["h", "x"] {
        let found = reader.wait(reader.gateway.get(k.as_bytes(), at));
        assert!(found.expect("readable").is_some(), "{k}");
    }
    reader
        .wait(reader.gateway.read_timestamp(ReadScope::Spans(&[])))
        .expect("the catalog's shard answers");
    assert_eq!(cluster.asked().last(), Some(&(1, "read_timestamp")));
}

#[test]
fn a_snapshot_by_an_old_map_holds_what_was_written_after_a_split() {
    let cluster = Cluster::new(3);
    let reader = Client::at(&cluster, 2);
    cluster.split("m", 2);
    cluster.move_lease(2, Some(3));
    let writer = Client::at(&cluster, 3);
    for n in 0..10_000 {
        writer.commit(write(TxnId(n), &["x"])).expect("committed");
    }
    let at = reader
        .gateway
        .read_timestamp(ReadScope::Spans(&[span("a", "z")]));
    let at = reader.wait(at).expect("both answer");
    let newest = writer.wait(writer.gateway.newest_version(b"x"));
    assert!(Some(at) >= newest.expect("readable"));
}

#[test]
fn reads_in_the_past_find_the_near_replica_that_was_made_later() {
    const PAST: Timestamp = Timestamp(1);
    let get = |client: &Client| {
        let found = client.wait(client.gateway.get(b"a", PAST));
        found.expect("readable");
    };
    let scan = |client: &Client| {
        let request = page(span("a", "b"), PAST, false, 10);
        client.wait(client.gateway.scan(request)).expect("readable");
    };
    let locate = |client: &Client| {
        client.gateway.locate(&span("a", "b"), PAST);
    };
    for read in [get, scan, locate] {
        let cluster = Cluster::new(3);
        let near = cluster.state.lock().shards[0].replicas.remove(1);
        let client = Client::at(&cluster, 4);
        client.gateway.set_far_stores([1, 3].map(StoreId).into());
        {
            let shard = &mut cluster.state.lock().shards[0];
            shard.replicas.push(near);
            shard.generation += 1;
        }
        let lag = cluster
            .world
            .env()
            .clock
            .sleep(2 * crate::gateway::NEAREST_LAG);
        cluster.world.run(lag);
        for _ in 0..3 {
            read(&client);
            cluster.world.settle();
        }
        let checks = cluster.asked().into_iter();
        assert_eq!(checks.filter(|it| it.1 == "read_timestamp").count(), 1);
        let router = client.gateway.router();
        let nearer = client.gateway.shared.nearer_store(&router.route(b"a"));
        assert_eq!(nearer, Some(StoreId(2)));
    }
}

#[test]
fn a_region_that_is_cut_off_reads_the_past_after_a_search_for_the_lease_holder() {
    const PAST: Timestamp = Timestamp(1);
    let catalog = ReadScope::Spans(&[]);
    // Store 2 has the region's replica, and store 4 has none.
    for gateway in [2, 4] {
        let cluster = Cluster::new(3);
        let client = Client::at(&cluster, gateway);
        client.gateway.set_far_stores([1, 3].map(StoreId).into());
        {
            let mut state = cluster.state.lock();
            state.down.extend([1, 3].map(StoreId));
            state.hints = false;
        }
        let newest = client.wait(client.gateway.read_timestamp(catalog));
        newest.expect_err("there is no lease holder");
        let believed = client.gateway.router().route(b"a").holder;
        assert_eq!(believed, Some(StoreId(2)));
        let closed = client.wait(client.gateway.closed_timestamp(catalog, PAST));
        assert_eq!(closed.expect("the near replica answers"), PAST);
    }
}
