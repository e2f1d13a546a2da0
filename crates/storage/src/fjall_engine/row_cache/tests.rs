//! The engine with a row cache answers as a map does, now and in its snapshots.

use super::super::tests::small;
use crate::engine::{Engine, Keyspace, Snapshot, WriteBatch};
use crate::{FjallEngine, FjallOptions, SimDisk, SortedBatch, mvcc};
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use types::Timestamp;

const KEYS: u16 = 600;

/// Of two neighbouring indexes. Those of the second differ only far behind.
fn key(number: u16) -> Bytes {
    let index = types::key::index_prefix(100, number / (KEYS / 2));
    match number % (KEYS / 2) {
        0 => Bytes::copy_from_slice(&index),
        rest if number > KEYS / 2 => [
            &index[..],
            &[0; 9],
            &(rest / 20).to_be_bytes(),
            &vec![0; usize::from(rest % 20)],
        ]
        .concat()
        .into(),
        rest => [&index[..], &rest.to_be_bytes()].concat().into(),
    }
}

fn open(folder: &tempfile::TempDir, row_cache_bytes: u64) -> FjallEngine {
    FjallEngine::open(
        folder.path(),
        FjallOptions {
            row_cache_bytes,
            ..small()
        },
    )
    .unwrap()
}

fn all_keys(value: &'static str) -> WriteBatch {
    let mut batch = WriteBatch::default();
    (0..KEYS).for_each(|number| batch.put(Keyspace::Data, key(number), value));
    batch
}

#[derive(Clone, Debug)]
enum Step {
    /// Keys, and the lengths of their values.
    Write(Vec<(u16, Option<usize>)>),
    /// Every so many keys, in one batch or as a table.
    Load(usize, bool),
    Snapshot,
    /// A key, and a scan from there on or backwards down to there.
    Read(u16, u16, bool),
}

fn step() -> impl Strategy<Value = Step> {
    let length = prop_oneof![20 => 0..60usize, 1 => 3000..20_000usize];
    let change = (0..KEYS, proptest::option::weighted(0.7, length));
    prop_oneof![
        8 => proptest::collection::vec(change, 1..6).prop_map(Step::Write),
        1 => (1..4usize, any::<bool>()).prop_map(|(every, sorted)| Step::Load(every, sorted)),
        2 => Just(Step::Snapshot),
        12 => (0..KEYS, 1..200u16, any::<bool>()).prop_map(|(first, length, reverse)| Step::Read(first, length, reverse)),
    ]
}

type Model = BTreeMap<Bytes, Bytes>;

fn check(snapshot: &dyn Snapshot, model: &Model, first: u16, length: u16, reverse: bool) {
    let range = (
        Included(key(first)),
        Excluded(key(KEYS.min(first + length))),
    );
    let mut found: Vec<_> = snapshot
        .scan(Keyspace::Data, range.clone(), reverse)
        .map(Result::unwrap)
        .collect();
    if reverse {
        found.reverse();
    }
    assert!(
        found
            .iter()
            .map(|(key, value)| (key, value))
            .eq(model.range(range))
    );
    assert_eq!(
        snapshot.get(Keyspace::Data, &key(first)).unwrap().as_ref(),
        model.get(&key(first))
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn reads_are_those_of_a_map(steps in proptest::collection::vec(step(), 1..150), kibibytes in 1..200u64) {
        let folder = tempfile::tempdir().unwrap();
        let engine = open(&folder, kibibytes << 10);
        let (mut model, mut snapshots) = (Model::new(), Vec::new());
        for (turn, step) in (0u8..).zip([Step::Load(1, false)].into_iter().chain(steps)) {
            let changes: BTreeMap<u16, Option<usize>> = match &step {
                Step::Write(changes) => changes.iter().copied().collect(),
                Step::Load(every, sorted) => (0..KEYS).step_by(*every).map(|it| (it, Some(if *sorted { 1400 } else { 8 }))).collect(),
                Step::Snapshot => {
                    snapshots.push((engine.snapshot(), model.clone()));
                    continue;
                }
                &Step::Read(first, length, reverse) => {
                    prop_assert_eq!(engine.get(Keyspace::Data, &key(first)).unwrap(), model.get(&key(first)).cloned());
                    check(&*engine.snapshot(), &model, first, length, reverse);
                    snapshots.iter().for_each(|(snapshot, model)| check(&**snapshot, model, first, length, reverse));
                    continue;
                }
            };
            let (mut batch, mut table) = (WriteBatch::default(), SortedBatch::new(Keyspace::Data));
            for (number, length) in changes {
                let value = length.map(|length| Bytes::from(vec![turn; length]));
                table.put(&key(number), value.as_deref().unwrap_or_default());
                batch.ops.push((Keyspace::Data, key(number), value.clone()));
                match value {
                    Some(value) => model.insert(key(number), value),
                    None => model.remove(&key(number)),
                };
            }
            match step {
                Step::Load(_, true) => engine.write_sorted(table).unwrap(),
                _ => engine.write(batch).unwrap(),
            }
            prop_assert!(engine.row_cache.state().leaves.bytes as u64 <= kibibytes << 10);
        }
    }
}

#[test]
fn a_snapshot_beside_a_writer_has_whole_batches_and_all_that_were_written_before() {
    use std::sync::atomic::{AtomicU16, Ordering::SeqCst};
    const BATCHES: u16 = 3000;
    let folder = tempfile::tempdir().unwrap();
    let engine = open(&folder, 1 << 20);
    let write = |turn: u16, every| {
        let mut batch = WriteBatch::default();
        for number in (0..KEYS / 2).step_by(every) {
            batch.put(Keyspace::Data, key(number), turn.to_be_bytes().to_vec());
        }
        engine.write(batch).unwrap();
    };
    write(0, 1);
    let written = AtomicU16::new(0);
    let turn_of = |value: Bytes| u16::from_be_bytes([value[0], value[1]]);
    let read = || {
        let before = written.load(SeqCst);
        let all = (Included(key(0)), Excluded(key(KEYS / 2)));
        let snapshot = engine.snapshot();
        let turns: Vec<u16> = snapshot
            .scan(Keyspace::Data, all, false)
            .step_by(100)
            .map(|pair| turn_of(pair.unwrap().1))
            .collect();
        assert!(
            turns[0] >= before && turns == [turns[0]; 3],
            "{turns:?} after {before}"
        );
        assert!(turn_of(engine.get(Keyspace::Data, &key(100)).unwrap().unwrap()) >= turns[0]);
        before
    };
    read();
    assert!(engine.row_cache.state().leaves.bytes > 0);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for turn in 1..=BATCHES {
                write(turn, 100);
                written.store(turn, SeqCst);
            }
        });
        while read() < BATCHES && !writer.is_finished() {}
    });
}

#[test]
fn an_index_whose_leaves_are_lost_unused_gets_few_new_ones() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(&folder, 1 << 20);
    let mut fills = 0;
    engine.write(all_keys("value")).unwrap();
    for _ in 0..400 {
        drop(engine.row_cache.begin_change(&key(0), &key(KEYS)));
        engine.get(Keyspace::Data, &key(100)).unwrap();
        fills += usize::from(engine.row_cache.state().leaves.bytes > 0);
    }
    // Each takes two seeks, more than 5 µs on any machine.
    assert!((1..300).contains(&fills), "{fills}");
}

#[test]
fn a_key_without_a_leaf_is_kept_until_it_is_written() {
    let folder = tempfile::tempdir().unwrap();
    let (engine, row) = (open(&folder, 1 << 20), key(100));
    let cache = &engine.row_cache;
    // An index in debt gets no leaves.
    cache.charge(&key(0), super::MAX_DEBT_NANOS);
    let is_kept = |value: Option<&[u8]>| {
        let found = engine.get(Keyspace::Data, &row).unwrap();
        assert_eq!(found.as_deref(), value);
        assert_eq!(cache.singles.get(&row), Some(found));
    };
    is_kept(None);
    for (turn, keys) in [(1, 100..101), (2, 0..KEYS)] {
        let mut batch = WriteBatch::default();
        keys.for_each(|number| batch.put(Keyspace::Data, key(number), vec![turn]));
        engine.write(batch).unwrap();
        is_kept(Some(&[turn]));
    }
    let mut table = SortedBatch::new(Keyspace::Data);
    (0..KEYS).for_each(|number| table.put(&key(number), &[3; 1400]));
    engine.write_sorted(table).unwrap();
    is_kept(Some(&[3; 1400]));

    // What is read during a write may be old at its end.
    let writing = cache.begin_change(&row, &row);
    engine.get(Keyspace::Data, &row).unwrap();
    drop(writing);
    assert_eq!(cache.singles.get(&row), None);
}

#[test]
fn leaves_are_added_beside_a_write_of_other_keys_and_not_for_rows_that_are_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(&folder, 1 << 20);
    let cache = &engine.row_cache;
    let mut batch = WriteBatch::default();
    (0..KEYS).for_each(|number| batch.put(Keyspace::Data, key(number), "value"));
    engine.write(batch).unwrap();
    assert_eq!(engine.get_replaced(&key(200)).unwrap().unwrap(), "value");
    assert_eq!(cache.peek(&key(200)), None);

    let _writing = cache.begin_change(&key(50), &key(50));
    engine.get(Keyspace::Data, &key(200)).unwrap();
    assert_eq!(cache.peek(&key(201)), Some(Some("value".into())));
    // Whatever that has cost.
    let credit = cache.credit(&key(0));
    credit.store(
        super::MAX_CREDIT_NANOS,
        std::sync::atomic::Ordering::Relaxed,
    );
    engine.get(Keyspace::Data, &key(52)).unwrap();
    assert_eq!(cache.peek(&key(50)), None);
}

#[test]
fn leaves_are_read_ahead_in_all_gaps() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(&folder, 1 << 20);
    let (cache, opened) = (&engine.row_cache, engine.opened().unwrap());
    let mut batch = WriteBatch::default();
    (0..KEYS).for_each(|number| batch.put(Keyspace::Data, key(number), "value"));
    engine.write(batch).unwrap();
    cache.read_ahead(&opened.data, &key(0));
    let known = || [10, 150, 290].map(|number| cache.peek(&key(number)).is_some());
    for number in [10, 290] {
        drop(cache.begin_change(&key(number), &key(number)));
    }
    assert_eq!(known(), [false, true, false]);
    cache.read_ahead(&opened.data, &key(0));
    assert_eq!(known(), [true; 3]);
}

#[test]
fn leaves_are_read_ahead_within_their_index_and_not_where_a_write_is_under_way() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(&folder, 1 << 20);
    let cache = &engine.row_cache;
    let mut batch = WriteBatch::default();
    (0..KEYS).for_each(|number| batch.put(Keyspace::Data, key(number), "value"));
    engine.write(batch).unwrap();
    let _writing = cache.begin_change(&key(150), &key(150));
    cache.read_ahead(&engine.opened().unwrap().data, &key(10));
    let known = [9, 10, 150, 299, 300].map(|number| cache.peek(&key(number)).is_some());
    assert_eq!(known, [false, true, false, true, false]);
}

#[test]
fn leaves_outlast_a_large_batch_and_never_show_one_that_fails() {
    let folder = tempfile::tempdir().unwrap();
    let (engine, row) = (open(&folder, 1 << 20), key(100));
    let cache = &engine.row_cache;
    engine.write(all_keys("first")).unwrap();
    cache.read_ahead(&engine.opened().unwrap().data, &key(0));
    let before = engine.snapshot();
    engine.write(all_keys("second")).unwrap();
    assert_eq!(cache.peek(&row), Some(Some("second".into())));
    assert_eq!(before.get(Keyspace::Data, &row).unwrap().unwrap(), "first");

    let is_unchanged = || {
        assert_eq!(engine.get_replaced(&row).unwrap().unwrap(), "second");
        assert_eq!(engine.get(Keyspace::Data, &row).unwrap().unwrap(), "second");
    };
    let writing = cache.begin_write(&all_keys("third"));
    is_unchanged();
    drop(writing);
    is_unchanged();
}

/// Commits these keys, with or without a value.
fn commit(engine: &dyn Engine, keys: impl Iterator<Item = u16>, stays: bool, at: Timestamp) {
    let writes = Vec::from_iter(keys.map(|it| (key(it), stays.then(|| Bytes::from("row")))));
    let mut batch = WriteBatch::default();
    mvcc::apply(engine, &mut batch, &writes, at).unwrap();
    engine.write(batch).unwrap();
}

fn rows(snapshot: &dyn Snapshot, keys: Range<u16>, at: Timestamp, reverse: bool) -> Vec<mvcc::Row> {
    let rows = mvcc::Rows::new(snapshot, &key(keys.start), &key(keys.end), at, reverse);
    rows.map(Result::unwrap).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn scans_that_jump_find_the_rows_of_a_disk_that_does_not(
        turns in proptest::collection::vec(
            ((0..KEYS, prop_oneof![1..3u16, 1..KEYS], any::<bool>()), (0..KEYS / 2, KEYS / 3..KEYS, any::<bool>()), 0..4usize, 0..4u64),
            1..80,
        ),
        row_cache_bytes in prop_oneof![Just(0), Just(1 << 20)],
    ) {
        let folder = tempfile::tempdir().unwrap();
        let (engine, disk) = (open(&folder, row_cache_bytes), SimDisk::default());
        let (time, mut snapshots) = (|turn: u64| Timestamp::from_millis(400 * turn), Vec::new());
        let all = [((0, KEYS, true), (0, KEYS, false), 0, 0), ((0, KEYS, false), (0, KEYS, true), 0, 0)];
        for (turn, ((first, length, stays), (start, end, reverse), age, lag)) in (5..).zip(all.into_iter().chain(turns)) {
            // Few rows come, many go.
            let keys = (first..KEYS.min(first + length)).step_by(if stays && turn > 5 { 97 } else { 1 });
            commit(&engine, keys.clone(), stays, time(turn));
            commit(&disk, keys, stays, time(turn));
            snapshots.push((engine.snapshot(), disk.snapshot()));
            for (real, plain) in snapshots.iter().rev().step_by(3 * age + 1).take(3) {
                for at in [time(turn), time(turn - lag)] {
                    prop_assert_eq!(rows(&**real, start..end, at, reverse), rows(&**plain, start..end, at, reverse));
                }
            }
        }
    }
}

#[test]
fn a_long_walk_over_deleted_rows_is_made_once_in_either_direction() {
    static LONG_WALKS: AtomicUsize = AtomicUsize::new(0);
    let run_long = |work: &mut dyn FnMut()| {
        LONG_WALKS.fetch_add(1, Ordering::Relaxed);
        work();
    };
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(
        folder.path(),
        FjallOptions {
            run_long,
            ..small()
        },
    )
    .unwrap();
    let key = |number: u16| Bytes::from([&key(0)[..], &number.to_be_bytes()].concat());
    let commit = |keys: Range<u16>, value: Option<Bytes>, at| {
        let writes = Vec::from_iter(keys.map(|it| (key(it), value.clone())));
        let mut batch = WriteBatch::default();
        mvcc::apply(&engine, &mut batch, &writes, Timestamp(at)).unwrap();
        engine.write(batch).unwrap();
    };
    let count = |at, reverse| {
        let snapshot = engine.snapshot();
        mvcc::Rows::new(&*snapshot, &key(0), &key(u16::MAX), Timestamp(at), reverse).count()
    };
    commit(0..12_000, Some("row".into()), 1);
    commit(3..12_000, None, 2);
    assert_eq!([count(2, true), count(2, true), count(2, false)], [3; 3]);
    commit(6000..6001, Some("row".into()), 3);
    assert_eq!(
        [count(3, true), count(3, false), count(2, false)],
        [4, 4, 3]
    );
    assert_eq!(count(1, false), 12_000);
    assert_eq!(LONG_WALKS.load(Ordering::Relaxed), 1);
}
