//! Prepares and their outcomes, as they are applied: see [`shard::provisional`].

use bytes::Bytes;
use shard::{Command, CommitName, Outcome, Prepare, Replaced, Replica, provisional};
use sharding::ShardDescriptor;
use std::collections::BTreeMap;
use storage::mvcc::{self, Applier, SizeChange};
use storage::{Engine, WriteBatch};
use txn::kv::Write;
use types::Timestamp;

/// What the entries of one batch make of the transactions over several shards. Only the last state of each is written.
pub(super) struct States<'a> {
    engine: &'a dyn Engine,
    replica: &'a Replica,
    shard: &'a ShardDescriptor,
    changed: BTreeMap<CommitName, State<'a>>,
}

enum State<'a> {
    Prepared(&'a Prepare, &'a Bytes),
    Ended(&'a Outcome),
    Forgotten,
}

impl<'a> States<'a> {
    pub(super) fn new(
        engine: &'a dyn Engine,
        replica: &'a Replica,
        shard: &'a ShardDescriptor,
    ) -> Self {
        States {
            engine,
            replica,
            shard,
            changed: BTreeMap::new(),
        }
    }

    /// `record`: the entry as it stands in the log.
    pub(super) fn prepare(&mut self, prepare: &'a Prepare, record: &'a Bytes) {
        let state = State::Prepared(prepare, record);
        self.changed.insert(prepare.name, state);
    }

    pub(super) fn forget(&mut self, names: &[CommitName]) {
        let forgotten = names.iter().map(|name| (*name, State::Forgotten));
        self.changed.extend(forgotten);
    }

    /// An outcome that says what its writes replace, among other commits.
    pub(super) fn end_over(
        &mut self,
        outcome: &'a Outcome,
        replaced: &[Replaced],
        applier: &mut Applier<dyn Engine>,
    ) -> storage::Result<()> {
        let shard = self.shard;
        self.end(outcome, |writes, at| {
            let replaced = replaced.iter().chain(std::iter::repeat(&Replaced::Unsaid));
            let mut own = writes
                .iter()
                .zip(replaced)
                .filter(|(it, _)| shard.holds(&it.0));
            own.try_for_each(|(write, replaced)| write_over(write, replaced, at, applier))
        })
    }

    /// Any other one, by itself.
    pub(super) fn end_apart(
        mut self,
        outcome: &'a Outcome,
        batch: &mut WriteBatch,
    ) -> storage::Result<SizeChange> {
        let (engine, shard) = (self.engine, self.shard);
        let mut change = SizeChange::default();
        self.end(outcome, |writes, at| {
            let start = writes.partition_point(|(key, _)| *key < shard.start);
            let own = writes[start..].partition_point(|(key, _)| shard.holds(key));
            change = mvcc::apply_sorted(engine, batch, &writes[start..][..own], at)?;
            Ok(())
        })?;
        self.write(batch);
        Ok(change)
    }

    /// Has `commit` make versions of what is prepared, or forgets it. Some of those writes may have gone to a shard that was
    /// split off, which has them, too.
    fn end(
        &mut self,
        outcome: &'a Outcome,
        commit: impl FnOnce(&[Write], Timestamp) -> storage::Result<()>,
    ) -> storage::Result<()> {
        let (kept, loaded);
        let name = outcome.name;
        let writes = match self.changed.get(&name) {
            Some(State::Prepared(prepare, _)) => Some(&prepare.writes[..]),
            // The first outcome counts.
            Some(State::Ended(_)) => return Ok(()),
            Some(State::Forgotten) => None,
            None => match self.replica.prepared_writes(name) {
                Some(writes) => {
                    kept = writes;
                    Some(&kept[..])
                }
                None => {
                    loaded = provisional::load_state(self.shard.id, name, self.engine)?;
                    match &loaded {
                        Some(Command::Prepare(prepare)) => Some(&prepare.writes[..]),
                        Some(_) => return Ok(()),
                        None => None,
                    }
                }
            },
        };
        match (writes, outcome.commit_ts) {
            (Some(writes), Some(at)) => commit(writes, at)?,
            // It is aborted, or was refused when it was asked for.
            (_, None) => {}
            // It has ended before, and is forgotten.
            (None, Some(_)) => return Ok(()),
        }
        self.changed.insert(name, State::Ended(outcome));
        Ok(())
    }

    pub(super) fn write(self, batch: &mut WriteBatch) {
        let shard = self.shard.id;
        for (name, state) in self.changed {
            match state {
                State::Prepared(_, record) => {
                    provisional::put_state(shard, name, record.clone(), batch);
                }
                State::Ended(outcome) => {
                    let record = Command::Outcome(outcome.clone()).encode();
                    provisional::put_state(shard, name, record.into(), batch);
                }
                State::Forgotten => provisional::remove_state(shard, name, batch),
            }
        }
    }
}

/// Makes a version, without a lookup if it is said what that replaces.
pub(super) fn write_over(
    (key, value): &Write,
    replaced: &Replaced,
    at: Timestamp,
    applier: &mut Applier<dyn Engine>,
) -> storage::Result<()> {
    let value = value.as_ref();
    match replaced {
        Replaced::Unsaid => applier.write(key, value, at),
        Replaced::Nothing => applier.write_over(key, value, at, None),
        Replaced::Version(written, old) => {
            applier.write_over(key, value, at, Some((*written, old)))
        }
    }
}
