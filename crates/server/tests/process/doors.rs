//! Other ways in: TLS without a request before it, and Unix sockets. And when the certificates expire.

use crate::access::{assert_refused, cert, phantomdb, shows, sql};
use crate::cluster::{run, start_with};
use crate::node::{DEADLINE, Node, eventually, free_address, program, start_on, state};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Instant, SystemTime};
use tokio_postgres::NoTls;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{self, ClientConfig, ClientConnection, RootCertStore, StreamOwned};

const ANY_PORT: &str = "127.0.0.1:0";

/// Makes one in `certs`, and gives the arguments for it.
pub fn certificate(home: &Path) -> [String; 2] {
    cert(home, "create-ca");
    cert(home, "create-node --host 127.0.0.1");
    let certs = home.join("certs");
    [("cert", "crt"), ("key", "key")]
        .map(|(what, end)| format!("--tls-{what}={}/node.{end}", certs.display()))
}

fn proxy(home: &Path, name: &str, node: &Node, more: &[String]) -> Node {
    let mut command = Command::new(program());
    command.args(["proxy", "--until-stdin-ends", "--listen", ANY_PORT]);
    command.args(["--http-addr", ANY_PORT, "--nodes", &node.sql.to_string()]);
    command.args(more);
    fs::create_dir(home.join(name)).expect("a folder");
    Node::run(command, &home.join(name)).expect("a proxy")
}

/// Whether a client that begins with TLS and names these protocols gets an answer to its login.
fn is_answered(home: &Path, server: &Node, protocols: &[&str]) -> bool {
    let mut roots = RootCertStore::empty();
    let authority = CertificateDer::from_pem_file(home.join("certs/ca.crt"));
    roots.add(authority.expect("a file")).expect("an authority");
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
    let tls = ClientConnection::new(Arc::new(config), server.sql.ip().into());
    let socket = TcpStream::connect(server.sql).expect("it listens");
    socket.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    let mut stream = StreamOwned::new(tls.expect("a client"), socket);
    let startup = b"\0\0\0\x16\0\x03\0\0user\0phantom\0\0";
    stream.write_all(startup).is_ok() && stream.read_exact(&mut [0]).is_ok()
}

#[test]
fn tls_may_begin_at_once_if_it_names_the_protocol() {
    let folder = tempfile::tempdir().expect("a folder");
    let home = folder.path();
    let tls = certificate(home);
    cert(home, "create-client phantom");
    let certs = format!("--certs-dir={}", home.join("certs").display());
    let node = start_with(&home.join("node"), ANY_PORT, "", &[&certs]);
    let ending = proxy(home, "ending", &node, &tls);
    let passing = proxy(home, "passing", &node, &["--tls-passthrough".to_owned()]);
    let direct = "sslnegotiation=direct sslmode=verify-full sslrootcert=certs/ca.crt";
    let direct = format!("{direct} {}", shows("certs", "phantom"));
    let seen = "SELECT concat_ws(' ', ssl, version, client_dn, issuer_dn, client_serial > 0, current_setting('ssl')) \
                FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let encrypted = "t TLSv1.3 /O=PhantomDB/CN=phantom /O=PhantomDB/CN=PhantomDB CA t on";
    for (server, expected) in [(&node, encrypted), (&ending, "f on"), (&passing, encrypted)] {
        assert_eq!(sql(home, server, &direct, seen).as_deref(), Ok(expected));
        assert!(is_answered(home, server, &["h2", "postgresql"]));
        assert!(!is_answered(home, server, &["h2"]));
        assert!(!is_answered(home, server, &[]));
    }
    let plain = proxy(home, "plain", &node, &[]);
    assert_refused(sql(home, &plain, &direct, seen), "cannot connect");
}

#[test]
fn metrics_and_the_log_tell_when_certificates_expire() {
    let folder = tempfile::tempdir().expect("a folder");
    let home = folder.path();
    let [certificate, key] = certificate(home);
    cert(
        home,
        "create-node --host 127.0.0.1 --overwrite --valid-for 1h",
    );
    let certs = home.join("certs").display().to_string();
    let node = start_with(&home.join("node"), ANY_PORT, "", &["--certs-dir", &certs]);
    let more = [certificate, key, format!("--node-ca={certs}/ca.crt")];
    let proxy = proxy(home, "proxy", &node, &more);
    // Of `ca.crt` and `node.crt`.
    let days_left = |server: &Node| {
        let now = SystemTime::UNIX_EPOCH
            .elapsed()
            .expect("a clock")
            .as_secs_f64();
        let (_, page) = server.get("/metrics");
        let lines = page
            .lines()
            .filter(|it| it.starts_with("phantomdb_certificate_expiry"));
        let ends = lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
        Vec::from_iter(ends.map(|end| ((end - now) / 86_400.0).round()))
    };
    for (server, name) in [(&node, "node"), (&proxy, "proxy")] {
        assert_eq!(days_left(server), [3650.0, 0.0]);
        let log = fs::read_to_string(home.join(name).join("stderr")).expect("a log");
        assert_eq!(log.matches("is about to expire").count(), 1, "{log}");
        assert!(log.contains("node.crt"), "{log}");
    }
    cert(
        home,
        "create-node --host 127.0.0.1 --overwrite --valid-for 90d",
    );
    for server in [&node, &proxy] {
        eventually("the new one", || {
            (days_left(server) == [3650.0, 90.0]).then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unix_socket_serves_as_a_loopback_address_does() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, address) = (folder.path(), free_address());
    let sockets = home.display().to_string();
    let start = |more: &[&str]| {
        let mut command = start_on(home, &address);
        command.args(["--socket-dir", &sockets]).args(more);
        Node::run(command, home).expect("a node")
    };
    let node = start(&[]);
    let port = node.sql.port();
    let (host, socket) = (
        format!("host={sockets}"),
        home.join(format!(".s.PGSQL.{port}")),
    );
    let seen = "SELECT concat_ws(' ', client_addr, client_port, current_setting('port'), current_setting('unix_socket_directories')) \
                FROM pg_stat_activity WHERE pid = pg_backend_pid()";
    assert_eq!(
        sql(home, &node, &host, seen),
        Ok(format!("-1 {port} {sockets}"))
    );
    let url = format!("{host} port={port}");
    phantomdb(home, &["node", "ls", "--url", &url], &[]).expect("an operator's login");

    let connected = tokio_postgres::connect(&format!("{url} user=phantom"), NoTls).await;
    let (client, connection) = connected.expect("a driver's session");
    tokio::spawn(connection);
    let role = "CREATE ROLE ann LOGIN PASSWORD 'right'";
    client.batch_execute(role).await.expect("a role");
    let others = sql(
        home,
        &node,
        &format!("{host} user=ann"),
        "SELECT count(*) FROM pg_stat_ssl",
    );
    assert_eq!(others.as_deref(), Ok("1"), "she sees only her own session");
    let token = client.cancel_token();
    let slept = tokio::spawn(async move { client.batch_execute("SELECT pg_sleep(3600)").await });
    let began = Instant::now();
    while !slept.is_finished() {
        assert!(began.elapsed() < DEADLINE, "it is not cancelled");
        token.cancel_query(NoTls).await.expect("a request");
    }
    assert_eq!(
        state(&slept.await.expect("no panic").expect_err("an end")),
        "57014"
    );

    // Another node with the same port, at another address.
    let other = home.join("other");
    fs::create_dir(&other).expect("a folder");
    let refusal = || {
        let mut command = start_on(&other, &format!("127.0.0.2:{port}"));
        command.args(["--socket-dir", &sockets]);
        Node::run(command, &other).err().expect("no start").stderr
    };
    assert!(refusal().contains("another server has it"));
    sql(home, &node, &host, "SELECT").expect("its socket is left to it");

    drop(node);
    assert!(socket.exists(), "a crash leaves it");
    let node = start(&["--loopback-auth=password"]);
    let who = |options: &str| {
        sql(
            home,
            &node,
            &format!("{host} {options}"),
            "SELECT current_user",
        )
    };
    assert_refused(who(""), "asks for a password");
    assert_refused(who("user=ann password=wrong"), "28P01");
    assert_eq!(who("user=ann password=right").as_deref(), Ok("ann"));
    node.stop();
    assert!(!socket.exists() && !socket.with_added_extension("lock").exists());

    // A server that takes no lock, and a file that is no socket.
    let foreign = UnixListener::bind(&socket).expect("a socket");
    assert!(refusal().contains("another server has it"));
    drop(foreign);
    fs::remove_file(&socket).expect("it is still there");
    fs::write(&socket, "").expect("a file");
    assert!(refusal().contains("a file of that name"));
    let nowhere = run(&other, ANY_PORT, "", &["--socket-dir=/no/such/folder"]).err();
    assert!(nowhere.is_some_and(|it| it.stderr.contains("/no/such/folder/.s.PGSQL.")));
}
