use super::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const MODES: [LockMode; 6] = [
    LockMode::Probe,
    LockMode::KeyShare,
    LockMode::Share,
    LockMode::NoKeyUpdate,
    LockMode::Update,
    LockMode::Exclusive,
];
/// A key of the system's, like those of tables.
const TABLE: &str = "\0\0\0\x01t";

fn t(n: u128) -> TxnId {
    TxnId(n)
}

fn wait(table: &mut LockTable, txn: u128, key: &str, mode: LockMode) -> Ticket {
    match table.acquire(t(txn), key.as_bytes(), mode) {
        Ok(Acquire::Wait(ticket)) => ticket,
        other => panic!("transaction {txn} should wait, got {other:?}"),
    }
}

fn take(table: &mut LockTable, txn: u128, key: &str, mode: LockMode) {
    assert_eq!(
        table.acquire(t(txn), key.as_bytes(), mode),
        Ok(Acquire::Granted)
    );
}

#[test]
fn the_matrix_is_postgresqls() {
    let row = |held: &LockMode| -> String {
        let wanted = MODES.iter().map(|wanted| held.conflicts_with(*wanted));
        wanted
            .map(|conflict| [".", "x"][usize::from(conflict)])
            .collect()
    };
    let conflicts: Vec<String> = MODES.iter().map(row).collect();
    // The four in the middle are PostgreSQL's.
    assert_eq!(
        conflicts,
        [".....x", "....xx", "...xxx", "..xxxx", ".xxxxx", "xxxxxx"]
    );
}

#[test]
fn very_many_locks_are_released_part_by_part() {
    let mut table = LockTable::default();
    let keys: Vec<String> = (0..2 * RELEASED_AT_ONCE).map(|n| n.to_string()).collect();
    for key in &keys {
        take(&mut table, 1, key, LockMode::Update);
    }
    let first = wait(&mut table, 2, &keys[0], LockMode::Update);
    let last = wait(&mut table, 3, &keys[keys.len() - 1], LockMode::Update);
    assert_eq!(table.release_some(t(1)), Some(vec![last]));
    assert_eq!(table.release_some(t(1)), None);
    assert_eq!(table.release_all(t(1)), vec![first]);
    assert_eq!(table.len(), 2);
}

#[test]
fn tables_are_locked_in_turn() {
    let mut table = LockTable::default();
    take(&mut table, 1, TABLE, LockMode::KeyShare);
    let definer = wait(&mut table, 2, TABLE, LockMode::Update);
    // Compatible with the holder, but not before the one who waits.
    let writer = wait(&mut table, 3, TABLE, LockMode::KeyShare);
    let table_key = TABLE.as_bytes();
    assert_eq!(
        table.try_acquire(t(4), table_key, LockMode::KeyShare),
        Ok(false)
    );
    assert_eq!(table.release_all(t(1)), vec![definer]);
    assert_eq!(table.release_all(t(2)), vec![writer]);
    // Those who do not disturb whoever waits need not wait for it.
    take(&mut table, 4, TABLE, LockMode::NoKeyUpdate);
    wait(&mut table, 5, TABLE, LockMode::Share);
    take(&mut table, 6, TABLE, LockMode::KeyShare);
    for txn in 3..=6 {
        table.release_all(t(txn));
    }
    assert!(table.is_empty() && table.bytes == 0 && table.transactions.is_empty());
}

#[test]
fn rows_are_locked_by_whom_no_holder_keeps_out() {
    let mut table = LockTable::default();
    take(&mut table, 1, "row", LockMode::KeyShare);
    take(&mut table, 3, "other", LockMode::Update);
    let deletes = wait(&mut table, 2, "row", LockMode::Exclusive);
    take(&mut table, 3, "row", LockMode::KeyShare);
    // So this closes no cycle.
    let waits = wait(&mut table, 1, "other", LockMode::Update);
    assert_eq!(table.release_all(t(3)), vec![waits]);
    assert_eq!(table.release_all(t(1)), vec![deletes]);
    // Those who wait are served in their order, and all at once that get on together.
    let changes = wait(&mut table, 4, "row", LockMode::NoKeyUpdate);
    let changes_too = wait(&mut table, 5, "row", LockMode::NoKeyUpdate);
    let refers = wait(&mut table, 6, "row", LockMode::KeyShare);
    assert_eq!(table.release_all(t(2)), vec![changes, refers]);
    assert_eq!(table.release_all(t(4)), vec![changes_too]);
}

#[test]
fn only_who_may_change_that_keeps_others_from_learning_that_a_key_is_taken() {
    for mode in MODES {
        let mut table = LockTable::default();
        take(&mut table, 1, "row", mode);
        let knows = table.try_acquire(t(2), b"row", LockMode::Probe);
        assert_eq!(knows, Ok(mode != LockMode::Exclusive), "{mode:?}");
    }
}

#[test]
fn strengthening_goes_first_and_a_held_lock_is_granted_again() {
    let mut table = LockTable::default();
    take(&mut table, 1, "a", LockMode::Share);
    take(&mut table, 2, "a", LockMode::Share);
    take(&mut table, 1, "a", LockMode::KeyShare);
    let stranger = wait(&mut table, 3, "a", LockMode::Update);
    let upgrade = wait(&mut table, 1, "a", LockMode::Update);
    assert_eq!(table.release_all(t(2)), vec![upgrade]);
    assert_eq!(table.held(t(1), b"a"), Some(LockMode::Update));
    assert_eq!(table.release_all(t(1)), vec![stranger]);
}

#[test]
fn a_cycle_is_refused_when_it_would_close() {
    let mut table = LockTable::default();
    take(&mut table, 1, "a", LockMode::Update);
    take(&mut table, 2, "b", LockMode::Update);
    take(&mut table, 3, "c", LockMode::Update);
    wait(&mut table, 1, "b", LockMode::Share);
    wait(&mut table, 2, "c", LockMode::Share);
    let error = table.acquire(t(3), b"a", LockMode::Share).unwrap_err();
    assert_eq!(error.state, SqlState::DEADLOCK_DETECTED);
    assert_eq!(error.message, "deadlock detected");
    assert_eq!(
        error.fields.detail.as_deref(),
        Some(
            "Transaction 0000000000000003 waits for SHARE lock on key 0x61; blocked by transaction 0000000000000001.\n\
             Transaction 0000000000000001 waits for SHARE lock on key 0x62; blocked by transaction 0000000000000002.\n\
             Transaction 0000000000000002 waits for SHARE lock on key 0x63; blocked by transaction 0000000000000003."
        )
    );
    // The victim's locks are still its own until it ends; then the others go on.
    assert_eq!(table.release_all(t(3)).len(), 1);
}

#[test]
fn two_that_strengthen_the_same_lock_are_a_deadlock() {
    let mut table = LockTable::default();
    take(&mut table, 1, "a", LockMode::Share);
    take(&mut table, 2, "a", LockMode::Share);
    let first = wait(&mut table, 1, "a", LockMode::Update);
    let error = table.acquire(t(2), b"a", LockMode::Update).unwrap_err();
    assert_eq!(error.state, SqlState::DEADLOCK_DETECTED);
    assert_eq!(table.release_all(t(2)), vec![first]);
}

#[test]
fn a_cycle_through_the_order_of_a_queue_costs_nobody() {
    let mut table = LockTable::default();
    take(&mut table, 1, TABLE, LockMode::Share);
    take(&mut table, 3, "b", LockMode::Update);
    wait(&mut table, 2, TABLE, LockMode::Update);
    // 3 does not conflict with the holder 1, only with the place of 2.
    let behind = wait(&mut table, 3, TABLE, LockMode::Share);
    let row = wait(&mut table, 1, "b", LockMode::Share);
    assert_eq!(table.take_passed(), [behind]);
    assert_eq!(table.release_all(t(3)), [row]);
    // The same if the wait for a turn comes last. Who is in no cycle keeps its place.
    wait(&mut table, 5, TABLE, LockMode::Share);
    take(&mut table, 4, "c", LockMode::Update);
    wait(&mut table, 1, "c", LockMode::Share);
    take(&mut table, 4, TABLE, LockMode::Share);
    assert!(table.take_passed().is_empty());
}

#[test]
fn a_repeated_request_does_not_wait_for_those_behind_the_first() {
    for (name, mode) in [
        (t(2), LockMode::Update),
        (t(2), LockMode::Exclusive),
        (t(2).relative(1), LockMode::Update),
    ] {
        let mut table = LockTable::default();
        take(&mut table, 1, TABLE, LockMode::Update);
        let first = wait(&mut table, 2, TABLE, LockMode::Update);
        let other = wait(&mut table, 3, TABLE, LockMode::Update);
        let again = wait(&mut table, name.0, TABLE, mode);
        assert_eq!(table.release_all(t(1)), [first, again]);
        assert_eq!(
            [t(2), name].map(|it| table.release_all(it)).concat(),
            [other]
        );
    }
}

#[test]
fn a_cancelled_wait_lets_the_next_pass() {
    let mut table = LockTable::default();
    take(&mut table, 1, TABLE, LockMode::Share);
    let writer = wait(&mut table, 2, TABLE, LockMode::Update);
    let reader = wait(&mut table, 3, TABLE, LockMode::Share);
    assert_eq!(table.cancel(writer), vec![reader]);
    assert_eq!(table.cancel(writer), vec![]);
}

#[test]
fn some_locks_can_be_released_alone() {
    let mut table = LockTable::default();
    for key in ["a", "b", "c", "d", "e", "f"] {
        take(&mut table, 1, key, LockMode::Update);
    }
    let waiter = wait(&mut table, 2, "b", LockMode::Update);
    assert_eq!(table.release(t(1), &["b", "zz"]), vec![waiter]);
    assert_eq!(table.release(t(1), &["a", "c", "d", "e", "x"]), vec![]);
    assert_eq!(table.held(t(1), b"f"), Some(LockMode::Update));
    assert_eq!(table.held(t(1), b"a"), None);
    assert_eq!(table.len(), 2);
}

#[test]
fn limits_refuse_without_a_trace() {
    let mut table = LockTable::new(LockLimits {
        locks_per_transaction: 2,
        table_bytes: 3 * (LOCK_OVERHEAD_BYTES + 1),
    });
    take(&mut table, 1, "a", LockMode::Share);
    take(&mut table, 1, "b", LockMode::Share);
    take(&mut table, 2, "c", LockMode::Share);
    let error = table.acquire(t(3), b"d", LockMode::Share).unwrap_err();
    assert_eq!(error.state, SqlState::OUT_OF_MEMORY);
    assert!(!table.transactions.contains_key(&t(3)));
}

#[derive(Clone, Debug)]
enum Step {
    Acquire(u128, u8, LockMode),
    Try(u128, u8, LockMode),
    Cancel(u128),
    Release(u128, u8),
    End(u128),
}

fn step() -> impl Strategy<Value = Step> {
    let mode = (0..MODES.len()).prop_map(|at| MODES[at]);
    prop_oneof![
        8 => (0..6u128, 0..4u8, mode.clone()).prop_map(|(t, k, m)| Step::Acquire(t, k, m)),
        1 => (0..6u128, 0..4u8, mode).prop_map(|(t, k, m)| Step::Try(t, k, m)),
        1 => (0..6u128).prop_map(Step::Cancel),
        1 => (0..6u128, 0..4u8).prop_map(|(t, k)| Step::Release(t, k)),
        1 => (0..6u128).prop_map(Step::End),
    ]
}

/// Half of the keys are a table's, half are rows.
fn key_of(key: u8) -> [u8; 5] {
    [key % 2, 0, 0, 1, key]
}

/// A lock that is held or waited for.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Wish {
    txn: u128,
    key: u8,
    mode: LockMode,
    held: bool,
}

/// What the table is to do, said as plainly as possible: all locks, in the order in which they were asked for.
#[derive(Default)]
struct Model {
    wishes: Vec<Wish>,
}

impl Model {
    fn held(&self, txn: u128, key: u8) -> Option<LockMode> {
        let mut own = self.wishes.iter();
        Some(own.find(|w| w.held && w.txn == txn && w.key == key)?.mode)
    }

    fn waits(&self, txn: u128) -> Option<Wish> {
        let mut wishes = self.wishes.iter();
        wishes.find(|w| !w.held && w.txn == txn).copied()
    }

    /// Whom it waits for: holders and, if the key is a table's, those before it.
    fn blockers(&self, at: usize) -> Vec<u128> {
        let own = self.wishes[at];
        let strengthens = |w: &Wish| self.held(w.txn, w.key).is_some();
        let others = self.wishes.iter().enumerate().filter(|(other, w)| {
            let is_before =
                key_of(own.key)[0] == 0 && !strengthens(&own) && (strengthens(w) || *other < at);
            w.key == own.key
                && w.txn != own.txn
                && w.mode.conflicts_with(own.mode)
                && (w.held || is_before)
        });
        others.map(|(_, w)| w.txn).collect()
    }

    /// Everybody whom a transaction waits for, directly or not.
    fn reached(&self, txn: u128) -> BTreeSet<u128> {
        let mut reached = BTreeSet::new();
        let mut new = vec![txn];
        while let Some(txn) = new.pop() {
            for at in 0..self.wishes.len() {
                if self.wishes[at].txn == txn && !self.wishes[at].held {
                    let blockers = self.blockers(at).into_iter();
                    new.extend(blockers.filter(|blocker| reached.insert(*blocker)));
                }
            }
        }
        reached
    }

    /// `None`: a deadlock. Which of a cycle have `passed` is the table's choice.
    fn acquire(&mut self, txn: u128, key: u8, mode: LockMode, passed: &[u128]) -> Option<bool> {
        if self.held(txn, key) >= Some(mode) {
            return Some(true);
        }
        let held = false;
        self.wishes.push(Wish {
            txn,
            key,
            mode,
            held,
        });
        let granted = self.serve();
        assert!(granted.is_empty() || granted == [txn]);
        if !granted.is_empty() {
            return Some(true);
        }
        for other in passed {
            assert!(self.reached(*other).contains(other), "it passed in vain");
            let wish = self.wishes.iter_mut().find(|w| w.txn == *other && !w.held);
            wish.expect("it waited").held = true;
        }
        if passed.contains(&txn) {
            return Some(true);
        }
        if self.reached(txn).contains(&txn) {
            self.wishes.pop();
            return None;
        }
        Some(false)
    }

    /// Grants what can be granted, one after the other. To whom?
    fn serve(&mut self) -> Vec<u128> {
        let mut granted = Vec::new();
        loop {
            let waits = |at: &usize| !self.wishes[*at].held;
            let free = |at: &usize| waits(at) && self.blockers(*at).is_empty();
            let strengthens = |at: &usize| {
                let wish = self.wishes[*at];
                self.held(wish.txn, wish.key).is_some()
            };
            let places = 0..self.wishes.len();
            let Some(at) = places
                .filter(free)
                .max_by_key(|at| (strengthens(at), usize::MAX - at))
            else {
                return granted;
            };
            let Wish { txn, key, .. } = self.wishes[at];
            granted.push(txn);
            self.wishes[at].held = true;
            let mut number = 0;
            // The weaker one that it had before.
            self.wishes.retain(|w| {
                number += 1;
                number - 1 == at || !w.held || (w.txn, w.key) != (txn, key)
            });
        }
    }

    fn drop(&mut self, gone: impl Fn(&Wish) -> bool) -> Vec<u128> {
        self.wishes.retain(|wish| !gone(wish));
        let mut granted = self.serve();
        granted.sort_unstable();
        granted
    }
}

/// The table beside its model. A session waits for one lock at a time.
#[derive(Default)]
struct Sessions {
    table: LockTable,
    model: Model,
    waiting: BTreeMap<Ticket, u128>,
}

impl Sessions {
    fn acquire(&mut self, txn: u128, key: u8, mode: LockMode) {
        let got = match self.table.acquire(t(txn), &key_of(key), mode) {
            Ok(Acquire::Granted) => Some(true),
            Ok(Acquire::Wait(ticket)) => {
                self.waiting.insert(ticket, txn);
                Some(false)
            }
            Err(error) => {
                assert_eq!(error.state, SqlState::DEADLOCK_DETECTED);
                None
            }
        };
        let mut passed = Vec::new();
        for ticket in self.table.take_passed() {
            passed.push(self.waiting.remove(&ticket).expect("it waited"));
        }
        passed.extend((got == Some(true)).then_some(txn));
        let expected = self.model.acquire(txn, key, mode, &passed);
        assert_eq!(got, expected, "{txn} wants {mode:?} on {key}");
        if got.is_none() {
            self.end(txn);
        }
    }

    /// The table has granted to the same as the model.
    fn granted(&mut self, tickets: Vec<Ticket>, expected: Vec<u128>) {
        let waited = tickets.iter().map(|ticket| self.waiting.remove(ticket));
        let mut granted: Vec<u128> = waited.map(|txn| txn.expect("it waited")).collect();
        granted.sort_unstable();
        assert_eq!(granted, expected);
    }

    fn end(&mut self, txn: u128) {
        self.waiting.retain(|_, waiting| *waiting != txn);
        let granted = self.table.release_all(t(txn));
        let expected = self.model.drop(|wish| wish.txn == txn);
        self.granted(granted, expected);
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Acquire(txn, key, mode) if self.model.waits(txn).is_none() => {
                self.acquire(txn, key, mode);
            }
            Step::Try(txn, key, mode) if self.model.waits(txn).is_none() => {
                let got = self.table.try_acquire(t(txn), &key_of(key), mode);
                let expected = self.model.acquire(txn, key, mode, &[]);
                assert_eq!(got, Ok(expected == Some(true)));
                self.model.drop(|wish| !wish.held && wish.txn == txn);
            }
            Step::Cancel(txn) => {
                let mut waiting = self.waiting.iter();
                let ticket = waiting.find(|(_, waiting)| **waiting == txn);
                if let Some(ticket) = ticket.map(|(ticket, _)| *ticket) {
                    self.waiting.remove(&ticket);
                    let granted = self.table.cancel(ticket);
                    let expected = self.model.drop(|wish| !wish.held && wish.txn == txn);
                    self.granted(granted, expected);
                }
            }
            Step::Release(txn, key) if self.model.waits(txn).is_none() => {
                let granted = self.table.release(t(txn), &[key_of(key)]);
                let expected = self.model.drop(|wish| (wish.txn, wish.key) == (txn, key));
                self.granted(granted, expected);
            }
            Step::End(txn) => self.end(txn),
            _ => {}
        }
    }

    fn check(&self) {
        for (key, entry) in &self.table.keys {
            for (at, (a, mode)) in entry.holders.iter().enumerate() {
                assert_eq!(self.model.held(a.0, key[4]), Some(*mode));
                for (b, other) in &entry.holders[at + 1..] {
                    assert!(a != b, "two holds of one transaction on {key:?}");
                    assert!(!mode.conflicts_with(*other), "conflicting holders");
                }
            }
        }
        let held = self.table.keys.values().map(|entry| entry.holders.len());
        let all = held.sum::<usize>() + self.table.waits.len();
        assert_eq!(all, self.model.wishes.len());
        for txn in self.waiting.values() {
            assert!(!self.model.reached(*txn).contains(txn), "nobody saw it");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]
    #[test]
    fn locks_are_granted_and_deadlocks_found_as_in_the_model(
        steps in proptest::collection::vec(step(), 1..120)
    ) {
        let mut s = Sessions::default();
        for step in steps {
            s.step(step);
            s.check();
        }
        // Let those who run end, one by one: everybody gets their turn and the table empties.
        for _ in 0..64 {
            let running = (0..6u128).find(|txn| {
                s.model.waits(*txn).is_none() && s.table.is_known(t(*txn))
            });
            if let Some(txn) = running {
                s.end(txn);
            }
        }
        prop_assert!(s.waiting.is_empty());
        prop_assert!(s.table.is_empty() && s.table.bytes == 0);
        prop_assert!(s.table.waits.is_empty() && s.table.transactions.is_empty());
    }
}

fn batch(keys: &[&str]) -> Arc<[kv::Key]> {
    keys.iter()
        .map(|key| kv::Key::copy_from_slice(key.as_bytes()))
        .collect()
}

#[test]
fn a_key_of_a_batch_is_waited_for_like_any_other() {
    let mut table = LockTable::default();
    assert_eq!(
        table.acquire_fresh(t(1), &batch(&["a", "b", "c"])),
        Ok(true)
    );
    assert_eq!(table.held(t(1), b"b"), Some(LockMode::Exclusive));
    assert_eq!(table.len(), 3);
    assert_eq!(table.try_acquire(t(2), b"b", LockMode::KeyShare), Ok(false));
    let waiter = wait(&mut table, 2, "b", LockMode::Update);
    // Its own holder has it already, and giving up what it took since a savepoint frees nothing.
    take(&mut table, 1, "b", LockMode::Update);
    assert_eq!(table.release(t(1), &["b"]), vec![]);
    take(&mut table, 3, "d", LockMode::Update);
    assert_eq!(table.release_all(t(1)), vec![waiter]);
    take(&mut table, 3, "c", LockMode::Update);
    table.release_all(t(2));
    table.release_all(t(3));
    assert!(table.is_empty() && table.bytes == 0 && table.transactions.is_empty());
}

#[test]
fn a_batch_takes_only_keys_that_nobody_holds_or_wants() {
    let mut table = LockTable::default();
    take(&mut table, 1, "b", LockMode::KeyShare);
    assert_eq!(table.acquire_fresh(t(2), &batch(&["a", "b"])), Ok(false));
    assert_eq!(table.acquire_fresh(t(2), &batch(&["a", "c"])), Ok(true));
    assert_eq!(table.acquire_fresh(t(3), &batch(&["c", "d"])), Ok(false));
    assert_eq!(table.acquire_fresh(t(3), &batch(&["b1", "d"])), Ok(true));
    for txn in 1..=3 {
        table.release_all(t(txn));
    }
    assert!(table.is_empty() && table.bytes == 0);
}

#[test]
fn batches_deadlock_like_single_locks() {
    let mut table = LockTable::default();
    assert_eq!(table.acquire_fresh(t(1), &batch(&["a"])), Ok(true));
    assert_eq!(table.acquire_fresh(t(2), &batch(&["b"])), Ok(true));
    wait(&mut table, 1, "b", LockMode::Update);
    let error = table.acquire(t(2), b"a", LockMode::Update);
    assert_eq!(
        error.map_err(|error| error.state),
        Err(SqlState::DEADLOCK_DETECTED)
    );
}

#[test]
fn locks_beyond_the_limit_take_no_memory_and_are_waited_for() {
    let mut table = LockTable::new(LockLimits {
        locks_per_transaction: 2,
        ..LockLimits::default()
    });
    let mode = LockMode::NoKeyUpdate;
    take(&mut table, 2, "f", mode);
    assert_eq!(table.acquire_fresh(t(1), &batch(&["a", "b"])), Ok(true));
    let bytes = table.bytes;
    for key in ["e", "c", "h"] {
        take(&mut table, 1, key, mode);
    }
    take(&mut table, 1, "f", LockMode::KeyShare);
    for keys in [["m", "n"], ["p", "q"]] {
        assert_eq!(table.acquire_fresh(t(1), &batch(&keys)), Ok(true));
    }
    assert_eq!(table.bytes, bytes);
    take(&mut table, 3, "e", LockMode::KeyShare);
    take(&mut table, 3, "o", LockMode::Exclusive);
    assert_eq!(table.acquire_fresh(t(4), &batch(&["q", "r"])), Ok(false));
    let Ok(Acquire::Wait(ticket)) = table.acquire(t(2), b"c", mode) else {
        panic!("the span holds it");
    };
    // Within its span, but the other's from before.
    let error = table.acquire(t(1), b"f", mode).unwrap_err();
    assert_eq!(error.state, SqlState::DEADLOCK_DETECTED);
    assert_eq!(table.release_all(t(1)), [ticket]);
    take(&mut table, 3, "e", LockMode::Exclusive);
}

proptest! {
    #[test]
    fn escalated_transactions_never_share_what_conflicts(
        steps in proptest::collection::vec((1..4u128, b'a'..b'm', 0..9usize), 0..120),
    ) {
        use LockMode::*;
        let mut table = LockTable::new(LockLimits { locks_per_transaction: 1, ..LockLimits::default() });
        let mut held: Vec<(u128, u8, LockMode)> = Vec::new();
        let mut waiting: BTreeMap<Ticket, (u128, u8, LockMode)> = BTreeMap::new();
        for (txn, key, kind) in steps.into_iter().chain((1..4).map(|txn| (txn, 0, 8))) {
            if kind == 8 {
                held.retain(|lock| lock.0 != txn);
                waiting.retain(|_, lock| lock.0 != txn);
                held.extend(table.release_all(t(txn)).iter().filter_map(|ticket| waiting.remove(ticket)));
            } else if waiting.values().any(|lock| lock.0 == txn) {
                continue;
            } else if let Some(mode) = [Probe, KeyShare, Share, NoKeyUpdate, Update, Exclusive].get(kind) {
                match table.acquire(t(txn), &[key], *mode) {
                    Ok(Acquire::Granted) => held.push((txn, key, *mode)),
                    Ok(Acquire::Wait(ticket)) => drop(waiting.insert(ticket, (txn, key, *mode))),
                    Err(error) => prop_assert_eq!(error.state, SqlState::DEADLOCK_DETECTED),
                }
            } else if table.acquire_fresh(t(txn), &[key, key + 2].map(|k| vec![k].into()).into()).unwrap() {
                held.extend([key, key + 2].map(|key| (txn, key, Exclusive)));
            }
            prop_assert!(waiting.len() < 3, "a deadlock was not found");
            for a in &held {
                prop_assert!(held.iter().all(|b| a.0 == b.0 || a.1 != b.1 || !a.2.conflicts_with(b.2)));
            }
        }
        prop_assert!(table.is_empty());
    }
}

#[test]
fn a_session_does_not_wait_for_itself_and_its_deadlocks_are_found() {
    let mut table = LockTable::default();
    let (session, other) = (TxnId(7), TxnId(8));
    let advisory = session.relative(2);
    let granted = Ok(Acquire::Granted);
    assert_eq!(table.acquire(advisory, b"job", LockMode::Update), granted);
    assert_eq!(table.acquire(session, b"job", LockMode::Update), granted);
    assert_eq!(table.acquire(other, b"row", LockMode::Update), granted);
    // The other waits for the session's lock, and the session's transaction for the other's.
    let waits = table.acquire(other, b"job", LockMode::Update).unwrap();
    assert!(matches!(waits, Acquire::Wait(_)));
    let refused = table.acquire(session.relative(9), b"row", LockMode::Update);
    assert_eq!(refused.unwrap_err().state, SqlState::DEADLOCK_DETECTED);
    // The end of the transaction leaves the session's lock.
    assert!(table.release_all(session).is_empty());
    assert_eq!(table.release_all(advisory).len(), 1);
}

#[test]
fn to_give_back_the_last_lock_is_not_to_lose_it() {
    let mut table = LockTable::default();
    assert_eq!(table.try_acquire(t(1), b"a", LockMode::Update), Ok(true));
    table.release(t(1), &[b"a"]);
    assert!(table.is_empty() && !table.has_lost_locks(t(1)));
    table.release_all(t(1));
    assert!(table.has_lost_locks(t(1)));
    // A release that comes late does not bring it back.
    table.release(t(1), &[b"a"]);
    assert!(table.has_lost_locks(t(1)));
}
