//! Nodes that die, jobs that are canceled, files that rot, and passphrases that are wrong.

use super::{ask, moment, node, phantomdb, refusal, until, url};
use crate::cluster::{rpc_of, start};
use crate::node::{Node, program};
use std::path::{Path, PathBuf};
use std::process::Command;
use tokio_postgres::Client;

/// About 500 KiB.
const FILL: &str = "CREATE TABLE t (id int PRIMARY KEY, n int, pad text);
    INSERT INTO t SELECT g, g, repeat(md5(g::text), 8) FROM generate_series(1, 2000) g";
/// A step of the table's rows, and then a rest of seconds.
const SLOW: &str = "rate = '100kB'";

/// The data files of all backups of a folder.
fn data_files(folder: &Path) -> Vec<PathBuf> {
    let within = |folder: PathBuf| {
        let entries = std::fs::read_dir(folder).expect("a folder");
        entries.map(|entry| entry.expect("an entry").path())
    };
    let files = within(folder.join("backups")).flat_map(within);
    Vec::from_iter(files.filter(|path| path.extension().is_some_and(|it| it == "data")))
}

/// Starts a job, and waits until it is under way.
async fn under_way(client: &Client, statement: &str) -> String {
    let id = ask(client, &format!("{statement} WITH (detached, {SLOW})")).await;
    let moved = format!("SELECT rows > 100 FROM phantom.backups WHERE id = {id}");
    until(client, &moved, "t").await;
    id
}

async fn until_taken_over_and_done(client: &Client, id: &str) {
    let job = format!("SELECT state, owners > 1, error FROM phantom.jobs WHERE id = {id}");
    until(client, &job, "done t -").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_and_a_restore_go_on_when_their_nodes_are_killed() {
    let folder = tempfile::tempdir().expect("a folder");
    let (to, first) = (url(folder.path()), node(folder.path(), "1"));
    let join = |name: &str| start(&folder.path().join(name), "127.0.0.1:0", &rpc_of(&first));
    let (second, third): (Node, Node) = (join("2"), join("3"));
    let client = first.connect().await;
    let voters = "SELECT count(*) FROM phantom.replicas WHERE role = 'voter'";
    until(&client, voters, "3").await;
    until(&client, FILL, "").await;

    let id = under_way(&second.connect().await, &format!("BACKUP TO '{to}'")).await;
    drop(second);
    // Its snapshot is of before.
    until(&client, "UPDATE t SET n = 0 WHERE id > 1900", "").await;
    until_taken_over_and_done(&client, &id).await;

    let _second = join("2");
    let restore = format!("RESTORE DATABASE phantom AS copy FROM '{to}'");
    let id = under_way(&third.connect().await, &restore).await;
    let copies = "SELECT count(*) FROM pg_database WHERE datname = 'copy'";
    until(&client, copies, "0").await;
    drop(third);
    until_taken_over_and_done(&client, &id).await;
    let copy = super::connect(&first, "copy").await;
    until(&copy, "SELECT count(*), sum(n) FROM t", "2000 2001000").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_canceled_or_damaged_leaves_nothing_behind() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    ask(&client, FILL).await;
    let id = ask(
        &client,
        &format!("BACKUP TO '{to}' WITH (detached, rate = '1kB')"),
    )
    .await;
    let shown = format!("SELECT state, bytes > 0 FROM phantom.backups WHERE id = {id}");
    until(&client, &shown, "running t").await;
    ask(&client, &format!("CANCEL BACKUP {id}")).await;
    until(&client, &shown, "canceled t").await;
    crate::node::eventually("its files go", || {
        data_files(folder.path()).is_empty().then_some(())
    });

    ask(&client, &format!("BACKUP TO '{to}' WITH (rate = '1MB')")).await;
    let last = data_files(folder.path()).into_iter().max().expect("files");
    let mut bytes = std::fs::read(&last).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&last, bytes).expect("a file");
    let name = last.strip_prefix(folder.path().join("backups"));
    let name = name.expect("it lies there").display();
    let restore = format!("RESTORE TABLE t AS u FROM '{to}'");
    let damaged = format!("backup file \"{name}\" is damaged");
    assert_eq!(refusal(&client, &restore).await, format!("XX001 {damaged}"));
    assert!(refusal(&client, "TABLE u").await.starts_with("42P01"));
    let (is_well, said) = phantomdb(&["backup", "verify", &to]);
    assert!(!is_well && said.contains(&damaged), "{said}");
    std::fs::remove_file(&last).expect("a file");
    let missing = format!("XX001 backup file \"{name}\" is missing");
    assert_eq!(refusal(&client, &restore).await, missing);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_makes_verifies_and_restores_an_encrypted_backup() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let client = node.connect().await;
    ask(&client, "CREATE TABLE t AS SELECT 'a plain secret' AS word").await;
    let [to, key] = ["backups", "key"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&key, "it's long\n").expect("a file");
    let cluster = format!("postgres://phantom@{}/phantom", node.sql);
    let succeeds = |arguments: &[&str], words: &str| {
        let (is_well, said) = phantomdb(&[arguments, &["--passphrase-file", &key]].concat());
        assert!(is_well && said.contains(words), "{said}");
    };
    succeeds(
        &["backup", &to, "--url", &cluster],
        "full backup of cluster",
    );
    for file in data_files(folder.path()) {
        // The first bytes of all that Zstandard writes.
        assert!(
            !std::fs::read(file)
                .expect("a file")
                .starts_with(b"\x28\xb5\x2f\xfd")
        );
    }
    succeeds(&["backup", "verify", &to], "have their checksums");
    let restore = [
        "restore", &to, "--table", "t", "--as", "u", "--url", &cluster,
    ];
    succeeds(&restore, "restore of table public.t as u");
    assert_eq!(ask(&client, "TABLE u").await, "a plain secret");
    let restore = format!("RESTORE TABLE t AS v FROM '{}'", url(folder.path()));
    assert_eq!(
        refusal(&client, &restore).await,
        "28P01 the backup is encrypted"
    );
    let wrong = refusal(&client, &format!("{restore} WITH (passphrase = 'short')")).await;
    assert_eq!(wrong, "28P01 wrong passphrase for the backup");
    let (_, listed) = phantomdb(&["backup", "list", &to, "--url", &cluster]);
    assert!(listed.contains("cluster"), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_backup_builds_on_a_chain_that_has_lost_a_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let backup = format!("BACKUP TO '{to}' WITH (incremental)");
    ask(&client, "CREATE TABLE t AS SELECT 7 AS n").await;
    ask(&client, &backup).await;
    let first = data_files(folder.path()).pop().expect("a file");
    ask(&client, &backup).await;
    std::fs::remove_file(first).expect("a file");
    ask(&client, &backup).await;
    let made =
        "SELECT kind, note LIKE '%is missing.' FROM phantom.backups ORDER BY begun DESC LIMIT 1";
    assert_eq!(ask(&client, made).await, "full t");
    ask(&client, &format!("RESTORE TABLE t AS u FROM '{to}'")).await;
    assert_eq!(ask(&client, "TABLE u").await, "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_do_not_follow_what_is_set_for_other_nodes_and_clients() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let backup = format!("BACKUP TO '{to}' WITH (incremental)");
    ask(&client, "CREATE TABLE t AS SELECT 7 AS n").await;
    ask(&client, &backup).await;
    let moment = moment(&client).await;
    ask(&client, "DROP TABLE t").await;
    ask(&client, &backup).await;

    let mut verify = Command::new(program());
    verify.args(["backup", "verify", &to]);
    verify.env("PHANTOMDB_JOIN", rpc_of(&node));
    let output = verify.env("PGSSLMODE", "require").output();
    let output = output.expect("the program runs");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(ask(&client, "SELECT id FROM phantom.nodes").await, "1");

    ask(&client, "ALTER ROLE phantom SET TimeZone = 'Asia/Tokyo'").await;
    let cluster = format!("postgres://phantom@{}/phantom", node.sql);
    let in_utc = moment.strip_suffix("+00").expect("a time in UTC");
    let (is_well, said) = phantomdb(&[
        "restore", &to, "--table", "t", "--as-of", in_utc, "--url", &cluster,
    ]);
    assert!(is_well, "{said}");
    assert_eq!(ask(&client, "TABLE t").await, "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_manifest_costs_only_its_own_backup() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    ask(&client, "CREATE TABLE t AS SELECT 1 AS n").await;
    ask(&client, &format!("BACKUP TO '{to}'")).await;
    let (oldest, newest) = ("20000101-000000-abcdef", "29990101-000000-abcdef");
    let damage = |name: &str| {
        let place = folder.path().join("backups").join(name);
        std::fs::create_dir(&place).expect("a folder");
        std::fs::write(place.join("manifest.json"), "{").expect("a file");
    };
    damage(oldest);
    ask(&client, &format!("BACKUP TO '{to}' WITH (incremental)")).await;
    let shown = ask(&client, &format!("SHOW BACKUPS IN '{to}'")).await;
    assert!(
        shown.lines().count() == 2 && shown.contains("incremental"),
        "{shown}"
    );
    ask(&client, &format!("RESTORE TABLE t AS u FROM '{to}'")).await;

    // An older backup must not silently stand in for the newest.
    damage(newest);
    let restore = format!("RESTORE TABLE t AS v FROM '{to}'");
    let why = refusal(&client, &restore).await;
    assert!(why.starts_with("XX001") && why.contains(newest), "{why}");
    ask(&client, &format!("DROP BACKUP '{newest}' IN '{to}'")).await;
    ask(&client, &restore).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_keeps_its_time_through_a_plain_backup_and_its_passphrase_through_a_slip() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    ask(&client, "CREATE TABLE t AS SELECT 1 AS n").await;
    ask(&client, &format!("BACKUP TO '{to}' WITH (incremental)")).await;
    let before = super::moment(&client).await;
    ask(&client, "DELETE FROM t").await;
    ask(&client, &format!("BACKUP TO '{to}'")).await;
    let slot = "SELECT pg_create_logical_replication_slot('s', 'test_decoding')";
    ask(&client, slot).await;
    ask(
        &client,
        &format!("RESTORE TABLE t AS u FROM '{to}' AS OF '{before}'"),
    )
    .await;
    assert_eq!(ask(&client, "SELECT n FROM u").await, "1");
    let note = ask(
        &client,
        "SELECT note FROM phantom.backups WHERE note IS NOT NULL",
    )
    .await;
    assert!(note.contains("replication slots"), "{note}");
    let confirmed =
        "phantomdb_replication_slot_confirmed_timestamp_seconds{database=\"phantom\",name=\"s\"}";
    assert!(crate::node::eventually("the slot's metric", || node.try_metric(confirmed)) > 0.0);

    ask(
        &client,
        &format!("BACKUP TO '{to}' WITH (passphrase = 'x')"),
    )
    .await;
    let why = refusal(&client, &format!("BACKUP TO '{to}' WITH (incremental)")).await;
    assert!(why.starts_with("28P01"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_backup_builds_on_a_damaged_branch_of_a_chain() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let incremental = |more: &str| format!("BACKUP TO '{to}' WITH (incremental{more})");
    ask(&client, &incremental("")).await;
    ask(&client, FILL).await;
    // The next one begins while this one runs, so both build on the first.
    let slow = ask(&client, &incremental(&format!(", detached, {SLOW}"))).await;
    let of_slow = |what: &str| format!("SELECT {what} FROM phantom.backups WHERE id = {slow}");
    until(&client, &of_slow("name IS NOT NULL"), "t").await;
    ask(&client, &incremental("")).await;
    let newest = "SELECT name FROM phantom.backups ORDER BY as_of DESC LIMIT 1";
    let branch = ask(&client, newest).await;
    until(&client, &of_slow("state"), "done").await;
    ask(&client, &incremental("")).await;

    let branch = folder.path().join("backups").join(branch);
    std::fs::write(branch.join("manifest.json"), "{").expect("a file");
    ask(&client, &incremental("")).await;
    ask(&client, &format!("RESTORE TABLE t AS u FROM '{to}'")).await;
    assert_eq!(ask(&client, "SELECT count(*) FROM u").await, "2000");
}
