//! What a store tells the cluster manager of itself in each round.

use super::many;
use crate::health::HealthReport;
use crate::report::ReplicaReport;
use cluster::scaling::Usage;
use membership::service::State;
use shard::load::ReplicaLoad;
use sharding::{ShardDescriptor, ShardId};
use types::StoreId;
use types::codec::{Reader, put_bytes, put_varint};

/// How a store stands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub store: u64,
    pub draining: bool,
    pub used_bytes: u64,
    /// The size of its disk, or what it can have of one that is nearly full. `None`: not known.
    pub disk_bytes: Option<u64>,
    /// Processors that its node may use.
    pub cores: u32,
    /// Of all replicas that are not idle, and of those that have just gone.
    pub loads: Vec<ReplicaLoad>,
    pub health: HealthReport,
    pub usage: Usage,
    /// Up to which change of its replicas this tells.
    pub revision: u64,
    /// `replicas` are all that there are; otherwise those that have changed.
    pub complete: bool,
    /// By shard, ascending.
    pub replicas: Vec<ReplicaReport>,
    /// Shards of which there was a replica, if not complete.
    pub gone: Vec<ShardId>,
    /// The states of all nodes, by a store that is in charge; by another, nothing.
    pub judged: Vec<(StoreId, State)>,
}

impl Report {
    /// Takes in what an answer to a question since this report's revision says. `false`: no replica stands
    /// otherwise than before.
    pub(crate) fn update(&mut self, newer: Report) -> bool {
        let changed = newer.complete || !newer.replicas.is_empty() || !newer.gone.is_empty();
        let before = std::mem::take(&mut self.replicas);
        let changes = newer.replicas;
        *self = Report {
            replicas: before,
            ..newer
        };
        if self.complete {
            self.replicas = changes;
            return true;
        }
        let place = |replicas: &[ReplicaReport], shard: ShardId| {
            replicas.binary_search_by_key(&shard, |replica| replica.descriptor.id)
        };
        for shard in std::mem::take(&mut self.gone) {
            if let Ok(place) = place(&self.replicas, shard) {
                self.replicas.remove(place);
            }
        }
        for change in changes {
            match place(&self.replicas, change.descriptor.id) {
                Ok(place) => self.replicas[place] = change,
                Err(place) => self.replicas.insert(place, change),
            }
        }
        self.complete = true;
        changed
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.store);
        out.push(u8::from(self.draining));
        put_varint(out, self.used_bytes);
        put_varint(out, self.disk_bytes.map_or(0, |it| it.saturating_add(1)));
        put_varint(out, self.cores.into());
        put_varint(out, self.loads.len() as u64);
        for load in &self.loads {
            for number in [load.shard.0, load.leased, load.nearby, load.applied] {
                put_varint(out, number);
            }
        }
        self.health.put(out);
        put_usage(out, &self.usage);
        put_varint(out, self.revision);
        out.push(u8::from(self.complete));
        put_varint(out, self.gone.len() as u64);
        self.gone.iter().for_each(|shard| put_varint(out, shard.0));
        put_varint(out, self.judged.len() as u64);
        for (store, state) in &self.judged {
            put_varint(out, store.0);
            put_bytes(out, state.name().as_bytes());
        }
        put_varint(out, self.replicas.len() as u64);
        for replica in &self.replicas {
            replica.descriptor.put(out);
            put_varint(out, replica.replica);
            let flags = [
                replica.leads,
                replica.holds_lease,
                replica.changing,
                replica.damaged,
            ];
            flags.iter().for_each(|flag| out.push(u8::from(*flag)));
            put_varint(out, replica.term);
            put_varint(out, replica.applied);
            put_varint(out, replica.log_entries);
            put_varint(out, replica.voters.len() as u64);
            replica.voters.iter().for_each(|id| put_varint(out, *id));
            put_varint(
                out,
                replica.bytes.map_or(0, |bytes| bytes.saturating_add(1)),
            );
        }
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        Some(Report {
            store: reader.varint()?,
            draining: reader.u8()? == 1,
            used_bytes: reader.varint()?,
            disk_bytes: reader.varint()?.checked_sub(1),
            cores: reader.varint()?.try_into().ok()?,
            loads: many(reader, |reader| {
                Some(ReplicaLoad {
                    shard: ShardId(reader.varint()?),
                    leased: reader.varint()?,
                    nearby: reader.varint()?,
                    applied: reader.varint()?,
                })
            })?,
            health: HealthReport::read(reader)?,
            usage: read_usage(reader)?,
            revision: reader.varint()?,
            complete: reader.u8()? == 1,
            gone: many(reader, |reader| reader.varint().map(ShardId))?,
            judged: many(reader, |reader| {
                let store = StoreId(reader.varint()?);
                let state = State::named(std::str::from_utf8(&reader.bytes()?).ok()?)?;
                Some((store, state))
            })?,
            replicas: many(reader, |reader| {
                let descriptor = ShardDescriptor::read(reader)?;
                let replica = reader.varint()?;
                let leads = reader.u8()? == 1;
                let holds_lease = reader.u8()? == 1;
                let changing = reader.u8()? == 1;
                let damaged = reader.u8()? == 1;
                Some(ReplicaReport {
                    descriptor,
                    replica,
                    leads,
                    holds_lease,
                    changing,
                    damaged,
                    term: reader.varint()?,
                    applied: reader.varint()?,
                    log_entries: reader.varint()?,
                    voters: many(reader, Reader::varint)?,
                    bytes: reader.varint()?.checked_sub(1),
                })
            })?,
        })
    }
}

fn put_usage(out: &mut Vec<u8>, usage: &Usage) {
    for number in [
        usage.cpu_millicores,
        usage.cpu_limit_millicores,
        usage.memory_bytes,
        usage.memory_limit_bytes,
        usage.disk_used_bytes,
        usage.disk_bytes,
        usage.statements_per_second,
        usage.p99_micros,
    ] {
        put_varint(out, number);
    }
}

fn read_usage(reader: &mut Reader) -> Option<Usage> {
    Some(Usage {
        cpu_millicores: reader.varint()?,
        cpu_limit_millicores: reader.varint()?,
        memory_bytes: reader.varint()?,
        memory_limit_bytes: reader.varint()?,
        disk_used_bytes: reader.varint()?,
        disk_bytes: reader.varint()?,
        statements_per_second: reader.varint()?,
        p99_micros: reader.varint()?,
    })
}
