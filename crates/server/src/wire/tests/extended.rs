//! Parse, Bind, Describe, Execute, Sync and their errors.

use super::Node;
use super::client::{bind, close, describe, execute, flush, frame, parse, query, sync};
use crate::phase::Phase;

#[tokio::test]
async fn a_pipeline_is_answered_in_order() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let answers = client
        .ask(&[
            parse("s", "SELECT $1::int + 1 AS n"),
            describe(b'S', "s"),
            bind("", "s", &[Some("41")], 0),
            describe(b'P', ""),
            execute("", 0),
            bind("", "s", &[None], 1),
            execute("", 0),
            bind("", "s", &[Some("1")], 1),
            execute("", 0),
            close(b'S', "s"),
            sync(),
        ])
        .await;
    assert_eq!(
        answers,
        [
            "1",
            "t 1 parameters",
            "T n:23:0",
            "2",
            "T n:23:0",
            "D 42",
            "C SELECT 1",
            "2",
            "D NULL",
            "C SELECT 1",
            "2",
            "D [0, 0, 0, 2]",
            "C SELECT 1",
            "3",
            "Z I"
        ]
    );
}

#[tokio::test]
async fn an_error_skips_to_sync() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .ask(&[query("CREATE TABLE t (a int PRIMARY KEY)")])
        .await;
    let answers = client
        .ask(&[
            parse("", "INSERT INTO t VALUES (1)"),
            bind("", "", &[], 0),
            execute("", 0),
            parse("", "SELECT * FROM missing"),
            bind("", "", &[], 0),
            execute("", 0),
            query("SELECT 'skipped'"),
            sync(),
        ])
        .await;
    assert_eq!(answers[..3], ["1", "2", "C INSERT 0 1"]);
    assert!(answers[3].starts_with("E ERROR 42P01"), "{answers:?}");
    assert_eq!(answers[4..], ["Z I"]);
    // The pipeline was one transaction.
    assert_eq!(
        client.ask(&[query("SELECT count(*) AS n FROM t")]).await[1],
        "D 0"
    );
}

#[tokio::test]
async fn portals_are_read_in_parts() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let answers = client
        .ask(&[
            parse("", "SELECT g FROM generate_series(1, 5) AS g"),
            bind("p", "", &[], 0),
            execute("p", 2),
            execute("p", 2),
            execute("p", 2),
            close(b'P', "p"),
            sync(),
        ])
        .await;
    assert_eq!(
        answers,
        [
            "1",
            "2",
            "D 1",
            "D 2",
            "s",
            "D 3",
            "D 4",
            "s",
            "D 5",
            "C SELECT 1",
            "3",
            "Z I"
        ]
    );
}

#[tokio::test]
async fn flush_sends_without_sync() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .send(&[parse("s", "SELECT 1 AS one"), describe(b'S', "s"), flush()])
        .await;
    assert_eq!(
        client.answers(3).await,
        ["1", "t 0 parameters", "T one:23:0"]
    );
    assert_eq!(client.ask(&[sync()]).await, ["Z I"]);
}

#[tokio::test]
async fn commands_without_rows_describe_as_no_data() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let answers = client
        .ask(&[
            parse("", "SET lock_timeout = 5"),
            describe(b'S', ""),
            bind("", "", &[], 0),
            describe(b'P', ""),
            execute("", 0),
            parse("", ""),
            bind("", "", &[], 0),
            execute("", 0),
            sync(),
        ])
        .await;
    assert_eq!(
        answers,
        [
            "1",
            "t 0 parameters",
            "n",
            "2",
            "n",
            "C SET",
            "1",
            "2",
            "I",
            "Z I"
        ]
    );
}

#[tokio::test]
async fn names_that_are_not_there() {
    let node = Node::new().await;
    let mut client = node.session().await;
    for (message, state) in [
        (bind("", "nope", &[], 0), "26000"),
        (execute("nope", 0), "34000"),
        (describe(b'S', "nope"), "26000"),
        (describe(b'P', "nope"), "34000"),
        (describe(b'X', "nope"), "08P01"),
        (frame(b'B', b"\0"), "08P01"),
    ] {
        let answers = client.ask(&[message, sync()]).await;
        assert!(
            answers[0].starts_with(&format!("E ERROR {state}")),
            "{answers:?}"
        );
        assert_eq!(answers.len(), 2);
    }
    // Closing what is not there is no error.
    assert_eq!(
        client.ask(&[close(b'P', "nope"), sync()]).await,
        ["3", "Z I"]
    );
}

#[tokio::test]
async fn wrong_numbers_of_parameters_and_formats() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let answers = client
        .ask(&[parse("s", "SELECT $1::int"), bind("", "s", &[], 0), sync()])
        .await;
    assert!(answers[1].starts_with("E ERROR 08P01"), "{answers:?}");
    let answers = client
        .ask(&[bind("", "s", &[Some("1")], 7), execute("", 0), sync()])
        .await;
    assert!(
        answers.iter().any(|a| a.starts_with("E ERROR")),
        "{answers:?}"
    );
}

#[tokio::test]
async fn copy_in_the_extended_protocol() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client.ask(&[query("CREATE TABLE t (a int)")]).await;
    // The Sync of the pipeline comes before the data, and counts for nothing there.
    client
        .send(&[
            parse("", "COPY t FROM STDIN"),
            bind("", "", &[], 0),
            execute("", 0),
            sync(),
        ])
        .await;
    assert_eq!(client.answers(3).await, ["1", "2", "G [0, 0, 1, 0]"]);
    let answers = client
        .ask(&[frame(b'd', b"1\n2\n"), frame(b'c', &[]), sync()])
        .await;
    assert_eq!(answers, ["C COPY 2", "Z I"]);
}

#[tokio::test]
async fn a_transaction_ends_with_execute_if_sync_is_known_to_follow() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .ask(&[query(
            "CREATE TABLE p (id int PRIMARY KEY); \
             CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p DEFERRABLE INITIALLY DEFERRED)",
        )])
        .await;
    let insert = [
        parse("", "INSERT INTO c VALUES (1, 1)"),
        bind("", "", &[], 0),
        execute("", 0),
    ];
    // What is wrong is found at the end of the transaction: before its statement has answered …
    let answers = client.ask(&[&insert[..], &[sync()]].concat()).await;
    assert_eq!(answers[..2], ["1", "2"]);
    assert!(answers[2].starts_with("E ERROR 23503"), "{answers:?}");
    assert_eq!(answers[3..], ["Z I"]);
    // … or after it, where more might follow.
    client.send(&[&insert[..], &[flush()]].concat()).await;
    assert_eq!(client.answers(3).await, ["1", "2", "C INSERT 0 1"]);
    let answers = client.ask(&[sync()]).await;
    assert!(answers[0].starts_with("E ERROR 23503"), "{answers:?}");
    assert_eq!(answers[1..], ["Z I"]);
}

#[tokio::test]
async fn queries_inside_of_other_statements_take_parameters() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client.ask(&[query("BEGIN")]).await;
    let run = |sql: &str, value: &str| {
        [
            parse("", sql),
            describe(b'S', ""),
            bind("", "", &[Some(value)], 0),
            execute("", 0),
            sync(),
        ]
    };
    let declare = "DECLARE c CURSOR FOR SELECT generate_series(1, $1) AS n";
    assert_eq!(
        client.ask(&run(declare, "3")).await,
        ["1", "t 1 parameters", "n", "2", "C DECLARE CURSOR", "Z T"]
    );
    assert_eq!(
        client.ask(&[query("FETCH ALL FROM c")]).await,
        ["T n:23:0", "D 1", "D 2", "D 3", "C FETCH 3", "Z T"]
    );
    let create = "CREATE TABLE made AS SELECT $1::int + 1 AS n";
    assert_eq!(
        client.ask(&run(create, "3")).await,
        ["1", "t 1 parameters", "n", "2", "C SELECT 1", "Z T"]
    );
    let answers = client
        .ask(&run("EXPLAIN SELECT n FROM made WHERE n = $1", "4"))
        .await;
    assert_eq!(
        answers[..4],
        ["1", "t 1 parameters", "T QUERY PLAN:25:0", "2"]
    );
    assert_eq!(answers.last().map(String::as_str), Some("Z T"));
    // Without the extended protocol nobody gives a value.
    let answers = client.ask(&[query("DECLARE d CURSOR FOR SELECT $1")]).await;
    assert!(answers[0].starts_with("E ERROR 42P02"), "{answers:?}");
}

/// A value of an enum is its label in both formats, under the type's own object id, alone and in arrays.
#[tokio::test]
async fn enums_are_bound_by_their_own_type() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .ask(&[query(
            "CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy'); CREATE TABLE t (m mood PRIMARY KEY, past mood[])",
        )])
        .await;
    let oid = client
        .ask(&[query(
            "SELECT 'mood'::regtype::oid::int, 'mood[]'::regtype::oid::int",
        )])
        .await;
    let ids: Vec<u32> = oid[1][2..]
        .split('|')
        .map(|id| id.parse().expect("an id"))
        .collect();
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat();
    let words = |words: &[u32]| -> Vec<u8> { words.iter().flat_map(|w| w.to_be_bytes()).collect() };
    let list = [words(&[1, 0, ids[0], 2, 1]), sized(b"ok"), sized(b"sad")].concat();
    // Two parameters, and all results, in the binary format.
    let bound = |label: &[u8]| {
        let head = b"\0\0\0\x01\0\x01\0\x02".to_vec();
        let body = [head, sized(label), sized(&list), b"\0\x01\0\x01".to_vec()].concat();
        frame(b'B', &body)
    };
    let insert = "INSERT INTO t VALUES ($1, $2) RETURNING m, past[1], past";
    let answers = client
        .ask(&[
            parse("", insert),
            bound(b"happy"),
            describe(b'P', ""),
            execute("", 0),
            sync(),
        ])
        .await;
    let (own, array) = (ids[0], ids[1]);
    assert_eq!(
        answers[2],
        format!("T m:{own}:1|past:{own}:1|past:{array}:1")
    );
    assert_eq!(answers[3], format!("D happy|ok|{list:?}"));
    let wrong = client
        .ask(&[parse("", insert), bound(b"glad"), execute("", 0), sync()])
        .await;
    let error = "E ERROR 22P02 invalid input value for enum mood: \"glad\"";
    assert_eq!(wrong[1], error);
    // A statement that was prepared before knows a label that came later.
    let later = "SELECT m FROM t WHERE m < $1";
    client.ask(&[parse("s", later), sync()]).await;
    client
        .ask(&[query("ALTER TYPE mood ADD VALUE 'wild'")])
        .await;
    let answers = client
        .ask(&[bind("", "s", &[Some("wild")], 0), execute("", 0), sync()])
        .await;
    assert_eq!(answers[1..], ["D happy", "C SELECT 1", "Z I"]);
}

#[tokio::test]
async fn answers_wait_for_a_sync_and_errors_do_not() {
    use futures::FutureExt;
    let node = Node::new().await;
    let (mut client, mut other) = (node.session().await, node.session().await);
    let run = |sql| [parse("", sql), bind("", "", &[], 0), execute("", 0)];
    other.ask(&[query("CREATE SEQUENCE s")]).await;
    client.send(&run("SELECT nextval('s')")).await;
    let has_run = [query("SELECT is_called FROM s")];
    while !other.ask(&has_run).await.contains(&"D t".to_string()) {}
    assert_eq!(client.answer().now_or_never(), None);
    assert_eq!(
        client.ask(&[sync()]).await,
        ["1", "2", "D 1", "C SELECT 1", "Z I"]
    );
    client.send(&run("SELEKT")).await;
    assert!(client.answer().await.contains("42601"));
}

#[tokio::test]
async fn a_notice_comes_while_its_statement_still_runs() {
    let node = Node::new().await;
    let (mut holder, mut client) = (node.session().await, node.session().await);
    holder.ask(&[query("SELECT pg_advisory_lock(1)")]).await;
    client
        .send(&[query(
            "DO 'BEGIN RAISE NOTICE ''half''; PERFORM pg_advisory_lock(1); END'",
        )])
        .await;
    assert!(client.answer().await.starts_with("N "));
    holder.ask(&[query("SELECT pg_advisory_unlock(1)")]).await;
    assert_eq!(client.until_ready().await, ["C DO", "Z I"]);
}

#[tokio::test]
async fn a_clause_that_is_not_kept_gets_a_notice() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let plain = client
        .ask(&[query("CREATE TABLE t (a text NOT NULL)")])
        .await;
    assert_eq!(plain, ["C CREATE TABLE", "Z I"]);
    let tuned = client
        .ask(&[query("ALTER TABLE t ALTER a SET STORAGE EXTERNAL")])
        .await;
    assert!(tuned[0].starts_with("N "), "{tuned:?}");
    assert_eq!(tuned[1..], ["C ALTER TABLE", "Z I"]);
}

#[tokio::test]
async fn a_session_is_ended_while_its_flush_waits_for_the_client() {
    let node = Node::new().await;
    let (mut client, mut other) = (node.session().await, node.session().await);
    let answers = client.ask(&[query("SELECT pg_backend_pid()")]).await;
    let pid: i32 = answers[1][2..].parse().expect("a number");
    let lock = [query("SELECT pg_advisory_lock(1)")];
    client.ask(&lock).await;
    // More than the pipe takes, and less than is sent unasked.
    let long = parse("", "SELECT repeat('x', 50000)");
    let frames = [long, bind("", "", &[], 0), execute("", 0), flush()];
    client.send(&frames).await;
    assert_eq!(client.answer().await, "1");
    assert!(node.server.instance.signal(pid, true));
    assert_eq!(other.ask(&lock).await[2..], ["C SELECT 1", "Z I"]);
}

#[tokio::test]
async fn descriptions_do_not_pile_up_for_a_client_that_does_not_read() {
    let node = Node::new().await;
    let (mut client, mut other) = (node.session().await, node.session().await);
    let wide = format!("SELECT 1{}", ", 1".repeat(99));
    client.ask(&[parse("s", &wide), sync()]).await;
    let mut frames = vec![describe(b'S', "s"); 100];
    frames.push(query("SELECT pg_advisory_lock(1)"));
    client.send(&frames).await;
    assert_eq!(client.answer().await, "t 0 parameters");
    let answers = other.ask(&[query("SELECT pg_try_advisory_lock(1)")]).await;
    assert_eq!(answers[1], "D t", "the query behind them has not run");
}

#[tokio::test]
async fn a_listener_hears_after_messages_that_need_no_sync() {
    let node = Node::new().await;
    let (mut client, mut other) = (node.session().await, node.session().await);
    client.ask(&[query("LISTEN c")]).await;
    let (data, done) = (frame(b'd', b"1\n"), frame(b'c', b""));
    client.send(&[data, done, close(b'S', "s"), flush()]).await;
    assert_eq!(client.answer().await, "3");
    other.ask(&[query("NOTIFY c")]).await;
    assert!(client.answer().await.starts_with('A'));
}

#[tokio::test]
async fn a_node_that_drains_waits_for_implicit_transactions() {
    let node = Node::new().await;
    let (mut piping, mut copying) = (node.session().await, node.session().await);
    let mut idle = node.session().await;
    idle.ask(&[query("CREATE TABLE t (a int)")]).await;
    let insert = parse("", "INSERT INTO t VALUES (1)");
    let frames = [insert, bind("", "", &[], 0), execute("", 0), flush()];
    piping.send(&frames).await;
    assert_eq!(piping.answers(3).await, ["1", "2", "C INSERT 0 1"]);
    copying.send(&[query("COPY t FROM STDIN")]).await;
    assert!(copying.answer().await.starts_with('G'));
    node.phase.send(Phase::Leaving).expect("a listener");
    let end = idle.until_ready().await;
    assert_eq!(piping.ask(&[sync()]).await, ["Z I"]);
    let rest = [frame(b'd', b"2\n"), frame(b'c', b"")];
    assert_eq!(copying.ask(&rest).await, ["C COPY 1", "Z I"]);
    assert_eq!(piping.until_ready().await, end);
    assert_eq!(copying.until_ready().await, end);
}

#[tokio::test]
async fn a_complete_statement_does_not_keep_its_turn_until_sync() {
    let node = Node::new().await;
    let (mut client, mut other) = (node.session().await, node.session().await);
    let groups = "SELECT count(*) FROM generate_series(1, 20000) g GROUP BY g HAVING count(*) > 1";
    let groups = parse("", groups);
    let frames = [groups, bind("", "", &[], 0), execute("", 0), flush()];
    client.send(&frames).await;
    assert_eq!(client.answers(3).await, ["1", "2", "C SELECT 0"]);
    let running = query("SELECT sum(running) FROM phantom.admission");
    assert_eq!(other.ask(&[running]).await[1], "D 1", "only this one");
}

#[tokio::test]
async fn a_binary_array_of_a_domain_names_the_domain() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client.ask(&[query("CREATE DOMAIN slug AS text")]).await;
    let binary = |sql| [parse("", sql), bind("", "", &[], 1), execute("", 0), sync()];
    let array = client.ask(&binary("SELECT '{}'::slug[]")).await;
    let header = "SELECT int8send(0) || int4send('slug'::regtype::oid::int)";
    assert_eq!(array, client.ask(&binary(header)).await);
}

#[tokio::test]
async fn a_cursor_is_a_portal_and_may_be_binary() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .ask(&[query(
            "DECLARE c BINARY CURSOR WITH HOLD FOR SELECT generate_series(1, 4) AS n",
        )])
        .await;
    assert_eq!(
        client.ask(&[query("FETCH c")]).await,
        ["T n:23:1", "D [0, 0, 0, 1]", "C FETCH 1", "Z I"]
    );
    // Bind says the formats, whatever DECLARE did.
    let fetch = [
        parse("", "FETCH c"),
        bind("", "", &[], 0),
        execute("", 0),
        sync(),
    ];
    assert_eq!(client.ask(&fetch).await[2], "D 2");
    let rest = [execute("c", 1), execute("c", 0), close(b'P', "c"), sync()];
    assert_eq!(
        client.ask(&rest).await,
        ["D 3", "s", "D 4", "C SELECT 1", "3", "Z I"]
    );
    let answers = client.ask(&[query("FETCH c")]).await;
    assert!(answers[0].starts_with("E ERROR 34000"), "{answers:?}");
}
