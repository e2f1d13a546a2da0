//! Going through a span of an index, and skipping what cannot match.
//!
//! A walk reads nothing itself. It says which page it needs, and its executor brings that in its own way.

use super::{Guide, Probe, Verdict};
use crate::context::StatementContext;
use crate::table_codec::{Access, TableCodec, prefix_span};
use std::sync::Arc;
use txn::kv::{Key, ScanPage, Span, Value};
use types::{Datum, Result, Timestamp, key};

/// Entries in a page behind a skip, in one that another node is asked for, and in any.
const FIRST_PAGE_ROWS: usize = 4;
const FAR_PAGE_ROWS: usize = 128;
const MAX_PAGE_ROWS: usize = 1024;
/// Beginning a page takes as long as reading so many entries.
const SEEK_ROWS: usize = 4;

/// See the module.
#[derive(Clone)]
pub struct Walk {
    codec: Arc<TableCodec>,
    probe: Arc<Probe>,
    guide: Arc<dyn Guide>,
    /// What is left.
    pub span: Span,
    page_rows: usize,
}

impl Walk {
    /// One for each of the spans, which hold whole groups.
    pub fn through(
        spans: impl Iterator<Item = Span>,
        (codec, probe): (&Arc<TableCodec>, &Arc<Probe>),
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Vec<Walk>> {
        let Some(guide) = probe.guide(codec, params, ctx)? else {
            return Ok(Vec::new());
        };
        let walks = spans.map(|span| {
            let mut walk = Walk {
                codec: Arc::clone(codec),
                probe: Arc::clone(probe),
                guide: Arc::clone(&guide),
                span,
                page_rows: FIRST_PAGE_ROWS,
            };
            if probe.named == probe.column {
                walk.skip_to([&walk.span.start[..], guide.start()].concat().into());
            }
            walk
        });
        Ok(walks.collect())
    }

    /// The next page: its span, whether it is read backwards, and the most entries. `None`: the walk is over.
    pub fn wanted(&self) -> Option<(Span, bool, usize)> {
        (self.span.start < self.span.end)
            .then(|| (self.span.clone(), self.guide.is_backwards(), self.page_rows))
    }

    /// Takes that page, and returns the entries whose rows are to be tested.
    ///
    /// `is_far`: it had to be waited for. `has_own_writes`: the transaction has written within its span. Those entries may overlap others
    /// in spite of a constraint: it is not checked against rows that only the snapshot still has.
    pub fn supply<'p>(
        &mut self,
        page: &'p ScanPage,
        is_far: bool,
        has_own_writes: bool,
    ) -> Result<Vec<&'p (Key, Value, Timestamp)>> {
        let is_disjoint = !has_own_writes && self.probe.is_disjoint(&self.codec);
        let (mut hits, mut judged) = (Vec::new(), 0);
        let (mut group, mut has_null): (&[u8], _) = (&[], false);
        for entry @ (key, ..) in &page.rows {
            if *key < self.span.start || *key >= self.span.end {
                continue;
            }
            if group.is_empty() || !key.starts_with(group) {
                (group, has_null) = self.group_of(key)?;
            }
            judged += 1;
            match self
                .guide
                .judge(&key[group.len()..], is_disjoint && !has_null)?
            {
                Verdict::Hit => hits.push(entry),
                Verdict::Miss => {}
                Verdict::SkipTo(place) => self.skip_to([group, &place].concat().into()),
                Verdict::Done if self.guide.is_backwards() => {
                    self.skip_to(key.slice(..group.len()))
                }
                Verdict::Done => self.skip_to(prefix_span(group).end),
            }
        }
        let mut has_skipped = false;
        match &page.resume {
            Some(resume) => {
                has_skipped = *resume < self.span.start || *resume > self.span.end;
                self.skip_to(resume.clone());
            }
            None => self.span.end = self.span.start.clone(),
        }
        let least = if is_far {
            FAR_PAGE_ROWS
        } else {
            FIRST_PAGE_ROWS
        };
        self.page_rows = match has_skipped || judged * SEEK_ROWS < page.rows.len() {
            true => self.page_rows / 2,
            false => self.page_rows * 2,
        }
        .clamp(least, MAX_PAGE_ROWS);
        Ok(hits)
    }

    /// It never goes back.
    fn skip_to(&mut self, place: Key) {
        match self.guide.is_backwards() {
            true if place < self.span.end => self.span.end = place,
            false if place > self.span.start => self.span.start = place,
            _ => {}
        }
    }

    /// What all keys of an entry's group begin with, and whether there is a NULL in that.
    fn group_of<'k>(&self, entry: &'k [u8]) -> Result<(&'k [u8], bool)> {
        let access = Access::Secondary(self.probe.index);
        let prefix = match self.codec.buckets_read(access, 0) {
            0 => key::INDEX_PREFIX_LEN,
            _ => key::BUCKET_INDEX_PREFIX_LEN,
        };
        let (mut rest, mut has_null) = (&entry[prefix..], false);
        for column in &self.codec.key_columns(access)[..self.probe.column] {
            has_null |= key::decode(&mut rest, &column.sql_type, column.descending)?.is_null();
        }
        Ok((&entry[..entry.len() - rest.len()], has_null))
    }
}
