//! An outbox in the simulated cluster: all nodes write events and follow them by transaction id, while nodes crash and are cut off.
//! `OUTBOX_SEEDS=1..301` chooses the seeds.

use crate::business::{Books, Business};
use crate::gateways::Client;
use crate::sagas::node::Node;
use crate::seeds::{chosen, sweep};
use crate::stage::Stage;
use std::collections::BTreeSet;
use std::sync::Arc;

const SETUP: &str = "CREATE TABLE events (id xid8 PRIMARY KEY DEFAULT pg_current_xact_id())";

type Outbox = Business<Events>;

#[derive(Default)]
struct Events {
    /// All ids that clients were told.
    given: BTreeSet<u64>,
    /// What readers have delivered. Each goes on behind the last.
    delivered: BTreeSet<u64>,
}

fn ids(rows: Vec<String>) -> BTreeSet<u64> {
    rows.iter().map(|it| it.parse().expect("an id")).collect()
}

impl Books for Events {
    const EXCUSED: &[&str] = &["08", "40", "53", "55", "57", "58"];
    const FAULT_NANOS: u64 = 10_000_000_000;

    async fn live(outbox: Arc<Outbox>, node: Node) {
        outbox.set_up(&node, SETUP).await;
        let mut session = None;
        while !outbox.notes.lock().is_closing {
            node.sleep(node.below(300)).await;
            outbox.write(&node, &mut session).await;
            outbox.deliver(&node).await;
        }
        loop {
            node.sleep(700).await;
            outbox.judge(&node).await;
        }
    }
}

impl Outbox {
    /// The id comes before any lock, so that a node which is cut off loses nothing else.
    async fn write(&self, node: &Node, session: &mut Option<Client>) -> Option<()> {
        self.checked(node.run(session, "BEGIN").await)?;
        let before = self.notes.lock().books.given.last().copied();
        let id = self.checked(node.run(session, "SELECT txid_current()").await)?;
        let id = ids(id).pop_first()?;
        let is_new = self.notes.lock().books.given.insert(id);
        if !is_new || Some(id) < before {
            self.fail(format!("{id} is given after {before:?}"));
        }
        // Some take longer than the sweeper waits for word of them.
        let pause = || [6000, node.below(200)][usize::from(node.below(12) > 0)];
        node.sleep(pause()).await;
        self.checked(node.run(session, "INSERT INTO events DEFAULT VALUES").await)?;
        let kind = node.below(6);
        let end = match kind {
            0 | 1 => &format!("PREPARE TRANSACTION '{id}'"),
            2 => "ROLLBACK",
            _ => "COMMIT",
        };
        let ended = node.run(session, end).await;
        if (ended.as_ref()).is_err_and(|it| it.message.ends_with("lost its id")) {
            self.count("transactions that lost their ids");
        }
        self.checked(ended)?;
        if kind < 2 {
            node.sleep(pause()).await;
            let verb = ["COMMIT", "ROLLBACK"][kind as usize];
            // The judge finishes what is left, and may have been first.
            let _ = node.run(session, &format!("{verb} PREPARED '{id}'")).await;
        }
        Some(())
    }

    async fn deliver(&self, node: &Node) -> Option<()> {
        let last = self.notes.lock().books.delivered.last().map_or(0, |it| *it);
        let sql = format!(
            "SELECT id FROM events WHERE id > '{last}' AND id < pg_snapshot_xmin(pg_current_snapshot())"
        );
        let new = ids(self.checked(node.run(&mut None, &sql).await)?);
        self.notes.lock().books.delivered.extend(new);
        let sql =
            "SELECT id FROM events WHERE NOT pg_visible_in_snapshot(id, pg_current_snapshot())";
        let early = self.checked(node.run(&mut None, sql).await)?;
        if !early.is_empty() {
            self.fail(format!("seen before they have ended: {early:?}"));
        }
        Some(())
    }

    /// No verdict as long as an id holds readers back.
    async fn judge(&self, node: &Node) -> Option<()> {
        let prepared = node
            .run(&mut None, "SELECT gid FROM pg_prepared_xacts")
            .await;
        for gid in self.checked(prepared)? {
            let _ = node
                .run(&mut None, &format!("COMMIT PREPARED '{gid}'"))
                .await;
        }
        self.checked(node.run(&mut None, "SELECT txid_current()").await)?;
        let sql = "SELECT pg_snapshot_xmin(pg_current_snapshot())";
        let xmin = ids(self.checked(node.run(&mut None, sql).await)?);
        let all = ids(self.checked(node.run(&mut None, "SELECT id FROM events").await)?);
        self.deliver(node).await?;
        let given = Vec::from_iter(self.notes.lock().books.given.iter().copied());
        let sql = format!(
            "SELECT id FROM unnest(ARRAY{given:?}::int8[]) id WHERE txid_status(id) = 'committed'"
        );
        let committed = ids(self.checked(node.run(&mut None, &sql).await)?);
        let mut notes = self.notes.lock();
        if xmin.last() <= notes.books.given.last() {
            notes.state = format!("xmin stays at {xmin:?}");
            return None;
        }
        let missed = &all - &notes.books.delivered;
        notes.verdict.get_or_insert(match missed.is_empty() {
            true if committed == all => Ok(()),
            true => Err(format!("with a wrong status: {:?}", &committed ^ &all)),
            false => Err(format!("never delivered: {missed:?}")),
        });
        Some(())
    }
}

#[test]
fn readers_of_an_outbox_miss_no_event() {
    let run = |seed| Outbox::run(seed, Events::default());
    sweep(chosen("OUTBOX_SEEDS", 1..2), run);
}

#[test]
fn the_id_of_a_silent_gateway_is_ended_unless_it_is_prepared() {
    const WRITE: &str = "BEGIN; INSERT INTO events DEFAULT VALUES";
    const RUNNING: &str = "SELECT count(*) FROM pg_snapshot_xip(pg_current_snapshot())";
    let mut stage = Stage::new(1, 1);
    stage.ok(0, SETUP);
    stage.ok(0, "SET phantom.executor = 'rows'");
    stage.add_gateway(1);
    stage.ok(1, &format!("{WRITE}; PREPARE TRANSACTION 'kept'"));
    stage.ok(1, WRITE);
    stage.ok(0, "SELECT txid_current()");
    stage.ok(0, "SELECT pg_sleep(8)");
    assert_eq!(stage.ok(0, RUNNING), ["1"]);
    stage.ok(0, "COMMIT PREPARED 'kept'");
    assert_eq!(stage.ok(0, RUNNING), ["0"]);
    let late = stage.act(1, "COMMIT").expect("no lock is in its way");
    assert_eq!(late.unwrap_err().state.as_str(), "40001");
}
