//! The answering end: requests of other nodes' gateways, carried out on this node's store.
//!
//! # Gateways that go away
//! A request for locks may wait for long. It ends early when its gateway says that nobody waits for it any more
//! ([`Notice::Leave`]), or when the connection to the gateway breaks ([`Service::connected`]).
//!
//! A release that is lost on the way would leave a lock behind for ever. So the service remembers which
//! transactions of which gateway hold locks here, and each gateway calls the roll of its live ones now and
//! then ([`Request::RollCall`], one at a time). A transaction that was here at one roll call already, and
//! is not named in the next, has ended: its gateway had noted it before it asked for its first lock, that was
//! before the first roll call was answered, and the second list was written after that. A roll call that its gateway has
//! given up may come late, so the clocks must show that order, or it is refused. So may a request for locks, when no more roll calls
//! will come. It is refused if it was sent before the last one began, and that did not name its transaction.
//! What is remembered, and for how long: `holders`.
//!
//! A gateway that stays out of reach for [`EXPEL_AFTER`] may be dead: the locks of its transactions are released
//! ([`Service::expel`]). If it is not, and comes back, those have lost what they stand on: whatever needs their locks is
//! refused.

use super::ANSWER_BYTES;
use super::holders::Holders;
use super::long_scans;
use super::opening;
use super::wire::{
    Notice, Outcome, Request, Response, Stamp, decode_notice, decode_request, encode_answer,
};
use crate::kv::{CommitRequest, Key, ScanRequest, TxnId};
use crate::node_clock::NodeClock;
use crate::shard_server::{Answer, Failure, LeaseId, ShardServer};
use bytes::Bytes;
use futures::future::{AbortHandle, Abortable};
use parking_lot::{Mutex, RwLock};
use rustc_hash::{FxHashMap, FxHashSet};
use sharding::ShardId;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use types::env::{BoxFuture, Clock, Spawn};
use types::{Error, MaybeReady, SqlState, StoreId, Timestamp};

/// Rows of a page that is sent: what they cost beside keys and values (18 bytes each) stays below a
/// quarter of [`ANSWER_BYTES`].
const PAGE_ROWS: usize = 100_000;
/// Bytes of keys and values of a page that is sent.
const PAGE_BYTES: usize = ANSWER_BYTES - ANSWER_BYTES / 4;

/// How long a gateway may be out of reach before its sessions' locks are released: as long as a node may be silent
/// before others take its leases over.
pub const EXPEL_AFTER: Duration = Duration::from_secs(1);

/// See the module. One per node.
pub struct Service {
    shards: Arc<dyn ShardServer>,
    /// The same as each gateway asks them: see [`ShardServer::for_gateway`].
    shards_by_gateway: RwLock<BTreeMap<StoreId, Arc<dyn ShardServer>>>,
    node: Arc<NodeClock>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    gateways: Mutex<BTreeMap<StoreId, Gateway>>,
    /// This node's, for reminders.
    own_gateway: OnceLock<Weak<crate::gateway::Gateway>>,
}

/// What another node's sessions have here.
#[derive(Default)]
struct Gateway {
    /// Lock requests that wait, by their names.
    waiting: FxHashMap<u64, AbortHandle>,
    holders: Holders,
    /// When its last roll call was carried out: after all requests of the holders that were here then.
    called_at: Timestamp,
    /// When that one began, by the gateway's clock, and whom it named.
    roll_begun: Timestamp,
    roll: FxHashSet<TxnId>,
    connected: bool,
    /// How often the connection has broken.
    breaks: u64,
}

impl Service {
    /// `clock`: the one that `shards` takes deadlines in.
    pub fn new(
        shards: Arc<dyn ShardServer>,
        node: Arc<NodeClock>,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
    ) -> Arc<Self> {
        Arc::new(Service {
            shards,
            shards_by_gateway: RwLock::default(),
            node,
            clock,
            spawn,
            gateways: Mutex::default(),
            own_gateway: OnceLock::new(),
        })
    }

    /// Who takes the reminders of other stores. Set once.
    pub fn pass_reminders_to(&self, gateway: &Arc<crate::gateway::Gateway>) {
        // A second one is refused, as said.
        let _ = self.own_gateway.set(Arc::downgrade(gateway));
    }

    /// As [`Service::connected`] was told last.
    pub fn is_connected(&self, peer: StoreId) -> bool {
        (self.gateways.lock().get(&peer)).is_some_and(|it| it.connected)
    }

    /// The other node whose transaction this is, if it may have locks here.
    pub fn gateway_of(&self, txn: TxnId) -> Option<StoreId> {
        let gateways = self.gateways.lock();
        let own = gateways
            .iter()
            .find(|(_, it)| it.holders.may_hold_locks(txn));
        own.map(|(store, _)| *store)
    }

    /// Answers a call of [`types::service::Part::Kv`], for [`types::env::Peer::call`]. Who may wait has
    /// its place when this returns, so that it can be left.
    pub fn call(self: &Arc<Self>, from: Option<StoreId>, frame: Bytes) -> BoxFuture<Bytes> {
        let (Some(from), Some((now, request))) = (from, decode_request(frame)) else {
            return Box::pin(std::future::ready(self.answer(&Err(malformed()))));
        };
        if !self.node.observe_call(now) {
            return Box::pin(std::future::ready(self.answer(&Err(clock_ahead()))));
        }
        let service = Arc::clone(self);
        let may_wait = matches!(
            request,
            Request::Lock { .. } | Request::Open { .. } | Request::LockRows { .. }
        );
        if may_wait {
            let outcome = service.carry_out(from, now, request);
            return Box::pin(async move { service.answer(&outcome.await) });
        }
        Box::pin(async move {
            let outcome = service.carry_out(from, now, request).await;
            if long_scans::is_long_to_encode(&outcome) {
                let spawn = Arc::clone(&service.spawn);
                return types::env::computed(&*spawn, move || service.answer(&outcome)).await;
            }
            service.answer(&outcome)
        })
    }

    /// Takes in a message of [`types::service::Part::Kv`], for [`types::env::Peer::message`]. What it does not understand, it
    /// passes over.
    pub fn message(&self, from: StoreId, frame: Bytes) {
        match decode_notice(frame) {
            Some(Notice::Unlock {
                call,
                shard,
                txn,
                mut keys,
            }) => self.holders(from, |holders| {
                // In one step: no request for one of the keys may come between the two.
                holders.releasable(txn, call, &mut keys);
                self.shards.unlock(shard, txn, &keys);
            }),
            Some(Notice::Weaken {
                call,
                txn,
                mut keys,
                mode,
            }) => self.holders(from, |holders| {
                holders.releasable(txn, call, &mut keys);
                self.shards.weaken(txn, &keys, mode);
            }),
            Some(Notice::UnlockAll { call, txn, now }) => {
                self.node.observe_call(now);
                self.end(from, txn, call);
            }
            Some(Notice::Forget { shard, txn }) => self.shards.forget(shard, txn),
            Some(Notice::Sequenced { name, at }) => self.shards.sequenced(name, at),
            Some(Notice::Remind { shard }) => {
                if let Some(own) = self.own_gateway.get().and_then(Weak::upgrade) {
                    own.claim(from, shard);
                }
            }
            Some(Notice::Leave { call }) => self.leave(from, call),
            None => tracing::warn!(store = %from, "a store sent a message that is none"),
        }
    }

    /// For [`types::env::Peer::connected`]: the requests of a gateway that is out of reach wait for
    /// nobody. Its locks stay for a while: its sessions may be well, and come back. Returns how often the connection
    /// has broken, for [`Service::expel`].
    pub fn connected(&self, peer: StoreId, connected: bool) -> u64 {
        let mut gateways = self.gateways.lock();
        let gateway = gateways.entry(peer).or_default();
        gateway.connected = connected;
        if connected {
            return gateway.breaks;
        }
        gateway.breaks += 1;
        let breaks = gateway.breaks;
        let waiting = std::mem::take(&mut gateway.waiting);
        drop(gateways);
        for handle in waiting.values() {
            handle.abort();
        }
        breaks
    }

    /// Releases what the sessions of a gateway have here that has not come back since its connection broke the
    /// `breaks`th time.
    pub fn expel(&self, peer: StoreId, breaks: u64) {
        let ended = {
            let mut gateways = self.gateways.lock();
            let gateway = gateways.get_mut(&peer);
            let Some(gateway) = gateway.filter(|it| !it.connected && it.breaks == breaks) else {
                return;
            };
            gateway.holders.expel()
        };
        for txn in ended {
            self.shards.unlock_all(txn);
        }
    }

    #[cfg(test)]
    pub(crate) fn node(&self) -> &NodeClock {
        &self.node
    }

    fn answer(&self, outcome: &Outcome) -> Bytes {
        // The clock first: nothing that it gave before was taken back since.
        let stamp = Stamp {
            now: self.node.now(),
            catalog_changed: self.node.catalog_changed(),
        };
        encode_answer(stamp, outcome)
    }

    fn shards_for(&self, gateway: StoreId) -> Arc<dyn ShardServer> {
        if let Some(shards) = self.shards_by_gateway.read().get(&gateway) {
            return Arc::clone(shards);
        }
        let shards = self.shards.for_gateway(gateway);
        let shards = shards.unwrap_or_else(|| Arc::clone(&self.shards));
        (self.shards_by_gateway.write()).insert(gateway, Arc::clone(&shards));
        shards
    }

    fn carry_out(
        self: &Arc<Self>,
        from: StoreId,
        sent: Timestamp,
        request: Request,
    ) -> MaybeReady<Outcome> {
        let shards = self.shards_for(from);
        match request {
            Request::ReadTimestamp { shards: of } => {
                shards.asked_by(from, &of);
                respond(shards.read_timestamp(&of), Response::Timestamp)
            }
            Request::NearTimestamp { shard, request } => {
                respond(shards.near_timestamp(shard, request), Response::Timestamp)
            }
            Request::Follow { shard, request } => {
                respond(shards.follow(shard, from, request), Response::Closing)
            }
            Request::Announce(commit) => respond(shards.announce(commit), |()| Response::Done),
            Request::Get { shard, key, at } => {
                respond(shards.get(shard, &key, at), Response::Version)
            }
            Request::NewestVersion { shard, key } => {
                respond(shards.newest_version(shard, &key), Response::Newest)
            }
            Request::IsUnwritten { shard, span } => {
                respond(shards.is_unwritten(shard, &span), Response::Flag)
            }
            Request::IsUnchanged {
                shard,
                span,
                after,
                upto,
            } => respond(
                shards.is_unchanged(shard, &span, after, upto),
                Response::Flag,
            ),
            Request::Changes {
                shard,
                span,
                after,
                upto,
            } => respond(
                shards.ask_changes(shard, &span, after, upto),
                Response::Changes,
            ),
            Request::History { shard, request } => {
                respond(shards.history(shard, request), Response::History)
            }
            Request::Scan { shard, request } => {
                let request = ScanRequest {
                    limit: request.limit.min(PAGE_ROWS),
                    limit_bytes: request.limit_bytes.min(PAGE_BYTES),
                    ..request
                };
                if request.limit <= long_scans::SHORT_ROWS {
                    return respond(shards.scan(shard, request), Response::Page);
                }
                let page = long_scans::scan(shards, Arc::clone(&self.spawn), shard, request);
                respond(MaybeReady::pending(page), Response::Page)
            }
            Request::Lock {
                call,
                shard,
                txn,
                key,
                mode,
                patience,
            } => {
                if let Err(failure) = self.remember_keys(from, sent, txn, call, [&key]) {
                    return MaybeReady::ready(Err(failure));
                }
                let policy = patience.policy(self.clock.monotonic_nanos());
                let answer = shards.lock(shard, from, txn, &key, mode, policy);
                self.wait(from, call, respond(answer, Response::Granted))
            }
            Request::LockFresh {
                call,
                shard,
                txn,
                keys,
            } => {
                if let Err(failure) = self.remember_keys(from, sent, txn, call, keys.iter()) {
                    return MaybeReady::ready(Err(failure));
                }
                respond(
                    shards.lock_fresh(shard, from, txn, &keys),
                    Response::Granted,
                )
            }
            Request::Confirm { shard, request } => {
                if request.locked_under.is_some() && self.has_expelled(from, request.txn) {
                    return expelled();
                }
                respond(shards.confirm(shard, request), Response::Timestamp)
            }
            Request::Inherit {
                call,
                shard,
                request,
            } => {
                if self.has_expelled(from, request.pool) {
                    return expelled();
                }
                // It is never too late: the roll is called as long as the pool has locks to hand on.
                let sent = Timestamp::MAX;
                for (heir, keys) in &request.heirs {
                    if let Err(failure) = self.remember_keys(from, sent, *heir, call, keys) {
                        return MaybeReady::ready(Err(failure));
                    }
                }
                respond(shards.inherit(shard, request), Response::Timestamp)
            }
            Request::Claim {
                call,
                shard,
                mut live,
            } => {
                live.retain(|txn| self.remember_keys(from, sent, *txn, call, []).is_ok());
                respond(shards.claim(shard, from, &live), Response::Claimed)
            }
            Request::Advance {
                shard,
                txn,
                span,
                at,
            } => respond(shards.advance(shard, txn, &span, at), |()| Response::Done),
            Request::Decide {
                shard,
                txn,
                span,
                outcome,
            } => respond(shards.decide(shard, txn, &span, outcome), |()| {
                Response::Done
            }),
            Request::Recall { shard, commit } => {
                respond(shards.recall(shard, &commit), Response::Fate)
            }
            Request::Inquire {
                shard,
                txn,
                key,
                refuse,
            } => respond(shards.inquire(shard, txn, &key, refuse), Response::Fate),
            Request::Commit {
                shard,
                request,
                locked_under,
            } => self.commit(from, shard, request, locked_under),
            Request::Stage {
                shard,
                txn,
                number,
                part,
            } => {
                if !self.remember(from, txn) {
                    return expelled();
                }
                respond(shards.stage(shard, txn, number, part), |()| Response::Done)
            }
            Request::Open {
                call,
                request,
                patience,
            } => {
                let row = request
                    .point
                    .as_ref()
                    .and_then(|(_, key, lock)| lock.map(|_| key));
                if row.is_some() || !request.tables.is_empty() {
                    let keys = request.tables.iter().map(|(_, key)| key).chain(row);
                    if let Err(failure) = self.remember_keys(from, sent, request.txn, call, keys) {
                        return MaybeReady::ready(Err(failure));
                    }
                } else if let Some(of) = &request.snapshot {
                    shards.asked_by(from, of);
                }
                let policy = patience.policy(self.clock.monotonic_nanos());
                let opening = opening::open(shards, from, request, policy);
                self.wait(from, call, MaybeReady::pending(opening))
            }
            Request::LockRows {
                call,
                shard,
                txn,
                keys,
                mode,
            } => {
                if let Err(failure) = self.remember_keys(from, sent, txn, call, &keys) {
                    return MaybeReady::ready(Err(failure));
                }
                let locking = opening::lock_rows(shards, from, shard, txn, keys, mode);
                self.wait(from, call, MaybeReady::pending(locking))
            }
            Request::Hold(request) => respond(shards.hold(request), Response::Holds),
            Request::Waits { of } => respond(shards.waits(&of), Response::Waits),
            Request::LetPass { waits } => respond(shards.let_pass(&waits), Response::Waits),
            Request::Repeat { notice } => {
                self.message(from, notice);
                MaybeReady::ready(Ok(Response::Done))
            }
            Request::RollCall { live } => MaybeReady::ready(self.roll_call(from, sent, live)),
        }
    }

    fn roll_call(&self, from: StoreId, begun: Timestamp, live: Vec<TxnId>) -> Outcome {
        let mut gateways = self.gateways.lock();
        let gateway = gateways.entry(from).or_default();
        if begun <= gateway.called_at {
            return Err(Failure::Unreachable(false));
        }
        gateway.called_at = self.node.now();
        (gateway.roll_begun, gateway.roll) = (begun, live.into_iter().collect());
        let ended = gateway.holders.roll_call(&gateway.roll);
        drop(gateways);
        for txn in ended {
            self.shards.unlock_all(txn);
        }
        Ok(Response::Done)
    }

    /// An outcome that its gateway may give up.
    fn wait(
        self: &Arc<Self>,
        from: StoreId,
        call: u64,
        outcome: MaybeReady<Outcome>,
    ) -> MaybeReady<Outcome> {
        let MaybeReady::Pending(outcome) = outcome else {
            return outcome;
        };
        let (handle, registration) = AbortHandle::new_pair();
        let mut gateways = self.gateways.lock();
        let waiting = &mut gateways.entry(from).or_default().waiting;
        waiting.insert(call, handle.clone());
        drop(gateways);
        let place = Place {
            service: Arc::clone(self),
            from,
            call,
            handle,
        };
        let outcome = Abortable::new(outcome, registration);
        MaybeReady::pending(async move {
            let outcome = outcome.await.unwrap_or_else(|_| Err(given_up()));
            drop(place);
            outcome
        })
    }

    /// Release number `call` of all locks of a transaction.
    fn end(&self, from: StoreId, txn: TxnId, call: u64) {
        let mut gateways = self.gateways.lock();
        let holders = &mut gateways.entry(from).or_default().holders;
        let is_large = holders.is_large(txn);
        if holders.has_asked_since(txn, call) || !holders.end(txn) {
            return;
        }
        // In one step, as the release of single keys, unless that would hold up all other requests.
        if is_large {
            drop(gateways);
        }
        self.shards.unlock_all(txn);
    }

    fn leave(&self, from: StoreId, call: u64) {
        if let Some(gateway) = self.gateways.lock().get_mut(&from)
            && let Some(handle) = gateway.waiting.remove(&call)
        {
            handle.abort();
        }
    }

    /// The transaction's locks stay until it is answered. Calls are carried out to their end, also when the connection breaks.
    fn commit(
        self: &Arc<Self>,
        from: StoreId,
        shard: ShardId,
        request: CommitRequest,
        locked_under: Option<LeaseId>,
    ) -> MaybeReady<Outcome> {
        let (txn, is_whole) = (request.txn, request.participants.is_none());
        let is_expelled = self.holders(from, |holders| {
            holders.begin_commit(txn);
            holders.is_expelled(txn)
        });
        let outcome = match is_expelled && locked_under.is_some() {
            true => expelled(),
            false => respond(
                self.shards.commit(shard, from, request, locked_under),
                Response::Committed,
            ),
        };
        let service = Arc::clone(self);
        outcome.map(move |outcome| {
            let released = is_whole && outcome.is_ok();
            if service.holders(from, |holders| holders.end_commit(txn, released)) {
                service.shards.unlock_all(txn);
            }
            outcome
        })
    }

    /// The transaction may hold locks from now on. `false`: those that it had were released.
    fn remember(&self, from: StoreId, txn: TxnId) -> bool {
        self.holders(from, |holders| {
            holders.remember(txn);
            !holders.is_expelled(txn)
        })
    }

    /// As [`Service::remember`], for request number `call` for the locks of these keys. See the module for one that comes late.
    fn remember_keys<'a>(
        &self,
        from: StoreId,
        sent: Timestamp,
        txn: TxnId,
        call: u64,
        keys: impl IntoIterator<Item = &'a Key>,
    ) -> Result<(), Failure> {
        let mut gateways = self.gateways.lock();
        let gateway = gateways.entry(from).or_default();
        if sent < gateway.roll_begun && !gateway.roll.contains(&txn) {
            return Err(Failure::Unreachable(false));
        }
        gateway.holders.asks(txn, call, keys);
        match gateway.holders.is_expelled(txn) {
            true => Err(locks_released()),
            false => Ok(()),
        }
    }

    fn has_expelled(&self, from: StoreId, txn: TxnId) -> bool {
        self.holders(from, |holders| holders.is_expelled(txn))
    }

    fn holders<T>(&self, from: StoreId, act: impl FnOnce(&mut Holders) -> T) -> T {
        act(&mut self.gateways.lock().entry(from).or_default().holders)
    }
}

/// A waiting request's entry, removed when its call is over, however it ends.
struct Place {
    service: Arc<Service>,
    from: StoreId,
    call: u64,
    handle: AbortHandle,
}

impl Drop for Place {
    fn drop(&mut self) {
        // Whoever aborts has removed it, and a gateway that came back may use the name again.
        if !self.handle.is_aborted()
            && let Some(gateway) = self.service.gateways.lock().get_mut(&self.from)
        {
            gateway.waiting.remove(&self.call);
        }
    }
}

fn expelled() -> MaybeReady<Outcome> {
    MaybeReady::ready(Err(locks_released()))
}

fn locks_released() -> Failure {
    let error = Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access because the node was out of reach, and its locks were released",
    );
    error
        .hint("The transaction might succeed if retried.")
        .into()
}

fn respond<T: 'static>(answer: Answer<T>, response: fn(T) -> Response) -> MaybeReady<Outcome> {
    answer.map(move |result| result.map(response))
}

fn clock_ahead() -> Failure {
    let message = "the timestamps of this node are far ahead of another node's clock";
    Failure::Failed(Error::new(SqlState::CANNOT_CONNECT_NOW, message).hint(
        "Check the clocks of all nodes. A node that was started with its clock ahead must wait for that time, or be replaced.",
    ))
}

fn malformed() -> Failure {
    Failure::Failed(Error::new(
        SqlState::PROTOCOL_VIOLATION,
        "a node does not understand what another one asks",
    ))
}

/// What was asked may be done all the same. The gateway that has given it up reads no answer; one whose other
/// connection has broken may.
fn given_up() -> Failure {
    Failure::Unreachable(true)
}
