//! The entries of several buckets or partitions in one order, as [`crate::direct`] has them for a query of one table.

use super::reads::{PageName, next_page};
use super::{Consumer, Execution, Flow};
use crate::rows::cost;
use crate::rows::plan::{Node, Scan};
use crate::table_codec::Spans;
use std::sync::Arc;
use txn::kv::ScanPage;

/// Entries in the first page of a span, unless fewer are wanted of all, and in any page: each span has one in memory.
const LEAST_PAGE_ROWS: usize = 8;
const MAX_PAGE_ROWS: usize = 256;

/// A span at its next entry.
struct Head {
    page: Arc<ScanPage>,
    at: usize,
    next: Option<PageName>,
}

impl<'e> Execution<'e> {
    pub(super) fn merged(
        &mut self,
        node: &Node,
        scan: &Scan,
        spans: Spans,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let (codec, reverse) = (&scan.path.codec, scan.path.reverse);
        let share = (2 * scan.page_rows).div_ceil(spans.len().max(1));
        let rows = share.max(LEAST_PAGE_ROWS).min(scan.page_rows);
        // Sorted, with the next one last.
        let mut heads: Vec<Head> = Vec::new();
        let insert = |heads: &mut Vec<Head>, head: Head| {
            let key = codec.behind_prefix(head.key());
            let place =
                heads.partition_point(|it| (codec.behind_prefix(it.key()) > key) != reverse);
            heads.insert(place, head);
        };
        for span in spans.into_iter().filter(|it| it.start < it.end) {
            if let Some(head) = self.head(Some((span, reverse, rows)))? {
                insert(&mut heads, head);
            }
        }
        while let Some(mut head) = heads.pop() {
            let (key, value, _) = &head.page.rows[head.at];
            self.entry(node, scan, key, value, consumer)?;
            head.at += 1;
            if head.at < head.page.rows.len() {
                insert(&mut heads, head);
            } else if let Some(head) = self.head(head.next)? {
                insert(&mut heads, head);
            }
        }
        Ok(())
    }

    /// The first entry from this page on. A page that is waited for ends its span for this attempt.
    fn head(&mut self, mut next: Option<PageName>) -> Flow<Option<Head>> {
        while let Some((span, reverse, rows)) = next {
            let name = (span, reverse, rows.min(MAX_PAGE_ROWS));
            self.spend(cost::SEEK)?;
            let page = self.reads.page(&self.ctx.view, &name)?;
            next = next_page(name, &page);
            if !page.rows.is_empty() {
                return Ok(Some(Head { page, at: 0, next }));
            }
        }
        Ok(None)
    }
}

impl Head {
    fn key(&self) -> &[u8] {
        &self.page.rows[self.at].0
    }
}
