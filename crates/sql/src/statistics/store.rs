//! Statistics in the system shard: for each data id what was [`Analysed`], and apart from that its columns as JSON.

use super::{ColumnStatistics, TableStatistics};
use crate::catalog::descriptor::Table;
use crate::catalog::store::{STATISTICS, for_each_row, span_of, system_key};
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::{LockMode, Shards, Value, WaitPolicy};
use txn::{Coordinator, Isolation, ReadScope, Transaction};
use types::{Datum, Error, FormatContext, Result};

const ROW_COUNTS: u8 = 0;
const COLUMNS: u8 = 1;

/// The number of rows, and the columns by position.
pub(super) type Stored = (f64, Vec<Option<ColumnStatistics<String>>>);

/// What the last analysis has seen of a table. Stored as numbers of eight bytes, of which earlier builds wrote only the first.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Analysed {
    pub rows: f64,
    /// Without their keys.
    pub row_bytes: Option<u64>,
    /// Unix microseconds.
    pub at_micros: Option<i64>,
}

impl Analysed {
    fn decode(value: &[u8]) -> Option<Analysed> {
        let mut numbers = value.as_chunks::<8>().0.iter().copied();
        Some(Analysed {
            rows: f64::from_be_bytes(numbers.next()?),
            row_bytes: numbers.next().map(u64::from_be_bytes),
            at_micros: numbers.next().map(i64::from_be_bytes),
        })
    }
}

fn key(part: u8, data_id: u32) -> Vec<u8> {
    system_key(STATISTICS, &[&[part][..], &data_id.to_be_bytes()].concat())
}

pub(super) async fn write(
    coordinator: &Coordinator,
    table: &Table,
    statistics: &TableStatistics,
    row_bytes: u64,
    at_micros: i64,
) -> Result<()> {
    let format = FormatContext::default();
    let columns = statistics
        .columns
        .iter()
        .zip(&table.columns)
        .map(|(it, column)| {
            Some(
                it.as_ref()?
                    .convert(|value| Some(value.to_text(&column.sql_type, &format))),
            )
        });
    let stored: Stored = (statistics.rows, columns.collect());
    let json = serde_json::to_vec(&stored)
        .map_err(|error| Error::internal(format!("statistics cannot be written: {error}")))?;
    let mut txn = coordinator.begin(Isolation::ReadCommitted, false);
    lock(&mut txn, table.data_id).await?;
    let numbers = [
        statistics.rows.to_be_bytes(),
        row_bytes.to_be_bytes(),
        at_micros.to_be_bytes(),
    ];
    txn.put(key(ROW_COUNTS, table.data_id), numbers.concat())?;
    txn.put(key(COLUMNS, table.data_id), json)?;
    txn.commit().await.map(drop)
}

/// For rows that are gone.
pub(crate) async fn delete(txn: &mut Transaction, data_id: u32) -> Result<()> {
    if txn.get(&key(ROW_COUNTS, data_id)).await?.is_some() {
        lock(txn, data_id).await?;
        txn.delete(key(ROW_COUNTS, data_id))?;
        txn.delete(key(COLUMNS, data_id))?;
    }
    Ok(())
}

async fn lock(txn: &mut Transaction, data_id: u32) -> Result<()> {
    txn.lock(
        &key(ROW_COUNTS, data_id),
        LockMode::Update,
        WaitPolicy::Wait {
            deadline_nanos: None,
        },
    )
    .await
    .map(drop)
}

/// `None` also for what another version has written in another form.
pub(super) async fn read_text(shards: &Arc<dyn Shards>, table: &Table) -> Result<Option<Stored>> {
    let json = get(shards, &key(COLUMNS, table.data_id)).await?;
    Ok(json.and_then(|json| serde_json::from_slice(&json).ok()))
}

pub(crate) async fn analysed(shards: &Arc<dyn Shards>, data_id: u32) -> Result<Option<Analysed>> {
    let value = get(shards, &key(ROW_COUNTS, data_id)).await?;
    Ok(value.and_then(|value| Analysed::decode(&value)))
}

async fn get(shards: &Arc<dyn Shards>, key: &[u8]) -> Result<Option<Value>> {
    let at = shards
        .read_timestamp(ReadScope::Spans(&[span_of(key)]))
        .await?;
    Ok(shards.get(key, at).await?.map(|(value, _)| value))
}

/// Values that a column's type no longer has are left out.
pub(super) async fn read(
    shards: &Arc<dyn Shards>,
    table: &Table,
) -> Result<Option<TableStatistics>> {
    Ok(read_text(shards, table).await?.map(|(rows, columns)| {
        let format = FormatContext::default();
        let columns = columns.iter().zip(&table.columns).map(|(it, column)| {
            let mut read = it
                .as_ref()?
                .convert(|text| Datum::parse_text(text, &column.sql_type, &format).ok());
            // The column may have got another collation since.
            read.histogram.sort_by(Datum::compare);
            Some(read)
        });
        TableStatistics {
            rows,
            columns: columns.collect(),
            is_exact: false,
        }
    }))
}

/// By data id.
pub(crate) async fn all_analysed(shards: &Arc<dyn Shards>) -> Result<BTreeMap<u32, Analysed>> {
    let (span, mut counts) = (
        span_of(&system_key(STATISTICS, &[ROW_COUNTS])),
        BTreeMap::new(),
    );
    let at = shards
        .read_timestamp(ReadScope::Spans(std::slice::from_ref(&span)))
        .await?;
    for_each_row(shards, span, at, |key, value, _| {
        let id = key.last_chunk().map(|id| u32::from_be_bytes(*id));
        counts.extend(id.zip(Analysed::decode(value)));
        Ok(())
    })
    .await?;
    Ok(counts)
}
