//! Reads that never wait.
//!
//! Most answers are there at once: the shard is on this node. A read that is not is noted, and the plan goes on as if it had
//! found nothing, so that it comes to all other reads that do not depend on this one. Then all are sent together, their
//! answers are kept, and the plan begins again. Only an attempt that missed no answer counts, for its rows and for its
//! errors. All attempts read at one snapshot.
//!
//! So a query takes as many exchanges as its longest chain of reads that lead to each other, whatever its shape. Exchanges that are
//! full grow, so that a long query is repeated few times. Where this node has replicas, those catch up instead (`choice.rs`).

use super::stopwatch::Waits;
use super::{Flow, MAX_BYTES, Stop};
use crate::context::{ReadView, StatementContext};
use crate::direct::cursor::rest_of;
use crate::query::KeptRows;
use crate::rows::cost;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, TryFutureExt, TryStreamExt};
use rustc_hash::{FxHashMap, FxHashSet};
use std::sync::Arc;
use txn::kv::{Key, ScanPage, ScanRequest, Shards, Span, Value};
use types::{MaybeReady, Result, Timestamp};

/// Reads in one exchange: at first, and after exchanges that were full. A LIMIT may need few of them.
const FIRST_READS: usize = 128;
const MAX_READS: usize = 8192;
/// Those of them that are under way at a time: a connection takes few thousand calls of all sessions.
const READS_AT_ONCE: usize = 1024;
/// Pages grow up to so many entries and bytes.
const MAX_PAGE_ROWS: usize = 4096;
const PAGE_BYTES: usize = 256 << 10;
/// Of one span in one exchange: a quarter of the memory for answers.
const MAX_PAGES: usize = MAX_BYTES / PAGE_BYTES / 4;

/// A span, whether it is read backwards, and the most rows.
pub(super) type PageName = (Span, bool, usize);

/// See [`ReadView::get_version`].
type Version = (Value, Timestamp);

enum Found {
    Value(Vec<u8>, Option<Version>),
    Pages(Vec<(PageName, ScanPage)>),
}

#[derive(Default)]
pub struct Reads {
    /// What is still waited for is in these as empty.
    values: FxHashMap<Vec<u8>, Option<Version>>,
    pages: FxHashMap<PageName, Arc<ScanPage>>,
    waiting: Vec<BoxFuture<'static, Result<Found>>>,
    /// Keys of [`Reads::get_answered`] among what is waiting.
    unanswered: FxHashSet<Vec<u8>>,
    most_so_far: usize,
    memory: Option<KeptRows>,
    pub exchanges: usize,
    pub waits: Waits,
    /// Work that would have been spared if all had been here: of reads at other nodes, and of the attempts that missed them.
    pub detour: f64,
    /// Work of the attempts that had all their reads and still gave no answer, as for want of a call.
    pub replayed: f64,
}

impl Reads {
    pub fn knowing(row: Option<&(Key, Option<Value>)>) -> Reads {
        let values = row
            .iter()
            .map(|(key, value)| (key.to_vec(), value.clone().map(|it| (it, Timestamp::MAX))));
        Reads {
            values: values.collect(),
            ..Reads::default()
        }
    }

    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// How many reads are.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The data ids of the tables that were waited for, each any number of times.
    pub fn far_tables(&self) -> impl Iterator<Item = u32> {
        let starts = self.pages.keys().map(|(span, ..)| &span.start[..]);
        let keys = self.values.keys().map(Vec::as_slice).chain(starts);
        keys.filter_map(|key| Some(u32::from_be_bytes(*key.first_chunk()?)))
    }

    /// Sends what is waiting, and keeps the answers. `may_give_up`: DataFusion can still take the query.
    pub async fn exchange(&mut self, ctx: &StatementContext, may_give_up: bool) -> Flow {
        self.exchanges += 1;
        self.unanswered.clear();
        self.most_so_far = self.most_so_far.max(self.waiting.len());
        self.detour += self.waiting.len() as f64 * cost::FAR_READ;
        let mut unsent = self.waiting.drain(..);
        let mut answers: FuturesUnordered<_> = unsent.by_ref().take(READS_AT_ONCE).collect();
        while let Some(found) = answers.try_next().await? {
            // In lots, which share their system calls.
            if answers.len() == READS_AT_ONCE / 2 {
                answers.extend(unsent.by_ref().take(READS_AT_ONCE / 2));
            }
            let mut bytes = 0;
            match found {
                Found::Value(key, value) => {
                    bytes = key.len() + value.as_ref().map_or(0, |(value, _)| value.len());
                    self.values.insert(key, value);
                }
                Found::Pages(pages) => {
                    for (name, page) in pages {
                        let sizes = page
                            .rows
                            .iter()
                            .map(|it| size_of_val(it) + it.0.len() + it.1.len());
                        bytes += size_of_val(&name) + sizes.sum::<usize>();
                        let page = as_seen(&ctx.view, &name, page)?;
                        self.pages.insert(name, page);
                    }
                }
            }
            let memory = self
                .memory
                .get_or_insert_with(|| ctx.large_values.kept_rows());
            if memory.add_bytes(size_of::<Found>() + bytes).is_err()
                || may_give_up && memory.bytes() > MAX_BYTES
            {
                return Err(Stop::TooMuchMemory);
            }
        }
        Ok(())
    }

    pub(super) fn get(&mut self, view: &ReadView, key: &[u8]) -> Flow<Option<Value>> {
        Ok(self.get_version(view, key)?.map(|(value, _)| value))
    }

    pub(super) fn get_version(&mut self, view: &ReadView, key: &[u8]) -> Flow<Option<Version>> {
        if let Some(known) = self.values.get(key) {
            return Ok(known.clone());
        }
        match view.get_version(key) {
            MaybeReady::Ready(Some(value)) => Ok(value?),
            later => {
                let key = key.to_vec();
                self.values.insert(key.clone(), None);
                self.wait_for(later.map_ok(|value| Found::Value(key, value)).boxed())
            }
        }
    }

    /// The same for a read whose finding nothing leads to others. `None`: it is waited for.
    pub(super) fn get_answered(
        &mut self,
        view: &ReadView,
        key: &[u8],
    ) -> Flow<Option<Option<Value>>> {
        let waiting = self.waiting.len();
        let value = self.get(view, key)?;
        if self.waiting.len() > waiting {
            self.unanswered.insert(key.to_vec());
        }
        Ok((!self.unanswered.contains(key)).then_some(value))
    }

    pub(super) fn page(&mut self, view: &ReadView, name: &PageName) -> Flow<Arc<ScanPage>> {
        self.page_after(view, name, 0)
    }

    /// Of a scan that has read `seen` entries before. If it has to wait, about as many more come in the same exchange.
    pub(super) fn page_after(
        &mut self,
        view: &ReadView,
        name: &PageName,
        seen: usize,
    ) -> Flow<Arc<ScanPage>> {
        if let Some(known) = self.pages.get(name) {
            return Ok(Arc::clone(known));
        }
        match view.shards.scan(request(name.clone(), view.at)) {
            MaybeReady::Ready(Some(page)) => Ok(as_seen(view, name, page?)?),
            later => {
                self.pages.insert(name.clone(), Arc::default());
                // Own writes move the ends of pages.
                let rows = if seen > 0 && view.has_own_writes(&name.0) {
                    0
                } else {
                    seen
                };
                let shards = Arc::clone(&view.shards);
                self.wait_for(read_ahead(shards, view.at, name.clone(), later, rows).boxed())
            }
        }
    }

    /// Shows the keys and values of a page, without copies where it is at hand. Returns where the next one begins.
    pub(super) fn visit(
        &mut self,
        view: &ReadView,
        span: &Span,
        limit: usize,
        show: &mut txn::kv::Visitor<'_>,
    ) -> Flow<Option<Key>> {
        let request = request((span.clone(), false, limit), view.at);
        if !view.has_own_writes(span)
            && let Some(resume) = view.shards.visit(&request, show)
        {
            view.note_read(span);
            return Ok(resume?);
        }
        let page = self.page(view, &(request.span, false, limit))?;
        for (key, value, _) in &page.rows {
            show(key, value)?;
        }
        Ok(page.resume.clone())
    }

    /// Whether a page that was asked for has had to be waited for.
    pub(super) fn is_far(&self, name: &PageName) -> bool {
        self.pages.contains_key(name)
    }

    fn wait_for<T: Default>(&mut self, answer: BoxFuture<'static, Result<Found>>) -> Flow<T> {
        self.waiting.push(answer);
        match self.waiting.len() < (4 * self.most_so_far).clamp(FIRST_READS, MAX_READS) {
            true => Ok(T::default()),
            false => Err(Stop::Waiting),
        }
    }
}

/// The page that follows in a scan.
pub(super) fn next_page((span, reverse, rows): PageName, page: &ScanPage) -> Option<PageName> {
    let rest = rest_of(span, page.resume.clone(), reverse)?;
    Some((rest, reverse, (2 * rows + 8).min(MAX_PAGE_ROWS)))
}

fn request((span, reverse, limit): PageName, at: Timestamp) -> ScanRequest {
    ScanRequest {
        span,
        at,
        reverse,
        limit,
        limit_bytes: PAGE_BYTES,
    }
}

/// Waits for a page, and for those behind it until there are so many rows or one is at hand.
async fn read_ahead(
    shards: Arc<dyn Shards>,
    at: Timestamp,
    mut name: PageName,
    mut answer: MaybeReady<Result<ScanPage>>,
    mut rows: usize,
) -> Result<Found> {
    let mut pages = Vec::with_capacity(1);
    loop {
        let is_far = matches!(answer, MaybeReady::Pending(_));
        let page = answer.await?;
        rows = rows.saturating_sub(page.rows.len());
        let goes_on = is_far && rows > 0 && pages.len() + 1 < MAX_PAGES;
        let next = goes_on.then(|| next_page(name.clone(), &page)).flatten();
        pages.push((name, page));
        let Some(next) = next else {
            return Ok(Found::Pages(pages));
        };
        (answer, name) = (shards.scan(request(next.clone(), at)), next);
    }
}

/// A page with the transaction's own writes. Only as far as it reaches does its span count as read.
fn as_seen(
    view: &ReadView,
    (span, reverse, rows): &PageName,
    page: ScanPage,
) -> Result<Arc<ScanPage>> {
    let page = match &view.overlay {
        Some(own) => own.merge(page, span, *reverse, *rows, PAGE_BYTES)?,
        None => page,
    };
    if view.reads.is_some() {
        let part = rest_of(span.clone(), page.resume.clone(), !reverse);
        view.note_read(part.as_ref().unwrap_or(span));
    }
    Ok(Arc::new(page))
}
