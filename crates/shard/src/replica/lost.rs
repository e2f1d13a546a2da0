//! Proposals that will never be committed: the log has refused them, or other entries have taken their places.

use super::Replica;
use crate::command::Command;
use types::Error;

impl Replica {
    /// Gives `error` to the callers that wait for these commands, and lets the replica propose their like again.
    pub fn proposals_lost<'c>(
        &self,
        commands: impl IntoIterator<Item = &'c Command>,
        error: &Error,
        now_nanos: u64,
    ) {
        let mut commits = Vec::new();
        for command in commands {
            match command {
                Command::Commit(commit) => commits.push(commit.commit_ts),
                Command::Clear(clear) => commits.push(clear.commit_ts),
                Command::Part(part) => self.part_lost(part.name, part.number, error),
                Command::Split(_) => self.split_failed(error),
                Command::ReadLease(_) => self.read_lease_lost(),
                Command::Prepare(prepare) => self.prepare_lost(prepare.name, error),
                Command::Outcome(outcome) => self.outcome_lost(outcome.name),
                Command::Resolve(resolve) => self.outcome_lost(resolve.name),
                Command::Hold(hold) => self.holds_lost(&[hold.name]),
                Command::Forget(names) => {
                    self.holds_lost(names);
                    names.iter().for_each(|name| self.outcome_lost(*name));
                }
                Command::Freeze(_) => self.freeze_lost(error),
                Command::Absorb(_) => self.absorb_failed(error),
                // They are proposed again for as long as their cause lasts.
                Command::Abandon(_) | Command::Thaw(_) | Command::Renounce(_) => {}
                // The leader steps down when its successor does not come.
                Command::Handover(_) => {}
            }
        }
        self.refuse(&commits, error, now_nanos);
    }
}
