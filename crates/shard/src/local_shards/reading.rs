//! Reads of keys and spans, once no commit in flight can change what they find.

use super::{LocalShards, answers, holder_is_unknown};
use crate::prepared::Until;
use crate::replica::Replica;
use sharding::ShardId;
use std::sync::Arc;
use storage::{Engine, mvcc};
use txn::kv::{Key, ScanPage, ScanRequest, Value, Visitor};
use txn::shard_server::{Answer, Failure, ShardServer};
use types::{MaybeReady, StoreId, Timestamp};

/// Pages of so many rows are read for large queries and their column cache. Were their rows load, the shard would be split or moved
/// for it, and then be read again (decision 76).
const BATCH_PAGE_ROWS: usize = 8192;

impl LocalShards {
    pub(super) fn read_version(
        &self,
        shard: ShardId,
        key: &[u8],
        at: Timestamp,
    ) -> Answer<Option<(Value, Timestamp)>> {
        let replica = ready!(self.replica(shard));
        if at == Timestamp::MAX {
            if let Some(outcome) = replica.await_outcome(key, None, at, Until::Readable) {
                let (shards, key) = (self.clone(), Key::copy_from_slice(key));
                return MaybeReady::pending(async move {
                    outcome.await.map_err(|_| holder_is_unknown())?;
                    shards.get(shard, &key, at).await
                });
            }
            let newest = read_key(&replica, &*self.engine, self.gateway, key, at);
            let newest = self.replicas.checked(&replica, newest);
            ready!(self.holds_now(&replica));
            ready!(self.check_key(&replica, key));
            return MaybeReady::ready(newest);
        }
        if !answers(&replica, at) {
            let get = |engine: &dyn Engine| read_key(&replica, engine, self.gateway, key, at);
            return MaybeReady::ready(self.read_standing(&replica, (key, None), at, get));
        }
        // First up to where nothing new comes, then what is open below it.
        if at <= replica.settled_at()
            && replica
                .await_outcome(key, None, at, Until::Readable)
                .is_none()
        {
            ready!(self.readable(at).map_err(Failure::from));
            let read = read_key(&replica, &*self.engine, self.gateway, key, at);
            ready!(self.not_cleared(key, at));
            let held = answers(&replica, at) && replica.holds_key(key);
            ready!(self.if_held(&replica, held, ()));
            return MaybeReady::ready(self.replicas.checked(&replica, read));
        }
        let key = Key::copy_from_slice(key);
        let (asked, gateway) = (key.clone(), self.gateway);
        let holds = move |replica: &Replica| replica.holds_key(&asked);
        self.read_at(
            replica,
            at,
            (key.clone(), None),
            Until::Readable,
            holds,
            move |replica, engine| read_key(replica, engine, gateway, &key, at),
        )
    }

    pub(super) fn read_newest_timestamp(
        &self,
        shard: ShardId,
        key: &[u8],
    ) -> Answer<Option<Timestamp>> {
        let replica = ready!(self.replica(shard));
        if self.is_late(&replica) {
            // Nobody else would know better. A piece of a large commit asks this, too, and is not refused for a moment.
            let (shards, key) = (self.clone(), Key::copy_from_slice(key));
            return MaybeReady::pending(async move {
                shards.clone().until_lease_goes_on(replica).await;
                shards.newest_version(shard, &key).await
            });
        }
        if let Some(outcome) = replica.await_outcome(key, None, Timestamp::MAX, Until::Readable) {
            let (shards, key) = (self.clone(), Key::copy_from_slice(key));
            return MaybeReady::pending(async move {
                outcome.await.map_err(|_| holder_is_unknown())?;
                shards.newest_version(shard, &key).await
            });
        }
        replica.load.read(self.gateway, key, 0);
        let prepared = replica
            .unapplied_version(key, Timestamp::MAX)
            .map(|it| it.2);
        let newest = mvcc::newest_version(&*self.engine, key).map(|stored| stored.max(prepared));
        let newest = self.replicas.checked(&replica, newest);
        ready!(self.holds_now(&replica));
        ready!(self.check_key(&replica, key));
        MaybeReady::ready(newest)
    }

    pub(super) fn read_page(&self, shard: ShardId, mut request: ScanRequest) -> Answer<ScanPage> {
        if request.span.start >= request.span.end {
            return MaybeReady::ready(Ok(ScanPage::default()));
        }
        let replica = ready!(self.replica(shard));
        let span = request.span.clone();
        if !answers(&replica, request.at) {
            let keys = (&span.start[..], Some(&span.end[..]));
            let scan = |engine: &dyn Engine| replica.scan(engine, self.gateway, &request);
            let page = self.read_standing(&replica, keys, request.at, scan);
            return MaybeReady::ready(page.map(|page| ScanPage {
                rows: page.rows,
                resume: page.resume,
            }));
        }
        let holds = move |replica: &Replica| replica.holds_span(&span.start, &span.end);
        if !holds(&replica) {
            return MaybeReady::ready(Err(self.mismatch(&replica)));
        }
        let border = replica.page_border(&request.span, request.reverse);
        match &border {
            Some(border) if request.reverse => request.span.start = border.clone(),
            Some(border) => request.span.end = border.clone(),
            None => {}
        }
        let gateway = self.gateway;
        let keys = (request.span.start.clone(), Some(request.span.end.clone()));
        self.read_at(
            replica,
            request.at,
            keys,
            Until::Readable,
            holds,
            move |replica, engine| {
                let page = replica.scan(engine, gateway, &request)?;
                Ok(ScanPage {
                    rows: page.rows,
                    resume: page.resume.or(border),
                })
            },
        )
    }

    pub(super) fn show_rows(
        &self,
        shard: ShardId,
        request: &ScanRequest,
        show: &mut Visitor<'_>,
    ) -> Option<std::result::Result<Option<Key>, Failure>> {
        let span = &request.span;
        if span.start >= span.end {
            return Some(Ok(None));
        }
        let replica = match self.holder(shard, request.at) {
            Ok(replica) => replica,
            Err(failure) => return Some(Err(failure)),
        };
        if let Err(error) = self.may_serve(request.at) {
            return Some(Err(error.into()));
        }
        // What must be waited for is not shown.
        let undecided =
            || replica.await_outcome(&span.start, Some(&span.end), request.at, Until::Readable);
        let in_flight = replica.raise(&span.start, Some(&span.end), request.at);
        if in_flight.is_some() || undecided().is_some() {
            return None;
        }
        let snapshot = replica.snapshot(&*self.engine, &span.start, &span.end, request.at);
        if let Err(failure) = self.not_cleared(&span.start, request.at) {
            return Some(Err(failure));
        }
        // After the snapshot was taken: what another shard commits there is not in it.
        if !answers(&replica, request.at) || !replica.holds_span(&span.start, &span.end) {
            return Some(Err(self.mismatch(&replica)));
        }
        let mut failed = None;
        let (mut rows, mut bytes) = (0, 0);
        let resume = mvcc::visit(
            &*snapshot,
            &span.start,
            &span.end,
            request.at,
            request.reverse,
            request.limit,
            request.limit_bytes,
            &mut |key, value| {
                (rows, bytes) = (rows + 1, bytes + value.len());
                failed = show(key, value).err();
                failed.is_none()
            },
        );
        let reach: (&[u8], &[u8]) = match &resume {
            Ok(Some(resume)) if request.reverse => (resume, &span.end),
            Ok(Some(resume)) => (&span.start, resume),
            _ => (&span.start, &span.end),
        };
        if request.limit >= BATCH_PAGE_ROWS {
            (rows, bytes) = (0, 0);
        }
        replica.load.scanned(self.gateway, reach, rows, bytes);
        Some(match failed {
            Some(error) => Err(error.into()),
            None => self.replicas.checked(&replica, resume),
        })
    }

    /// Reads as of `at` once no commit in flight can change what is read: a key, or the keys from one to below another.
    /// `holds` is asked after that whether all of it
    /// was the shard's: a part may have been split off meanwhile, and somebody else commits there.
    pub(super) fn read_at<T: Send + 'static>(
        &self,
        replica: Arc<Replica>,
        at: Timestamp,
        (start, end): (Key, Option<Key>),
        until: Until,
        holds: impl FnOnce(&Replica) -> bool + Send + 'static,
        read: impl FnOnce(&Replica, &dyn Engine) -> storage::Result<T> + Send + 'static,
    ) -> Answer<T> {
        if let Err(error) = self.may_serve(at) {
            return MaybeReady::ready(Err(error.into()));
        }
        let first = start.clone();
        let settled = replica.raise(&start, end.as_deref(), at);
        let undecided =
            move |replica: &Replica| replica.await_outcome(&start, end.as_deref(), at, until);
        let waits = match settled {
            Some(settled) => Some(settled),
            None => undecided(&replica),
        };
        match waits {
            None => {
                let found = ready!(
                    self.replicas
                        .checked(&replica, read(&replica, &*self.engine))
                );
                ready!(self.not_cleared(&first, at));
                let held = answers(&replica, at) && holds(&replica);
                MaybeReady::ready(self.if_held(&replica, held, found))
            }
            Some(settled) => {
                let shards = self.clone();
                MaybeReady::pending(async move {
                    // Cancelled: the lease went before it was settled.
                    settled.await.map_err(|_| holder_is_unknown())?;
                    while let Some(outcome) = undecided(&replica) {
                        outcome.await.map_err(|_| holder_is_unknown())?;
                    }
                    let read = read(&replica, &*shards.engine);
                    let found = shards.replicas.checked(&replica, read)?;
                    shards.not_cleared(&first, at)?;
                    shards.if_held(&replica, holds(&replica), found)
                })
            }
        }
    }
}

/// Reads a key, and counts that as the replica's load.
fn read_key(
    replica: &Replica,
    engine: &dyn Engine,
    gateway: StoreId,
    key: &[u8],
    at: Timestamp,
) -> storage::Result<Option<(Value, Timestamp)>> {
    let found = match replica.unapplied_version(key, at) {
        // A shard that was split off may have applied the outcome and later commits, and have been merged again.
        Some((_, value, written)) if mvcc::newest_version(engine, key)? < Some(written) => {
            value.map(|value| (value, written))
        }
        _ => read_stored(replica, engine, key, at)?,
    };
    let bytes = found.as_ref().map_or(0, |(value, _)| value.len());
    replica.load.read(gateway, key, bytes);
    Ok(found)
}

fn read_stored(
    replica: &Replica,
    engine: &dyn Engine,
    key: &[u8],
    at: Timestamp,
) -> storage::Result<Option<(Value, Timestamp)>> {
    let found = mvcc::get(engine, key, at)?;
    let durable = replica.durable_up_to();
    if at > durable && found.as_ref().is_none_or(|(_, written)| *written > durable) {
        return mvcc::get(engine, key, durable);
    }
    Ok(found)
}
