//! A store's part in [`crate::salvage`].

use super::LogWriter;
use crate::member::Member;
use crate::replica_record::{Presence, ReplicaRecord};
use crate::salvage::{Held, Inventory, NO_BALLOT, Order, refused};
use consensus::{GroupId, HardState, LogStore, Membership, ORIGIN, ReplicaId};
use futures::channel::oneshot;
use shard::provisional;
use sharding::{ShardDescriptor, ShardId};
use std::collections::BTreeSet;
use storage::{WriteBatch, mvcc};
use types::{Result, SqlState, StoreId};

/// Of orders that have changed nothing. Any other failure ends the store.
const HARMLESS: [SqlState; 2] = [
    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
    SqlState::DISK_FULL,
];

impl LogWriter {
    pub(super) fn salvage(
        &mut self,
        ballot: u64,
        order: Order,
        reply: oneshot::Sender<Result<Inventory>>,
    ) -> Result<()> {
        match self.obey(ballot, order) {
            Err(error) if !HARMLESS.contains(&error.state) => return Err(error),
            answer => drop(reply.send(answer)),
        }
        Ok(())
    }

    fn obey(&mut self, ballot: u64, order: Order) -> Result<Inventory> {
        if matches!(order, Order::Survey(_)) {
            self.ballot = self.ballot.max(ballot);
        }
        if ballot != NO_BALLOT && ballot != self.ballot {
            return Err(refused("another session has begun to abandon nodes"));
        }
        match order {
            Order::Survey(lost) => {
                self.registry.fence.add(&*self.engine, &lost)?;
                for store in lost {
                    self.registry.deposed.add(store);
                }
                return Ok(self.inventory());
            }
            Order::Apply(shard) => {
                self.remains_of(shard)?.group.salvage();
                self.touched.insert(shard);
            }
            Order::Discard(shard) => self.leave(shard),
            Order::Cut(Some(shard), heir) => self.cut(shard, heir)?,
            Order::Cut(None, heir) => self.begin_empty(heir)?,
        }
        Ok(Inventory::default())
    }

    fn inventory(&self) -> Inventory {
        let shards = self.members.values().map(|it| &it.record.descriptor);
        let peers: BTreeSet<StoreId> = shards
            .flat_map(|it| &it.replicas)
            .map(|it| it.store)
            .collect();
        let is_heard = |store: &StoreId| {
            self.connected.contains(store) && self.liveness.supports(*store).is_some()
        };
        Inventory {
            replicas: self.members.values().map(|it| it.held()).collect(),
            hears: peers.into_iter().filter(is_heard).collect(),
            generation: 0,
        }
    }

    fn remains_of(&mut self, shard: ShardId) -> Result<&mut Member> {
        let member = self.members.get_mut(&shard).map(|it| &mut **it);
        member
            .filter(|it| it.record.presence == Presence::Whole && !it.group.has_pending())
            .ok_or_else(|| refused(format!("its replica of shard {} is not ready", shard.0)))
    }

    /// Like a split, but outside of the log. The replica ends when it has no keys left.
    fn cut(&mut self, shard: ShardId, heir: ShardDescriptor) -> Result<()> {
        let member = self.remains_of(shard)?;
        let mut rest = member.record.clone();
        if member.held().has_unapplied
            || rest.descriptor.end != heir.end
            || !rest.descriptor.holds(&heir.start)
        {
            return Err(refused(format!(
                "its replica of shard {} has changed",
                shard.0
            )));
        }
        // No merge can end a freeze any more, and the heir must not inherit it.
        let mut thaw = WriteBatch::default();
        provisional::remove_state(shard, provisional::FROZEN, &mut thaw);
        self.engine.write(thaw)?;

        let mut batch = WriteBatch::default();
        let to = heir.replica_on(self.store).map(|_| heir.id);
        provisional::split(shard, &heir.start, to, true, &*self.engine, &mut batch)?;
        rest.descriptor.end = Some(heir.start.clone());
        if rest.descriptor.is_empty() {
            rest.presence = Presence::Gone;
            self.members[&shard].group.log().put_removal(&mut batch);
            provisional::remove(shard, &*self.engine, &mut batch)?;
        }
        rest.put(&mut batch);
        let heir = self.write_heir(heir, batch)?;
        if let Some(member) = self.close_member(shard) {
            member.replica.revoke();
        }
        if rest.presence == Presence::Whole {
            self.open_member(rest)?;
        }
        self.open_heir(heir)
    }

    fn begin_empty(&mut self, mut heir: ShardDescriptor) -> Result<()> {
        let busy = || refused("it is still removing rows of an earlier replica");
        if self.holds_keys_of(&heir) || self.snapshots.overlaps_removal(&heir) {
            return Err(busy());
        }
        // A split can leave rows that belong to no replica.
        let snapshot = self.engine.snapshot();
        let mut ranges = mvcc::replica_ranges(&heir.start, heir.end.as_deref()).into_iter();
        let has_rows =
            ranges.any(|(keyspace, range)| snapshot.scan(keyspace, range, false).next().is_some());
        if has_rows {
            heir.replicas.clear();
        }
        let heir = self.write_heir(heir, WriteBatch::default())?;
        self.open_heir(heir)?;
        if has_rows { Err(busy()) } else { Ok(()) }
    }

    /// Writes `batch` together with the heir's records, durably.
    fn write_heir(
        &self,
        descriptor: ShardDescriptor,
        mut batch: WriteBatch,
    ) -> Result<ReplicaRecord> {
        let floor = self.clock.now();
        let mut record = ReplicaRecord {
            id: ReplicaId(descriptor.next_replica),
            presence: Presence::Leaving,
            descriptor,
        };
        if let Some(replica) = record.descriptor.replica_on(self.store) {
            (record.id, record.presence) = (ReplicaId(replica.id), Presence::Whole);
            let promised = HardState {
                term: ORIGIN.term,
                ..HardState::default()
            };
            let (group, members) = (
                GroupId(record.descriptor.id.0),
                Membership::of_voters([record.id]),
            );
            LogStore::create_split_off(group, members, promised, floor, &mut batch);
        }
        record.put(&mut batch);
        self.registry
            .recovery_point
            .give_up_below(&*self.engine, floor)?;
        self.engine.write(batch)?;
        sync(&*self.engine)?;
        Ok(record)
    }

    fn open_heir(&mut self, record: ReplicaRecord) -> Result<()> {
        match record.presence {
            Presence::Whole => self.open_member(record)?,
            _ => self.snapshots.remove_rows(record),
        }
        Ok(())
    }
}

/// Whatever a failed sync says of its reason, it is not harmless.
fn sync(engine: &dyn storage::Engine) -> Result<()> {
    (engine.sync()).map_err(|error| types::Error::internal(error.to_string()))
}

impl Member {
    fn held(&self) -> Held {
        let (group, applied) = (&self.group, self.group.log().applied().position);
        Held {
            descriptor: self.record.descriptor.clone(),
            id: self.record.id.0,
            membership: group.membership().clone(),
            is_whole: self.record.presence == Presence::Whole,
            leads: group.is_leader(),
            has_unapplied: applied.index < group.salvageable(),
            term: group.term(),
            applied,
            last: group.log().last(),
            commit_ts: self.commit_ts,
        }
    }
}
