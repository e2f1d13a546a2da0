//! Which applied entries leave the log (decision 60).
//!
//! An applied entry is of use only to a replica that lacks it. So those that every replica has go soon, mostly before the engine has
//! written them to a table. The others stay within the bounds of [`GroupOptions`](super::GroupOptions).
//!
//! The leader tells its followers how far all have come, in `reject_hint` of `MsgAppend`: Raft uses that field only in answers, and
//! release 0.1 neither sets nor reads it there. Safety does not depend on it. A replica that needs an entry which is gone gets a snapshot.

use super::Group;
use crate::log_store::{Position, ReplicaId};
use raft::eraftpb::{Message, MessageType};

/// Truncation waits until the log is this much over its bounds (an eighth), so that it is done in
/// runs and not with every batch.
const TRUNCATION_SLACK: usize = 8;

/// An only replica keeps this part of the bytes: its first follower begins with a snapshot anyway. Entries that go soon are gone from
/// the engine's memtable before that is written to a table.
const LONE_FRACTION: u64 = 16;

/// How many times longer a leader's log may be while its followers take their time.
const FOLLOWED_LOGS: u64 = 16;

/// Entries that every replica has go in runs of this part of the log's bound (64 by default), and of at least so many.
const RUN_FRACTION: usize = 64;
const LEAST_RUN_ENTRIES: usize = 4;

impl Group {
    /// Up to where the log is truncated once it is applied up to `applied`. `None`: not yet.
    pub(super) fn truncation(&self, applied: Position) -> Option<Position> {
        let log = self.node.store();
        let index = applied.index.min(self.followed_up_to());
        let (entries, bytes) = (self.options.log_entries, self.kept_bytes());
        let is_over = log.entry_count() > entries + entries / TRUNCATION_SLACK
            || log.bytes() > bytes + bytes / TRUNCATION_SLACK as u64;
        let for_bounds = is_over.then(|| log.truncation_for(index, entries, bytes));
        let unneeded = index.min(self.held_by_all());
        let run = (entries / RUN_FRACTION).max(LEAST_RUN_ENTRIES) as u64;
        // The last one stays: see `last_command`.
        let for_all = (unneeded > log.truncated().index + run)
            .then(|| log.truncation_for(unneeded - 1, 0, 0));
        for_bounds.flatten().max(for_all.flatten())
    }

    /// 0 for an only replica, whose log is short anyway.
    fn held_by_all(&self) -> u64 {
        let replicas = self.node.raft.prs().iter();
        match self.is_leader() {
            true if replicas.len() == 1 => 0,
            true => replicas.fold(self.committed(), |least, (_, it)| least.min(it.matched)),
            false => self.held_by_all,
        }
    }

    pub(super) fn tell_held_by_all(&self, mut messages: Vec<Message>) -> Vec<Message> {
        for message in messages.iter_mut().filter(|it| is_append(it)) {
            message.reject_hint = self.held_by_all();
        }
        messages
    }

    pub(super) fn hear_held_by_all(&mut self, message: &Message) {
        if is_append(message) {
            self.held_by_all = message.reject_hint;
        }
    }

    fn kept_bytes(&self) -> u64 {
        match self.node.raft.prs().iter().len() {
            1 => self.options.log_bytes / LONE_FRACTION,
            _ => self.options.log_bytes,
        }
    }

    /// What followers that are being sent entries do not have yet stays in the log, within bounds: a copy of the whole replica
    /// in its place would cost far more than that memory.
    fn followed_up_to(&self) -> u64 {
        let log = self.node.store();
        if !self.is_leader()
            || log.bytes() > self.options.log_bytes * FOLLOWED_LOGS
            || log.entry_count() as u64 > self.options.log_entries as u64 * FOLLOWED_LOGS
        {
            return u64::MAX;
        }
        // Or a copy that takes longer than the log lasts would be followed by another one, without end.
        let copied = self
            .node
            .raft
            .prs()
            .iter()
            .filter_map(|(id, it)| match it.state {
                raft::ProgressState::Snapshot => Some(it.pending_snapshot),
                raft::ProgressState::Probe if self.copied == Some(ReplicaId(*id)) => {
                    Some(it.next_idx - 1)
                }
                _ => None,
            });
        copied.fold(self.replicated(), u64::min)
    }
}

fn is_append(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend
}
