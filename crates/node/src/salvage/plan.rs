//! Which keys no living shard has, where their newest rows are, and what is to be done next.
//!
//! It goes by keys and not by shards, since a survivor may have missed splits and merges. Of the shards that have held a key, the one with
//! the highest generation had it last; of that one's replicas, the one with the most recent log has the most.

use super::{Held, Inventory};
use bytes::Bytes;
use consensus::ReplicaId;
use sharding::{ShardDescriptor, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use types::StoreId;

/// A replica, and where it is.
type Placed<'a> = (StoreId, &'a Held);

/// See the module.
pub(crate) struct Plan<'a> {
    /// In the order of their keys.
    pub(crate) gaps: Vec<Gap<'a>>,
    /// Shards that have a majority and no leader. Their logs may yet move their borders.
    pub(crate) electing: Vec<ShardId>,
    /// The replicas of shards without a majority.
    remains: Vec<Placed<'a>>,
    stores: &'a [(StoreId, Inventory)],
}

/// Keys that are to be those of one heir.
pub(crate) struct Gap<'a> {
    pub(crate) start: Bytes,
    pub(crate) end: Option<Bytes>,
    /// `None`: no whole replica has them.
    pub(crate) source: Option<Placed<'a>>,
}

/// An order, before its heir has a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Apply(ShardId),
    Discard(ShardId),
    Cut {
        from: Option<ShardId>,
        start: Bytes,
        end: Option<Bytes>,
        /// `false`: other shards have these keys.
        is_kept: bool,
    },
}

impl<'a> Plan<'a> {
    /// Of all stores that are left. Empty heirs go to the first one that can take them.
    pub(crate) fn new(stores: &'a [(StoreId, Inventory)]) -> Self {
        let mut groups: BTreeMap<ShardId, Vec<Placed<'a>>> = BTreeMap::new();
        for (store, inventory) in stores {
            for held in &inventory.replicas {
                groups
                    .entry(held.descriptor.id)
                    .or_default()
                    .push((*store, held));
            }
        }
        let leaders = groups.values().filter_map(|group| leader(group));
        let mut living: Vec<&ShardDescriptor> = leaders.map(|it| &it.descriptor).collect();
        // A store that lags gets its replica when it applies a split.
        let will_be_born = |store: StoreId, shard: &ShardDescriptor| {
            let there = stores.iter().filter(|it| it.0 == store);
            there.flat_map(|it| &it.1.replicas).any(|parent| {
                parent.descriptor.id != shard.id
                    && parent.descriptor.holds(&shard.start)
                    && parent.descriptor.generation < shard.generation
                    && electable(&groups[&parent.descriptor.id], |_, _| false).is_some()
            })
        };
        let (mut electing, mut remains) = (Vec::new(), Vec::new());
        for group in groups.values().filter(|group| leader(group).is_none()) {
            match electable(group, will_be_born) {
                Some(shard) if !living.iter().any(|it| it.has_absorbed(shard)) => {
                    electing.push(shard.id);
                    living.push(shard);
                }
                _ => remains.extend_from_slice(group),
            }
        }
        Plan {
            gaps: gaps(&living, &remains),
            electing,
            remains,
            stores,
        }
    }

    /// What can be done before the stores are surveyed again, in its order. Each step needs those before it.
    pub(crate) fn steps(&self) -> Vec<(StoreId, Step)> {
        if self.gaps.is_empty() || !self.electing.is_empty() {
            return Vec::new();
        }
        let sources = self.gaps.iter().filter_map(|gap| gap.source);
        let behind = sources.clone().filter(|it| it.1.has_unapplied).map(name);
        let applies = Vec::from_iter(behind.map(|(store, shard)| (store, Step::Apply(shard))));
        if !applies.is_empty() {
            return applies;
        }
        let sources: BTreeSet<_> = sources.map(name).collect();
        let needless = self.remains.iter().copied().filter(|it| {
            let shard = &it.1.descriptor;
            !sources.contains(&name(*it))
                && (shard.is_empty() || self.gaps.iter().any(|gap| gap.overlaps(shard)))
        });
        let discards = Vec::from_iter(
            needless
                .map(name)
                .map(|(store, shard)| (store, Step::Discard(shard))),
        );
        match discards.is_empty() {
            true => self.cuts(),
            false => discards,
        }
    }

    /// From the last keys to the first: the manager dismisses a replica as soon as a newer shard has its first key.
    fn cuts(&self) -> Vec<(StoreId, Step)> {
        let (mut steps, mut ends) = (Vec::new(), BTreeMap::new());
        let sources = self.gaps.iter().rev();
        let firsts: BTreeMap<_, _> = sources
            .filter_map(|gap| Some((name(gap.source?), &gap.start)))
            .collect();
        for gap in self.gaps.iter().rev() {
            let from = gap.source.map(|it| it.1.descriptor.id);
            let cut = |start, end, is_kept| Step::Cut {
                from,
                start,
                end,
                is_kept,
            };
            let Some(store) = gap.source.map(|it| it.0).or_else(|| self.room_for(gap)) else {
                break;
            };
            if let Some(source) = gap.source {
                let end = ends.insert(name(source), gap.start.clone());
                let end = end.or_else(|| source.1.descriptor.end.clone());
                if let Some(start) = gap.end.clone().filter(|_| end != gap.end) {
                    steps.push((store, cut(start, end, false)));
                }
            }
            steps.push((store, cut(gap.start.clone(), gap.end.clone(), true)));
            if let Some(source) = gap.source
                && *firsts[&name(source)] == gap.start
                && source.1.descriptor.start < gap.start
            {
                // What is left of it would keep copies of newer shards from this store.
                steps.push((store, Step::Discard(source.1.descriptor.id)));
            }
        }
        steps
    }

    fn room_for(&self, gap: &Gap<'_>) -> Option<StoreId> {
        let is_free = |it: &Inventory| {
            !it.replicas
                .iter()
                .any(|held| gap.overlaps(&held.descriptor))
        };
        self.stores.iter().find(|it| is_free(&it.1)).map(|it| it.0)
    }
}

impl Gap<'_> {
    fn overlaps(&self, shard: &ShardDescriptor) -> bool {
        shard.end.as_ref().is_none_or(|end| self.start < *end)
            && self.end.as_ref().is_none_or(|end| shard.start < *end)
    }
}

fn name((store, held): Placed<'_>) -> (StoreId, ShardId) {
    (store, held.descriptor.id)
}

fn has_majority(held: &Held, is_there: impl Fn(u64) -> bool) -> bool {
    let most =
        |voters: &[ReplicaId]| voters.iter().filter(|id| is_there(id.0)).count() * 2 > voters.len();
    let members = &held.membership;
    most(&members.voters) && (!members.is_joint() || most(&members.outgoing))
}

/// The replica that leads and can commit. One that has lost its followers takes itself for the leader all the same.
fn leader<'a>(group: &[Placed<'a>]) -> Option<&'a Held> {
    group.iter().map(|it| it.1).find(|held| {
        held.leads
            && held.applied.term == held.term
            && has_majority(held, |id| {
                group
                    .iter()
                    .any(|it| it.1.id == id && it.1.term <= held.term)
            })
    })
}

/// The shard, if one of its replicas can win an election. Each goes by the members that it has applied, so a majority is not enough.
fn electable<'a>(
    group: &[Placed<'a>],
    will_be_born: impl Fn(StoreId, &ShardDescriptor) -> bool,
) -> Option<&'a ShardDescriptor> {
    let whole = || group.iter().map(|it| it.1).filter(|it| it.is_whole);
    let can_win = |candidate: &Held| {
        let (shard, members) = (&candidate.descriptor, &candidate.membership);
        let gives_vote = |id| {
            whole().any(|it| it.id == id && recency(it) <= recency(candidate))
                || (shard.replicas.iter()).any(|it| it.id == id && will_be_born(it.store, shard))
        };
        let mut voters = members.voters.iter().chain(&members.outgoing);
        voters.any(|id| id.0 == candidate.id) && has_majority(candidate, gives_vote)
    };
    let newest = whole().max_by_key(|it| it.applied)?;
    whole().any(can_win).then_some(&newest.descriptor)
}

/// As Raft compares logs.
fn recency(held: &Held) -> (u64, u64) {
    (held.last.term, held.last.index)
}

fn gaps<'a>(living: &[&ShardDescriptor], remains: &[Placed<'a>]) -> Vec<Gap<'a>> {
    // At each border, by how many the living shards that hold a key become more.
    let mut borders = BTreeMap::from([(Bytes::new(), 0_i64)]);
    let dead = remains.iter().map(|it| (&it.1.descriptor, 0));
    for (shard, count) in living.iter().map(|it| (*it, 1)).chain(dead) {
        *borders.entry(shard.start.clone()).or_default() += count;
        if let Some(end) = &shard.end {
            *borders.entry(end.clone()).or_default() -= count;
        }
    }
    let ends = borders.keys().skip(1).cloned().map(Some).chain([None]);
    let (mut gaps, mut holders) = (Vec::<Gap<'a>>::new(), 0_i64);
    for ((start, more), end) in borders.iter().zip(ends) {
        holders += more;
        if holders > 0 {
            continue;
        }
        let source = source(start, remains);
        match gaps.last_mut() {
            Some(last)
                if last.end.as_ref() == Some(start)
                    && last.source.map(name) == source.map(name) =>
            {
                last.end = end
            }
            _ => gaps.push(Gap {
                start: start.clone(),
                end,
                source,
            }),
        }
    }
    gaps
}

fn source<'a>(key: &[u8], remains: &[Placed<'a>]) -> Option<Placed<'a>> {
    let holders =
        (remains.iter().copied()).filter(|it| it.1.is_whole && it.1.descriptor.holds(key));
    let (_, newest) = holders
        .clone()
        .max_by_key(|it| it.1.descriptor.generation)?;
    let replicas = holders.filter(|it| it.1.descriptor.id == newest.descriptor.id);
    // The log may end with a change of members that gives a majority back. A follower could not use that while its leader stays.
    replicas.max_by_key(|(_, it)| (recency(it), it.leads, it.applied))
}
