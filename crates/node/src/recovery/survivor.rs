//! What a stopped store has, and whether a cluster can be made of it.

use super::{BEGUN_KEY, load_timestamp, point, refused};
use crate::identity::{Identity, check_version};
use crate::manager::shards_here;
use crate::replica_record::{Presence, ReplicaRecord};
use consensus::GroupId;
use shard::{Command, provisional};
use sharding::shard_map::FIRST_SHARD;
use sharding::{ShardDescriptor, ShardMap};
use storage::Engine;
use storage::mvcc::{self, Tally};
use types::{Release, Result, Timestamp};

/// Shards that an error names.
const NAMED_SHARDS: usize = 20;

/// See the module.
#[derive(Clone, Debug)]
pub struct Survivor {
    pub identity: Identity,
    pub(super) version: Release,
    /// In the order of their keys. Missing ones as far as the store has heard of them.
    pub shards: Vec<Found>,
    /// To where a recovery goes back. [`Timestamp::MAX`]: each shard stays as it is.
    pub point: Option<Timestamp>,
    /// A recovery has begun. Then the point is that one's.
    pub is_interrupted: bool,
}

/// A shard, and what the store has of it.
#[derive(Clone, Debug)]
pub struct Found {
    pub descriptor: ShardDescriptor,
    pub condition: Condition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Whole(Tally),
    PartlyCopied,
    Damaged,
    Missing,
}

impl Survivor {
    /// Reads all rows, and writes nothing. `inconsistent`: nothing is to be undone.
    pub fn examine(engine: &dyn Engine, inconsistent: bool) -> Result<Self> {
        let (identity, version) = Identity::load(engine)?
            .ok_or_else(|| refused("the data folder has never been in a cluster"))?;
        check_version(version)?;
        let records = ReplicaRecord::load_all(engine)?;
        let begun = load_timestamp(engine, BEGUN_KEY)?;
        let point = match begun.or(inconsistent.then_some(Timestamp::MAX)) {
            Some(point) => Some(point),
            None => load_timestamp(engine, point::KEY)?.max(point_of_only_shard(engine, &records)?),
        };
        let mut survivor = Survivor {
            identity,
            version,
            shards: Vec::new(),
            point,
            is_interrupted: begun.is_some(),
        };
        for record in records {
            let condition = condition(engine, &record, point.unwrap_or(Timestamp::MAX))?;
            if condition != Condition::Missing {
                let descriptor = record.descriptor;
                survivor.shards.push(Found {
                    descriptor,
                    condition,
                });
            }
        }
        if !survivor.has_all_keys() && survivor.has_first_shard() {
            survivor.add_missing(shards_here(engine)?);
        }
        survivor
            .shards
            .sort_by_key(|it| it.descriptor.start.clone());
        Ok(survivor)
    }

    /// Whether it runs without any other store as it is.
    pub fn is_alone(&self) -> bool {
        !self.is_interrupted && self.has_all_keys() && self.whole().all(|it| it.replicas.len() == 1)
    }

    /// The point, or 55000 with the reason why the store cannot be recovered.
    pub fn check(&self) -> Result<Timestamp> {
        if !self.has_all_keys() {
            let message = format!("the data folder has no whole replica of {}", self.lacking());
            return Err(refused(message).hint(
                "Try the folder of another node, or restore a backup. Several folders cannot be combined.",
            ));
        }
        self.point.ok_or_else(|| {
            refused("the data folder has no recovery point: its shards may be of different moments").hint(
                "Try the folder of another node, or restore a backup. With --inconsistent its rows can be read out as they are.",
            )
        })
    }

    /// The timestamp of its newest version.
    pub fn newest(&self) -> Timestamp {
        self.tallies().map(|it| it.newest).max().unwrap_or_default()
    }

    /// Keys that were written above the point.
    pub fn later_keys(&self) -> u64 {
        self.tallies().map(|it| it.later_keys).sum()
    }

    pub(super) fn whole(&self) -> impl Iterator<Item = &ShardDescriptor> {
        let whole = self.shards.iter().filter(|it| it.tally().is_some());
        whole.map(|it| &it.descriptor)
    }

    fn tallies(&self) -> impl Iterator<Item = Tally> {
        self.shards.iter().filter_map(Found::tally)
    }

    fn has_all_keys(&self) -> bool {
        self.has_first_shard() && ShardMap::new(self.whole().cloned().collect()).is_ok()
    }

    fn has_first_shard(&self) -> bool {
        self.whole().any(|shard| shard.id == FIRST_SHARD)
    }

    fn add_missing(&mut self, known: Vec<ShardDescriptor>) {
        for descriptor in known {
            let mut here = self.shards.iter().map(|it| &it.descriptor);
            if !here.any(|it| it.id == descriptor.id || it.holds(&descriptor.start)) {
                let condition = Condition::Missing;
                self.shards.push(Found {
                    descriptor,
                    condition,
                });
            }
        }
    }

    fn lacking(&self) -> String {
        let lacking = self.shards.iter().filter(|it| it.tally().is_none());
        let names: Vec<String> = lacking.map(|it| it.descriptor.id.0.to_string()).collect();
        match names.len() {
            _ if !self.has_first_shard() => "shard 1, which holds the catalog".to_owned(),
            0 => "a shard that it has not heard of".to_owned(),
            1 => format!("shard {}", names[0]),
            2..=NAMED_SHARDS => format!("shards {}", names.join(", ")),
            many => format!("{many} shards"),
        }
    }
}

impl Found {
    /// `None`: it is not whole.
    pub fn tally(&self) -> Option<Tally> {
        match self.condition {
            Condition::Whole(tally) => Some(tally),
            _ => None,
        }
    }
}

fn condition(engine: &dyn Engine, record: &ReplicaRecord, at: Timestamp) -> Result<Condition> {
    let shard = &record.descriptor;
    Ok(match record.presence {
        Presence::Whole => match mvcc::tally(engine, &shard.start, shard.end.as_deref(), at) {
            Err(storage::Error::Corrupt(_)) => Condition::Damaged,
            tally => Condition::Whole(tally?),
        },
        Presence::Partial if !shard.is_empty() => Condition::PartlyCopied,
        Presence::Damaged => Condition::Damaged,
        Presence::Partial | Presence::Leaving | Presence::Gone => Condition::Missing,
    })
}

/// A shard that has all keys needs no other one's word: its log is in the order of timestamps, but for what is prepared.
fn point_of_only_shard(
    engine: &dyn Engine,
    records: &[ReplicaRecord],
) -> Result<Option<Timestamp>> {
    let has_all = |it: &ReplicaRecord| {
        it.descriptor.id == FIRST_SHARD
            && it.descriptor.end.is_none()
            && it.presence == Presence::Whole
    };
    if !records.iter().any(has_all) {
        return Ok(None);
    }
    let snapshot = engine.snapshot();
    let head = consensus::Snapshot::read(GroupId(FIRST_SHARD.0), &*snapshot)?;
    let states = provisional::states(FIRST_SHARD, &*snapshot)?;
    let is_open = states.iter().any(|it| matches!(it, Command::Prepare(_)));
    Ok((!is_open).then_some(head.applied.commit_ts))
}
