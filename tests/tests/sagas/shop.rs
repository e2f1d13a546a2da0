//! A shop in the simulated cluster: on every node a customer, a worker and a courier's server, none of them reliable.
//!
//! ```text
//!   debit ──┬─► pay (a worker) ─┬─► pack (a saga: sleep, SQL) ─► approved (a signal) ─► credit
//!           └─► book (HTTP) ────┘
//! ```
//! Each SQL step and compensation appends a word to its order's trail, so one that is lost, doubled or out of order shows there.

use super::node::Node;
use super::verdict;
use crate::business::{Books, Business};
use bytes::Bytes;
use saga::http::{self, Request, Response};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::env::{BoxFuture, Env};
use types::key;

pub const MONEY: i64 = 400;

const SETUP: &str = r#"
    CREATE TABLE accounts (id int PRIMARY KEY, balance int CHECK (balance >= 0));
    CREATE TABLE orders (id int PRIMARY KEY, trail text);
    CREATE TABLE ticks (saga bigint PRIMARY KEY, times int);
    INSERT INTO accounts VALUES (0, 100), (1, 100), (2, 100), (3, 100);
    SELECT phantom.define_saga('packing', $json$ {"steps": [
      {"name": "find", "sleep": "30ms"},
      {"name": "pack", "sql": "UPDATE orders SET trail = trail || ' pack' WHERE id = ($1->>'order')::int",
       "undo": "UPDATE orders SET trail = trail || ' unpack' WHERE id = ($1->>'order')::int"}]} $json$);
    SELECT phantom.define_saga('order', $json$ {"steps": [
      {"name": "debit", "sql": "UPDATE accounts SET balance = balance - ($1->>'price')::int WHERE id = ($1->>'from')::int; UPDATE orders SET trail = trail || 'debit' WHERE id = ($1->>'order')::int",
       "undo": "UPDATE accounts SET balance = balance + ($1->>'price')::int WHERE id = ($1->>'from')::int; UPDATE orders SET trail = trail || ' refund' WHERE id = ($1->>'order')::int"},
      {"name": "pay", "worker": "bank", "timeout": "1s", "retry": {"attempts": 2, "delay": "50ms"},
       "undo": {"worker": "bank", "timeout": "1s", "retry": {"attempts": 2, "delay": "50ms"}}},
      {"name": "book", "http": "http://courier/book", "after": ["debit"], "timeout": "1s", "retry": {"attempts": 2, "delay": "50ms"},
       "undo": {"http": "http://courier/unbook", "timeout": "1s", "retry": {"attempts": 2, "delay": "50ms"}}},
      {"name": "pack", "saga": "packing", "after": ["pay", "book"],
       "undo": "UPDATE orders SET trail = trail || ' unpack' WHERE id = ($1->>'order')::int"},
      {"name": "approval", "signal": "approved", "timeout": "1s"},
      {"name": "credit", "sql": "UPDATE orders SET trail = trail || ' credit' WHERE id = ($1->>'order')::int; UPDATE accounts SET balance = balance + ($1->>'price')::int / ($1->>'divisor')::int WHERE id = ($1->>'to')::int"}
    ]} $json$);
    SELECT phantom.schedule('tick', '* * * * * *', 'INSERT INTO ticks VALUES ($3, 1) ON CONFLICT (saga) DO UPDATE SET times = ticks.times + 1')"#;

/// See the module.
pub type Shop = Business<Orders>;

#[derive(Default)]
pub struct Orders {
    has_broken_fence: bool,
    orders: u64,
    /// The orders whose start was acknowledged, with their sagas.
    pub started: BTreeMap<u64, String>,
    /// The sagas whose cancellation was.
    pub canceled: BTreeSet<String>,
    /// The idempotency keys under which an effect was made, by saga, step, and whether it is the compensation.
    pub effects: BTreeMap<(String, &'static str, bool), BTreeSet<String>>,
}

impl Orders {
    /// Of a shop whose steps may commit though they have been given up.
    pub fn with_broken_fence() -> Orders {
        Orders {
            has_broken_fence: true,
            ..Orders::default()
        }
    }
}

impl Books for Orders {
    const EXCUSED: &[&str] = &["08", "40", "53", "57", "58"];
    const FAULT_NANOS: u64 = 6_000_000_000;

    async fn live(shop: Arc<Shop>, node: Node) {
        if shop.notes.lock().books.has_broken_fence {
            node.instance.break_saga_fence();
        }
        let courier = Courier(Arc::clone(&shop), node.env.clone());
        node.instance.send_http_with(Arc::new(courier));
        shop.set_up(&node, SETUP).await;
        node.spawn(Arc::clone(&shop).work(node.clone()));
        shop.buy(&node).await;
        verdict::reach(&shop, &node).await;
    }
}

impl Shop {
    /// Orders, approves and cancels until the shop closes. Now and then a partition gets a shard of its own, or loses it.
    async fn buy(&self, node: &Node) {
        let mut session = None;
        while !self.notes.lock().is_closing {
            node.sleep(node.below(1500)).await;
            if node.below(8) == 0 {
                split_or_merge(node);
            }
            let order = {
                let mut notes = self.notes.lock();
                // Sometimes an order is sent again.
                notes.books.orders += u64::from(node.below(6) > 0);
                notes.books.orders
            };
            let (from, to, price) = (node.below(4), node.below(4), node.below(60));
            let divisor = node.below(6).min(1);
            let input = format!(
                r#"{{"order": {order}, "from": {from}, "to": {to}, "price": {price}, "divisor": {divisor}}}"#
            );
            let start = format!(
                "INSERT INTO orders VALUES ({order}, '') ON CONFLICT DO NOTHING; SELECT phantom.start_saga('order', '{input}', '{order}')"
            );
            let Some(mut rows) = self.checked(node.run(&mut session, &start).await) else {
                continue;
            };
            let id = rows.remove(0);
            let before = self.notes.lock().books.started.insert(order, id.clone());
            if before.is_some_and(|before| before != id) {
                self.fail(format!("order {order} has two sagas"));
            }
            let cancels = node.below(5) == 0;
            let sql = match cancels {
                true => format!("SELECT phantom.cancel_saga({id})"),
                false => format!("SELECT phantom.signal_saga({id}, 'approved')"),
            };
            // Often while its first step runs.
            node.sleep(node.below(2) * node.below(200)).await;
            let answer = self.checked(node.run(&mut session, &sql).await);
            if cancels && answer.is_some_and(|rows| rows == ["t"]) {
                self.notes.lock().books.canceled.insert(id);
            }
        }
    }

    /// A worker that refuses some steps, and is too slow for others.
    async fn work(self: Arc<Self>, node: Node) {
        const CLAIM: &str =
            "SELECT claim, saga_id, undo, idempotency_key FROM phantom.claim_step('bank')";
        let mut session = None;
        loop {
            let rows = self.checked(node.run(&mut session, CLAIM).await);
            let Some(row) = rows.unwrap_or_default().pop() else {
                node.sleep(400).await;
                continue;
            };
            let [claim, id, undo, key] = row.split('|').collect::<Vec<_>>()[..] else {
                panic!("{row}");
            };
            let chance = node.below(8);
            let report = match chance {
                0 => format!("SELECT phantom.fail_step('{claim}', 'refused')"),
                _ => format!("SELECT phantom.complete_step('{claim}')"),
            };
            if chance > 0 {
                self.note_effect(id, "pay", undo == "t", key);
            }
            node.sleep(if chance == 1 { 1500 } else { 10 }).await;
            let answer = self.checked(node.run(&mut session, &report).await);
            if answer.is_some_and(|rows| rows == ["f"]) {
                self.count("reports of workers that came too late");
            }
        }
    }

    fn note_effect(&self, id: &str, step: &'static str, is_undo: bool, key: &str) {
        let mut notes = self.notes.lock();
        let keys = notes
            .books
            .effects
            .entry((id.into(), step, is_undo))
            .or_default();
        if !keys.insert(key.into()) {
            notes.count("outside effects that were asked for again");
        }
    }
}

/// As `phantom.spread_sagas` does, one partition at a time.
fn split_or_merge(node: &Node) {
    let border = key::index_prefix(
        key::FIRST_SEPARATE_TABLE_ID - 8,
        16 + 3 * node.below(3) as u16,
    );
    let (store, at, splits) = (
        Arc::clone(&node.store),
        Bytes::copy_from_slice(&border),
        node.below(4) > 0,
    );
    // A fault may keep either from being done.
    node.spawn(async move {
        match splits {
            true => drop(store.split_at(at, "a test").await),
            false => drop(store.merge_at(at, "a test").await),
        }
    });
}

/// A server that refuses some requests, and loses the answers of others.
struct Courier(Arc<Shop>, Env);

impl http::Client for Courier {
    fn send(&self, request: Request) -> BoxFuture<Result<Response, String>> {
        let (shop, chance) = (Arc::clone(&self.0), self.1.rng.next_u64() % 10);
        let millis = if chance == 2 { 2000 } else { 20 * chance };
        let pause = self.1.clock.sleep(std::time::Duration::from_millis(millis));
        Box::pin(async move {
            let body = request.body.expect("POST has a body");
            let id = body
                .split("\"id\":")
                .nth(1)
                .and_then(|it| it.split(',').next());
            let is_undo = request.endpoint.url.ends_with("unbook");
            if chance > 0 {
                shop.note_effect(
                    id.expect("an id"),
                    "book",
                    is_undo,
                    &request.idempotency_key,
                );
            }
            pause.await;
            let (status, body) = (
                [429, 503].get(chance as usize).copied().unwrap_or(200),
                Vec::new(),
            );
            Ok(Response { status, body })
        })
    }
}
