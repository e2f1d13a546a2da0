//! Which of many keys have a value, as the parents of a table's rows must.
//!
//! A scan passes several rows in the time of one lookup, and takes one exchange for a page. So keys that lie close together are
//! found by scans, and the others by lookups. A short scan now and then tells which is the case.

use super::rows::{PAGE_BYTES, PAGE_ROWS};
use crate::context::{ReadView, StatementContext};
use futures::future::try_join_all;
use txn::kv::{Key, Span};
use types::Result;

/// Keys that are looked up together: their calls to another node share its round trip.
const LOOKUPS_AT_ONCE: usize = 256;
/// Lookups before a scan is tried again: that costs a few percent of their time.
const LOOKUPS_BETWEEN_SCANS: usize = 4 * LOOKUPS_AT_ONCE;
/// Rows of the first scan. Each further one is twice as long.
const FIRST_SCAN_ROWS: usize = 64;
/// Rows that a scan reads in about the time of a lookup that no cache answers.
const ROWS_PER_LOOKUP: usize = 6;

/// Those of the keys that have a value, in ascending order and each once.
pub(super) async fn taken<'k>(
    ctx: &StatementContext,
    view: &ReadView,
    mut keys: Vec<&'k [u8]>,
) -> Result<Vec<&'k [u8]>> {
    keys.sort_unstable();
    keys.dedup();
    let mut taken = Vec::with_capacity(keys.len());
    let (mut left, mut scan_rows) = (&keys[..], FIRST_SCAN_ROWS);
    while !left.is_empty() {
        let (passed, rows) = scan(ctx, view, left, scan_rows, &mut taken).await?;
        left = &left[passed..];
        if passed * ROWS_PER_LOOKUP >= rows {
            scan_rows = (2 * scan_rows).min(PAGE_ROWS);
            continue;
        }
        let (now, later) = left.split_at(left.len().min(LOOKUPS_BETWEEN_SCANS));
        look_up(ctx, view, now, &mut taken).await?;
        (left, scan_rows) = (later, FIRST_SCAN_ROWS);
    }
    Ok(taken)
}

/// Reads up to so many rows from the first key on. Returns how many keys it has passed, which is at least one, and how many rows.
async fn scan<'k>(
    ctx: &StatementContext,
    view: &ReadView,
    keys: &[&'k [u8]],
    rows: usize,
    taken: &mut Vec<&'k [u8]>,
) -> Result<(usize, usize)> {
    ctx.pause().await?;
    let span = Span {
        start: Key::copy_from_slice(keys[0]),
        end: Key::from([keys[keys.len() - 1], b"\0"].concat()),
    };
    let page = view.scan(span, false, rows, PAGE_BYTES).await?;
    let passed = match &page.resume {
        Some(resume) => keys.partition_point(|key| *key < &resume[..]),
        None => keys.len(),
    };
    let is_read = |key: &&[u8]| page.rows.binary_search_by(|row| row.0[..].cmp(key)).is_ok();
    taken.extend(keys[..passed].iter().copied().filter(is_read));
    Ok((passed, page.rows.len()))
}

async fn look_up<'k>(
    ctx: &StatementContext,
    view: &ReadView,
    keys: &[&'k [u8]],
    taken: &mut Vec<&'k [u8]>,
) -> Result<()> {
    for keys in keys.chunks(LOOKUPS_AT_ONCE) {
        ctx.pause().await?;
        let mut asked = Vec::with_capacity(keys.len());
        for key in keys {
            asked.push(view.get(key).map(|found| found.map(|it| it.is_some())));
        }
        let answers = keys.iter().zip(try_join_all(asked).await?);
        taken.extend(answers.filter_map(|(key, is_taken)| is_taken.then_some(*key)));
    }
    Ok(())
}
