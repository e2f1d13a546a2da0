//! Who gets in, and how the program's own commands prove it: passwords, certificates, and their renewal.

use crate::cluster::{rpc_of, run, start_with};
use crate::node::{Node, eventually, program};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const ANY_PORT: &str = "127.0.0.1:0";

/// `phantomdb` in a folder that is also its home, with these variables and no others. What it prints, or complains of.
pub fn phantomdb(
    home: &Path,
    words: &[&str],
    variables: &[(&str, &str)],
) -> Result<String, String> {
    let mut command = Command::new(program());
    command.args(words).current_dir(home).env_clear();
    command.env("HOME", home).envs(variables.iter().copied());
    let output = command.output().expect("the program runs");
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

pub fn cert(home: &Path, line: &str) {
    let words = Vec::from_iter(["cert"].into_iter().chain(line.split(' ')));
    phantomdb(home, &words, &[]).expect(line);
}

pub fn sql(home: &Path, node: &Node, options: &str, statement: &str) -> Result<String, String> {
    let target = format!("port={} {options}", node.sql.port());
    let said = phantomdb(home, &["sql", &target, "-e", statement], &[])?;
    Ok(said.lines().last().unwrap_or_default().to_owned())
}

#[track_caller]
pub fn assert_refused(outcome: Result<String, String>, why: &str) {
    let said = outcome.expect_err(why);
    assert!(said.contains(why), "{said}");
}

/// Options for a login by the certificate of `role` in `folder`.
pub fn shows(folder: &str, role: &str) -> String {
    format!("sslcert={folder}/client.{role}.crt sslkey={folder}/client.{role}.key")
}

fn secure(home: &Path, name: &str, join: &str) -> Node {
    let certs = format!("--certs-dir={}", home.join("certs").display());
    let more = [certs.as_str(), "--loopback-auth=password"];
    start_with(&home.join(name), ANY_PORT, join, &more)
}

#[test]
fn passwords_and_certificates_are_logins_and_nothing_else_is() {
    let folder = tempfile::tempdir().expect("a folder");
    let home = folder.path();
    let locked_out = run(home, ANY_PORT, "", &["--loopback-auth=password"]).err();
    assert!(locked_out.is_some_and(|it| it.stderr.contains("nobody could log in")));
    for line in [
        "create-ca",
        "create-node --host 127.0.0.1",
        "create-client phantom",
        "create-client bob",
        "create-ca --certs-dir other",
        "create-client phantom --certs-dir other",
    ] {
        cert(home, line);
    }
    let node = secure(home, "node", "");
    let who = |options: &str| sql(home, &node, options, "SELECT current_user");
    let admin = shows("certs", "phantom");
    let roles = "CREATE ROLE ann LOGIN PASSWORD 'a:b'; CREATE ROLE bob; CREATE ROLE node LOGIN";
    sql(home, &node, &admin, roles).expect("a certificate is a login");

    assert_refused(who(""), "asks for a password");
    assert_refused(who("user=ann password=no"), "28P01");
    for options in [
        "sslmode=disable",
        "channel_binding=require",
        "sslmode=verify-full sslrootcert=certs/ca.crt",
        "sslmode=verify-ca sslrootcert=certs/ca.crt host=db hostaddr=127.0.0.1",
    ] {
        let said = who(&format!("user=ann password=a:b {options}"));
        assert_eq!(said.as_deref(), Ok("ann"), "{options}");
    }
    for (options, why) in [
        ("sslmode=disable channel_binding=require", "binding"),
        ("sslmode=verify-ca sslrootcert=other/ca.crt", "certificate"),
        (
            "sslmode=verify-full sslrootcert=certs/ca.crt host=db hostaddr=127.0.0.1",
            "not valid for name",
        ),
    ] {
        assert_refused(who(&format!("user=ann password=a:b {options}")), why);
    }

    // Of another role, of one that may not log in, of a node, of another authority.
    let asked = "asks for a password";
    assert_refused(who(&format!("user=ann {admin}")), asked);
    assert_refused(who(&format!("user=bob {}", shows("certs", "bob"))), asked);
    let as_node = "user=node sslcert=certs/node.crt sslkey=certs/node.key";
    assert_refused(who(as_node), asked);
    assert_refused(who(&shows("other", "phantom")), "cannot connect");

    let port = node.sql.port().to_string();
    let variables = [("PGPORT", port.as_str()), ("PGUSER", "ann")];
    let passfile = home.join(".pgpass");
    fs::write(&passfile, format!("*:{port}:*:ann:a\\:b\n")).expect("a file");
    let by_file = |mode| {
        fs::set_permissions(&passfile, fs::Permissions::from_mode(mode)).expect("a mode");
        phantomdb(home, &["sql", "-e", "SELECT 1"], &variables)
    };
    assert_refused(by_file(0o644), "group or world access");
    by_file(0o600).expect("the file has the password");

    let url = format!("port={port} {admin}");
    let listed = phantomdb(home, &["node", "ls", "--url", &url], &[]);
    assert!(listed.expect("an operator's login").contains(&port));
}

#[test]
fn a_running_node_gets_another_authority() {
    let folder = tempfile::tempdir().expect("a folder");
    let home = folder.path();
    for certs in ["certs", "next"] {
        for line in [
            "create-ca",
            "create-node --host 127.0.0.1",
            "create-client phantom",
        ] {
            cert(home, &format!("{line} --certs-dir {certs}"));
        }
    }
    let first = secure(home, "first", "");
    let login = |node: &Node, certs: &str| {
        let shown = shows(certs, "phantom");
        let options = format!("sslmode=verify-full sslrootcert={certs}/ca.crt {shown}");
        sql(home, node, &options, "SELECT count(*) FROM phantom.nodes")
    };
    login(&first, "certs").expect("the first authority");
    login(&first, "next").expect_err("not yet");

    fs::rename(home.join("certs"), home.join("old")).expect("a new name");
    std::os::unix::fs::symlink("next", home.join("certs")).expect("a link");
    eventually("the new certificates", || login(&first, "next").ok());
    login(&first, "old").expect_err("no more");

    // It has never known the old authority.
    let second = secure(home, "second", &rpc_of(&first));
    eventually("both are one cluster", || {
        login(&second, "next").ok().filter(|count| count == "2")
    });
}
