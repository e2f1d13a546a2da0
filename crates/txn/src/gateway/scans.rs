//! Scans and visits: page by page, shard after shard, in either direction.
//!
//! A page ends at a shard's border. The border itself is where the next page begins, unless the page
//! has no row yet: then the next shard is asked at once.
//!
//! Hundreds of nearly empty shards would so cost a round trip each. After one such shard, a forward scan that has many ahead of it
//! asks [`SHARDS_AHEAD`] at once, each for its part of the page.

use super::asking::{Asked, Shared, Target};
use crate::history::{HistoryPage, HistoryRequest};
use crate::kv::{Changes, Key, Location, RowCursor, ScanPage, ScanRequest, Span, Visitor};
use crate::shard_server::{Answer, Failure, ShardServer};
use futures::future::join_all;
use sharding::ShardDescriptor;
use std::sync::Arc;
use types::{MaybeReady, Result, SqlState, Timestamp};

/// See the module. Their parts of a large page are short scans, which a store answers at once.
const SHARDS_AHEAD: usize = 64;

/// A page of a shard, and where the span goes on beyond the shard's border.
type Part = (ScanPage, Option<Key>);

impl Shared {
    pub(super) fn is_unwritten(self: &Arc<Self>, span: Span) -> MaybeReady<Result<bool>> {
        let target = Target::At(span.start.clone());
        let asking = Arc::clone(self).ask(target, None, move |server, asked| {
            server.is_unwritten(asked.shard.id, &span)
        });
        MaybeReady::pending(asking).map(|answer| match answer {
            // A node of an earlier release.
            Err(error) if error.state == SqlState::PROTOCOL_VIOLATION => Ok(false),
            answer => answer,
        })
    }

    pub(super) fn scan(self: &Arc<Self>, mut request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        while request.span.start < request.span.end {
            let router = self.router.load();
            let route = target(&request).route(&router);
            let Some(store) = self.near_reader(&route, request.at) else {
                break;
            };
            let is_holder = route.holder == Some(store);
            let (part, border) = cut(&request, route.shard);
            match self.ask_near(store, |server| server.scan(route.shard.id, part)) {
                MaybeReady::Ready(Some(Ok(page))) => {
                    if let Some(page) = finish(page, border, &mut request) {
                        return MaybeReady::ready(Ok(page));
                    }
                }
                MaybeReady::Ready(Some(Err(Failure::Failed(error)))) => {
                    return MaybeReady::ready(Err(error));
                }
                answer if !is_holder => {
                    let scan = Arc::clone(self).scan_nearby(request, answer, border);
                    return MaybeReady::pending(scan);
                }
                answer => {
                    let asked = Asked::new(self.store, &route);
                    let answer = answer.map(move |page| Ok((page?, border)));
                    let scan = Arc::clone(self).scan_slowly(request, Some((asked, answer)));
                    return MaybeReady::pending(scan);
                }
            }
        }
        if request.span.start >= request.span.end {
            return MaybeReady::ready(Ok(ScanPage::default()));
        }
        MaybeReady::pending(Arc::clone(self).scan_slowly(request, None))
    }

    /// Goes on from the answer of a replica without the lease.
    async fn scan_nearby(
        self: Arc<Self>,
        mut request: ScanRequest,
        answer: Answer<ScanPage>,
        border: Option<Key>,
    ) -> Result<ScanPage> {
        let Ok(page) = answer.await else {
            return self.scan_slowly(request, None).await;
        };
        match finish(page, border, &mut request) {
            Some(page) => Ok(page),
            None => self.scan(request).await,
        }
    }

    async fn scan_slowly(
        self: Arc<Self>,
        mut request: ScanRequest,
        mut begun: Option<(Asked, Answer<Part>)>,
    ) -> Result<ScanPage> {
        loop {
            self.check_replicas(&target(&request).route(&self.router.load()), request.at);
            let whole = clone(&request, request.span.clone());
            let ask = move |server: &dyn ShardServer, asked: &Asked| -> Answer<Part> {
                let (part, border) = cut(&whole, &asked.shard);
                let answer = server.scan(asked.shard.id, part);
                answer.map(move |page| Ok((page?, border)))
            };
            let asking = Arc::clone(&self).ask(target(&request), begun.take(), ask);
            let (mut page, mut border) = asking.await?;
            let ahead = self.ask_ahead(&request, &page, border.as_ref());
            if !ahead.is_empty() {
                let parts = join_all(ahead).await;
                // Whoever has not answered is searched for by the next page.
                let parts = parts.into_iter().map_while(|part| part.ok());
                (page, border) = append((page, border), parts, request.limit_bytes);
            }
            if let Some(page) = finish(page, border, &mut request) {
                return Ok(page);
            }
        }
    }

    /// Asks the shards from `border` on for the rest of a page, if that is worth it: see the module.
    fn ask_ahead(
        &self,
        request: &ScanRequest,
        page: &ScanPage,
        border: Option<&Key>,
    ) -> Vec<Answer<Part>> {
        let limit = request.limit.saturating_sub(page.rows.len()) / SHARDS_AHEAD;
        let limit_bytes = request.limit_bytes / SHARDS_AHEAD;
        let is_small =
            || page.resume.is_none() && page.rows.len() < limit && bytes_of(page) < limit_bytes;
        let Some(border) = border.filter(|_| !request.reverse && is_small()) else {
            return Vec::new();
        };
        let router = self.router.load();
        let routes = router.overlapping(border, Some(&request.span.end));
        let routes = Vec::from_iter(routes.take(SHARDS_AHEAD));
        // The last rows of a large shard say nothing about its neighbours.
        let was_whole = router.route_before(border).shard.start == request.span.start;
        if routes.len() < SHARDS_AHEAD || !was_whole {
            return Vec::new();
        }
        let mut rest = request.clone();
        (rest.span.start, rest.limit, rest.limit_bytes) = (border.clone(), limit, limit_bytes);
        let mut answers: Vec<Answer<Part>> = Vec::new();
        for route in routes {
            let Some(holder) = route.holder else {
                break;
            };
            let (part, border) = cut(&rest, route.shard);
            let answer = self.server(holder).scan(route.shard.id, part);
            answers.push(answer.map(move |page| Ok((page?, border))));
        }
        answers
    }

    pub(super) fn cursor(&self, key: &[u8], at: Timestamp) -> Option<Box<dyn RowCursor + '_>> {
        let router = self.router.load();
        let route = Some(router.route(key)).filter(|route| self.answers_here(route, at))?;
        self.local.cursor(route.shard.id, at)
    }

    /// Only of shards that are believed to be answered for here.
    pub(super) fn visit(
        &self,
        request: &ScanRequest,
        show: &mut Visitor<'_>,
    ) -> Option<Result<Option<Key>>> {
        if request.span.start >= request.span.end {
            return Some(Ok(None));
        }
        let router = self.router.load();
        let route = target(request).route(&router);
        if !self.answers_here(&route, request.at) {
            return None;
        }
        let (part, border) = cut(request, route.shard);
        match self.local.visit(route.shard.id, &part, show)? {
            Ok(resume) => Some(Ok(resume.or(border))),
            Err(Failure::Failed(error)) => Some(Err(error)),
            Err(Failure::Refused(_) | Failure::Unreachable(_)) => None,
        }
    }

    /// A page of the shard in which the first span begins.
    pub(super) async fn history(self: Arc<Self>, request: HistoryRequest) -> Result<HistoryPage> {
        let Some(first) = request.spans.first() else {
            return Ok(HistoryPage::default());
        };
        let target = Target::At(first.start.clone());
        let ask = move |server: &dyn ShardServer, asked: &Asked| -> Answer<HistoryPage> {
            let (part, goes_on) = match &asked.shard.end {
                Some(border) => request.below(border),
                None => (request.clone(), false),
            };
            let border = asked.shard.end.clone().filter(|_| goes_on);
            let beyond = border.map(|border| (border, request.upto));
            server.history(asked.shard.id, part).map(move |page| {
                let mut page = page?;
                page.resume = page.resume.or(beyond);
                Ok(page)
            })
        };
        self.ask(target, None, ask).await
    }

    pub(super) fn locate(self: &Arc<Self>, span: &Span, at: Timestamp) -> Location {
        let router = self.router.load();
        let route = router.route(&span.start);
        let is_near = self.answers_here(&route, at) || self.reads_nearby(&route, span, at);
        if !is_near {
            self.check_replicas(&route, at);
        }
        Location {
            end: within(span, route.shard).end,
            holder: route.holder.filter(|holder| *holder != self.store),
            is_near,
        }
    }

    /// Each shard's believed lease holder is asked once: another would not know.
    pub(super) fn is_unchanged(
        &self,
        span: &Span,
        after: Timestamp,
        upto: Timestamp,
    ) -> MaybeReady<bool> {
        let router = self.router.load();
        let asked = router
            .overlapping(&span.start, Some(&span.end))
            .map(|route| {
                let holder = self.server(route.holder.unwrap_or(self.store));
                holder.is_unchanged(route.shard.id, &within(span, route.shard), after, upto)
            });
        let answers = MaybeReady::pending(join_all(asked.collect::<Vec<_>>()));
        answers.map(|answers| answers.iter().all(|answer| matches!(answer, Ok(true))))
    }

    /// Known only if all shards of the span are held here for the whole time.
    pub(super) fn changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> Changes {
        let router = self.router.load();
        let mut shards = 0;
        let mut keys = Vec::new();
        for route in router.overlapping(&span.start, Some(&span.end)) {
            let part = within(span, route.shard);
            match self.local.changes(route.shard.id, &part, after, upto) {
                Changes::Keys(more) if keys.is_empty() => keys = more,
                Changes::Keys(more) => keys.extend(more),
                Changes::Unknown => return Changes::Unknown,
            }
            shards += 1;
        }
        if shards > 1 {
            keys.sort_by_key(|(at, _)| *at);
        }
        Changes::Keys(keys)
    }
}

/// Adds the pages of the next shards, as long as they follow without a gap and fit.
fn append(first: Part, next: impl Iterator<Item = Part>, limit_bytes: usize) -> Part {
    let (mut page, mut border) = first;
    let mut bytes = bytes_of(&page);
    for (more, end) in next {
        bytes += bytes_of(&more);
        if page.resume.is_some() || bytes > limit_bytes {
            break;
        }
        page.rows.extend(more.rows);
        (page.resume, border) = (more.resume, end);
    }
    (page, border)
}

fn bytes_of(page: &ScanPage) -> usize {
    page.rows.iter().map(|row| row.0.len() + row.1.len()).sum()
}

/// The shard in which the page begins.
fn target(request: &ScanRequest) -> Target {
    match request.reverse {
        false => Target::At(request.span.start.clone()),
        true => Target::Before(request.span.end.clone()),
    }
}

fn clone(request: &ScanRequest, span: Span) -> ScanRequest {
    ScanRequest {
        span,
        at: request.at,
        reverse: request.reverse,
        limit: request.limit,
        limit_bytes: request.limit_bytes,
    }
}

pub(super) fn within(span: &Span, shard: &ShardDescriptor) -> Span {
    let end = match &shard.end {
        Some(end) if *end < span.end => end,
        _ => &span.end,
    };
    Span {
        start: span.start.clone().max(shard.start.clone()),
        end: end.clone(),
    }
}

/// The part of the request that lies in the shard in which it begins, and the border at which the rest
/// goes on, if there is one.
fn cut(request: &ScanRequest, shard: &ShardDescriptor) -> (ScanRequest, Option<Key>) {
    let span = within(&request.span, shard);
    let border = match request.reverse {
        false => (span.end < request.span.end).then(|| span.end.clone()),
        true => (span.start > request.span.start).then(|| span.start.clone()),
    };
    (clone(request, span), border)
}

/// The page with the right `resume`. `None`: it has no rows, and the request is what is left.
fn finish(mut page: ScanPage, border: Option<Key>, request: &mut ScanRequest) -> Option<ScanPage> {
    match page.resume.take().or(border) {
        Some(border) if page.rows.is_empty() => {
            match request.reverse {
                false => request.span.start = border,
                true => request.span.end = border,
            }
            None
        }
        border => {
            page.resume = border;
            Some(page)
        }
    }
}
