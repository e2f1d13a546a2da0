//! Old backups go, by a schedule and by hand, and those that stay can be restored.

use super::{ask, moment, node, refusal, until, url};
use tokio_postgres::Client;

/// With the name of the last one that it has made.
async fn end_schedule(client: &Client) -> String {
    ask(client, "DROP BACKUP SCHEDULE often").await;
    let running = "SELECT count(*) FROM phantom.backups WHERE state = 'running'";
    until(client, running, "0").await;
    ask(client, NEWEST).await
}

const NEWEST: &str =
    "SELECT name FROM phantom.backups WHERE kind <> 'restore' ORDER BY begun DESC LIMIT 1";

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_deletes_its_own_old_backups_but_none_that_is_needed() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let schedule = |options: &str| {
        format!(
            "CREATE BACKUP SCHEDULE often TO '{to}' WITH (cron = '* * * * * *', incremental, {options})"
        )
    };
    let drop = |name: &str, how: &str| format!("DROP BACKUP '{name}' IN '{to}' {how}");
    let is_there = |name: &str| folder.path().join("backups").join(name).exists();
    let count =
        |condition: &str| format!("SELECT count(*) > 1 FROM phantom.backups WHERE {condition}");
    ask(&client, "CREATE TABLE t AS SELECT 1 AS n").await;

    // One chain: the newest backup needs all others, however old they are.
    ask(&client, &schedule("keep = '1ms'")).await;
    until(&client, &count("state = 'done'"), "t").await;
    let first = "SELECT name FROM phantom.backups ORDER BY begun LIMIT 1";
    let first = ask(&client, first).await;
    let kept = refusal(&client, &drop(&first, "CASCADE")).await;
    assert!(kept.ends_with("schedule \"often\" keeps it"), "{kept}");
    let built_on = end_schedule(&client).await;
    ask(&client, "UPDATE t SET n = 2").await;
    let then = moment(&client).await;
    ask(&client, "UPDATE t SET n = 3").await;
    let incremental = format!("BACKUP TO '{to}' WITH (incremental)");
    ask(&client, &incremental).await;
    let by_hand = ask(&client, NEWEST).await;

    // Now each backup begins a chain, and the one before it goes.
    ask(&client, &schedule("keep = '1ms', full_every = '1ms'")).await;
    let keep = "SELECT keep FROM phantom.backup_schedules";
    assert_eq!(ask(&client, keep).await, "00:00:00.001");
    until(&client, &count("state = 'deleted'"), "t").await;
    let last = end_schedule(&client).await;
    let gone = "SELECT name FROM phantom.backups WHERE state = 'deleted' ORDER BY begun LIMIT 1";
    let gone = ask(&client, gone).await;
    let began = std::time::Instant::now();
    while is_there(&gone) {
        assert!(began.elapsed() < super::DEADLINE, "{gone} stays");
        tokio::time::sleep(super::POLL).await;
    }
    assert!(
        [&first, &built_on, &by_hand, &last]
            .iter()
            .all(|name| is_there(name))
    );
    ask(
        &client,
        &format!("RESTORE TABLE t AS u FROM '{to}' AS OF '{then}'"),
    )
    .await;
    assert_eq!(ask(&client, "SELECT n FROM u").await, "2");

    for (wrong, state) in [
        (drop(&first, ""), "2BP01"),
        (drop("..", ""), "22023"),
        (schedule("keep = '0s'"), "22023"),
        (format!("BACKUP TO '{to}' WITH (keep = '1d')"), "42601"),
        (format!("BEGIN; {}", drop(&last, "")), "25001"),
    ] {
        assert_eq!(&refusal(&client, &wrong).await[..5], state, "{wrong}");
    }
    ask(&client, "ROLLBACK").await;

    // A deletion that was broken off is finished by the next one.
    let backups = folder.path().join("backups");
    std::fs::create_dir(backups.join("half")).expect("a folder");
    for file in ["half/000000-0.data", "half.deleted"] {
        std::fs::write(backups.join(file), "").expect("a file");
    }
    ask(&client, &drop(&first, "CASCADE")).await;
    ask(&client, &drop(&last, "")).await;
    for name in [&first, &built_on, &by_hand, &last, "half", "half.deleted"] {
        assert!(!is_there(name), "{name}");
    }
    ask(&client, &incremental).await;
    ask(
        &client,
        &format!("RESTORE TABLE t AS v FROM '{to}' WITH (verify)"),
    )
    .await;
    assert_eq!(ask(&client, "SELECT n FROM v").await, "3");
}
