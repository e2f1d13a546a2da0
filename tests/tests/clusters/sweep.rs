//! Two or three clusters under the faults of many seeds, with cut links and clocks that differ by up to an hour.
//! `CLUSTER_SEEDS=1..3001` chooses the seeds; `cargo xtask sim --world clusters` sets that.
//!
//! Clients move money between accounts, whose balance is a `delta` column, and write each move into a ledger. So in every snapshot of
//! every cluster a balance is what its ledger says, unless a transaction is torn, lost or applied twice. They also write a few users,
//! who want unique addresses, and their posts, under a rule and a foreign key that the seed chooses.

use super::net::{Net, simulate};
use crate::sagas::node::Node;
use crate::seeds::{chosen, sweep};
use parking_lot::Mutex;
use sim::cluster_world::guest::{Guest, Seat, Stay};
use sim::cluster_world::neighbours::Neighbour;
use sim::cluster_world::{Options, Violation};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::SqlState;

/// Faults strike for so long, in virtual nanoseconds.
const FAULT_NANOS: u64 = 8_000_000_000;
const RULES: [&str; 5] = [
    "'last writer wins'",
    "'first writer wins'",
    "'keep both'",
    "'dead letter'",
    "'function', function => 'longer'",
];
const ACTIONS: [&str; 3] = ["RESTRICT", "CASCADE", "SET NULL"];
/// Streams: where each is made, its peer and its direction.
const LAYOUTS: [&[(usize, usize, &str)]; 4] = [
    &[(0, 1, "both")],
    &[(0, 1, "pull"), (1, 0, "pull")],
    &[(1, 0, "both"), (1, 2, "both")],
    &[(0, 1, "both"), (1, 2, "both"), (2, 0, "both")],
];

/// Each row names something that must not be.
const AUDIT: &str = "
    SELECT 'balance of ' || id FROM accounts a
      WHERE balance <> 100 + (SELECT coalesce(sum(CASE WHEN payee = a.id THEN amount ELSE -amount END), 0) FROM ledger WHERE a.id IN (payer, payee))
    UNION ALL SELECT 'address ' || email FROM users GROUP BY email HAVING count(*) > 1
    UNION ALL SELECT 'index entry of ' || id FROM users u WHERE (SELECT id FROM users WHERE email = u.email) IS DISTINCT FROM id
    UNION ALL SELECT 'orphan ' || id FROM posts WHERE author IS NOT NULL AND NOT EXISTS (SELECT FROM users u WHERE u.id = author)";
const DUMPS: [&str; 5] = [
    "SELECT id FROM ledger ORDER BY id",
    "SELECT kind, id, state FROM phantom.conflicts",
    "SELECT * FROM accounts ORDER BY id",
    "SELECT * FROM users ORDER BY id",
    "SELECT * FROM posts ORDER BY id",
];

struct Bank {
    seed: u64,
    net: Arc<Net>,
    notes: Mutex<Notes>,
}

#[derive(Default)]
struct Notes {
    is_closing: bool,
    moves: u64,
    acknowledged: BTreeSet<String>,
    streams: BTreeSet<usize>,
    counts: BTreeMap<&'static str, u64>,
    state: String,
    verdict: Option<Result<(), String>>,
}

struct Branch(Arc<Bank>, usize);

impl Guest for Branch {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let (bank, cluster) = (&self.0, self.1);
            let (node, _presence) = bank.net.join(cluster, seat).await;
            bank.set_up(&node).await;
            node.spawn(Arc::clone(bank).make_streams(node.clone(), cluster));
            bank.work(&node, cluster).await;
            while cluster == 0 && bank.judge(&node).await.is_none() {
                node.sleep(1000).await;
            }
            std::future::pending::<()>().await;
        };
        spawn.spawn("bank", Box::pin(life));
    }

    fn wind_down(&self) {
        self.0.notes.lock().is_closing = true;
        self.0.net.cut_off.lock().clear();
    }

    fn verdict(&self) -> Option<Result<(), String>> {
        self.0.notes.lock().verdict.clone()
    }

    fn describe(&self) -> String {
        self.0.notes.lock().state.clone()
    }
}

impl Bank {
    fn layout(&self) -> &'static [(usize, usize, &'static str)] {
        LAYOUTS[self.seed as usize % LAYOUTS.len()]
    }

    fn clusters(&self) -> usize {
        self.layout()
            .iter()
            .map(|it| it.0.max(it.1) + 1)
            .max()
            .unwrap_or(0)
    }

    /// An error that neither a fault nor a constraint explains is a violation.
    fn checked<T>(&self, result: types::Result<T>) -> Option<T> {
        if let Err(error) = &result {
            match &error.state.as_str()[..2] {
                "08" | "23" | "40" | "53" | "57" | "58" => {
                    self.notes.lock().state = error.to_string()
                }
                _ => self.fail(format!("a client is told: {error:?}")),
            }
        }
        result.ok()
    }

    fn fail(&self, what: String) {
        self.notes.lock().verdict.get_or_insert(Err(what));
    }

    async fn set_up(&self, node: &Node) {
        let (rule, action) = (
            RULES[self.seed as usize % 5],
            ACTIONS[self.seed as usize % 3],
        );
        let sql = format!(
            "CREATE TABLE accounts (id int PRIMARY KEY, balance int, tags int[]);
             CREATE TABLE ledger (id int PRIMARY KEY, payer int, payee int, amount int);
             CREATE TABLE users (id int PRIMARY KEY, email int UNIQUE, name text);
             CREATE TABLE posts (id int PRIMARY KEY, author int REFERENCES users ON DELETE {action});
             CREATE FUNCTION longer(a users, b users) RETURNS users IMMUTABLE LANGUAGE plpgsql AS
               'BEGIN IF length(a.name) > coalesce(length(b.name), 0) THEN RETURN a; END IF; RETURN b; END';
             INSERT INTO accounts VALUES (0, 100), (1, 100), (2, 100), (3, 100);
             SELECT phantom.set_conflict_rule('accounts', 'delta', 'balance');
             SELECT phantom.set_conflict_rule('accounts', 'set', 'tags');
             SELECT phantom.set_conflict_rule('users', {rule})"
        );
        loop {
            let result = node.run(&mut None, &sql).await;
            if matches!(&result, Err(it) if it.state == SqlState::DUPLICATE_TABLE)
                || self.checked(result).is_some()
            {
                return;
            }
        }
    }

    async fn make_streams(self: Arc<Self>, node: Node, cluster: usize) {
        for (number, (_, peer, direction)) in self
            .layout()
            .iter()
            .enumerate()
            .filter(|(_, it)| it.0 == cluster)
        {
            let sql = format!(
                "SELECT phantom.replicate('{peer}', '{{accounts, ledger, users, posts}}', '{direction}', 's{number}')"
            );
            while !self.notes.lock().streams.contains(&number) {
                let is_made = match node.run(&mut None, &sql).await {
                    Err(error) if error.state == SqlState::DUPLICATE_OBJECT => true,
                    // The peer has not made its tables yet.
                    Err(error) if error.state == SqlState::UNDEFINED_TABLE => false,
                    result => self.checked(result).is_some(),
                };
                self.notes.lock().streams.extend(is_made.then_some(number));
            }
        }
    }

    async fn work(&self, node: &Node, cluster: usize) {
        let mut session = None;
        while !self.notes.lock().is_closing {
            let [a, b, c] = [4, 3, 6].map(|end| node.below(end));
            let (b, mut entry) = ((a + 1 + b) % 4, None);
            let sql = match node.below(40) {
                0 => {
                    let mut cut_off = self.net.cut_off.lock();
                    if !cut_off.remove(&cluster) && c < 3 {
                        cut_off.insert(cluster);
                    }
                    continue;
                }
                1..4 => AUDIT.to_owned(),
                4..16 => {
                    let mut notes = self.notes.lock();
                    notes.moves += 1;
                    format!(
                        "UPDATE accounts SET balance = balance - {c} WHERE id = {a}; INSERT INTO ledger VALUES ({}, {a}, {b}, {c});
                         UPDATE accounts SET balance = balance + {c}, tags = array_remove(tags, {a}) || {c} WHERE id = {b}",
                        entry.insert(notes.moves)
                    )
                }
                16..26 => format!(
                    "INSERT INTO users VALUES ({c}, {}, repeat('x', {a})) ON CONFLICT (id) DO UPDATE SET email = excluded.email, name = excluded.name",
                    node.below(8)
                ),
                26..29 => format!("DELETE FROM users WHERE id = {c}"),
                29..37 => format!(
                    "INSERT INTO posts SELECT {}, id FROM users WHERE id = {c} ON CONFLICT (id) DO UPDATE SET author = {c}",
                    node.below(8)
                ),
                _ => format!("DELETE FROM posts WHERE author = {c}"),
            };
            if let Some(rows) = self.checked(node.run(&mut session, &sql).await) {
                self.notes
                    .lock()
                    .acknowledged
                    .extend(entry.map(|it| it.to_string()));
                if sql == AUDIT && !rows.is_empty() {
                    self.fail(format!(
                        "a snapshot of cluster {cluster} has a wrong {rows:?}"
                    ));
                }
            }
            node.sleep(node.below(120)).await;
        }
    }

    /// `None`: the clusters have not come to rest.
    async fn judge(&self, node: &Node) -> Option<()> {
        let acknowledged = self.notes.lock().acknowledged.clone();
        let (first, activity) = self.look(node).await?;
        node.sleep(2500).await;
        let (again, later) = self.look(node).await?;
        let mut notes = self.notes.lock();
        let differs = first.iter().chain(&again).find(|dump| **dump != first[0]);
        let is_streaming = later
            .iter()
            .all(|it| it.starts_with("streaming") || it.starts_with("run by"));
        notes.state = format!(
            "streams {activity:?}, then {later:?};\n{:?} beside\n{differs:?}",
            first[0]
        );
        (differs.is_none()
            && is_streaming
            && activity == later
            && notes.streams.len() == self.layout().len())
        .then_some(())?;
        let lost = acknowledged.iter().find(|id| !first[0][0].contains(id));
        for (what, kind) in [
            ("conflicts of writes", '/'),
            ("conflicts of unique keys", 'q'),
            ("conflicts of foreign keys", 'y'),
        ] {
            notes.counts.insert(
                what,
                first[0][1].iter().filter(|it| it.contains(kind)).count() as u64,
            );
        }
        notes
            .counts
            .insert("moves of money", first[0][0].len() as u64);
        notes
            .verdict
            .get_or_insert(lost.map_or(Ok(()), |id| Err(format!("move {id} is lost"))));
        Some(())
    }

    /// The rows of each cluster, and what all streams have done.
    async fn look(&self, node: &Node) -> Option<(Vec<Vec<Vec<String>>>, Vec<String>)> {
        let (mut dumps, mut activity) = (Vec::new(), Vec::new());
        for cluster in 0..self.clusters() {
            let session = self.checked(self.net.connect(cluster, node.below(9)))?;
            let mut dump = Vec::new();
            for sql in DUMPS {
                let rows = session.run(sql).await;
                // A cluster may not have been set up yet.
                dump.push(
                    rows.map_err(|it| self.notes.lock().state = it.to_string())
                        .ok()?,
                );
            }
            dumps.push(dump);
            activity.extend(
                self.checked(
                    session
                        .run("SELECT state, rows, last_error FROM phantom.streams")
                        .await,
                )?,
            );
            if let Some(wrong) = self.checked(session.run(AUDIT).await)?.first() {
                self.fail(format!("cluster {cluster} has a wrong {wrong}"));
            }
        }
        Some((dumps, activity))
    }
}

fn run(seed: u64) -> Result<Stay, Violation> {
    let bank = Arc::new(Bank {
        seed,
        net: Arc::default(),
        notes: Mutex::default(),
    });
    let clusters = (0..bank.clusters()).map(|number| Neighbour {
        options: Options {
            fault_nanos: FAULT_NANOS,
            ..Options::default()
        },
        guest: Arc::new(Branch(Arc::clone(&bank), number)),
        ahead_nanos: [0, 0, 1, 3600][(seed >> (2 + 2 * number)) as usize % 4] * 1_000_000_000,
    });
    let mut stay = simulate(seed, &Vec::from_iter(clusters))?;
    stay.effects.append(&mut bank.notes.lock().counts);
    Ok(stay)
}

#[test]
fn all_clusters_end_with_the_same_rows() {
    sweep(chosen("CLUSTER_SEEDS", 1..1 + sim::share_of(3)), run);
}

/// It has a layout that the seeds above lack.
#[test]
fn a_seed_gives_the_same_run_twice() {
    let first = run(4).unwrap_or_else(|violation| panic!("{violation}"));
    assert_eq!(run(4), Ok(first));
}
