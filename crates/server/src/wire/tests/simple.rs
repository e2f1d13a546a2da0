//! Startup, simple queries, COPY, the ends of a connection.

use super::Node;
use super::client::{frame, packet, query};
use crate::phase::Phase;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test]
async fn large_objects_are_reached_by_the_function_call_protocol() {
    /// With binary arguments and a binary result.
    fn call(function: u32, arguments: &[&[u8]]) -> Vec<u8> {
        let mut body = [
            &function.to_be_bytes()[..],
            &[0, 1, 0, 1, 0, arguments.len() as u8],
        ]
        .concat();
        for argument in arguments {
            body.extend((argument.len() as u32).to_be_bytes());
            body.extend(*argument);
        }
        frame(b'F', &[&body[..], &[0, 1]].concat())
    }
    let (lo_create, lo_open, lowrite, lo_get) = (715, 952, 955, 3458);
    let (object, for_writing) = ([0, 0, 0, 7], [0, 2, 0, 0]);
    let node = Node::new().await;
    let mut client = node.session().await;
    assert_eq!(
        client.ask(&[call(lo_create, &[&object])]).await,
        ["V [0, 0, 0, 7]", "Z I"]
    );
    client.ask(&[query("BEGIN")]).await;
    assert_eq!(
        client.ask(&[call(lo_open, &[&object, &for_writing])]).await,
        ["V [0, 0, 0, 0]", "Z T"]
    );
    assert_eq!(
        client.ask(&[call(lowrite, &[&[0; 4], &[1, 2, 3]])]).await,
        ["V [0, 0, 0, 3]", "Z T"]
    );
    client.ask(&[query("COMMIT")]).await;
    assert_eq!(
        client.ask(&[call(lo_get, &[&object])]).await,
        ["V [1, 2, 3]", "Z I"]
    );
    let closed = client.ask(&[call(lowrite, &[&[0; 4], &[4]])]).await;
    assert_eq!(
        closed,
        ["E ERROR 42704 invalid large-object descriptor: 0", "Z I"]
    );
}

#[tokio::test]
async fn startup_tells_parameters_and_the_cancel_key() {
    let node = Node::new().await;
    let mut client = node.connect();
    client.startup("phantom", "phantom").await;
    let greeting = client.until_ready().await;
    assert_eq!(greeting[0], "R [0, 0, 0, 0]");
    assert!(
        greeting.contains(&"S client_encoding UTF8".to_string()),
        "{greeting:?}"
    );
    assert_eq!(greeting[greeting.len() - 2], "K");
}

#[tokio::test]
async fn encryption_requests_are_answered_and_startup_goes_on() {
    let node = Node::new().await;
    let mut client = node.connect();
    for code in [80_877_103, 80_877_104] {
        client.send(&[packet(code, &[])]).await;
        assert_eq!(client.stream.read_u8().await.ok(), Some(b'N'));
    }
    client.startup("phantom", "phantom").await;
    assert_eq!(client.until_ready().await.pop().as_deref(), Some("Z I"));
}

#[tokio::test]
async fn strangers_and_unknown_databases_are_refused() {
    let node = Node::new().await;
    for (user, database, state) in [("nobody", "phantom", "28000"), ("phantom", "none", "3D000")] {
        let mut client = node.connect();
        client.startup(user, database).await;
        let answers = client.until_ready().await;
        assert!(
            answers[0].starts_with(&format!("E FATAL {state}")),
            "{answers:?}"
        );
        assert_eq!(answers[1], "closed");
    }
}

#[tokio::test]
async fn start_transaction_has_a_tag_of_its_own() {
    let node = Node::new().await;
    let mut client = node.session().await;
    assert_eq!(
        client.ask(&[query("START TRANSACTION")]).await,
        ["C START TRANSACTION", "Z T"]
    );
}

#[tokio::test]
async fn a_full_node_says_so() {
    let node = Node::new().await;
    let mut guests = Vec::new();
    for _ in 0..super::SLOTS {
        guests.push(node.session().await);
    }
    let mut client = node.connect();
    client.startup("phantom", "phantom").await;
    assert_eq!(
        client.answer().await,
        "E FATAL 53300 sorry, too many clients already"
    );
    // One leaves, one may come.
    let mut leaving = guests.pop().expect("a guest");
    leaving.send(&[frame(b'X', &[])]).await;
    leaving.task.await.expect("no panic");
    node.session().await;
}

#[tokio::test]
async fn simple_queries() {
    let node = Node::new().await;
    let mut client = node.session().await;
    assert_eq!(
        client
            .ask(&[query(
                "SELECT 1 AS one, NULL::text AS nothing; SELECT 'b' AS b"
            )])
            .await,
        [
            "T one:23:0|nothing:25:0",
            "D 1|NULL",
            "C SELECT 1",
            "T b:25:0",
            "D b",
            "C SELECT 1",
            "Z I"
        ]
    );
    assert_eq!(client.ask(&[query(" ")]).await, ["I", "Z I"]);
    let failed = client.ask(&[query("BEGIN; SELECT 1/0; SELECT 2")]).await;
    assert_eq!(failed[0], "C BEGIN");
    assert!(
        failed[failed.len() - 2].starts_with("E ERROR 22012"),
        "{failed:?}"
    );
    assert_eq!(failed.last().map(String::as_str), Some("Z E"));
    let refused = client.ask(&[query("SELECT 1")]).await;
    assert!(refused[0].starts_with("E ERROR 25P02"), "{refused:?}");
    assert_eq!(
        client.ask(&[query("ROLLBACK")]).await,
        ["C ROLLBACK", "Z I"]
    );
}

#[tokio::test]
async fn changed_settings_are_reported() {
    let node = Node::new().await;
    let mut client = node.session().await;
    assert_eq!(
        client.ask(&[query("SET application_name = 'x'")]).await,
        ["C SET", "S application_name x", "Z I"]
    );
}

#[tokio::test]
async fn many_rows_come_through_a_narrow_pipe() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let answers = client
        .ask(&[query(
            "SELECT g, repeat('x', 100) FROM generate_series(1, 5000) AS g",
        )])
        .await;
    assert_eq!(answers.len(), 5003, "{:?}", answers.last());
    assert_eq!(answers[5001], "C SELECT 5000");
}

#[tokio::test]
async fn copy_in_and_out() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .ask(&[query("CREATE TABLE t (a int PRIMARY KEY, b text)")])
        .await;
    client.send(&[query("COPY t FROM STDIN")]).await;
    assert_eq!(client.answer().await, "G [0, 0, 2, 0]");
    let done = client
        .ask(&[
            frame(b'd', b"1\tone\n2\t"),
            // Sync and Flush mean nothing in between.
            frame(b'H', &[]),
            frame(b'd', b"\\N\n"),
            frame(b'c', &[]),
        ])
        .await;
    assert_eq!(done, ["C COPY 2", "Z I"]);
    let out = client
        .ask(&[query("COPY (SELECT * FROM t ORDER BY a) TO STDOUT")])
        .await;
    assert_eq!(
        out,
        [
            "H [0, 0, 2, 0]",
            "d 1\tone\n",
            "d 2\t\\N\n",
            "c",
            "C COPY 2",
            "Z I"
        ]
    );
}

#[tokio::test]
async fn copy_tells_nulls_as_each_column_wants() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .ask(&[query("CREATE TABLE f (id int, a text, b text, c text)")])
        .await;
    let copied = client
        .ask(&[
            query(
                "COPY f FROM STDIN WITH (FORMAT csv, NULL 'nil', FORCE_NULL (a, c), \
                 FORCE_NOT_NULL (b, c))",
            ),
            frame(b'd', b"1,\"nil\",nil,\"nil\"\n2,nil,\"nil\",nil\n"),
            frame(b'c', &[]),
        ])
        .await;
    assert_eq!(copied[1], "C COPY 2");
    let rows = client.ask(&[query("SELECT * FROM f ORDER BY id")]).await;
    assert_eq!(rows[1..3], ["D 1|NULL|nil|NULL", "D 2|NULL|nil|nil"]);
}

#[tokio::test]
async fn a_copy_that_fails_drops_what_is_left_of_it() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client.ask(&[query("CREATE TABLE t (a int)")]).await;
    let failed = client
        .ask(&[
            query("COPY t FROM STDIN"),
            frame(b'd', b"nonsense\n"),
            frame(b'c', &[]),
        ])
        .await;
    assert!(failed[1].starts_with("E ERROR 22P02"), "{failed:?}");
    let aborted = client
        .ask(&[
            query("COPY t FROM STDIN"),
            frame(b'd', b"1\n"),
            frame(b'f', b"no more\0"),
        ])
        .await;
    assert_eq!(aborted[1], "E ERROR 57014 COPY from stdin failed: no more");
    let broken = client
        .ask(&[
            query("COPY t FROM STDIN"),
            query("SELECT 1"),
            frame(b'd', b"1\n"),
        ])
        .await;
    assert!(broken[1].starts_with("E ERROR 08P01"), "{broken:?}");
    assert_eq!(
        client.ask(&[query("SELECT count(*) AS n FROM t")]).await[1],
        "D 0"
    );
}

#[tokio::test]
async fn a_copy_ends_at_its_limit_though_the_client_says_nothing() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let table =
        query("CREATE TABLE t (a int); INSERT INTO t SELECT g FROM generate_series(1, 9) g");
    client.ask(&[table]).await;
    client.ask(&[query("SET statement_timeout = '50ms'")]).await;
    for sent in [&b""[..], b"1\n"] {
        client
            .send(&[query("COPY t FROM STDIN"), frame(b'd', sent)])
            .await;
        let ended = client.until_ready().await;
        let error = &ended[ended.len() - 2];
        assert!(error.starts_with("E ERROR 57014"), "{ended:?}");
        // What it says later is not taken for anything else.
        client.send(&[frame(b'd', b"2\n"), frame(b'c', &[])]).await;
    }
    // The limit holds for this statement, too.
    let reset = loop {
        let answers = client.ask(&[query("RESET statement_timeout")]).await;
        if !answers[0].starts_with("E ERROR 57014") {
            break answers;
        }
    };
    assert_eq!(reset, ["C RESET", "Z I"]);
    assert_eq!(
        client.ask(&[query("SELECT count(*) AS n FROM t")]).await[1],
        "D 9"
    );
}

#[tokio::test]
async fn a_statement_ends_at_its_limit_though_the_client_takes_no_rows() {
    let node = Node::new().await;
    let (mut idler, mut other) = (node.session().await, node.session().await);
    other
        .ask(&[query("CREATE TABLE t (a int); INSERT INTO t VALUES (1)")])
        .await;
    other.ask(&[query("SET lock_timeout = '30s'")]).await;
    let rows = "SELECT repeat('x', 1000) FROM generate_series(1, 100000000)";
    for unread in [rows.to_owned(), format!("COPY ({rows}) TO STDOUT")] {
        idler.ask(&[query("BEGIN")]).await;
        idler.ask(&[query("UPDATE t SET a = a + 1")]).await;
        idler
            .ask(&[query("SET LOCAL statement_timeout = '50ms'")])
            .await;
        idler.send(&[query(&unread)]).await;
        let waited = other.ask(&[query("UPDATE t SET a = 0")]).await;
        assert_eq!(waited[0], "C UPDATE 1", "its lock is free");
        let ended = idler.until_ready().await;
        let error = &ended[ended.len() - 2];
        assert!(error.starts_with("E ERROR 57014"), "{error}");
        idler.ask(&[query("ROLLBACK")]).await;
    }
}

#[tokio::test]
async fn a_bad_body_is_an_error_and_a_bad_frame_is_the_end() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let answers = client.ask(&[frame(b'Q', b"not terminated")]).await;
    assert!(answers[0].starts_with("E ERROR 08P01"), "{answers:?}");
    let answers = client.ask(&[frame(b'Q', b"SELECT '\xff'\0")]).await;
    assert!(answers[0].starts_with("E ERROR 22021"), "{answers:?}");
    let answers = client.ask(&[frame(b'F', &[0; 10])]).await;
    assert!(answers[0].starts_with("E ERROR 42883"), "{answers:?}");
    let answers = client.ask(&[b"Q\0\0\0\x01".to_vec()]).await;
    assert!(answers[0].starts_with("E FATAL 08P01"), "{answers:?}");
    assert_eq!(answers[1], "closed");

    let mut client = node.session().await;
    let answers = client.ask(&[b"!".to_vec()]).await;
    assert_eq!(answers[0], "E FATAL 08P01 invalid frontend message type 33");
}

#[tokio::test]
async fn a_cancel_request_stops_the_statement() {
    let node = Node::new().await;
    let mut client = node.connect();
    client.startup("phantom", "phantom").await;
    let key = loop {
        let tag = client.stream.read_u8().await.expect("a message");
        let length = client.stream.read_u32().await.expect("a length") as usize;
        let mut body = vec![0; length - 4];
        client.stream.read_exact(&mut body).await.expect("a body");
        if tag == b'K' {
            break body;
        }
    };
    client.until_ready().await;
    client
        .send(&[query(
            "SELECT count(*) FROM generate_series(1, 3000000) a, generate_series(1, 3000000) b",
        )])
        .await;
    // The wire layer reads the request only once the statement waits or yields, so until it is
    // heeded it is repeated.
    let stop = async {
        loop {
            let mut canceler = node.connect();
            canceler.send(&[packet(80_877_102, &key)]).await;
            canceler.task.await.expect("no panic");
            tokio::task::yield_now().await;
        }
    };
    let answers = tokio::select! {
        answers = client.until_ready() => answers,
        () = stop => Vec::new(),
    };
    assert!(
        answers.iter().any(|a| a.starts_with("E ERROR 57014")),
        "{answers:?}"
    );
}

#[tokio::test]
async fn a_node_that_stops_ends_idle_sessions() {
    let node = Node::new().await;
    let mut client = node.session().await;
    node.phase.send(Phase::Stopping).expect("a listener");
    assert_eq!(
        client.until_ready().await,
        [
            "E FATAL 57P01 terminating connection due to administrator command",
            "closed"
        ]
    );
}

#[tokio::test]
async fn a_node_that_drains_ends_sessions_outside_of_transactions() {
    let node = Node::new().await;
    let (mut idle, mut busy) = (node.session().await, node.session().await);
    busy.ask(&[query("BEGIN")]).await;
    node.phase.send(Phase::Leaving).expect("a listener");
    let end = [
        "E FATAL 57P01 terminating connection due to administrator command",
        "closed",
    ];
    assert_eq!(idle.until_ready().await, end);
    let answers = busy.ask(&[query("SELECT 1")]).await;
    assert!(answers.iter().any(|a| a.starts_with("D")), "{answers:?}");
    busy.send(&[query("COMMIT")]).await;
    let answers = busy.until_ready().await;
    assert_eq!(answers, ["C COMMIT", "Z I"]);
    assert_eq!(busy.until_ready().await, end);
}

#[tokio::test]
async fn a_node_that_serves_again_keeps_the_sessions_that_are_left() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client.ask(&[query("BEGIN")]).await;
    node.phase.send(Phase::Leaving).expect("a listener");
    client.ask(&[query("SELECT 1")]).await;
    node.phase.send(Phase::Serving).expect("a listener");
    client.ask(&[query("COMMIT")]).await;
    let answers = client.ask(&[query("SELECT 1")]).await;
    assert!(answers.iter().any(|a| a.starts_with("D")), "{answers:?}");
}

#[tokio::test]
async fn silence_in_a_transaction_is_ended() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client
        .ask(&[query("SET idle_in_transaction_session_timeout = '10ms'")])
        .await;
    client.ask(&[query("BEGIN")]).await;
    let answers = client.until_ready().await;
    assert!(answers[0].starts_with("E FATAL 25P03"), "{answers:?}");
}

#[tokio::test]
async fn a_client_that_vanishes_leaves_nothing_behind() {
    let node = Node::new().await;
    let mut client = node.session().await;
    client.ask(&[query("CREATE TABLE t (a int)")]).await;
    client.ask(&[query("BEGIN")]).await;
    client.ask(&[query("INSERT INTO t VALUES (1)")]).await;
    client.stream.shutdown().await.expect("the pipe closes");
    client.task.await.expect("no panic");
    let mut other = node.session().await;
    assert_eq!(
        other.ask(&[query("SELECT count(*) AS n FROM t")]).await[1],
        "D 0"
    );
    assert_eq!(node.server.instance.session_count(), 1);
}

#[tokio::test]
async fn a_statement_is_planned_once_for_each_catalog() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let mut run = async |sql: &str| {
        let answers = client.ask(&[query(sql)]).await;
        assert_eq!(answers.last().map(String::as_str), Some("Z I"));
        let failed = answers.iter().any(|line| line.starts_with('E'));
        assert!(!failed, "{sql}: {answers:?}");
        node.server.instance.plans.made()
    };
    run("CREATE TABLE planned (id int PRIMARY KEY)").await;
    run("SELECT id FROM planned WHERE id = 1").await;
    let before = run("SELECT id FROM planned WHERE id = 2").await;
    assert_eq!(run("SELECT id FROM planned WHERE id = 3").await, before);
    let created = run("ALTER TABLE planned ADD another int").await;
    let again = run("SELECT id FROM planned WHERE id = 4").await;
    assert_eq!(
        again,
        created + 1,
        "the plan of before the change is replaced"
    );
    assert_eq!(run("SELECT id FROM planned WHERE id = 5").await, again);
}

#[tokio::test]
async fn plans_outlast_the_temporary_relations_of_other_sessions() {
    let node = Node::new().await;
    let (mut definer, mut other) = (node.session().await, node.session().await);
    let made = || node.server.instance.plans.made();
    let select = [query("SELECT * FROM lasting")];
    other
        .ask(&[query("CREATE TABLE lasting AS SELECT 1")])
        .await;
    other.ask(&select).await;
    for (definition, own_row) in [
        ("CREATE TEMP TABLE beside (id serial PRIMARY KEY)", "D 1"),
        ("CREATE TEMP TABLE lasting AS SELECT 2", "D 2"),
        ("DISCARD TEMP", "D 1"),
    ] {
        definer.ask(&[query(definition)]).await;
        assert_eq!(definer.ask(&select).await[1], own_row);
        let before = made();
        assert_eq!(other.ask(&select).await[1], "D 1");
        assert_eq!(made(), before, "{definition}");
    }
}

#[tokio::test]
async fn a_transaction_that_defines_keeps_its_plans_apart() {
    let node = Node::new().await;
    let (mut definer, mut other) = (node.session().await, node.session().await);
    let made = || node.server.instance.plans.made();
    let select = [query("SELECT * FROM apart WHERE id = 1")];
    let table = "CREATE TABLE apart (id int PRIMARY KEY); INSERT INTO apart VALUES (1)";
    other.ask(&[query(table)]).await;
    let narrow = other.ask(&select).await;
    definer.ask(&[query("BEGIN; CREATE SEQUENCE s")]).await;
    definer.ask(&select).await;
    let before = made();
    assert_eq!(definer.ask(&select).await[1], "D 1");
    assert_eq!(other.ask(&select).await, narrow);
    assert_eq!(made(), before);

    let widen = "SAVEPOINT a; ALTER TABLE apart ADD b int DEFAULT 2";
    definer.ask(&[query(widen)]).await;
    assert_ne!(definer.ask(&select).await[1], "D 1");
    definer.ask(&[query("ROLLBACK TO a")]).await;
    assert_eq!(definer.ask(&select).await[1], "D 1");
}

#[tokio::test]
async fn rows_are_shown_by_what_their_implicit_transaction_has_set_locally() {
    let node = Node::new().await;
    let mut client = node.session().await;
    let noon = "SELECT timestamptz '2024-07-01 12:00Z'";
    let in_japan = format!("SET LOCAL timezone = 'Japan'; {noon}");
    for (sql, shown) in [(&in_japan[..], "21:00:00+09"), (noon, "12:00:00+00")] {
        let answer = client.ask(&[query(sql)]).await;
        assert!(answer.iter().any(|it| it.contains(shown)), "{answer:?}");
    }
}
