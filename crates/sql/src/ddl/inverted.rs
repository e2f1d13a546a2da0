//! Building an inverted index, one segment of the table after the other.
//!
//! No row is locked, and it does not matter what writers do meanwhile: they write singles, and the build writes blocks
//! ([`crate::inverted`]).

use super::rows::{IndexExpressions, PAGE_BYTES};
use super::{DdlContext, columns_needed};
use crate::access::Actor;
use crate::direct::query::decode_wanted;
use crate::inverted::Segment;
use crate::jobs::work::{StoredKey, TableRead};
use crate::table_codec::TableCodec;
use types::{Error, Result};

/// Rows that are read at a time.
const PAGE_ROWS: usize = 2048;
/// A segment ends after so many bytes of rows, also if they have few terms: a step of a job is to take seconds at most.
const MAX_READ_BYTES: u64 = 16 * PAGE_BYTES as u64;

/// Writes the blocks for the next rows of a table, as the newest snapshot has them.
pub(super) async fn add_segment(
    d: &mut DdlContext<'_>,
    codec: &TableCodec,
    at: usize,
    expressions: &IndexExpressions,
    read: &mut TableRead,
) -> Result<()> {
    let (table, view) = (codec.table(), d.newest_view_of(codec.table()).await?);
    let index = &table.indexes[at];
    let wanted = Vec::from_iter(columns_needed(table, index)?);
    let mut segment = Segment::new(codec, at);
    read.begin(table);
    let (most_bytes, mut is_full) = (read.bytes + MAX_READ_BYTES, false);
    while !is_full && !read.is_over && read.bytes < most_bytes {
        let page = read.page(d, codec, &view, PAGE_ROWS).await?;
        for (number, (key, stored)) in page.iter().enumerate() {
            if !segment.takes(key) {
                read.next = Some(StoredKey(key.clone()));
                read.rows -= (page.len() - number) as u64;
                is_full = true;
                break;
            }
            d.statement.pace().await?;
            let row = decode_wanted(codec, stored, &wanted)?;
            let _actor = d.statement.call_as(Actor::Owner(table.owner));
            if let Some(values) = expressions.settled_values(index, &row, d.statement).await? {
                segment.add(key, &values)?;
            }
        }
    }
    d.statement.pause().await?;
    let blocks = segment.finish(view.at)?;
    if blocks.is_empty() {
        return Ok(());
    }
    let blocks = blocks.finish();
    d.txn
        .put_fresh(blocks.ok_or_else(|| Error::internal("two blocks of an index have one key"))?)
}
