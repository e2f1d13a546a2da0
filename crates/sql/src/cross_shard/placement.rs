//! Whether a scan is spread over the nodes, and in which spans.
//!
//! The setting `phantom.spread` decides: `off`, `always` (any scan, also on one node: for tests), or `auto`. With `auto`, a node
//! that is alone or holds the only shard of a scan learns so from its map, and a table that is known to be small costs no exchange either.

use super::exec::{Source, SpreadExec};
use crate::arrow_bridge::scalar_value;
use crate::context::ReadView;
use crate::query::TableData;
use crate::query::access::{SpanFacts, probe};
use crate::query::errors::external;
use crate::query::provider::Read;
use crate::query::scan::{MIN_PARTITION_ROWS, PAGE_ROWS};
use crate::statistics::TableStatistics;
use datafusion::catalog::TableProvider;
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, Result};
use futures::future::try_join_all;
use std::sync::Arc;
use txn::kv::{Location, Span};
use types::{Datum, SqlType};

/// Fewer rows come in one page, which costs one exchange as a slice does.
const MIN_ROWS: usize = PAGE_ROWS;
/// The same where the gateway has read leases, and so may have the columns in its cache: some milliseconds of work.
const MIN_NEAR_ROWS: usize = 32 * PAGE_ROWS;
/// From so many rows on, all replicas share the scans of a table. For fewer their questions to lease holders would not pay.
const MIN_SHARED_ROWS: usize = 16 * PAGE_ROWS;
/// Each shard takes a slice. Where so many of them fill one page, the gateway reads that page for far less.
const MAX_SHARDS_PER_PAGE: usize = 128;

/// Where a scan runs.
pub(crate) enum Placement {
    /// With the spans that were probed to decide it.
    Gateway(Vec<(Span, SpanFacts)>),
    Spread(SpreadExec),
}

/// See the module.
pub(crate) async fn place(data: &TableData, read: &Read<'_>) -> Result<Placement> {
    let (context, view) = (read.context, &read.context.view);
    let gateway = Ok(Placement::Gateway(Vec::new()));
    let setting = context.effects.setting("phantom.spread");
    let is_forced = setting.as_deref() == Some("always");
    let positions = read.projection.iter().map(|place| data.position(*place));
    let (Some(positions), Ok((instance, _))) = (
        positions.collect::<Option<Vec<usize>>>(),
        context.effects.session(),
    ) else {
        return gateway;
    };
    if setting.as_deref() == Some("off") || read.limit.is_some_and(|rows| rows <= MIN_ROWS) {
        return gateway;
    }
    let shards = by_shard(view, read.spans);
    let is_elsewhere = shards.iter().any(|(_, it)| it.holder.is_some());
    let has_helpers = instance.peers.get().is_some_and(|peers| {
        is_elsewhere || shards.len() > read.spans.len() && !peers.other_nodes().is_empty()
    });
    if !is_forced && !has_helpers {
        return gateway;
    }
    let sparse_rows = shards.len() * PAGE_ROWS / MAX_SHARDS_PER_PAGE;
    let least_rows = match shards.iter().all(|(_, it)| it.is_near) {
        _ if is_forced => 0,
        true => MIN_NEAR_ROWS.max(sparse_rows),
        false => MIN_ROWS.max(sparse_rows),
    };
    let statistics = &instance.runtime.statistics;
    let known = statistics.measured(&data.table, context).await;
    let table_rows = known.as_ref().map(|known| known.rows as usize);
    if table_rows.is_some_and(|rows| rows < least_rows) {
        return gateway;
    }
    let shared = data
        .rows_span()
        .filter(|_| is_forced || table_rows >= Some(MIN_SHARED_ROWS));
    let scanners = shared.map_or_else(Vec::new, |rows| view.shards.scanners(&rows));
    let own = instance.peers.get().map(|peers| peers.own_node());
    if !is_forced && !is_elsewhere && scanners.iter().all(|(_, it)| it.is_none() || *it == own) {
        return gateway;
    }
    let probes = read.spans.iter().cloned();
    let probes = probes.map(|span| probe(view, span, read.partitions));
    let probes = try_join_all(probes).await.map_err(external)?;
    let probed_rows = probes.iter().map(|facts| facts.rows as usize).sum();
    let rows = match table_rows {
        Some(rows) if read.bounded => rows.min(probed_rows),
        rows => rows.unwrap_or(probed_rows),
    };
    if rows < least_rows {
        let probed = read.spans.iter().cloned().zip(probes);
        return Ok(Placement::Gateway(probed.collect()));
    }
    read.spans.iter().for_each(|span| view.note_read(span));
    let partitions = (rows / MIN_PARTITION_ROWS).clamp(1, read.partitions);
    let spans = match shards.len() < partitions {
        true => by_shard(view, probes.iter().flat_map(|facts| &facts.parts)),
        false => shards,
    };
    let facts = positions.iter().map(|position| {
        let sql_type = &data.table.columns[*position].sql_type;
        let facts = known.as_ref().and_then(|it| facts(it, *position, sql_type));
        facts.unwrap_or_default()
    });
    let source = Source {
        facts: facts.collect(),
        data: Arc::new(TableData::new(data.table.clone())),
        schema: Arc::new(data.schema().project(read.projection)?),
        projection: read.projection.to_vec(),
        bounded: read.bounded,
        spans: spans.into_iter().map(|(span, _)| span).collect(),
        rows,
        row_bytes: probes.iter().map(|it| it.row_bytes).max().unwrap_or(0),
        scanners,
        is_held_here: !is_elsewhere,
        keeps_order: partitions == 1,
        context: context.clone(),
        instance,
    };
    Ok(Placement::Spread(SpreadExec::new(source, partitions)))
}

/// The spans, cut at the borders of shards.
fn by_shard<'s>(
    view: &ReadView,
    spans: impl IntoIterator<Item = &'s Span>,
) -> Vec<(Span, Location)> {
    let mut parts = Vec::new();
    for span in spans {
        let mut rest = span.clone();
        while rest.start < rest.end {
            let location = view.shards.locate(&rest, view.at);
            let part = Span {
                start: std::mem::replace(&mut rest.start, location.end.clone()),
                end: location.end.clone(),
            };
            parts.push((part, location));
        }
    }
    parts
}

/// What the column cache would tell of a column ([`crate::query::facts`]), from the table's statistics.
fn facts(table: &TableStatistics, position: usize, sql_type: &SqlType) -> Option<ColumnStatistics> {
    let column = table.columns.get(position)?.as_ref()?;
    let values = || {
        let common = column.common.iter().map(|(value, _)| value);
        common.chain(&column.histogram)
    };
    let bound = |value: Option<&Datum>| {
        let value = value.and_then(|value| scalar_value(value, sql_type).ok());
        let value = value.filter(|value| crate::query::facts::has_bounds(&value.data_type()));
        value.map_or(Precision::Absent, Precision::Inexact)
    };
    Some(ColumnStatistics {
        null_count: Precision::Inexact((column.null_share * table.rows) as usize),
        min_value: bound(values().min_by(|a, b| a.compare(b))),
        max_value: bound(values().max_by(|a, b| a.compare(b))),
        ..ColumnStatistics::new_unknown()
    })
}
