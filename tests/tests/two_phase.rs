//! A bank in the simulated cluster whose transfers are prepared at one node and finished at any, while nodes crash, leases move and
//! its table is split and merged. `TWO_PHASE_SEEDS=1..3001` chooses the seeds; `cargo xtask sim --world two-phase` sets that.
//!
//! A transfer writes the balances that it has computed. So if its locks are gone for a moment, another one is lost, and money with it.

use crate::business::{Books, Business};
use crate::gateways::Client;
use crate::sagas::node::Node;
use crate::seeds::{chosen, sweep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Datum, SqlState, key};

const ACCOUNTS: u64 = 12;
const MONEY: &str = "1200";

const SETUP: &str = "CREATE TABLE accounts (id int PRIMARY KEY, balance int);
    CREATE TABLE transfers (id int PRIMARY KEY, payer int, payee int, amount int);
    INSERT INTO accounts SELECT id, 100 FROM generate_series(0, 11) id";

/// Accounts whose balance is not what the transfers say. It waits for no lock: nobody has one any more.
const WRONG: &str =
    "SELECT id FROM (SELECT * FROM accounts FOR UPDATE NOWAIT) a WHERE balance <> 100
    + (SELECT coalesce(sum(amount), 0) FROM transfers WHERE payee = a.id)
    - (SELECT coalesce(sum(amount), 0) FROM transfers WHERE payer = a.id)";

type Bank = Business<Transfers>;

#[derive(Default)]
struct Transfers {
    transfers: u64,
    /// Whether a transfer is prepared, where its client was told.
    prepared: BTreeMap<u64, bool>,
    /// Those of which somebody was told that they are finished.
    finished: BTreeSet<u64>,
}

/// What the transaction manager decides.
fn is_to_commit(transfer: u64) -> bool {
    !transfer.is_multiple_of(4)
}

impl Books for Transfers {
    /// Those of faults, and of locks.
    const EXCUSED: &[&str] = &["08", "40", "53", "55", "57", "58"];
    const FAULT_NANOS: u64 = 8_000_000_000;

    async fn live(bank: Arc<Bank>, node: Node) {
        bank.set_up(&node, SETUP).await;
        node.spawn(Arc::clone(&bank).finish(node.clone()));
        node.spawn(Arc::clone(&bank).split_and_merge(node.clone()));
        bank.pay(&node).await;
        bank.judge(&node).await;
    }
}

impl Bank {
    /// Transfers and counts the money until the bank closes.
    async fn pay(&self, node: &Node) {
        let mut session = None;
        while !self.notes.lock().is_closing {
            node.sleep(node.below(150)).await;
            self.transfer(node, &mut session).await;
            let sum = node.run(&mut session, "SELECT sum(balance) FROM accounts");
            if let Some(sum) = self.checked(sum.await).filter(|sum| *sum != [MONEY]) {
                self.fail(format!("the bank has {sum:?}"));
            }
        }
    }

    /// One in three is committed at once, and so gets at whatever is not locked.
    async fn transfer(&self, node: &Node, session: &mut Option<Client>) {
        let id = {
            let mut notes = self.notes.lock();
            notes.books.transfers += 1;
            notes.books.transfers
        };
        let (payer, payee, amount) = (node.below(ACCOUNTS), node.below(ACCOUNTS), node.below(50));
        let level = ["READ COMMITTED", "REPEATABLE READ"][node.below(2) as usize];
        let work = format!(
            "BEGIN ISOLATION LEVEL {level}; SET LOCAL lock_timeout = '100ms';
             UPDATE accounts SET balance = balance - {amount} WHERE id = {payer};
             UPDATE accounts SET balance = balance + {amount} WHERE id = {payee};
             INSERT INTO transfers VALUES ({id}, {payer}, {payee}, {amount})"
        );
        if self.checked(node.run(session, &work).await).is_none() {
            return;
        }
        if node.below(3) == 0 {
            self.checked(node.run(session, "COMMIT").await);
            return;
        }
        node.sleep(node.below(2) * node.below(200)).await;
        let prepare = format!("PREPARE TRANSACTION '{id}'");
        let answer = node.run(session, &prepare).await;
        match &answer {
            Err(error) if error.state == SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                self.count("prepares whose outcome was unknown");
            }
            Err(_) => self.count("prepares that failed"),
            Ok(_) => self.count("prepares"),
        }
        let error = answer.as_ref().err();
        if error.is_none_or(|it| it.state != SqlState::STATEMENT_COMPLETION_UNKNOWN) {
            self.notes.lock().books.prepared.insert(id, answer.is_ok());
        }
        self.checked(answer);
    }

    /// A transaction manager on each node. They get in each other's way, and leave some transfers alone for seconds.
    async fn finish(self: Arc<Self>, node: Node) {
        let mut session = None;
        loop {
            node.sleep(node.below(800)).await;
            let listed = node.run(&mut session, "SELECT gid FROM pg_prepared_xacts");
            for gid in self.checked(listed.await).unwrap_or_default() {
                let id: u64 = gid.parse().expect("a number");
                if node.below(if id.is_multiple_of(5) { 20 } else { 2 }) > 0 {
                    continue;
                }
                let verb = ["ROLLBACK", "COMMIT"][usize::from(is_to_commit(id))];
                let finish = format!("{verb} PREPARED '{id}'");
                match node.run(&mut session, &finish).await {
                    Ok(_) if self.notes.lock().books.finished.insert(id) => self.count("finishes"),
                    Ok(_) => self.fail(format!("{id} is finished twice")),
                    Err(error) if error.state == SqlState::UNDEFINED_OBJECT => {}
                    Err(error) if error.state == SqlState::SERIALIZATION_FAILURE => {
                        self.fail(format!("{finish}: {error:?}"));
                    }
                    failed => drop(self.checked(failed)),
                }
            }
        }
    }

    async fn split_and_merge(self: Arc<Self>, node: Node) {
        while !self.notes.lock().is_closing {
            node.sleep(node.below(1500)).await;
            let catalog = node.instance.catalog.current();
            let database = catalog.database_by_name("phantom").expect("it is there");
            let mut tables = catalog.tables(database.oid);
            let Some(table) = tables.find(|table| table.name == "accounts") else {
                continue;
            };
            let mut at = key::index_prefix(table.data_id, 1).to_vec();
            let account = Datum::Int4(2 * node.below(ACCOUNTS / 2) as i32);
            key::encode(&mut at, &account, false, false);
            // A fault or a lock may keep either from being done.
            if node.below(2) == 0 {
                let split = node.store.split_at(at.into(), "a test").await;
                if split.is_ok_and(|split| split.is_new) {
                    self.count("splits among the accounts");
                }
            } else {
                let merge = node.store.merge_at(at.into(), "a test").await;
                if merge.is_ok_and(|merge| merge.is_new) {
                    self.count("merges among the accounts");
                }
            }
        }
    }

    /// Looks until nothing is prepared or locked any more.
    async fn judge(&self, node: &Node) {
        loop {
            node.sleep(700 + node.below(700)).await;
            // The answers are not older than this.
            let prepared = self.notes.lock().books.prepared.clone();
            let mut answers = Vec::new();
            let all = "SELECT id FROM transfers";
            for sql in ["SELECT gid FROM pg_prepared_xacts", WRONG, all] {
                answers.extend(self.checked(node.run(&mut None, sql).await));
            }
            let [open, wrong, done] = &answers[..] else {
                continue;
            };
            let locks = node.store.lock_counts();
            if !open.is_empty() || locks != (0, 0) {
                self.notes.lock().state = format!("prepared: {open:?}; locks: {locks:?}");
                continue;
            }
            let is_amiss = |(id, is_prepared): &(u64, bool)| {
                done.contains(&id.to_string()) != (*is_prepared && is_to_commit(*id))
            };
            let amiss: Vec<_> = prepared.into_iter().filter(is_amiss).collect();
            let verdict = match wrong.is_empty() && amiss.is_empty() {
                true => Ok(()),
                false => Err(format!("wrong accounts: {wrong:?}; transfers: {amiss:?}")),
            };
            self.notes.lock().verdict.get_or_insert(verdict);
        }
    }
}

#[test]
fn prepared_transfers_keep_the_money() {
    let run = |seed| Bank::run(seed, Transfers::default());
    sweep(chosen("TWO_PHASE_SEEDS", 1..1 + sim::share_of(4)), run);
}
