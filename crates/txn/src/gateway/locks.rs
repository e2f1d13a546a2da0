//! Locks: asked of the lease holder, remembered here.

use super::asking::{Asked, Shared, Target};
use super::commit::{locks, locks_lost};
use super::opening::ended;
use super::touched::{LeaseMoved, Reach, Touch, stores};
use crate::kv::{Key, LockMode, TxnId, WaitPolicy};
use crate::shard_server::{Answer, Failure, Granted, LeaseId, Refusal, ShardServer};
use crate::unlocks::{SentUnlock, Unlocks};
use futures::FutureExt;
use sharding::ShardId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use types::{MaybeReady, Result, StoreId};

/// A refusal that takes longer than any round trip comes from a queue.
const QUEUED: Duration = Duration::from_secs(1);

/// A lock request, of one key or of fresh ones.
#[derive(Clone)]
enum Wanted {
    Key(Key, LockMode, WaitPolicy),
    Fresh(Arc<[Key]>),
}

impl Wanted {
    fn ask(
        &self,
        server: &dyn ShardServer,
        shard: ShardId,
        gateway: StoreId,
        txn: TxnId,
    ) -> Answer<Granted> {
        match self {
            Wanted::Key(key, mode, policy) => server.lock(shard, gateway, txn, key, *mode, *policy),
            Wanted::Fresh(keys) => server.lock_fresh(shard, gateway, txn, keys),
        }
    }
}

/// Releases the locks of a transaction when it is dropped.
struct Ending(Arc<Shared>, TxnId);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.unlock_all(self.1);
    }
}

impl Shared {
    pub(super) fn lock(
        self: &Arc<Self>,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        if mode == LockMode::KeyShare && self.join_pool(txn, key) {
            return MaybeReady::ready(Ok(true));
        }
        if mode > LockMode::KeyShare
            && types::key::is_table_lock(key)
            && self.pools.make_way(txn, key)
        {
            // As a holder it goes before those who wait for it.
            let (shared, key) = (Arc::clone(self), Key::copy_from_slice(key));
            return MaybeReady::pending(async move {
                shared.inherit(txn).await?;
                shared.lock_key(txn, &key, mode, policy).await
            });
        }
        self.lock_key(txn, key, mode, policy)
    }

    fn lock_key(
        self: &Arc<Self>,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        let ask = |server: &dyn ShardServer, shard| {
            server.lock(shard, self.store, txn, key, mode, policy)
        };
        let wanted = || Wanted::Key(Key::copy_from_slice(key), mode, policy);
        self.lock_at_holder(txn, key, Reach::of(key), ask, wanted)
    }

    pub(super) fn lock_fresh(
        self: &Arc<Self>,
        txn: TxnId,
        keys: &Arc<[Key]>,
    ) -> MaybeReady<Result<bool>> {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
            return MaybeReady::ready(Ok(true));
        };
        let router = self.router.load();
        if !router.route(first).shard.holds(last) {
            let shares = keys.chunk_by(|a, b| router.route(a).shard.holds(b));
            let asked = shares.map(|keys| self.lock_fresh(txn, &keys.into()));
            let answers = futures::future::try_join_all(asked);
            return MaybeReady::pending(async move { Ok(!answers.await?.contains(&false)) });
        }
        let ask = |server: &dyn ShardServer, shard| server.lock_fresh(shard, self.store, txn, keys);
        let wanted = || Wanted::Fresh(Arc::clone(keys));
        self.lock_at_holder(txn, first, Reach::of_fresh(first, last), ask, wanted)
    }

    fn lock_at_holder(
        self: &Arc<Self>,
        txn: TxnId,
        key: &[u8],
        reach: Reach,
        ask: impl FnOnce(&dyn ShardServer, ShardId) -> Answer<Granted>,
        wanted: impl FnOnce() -> Wanted,
    ) -> MaybeReady<Result<bool>> {
        let router = self.router.load();
        let route = router.route(key);
        let mut begun = None;
        if let Some(store) = route.holder {
            let mut touch = Touch {
                store,
                shard: route.shard.id,
                span_since: route.span_since,
                lease: None,
                reach,
            };
            let answer = if store == self.store {
                match ask(&*self.local, route.shard.id) {
                    MaybeReady::Ready(Some(Ok(granted))) => {
                        // Of fresh keys some may be locked all the same.
                        touch.lease = granted.granted.then_some(granted.lease);
                        if self.touched.note(txn, touch).is_ok() {
                            return MaybeReady::ready(Ok(granted.granted));
                        }
                        MaybeReady::ready(Ok(granted))
                    }
                    MaybeReady::Ready(Some(Err(Failure::Failed(error)))) => {
                        // It may have failed after it had locked.
                        self.note_asked(txn, touch);
                        return MaybeReady::ready(Err(error));
                    }
                    answer => {
                        self.note_asked(txn, touch);
                        answer
                    }
                }
            } else {
                // Before it is asked, so that a roll call never misses it.
                self.note_asked(txn, touch);
                ask(&*self.server(store), route.shard.id)
            };
            begun = Some((Asked::new(store, &route), answer));
        }
        let key = Key::copy_from_slice(key);
        let lock = Arc::clone(self).lock_slowly(txn, key, reach, wanted(), begun);
        MaybeReady::pending(lock)
    }

    async fn lock_slowly(
        self: Arc<Self>,
        txn: TxnId,
        key: Key,
        reach: Reach,
        wanted: Wanted,
        begun: Option<(Asked, Answer<Granted>)>,
    ) -> Result<bool> {
        let mut begun = begun.map(|(asked, answer)| (asked.clone(), self.answered(asked, answer)));
        let mut ask = {
            let shared = Arc::clone(&self);
            move |server: &dyn ShardServer, asked: &Asked| {
                shared.note_asked(txn, touch_of(asked));
                let shard = asked.shard.id;
                if let Wanted::Fresh(keys) = &wanted
                    && !keys.iter().all(|key| asked.shard.holds(key))
                {
                    // The shard was split: one by one, then.
                    let refused = Granted {
                        granted: false,
                        lease: LeaseId::default(),
                    };
                    return MaybeReady::ready(Ok(Some((asked.clone(), refused))));
                }
                let answer = wanted.ask(server, shard, shared.store, txn);
                shared.answered(asked.clone(), answer)
            }
        };
        // A part of the wait for the lock, and bounded as that is: each turn has spent `QUEUED` in a queue.
        let (asked, granted) = loop {
            let asking = Arc::clone(&self).ask(Target::At(key.clone()), begun.take(), &mut ask);
            if let Some(answered) = asking.await? {
                break answered;
            }
        };
        if !granted.granted {
            return Ok(false);
        }
        let touch = Touch {
            lease: Some(granted.lease),
            reach,
            ..touch_of(&asked)
        };
        self.note_granted(txn, touch).await.map(|()| true)
    }

    /// 40001 if the transaction has other locks in that shard under another lease.
    pub(super) async fn note_granted(&self, txn: TxnId, touch: Touch) -> Result<()> {
        let mut noted = self.touched.note_if_live(txn, touch);
        // Those may have been carried, and the grant have overtaken the answer to their claim.
        if noted == Some(Err(LeaseMoved))
            && self.is_finalized()
            && self.claim(touch.store, touch.shard).await.is_ok()
        {
            noted = self.touched.note_if_live(txn, touch);
        }
        match noted {
            Some(Ok(())) => Ok(()),
            Some(Err(LeaseMoved)) => Err(locks_lost("The lease of a shard has moved in between.")),
            None => {
                self.server(touch.store).unlock_all(txn);
                Err(ended())
            }
        }
    }

    /// `None`: it has long waited in a queue whose lease has moved then. The search for the next holder begins anew, with all of its patience.
    fn answered(&self, asked: Asked, answer: Answer<Granted>) -> Answer<Option<(Asked, Granted)>> {
        let clock = Arc::clone(&self.env.clock);
        let queued_from = clock.monotonic_nanos() + QUEUED.as_nanos() as u64;
        answer.map(move |granted| match granted {
            Err(Failure::Refused(Refusal::NotLeaseHolder { .. }))
                if clock.monotonic_nanos() >= queued_from =>
            {
                Ok(None)
            }
            granted => Ok(Some((asked, granted?))),
        })
    }

    /// Whatever becomes of the request, the store must hear of the transaction's end.
    pub(super) fn note_asked(&self, txn: TxnId, touch: Touch) {
        if touch.store != self.store {
            self.debts.owe(touch.store);
        }
        // Without a lease there is nothing to contradict.
        let _ = self.touched.note(txn, touch);
    }

    /// Some locks of the transaction, which goes on.
    pub(super) fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.pools.unlock(txn, keys);
        let router = self.router.load();
        let mut by_shard: BTreeMap<ShardId, Vec<Key>> = BTreeMap::new();
        for key in keys {
            let shard = router.route(key).shard.id;
            by_shard.entry(shard).or_default().push(key.clone());
        }
        let (touches, unlocks) = self.touched.for_unlock(txn);
        for (shard, keys) in by_shard {
            let had = |touch: &&Touch| {
                // The shard may have been split off since the lock was granted.
                touch.shard == shard
                    || router
                        .shard(shard)
                        .is_some_and(|r| r.was_part_of(touch.shard))
            };
            for touch in touches.iter().filter(had) {
                if touch.store == self.store {
                    self.local.unlock(shard, txn, &keys);
                } else {
                    let sent = self.server(touch.store).unlock(shard, txn, &keys);
                    self.note_unlock(unlocks.as_deref(), sent);
                }
            }
        }
    }

    /// Each store at which it has locks passes over the keys of the others.
    pub(super) fn weaken(&self, txn: TxnId, keys: &[Key], mode: LockMode) {
        let (touches, unlocks) = self.touched.for_unlock(txn);
        for store in stores(&touches) {
            if self.is_finalized() || store == self.store {
                let sent = self.server(store).weaken(txn, keys, mode);
                self.note_unlock(unlocks.as_deref(), sent);
            }
        }
    }

    pub(super) fn unlock_all(&self, txn: TxnId) {
        self.release(txn, None);
    }

    /// Those that a pool holds keep nothing out but definitions, and are not asked for.
    pub(super) fn confirm_and_unlock(self: &Arc<Self>, txn: TxnId) -> MaybeReady<Result<()>> {
        let held = locks(&self.router.load(), &self.touched.of(txn));
        let ending = Ending(Arc::clone(self), txn);
        let mut confirmed = Box::pin(async move {
            let ending = ending;
            ending.0.confirm_locks(txn, &held).await.map(drop)
        });
        match (&mut confirmed).now_or_never() {
            Some(confirmed) => MaybeReady::ready(confirmed),
            None => MaybeReady::Pending(confirmed),
        }
    }

    /// The transaction has ended. `owner`: the store that releases by itself what it had when the commit came.
    pub(super) fn release(&self, txn: TxnId, owner: Option<StoreId>) {
        let is_heir = self.pools.leave(txn);
        let (touches, unlocks) = self.touched.take(txn);
        for store in stores(&touches) {
            if Some(store) == owner && !is_heir {
                continue;
            }
            if store == self.store {
                self.local.unlock_all(txn);
            } else {
                let sent = self.server(store).unlock_all(txn);
                self.note_unlock(unlocks.as_deref(), sent);
            }
        }
    }

    fn note_unlock(&self, unlocks: Option<&Unlocks>, sent: Option<SentUnlock>) {
        if let (Some(unlocks), Some(sent), true) = (unlocks, sent, self.is_finalized()) {
            unlocks.note(sent);
        }
    }
}

/// Where nothing is granted yet.
pub(super) fn touch_of(asked: &Asked) -> Touch {
    Touch {
        store: asked.store,
        shard: asked.shard.id,
        span_since: asked.span_since,
        lease: None,
        reach: Reach::default(),
    }
}
