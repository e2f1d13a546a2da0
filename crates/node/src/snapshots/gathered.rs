//! The rows of a copy on their way into the engine.
//!
//! They come in the order of their keys, so the engine can make a table of them at once ([`storage::Engine::write_copied`]), which
//! spares it the journal and the memtable. Each table stops other writes for several syncs, and every few tables a compaction writes the
//! level below them again. So the rows of many pieces are gathered for one.
//!
//! A table is written by a thread of its own while the rows of the next one arrive; one at a time in a store.
//! A call may be dropped wherever it waits, and made again: no row and no failure is lost by that.

use super::Snapshots;
use super::wire::Row;
use bytes::Bytes;
use futures::channel::oneshot;
use std::sync::Arc;
use storage::{Keyspace, SortedBatch, WriteBatch};

/// The copies that arrive at a store share so much memory, as long as each has enough for the smallest table.
const GATHERED_BYTES: usize = 128 << 20;
const TABLE_LEAST_BYTES: usize = 16 << 20;
/// Safely below the 64 MiB at which the engine would begin a second file.
const TABLE_MOST_BYTES: usize = 56 << 20;
/// Less is not worth a thread.
const THREAD_LEAST_BYTES: usize = 256 << 10;

/// See the module. What is not written when this is dropped is lost.
#[derive(Default)]
pub(super) struct Gathered {
    run: Option<Run>,
    /// Of the last table that was begun.
    outcome: Option<oneshot::Receiver<storage::Result<()>>>,
}

/// Rows of one keyspace with ascending keys.
struct Run {
    rows: SortedBatch,
    keyspace: Keyspace,
    last: Bytes,
    bytes: usize,
}

impl Gathered {
    /// Takes the rows of a piece, and begins to write what has become enough. `copies`: how many arrive at the store.
    pub(super) async fn add(
        &mut self,
        rows: Vec<Row>,
        copies: usize,
        snapshots: &Snapshots,
    ) -> storage::Result<()> {
        // Those of unfinished commits are few.
        let mut others = WriteBatch::default();
        for (keyspace, key, value) in rows {
            if !matches!(keyspace, Keyspace::Data | Keyspace::History) {
                others.put(keyspace, key, value);
                continue;
            }
            if matches!(&self.run, Some(run) if run.keyspace != keyspace || run.last >= key) {
                self.begin_table(snapshots).await?;
            }
            let run = self.run.get_or_insert_with(|| Run {
                rows: SortedBatch::new(keyspace),
                keyspace,
                last: Bytes::new(),
                bytes: 0,
            });
            run.rows.put(&key, &value);
            run.bytes += key.len() + value.len();
            run.last = key;
        }
        let enough = (GATHERED_BYTES / copies.max(1)).clamp(TABLE_LEAST_BYTES, TABLE_MOST_BYTES);
        if self.run.as_ref().is_some_and(|run| run.bytes >= enough) {
            self.begin_table(snapshots).await?;
        }
        match others.is_empty() {
            true => Ok(()),
            false => snapshots.engine.write(others),
        }
    }

    /// Writes all that was taken.
    pub(super) async fn write(&mut self, snapshots: &Snapshots) -> storage::Result<()> {
        self.begin_table(snapshots).await?;
        self.until_written().await
    }

    async fn begin_table(&mut self, snapshots: &Snapshots) -> storage::Result<()> {
        self.until_written().await?;
        let turn = Arc::clone(&snapshots.writing).lock_owned().await;
        let Some(run) = self.run.take() else {
            return Ok(());
        };
        let engine = Arc::clone(&snapshots.engine);
        // A sorted batch may use the disk's reserve, which is not for copies.
        engine.check_room(2 * run.bytes as u64)?;
        if run.bytes < THREAD_LEAST_BYTES {
            return engine.write_copied(run.rows);
        }
        let (reply, outcome) = oneshot::channel();
        self.outcome = Some(outcome);
        let task = async move {
            let written = engine.write_copied(run.rows);
            drop((engine, turn));
            let _ = reply.send(written);
        };
        // Not where long work computes: those threads give way to all others, and this one takes locks that statements need.
        snapshots
            .env
            .spawn
            .spawn_thread("copy-writer", Box::pin(task));
        Ok(())
    }

    async fn until_written(&mut self) -> storage::Result<()> {
        let Some(outcome) = &mut self.outcome else {
            return Ok(());
        };
        let written = outcome.await;
        self.outcome = None;
        written.unwrap_or_else(|_| Err(storage::Error::Io("a table was not written".to_owned())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshots::receiver::tests::registry;
    use crate::testing::real_env;
    use futures::FutureExt;
    use storage::{Engine, SimDisk};
    use types::env::NoTransport;

    /// So many that each gets the smallest tables.
    const COPIES: usize = 100;

    fn snapshots(disk: &SimDisk) -> Arc<Snapshots> {
        let env = real_env();
        let registry = registry(&env);
        Snapshots::new(
            Arc::new(disk.clone()),
            env,
            Arc::new(NoTransport),
            &registry,
        )
    }

    fn piece(keyspace: Keyspace, key: &'static str, bytes: usize) -> Vec<Row> {
        vec![(keyspace, key.into(), vec![0u8; bytes].into())]
    }

    #[tokio::test]
    async fn rows_wait_until_they_fill_a_table_or_their_order_ends() {
        let disk = SimDisk::new();
        let (snapshots, mut gathered) = (snapshots(&disk), Gathered::default());
        let written = || {
            let has = |key: &char| {
                [Keyspace::Data, Keyspace::History, Keyspace::Intents]
                    .into_iter()
                    .any(|keyspace| disk.get(keyspace, &[*key as u8]).unwrap().is_some())
            };
            String::from_iter(('a'..='e').filter(has))
        };
        for (rows, expected) in [
            (piece(Keyspace::Data, "a", 1), ""),
            (piece(Keyspace::Data, "b", TABLE_LEAST_BYTES), "ab"),
            (piece(Keyspace::Data, "c", 1), "ab"),
            (piece(Keyspace::History, "d", THREAD_LEAST_BYTES), "abc"),
            (piece(Keyspace::Intents, "e", 1), "abce"),
        ] {
            gathered.add(rows, COPIES, &snapshots).await.unwrap();
            drop(snapshots.writing.lock().await);
            assert_eq!(written(), expected);
        }
        gathered.write(&snapshots).await.unwrap();
        assert_eq!(written(), "abcde");
    }

    #[tokio::test]
    async fn a_call_that_is_dropped_while_another_table_is_written_loses_no_rows() {
        let disk = SimDisk::new();
        let (snapshots, mut gathered) = (snapshots(&disk), Gathered::default());
        let rows = piece(Keyspace::Data, "a", THREAD_LEAST_BYTES);
        gathered.add(rows, COPIES, &snapshots).await.unwrap();
        let other = snapshots.writing.lock().await;
        assert!(gathered.write(&snapshots).now_or_never().is_none());
        drop(other);
        gathered.write(&snapshots).await.unwrap();
        assert!(disk.get(Keyspace::Data, b"a").unwrap().is_some());
    }
}
