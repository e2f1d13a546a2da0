//! The rows of a copy on their way into the engine.
//!
//! They come in the order of their keys, so the engine can make tables of them at once ([`Ingestion`]), which spares it the journal and the
//! memtable. The end of an ingestion stops other writes for several syncs, and every few of them a compaction writes the level below them
//! again. So the rows of many pieces go into one.
//!
//! A piece is written while the next one arrives. A call may be dropped wherever it waits, and made again: no row and no failure is lost by that.

use super::Snapshots;
use super::wire::Row;
use bytes::Bytes;
use futures::channel::oneshot;
use std::sync::Arc;
use storage::{Ingestion, Keyspace, SortedBatch, WriteBatch};

/// Of one ingestion. Its filters and indexes are in memory until its end.
const RUN_BYTES: usize = if cfg!(test) { 4 << 20 } else { 448 << 20 };
/// What a row counts beside its key and value, so that those of a run of short rows take some MiB.
const ROW_BYTES: usize = 128;
/// Less is not worth an ingestion.
const INGESTED_LEAST_BYTES: usize = 2 << 20;

/// See the module. What is not written when this is dropped is lost.
#[derive(Default)]
pub(super) struct Gathered {
    run: Option<Run>,
    /// Of the last step that an ingestion was given.
    outcome: Option<oneshot::Receiver<storage::Result<()>>>,
}

/// Rows of one keyspace with ascending keys.
struct Run {
    ingestion: Option<Box<dyn Ingestion>>,
    /// Those that it has not been given yet.
    rows: Vec<(Bytes, Bytes)>,
    keyspace: Keyspace,
    last: Bytes,
    bytes: usize,
}

impl Gathered {
    /// Takes the rows of a piece, and begins to write them.
    pub(super) async fn add(&mut self, rows: &[Row], snapshots: &Snapshots) -> storage::Result<()> {
        // Those of unfinished commits are few.
        let mut others = WriteBatch::default();
        for (keyspace, key, value) in rows.iter().cloned() {
            if !matches!(keyspace, Keyspace::Data | Keyspace::History) {
                others.put(keyspace, key, value);
                continue;
            }
            if matches!(&self.run, Some(run) if run.keyspace != keyspace || run.last >= key) {
                self.pass_on(true, snapshots).await?;
            }
            let run = self.run.get_or_insert_with(|| Run {
                ingestion: None,
                rows: Vec::new(),
                keyspace,
                last: Bytes::new(),
                bytes: 0,
            });
            run.bytes += key.len() + value.len() + ROW_BYTES;
            run.last = key.clone();
            run.rows.push((key, value));
        }
        let bytes = self.run.as_ref().map_or(0, |run| run.bytes);
        if bytes >= INGESTED_LEAST_BYTES {
            self.pass_on(bytes >= RUN_BYTES, snapshots).await?;
        }
        match others.is_empty() {
            true => Ok(()),
            false => snapshots.engine.write(others),
        }
    }

    /// Writes all that was taken.
    pub(super) async fn write(&mut self, snapshots: &Snapshots) -> storage::Result<()> {
        self.pass_on(true, snapshots).await?;
        self.until_written().await
    }

    /// Gives the engine the rows that wait. `is_last`: the run ends with them.
    async fn pass_on(&mut self, is_last: bool, snapshots: &Snapshots) -> storage::Result<()> {
        self.until_written().await?;
        let turn = Arc::clone(&snapshots.writing).lock_owned().await;
        let Some(mut run) = self.run.take() else {
            return Ok(());
        };
        let engine = &snapshots.engine;
        // Sorted rows may use the disk's reserve, which is not for copies; and a compaction writes them again.
        engine.check_room(run.bytes as u64)?;
        if run.ingestion.is_none() && run.bytes >= INGESTED_LEAST_BYTES {
            run.ingestion = Arc::clone(engine).begin_ingestion(run.keyspace);
        }
        let rows = std::mem::take(&mut run.rows);
        let Some(ingestion) = &mut run.ingestion else {
            let mut batch = SortedBatch::new(run.keyspace);
            rows.iter().for_each(|(key, value)| batch.put(key, value));
            return engine.write(batch.into());
        };
        let (reply, outcome) = oneshot::channel();
        let turn = is_last.then_some(turn);
        let done = move |written| {
            drop(turn);
            let _ = reply.send(written);
        };
        ingestion.write(rows, is_last, Box::new(done));
        self.outcome = Some(outcome);
        self.run = (!is_last).then_some(run);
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
    use storage::{Engine, FjallEngine, SimDisk};
    use types::env::NoTransport;

    fn snapshots(engine: Arc<dyn Engine>) -> Arc<Snapshots> {
        let env = real_env();
        let registry = registry(&env);
        Snapshots::new(engine, env, Arc::new(NoTransport), &registry)
    }

    fn piece(keyspace: Keyspace, key: &'static str, bytes: usize) -> Vec<Row> {
        vec![(keyspace, key.into(), vec![0u8; bytes].into())]
    }

    #[tokio::test]
    async fn rows_wait_until_they_fill_a_run_or_their_order_ends() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Arc::new(FjallEngine::open(folder.path(), Default::default()).unwrap());
        let (snapshots, mut gathered) = (snapshots(disk.clone()), Gathered::default());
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
            (piece(Keyspace::Data, "b", RUN_BYTES), "ab"),
            (piece(Keyspace::Data, "c", 1), "ab"),
            (piece(Keyspace::History, "d", INGESTED_LEAST_BYTES), "abc"),
            (piece(Keyspace::Intents, "e", 1), "abce"),
        ] {
            gathered.add(&rows, &snapshots).await.unwrap();
            drop(snapshots.writing.lock().await);
            assert_eq!(written(), expected);
        }
        gathered.write(&snapshots).await.unwrap();
        assert_eq!(written(), "abcde");
    }

    #[tokio::test]
    async fn a_call_that_is_dropped_while_another_table_is_written_loses_no_rows() {
        let disk = Arc::new(SimDisk::new());
        let (snapshots, mut gathered) = (snapshots(disk.clone()), Gathered::default());
        let rows = piece(Keyspace::Data, "a", 1);
        gathered.add(&rows, &snapshots).await.unwrap();
        let other = snapshots.writing.lock().await;
        assert!(gathered.write(&snapshots).now_or_never().is_none());
        drop(other);
        gathered.write(&snapshots).await.unwrap();
        assert!(disk.get(Keyspace::Data, b"a").unwrap().is_some());
    }
}
