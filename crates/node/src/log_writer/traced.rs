//! The way of traced proposals through the log, as children of their spans ([`shard::Proposal::span`]).
//!
//! ```text
//!   log.queue ─► log.write ─┬─► log.sync       the leader's disk
//!                           └─► log.replicate  until a majority has it ─► log.apply
//! ```
//! The loop hears of followers only between its own syncs, so `log.replicate` never ends before `log.sync`. What an only replica
//! applies during its sync counts as `log.sync`. A prepare that is answered before its apply has next to no `log.apply`.

use crate::member::Member;
use sharding::ShardId;
use std::collections::BTreeMap;
use types::trace::Span;

/// Those that are in a log and not applied: no more than committers wait. Nearly always there is none.
#[derive(Default)]
pub(super) struct Traced(Vec<Entry>);

/// Times are the span's own.
struct Entry {
    shard: ShardId,
    index: u64,
    has_peers: bool,
    span: Span,
    taken: u64,
    written: Option<u64>,
    synced: Option<u64>,
    committed: Option<u64>,
    is_answered: bool,
}

impl Traced {
    /// It has this place in the member's log, and is about to be written.
    pub(super) fn add(&mut self, member: &Member, index: u64, span: Span) {
        self.0.push(Entry {
            shard: member.replica.shard,
            index,
            has_peers: !member.is_alone(),
            taken: span.now_nanos(),
            span,
            written: None,
            synced: None,
            committed: None,
            is_answered: false,
        });
    }

    /// All entries so far are with the engine.
    pub(super) fn written(&mut self) {
        for entry in self.0.iter_mut().filter(|it| it.written.is_none()) {
            entry.written = Some(entry.span.now_nanos());
        }
    }

    /// All entries so far are on the disk.
    pub(super) fn synced(&mut self) {
        for entry in self.0.iter_mut().filter(|it| it.synced.is_none()) {
            entry.synced = Some(entry.span.now_nanos());
        }
    }

    pub(super) fn committed(&mut self, shard: ShardId, index: u64) {
        let is_new = |it: &&mut Entry| it.is_up_to(shard, index) && it.committed.is_none();
        for entry in self.0.iter_mut().filter(is_new) {
            entry.committed = Some(entry.span.now_nanos());
        }
    }

    /// Before their committers are told, whose answers take the spans along.
    pub(super) fn answered(&mut self, shard: ShardId, index: u64) {
        self.0.retain_mut(|entry| {
            entry.is_answered = entry.is_up_to(shard, index);
            !entry.is_answered
        });
    }

    /// Ends those that another leader decides about.
    pub(super) fn end_lost(&mut self, members: &BTreeMap<ShardId, Box<Member>>) {
        self.0.retain(|entry| {
            let member = members.get(&entry.shard);
            member.is_some_and(|it| entry.committed.is_some() || it.group.is_leader())
        });
    }

    /// Ends those that the disk has refused.
    pub(super) fn end_unwritten(&mut self) {
        self.0.retain(|entry| entry.written.is_some());
    }
}

impl Entry {
    fn is_up_to(&self, shard: ShardId, index: u64) -> bool {
        self.shard == shard && self.index <= index
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let (now, mut proposed) = (self.span.now_nanos(), None);
        self.span.tell(|record| {
            proposed = Some(record.start_nanos);
            record.number("phantomdb.log.index", self.index);
            record.error = (!self.is_answered).then(|| "interrupted".to_owned());
        });
        let sent = self.written.filter(|_| self.has_peers);
        for (name, start, end) in [
            ("log.queue", proposed, Some(self.taken)),
            ("log.write", Some(self.taken), self.written),
            ("log.sync", self.written, self.synced),
            ("log.replicate", sent, self.committed),
            (
                "log.apply",
                self.committed.and(self.committed.max(self.synced)),
                None,
            ),
        ] {
            if let Some(start) = start {
                self.span.add_past(name, start, end.unwrap_or(now));
            }
        }
    }
}
