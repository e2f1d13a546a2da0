//! The keys of tables, as a snapshot is taken for them.

use super::prefix_span;
use crate::catalog::descriptor::Table;
use std::borrow::Borrow;
use txn::kv::Span;
use types::key;

/// Each snapshot looks for the shards of each span.
const MAX_SPANS: usize = 16;

/// The keys of tables, and of the places that their rows are being moved to.
pub fn spans_with_successors(tables: impl IntoIterator<Item = impl Borrow<Table>>) -> Box<[Span]> {
    let mut data_ids = Vec::new();
    for table in tables {
        let table: &Table = table.borrow();
        data_ids.extend(table.successor.iter().map(|it| it.data_id));
        data_ids.push(table.data_id);
    }
    spans_of_tables(data_ids)
}

/// The keys under these data ids. Of many tables, some spans also have what lies between them.
pub fn spans_of_tables(mut data_ids: Vec<u32>) -> Box<[Span]> {
    let span = |data_id: u32| prefix_span(&key::table_prefix(data_id));
    if data_ids.len() <= MAX_SPANS {
        return data_ids.into_iter().map(span).collect();
    }
    data_ids.sort_unstable();
    let mut gaps: Vec<u32> = data_ids.windows(2).map(|it| it[1] - it[0]).collect();
    gaps.sort_unstable();
    let bridged = gaps[gaps.len() - MAX_SPANS].max(1);
    let runs = data_ids.chunk_by(|a, b| b - a <= bridged);
    let joined = |run: &[u32]| Span {
        start: span(run[0]).start,
        end: span(run[run.len() - 1]).end,
    };
    runs.map(joined).collect()
}
