//! What Prometheus is told of backups.

use super::{ask, refusal, until, url};
use crate::cluster::{rpc_of, start};
use crate::node::{Node, eventually, free_address};

const SUCCESS: &str = "last_success_timestamp_seconds";
const FAILURE: &str = "failure_timestamp_seconds";
const DUE: &str = "due_timestamp_seconds";
const BY_HAND: &str = r#"{schedule="",database=""}"#;
const OFTEN: &str = r#"{schedule="of\"ten",database="phantom"}"#;

/// A node that is slow to read its cluster leaves these out for once.
fn metric(node: &Node, name: &str, labels: &str) -> f64 {
    let name = format!("phantomdb_backup_{name}{labels}");
    eventually(&name, || node.try_metric(&name))
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_tells_of_the_last_good_backup_and_of_a_failure_also_after_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let (data, rpc) = (folder.path().join("1"), free_address());
    let first = start(&data, &rpc, "");
    let (to, client) = (url(folder.path()), first.connect().await);
    assert_eq!(metric(&first, SUCCESS, BY_HAND), 0.0);
    ask(&client, &format!("BACKUP TO '{to}'")).await;
    let as_of = "SELECT extract(epoch FROM as_of) FROM phantom.backups";
    let good: f64 = ask(&client, as_of).await.parse().expect("a time");
    assert_eq!(metric(&first, FAILURE, BY_HAND), 0.0);
    let in_the_way = folder.path().join("other");
    std::fs::write(&in_the_way, "").expect("a file");
    let other = format!("file://{}/backups", in_the_way.display());
    let failing = format!("BACKUP TO '{other}' WITH (detached)");
    ask(&client, &failing).await;
    until(&client, "SELECT count(error) FROM phantom.backups", "1").await;
    first.stop();

    let first = start(&data, &rpc, "");
    let second = start(&folder.path().join("2"), "127.0.0.1:0", &rpc_of(&first));
    for node in [&first, &second] {
        assert_eq!(metric(node, SUCCESS, BY_HAND), good);
        assert!(metric(node, FAILURE, BY_HAND) > good);
    }
    let client = second.connect().await;
    ask(&client, &format!("BACKUP TO '{to}'")).await;
    assert_eq!(metric(&first, FAILURE, BY_HAND), 0.0);
    assert!(metric(&first, SUCCESS, BY_HAND) > good);
    // One that is deleted is no good.
    let newest = "SELECT name FROM phantom.backups ORDER BY begun DESC LIMIT 1";
    let newest = ask(&client, newest).await;
    ask(&client, &format!("DROP BACKUP '{newest}' IN '{to}'")).await;
    assert_eq!(metric(&first, SUCCESS, BY_HAND), good);

    let schedule = r#"BACKUP SCHEDULE "of""ten""#;
    let create =
        format!("CREATE {schedule} DATABASE phantom TO '{to}' WITH (cron = '*/2 * * * * *')");
    ask(&client, &create).await;
    let made = eventually("a backup", || {
        Some(metric(&first, SUCCESS, OFTEN)).filter(|it| *it > 0.0)
    });
    eventually("the next one is due later", || {
        (metric(&first, DUE, OFTEN) > made).then_some(())
    });
    ask(&client, &format!("DROP {schedule}")).await;
    eventually("a page without the schedule", || {
        let (_, page) = first.get("/metrics");
        (page.contains(BY_HAND) && !page.contains(OFTEN)).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_good_backup_is_remembered_behind_any_number_of_failures() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = super::node(folder.path(), "1");
    let (to, client) = (url(folder.path()), node.connect().await);
    let id = ask(&client, &format!("BACKUP TO '{to}'")).await;
    // So that it is not kept for its chain.
    ask(&client, &format!("CANCEL BACKUP {id}")).await;
    let good = metric(&node, SUCCESS, BY_HAND);
    assert!(good > 0.0);
    for _ in 0..205 {
        refusal(&client, &format!("RESTORE FROM '{to}/nothing'")).await;
    }
    until(&client, "SELECT count(*) FROM phantom.backups", "201").await;
    assert_eq!(metric(&node, SUCCESS, BY_HAND), good);
}
