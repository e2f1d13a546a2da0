//! Scans that do not walk over the same deleted or unchanged rows again and again.

use super::Replica;
use std::sync::atomic::Ordering;
use storage::{Engine, mvcc};
use txn::DeadHead;
use txn::kv::{Key, ScanRequest, Span};
use types::{StoreId, Timestamp, key};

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

    /// A page of rows, once no commit at or below its snapshot is in flight in its span. See [`DeadHead`].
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
        let is_forward = !reverse && *limit > 0;
        // Only a lease holder hears of each write.
        let holder =
            || Some(self.state.lock()).filter(|it| it.lease.is_some() && *at <= self.lease_end());
        let later = is_forward
            .then(|| match holder() {
                Some(mut state) => state.table_changes.skip_head(&span.start, *at),
                None => self.skip_closed_head(span, *at),
            })
            .flatten();
        let start = later.as_ref().unwrap_or(&span.start);
        let page = mvcc::scan(
            &*self.snapshot(engine, start, &span.end, *at),
            start,
            &span.end,
            *at,
            *reverse,
            *limit,
            *limit_bytes,
        )?;
        self.count_scan(gateway, span, &page);
        let end = page.rows.first().map_or(&span.end, |(key, ..)| key);
        // Writes are known by table.
        let is_of_one_table = || {
            key::split_index_prefix(&span.start)
                .is_some_and(|(table, ..)| end.starts_with(&key::table_prefix(table)))
        };
        if is_forward && page.deleted >= DeadHead::LEAST_ROWS && is_of_one_table() {
            let span = Span {
                start: Key::copy_from_slice(&span.start),
                end: Key::copy_from_slice(end),
            };
            let head = DeadHead { span, at: *at };
            match holder() {
                Some(mut state) => state.table_changes.note_head(head),
                None => self.note_closed_head(head, &page),
            }
        }
        Ok(page)
    }

    fn count_scan(&self, gateway: StoreId, span: &Span, page: &mvcc::Page) {
        let ends = [page.rows.first(), page.rows.last()];
        let [a, b] = ends.map(|row| row.map_or(&span.start, |(key, ..)| key));
        let bytes = page.rows.iter().map(|(_, value, _)| value.len()).sum();
        let rows = page.rows.len() + page.deleted;
        self.load
            .scanned(gateway, (a.min(b), a.max(b)), rows, bytes);
    }
}
