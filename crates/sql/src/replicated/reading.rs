//! The source's part in a window: the newest of all states and conflicts that were written between two timestamps.
//!
//! The history of keys tells that in a time that goes with the changes. A scan at the window's end tells the same, because a deleted
//! row has a state too: it takes no history, and does not read the many versions that a long cut leaves of one key.

use super::states::{CONFLICTS, OWN_KEY_BYTES, SENDER_BYTES, STATES, States};
use crate::instance::Instance;
use crate::streams::present;
use replication::protocol::{Entry, FIRST_PAGE_BYTES, PAGE_BYTES, Page, Wanted, violation};
use std::collections::VecDeque;
use txn::ReadScope;
use txn::history::HistoryRequest;
use txn::kv::{Key, ScanRequest, Span, Value};
use types::{Error, Result, SqlState, Timestamp, key};

/// A page also ends when it has taken so many answers of the shards.
const PAGE_ANSWERS: usize = 16;
/// Rows in one answer of a scan.
const SCAN_ROWS: usize = 4096;
/// A stream that comes back after so long scans. Lease holders have hardly kept notes of what it has missed.
const SCAN_AFTER_MILLIS: u64 = 60_000;

/// See the module.
pub(super) struct Reading {
    upto: Timestamp,
    /// By the tables' places in the stream.
    wanted: Vec<Wanted>,
    /// The data ids of the tables in their order, each with its place.
    places: Vec<(u32, usize)>,
    /// What is still to be read, in the order of keys, each with the place of its table.
    left: VecDeque<(usize, Span)>,
    has_history: bool,
    page_bytes: usize,
}

impl Reading {
    /// 55000 if tombstones that are wanted may have been deleted.
    pub async fn begin(
        instance: &Instance,
        tables: &[States],
        wanted: Vec<Wanted>,
    ) -> Result<Reading> {
        if wanted.len() != tables.len() {
            return Err(violation("it asks for other tables"));
        }
        let mut places = Vec::from_iter(tables.iter().map(|it| it.data_id).zip(0..));
        places.sort_unstable();
        let spans =
            |(_, at): &(u32, usize)| [STATES, CONFLICTS].map(|it| (*at, tables[*at].span(it)));
        let left: VecDeque<_> = places.iter().flat_map(spans).collect();
        let scope = Vec::from_iter(left.iter().map(|(_, span)| span.clone()));
        let mut upto = present(instance, ReadScope::Spans(&scope)).await?;
        let mut has_history = true;
        for (table, wanted) in tables.iter().zip(&wanted).filter(|(_, it)| it.after > 0) {
            let after = Timestamp(wanted.after);
            if after.minus_millis(SCAN_AFTER_MILLIS) > upto {
                return Err(lost("is in the future of its source"));
            }
            if after.plus_millis(table.replicated().retention_micros / 1000) < upto {
                let name = &table.replicated().name;
                return Err(lost(&format!(
                    "is older than the tombstones of table {name}"
                )));
            }
            has_history &= !wanted.is_first || after.plus_millis(SCAN_AFTER_MILLIS) > upto;
            // Another node's clock may have given it.
            upto = upto.max(after);
        }
        Ok(Reading {
            upto,
            wanted,
            places,
            left,
            has_history,
            page_bytes: FIRST_PAGE_BYTES,
        })
    }

    /// Appends the entries of the next page.
    pub async fn next(&mut self, instance: &Instance, out: &mut Vec<u8>) -> Result<Page> {
        for answer in 0..PAGE_ANSWERS {
            let Some((table, span)) = self
                .left
                .front()
                .cloned()
                .filter(|_| out.len() < self.page_bytes)
            else {
                break;
            };
            if answer > 0 {
                instance.env.spawn.make_way().await;
            }
            let after = Timestamp(self.wanted[table].after);
            if after == Timestamp::ZERO || !self.has_history {
                self.scan(instance, span, after, out).await?;
                continue;
            }
            match self.read_history(instance, after, out).await {
                Err(error) if error.state == SqlState::SNAPSHOT_TOO_OLD => self.has_history = false,
                read => read?,
            }
        }
        self.page_bytes = PAGE_BYTES;
        Ok(Page {
            upto: self.upto.0,
            is_last: self.left.is_empty(),
        })
    }

    async fn scan(
        &mut self,
        instance: &Instance,
        span: Span,
        after: Timestamp,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let end = span.end.clone();
        let request = ScanRequest {
            span,
            at: self.upto,
            reverse: false,
            limit: SCAN_ROWS,
            limit_bytes: self.page_bytes,
        };
        let page = instance.coordinator.shards().scan(request).await?;
        for (key, value, _) in page.rows.iter().filter(|(.., at)| *at > after) {
            self.put(key, value, out);
        }
        self.go_on_at(page.resume.unwrap_or(end));
        Ok(())
    }

    /// Of the next spans, as far as they are wanted since the same time.
    async fn read_history(
        &mut self,
        instance: &Instance,
        after: Timestamp,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let alike =
            (self.left.iter()).take_while(|(table, _)| self.wanted[*table].after == after.0);
        let mut request = HistoryRequest::new(
            alike.map(|(_, span)| span.clone()).collect(),
            after,
            self.upto,
        );
        request.newest_suffices = true;
        let page = instance.coordinator.shards().history(&request).await?;
        for changes in page.changes.chunk_by(|a, b| a.key == b.key) {
            let newest = changes.iter().max_by_key(|change| change.at);
            if let Some((key, value)) = newest.and_then(|it| Some((&it.key, it.after.as_ref()?))) {
                self.put(key, value, out);
            }
        }
        let last = page.changes.last().map(|change| &change.key);
        self.go_on_at(match page.resume {
            // Only older changes of this key are left.
            Some((key, _)) if Some(&key) == last => [&key[..], &[0]].concat().into(),
            Some((key, _)) => key,
            None => request.spans[request.spans.len() - 1].end.clone(),
        });
        Ok(())
    }

    fn go_on_at(&mut self, key: Key) {
        while self
            .left
            .pop_front_if(|(_, span)| span.end <= key)
            .is_some()
        {}
        if let Some((_, span)) = self.left.front_mut().filter(|(_, span)| span.start < key) {
            span.start = key;
        }
    }

    fn put(&self, key: &Key, value: &Value, out: &mut Vec<u8>) {
        let data_id = key::split_index_prefix(key).map(|(data_id, ..)| data_id);
        let at = self.places.binary_search_by_key(&data_id, |it| Some(it.0));
        let table = self.places[at.expect("the shards answer within the spans")].1;
        if let Some((sender, body)) = value.split_first_chunk::<SENDER_BYTES>()
            && Some(u64::from_le_bytes(*sender)) != self.wanted[table].except
        {
            Entry::put(out, table, &key[OWN_KEY_BYTES..], body);
        }
    }
}

fn lost(why: &str) -> Error {
    let message = format!("the position of the stream {why}");
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .hint("phantom.resume_stream(name, copy => true) merges all rows again; deleted ones may come back.")
}
