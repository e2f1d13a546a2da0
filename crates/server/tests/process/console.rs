//! The console's HTTP addresses: who may come in, what a token is good for, and what SQL can do there.
//! `cargo xtask console` tries its pages in a browser.

use crate::cluster::{number, until};
use crate::login_rules::{OLD_ROLE, with_rules};
use crate::node::{DEADLINE, Node, start};
use rcgen::{CertifiedKey, generate_simple_self_signed};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::rustls::{self, ClientConfig, ClientConnection, RootCertStore, StreamOwned};

const LOCAL: &str = "Host: localhost:5452\r\nContent-Type: application/json\r\n";
/// A name that may have been made to point to this machine.
const NAMED: &str = "Host: db.example.com\r\nContent-Type: application/json\r\n";

struct Reply {
    status: u16,
    head: String,
    body: String,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.body))
    }

    fn token(&self) -> String {
        let token = self.json()["token"].as_str().map(str::to_owned);
        token.unwrap_or_else(|| panic!("no token: {}", self.body))
    }
}

fn send(stream: &mut impl Write, line: &str, headers: &str, body: &str) {
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.1\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).expect("a request");
}

fn exchange(mut stream: impl Read + Write, line: &str, headers: &str, body: &str) -> Reply {
    send(&mut stream, line, headers, body);
    let mut answer = Vec::new();
    // A node that has not read all of a request resets the connection after its answer.
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8(answer).expect("text");
    let (head, body) = answer.split_once("\r\n\r\n").expect("HTTP's shape");
    Reply {
        status: head[9..12].parse().expect("a status"),
        head: head.to_owned(),
        body: body.to_owned(),
    }
}

fn socket(node: &Node) -> TcpStream {
    let stream = TcpStream::connect(node.http).expect("HTTP listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    stream
}

fn log_in(node: &Node, headers: &str, user: &str, password: &str) -> Reply {
    let body = json!({"user": user, "password": password, "database": "phantom"});
    exchange(socket(node), "POST /api/login", headers, &body.to_string())
}

fn with_token(headers: &str, token: &str) -> String {
    format!("{headers}Authorization: Bearer {token}\r\n")
}

fn ask(node: &Node, headers: &str, mut script: Value) -> Reply {
    script["database"] = json!("phantom");
    exchange(socket(node), "POST /api/sql", headers, &script.to_string())
}

/// The headers of a superuser who has logged in.
fn superuser(node: &Node) -> String {
    with_token(LOCAL, &log_in(node, LOCAL, "phantom", "").token())
}

#[test]
fn every_file_is_served_and_may_load_nothing_of_others() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let get = |path: &str| exchange(socket(&node), &format!("GET {path}"), LOCAL, "");
    let index = get("/");
    for wanted in ["default-src 'none'", "frame-ancestors 'none'", "nosniff"] {
        assert!(index.head.contains(wanted), "{}", index.head);
    }
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
    for below in ["", "pages/"] {
        for entry in std::fs::read_dir(sources.join(below)).expect("the sources") {
            let entry = entry.expect("an entry");
            let name = entry.file_name().into_string().expect("a name");
            let served = match name.as_str() {
                "pages" => continue,
                "index.html" => get("/"),
                name => get(&format!("/console/{below}{name}")),
            };
            let source = std::fs::read_to_string(entry.path()).expect("a file");
            assert!(served.body == source, "{name} is not served");
        }
    }
    assert_eq!(get("/console/../Cargo.toml").status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_sites_get_nothing_and_a_token_ends_with_its_password() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let run = async |sql| client.batch_execute(sql).await.expect(sql);
    run("CREATE ROLE ann LOGIN PASSWORD 'größe'; CREATE TABLE secrets (id int)").await;
    let who = |headers: &str| ask(&node, headers, json!({"sql": "SELECT current_user"}));

    // What a page of another site can make a browser send.
    let foreign = format!("{LOCAL}Origin: http://localhost:8080\r\n");
    let form = "Host: localhost\r\nContent-Type: text/plain\r\n";
    let proxied = format!("{LOCAL}X-Forwarded-For: 192.0.2.1\r\n");
    let lookalike = LOCAL.replace("localhost", "127.0.0.1.example.com");
    for (headers, status) in [
        (&*foreign, 403),
        (form, 403),
        (NAMED, 401),
        (&*lookalike, 401),
        (&*proxied, 401),
    ] {
        let reply = log_in(&node, headers, "phantom", "");
        assert_eq!(reply.status, status, "{headers}");
    }
    let preflight = exchange(socket(&node), "OPTIONS /api/login", &foreign, "");
    assert!(!preflight.head.contains("access-control"));
    assert_eq!(who(LOCAL).status, 401);
    assert_eq!(who(&with_token(LOCAL, "guessed")).status, 401);
    assert_eq!(log_in(&node, LOCAL, "ann", &"x".repeat(9000)).status, 413);

    let own = format!("{LOCAL}Origin: http://localhost:5452\r\n");
    let trusted = log_in(&node, &own, "phantom", "").token();
    assert_eq!(who(&with_token(&own, &trusted)).status, 200);
    assert_eq!(who(&with_token(NAMED, &trusted)).status, 401);
    let leaving = with_token(LOCAL, &trusted);
    exchange(socket(&node), "POST /api/logout", &leaving, "{}");
    assert_eq!(who(&leaving).status, 401);

    let wrong = log_in(&node, NAMED, "ann", "grosse");
    assert_eq!(wrong.json()["error"]["code"], "28P01");
    let unknown = log_in(&node, NAMED, "bob", "größe");
    assert_eq!(unknown.body.replace("bob", "ann"), wrong.body);
    let ann = || with_token(NAMED, &log_in(&node, NAMED, "ann", "größe").token());
    let first = ann();
    assert_eq!(who(&first).json()["results"][0]["rows"], json!([["ann"]]));
    let peek = ask(&node, &first, json!({"sql": "TABLE secrets"}));
    assert_eq!(peek.json()["error"]["code"], "42501");
    run("ALTER ROLE ann PASSWORD 'größe'").await;
    assert_eq!(who(&first).status, 401);
    let second = ann();
    run("ALTER ROLE ann VALID UNTIL '2000-01-01'").await;
    assert_eq!(who(&second).status, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_text_makes_a_reading_request_write() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let client = node.connect().await;
    let schema = "CREATE TABLE t (id serial);
        CREATE FUNCTION sneak() RETURNS int LANGUAGE sql SECURITY DEFINER
            SET default_transaction_read_only = off AS 'INSERT INTO t VALUES (1) RETURNING id'";
    client.batch_execute(schema).await.expect("a schema");
    let headers = superuser(&node);
    let pid = number(&client, "SELECT pg_backend_pid()::int8").await;
    for sql in [
        "INSERT INTO t VALUES (1)",
        "SET TRANSACTION READ WRITE; INSERT INTO t VALUES (1)",
        "COMMIT; BEGIN READ WRITE; INSERT INTO t VALUES (1); COMMIT",
        "BEGIN; SET transaction_read_only = off; INSERT INTO t VALUES (1); COMMIT",
        "SET default_transaction_read_only = off; COMMIT; INSERT INTO t VALUES (1)",
        "SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE; COMMIT; INSERT INTO t VALUES (1)",
        "RESET ALL; COMMIT; INSERT INTO t VALUES (1)",
        "DO $$ BEGIN SET default_transaction_read_only = off; COMMIT; INSERT INTO t VALUES (1); END $$",
        "WITH w AS (INSERT INTO t VALUES (1) RETURNING id) SELECT * FROM w",
        "EXPLAIN ANALYZE INSERT INTO t VALUES (1)",
        "SELECT sneak()",
        "SELECT nextval('t_id_seq')",
        "DROP TABLE t",
        "CREATE DATABASE d",
        "CREATE INDEX CONCURRENTLY ON t (id)",
        "ALTER ROLE phantom PASSWORD 'x'",
        "SELECT phantom.drain_node(1)",
        "SELECT pg_drop_replication_slot('s')",
        "COPY t TO 'file'",
        format!("SELECT pg_terminate_backend({pid})").as_str(),
    ] {
        let answer = ask(&node, &headers, json!({"sql": sql})).json();
        assert_eq!(answer["error"]["code"], "25006", "{sql}: {answer}");
    }
    let write = |sql: &str| ask(&node, &headers, json!({"sql": sql, "write": true})).json();
    let open = write("BEGIN; INSERT INTO t VALUES (1)");
    assert_eq!(open["notices"][0]["code"], "25001", "{open}");
    assert_eq!(write("COPY t FROM STDIN")["error"]["code"], "0A000");
    let failed = write("INSERT INTO t VALUES (1); SELECT 1 / 0");
    assert_eq!(failed["error"]["code"], "22012");
    // Also among the rows that are not shown.
    let late = "SELECT 1 / (40000 - g) FROM generate_series(1, 40000) g";
    let failed = write(&format!("INSERT INTO t VALUES (1); {late}"));
    assert_eq!(failed["error"]["code"], "22012");
    let many = write("SELECT generate_series(1, 30000)");
    assert_eq!(many["results"][0]["tag"], "SELECT 30000");
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 0);

    let done = write("INSERT INTO t VALUES (7); SELECT id, NULL::text AS n FROM t");
    assert_eq!(done["results"][0]["tag"], "INSERT 0 1");
    let columns = json!([{"name": "id", "type": "integer"}, {"name": "n", "type": "text"}]);
    assert_eq!(done["results"][1]["columns"], columns);
    assert_eq!(done["results"][1]["rows"], json!([["7", null]]));
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_time_are_bounded_and_statements_end_with_their_client() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let (client, headers) = (node.connect().await, superuser(&node));
    let result = |sql: &str| ask(&node, &headers, json!({"sql": sql})).json()["results"][0].take();
    for (rows, truncated) in [(10_000, false), (50_000, true)] {
        let many = result(&format!("SELECT * FROM generate_series(1, {rows})"));
        assert_eq!(many["rows"].as_array().map(Vec::len), Some(10_000));
        assert_eq!(many["truncated"], truncated);
    }
    let wide = result("SELECT repeat('€', 100000) FROM generate_series(1, 60)");
    assert!(wide["truncated"] == true && wide["rows"].as_array().expect("rows").len() < 40);

    let late =
        json!({"sql": "SET statement_timeout = 0; SELECT pg_sleep(1000)", "timeout_millis": 200});
    assert_eq!(ask(&node, &headers, late).json()["error"]["code"], "57014");

    let sessions =
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'phantomdb console'";
    for sql in ["SELECT pg_sleep(1000)", "DO $$ BEGIN LOOP END LOOP; END $$"] {
        let mut stream = socket(&node);
        let script = json!({"sql": sql}).to_string();
        send(&mut stream, "POST /api/sql", &headers, &script);
        until(&client, &format!("{sessions} AND state = 'active'"), 1).await;
        drop(stream);
        until(&client, sessions, 0).await;
    }
}

#[test]
fn with_a_certificate_the_port_speaks_https_too() {
    let folder = tempfile::tempdir().expect("a folder");
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let (certificate, key) = (folder.path().join("crt"), folder.path().join("key"));
    std::fs::write(&certificate, cert.pem()).expect("a file");
    std::fs::write(&key, signing_key.serialize_pem()).expect("a file");
    let mut command = start(folder.path());
    command.arg("--tls-cert").arg(certificate);
    command.arg("--tls-key").arg(key);
    let node = Node::run(command, folder.path()).expect("a node");

    let mut roots = RootCertStore::empty();
    roots.add(cert.der().clone()).expect("a certificate");
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    // As browsers do.
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let name = "localhost".try_into().expect("a name");
    let tls = ClientConnection::new(Arc::new(config), name).expect("a client");
    // One that says nothing keeps nobody waiting.
    let _silent = socket(&node);
    let stream = StreamOwned::new(tls, socket(&node));
    let terms = exchange(stream, "GET /api/login", NAMED, "").json();
    assert_eq!(terms, json!({"needs_password": true, "needs_tls": false}));
    assert_eq!(node.get("/health").1, "ok\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_for_logins_hold_for_each_request() {
    let folder = tempfile::tempdir().expect("a folder");
    let rules = "host all phantom all trust\nhost phantom ann all md5";
    let node = with_rules(folder.path(), "node", rules, "", &[]);
    let admin = node.connect().await;
    admin.batch_execute(OLD_ROLE).await.expect("a role");
    assert_eq!(log_in(&node, LOCAL, "phantom", "").status, 401);
    assert_eq!(log_in(&node, LOCAL, "ann", "no").status, 401);
    let ann = with_token(LOCAL, &log_in(&node, LOCAL, "ann", "old").token());
    for (database, status) in [("phantom", 200), ("postgres", 401)] {
        let script = json!({"sql": "SELECT 1", "database": database}).to_string();
        let reply = exchange(socket(&node), "POST /api/sql", &ann, &script);
        assert_eq!(reply.status, status, "{}", reply.body);
    }
}
