//! Transactions that wait for each other at several stores.

#![allow(
    clippy::disallowed_methods,
    reason = "a test's thread is its own, and may wait"
)]

use super::deadlocks::{Graph, Spared, is_spared};
use super::fakes::Cluster;
use crate::gateway::Gateway;
use crate::kv::{LockMode, ReadScope, Shards, TxnId, WaitPolicy};
use crate::{Acquire, LockTable, Queue, Ticket};
use futures::future::FutureExt;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::key::{LOCKS_TABLE_ID, TABLE_LOCKS_INDEX_ID, index_prefix};
use types::{MaybeReady, Result, SqlState, StoreId};

const FOREVER: WaitPolicy = WaitPolicy::Wait {
    deadline_nanos: None,
};

/// A gateway at each of three stores, of which each holds the lease of one shard: [, g), [g, p), [p, ).
struct Three {
    cluster: Arc<Cluster>,
    gateways: [Gateway; 3],
}

type Lock = MaybeReady<Result<bool>>;

impl Three {
    fn new(over_wire: bool) -> Self {
        let cluster = Cluster::new(3);
        cluster.split("g", 2);
        cluster.split("p", 3);
        cluster.move_lease(2, Some(2));
        cluster.move_lease(3, Some(3));
        let gateways = [1, 2, 3].map(|store| {
            let gateway = match over_wire {
                true => cluster.gateway_over_wire(store),
                false => cluster.gateway(store),
            };
            // It knows the lease holders from now on.
            let at = cluster.world.run(gateway.read_timestamp(ReadScope::All));
            at.expect("all shards answer");
            gateway
        });
        Three { cluster, gateways }
    }

    /// The transaction's gateway is the one of its number.
    fn lock_in(&self, txn: TxnId, key: &str, mode: LockMode) -> Lock {
        let gateway = &self.gateways[txn.session().0 as usize % 3];
        gateway.lock(txn, key.as_bytes(), mode, FOREVER)
    }

    fn hold(&self, txn: TxnId, key: &str) {
        self.hold_in(txn, key, LockMode::Update);
    }

    fn hold_in(&self, txn: TxnId, key: &str, mode: LockMode) {
        let granted = self.cluster.world.run(self.lock_in(txn, key, mode));
        assert_eq!(granted, Ok(true));
    }

    fn wait(&self, txn: TxnId, key: &str) -> Lock {
        self.wait_in(txn, key, LockMode::Update)
    }

    fn wait_in(&self, txn: TxnId, key: &str, mode: LockMode) -> Lock {
        let mut lock = self.lock_in(txn, key, mode);
        assert!((&mut lock).now_or_never().is_none(), "{txn} waits");
        lock
    }

    /// Every node looks once.
    fn look(&self) {
        for gateway in &self.gateways {
            let spared = &mut Spared::default();
            self.cluster.world.run(gateway.shared.end_deadlocks(spared));
        }
    }

    fn end(&self, txn: TxnId) {
        self.gateways[txn.session().0 as usize % 3].unlock_all(txn);
    }
}

fn t(number: u128) -> TxnId {
    TxnId(number)
}

#[track_caller]
fn assert_is_ended(lock: Lock) {
    let ended = lock.now_or_never().expect("it waits no longer");
    assert_eq!(
        ended.map_err(|it| it.state),
        Err(SqlState::DEADLOCK_DETECTED)
    );
}

#[test]
fn one_of_two_that_wait_for_each_other_at_two_stores_is_ended() {
    for over_wire in [false, true] {
        let three = Three::new(over_wire);
        three.hold(t(1), "a");
        three.hold(t(2), "x");
        let mut first = three.wait(t(1), "x");
        three.look();
        assert!((&mut first).now_or_never().is_none(), "there is no cycle");
        let second = three.wait(t(2), "a");
        three.look();
        let error = three.cluster.world.run(second).expect_err("a deadlock");
        assert_eq!(error.state, SqlState::DEADLOCK_DETECTED);
        assert_eq!(
            error.fields.detail.as_deref(),
            Some(
                "Transaction 0000000000000002 waits for UPDATE lock on key 0x61; blocked by transaction 0000000000000001.\n\
                 Transaction 0000000000000001 waits for UPDATE lock on key 0x78; blocked by transaction 0000000000000002."
            )
        );
        three.look();
        assert!((&mut first).now_or_never().is_none(), "it may go on soon");
        three.end(t(2));
        assert_eq!(three.cluster.world.run(first), Ok(true));
    }
}

#[test]
fn a_writer_that_waits_for_the_holder_of_a_table_is_ended_at_the_first_look() {
    const TABLE: &str = "\0\0\0\0table";
    let three = Three::new(true);
    let lock_table = |txn, mode| three.gateways[0].lock(txn, TABLE.as_bytes(), mode, FOREVER);
    // Both have their gateway at the first store.
    let (writer, definition) = (t(3), t(6));
    let granted = three
        .cluster
        .world
        .run(lock_table(definition, LockMode::Exclusive));
    assert_eq!(granted, Ok(true));
    three.hold(writer, "x");
    let row = three.wait(definition, "x");
    let mut table = lock_table(writer, LockMode::KeyShare);
    assert!((&mut table).now_or_never().is_none());
    three.look();
    assert_is_ended(table);
    three.end(writer);
    assert_eq!(three.cluster.world.run(row), Ok(true));
}

/// The keys that the writers of two tables with regions lock, at the second and the third store.
const REGIONAL: [&str; 2] = ["h\0\0\0\0\0\0\0\0\0west", "x\0\0\0\0\0\0\0\0\0east"];

#[test]
fn one_of_two_writers_that_wait_for_tables_at_two_stores_is_ended_at_the_first_look() {
    let three = Three::new(true);
    let [west, east] = REGIONAL;
    three.hold(t(1), west);
    three.hold(t(2), east);
    let mut first = three.wait_in(t(1), east, LockMode::KeyShare);
    let second = three.wait_in(t(2), west, LockMode::KeyShare);
    three.look();
    assert_is_ended(second);
    assert!((&mut first).now_or_never().is_none(), "it may go on soon");
    three.end(t(2));
    assert_eq!(three.cluster.world.run(first), Ok(true));
}

#[test]
fn a_writer_passes_at_another_store_before_any_is_ended() {
    let three = Three::new(true);
    let [west, east] = REGIONAL;
    three.hold_in(t(2), east, LockMode::KeyShare);
    three.hold(t(1), west);
    let _definition = three.wait(t(3), east);
    let first = three.wait_in(t(1), east, LockMode::KeyShare);
    // Its store looks first, and would end it: it has the higher name.
    let mut second = three.wait_in(t(2), west, LockMode::KeyShare);
    three.look();
    assert_eq!(first.now_or_never(), Some(Ok(true)));
    assert!((&mut second).now_or_never().is_none(), "it may go on soon");
    three.end(t(1));
    assert_eq!(three.cluster.world.run(second), Ok(true));
}

#[test]
fn no_writer_passes_at_another_store_once_its_cycle_is_broken() {
    let three = Three::new(true);
    let [west, east] = REGIONAL;
    for (txn, key) in [(t(1), west), (t(2), east)] {
        three.hold_in(txn, key, LockMode::KeyShare);
    }
    let _definitions = [three.wait(t(3), west), three.wait(t(4), east)];
    let first = three.wait_in(t(1), east, LockMode::KeyShare);
    let second = three.wait_in(t(2), west, LockMode::KeyShare);
    three.look();
    assert_eq!(second.now_or_never(), Some(Ok(true)));
    assert_eq!(first.now_or_never(), None);
}

#[test]
fn of_two_writers_the_one_is_ended_that_is_in_both_cycles() {
    let three = Three::new(true);
    let [west, east] = REGIONAL;
    let (holder, both, one) = (t(1), t(2), t(3));
    three.hold(both, west);
    three.hold(holder, east);
    for txn in [both, one] {
        three.hold_in(txn, "a", LockMode::Share);
    }
    // Its store looks before the other writer's, and it has the higher name.
    let spared = three.wait_in(one, west, LockMode::KeyShare);
    let ended = three.wait_in(both, east, LockMode::KeyShare);
    let mut row = three.wait(holder, "a");
    three.look();
    assert_is_ended(ended);
    assert!((&mut row).now_or_never().is_none(), "it may go on soon");
    three.end(both);
    assert_eq!(three.cluster.world.run(spared), Ok(true));
}

#[test]
fn sessions_are_meant_whatever_names_their_locks_have() {
    let three = Three::new(true);
    three.hold(t(1).relative(2), "a");
    three.hold(t(2), "h");
    three.hold(t(3).relative(1), "x");
    let first = three.wait(t(1), "h");
    let second = three.wait(t(2), "x");
    let third = three.wait(t(3), "a");
    three.look();
    let error = three.cluster.world.run(third).expect_err("a deadlock");
    assert_eq!(error.state, SqlState::DEADLOCK_DETECTED);
    three.end(t(3).relative(1));
    assert_eq!(three.cluster.world.run(second), Ok(true));
    three.end(t(2));
    assert_eq!(three.cluster.world.run(first), Ok(true));
}

#[test]
fn a_store_out_of_reach_is_passed_over() {
    let three = Three::new(true);
    three.hold(t(1), "a");
    three.hold(t(3), "x");
    let _first = three.wait(t(1), "x");
    let third = three.wait(t(3), "a");
    three.cluster.state.lock().down.insert(StoreId(2));
    three.look();
    assert!(three.cluster.world.run(third).is_err());
}

#[test]
fn waits_that_were_never_there_together_are_no_deadlock() {
    let three = Three::new(false);
    three.hold(t(1), "a");
    three.hold(t(2), "x");
    let _first = three.wait(t(1), "x");
    let mut second = three.wait(t(2), "a");
    // All stores answer once. After that nobody waits any more.
    three.cluster.state.lock().waits_told = Some(3);
    three.look();
    assert!((&mut second).now_or_never().is_none(), "nobody is ended");
    three.cluster.state.lock().waits_told = None;
    three.look();
    assert!(three.cluster.world.run(second).is_err());
}

/// Lock tables of several stores, and what sessions wait for: one lock at a time.
#[derive(Default)]
struct Tables {
    tables: [LockTable; 3],
    waiting: BTreeMap<TxnId, (usize, Ticket)>,
}

type Step = (u128, u32, usize, u8, LockMode);

const SESSIONS: u128 = 7;

fn step() -> impl Strategy<Value = Step> {
    let modes = vec![
        LockMode::KeyShare,
        LockMode::Share,
        LockMode::NoKeyUpdate,
        LockMode::Exclusive,
    ];
    let mode = proptest::sample::select(modes);
    (1..=SESSIONS, 0..2u32, 0..3usize, 0..3u8, mode)
}

impl Tables {
    fn acquire(&mut self, (session, name, table, key, mode): Step) {
        // The first is the system's, and granted in turn.
        let key = [if key == 0 { 0 } else { 255 }, key];
        let txn = t(session).relative(name);
        if self.waiting.contains_key(&t(session)) {
            return;
        }
        let acquired = self.tables[table].acquire(txn, &key, mode);
        for passed in self.tables[table].take_passed() {
            self.waiting.retain(|_, wait| *wait != (table, passed));
        }
        match acquired {
            Ok(Acquire::Granted) => {}
            Ok(Acquire::Wait(ticket)) => {
                self.waiting.insert(t(session), (table, ticket));
            }
            Err(_) => self.end(t(session)),
        }
    }

    fn end(&mut self, session: TxnId) {
        self.waiting.remove(&session);
        for (at, table) in self.tables.iter_mut().enumerate() {
            for name in 0..2 {
                let granted = table.release_all(session.relative(name));
                self.waiting
                    .retain(|_, (there, ticket)| *there != at || !granted.contains(ticket));
            }
        }
    }

    /// Everybody who does not wait ends, until only those are left who wait for ever.
    fn run(&mut self) -> BTreeSet<TxnId> {
        loop {
            let before = self.waiting.len();
            for session in (1..=SESSIONS).map(t) {
                if !self.waiting.contains_key(&session) {
                    self.end(session);
                }
            }
            if self.waiting.len() == before {
                return self.waiting.keys().copied().collect();
            }
        }
    }

    fn waits(&self, of: &[TxnId]) -> Vec<Queue> {
        let asked = |_, txn: TxnId| of.contains(&txn.session());
        let tables = self.tables.iter();
        tables.flat_map(|table| table.queues(asked)).collect()
    }

    /// What all stores together would end.
    fn victims(&self) -> Vec<TxnId> {
        let mut victims = Vec::new();
        for table in &self.tables {
            let mut graph = Graph::new(table.queues(|_, _| true));
            loop {
                let unknown = graph.unknown();
                if unknown.is_empty() {
                    break;
                }
                graph.add(self.waits(&unknown));
            }
            let cycles = graph.cycles();
            victims.extend(cycles.iter().map(|cycle| cycle[0].waiting.txn.session()));
        }
        victims
    }
}

#[test]
fn a_writer_behind_a_definition_passes_if_the_holder_waits_for_it_elsewhere() {
    let mut tables = Tables::default();
    tables.acquire((3, 0, 0, 0, LockMode::KeyShare));
    tables.acquire((2, 0, 1, 1, LockMode::Exclusive));
    tables.acquire((1, 0, 0, 0, LockMode::Exclusive));
    tables.acquire((2, 0, 0, 0, LockMode::KeyShare));
    tables.acquire((4, 0, 0, 0, LockMode::KeyShare));
    tables.acquire((3, 0, 1, 1, LockMode::Exclusive));
    // The store of the row cannot tell that the writer may pass.
    let mut graph = Graph::new(tables.tables[1].queues(|_, _| true));
    graph.add(tables.waits(&[t(2)]));
    let (cycles, mut spared) = (graph.cycles(), Spared::default());
    for expected in [true, true, true, true, false] {
        let before = std::mem::take(&mut spared);
        assert_eq!(is_spared(&cycles[0], &[], &before, &mut spared), expected);
    }
    let mut graph = Graph::new(tables.tables[0].queues(|_, _| true));
    graph.add(tables.waits(&[t(3)]));
    let passing = graph.passing();
    assert_eq!((passing.len(), passing[0].txn), (1, t(2)));
    let ticket = passing[0].ticket;
    assert_eq!(tables.tables[0].let_pass(ticket), [ticket]);
    assert!(tables.victims().is_empty());
}

#[test]
fn a_definition_gives_way_although_the_writers_have_waited_longer() {
    let (definition, first, second) = (t(1), t(2), t(3));
    let prefix = index_prefix(LOCKS_TABLE_ID, TABLE_LOCKS_INDEX_ID);
    let [child, parent] = [1u8, 2].map(|it| [&prefix[..], &[it]].concat());
    let row = vec![255u8, 1];
    let mut tables = Tables::default();
    for (store, txn, key, mode) in [
        (0, definition, &child, LockMode::Update),
        (0, first, &parent, LockMode::KeyShare),
        (1, second, &row, LockMode::Update),
        (1, first, &row, LockMode::Update),
        (0, second, &child, LockMode::KeyShare),
        (0, definition, &parent, LockMode::Exclusive),
    ] {
        assert!(tables.tables[store].acquire(txn, key, mode).is_ok());
    }
    let ended = |long: &[TxnId], others: &[TxnId]| {
        let mut graph = Graph::new(tables.waits(long));
        graph.add(tables.waits(others));
        let mut cycles = graph.cycles_in_turn().into_iter();
        let broken =
            cycles.find(|it| !is_spared(it, &[], &Spared::default(), &mut Spared::default()));
        broken.map(|cycle| cycle[0].waiting.txn)
    };
    assert_eq!(ended(&[second], &[definition, first]), None);
    assert_eq!(ended(&[second, definition], &[first]), Some(definition));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn who_waits_for_ever_is_found_and_nobody_else(steps in proptest::collection::vec(step(), 0..60)) {
        let mut tables = Tables::default();
        for step in steps {
            tables.acquire(step);
        }
        let mut victims = tables.victims();
        let mut stuck = tables.run();
        prop_assert_eq!(victims.is_empty(), stuck.is_empty());
        while !stuck.is_empty() {
            let different: BTreeSet<TxnId> = victims.iter().copied().collect();
            prop_assert_eq!(different.len(), victims.len(), "one store ends it");
            prop_assert!(different.is_subset(&stuck), "{:?} of {:?}", different, stuck);
            prop_assert!(!victims.is_empty(), "nobody helps {:?}", stuck);
            for victim in victims {
                tables.end(victim);
            }
            stuck = tables.run();
            victims = tables.victims();
        }
    }

    /// Each holds what the one before it wants, each at a store of its choice.
    #[test]
    fn of_a_ring_the_last_is_ended(stores in proptest::collection::vec(0..3usize, 2..7)) {
        prop_assume!(stores.iter().any(|store| *store != stores[0]));
        let mut tables = Tables::default();
        let count = stores.len();
        let lock = |session: usize, at: usize| (session as u128 + 1, 0, stores[at], at as u8 + 1, LockMode::Share);
        for at in 0..count {
            let (session, name, table, key, _) = lock(at, at);
            tables.acquire((session, name, table, key, LockMode::Exclusive));
        }
        for at in 0..count {
            prop_assert!(tables.victims().is_empty());
            tables.acquire(lock(at, (at + 1) % count));
        }
        prop_assert_eq!(tables.victims(), [t(count as u128)]);
    }
}
