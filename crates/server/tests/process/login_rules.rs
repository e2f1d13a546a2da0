//! Logins by the rules of a `pg_hba.conf`, with the passwords of an old dump, and from behind a proxy.

use crate::access::{assert_refused, cert, shows, sql};
use crate::cluster::{rpc_of, run, start_with};
use crate::node::{Node, eventually};
use crate::proxy::Proxy;
use std::fs;
use std::path::Path;
use tokio::net::TcpSocket;
use tokio_postgres::{Config, NoTls};

const ANY_PORT: &str = "127.0.0.1:0";
/// The password is `old`.
pub const OLD_ROLE: &str = "CREATE ROLE ann LOGIN PASSWORD 'md569a40653db34f1dc34294d0ca3d70ae1'";

/// A node whose rules are in `NAME.conf`.
pub fn with_rules(home: &Path, name: &str, rules: &str, join: &str, more: &[&str]) -> Node {
    let file = home.join(format!("{name}.conf"));
    fs::write(&file, rules).expect("a file");
    let option = format!("--hba-file={}", file.display());
    start_with(
        &home.join(name),
        ANY_PORT,
        join,
        &[&[&*option], more].concat(),
    )
}

#[test]
fn each_method_asks_for_its_own_proof() {
    let folder = tempfile::tempdir().expect("a folder");
    let home = folder.path();
    for line in [
        "create-ca",
        "create-node --host 127.0.0.1",
        "create-client bob",
    ] {
        cert(home, line);
    }
    fs::write(home.join("ident"), "admins /. phantom").expect("a file");
    let rules = "local   all      all     peer map=admins
                 host    postgres ann all scram-sha-256
                 host    all      +staff all md5
                 hostssl postgres all all scram-sha-256 clientcert=verify-ca
                 hostssl all      all all cert";
    let more = [
        ("ident-file", "ident"),
        ("certs-dir", "certs"),
        ("socket-dir", ""),
    ]
    .map(|(option, name)| format!("--{option}={}", home.join(name).display()));
    let node = with_rules(
        home,
        "node",
        rules,
        "",
        &more.each_ref().map(String::as_str),
    );
    let who = |options: &str| sql(home, &node, options, "SELECT system_user");
    let (socket, bobs) = (format!("host={}", home.display()), shows("certs", "bob"));
    let admin = |statement| sql(home, &node, &socket, statement).expect(statement);
    admin(OLD_ROLE);
    admin("CREATE ROLE staff ROLE ann; CREATE ROLE bob LOGIN PASSWORD 'new'");

    for (options, proved) in [
        ("user=ann password=old", "md5:ann"),
        (&format!("user=bob {bobs}"), "cert:CN=bob"),
        (
            &format!("user=bob dbname=postgres password=new {bobs}"),
            "scram-sha-256:bob",
        ),
    ] {
        assert_eq!(who(options).expect(options), proved);
    }
    assert!(admin("SELECT system_user").starts_with("peer:"));
    for (options, why) in [
        ("user=ann password=no", "28P01"),
        ("user=ann password=old dbname=postgres", "28P01"),
        ("user=ann password=old channel_binding=require", "binding"),
        ("sslmode=disable", "no pg_hba.conf entry"),
        (
            "user=bob dbname=postgres password=new",
            "valid client certificate",
        ),
        (
            &format!("user=bob dbname=postgres {bobs}"),
            "asks for a password",
        ),
        (&bobs, "certificate authentication failed"),
        (&format!("user=ann {socket}"), "Peer authentication failed"),
    ] {
        assert_refused(who(options), why);
    }
    for statement in ["SELECT pg_reload_conf()", "TABLE pg_hba_file_rules"] {
        assert_refused(
            sql(home, &node, "user=ann password=old", statement),
            "42501",
        );
    }
    admin("ALTER ROLE ann RENAME TO anne");
    assert_eq!(
        admin("SELECT passwd IS NULL FROM pg_shadow WHERE usename = 'anne'"),
        "t"
    );
    for empty in [
        ::sql::access::md5_password::of("", "bob"),
        ::sql::ddl::scram::verifier("", b"salt", 1).expect("a verifier"),
    ] {
        let statements = format!(
            "ALTER ROLE bob PASSWORD '{empty}'; SELECT passwd IS NULL FROM pg_shadow WHERE usename = 'bob'"
        );
        assert_eq!(sql(home, &node, &socket, &statements).as_deref(), Ok("t"));
    }
}

#[test]
fn the_initial_password_replaces_no_other() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, file) = (folder.path(), folder.path().join("password"));
    let option = format!("--initial-password-file={}", file.display());
    let start = || run(home, ANY_PORT, "", &[&option, "--loopback-auth=password"]);
    fs::write(&file, "\n").expect("a file");
    assert!(start().err().is_some_and(|it| it.stderr.contains("empty")));
    fs::write(&file, "first\n").expect("a file");
    for password in ["password=first", "password=second"] {
        let node = start().expect("a node");
        sql(
            home,
            &node,
            password,
            "ALTER ROLE phantom PASSWORD 'second'",
        )
        .expect(password);
        node.stop();
    }
}

#[test]
fn all_nodes_read_their_rules_again_and_keep_them_if_they_are_wrong() {
    let folder = tempfile::tempdir().expect("a folder");
    let home = folder.path();
    let missing = run(home, ANY_PORT, "", &["--hba-file=missing.conf"]).err();
    assert!(missing.is_some_and(|it| it.stderr.contains("missing.conf")));
    let narrow = "host phantom all 127.0.0.1/32 trust";
    let first = with_rules(home, "first", narrow, "", &[]);
    let second = with_rules(home, "second", narrow, &rpc_of(&first), &[]);
    let write = |rules: &str| fs::write(home.join("second.conf"), rules).expect("a file");
    let log_in = || sql(home, &second, "dbname=postgres", "SELECT 1");
    let reload = || sql(home, &first, "", "SELECT pg_reload_conf()").expect("an answer");

    write("host all all all trust\nhost all all all trusty");
    let wrong = "SELECT line_number FROM pg_hba_file_rules WHERE error IS NOT NULL";
    assert_eq!(sql(home, &second, "", wrong).as_deref(), Ok("2"));
    assert_eq!(reload(), "f");
    assert_refused(log_in(), "28000");

    write("host all all all trust");
    assert_refused(log_in(), "28000");
    eventually("both answer in time", || (reload() == "t").then_some(()));
    log_in().expect("the new rules");

    write(narrow);
    second.signal("HUP");
    eventually("the signal has come", || log_in().err());
}

// Elsewhere a machine has only one loopback address.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn rules_see_the_client_behind_a_proxy() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, rules) = (folder.path(), "host all all 127.0.0.7/32 trust");
    let node = with_rules(home, "node", rules, "", &["--trusted-proxies=127.0.0.1"]);
    let proxy = Proxy::start(&["--nodes", &node.sql.to_string(), "--proxy-protocol"]);
    proxy.wait_for_nodes(1);
    assert_refused(sql(home, &proxy.node, "", "SELECT 1"), "28000");

    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 7], 0).into()).expect("an address");
    let stream = socket.connect(proxy.node.sql).await.expect("the proxy");
    let opened = Config::new()
        .user("phantom")
        .connect_raw(stream, NoTls)
        .await;
    let (client, connection) = opened.expect("the rule fits");
    tokio::spawn(connection);
    let row = client
        .query_one("SELECT host(inet_client_addr())", &[])
        .await;
    assert_eq!(row.expect("a row").get::<_, &str>(0), "127.0.0.7");

    // Without a header. The log tells of that once, and not with each health check.
    for _ in 0..3 {
        assert!(sql(home, &node, "", "SELECT 1").is_err());
    }
    node.signal("TERM");
    assert_eq!(node.ended().stderr.matches("no PROXY header").count(), 1);
}
