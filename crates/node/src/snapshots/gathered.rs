//! The rows of a copy on their way into the engine.
//!
//! They come in the order of their keys, so the engine can make a table of them at once ([`Engine::write_sorted`]), which spares
//! it the journal and the memtable. A table costs several syncs, so the rows of many pieces are gathered for one.

use super::wire::Row;
use bytes::Bytes;
use storage::{Engine, Keyspace, SortedBatch, WriteBatch};

/// Of one table. Other writes of the store wait while it is written: some tens of milliseconds.
const TABLE_BYTES: usize = 16 << 20;

/// See the module. What is not written when this is dropped is lost.
#[derive(Default)]
pub(super) struct Gathered(Option<Run>);

/// Rows of one keyspace with ascending keys.
struct Run {
    rows: SortedBatch,
    keyspace: Keyspace,
    last: Bytes,
    bytes: usize,
}

impl Gathered {
    /// Takes the rows of a piece, and writes what has become enough.
    pub(super) fn add(&mut self, rows: Vec<Row>, engine: &dyn Engine) -> storage::Result<()> {
        // Those of unfinished commits are few.
        let mut others = WriteBatch::default();
        for (keyspace, key, value) in rows {
            if !matches!(keyspace, Keyspace::Data | Keyspace::History) {
                others.put(keyspace, key, value);
                continue;
            }
            let ends = |run: &Run| run.keyspace != keyspace || run.last >= key;
            if self.0.as_ref().is_some_and(ends) {
                self.write(engine)?;
            }
            let run = self.0.get_or_insert_with(|| Run {
                rows: SortedBatch::new(keyspace),
                keyspace,
                last: Bytes::new(),
                bytes: 0,
            });
            run.rows.put(&key, &value);
            run.bytes += key.len() + value.len();
            run.last = key;
        }
        if self.0.as_ref().is_some_and(|run| run.bytes >= TABLE_BYTES) {
            self.write(engine)?;
        }
        match others.is_empty() {
            true => Ok(()),
            false => engine.write(others),
        }
    }

    /// Writes all that was taken.
    pub(super) fn write(&mut self, engine: &dyn Engine) -> storage::Result<()> {
        let Some(run) = self.0.take() else {
            return Ok(());
        };
        // A sorted batch may use the disk's reserve, which is not for copies.
        engine.check_room(2 * run.bytes as u64)?;
        engine.write_sorted(run.rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::SimDisk;

    #[test]
    fn rows_wait_until_they_fill_a_table_or_their_order_ends() {
        let disk = SimDisk::new();
        let row =
            |keyspace, key: &'static str, bytes| (keyspace, key.into(), vec![0; bytes].into());
        let has = |keyspace, key: &str| disk.get(keyspace, key.as_bytes()).unwrap().is_some();
        let mut gathered = Gathered::default();
        let mut add = |row| gathered.add(vec![row], &disk).unwrap();
        add(row(Keyspace::Data, "a", 1));
        assert!(!has(Keyspace::Data, "a"));
        add(row(Keyspace::Data, "b", TABLE_BYTES));
        assert!(has(Keyspace::Data, "a") && has(Keyspace::Data, "b"));
        add(row(Keyspace::Data, "c", 1));
        add(row(Keyspace::History, "d", 1));
        assert!(has(Keyspace::Data, "c") && !has(Keyspace::History, "d"));
        add(row(Keyspace::Intents, "e", 1));
        assert!(has(Keyspace::Intents, "e"));
        gathered.write(&disk).unwrap();
        assert!(has(Keyspace::History, "d"));
    }
}
