//! Each replica makes the tables for an entry that resolves parts outside of the loop, and before that entry is proposed (decision 48).
//!
//! ```text
//!   leader (`pacing`) ── draft these parts ──► each replica: versions, compressed into tables that no read sees
//!                     ◄──────── done ─────────
//!                     ── the entry ──────────► the tables enter the tree
//! ```
//! A replica that comes to the entry without a draft makes one then. Its shard's later entries wait meanwhile, and the loop goes on.
//!
//! # Why it is right
//! A *draft* has what applying the entry would write at that moment. From its prepare on, no other transaction writes the keys of
//! a part until the part is resolved. What else changes them drops the draft: a copy of the replica, the rows of a dropped table being
//! cleared. A draft is used only for the very parts that it was made of.

use super::pacing::MOST_HOLD;
use super::{LogWriter, parts};
use crate::inbox::{Inbox, Request};
use crate::member::Effect;
use crate::replica_record::Presence;
use bytes::Bytes;
use futures::channel::oneshot;
use shard::{Clear, Command, CommitName, Replica, Resolve, StagedPart, provisional};
use sharding::ShardId;
use std::sync::Arc;
use std::time::Duration;
use storage::{Draft, Engine};
use types::codec::{Reader, put_bytes, put_varint};
use types::service::Part;

/// The call: then the shard as a varint, and the entry with its length. The answer is empty, as is that of a release which does not know it.
const DRAFT: u8 = Part::Raft as u8 + 1;
/// Drafts that one replica makes ahead: the next is asked for before a follower has heard that the last entry is committed.
const MOST_DRAFTS: usize = 2;
/// Drafts that one store works on, unless statements wait for them: it may follow many leaders, or catch up on many shards.
const MOST_AT_WORK: usize = 4;
/// How long an order waits for their entries, which are usually on their way.
const WAIT_FOR_ROOM: Duration = Duration::from_millis(500);

/// A leader's request for a draft. It is answered by being dropped: the draft is made, or none will be.
#[derive(Debug)]
pub(crate) struct Order {
    shard: ShardId,
    resolve: Resolve,
    answer: oneshot::Sender<()>,
}

/// Those of one replica.
#[derive(Default)]
pub(crate) struct Drafts {
    begun: Vec<Begun>,
    /// Its next entry resolves parts whose draft is not finished.
    pub(crate) is_awaited: bool,
}

struct Begun {
    /// At least one.
    headers: Vec<StagedPart>,
    draft: Draft,
    /// Cancelled when it is finished.
    work: oneshot::Receiver<()>,
}

impl Begun {
    fn is_finished(&mut self) -> bool {
        self.work.try_recv().is_err()
    }
}

/// Counts the unfinished drafts of a store, also those that their replicas have dropped.
#[derive(Default)]
pub(super) struct AtWork(Arc<()>);

impl AtWork {
    /// One counts until this is dropped.
    fn enter(&self) -> Arc<()> {
        Arc::clone(&self.0)
    }

    fn is_full(&self) -> bool {
        Arc::strong_count(&self.0) > MOST_AT_WORK
    }
}

/// Why a draft is asked for.
enum Need {
    /// Its entry is still to be proposed; the order has waited so long.
    Ahead(Duration),
    /// Its entry is the next to be applied.
    Now,
}

impl Drafts {
    /// That of these parts. Others with one of the entry's parts are of no use any more.
    pub(super) fn take(&mut self, resolve: &Resolve, headers: &[StagedPart]) -> Option<Draft> {
        let is_resolved =
            |it: &StagedPart| it.name == resolve.name && resolve.numbers.contains(&it.number);
        let over = (self.begun).extract_if(.., |it| it.headers.iter().any(is_resolved));
        let own = over.filter(|it| it.headers == headers).last();
        own.map(|it| it.draft)
    }

    /// The transaction has no parts any more.
    pub(super) fn drop_of(&mut self, name: CommitName) {
        self.begun.retain(|it| it.headers[0].name != name);
    }

    pub(super) fn drop_cleared(&mut self, clear: &Clear) {
        let meets = |it: &StagedPart| it.part.first < clear.end && clear.start <= it.part.last;
        self.begun.retain(|it| !it.headers.iter().any(meets));
    }

    /// Whether another may be begun. In the end the oldest finished one gives way: after a split, or under another leader, its entry may never come.
    fn make_room(&mut self, need: Need) -> bool {
        let Need::Ahead(waited) = need else {
            return true;
        };
        if self.begun.len() >= MOST_DRAFTS
            && waited >= WAIT_FOR_ROOM
            && !self.is_awaited
            && let Some(oldest) = self.begun.iter_mut().position(Begun::is_finished)
        {
            self.begun.remove(oldest);
            return true;
        }
        self.begun.len() < MOST_DRAFTS
    }

    /// `None`: none of these parts is begun.
    fn is_finished(&mut self, headers: &[StagedPart]) -> Option<bool> {
        let begun = self.begun.iter_mut().find(|it| it.headers == headers)?;
        Some(begun.is_finished())
    }
}

pub(super) fn call(shard: ShardId, resolve: &Resolve) -> Bytes {
    let mut call = vec![DRAFT];
    put_varint(&mut call, shard.0);
    put_bytes(&mut call, &Command::Resolve(resolve.clone()).encode());
    call.into()
}

/// What a store does for a [`call`].
pub(crate) fn answer(inbox: &Inbox, call: Bytes) -> impl Future<Output = Bytes> + use<> {
    let (answer, answered) = oneshot::channel();
    let mut reader = Reader::new(call);
    if reader.u8() == Some(DRAFT)
        && let Some(shard) = reader.varint().map(ShardId)
        && let Some(Ok(Command::Resolve(resolve))) = reader.bytes().map(|it| Command::decode(&it))
    {
        inbox.request(Request::Draft(Order {
            shard,
            resolve,
            answer,
        }));
    }
    async move {
        let _ = answered.await;
        Bytes::new()
    }
}

impl LogWriter {
    /// Begins the drafts that can be made now, and answers for those that are finished.
    pub(super) fn look_at_orders(&mut self) {
        let now = self.env.clock.monotonic_nanos();
        for (order, since_nanos) in std::mem::take(&mut self.orders) {
            let waited = Duration::from_nanos(now - since_nanos);
            if !order.answer.is_canceled() && self.is_open(&order, waited) {
                self.orders.push((order, since_nanos));
            }
        }
    }

    /// The same, and replicas go on that have waited for one.
    pub(super) fn look_at_drafts(&mut self) {
        self.look_at_orders();
        for shard in std::mem::take(&mut self.awaiting) {
            if let Some(member) = self.members.get_mut(&shard) {
                member.drafts.is_awaited = false;
                self.await_draft(shard);
            }
            if !self.awaiting.contains(&shard) {
                self.touched.insert(shard);
            }
        }
    }

    /// Whether the order is to be answered later.
    fn is_open(&mut self, Order { shard, resolve, .. }: &Order, waited: Duration) -> bool {
        let Some(member) = self.members.get(shard) else {
            return false;
        };
        match provisional::load_state(*shard, resolve.name, &*self.engine) {
            Ok(Some(Command::Prepare(_))) => {
                let is_urgent = member.replica.has_wanted_parts();
                self.is_drafting(*shard, resolve, Need::Ahead(waited), is_urgent)
            }
            // The log may be behind here.
            Ok(None) => waited < MOST_HOLD && member.record.presence == Presence::Whole,
            Ok(Some(_)) | Err(_) => false,
        }
    }

    /// Keeps the replica from applying, if its next entry needs a draft that is not finished.
    pub(super) fn await_draft(&mut self, shard: ShardId) {
        let member = self.members.get(&shard);
        let Some(member) = member.filter(|it| !it.drafts.is_awaited && !self.recovering) else {
            return;
        };
        let Some((_, Effect::Resolve(resolve))) = member.committed.front() else {
            return;
        };
        // Commits wait behind it there.
        let (resolve, is_urgent) = (resolve.clone(), member.group.is_leader());
        if self.is_drafting(shard, &resolve, Need::Now, is_urgent)
            && let Some(member) = self.members.get_mut(&shard)
        {
            member.drafts.is_awaited = true;
            self.awaiting.insert(shard);
        }
    }

    /// Begins the draft, if it can. `false`: it is finished, or none is needed.
    fn is_drafting(
        &mut self,
        shard: ShardId,
        resolve: &Resolve,
        need: Need,
        is_urgent: bool,
    ) -> bool {
        let member = self.members.get_mut(&shard);
        let Some(member) = member.filter(|it| it.record.presence == Presence::Whole) else {
            return false;
        };
        // The apply finds damage, too, and knows what to do about it.
        let headers = provisional::headers(shard, resolve, &*self.engine).unwrap_or_default();
        match member.drafts.is_finished(&headers) {
            Some(is_finished) => !is_finished,
            None if headers.is_empty() => false,
            // More tables would soon make all writes wait for compactions.
            None if !is_urgent && self.engine.lags() => true,
            None if !is_urgent && self.drafts_at_work.is_full() => true,
            None if !member.drafts.make_room(need) => true,
            None => {
                let (inbox, at_work) = (&self.registry.inbox, &self.drafts_at_work);
                let begun = begin(
                    &self.engine,
                    &member.replica,
                    inbox,
                    at_work,
                    resolve,
                    headers,
                );
                member.drafts.begun.push(begun);
                true
            }
        }
    }
}

fn begin(
    engine: &Arc<dyn Engine>,
    replica: &Arc<Replica>,
    inbox: &Arc<Inbox>,
    at_work: &AtWork,
    resolve: &Resolve,
    headers: Vec<StagedPart>,
) -> Begun {
    let ((working, work), inbox) = (oneshot::channel(), Arc::clone(inbox));
    let counted = at_work.enter();
    let done = move || {
        drop((counted, working));
        inbox.request(Request::Drafted);
    };
    let at = resolve.commit_ts;
    let draft = parts::draft(engine, replica, headers.clone(), at, Box::new(done));
    Begun {
        headers,
        draft,
        work,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drafts_whose_entries_do_not_come_give_way() {
        let (mut drafts, mut working) = (Drafts::default(), Vec::new());
        let late = || Need::Ahead(WAIT_FOR_ROOM);
        while drafts.make_room(late()) {
            let (worker, work) = oneshot::channel();
            working.push(worker);
            drafts.begun.push(Begun {
                headers: Vec::new(),
                draft: Box::new(|| Ok(())),
                work,
            });
        }
        assert_eq!(working.len(), MOST_DRAFTS);
        working.pop();
        drafts.is_awaited = true;
        assert!(
            !drafts.make_room(late()),
            "the finished one may be the next"
        );
        drafts.is_awaited = false;
        assert!(!drafts.make_room(Need::Ahead(Duration::ZERO)));
        assert!(drafts.make_room(late()));
        assert!(!drafts.begun.iter_mut().any(Begun::is_finished));
    }
}
