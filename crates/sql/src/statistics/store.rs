//! Statistics in the system shard: for each data id its number of rows, and apart from that its columns as JSON.

use super::{ColumnStatistics, TableStatistics};
use crate::catalog::descriptor::Table;
use crate::catalog::store::{STATISTICS, for_each_row, span_of, system_key};
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::{LockMode, Shards, WaitPolicy};
use txn::{Coordinator, Isolation, ReadScope, Transaction};
use types::{Datum, Error, FormatContext, Result};

const ROW_COUNTS: u8 = 0;
const COLUMNS: u8 = 1;

/// The number of rows, and the columns by position.
pub(super) type Stored = (f64, Vec<Option<ColumnStatistics<String>>>);

fn key(part: u8, data_id: u32) -> Vec<u8> {
    system_key(STATISTICS, &[&[part][..], &data_id.to_be_bytes()].concat())
}

pub(super) async fn write(
    coordinator: &Coordinator,
    table: &Table,
    statistics: &TableStatistics,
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
    txn.put(
        key(ROW_COUNTS, table.data_id),
        statistics.rows.to_be_bytes().to_vec(),
    )?;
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
    let key = key(COLUMNS, table.data_id);
    let at = shards
        .read_timestamp(ReadScope::Spans(&[span_of(&key)]))
        .await?;
    Ok(shards
        .get(&key, at)
        .await?
        .and_then(|(json, _)| serde_json::from_slice(&json).ok()))
}

/// Values that a column's type no longer has are left out.
pub(super) async fn read(
    shards: &Arc<dyn Shards>,
    table: &Table,
) -> Result<Option<TableStatistics>> {
    Ok(read_text(shards, table).await?.map(|(rows, columns)| {
        let format = FormatContext::default();
        let columns = columns.iter().zip(&table.columns).map(|(it, column)| {
            Some(
                it.as_ref()?
                    .convert(|text| Datum::parse_text(text, &column.sql_type, &format).ok()),
            )
        });
        TableStatistics {
            rows,
            columns: columns.collect(),
            is_exact: false,
        }
    }))
}

/// By data id.
pub(crate) async fn row_counts(shards: &Arc<dyn Shards>) -> Result<BTreeMap<u32, f64>> {
    let (span, mut counts) = (
        span_of(&system_key(STATISTICS, &[ROW_COUNTS])),
        BTreeMap::new(),
    );
    let at = shards
        .read_timestamp(ReadScope::Spans(std::slice::from_ref(&span)))
        .await?;
    for_each_row(shards, span, at, |key, value, _| {
        counts.extend(
            key.last_chunk()
                .zip(value.first_chunk())
                .map(|(id, rows)| (u32::from_be_bytes(*id), f64::from_be_bytes(*rows))),
        );
        Ok(())
    })
    .await?;
    Ok(counts)
}
