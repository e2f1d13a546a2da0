//! A prepare is answered when it is committed, and applied afterwards (decision 84).
//!
//! ```text
//!   committed ──► answer ──► rest, until other work comes ──► apply
//! ```
//! **Why it is right.** A transaction over several shards stands on its entries in their logs, and every later lease holder applies those before
//! it serves. Until the outcome is applied its writes are read from memory ([`shard::prepared`]), where they have been since they were proposed.
//!
//! **Which ones.** Those of a shard that has nothing else to apply but outcomes and their forgetting. An earlier commit of that shard alone
//! has a lower timestamp, and is acknowledged first.
//!
//! **The rest** leaves the cores to the threads that carry the answers. There is none if the turn has other entries to apply, or a query waits
//! for a follower. The few who wait for the apply of an outcome, as of an abort or a definition, wait for the rest, too.

use super::{LogWriter, Outcome};
use crate::member::{Effect, Member};
use crate::replica_record::Presence;
use shard::replica::PrepareAnswer;
use std::time::Duration;

/// The longest rest: answers have reached their client by then, unless a network lies between.
pub(super) const MOST_REST: Duration = Duration::from_millis(1);

impl LogWriter {
    /// Between the halves of a turn. `true`: some were answered, and the loop may rest before the second half.
    pub(super) fn answer_committed_prepares(&mut self, outcome: &Outcome) -> bool {
        if outcome.blocked || outcome.failure.is_some() || self.open_sync.is_some() {
            return false;
        }
        let now = self.clock.peek();
        let (mut answers, mut may_rest) = (Vec::new(), true);
        for shard in &self.touched {
            let Some(member) = self.members.get_mut(shard) else {
                continue;
            };
            if !member.has_to_apply(now) {
                continue;
            }
            if !can_answer_first(member) {
                may_rest = false;
                continue;
            }
            may_rest &= !member.replica.is_awaited();
            for (position, effect) in &member.committed {
                if let Effect::Prepare(prepare, _) = effect
                    && let Some(answer) = member.replica.prepare_committed(prepare)
                {
                    self.traced.answered(*shard, position.index);
                    answers.push(answer);
                }
            }
        }
        may_rest &= !answers.is_empty();
        self.answer_prepares(answers);
        may_rest
    }

    /// Several are sent by one task, so that they leave in one write. The first one from here would wake a worker, which
    /// interrupts this thread.
    pub(super) fn answer_prepares(&self, answers: Vec<PrepareAnswer>) {
        let are_several = answers.len() > 1;
        let send = || answers.into_iter().for_each(PrepareAnswer::send);
        match are_several {
            true => self.env.spawn.spawn("answers", Box::pin(async { send() })),
            false => send(),
        }
    }
}

/// An only replica applies during its sync.
fn can_answer_first(member: &Member) -> bool {
    let is_over_shards =
        |effect: &Effect| effect.deferred_work().is_some() && !matches!(effect, Effect::Write(_));
    !member.is_alone()
        && member.record.presence == Presence::Whole
        && member.committed.iter().all(|(_, it)| is_over_shards(it))
}
