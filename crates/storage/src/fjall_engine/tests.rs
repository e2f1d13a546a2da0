//! The real disk in a temporary folder: restarts, locks, a full disk; damage and a mirror below.

use super::drafts::TABLE_LEAST_BYTES;
use super::*;
use crate::SortedBatch;
use crate::engine::KeyRange;
use lsm_tree::AbstractTree;
use std::ops::Bound;

mod damage;
mod mirror;

const ALL: KeyRange = (Bound::Unbounded, Bound::Unbounded);

pub(super) fn small() -> FjallOptions {
    FjallOptions {
        cache_bytes: 1 << 20,
        journals_bytes: 64 << 20,
        reserve_bytes: Some(0),
        ..FjallOptions::default()
    }
}

/// A disk with a reserve of 4 MiB, and its free bytes for the test to change.
pub(super) fn with_free_bytes(options: FjallOptions, bytes: u64) -> (FjallOptions, Arc<AtomicU64>) {
    let free = Arc::new(AtomicU64::new(bytes));
    let asked = Arc::clone(&free);
    let options = FjallOptions {
        reserve_bytes: Some(4 << 20),
        free_bytes: Some(Arc::new(move || asked.load(Ordering::Relaxed))),
        ..options
    };
    (options, free)
}

fn put(key: &str, value: &str) -> WriteBatch {
    let mut batch = WriteBatch::default();
    batch.put(Keyspace::Data, key.to_owned(), value.to_owned());
    batch
}

#[test]
fn what_is_written_is_read_again_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    {
        let engine = FjallEngine::open(folder.path(), small()).unwrap();
        engine.write(put("a", "1")).unwrap();
        let snapshot = engine.snapshot();
        let mut batch = put("b", "2");
        batch.put(Keyspace::Raft, "b", "raft");
        batch.delete(Keyspace::Data, "a");
        engine.write(batch).unwrap();
        assert_eq!(snapshot.scan(Keyspace::Data, ALL, false).count(), 1);
        assert_eq!(snapshot.get(Keyspace::Data, b"a").unwrap().unwrap(), "1");
        assert_eq!(engine.get(Keyspace::Data, b"a").unwrap(), None);
        engine.sync().unwrap();
    }
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    assert_eq!(engine.get(Keyspace::Data, b"b").unwrap().unwrap(), "2");
    let rows: Vec<_> = engine
        .snapshot()
        .scan(Keyspace::Raft, ALL, true)
        .map(|pair| pair.unwrap())
        .collect();
    assert_eq!(
        rows,
        [(Bytes::from("b"), Bytes::from("raft"))],
        "the batch number is not shown"
    );
    assert!(engine.disk_bytes() > 0);
    engine.verify().unwrap();
}

#[test]
fn a_second_open_is_told_who_holds_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    let _engine = FjallEngine::open(folder.path(), small()).unwrap();
    let Err(Error::Locked(message)) = FjallEngine::open(folder.path(), small()) else {
        panic!("opened twice")
    };
    assert!(
        message.contains(&std::process::id().to_string()),
        "{message}"
    );
}

#[test]
fn a_half_made_store_is_made_again() {
    let folder = tempfile::tempdir().unwrap();
    let new = folder.path().join(folder::NEW_STORE_FOLDER);
    std::fs::create_dir_all(new.join("keyspaces")).unwrap();
    FjallEngine::open(folder.path(), small())
        .unwrap()
        .write(put("a", "1"))
        .unwrap();
    assert!(!new.exists());
}

#[test]
fn a_full_disk_refuses_writes_until_space_returns() {
    let folder = tempfile::tempdir().unwrap();
    let (options, free) = with_free_bytes(small(), 10 << 20);
    let engine = FjallEngine::open(folder.path(), options).unwrap();
    engine.write(put("a", "1")).unwrap();
    free.store(3 << 20, Ordering::Relaxed);
    let large = "x".repeat(1 << 20);
    let Err(Error::DiskFull(message)) = engine.write(put("b", &large)) else {
        panic!("wrote into the reserve")
    };
    assert!(message.contains("reserve"), "{message}");
    assert_eq!(engine.get(Keyspace::Data, b"a").unwrap().unwrap(), "1");
    engine.sync().unwrap();
    let mut deletes = WriteBatch::default();
    deletes.delete(Keyspace::Data, "a");
    engine.write(deletes).unwrap();
    free.store(20 << 20, Ordering::Relaxed);
    engine.write(put("b", &large)).unwrap();
    assert_eq!(
        engine.get(Keyspace::Data, b"b").unwrap().unwrap().len(),
        1 << 20
    );
}

#[test]
fn a_promise_is_kept_on_a_full_disk() {
    let folder = tempfile::tempdir().unwrap();
    let (options, free) = with_free_bytes(small(), 6 << 20);
    let engine = FjallEngine::open(folder.path(), options).unwrap();
    let half = "x".repeat(1 << 19);
    let promising = |bytes| {
        let mut batch = put("entry", &half);
        batch.promised_bytes = bytes;
        batch
    };
    let refused = engine.write(promising(1 << 20));
    assert!(matches!(refused, Err(Error::DiskFull(_))), "no room for it");
    engine.write(promising(1 << 18)).unwrap();

    free.store(4 << 20, Ordering::Relaxed);
    let mut effects = put("row", &half);
    assert!(engine.write(effects.clone()).is_err(), "nobody promised it");
    effects.keeps_promise = true;
    engine.write(effects).unwrap();
}

/// Longest wait for a background thread.
const BACKGROUND: Duration = Duration::from_secs(30);

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a real disk with threads of its own, for which the test waits"
)]
fn a_flush_empties_the_memory_and_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    let value = "v".repeat(1000);
    for number in 0..2000 {
        engine.write(put(&format!("{number:04}"), &value)).unwrap();
    }
    let in_memory = || {
        let data = &engine.opened().unwrap().data;
        data.tree.active_memtable().size() + data.tree.sealed_memtable_count() as u64
    };
    assert!(in_memory() > 1 << 20);
    engine.flush().unwrap();
    let deadline = std::time::Instant::now() + BACKGROUND;
    while in_memory() > 0 {
        assert!(std::time::Instant::now() < deadline, "nothing is flushed");
        std::thread::yield_now();
    }
    assert_eq!(engine.opened().unwrap().data.table_count(), 1);
    engine.write(put("next", "1")).unwrap();
    engine.flush().unwrap();
    assert!(in_memory() > 0, "a table for one row is not worth it");
    drop(engine);
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    assert_eq!(
        engine.snapshot().scan(Keyspace::Data, ALL, false).count(),
        2001
    );
}

#[test]
fn a_store_without_work_gets_the_zeros_ahead_before_a_write_would() {
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(folder.path(), FjallOptions::default()).unwrap();
    let journal = format!("{}.jnl", engine.syncer.lock().journal);
    let journal = std::fs::File::open(engine.store.join(journal)).unwrap();
    let filled_bytes = || rustix::fs::seek(&journal, rustix::fs::SeekFrom::Hole(0)).unwrap();
    let mut written = 0;
    while !engine.has_work_ahead() {
        engine.write(put("k", &"v".repeat(1000))).unwrap();
        written += 1000;
        assert!(written < 100_000);
    }
    assert!(filled_bytes() < 2 * written);
    engine.work_ahead();
    assert!(filled_bytes() > 2 * written && !engine.has_work_ahead());
}

#[test]
fn oversized_keys_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    assert!(engine.write(put(&"k".repeat(70_000), "v")).is_err());
    assert!(engine.write(put("", "v")).is_err());
    engine.write(put("k", "v")).unwrap();
}

#[test]
fn a_failed_background_write_ends_writing_but_not_reading() {
    let folder = tempfile::tempdir().unwrap();
    // Small memtables: all background threads fail soon, and writers must not wait for them.
    let options = FjallOptions {
        memtable_permille: 4,
        ..small()
    };
    let engine = FjallEngine::open(folder.path(), options).unwrap();
    engine.write(put("a", "1")).unwrap();
    engine.write(put("b", "1")).unwrap();
    engine.sync().unwrap();
    let tables = folder.path().join(STORE_FOLDER).join("keyspaces/1/tables");
    std::fs::remove_dir_all(tables).unwrap();
    engine.opened().unwrap().data.rotate_memtable().unwrap();
    // The flush fails in its own thread, some time during these writes.
    let value = "2".repeat(1000);
    let error = (0..1_000_000).find_map(|_| engine.write(put("b", &value)).err());
    assert!(
        matches!(&error, Some(Error::Io(what)) if what.contains("background")),
        "{error:?}"
    );
    assert!(matches!(engine.sync(), Err(Error::Io(_))));
    assert_eq!(engine.get(Keyspace::Data, b"a").unwrap().unwrap(), "1");
    assert_eq!(
        engine.snapshot().scan(Keyspace::Data, ALL, false).count(),
        2
    );
}

#[cfg(target_os = "linux")]
#[test]
fn a_lookup_does_not_read_the_whole_filter_of_a_sorted_batch() {
    let folder = tempfile::tempdir().unwrap();
    let options = FjallOptions {
        cache_bytes: 64 << 10,
        ..small()
    };
    let engine = FjallEngine::open(folder.path(), options).unwrap();
    let mut sorted = SortedBatch::new(Keyspace::Data);
    (0..50_000u32).for_each(|it| sorted.put(&(2 * it).to_be_bytes(), b"value"));
    engine.write_sorted(sorted).unwrap();
    let read_bytes = || -> u64 {
        let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let before = read_bytes();
    assert_eq!(engine.get_replaced(&1u32.to_be_bytes()).unwrap(), None);
    // The whole has 62,500.
    assert!((1000..20_000).contains(&(read_bytes() - before)));
}

#[test]
fn a_sorted_batch_takes_its_place_among_others_also_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let large = "x".repeat(TABLE_LEAST_BYTES as usize);
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    let mut deletion = WriteBatch::default();
    deletion.delete(Keyspace::Data, "a");
    engine.write(deletion).unwrap();
    let before = engine.snapshot();
    let mut sorted = SortedBatch::new(Keyspace::Data);
    sorted.put(b"a", b"sorted");
    sorted.put(b"b", large.as_bytes());
    engine.write_sorted(sorted).unwrap();
    assert!(!engine.tables().is_empty());
    assert_eq!(before.scan(Keyspace::Data, ALL, false).count(), 0);
    assert_eq!(
        engine.snapshot().scan(Keyspace::Data, ALL, false).count(),
        2
    );
    engine.write(put("b", "later")).unwrap();
    drop((before, engine));
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    assert_eq!(engine.get(Keyspace::Data, b"a").unwrap().unwrap(), "sorted");
    assert_eq!(engine.get(Keyspace::Data, b"b").unwrap().unwrap(), "later");
}

#[test]
fn deleted_intents_give_their_space_back_and_stay_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    let (mut parts, mut deletion) = (SortedBatch::new(Keyspace::Intents), WriteBatch::default());
    parts.put(b"part", &vec![7; RECLAIM_LEAST_BYTES as usize]);
    deletion.delete(Keyspace::Intents, "part");
    engine.write_sorted(parts).unwrap();
    let copy = engine.snapshot();
    engine.write(deletion).unwrap();
    assert!(engine.disk_bytes() > RECLAIM_LEAST_BYTES);
    assert!((0..100_000).any(|_| engine.reclaim_intents().unwrap()));
    assert!(engine.disk_bytes() < RECLAIM_LEAST_BYTES);
    assert_eq!(copy.scan(Keyspace::Intents, ALL, false).count(), 1);
    drop((copy, engine));
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    assert_eq!(
        engine
            .snapshot()
            .scan(Keyspace::Intents, ALL, false)
            .count(),
        0
    );
}

#[test]
fn a_detached_scan_keeps_its_rows_and_not_what_is_written_meanwhile() {
    use lsm_tree::AbstractTree;
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    let opened = engine.opened().unwrap();
    engine.write(put("a", "old")).unwrap();
    opened.data.rotate_memtable_and_wait().unwrap();
    engine.write(put("b", "old")).unwrap();
    let scan = engine.snapshot().detached_scan(Keyspace::Data, ALL);
    for key in ["a", "b", "c"].repeat(10) {
        engine.write(put(key, "new")).unwrap();
        opened.data.rotate_memtable_and_wait().unwrap();
    }
    assert!(opened.data.tree.version_free_list_len() < 15);
    let values: Vec<Bytes> = scan.map(|pair| pair.unwrap().1).collect();
    assert_eq!(values, ["old", "old"]);
}

#[test]
fn sorted_batches_that_overlap_are_compacted() {
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    for round in 0..50 {
        let mut sorted = SortedBatch::new(Keyspace::Data);
        sorted.put(b"a", &vec![round; TABLE_LEAST_BYTES as usize]);
        engine.write_sorted(sorted).unwrap();
    }
    assert!(engine.tables().len() < 25);
    assert_eq!(engine.get(Keyspace::Data, b"a").unwrap().unwrap()[0], 49);
}

#[test]
fn tables_of_deleted_rows_are_freed_and_no_row_comes_back() {
    let folder = tempfile::tempdir().unwrap();
    let engine = FjallEngine::open(folder.path(), small()).unwrap();
    let table = |keys: &[&str]| {
        let mut sorted = SortedBatch::new(Keyspace::Data);
        for key in keys {
            sorted.put(key.as_bytes(), &vec![7; TABLE_LEAST_BYTES as usize]);
        }
        engine.write_sorted(sorted).unwrap();
    };
    let delete = |keys: &[&'static str]| {
        let mut batch = WriteBatch::default();
        keys.iter()
            .for_each(|key| batch.delete(Keyspace::Data, *key));
        engine.write(batch).unwrap();
    };
    table(&["a", "c"]);
    table(&["b", "d"]);
    // The next table flushes it, into the range of the second.
    delete(&["c"]);
    table(&["e", "f"]);
    delete(&["b", "d", "e", "f"]);
    let tables = || {
        engine
            .tables()
            .iter()
            .filter(|it| it.keyspace == Keyspace::Data)
            .count()
    };
    let before = tables();
    let deleted = (
        std::ops::Bound::Included("b".into()),
        std::ops::Bound::Unbounded,
    );
    assert!(engine.reclaim_range(Keyspace::Data, deleted).unwrap());
    assert_eq!(tables(), before - 1);
    assert_eq!(
        engine.snapshot().scan(Keyspace::Data, ALL, false).count(),
        1
    );
}

#[test]
#[cfg(target_os = "linux")]
fn a_journal_does_not_grow_after_a_restart_and_goes_on_behind_its_last_batch() {
    let folder = tempfile::tempdir().unwrap();
    for life in 0..4 {
        let engine = FjallEngine::open(folder.path(), small()).unwrap();
        let rows = engine.snapshot().scan(Keyspace::Data, ALL, false).count();
        assert_eq!(rows, life);
        let length = || engine.syncer.lock().file.metadata().unwrap().len();
        let before = length();
        engine.write(put(&format!("key {life}"), "value")).unwrap();
        engine.sync().unwrap();
        assert_eq!(length(), before);
    }
}
