//! Scans, and the parts of spans that a scan for changes can leave out.

use super::Replica;
use std::sync::atomic::Ordering;
use storage::{Engine, mvcc};
use txn::kv::{ScanRequest, Span};
use types::{StoreId, Timestamp};

impl Replica {
    /// The parts of `spans` that commits above the first timestamp and not above the second may have written, once none of them is
    /// in flight. `None`: not known here.
    pub fn written_between(
        &self,
        time: (Timestamp, Timestamp),
        spans: &[Span],
    ) -> Option<Vec<Span>> {
        let now = self.shared.time.peek();
        let mut state = self.state.lock();
        // Only a lease holder hears of each write.
        state.lease.filter(|_| time.1 <= self.lease_end())?;
        let newest = Timestamp(self.newest.load(Ordering::Relaxed));
        (state.written).between(time, spans, newest, now, &self.shared.noting)
    }

    /// A page of rows, once no commit at or below its snapshot is in flight in its span.
    /// It counts as the load of this `gateway`.
    pub fn scan(
        &self,
        engine: &dyn Engine,
        gateway: StoreId,
        request: &ScanRequest,
    ) -> storage::Result<mvcc::Page> {
        let ScanRequest {
            span,
            at,
            reverse,
            limit,
            limit_bytes,
        } = request;
        let page = mvcc::scan(
            &*self.snapshot(engine, &span.start, &span.end, *at),
            &span.start,
            &span.end,
            *at,
            *reverse,
            *limit,
            *limit_bytes,
        )?;
        self.count_scan(gateway, span, &page);
        Ok(page)
    }

    fn count_scan(&self, gateway: StoreId, span: &Span, page: &mvcc::Page) {
        let ends = [page.rows.first(), page.rows.last()];
        let [a, b] = ends.map(|row| row.map_or(&span.start, |(key, ..)| key));
        let bytes = page.rows.iter().map(|(_, value, _)| value.len()).sum();
        let rows = page.rows.len();
        self.load
            .scanned(gateway, (a.min(b), a.max(b)), rows, bytes);
    }
}
