//! Reading the rows of an access path.

use super::merge::Merge;
use super::partitions::InLeaves;
use crate::context::ReadView;
use crate::inverted::{Search, Step};
use crate::overlap::Walk;
use crate::table_codec::{Access, Spans, TableCodec};
use futures::future::{poll_fn, try_join_all};
use smallvec::smallvec;
use std::collections::VecDeque;
use std::iter::once;
use std::sync::Arc;
use txn::Transaction;
use txn::kv::{Key, ScanPage, Span, Value};
use types::{MaybeReady, Result};

/// Rows in the first page of a scan; each further page is twice as long.
const FIRST_PAGE_ROWS: usize = 64;
/// Most rows in a page.
pub(super) const MAX_PAGE_ROWS: usize = 1024;
/// Most bytes in a page.
pub(super) const PAGE_BYTES: usize = 1 << 20;

/// Most keys that other nodes are asked for at once.
const MAX_AHEAD: usize = 128;

/// Where rows are read: a snapshot, or a transaction with its own writes.
pub enum Reader<'a> {
    View(&'a ReadView),
    Transaction(&'a mut Transaction),
}

impl Reader<'_> {
    pub fn get(&mut self, key: &[u8]) -> MaybeReady<Result<Option<Value>>> {
        match self {
            Reader::View(view) => view.get(key),
            Reader::Transaction(transaction) => transaction.get(key),
        }
    }

    fn has_own_writes(&self, span: &Span) -> bool {
        match self {
            Reader::View(view) => view.has_own_writes(span),
            Reader::Transaction(transaction) => {
                transaction.overlay().is_some_and(|own| own.touches(span))
            }
        }
    }

    async fn scan(&mut self, span: Span, reverse: bool, rows: usize) -> Result<ScanPage> {
        match self {
            Reader::View(view) => view.scan(span, reverse, rows, PAGE_BYTES).await,
            Reader::Transaction(transaction) => {
                transaction.scan(span, reverse, rows, PAGE_BYTES).await
            }
        }
    }

    /// The same, and whether the page had to be waited for.
    async fn scan_noting_wait(
        &mut self,
        span: Span,
        reverse: bool,
        rows: usize,
    ) -> Result<(ScanPage, bool)> {
        let mut answer = std::pin::pin!(self.scan(span, reverse, rows));
        let mut is_far = false;
        let page = poll_fn(|task| {
            let page = answer.as_mut().poll(task);
            is_far |= page.is_pending();
            page
        });
        Ok((page.await?, is_far))
    }

    /// The first page of each, asked for at once. Together they are about as large as one.
    async fn scan_all(
        &mut self,
        spans: &[Span],
        reverse: bool,
        rows: usize,
    ) -> Result<Vec<ScanPage>> {
        let (bytes, spans) = (PAGE_BYTES / spans.len(), spans.iter().cloned());
        match self {
            Reader::View(view) => {
                let pages = Vec::from_iter(spans.map(|it| view.scan(it, reverse, rows, bytes)));
                try_join_all(pages).await
            }
            Reader::Transaction(transaction) => {
                let pages =
                    Vec::from_iter(spans.map(|it| transaction.scan(it, reverse, rows, bytes)));
                try_join_all(pages).await
            }
        }
    }
}

pub(crate) enum Target {
    Key(Vec<u8>),
    /// The places of a scattered key, the nearest first. The others are read only if that one is empty.
    OneOf(Vec<Vec<u8>>),
    Span(Span),
    /// Of several buckets, in the order of what stands behind the bucket.
    Merged(Spans),
    Search(Box<Search>),
    Walk(Box<Walk>),
}

impl Target {
    pub(crate) fn into_spans(self) -> Spans {
        match self {
            Target::Span(span) => smallvec![span],
            Target::Merged(spans) => spans,
            Target::Key(key) => smallvec![Span::of_key(&key)],
            Target::OneOf(keys) => keys.iter().map(|key| Span::of_key(key)).collect(),
            Target::Search(_) | Target::Walk(_) => {
                unreachable!("no order is taken from a search of several partitions")
            }
        }
    }
}

/// What is left of a span after a page that ended at `resume`.
pub(crate) fn rest_of(span: Span, resume: Option<Key>, reverse: bool) -> Option<Span> {
    let resume = resume?;
    Some(match reverse {
        true => Span {
            start: span.start,
            end: resume,
        },
        false => Span {
            start: resume,
            end: span.end,
        },
    })
}

/// Rows of an access path, one after the other.
pub struct Cursor {
    codec: Arc<TableCodec>,
    access: Access,
    reverse: bool,
    points: VecDeque<Target>,
    /// Those that come after them, in partitions.
    in_leaves: VecDeque<InLeaves>,
    /// The part of the current span that is not read yet.
    span: Option<Span>,
    /// Buckets that are being read together.
    merge: Option<Merge>,
    page: std::vec::IntoIter<(Key, Value, types::Timestamp)>,
    page_rows: usize,
    /// Those that index entries have led to.
    rows: std::vec::IntoIter<(Key, Value)>,
    /// How many keys go with the next one that has to be waited for.
    ahead: usize,
    /// How many spans go with the next one. It grows once they have to be waited for, as long as they are short.
    spans_ahead: usize,
    read: usize,
}

impl Cursor {
    /// Over nothing yet. `rows` is how many rows will be asked for, if known.
    pub(super) fn new(
        codec: Arc<TableCodec>,
        access: Access,
        reverse: bool,
        rows: Option<usize>,
    ) -> Cursor {
        Cursor {
            codec,
            access,
            reverse,
            points: VecDeque::new(),
            in_leaves: VecDeque::new(),
            span: None,
            merge: None,
            page: Vec::new().into_iter(),
            page_rows: rows.map_or(FIRST_PAGE_ROWS, |rows| rows.clamp(1, MAX_PAGE_ROWS)),
            rows: Vec::new().into_iter(),
            ahead: if rows.is_some() { 0 } else { 3 },
            spans_ahead: 0,
            read: 0,
        }
    }

    /// Adds keys behind those that are there.
    pub(super) fn push(&mut self, target: Target) {
        self.points.push_back(target);
    }

    /// Adds spans, one after the other, but for those that are empty.
    pub(super) fn push_spans(&mut self, spans: Spans) {
        let spans = spans.into_iter().filter(|span| span.start < span.end);
        self.points.extend(spans.map(Target::Span));
    }

    /// Takes out the keys that were added.
    pub(super) fn take_targets(&mut self) -> Vec<Target> {
        std::mem::take(&mut self.points).into()
    }

    pub(super) fn push_in_leaves(&mut self, targets: InLeaves) {
        self.in_leaves.push_back(targets);
    }

    /// Makes some of the keys in partitions.
    pub(super) fn refill(&mut self) {
        while self.points.len() <= MAX_AHEAD
            && let Some(targets) = self.in_leaves.front_mut()
        {
            match targets.next() {
                Some(target) => self.points.push_back(target),
                None => drop(self.in_leaves.pop_front()),
            }
        }
    }

    /// Leaves out what is not in one bucket.
    pub(super) fn keep_within(&mut self, bucket: &Span) {
        let is_inside = |key: &[u8]| key.starts_with(&bucket.start);
        let points = std::mem::take(&mut self.points).into_iter();
        let kept = points.filter_map(|target| match target {
            Target::Key(key) => is_inside(&key).then_some(Target::Key(key)),
            Target::OneOf(keys) => keys.into_iter().find(|key| is_inside(key)).map(Target::Key),
            Target::Span(span) => is_inside(&span.start).then_some(Target::Span(span)),
            Target::Merged(spans) => {
                let mut spans = spans.into_iter();
                spans.find(|span| is_inside(&span.start)).map(Target::Span)
            }
            Target::Walk(walk) => is_inside(&walk.span.start).then_some(Target::Walk(walk)),
            Target::Search(mut search) => {
                search.keep_within(bucket);
                Some(Target::Search(search))
            }
        });
        self.points = kept.collect();
    }

    /// Of a new cursor: its span, if that is all it reads.
    pub(super) fn only_span(&mut self) -> Option<&mut Span> {
        match self.points.make_contiguous() {
            [Target::Span(span)] => Some(span),
            _ => None,
        }
    }

    /// Key and value of the next row.
    pub async fn next(&mut self, reader: &mut Reader<'_>) -> Result<Option<(Key, Value)>> {
        loop {
            if let Some(found) = self.rows.next() {
                return Ok(Some(found));
            }
            if let Some((key, value, _)) = self.page.next() {
                self.read += 1;
                if let Access::Primary = self.access {
                    return Ok(Some((key, value)));
                }
                let key = self.codec.row_key_of_entry(&key, &value);
                let answer = reader.get(&key);
                if let MaybeReady::Pending(_) = answer {
                    let entries = self.page.by_ref().take(self.ahead);
                    let more: Vec<_> = entries
                        .map(|(entry, suffix, _)| self.codec.row_key_of_entry(&entry, &suffix))
                        .collect();
                    self.read += more.len();
                    self.rows = Box::pin(self.get_with(key, answer, more, reader))
                        .await?
                        .into_iter();
                } else if let Some(row) = answer.await? {
                    return Ok(Some((key.into(), row)));
                }
                continue;
            }
            if let Some(span) = self.span.take() {
                let (mut page, is_far) = reader
                    .scan_noting_wait(span.clone(), self.reverse, self.page_rows)
                    .await?;
                self.spans_ahead = usize::from(is_far);
                self.page_rows = (self.page_rows * 2).clamp(FIRST_PAGE_ROWS, MAX_PAGE_ROWS);
                self.span = rest_of(span, page.resume.take(), self.reverse);
                self.page = page.rows.into_iter();
                continue;
            }
            if let Some(merge) = &mut self.merge {
                let next = merge.next(&self.codec, reader).await?;
                let Some((key, value)) = next else {
                    self.merge = None;
                    continue;
                };
                self.read += 1;
                match self.access {
                    Access::Primary => return Ok(Some((key, value))),
                    Access::Secondary(_) => match self.row_of(&key, &value, reader).await? {
                        Some(found) => return Ok(Some(found)),
                        None => continue,
                    },
                }
            }
            self.refill();
            match self.points.pop_front() {
                None => return Ok(None),
                Some(Target::Span(span)) if self.spans_ahead > 0 && span.start < span.end => {
                    Box::pin(self.scan_with(span, reader)).await?
                }
                Some(Target::Span(span)) => self.span = Some(span).filter(|it| it.start < it.end),
                Some(Target::Merged(spans)) => {
                    self.merge = Some(Merge::new(spans, self.reverse, self.page_rows));
                }
                Some(Target::Search(search)) => Box::pin(self.search(search, reader)).await?,
                Some(Target::Walk(walk)) => Box::pin(self.walk(walk, reader)).await?,
                Some(Target::OneOf(places)) => {
                    self.page = Box::pin(self.get_scattered(places, reader))
                        .await?
                        .into_iter();
                }
                Some(Target::Key(key)) => {
                    let answer = reader.get(&key);
                    if matches!(answer, MaybeReady::Pending(_)) && !self.points.is_empty() {
                        let more = self.next_keys();
                        let found = Box::pin(self.get_with(key, answer, more, reader)).await?;
                        let page = found
                            .into_iter()
                            .map(|(key, value)| (key, value, types::Timestamp::ZERO));
                        self.page = page.collect::<Vec<_>>().into_iter();
                        continue;
                    }
                    let Some(value) = answer.await? else {
                        continue;
                    };
                    self.read += 1;
                    match self.access {
                        Access::Primary => return Ok(Some((key.into(), value))),
                        Access::Secondary(_) => {
                            if let Some(found) = self.row_of(&key, &value, reader).await? {
                                return Ok(Some(found));
                            }
                        }
                    }
                }
            }
        }
    }

    /// Of a new cursor: what it would read.
    pub(crate) fn into_targets(self) -> impl Iterator<Item = Target> {
        let in_leaves = self.in_leaves.into_iter().flatten();
        self.points.into_iter().chain(in_leaves)
    }

    /// Rows and index entries read so far.
    pub fn rows_read(&self) -> usize {
        self.read
    }

    /// Goes on with a search until it has a page of entries or of rows, or has read once.
    async fn search(&mut self, mut search: Box<Search>, reader: &mut Reader<'_>) -> Result<()> {
        crate::cancel::check()?;
        let (mut entries, place) = (Vec::new(), search.place());
        let is_over = loop {
            match search.step()? {
                Step::End => break true,
                Step::Row(row, _) => {
                    entries.push((
                        place.clone(),
                        Value::copy_from_slice(row),
                        types::Timestamp::ZERO,
                    ));
                    if entries.len() >= self.page_rows {
                        self.page_rows = (self.page_rows * 2).min(MAX_PAGE_ROWS);
                        break false;
                    }
                }
                // They follow a read, so no entries come before them.
                Step::Rows(page) => {
                    self.read += page.rows.len();
                    let rows = page
                        .rows
                        .iter()
                        .map(|(key, row, _)| (key.clone(), row.clone()));
                    self.rows = rows.collect::<Vec<_>>().into_iter();
                    break false;
                }
                Step::Read(wanted) => {
                    for (number, (span, keys)) in wanted {
                        let page = reader.scan(span, false, keys).await?;
                        search.supply(number, Arc::new(page), false)?;
                    }
                    break false;
                }
            }
        };
        self.page = entries.into_iter();
        if !is_over {
            self.points.push_front(Target::Search(search));
        }
        Ok(())
    }

    /// Goes on with a walk for one page.
    async fn walk(&mut self, mut walk: Box<Walk>, reader: &mut Reader<'_>) -> Result<()> {
        crate::cancel::check()?;
        let Some((span, reverse, rows)) = walk.wanted() else {
            return Ok(());
        };
        let has_own_writes = reader.has_own_writes(&span);
        let (page, is_far) = reader.scan_noting_wait(span, reverse, rows).await?;
        let hits = walk.supply(&page, is_far, has_own_writes)?;
        self.page = Vec::from_iter(hits.into_iter().cloned()).into_iter();
        self.points.push_front(Target::Walk(walk));
        Ok(())
    }

    /// Reads a span and some that follow it, up to the first that has more than a page.
    async fn scan_with(&mut self, first: Span, reader: &mut Reader<'_>) -> Result<()> {
        let next = self.points.iter().map_while(|it| match it {
            Target::Span(span) if span.start < span.end => Some(span.clone()),
            _ => None,
        });
        let spans = Vec::from_iter(once(first).chain(next.take(self.spans_ahead)));
        let pages = reader
            .scan_all(&spans, self.reverse, self.page_rows)
            .await?;
        let mut entries = Vec::new();
        for (at, (span, page)) in spans.into_iter().zip(pages).enumerate() {
            if at > 0 {
                self.points.pop_front();
            }
            entries.extend(page.rows);
            self.span = rest_of(span, page.resume, self.reverse);
            if self.span.is_some() {
                break;
            }
        }
        self.page = entries.into_iter();
        self.spans_ahead = (2 * self.spans_ahead + 1).min(MAX_AHEAD);
        Ok(())
    }

    fn next_keys(&mut self) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        while keys.len() < self.ahead
            && let Some(Target::Key(key)) = self
                .points
                .pop_front_if(|next| matches!(next, Target::Key(_)))
        {
            keys.push(key);
        }
        keys
    }

    /// Waits for the answer for `key`, and asks for `more` meanwhile.
    async fn get_with(
        &mut self,
        key: Vec<u8>,
        answer: MaybeReady<Result<Option<Value>>>,
        more: Vec<Vec<u8>>,
        reader: &mut Reader<'_>,
    ) -> Result<Vec<(Key, Value)>> {
        let answers: Vec<_> = once(answer)
            .chain(more.iter().map(|key| reader.get(key)))
            .collect();
        let values = try_join_all(answers).await?;
        self.widen(&values);
        let pairs = once(key).chain(more).zip(values);
        Ok(pairs
            .filter_map(|(key, value)| Some((key.into(), value?)))
            .collect())
    }

    /// The entries of a scattered key and of some that follow it: from the nearest bucket, and then from the others those that are missing.
    async fn get_scattered(
        &mut self,
        first: Vec<Vec<u8>>,
        reader: &mut Reader<'_>,
    ) -> Result<Vec<(Key, Value, types::Timestamp)>> {
        let mut all = vec![first];
        while all.len() <= self.ahead
            && let Some(Target::OneOf(places)) =
                (self.points).pop_front_if(|it| matches!(it, Target::OneOf(_)))
        {
            all.push(places);
        }
        let near: Vec<_> = all.iter().map(|places| reader.get(&places[0])).collect();
        let near = try_join_all(near).await?;
        let mut answers = Vec::new();
        let mut keys = Vec::new();
        for (places, found) in all.into_iter().zip(near) {
            let mut places = places.into_iter();
            let nearest = places.next();
            if found.is_some() {
                answers.push(MaybeReady::ready(Ok(found)));
                keys.extend(nearest);
                continue;
            }
            for place in places {
                answers.push(reader.get(&place));
                keys.push(place);
            }
        }
        let values = try_join_all(answers).await?;
        self.widen(&values);
        let found = keys.into_iter().zip(values);
        let found =
            found.filter_map(|(key, value)| Some((key.into(), value?, types::Timestamp::ZERO)));
        Ok(found.collect())
    }

    /// Each time twice as many keys go together, while their values fit into a page.
    fn widen(&mut self, values: &[Option<Value>]) {
        let widest = values.iter().flatten().map(Value::len).fold(1, usize::max);
        self.ahead = (2 * self.ahead + 1).min(MAX_AHEAD).min(PAGE_BYTES / widest);
    }

    async fn row_of(
        &self,
        entry: &[u8],
        suffix: &Value,
        reader: &mut Reader<'_>,
    ) -> Result<Option<(Key, Value)>> {
        let key = self.codec.row_key_of_entry(entry, suffix);
        Ok(reader.get(&key).await?.map(|row| (key.into(), row)))
    }
}
