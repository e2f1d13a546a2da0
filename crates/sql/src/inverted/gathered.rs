//! The rows of all terms that begin alike. There may be any number of such terms, so their postings are read first and sorted in memory.

use super::block::Block;
use super::count_before;
use super::keys::{BLOCK, posting_of};
use super::list::{Posting, Read, Sought};
use crate::table_codec::prefix_span;
use smallvec::SmallVec;
use std::cmp::Reverse;
use txn::kv::{ScanPage, Span};
use types::{Result, Timestamp};

/// Keys in a page.
const PAGE_KEYS: usize = 1024;

type Row = SmallVec<[u8; 24]>;

/// See the module.
pub(super) struct Gathered {
    span: Span,
    postings: Vec<(Row, Reverse<Timestamp>)>,
    at: usize,
    /// Bytes that it may still take. `None`: they were not enough, and it stands for all rows.
    room: Option<usize>,
}

impl Gathered {
    /// With its first read. `room`: in bytes.
    pub fn new(prefix: &[u8], room: usize) -> (Gathered, Read) {
        let span = prefix_span(prefix);
        let gathered = Gathered {
            span: span.clone(),
            postings: Vec::new(),
            at: 0,
            room: Some(room),
        };
        (gathered, (span, PAGE_KEYS))
    }

    pub fn has_overflowed(&self) -> bool {
        self.room.is_none()
    }

    /// Takes the page that it has asked for, and may ask for another.
    pub fn supply(&mut self, page: &ScanPage) -> Result<Option<Read>> {
        for (key, value, _) in &page.rows {
            let (form, row) = posting_of(&key[self.span.start.len()..])?;
            let before = self.postings.len();
            if form == BLOCK {
                let block = Block::new(row, value)?;
                self.postings.extend((0..block.rows()).map(|number| {
                    let [shared, own] = block.row(number);
                    let mut row = Row::from_slice(shared);
                    row.extend_from_slice(own);
                    (row, Reverse(block.snapshot))
                }));
            } else {
                self.postings
                    .push((Row::from_slice(row), Reverse(Timestamp::MAX)));
            }
            let bytes = (self.postings.len() - before) * (size_of::<Posting>() + row.len());
            self.room = self.room.and_then(|room| room.checked_sub(bytes));
            if self.has_overflowed() {
                self.postings = Vec::new();
                return Ok(None);
            }
        }
        if let Some(start) = page.resume.clone().filter(|start| *start < self.span.end) {
            let end = self.span.end.clone();
            return Ok(Some((Span { start, end }, PAGE_KEYS)));
        }
        // Each term's rows are in order already, which this sort makes use of. Of a row's postings the surest comes first.
        self.postings.sort();
        Ok(None)
    }

    /// Finds the first row that is not before `target`; after an overflow, `target` itself. Targets ascend.
    pub fn seek(&mut self, target: &[u8], found: &mut Posting) -> Sought {
        let left = &self.postings[self.at..];
        self.at += count_before(left.len(), |at| &left[at].0[..] < target);
        let (row, true_until) = match self.postings.get(self.at) {
            Some((row, Reverse(true_until))) => (&row[..], *true_until),
            None if self.has_overflowed() => (target, Timestamp::ZERO),
            None => return Sought::End,
        };
        found.row.clear();
        found.row.extend_from_slice(row);
        found.true_until = true_until;
        Sought::Found
    }
}
