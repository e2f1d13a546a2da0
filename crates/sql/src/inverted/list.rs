//! The rows of one term in ascending order, from its blocks and its singles. Pages are read where the search has come to.

use super::block::Block;
use super::count_before;
use super::keys::{BLOCK, SINGLE};
use crate::table_codec::prefix_span;
use std::sync::Arc;
use txn::kv::{Key, ScanPage, Span};
use types::{Result, Timestamp};

/// Keys in the first page, and the fewest in any.
const FIRST_PAGE_KEYS: usize = 16;
const LEAST_PAGE_KEYS: usize = 4;
/// The next page is so many times as long if a row was found in the second half of this one, or had to be waited for.
const GROWTH: usize = 4;

/// A page that is needed: its span, and its most keys.
pub type Read = (Span, usize);

/// A row as index entries name it, and up to when it may have been written if its posting is to be true.
#[derive(Default)]
pub(super) struct Posting {
    pub row: Vec<u8>,
    pub true_until: Timestamp,
}

/// What has come of looking for a row.
pub(super) enum Sought {
    Found,
    End,
    Needs(Read),
}

/// See the module.
pub(super) struct List {
    /// What all of its keys begin with.
    prefix: Vec<u8>,
    /// By their forms. `None` before the first page, which is of both: a rare term takes no other.
    parts: Option<[Part; 2]>,
    /// The form whose page is waited for.
    asking: u8,
    /// The current row's number in the current block.
    in_block: usize,
    most_keys: usize,
}

/// The keys of one form.
struct Part {
    prefix: Vec<u8>,
    page: Arc<ScanPage>,
    /// The current key in the page, and the end of the part's own.
    at: usize,
    end: usize,
    /// Where the page has ended; `None`: the part has, too.
    resume: Option<Key>,
    was_of_use: bool,
    page_keys: usize,
}

impl List {
    /// With its first read. `most_keys`: of a page.
    pub fn new(prefix: Vec<u8>, most_keys: usize) -> (List, Read) {
        let read = (prefix_span(&prefix), FIRST_PAGE_KEYS.min(most_keys));
        let list = List {
            prefix,
            parts: None,
            asking: BLOCK,
            in_block: 0,
            most_keys,
        };
        (list, read)
    }

    /// Takes the page that it has asked for. `is_far`: that had to be waited for.
    pub fn supply(&mut self, page: Arc<ScanPage>, is_far: bool) {
        if let Some(parts) = &mut self.parts {
            let part = &mut parts[usize::from(self.asking)];
            (part.at, part.end, part.resume) = (0, page.rows.len(), page.resume.clone());
            (part.page, part.was_of_use) = (page, is_far);
            return;
        }
        let skip = self.prefix.len();
        let blocks = (page.rows).partition_point(|(key, ..)| key.get(skip) == Some(&BLOCK));
        let part = |form: u8, at, end| Part {
            prefix: [&self.prefix[..], &[form]].concat(),
            page: Arc::clone(&page),
            at,
            end,
            resume: page.resume.clone(),
            was_of_use: is_far,
            page_keys: FIRST_PAGE_KEYS,
        };
        self.parts = Some([
            part(BLOCK, 0, blocks),
            part(SINGLE, blocks, page.rows.len()),
        ]);
    }

    /// Finds the first row that is not before `target`. Targets ascend.
    pub fn seek(&mut self, target: &[u8], found: &mut Posting) -> Result<Sought> {
        let parts = self.parts.as_mut();
        let [blocks, singles] =
            parts.expect("a search supplies what was asked for before it goes on");
        let block_before = blocks.at;
        let read = blocks.seek(target, self.most_keys);
        if read.is_some() || blocks.at != block_before {
            self.in_block = 0;
        }
        let read = read.map(|read| (BLOCK, read));
        if let Some((form, read)) =
            read.or_else(|| Some((SINGLE, singles.seek(target, self.most_keys)?)))
        {
            self.asking = form;
            return Ok(Sought::Needs(read));
        }
        found.row.clear();
        if let Some((last, value)) = blocks.current() {
            let block = Block::new(last, value)?;
            self.in_block = block.seek(self.in_block, target);
            for part in block.row(self.in_block) {
                found.row.extend_from_slice(part);
            }
            found.true_until = block.snapshot;
        }
        if let Some((row, _)) = singles.current()
            && (found.row.is_empty() || row <= &found.row[..])
        {
            found.row.clear();
            found.row.extend_from_slice(row);
            found.true_until = Timestamp::MAX;
        }
        Ok(match found.row.is_empty() {
            true => Sought::End,
            false => Sought::Found,
        })
    }
}

impl Part {
    /// The row in the current key, and the value.
    fn current(&self) -> Option<(&[u8], &[u8])> {
        let (key, value, _) = self.page.rows[self.at..self.end].first()?;
        Some((key.get(self.prefix.len()..)?, value))
    }

    /// Goes to the first key whose row is not before `target`, or says which page that takes.
    fn seek(&mut self, target: &[u8], most_keys: usize) -> Option<Read> {
        let (left, skip) = (&self.page.rows[self.at..self.end], self.prefix.len());
        let passed = count_before(left.len(), |at| left[at].0.get(skip..) < Some(target));
        self.at += passed;
        if self.at < self.end {
            self.was_of_use |= passed > 0 && 2 * self.at >= self.end;
            return None;
        }
        let resume = self.resume.take()?;
        let span = Span {
            start: resume.max([&self.prefix[..], target].concat().into()),
            end: prefix_span(&self.prefix).end,
        };
        let keys = match self.was_of_use {
            true => self.page_keys * GROWTH,
            false => self.page_keys / 2,
        };
        self.page_keys = keys.max(LEAST_PAGE_KEYS).min(most_keys);
        (span.start < span.end).then_some((span, self.page_keys))
    }
}
