//! Reads at a replica without the lease, and the calls to other stores that allow them: see [`crate::standing`].

use super::LocalShards;
use crate::replica::{Replica, Request, Shared};
use crate::standing::{ANNOUNCEMENT_MILLIS, Receipts};
use futures::channel::oneshot;
use futures::future::{Either, join_all, select};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::Engine;
use txn::gateway::{Connect, NEAREST_LAG};
use txn::near::{Announcement, NearRequest};
use txn::shard_server::{Answer, Failure};
use types::env::{BoxFuture, Env};
use types::{MaybeReady, StoreId, Timestamp};

/// From one question of a replica to its lease holder to the next. A standing lease outlasts two of them and their way.
const FOLLOW_PAUSE: Duration = Duration::from_millis(150);
/// The same while reads go to the lease holder because of commits that are not closed here.
const EAGER_PAUSE: Duration = Duration::from_millis(20);
/// How long another region may take to answer: twice the way around the world.
const FAR_PATIENCE: Duration = Duration::from_millis(600);

/// How a store reaches the others.
pub struct Peers {
    pub connect: Connect,
    pub env: Env,
}

impl LocalShards {
    /// See [`txn::shard_server::ShardServer::near_timestamp`].
    pub(super) fn answer_nearby(
        &self,
        replica: Arc<Replica>,
        request: NearRequest,
    ) -> Answer<Timestamp> {
        if replica.leader() == Some(self.store) {
            return MaybeReady::ready(Err(replica.not_holder()));
        }
        let reads = match request {
            NearRequest::Closed { at_least } => return self.await_closed(replica, at_least),
            NearRequest::Newest(reads) => reads,
        };
        if replica.note_read(reads.iter().map(|read| &read.table)) {
            self.start_following(&replica);
        }
        let now = self.time.peek_for_lease();
        let newest = reads.iter().try_fold(Timestamp::ZERO, |newest, read| {
            let (start, end) = (&read.span.start, Some(&read.span.end[..]));
            Some(newest.max(replica.stands_for(start, end, now)?))
        });
        if newest.is_some() {
            let shared = &self.replicas.shared;
            shared.metrics.standing_lease_snapshots.increment(1);
            shared.standing_snapshots.fetch_add(1, Ordering::Relaxed);
        }
        MaybeReady::ready(newest.ok_or_else(|| replica.not_holder()))
    }

    /// A replica that stays behind answers what it has.
    fn await_closed(&self, replica: Arc<Replica>, at_least: Timestamp) -> Answer<Timestamp> {
        if replica.note_read(std::iter::empty()) {
            self.start_following(&replica);
        }
        let enough = move |replica: &Replica| replica.warm_closed_at().filter(|at| *at >= at_least);
        if let Some(closed) = enough(&replica) {
            return MaybeReady::ready(Ok(closed));
        }
        let mut timeout = self.clock.sleep(FAR_PATIENCE);
        MaybeReady::pending(async move {
            loop {
                let rose = pin!(replica.closed_rose.notified());
                if let Some(closed) = enough(&replica) {
                    return Ok(closed);
                }
                replica.hurry.notify_one();
                if let Either::Right(_) = select(rose, &mut timeout).await {
                    return Ok(replica.closed_at());
                }
            }
        })
    }

    /// See [`txn::shard_server::ShardServer::catch_up`].
    pub(super) fn start_catching_up(&self, replica: Arc<Replica>, at: Timestamp) -> Answer<()> {
        let Some(holder) = replica.holder_to_catch_up_with() else {
            return MaybeReady::ready(Err(replica.not_holder()));
        };
        let (holder, clock) = ((self.peers.connect)(holder), Arc::clone(&self.clock));
        let (done, ended) = oneshot::channel();
        let task = async move {
            replica.catch_up(at, &*holder, &*clock).await;
            let _ = done.send(());
        };
        self.peers.env.spawn.spawn("catch-up", Box::pin(task));
        MaybeReady::pending(async { ended.await.map_err(|_| super::holder_is_unknown()) })
    }

    /// Reads a key, or the keys from one to below another, as of a timestamp that is not closed here.
    pub(super) fn read_standing<T>(
        &self,
        replica: &Arc<Replica>,
        (start, end): (&[u8], Option<&[u8]>),
        at: Timestamp,
        read: impl FnOnce(&dyn Engine) -> storage::Result<T>,
    ) -> Result<T, Failure> {
        if self.may_serve(at).is_err() || replica.stands_for(start, end, at).is_none() {
            let past = self.time.peek();
            let is_past = at <= past.minus_millis(NEAREST_LAG.as_millis() as u64);
            // Within one region a gateway asks here only because it has missed a move of the lease, and will not ask again.
            let is_meant = self.replicas.shared.is_spread.load(Ordering::Relaxed);
            if is_past && is_meant && replica.note_read(std::iter::empty()) {
                self.start_following(replica);
            }
            return Err(replica.not_holder());
        }
        let found = self.replicas.checked(replica, read(&*self.engine))?;
        self.not_cleared(start, at)?;
        // A copy that goes takes its rows along.
        match replica.stands_for(start, end, at) {
            Some(_) => Ok(found),
            None => Err(replica.not_holder()),
        }
    }

    fn start_following(&self, replica: &Arc<Replica>) {
        let task = follow(Arc::clone(replica), self.store, Arc::clone(&self.peers));
        self.peers.env.spawn.spawn("follow", Box::pin(task));
    }

    /// Announces a commit to these holders of standing leases. The future ends when each has acknowledged that, which is noted in
    /// the request, or holds no lease any more.
    pub(super) fn announce_to(&self, holders: &[StoreId], request: &mut Request) -> BoxFuture<()> {
        let announcement = Announcement {
            name: self.peers.env.rng.next_u64(),
            not_after: self.time.now().plus_millis(ANNOUNCEMENT_MILLIS),
            spans: request.written_spans(),
        };
        let shared = &self.replicas.shared;
        shared.metrics.announcements.increment(1);
        let told = holders.iter().map(|holder| {
            let answer = (self.peers.connect)(*holder).announce(announcement.clone());
            acknowledged(answer, *holder, Arc::clone(shared), Arc::clone(&self.peers))
        });
        let told = join_all(told.collect::<Vec<_>>());
        let receipts = Arc::new(parking_lot::Mutex::new(Receipts {
            name: announcement.name,
            not_after: announcement.not_after,
            stores: Default::default(),
        }));
        request.receipts = Some(Arc::clone(&receipts));
        Box::pin(async move {
            let stores = told.await.into_iter().flatten().collect();
            receipts.lock().stores = stores;
        })
    }

    /// Lets the holders read the keys again as soon as `at` is closed.
    pub(super) fn tell_sequenced(&self, receipts: &Receipts, at: Timestamp) {
        for store in &receipts.stores {
            (self.peers.connect)(*store).sequenced(receipts.name, at);
        }
    }
}

/// `None`: it has not, and its standing leases are over by now.
async fn acknowledged(
    answer: Answer<()>,
    holder: StoreId,
    shared: Arc<Shared>,
    peers: Arc<Peers>,
) -> Option<StoreId> {
    let clock = &peers.env.clock;
    if let Either::Left((Ok(()), _)) = select(answer, clock.sleep(FAR_PATIENCE)).await {
        return Some(holder);
    }
    let over = shared.grants.lock().withdraw(holder);
    // One more: at that very moment it is not over.
    let left = over.millis().saturating_sub(shared.time.peek().millis()) + 1;
    clock.sleep(Duration::from_millis(left)).await;
    None
}

/// Asks the lease holder again and again, until the replica is not read any more.
async fn follow(replica: Arc<Replica>, store: StoreId, peers: Arc<Peers>) {
    let clock = &peers.env.clock;
    while let Some((holder, request)) = replica.next_question() {
        let (soon, later) = (clock.sleep(EAGER_PAUSE), clock.sleep(FOLLOW_PAUSE));
        let mut closing = None;
        if let Some(holder) = holder {
            let answer = (peers.connect)(holder).follow(replica.shard, store, request);
            if let Either::Left((answer, _)) = select(answer, clock.sleep(FAR_PATIENCE)).await {
                closing = answer.ok();
            }
        }
        replica.answered(closing);
        soon.await;
        if !replica.awaits_commits() {
            select(later, pin!(replica.hurry.notified())).await;
        }
    }
}
