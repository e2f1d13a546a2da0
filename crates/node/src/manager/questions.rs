//! What a store is asked about the shards that it leads: where to cut one, which hotspots and clients they have, how one is being moved, to
//! give that move up, and to close a timestamp.
//!
//! Samples stay where they are taken; only what follows from them is sent.

use super::Manager;
use super::wire::{many, put_move, read_move};
use bytes::Bytes;
use cluster::Busiest;
use cluster::affinity::{self, Piece};
use cluster::rebalance::Move;
use futures::future::{Either, join_all, select};
use membership::service::Intent;
use shard::Replica;
use sharding::key_load::{self, Finding, Hotspot, HotspotKind};
use sharding::{ShardDescriptor, ShardId};
use std::sync::Arc;
use std::time::Duration;
use storage::{Keyspace, mvcc};
use types::codec::{Reader, put_bytes, put_varint};
use types::key::{index_prefix, split_index_prefix};
use types::service::Part;
use types::{Result, StoreId, Timestamp};

const CUTS: u8 = Part::Balance as u8;
const FINDINGS: u8 = Part::Balance as u8 + 1;
const CANCEL: u8 = Part::Balance as u8 + 2;
const MOVE: u8 = Part::Balance as u8 + 3;
const CLIENTS: u8 = Part::Balance as u8 + 4;
pub(super) const CLOSE: u8 = Part::Balance as u8 + 5;
const PIECES: u8 = Part::Balance as u8 + 6;

/// How long a store may take to answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// An index grows at its end only if its last entry is younger than this.
const GROWN_MILLIS: u64 = 10_000;
/// Findings of one store: those with the most load.
const MOST_FINDINGS: usize = 100;

const KINDS: [HotspotKind; 3] = [
    HotspotKind::ReadKey,
    HotspotKind::WrittenKey,
    HotspotKind::GrowingEnd,
];

impl Manager {
    /// Keys before which to split a shard into at most so many pieces. None: no cut helps, or the store does not answer.
    pub(super) async fn ask_for_cuts(
        &self,
        holder: StoreId,
        shard: ShardId,
        pieces: usize,
    ) -> Vec<Bytes> {
        let mut answer = self.question(holder, CUTS, &[shard.0, pieces as u64]).await;
        many(&mut answer, Reader::bytes).unwrap_or_default()
    }

    /// The parts of a shard that the gateways of these stores use. None: it has no such parts, or the store does not answer.
    pub(super) async fn ask_for_pieces(
        &self,
        holder: StoreId,
        shard: ShardId,
        stores: &[StoreId],
    ) -> Vec<Piece> {
        let mut numbers = vec![shard.0, stores.len() as u64];
        numbers.extend(stores.iter().map(|store| store.0));
        let mut answer = self.question(holder, PIECES, &numbers).await;
        let read = |reader: &mut Reader| {
            let (start, gateway) = (reader.bytes()?, StoreId(reader.varint()?));
            Some(Piece { start, gateway })
        };
        many(&mut answer, read).unwrap_or_default()
    }

    /// The hotspots on all stores that answer, the greatest first.
    pub(crate) async fn findings(&self) -> Result<Vec<Finding>> {
        let nodes = self.rows.nodes().await?.into_iter();
        let present = nodes.filter(|node| node.intent != Intent::Gone);
        let answers = join_all(present.map(|node| self.question(node.store, FINDINGS, &[]))).await;
        let answers = answers.into_iter();
        let found = answers.filter_map(|mut answer| many(&mut answer, read_finding));
        let mut found: Vec<Finding> = found.flatten().collect();
        found.sort_by(|a, b| b.cores.total_cmp(&a.cores));
        Ok(found)
    }

    /// Of the busy shards that the store leads, by what their lease holder does.
    pub(super) async fn ask_for_clients(&self, holder: StoreId) -> Vec<(ShardId, Busiest)> {
        let mut answer = self.question(holder, CLIENTS, &[]).await;
        let read = |reader: &mut Reader| {
            let (shard, store) = (ShardId(reader.varint()?), StoreId(reader.varint()?));
            let share = f64::from_bits(reader.varint()?);
            Some((shard, Busiest { store, share }))
        };
        many(&mut answer, read).unwrap_or_default()
    }

    /// The move of the shard that its leader is carrying out. `None` also if the store does not answer.
    pub(super) async fn ask_for_move(&self, leader: StoreId, shard: ShardId) -> Option<Move> {
        read_move(&mut self.question(leader, MOVE, &[shard.0]).await)
    }

    /// The move itself says whether it was in time.
    pub(super) async fn ask_to_cancel(&self, leader: StoreId, shard: ShardId) {
        self.question(leader, CANCEL, &[shard.0]).await;
    }

    /// The answer; empty if there is none.
    pub(super) async fn question(&self, store: StoreId, kind: u8, numbers: &[u64]) -> Reader {
        let mut frame = vec![kind];
        numbers.iter().for_each(|it| put_varint(&mut frame, *it));
        if store == self.identity.store {
            return Reader::new(self.answer_question(frame.into()));
        }
        let call = self.transport.call(store, frame.into());
        match select(call, self.env.clock.sleep(PATIENCE)).await {
            Either::Left((Ok(answer), _)) => Reader::new(answer),
            _ => Reader::new(Bytes::new()),
        }
    }

    /// What is malformed, or about a shard that is led elsewhere, is answered by nothing.
    pub(crate) fn answer_question(&self, frame: Bytes) -> Bytes {
        let answer = self.try_to_answer(Reader::new(frame));
        answer.unwrap_or_default().into()
    }

    fn try_to_answer(&self, mut question: Reader) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        match question.u8()? {
            CUTS => {
                let replica = self.led(ShardId(question.varint()?))?;
                let cuts = self.cuts(&replica, question.varint()?.try_into().ok()?);
                put_varint(&mut out, cuts.len() as u64);
                cuts.iter().for_each(|cut| put_bytes(&mut out, cut));
            }
            PIECES => {
                let replica = self.led(ShardId(question.varint()?));
                let replica = replica.filter(|it| !it.load.is_fading())?;
                let stores = many(&mut question, |it| it.varint().map(StoreId))?;
                let pieces =
                    affinity::pieces(&replica.load.samples(), &replica.descriptor(), &stores);
                put_varint(&mut out, pieces.len() as u64);
                for piece in pieces {
                    put_bytes(&mut out, &piece.start);
                    put_varint(&mut out, piece.gateway.0);
                }
            }
            FINDINGS => {
                let found = self.own_findings();
                put_varint(&mut out, found.len() as u64);
                found.iter().for_each(|it| put_finding(&mut out, it));
            }
            CLIENTS => {
                let shards = self.own_loads().into_iter().map(|load| load.shard);
                let busiest = |shard| Some((shard, self.led(shard)?.load.busiest_gateway()?));
                let found: Vec<_> = shards.filter_map(busiest).collect();
                put_varint(&mut out, found.len() as u64);
                for (shard, (store, share)) in found {
                    for number in [shard.0, store.0, share.to_bits()] {
                        put_varint(&mut out, number);
                    }
                }
            }
            CLOSE => return self.close_here(question),
            CANCEL => self.led(ShardId(question.varint()?))?.cancel_move(),
            MOVE => {
                let shard = ShardId(question.varint()?);
                put_move(&mut out, self.carrying_out.lock().get(&shard)?);
            }
            _ => return None,
        }
        Some(out)
    }

    fn led(&self, shard: ShardId) -> Option<Arc<Replica>> {
        let replica = self.registry.replicas.get(shard);
        replica.filter(|replica| replica.leader() == Some(self.identity.store))
    }

    /// A sampled key may be a lock's, or the bound of a scan. A shard begins at the next key that is stored.
    fn cuts(&self, replica: &Replica, pieces: usize) -> Vec<Bytes> {
        if replica.load.is_fading() {
            return Vec::new();
        }
        let shard = replica.descriptor();
        let sampled = key_load::cuts(&replica.load.samples(), &shard, pieces);
        let snapshot = self.shards.engine.snapshot();
        let stored = sampled.iter().filter_map(|cut| {
            let [(_, range), _] = mvcc::span_ranges(cut, shard.end.as_deref());
            let (key, _) = snapshot.scan(Keyspace::Data, range, false).next()?.ok()?;
            Some(Bytes::copy_from_slice(&key))
        });
        let mut cuts: Vec<Bytes> = stored.collect();
        cuts.dedup();
        cuts
    }

    fn own_findings(&self) -> Vec<Finding> {
        let least = self.options.load.finest_cores(self.options.cores, 0.0);
        let mut found = Vec::new();
        for load in self.own_loads() {
            let Some(replica) = self.led(load.shard).filter(|_| load.cores() >= least) else {
                continue;
            };
            let shard = replica.descriptor();
            for hotspot in key_load::hotspots(&replica.load.samples(), &shard) {
                let cores = load.cores() * hotspot.share;
                let is_key = hotspot.kind != HotspotKind::GrowingEnd;
                if cores >= least && (is_key || self.has_grown(&shard, &hotspot.key)) {
                    found.push(Finding {
                        hotspot,
                        shard: (*shard).clone(),
                        cores,
                    });
                }
            }
        }
        found.sort_by(|a, b| b.cores.total_cmp(&a.cores));
        found.truncate(MOST_FINDINGS);
        found
    }

    /// Whether the last entry of this key's index is in the shard, and new. An update of all rows in their order ascends, too.
    fn has_grown(&self, shard: &ShardDescriptor, key: &[u8]) -> bool {
        let Some((table, index, _)) = split_index_prefix(key) else {
            return false;
        };
        let end = index_prefix(table, index.saturating_add(1));
        if shard.end.as_ref().is_some_and(|last| last[..] < end[..]) {
            return false;
        }
        let snapshot = self.shards.engine.snapshot();
        let last = mvcc::scan(&*snapshot, key, &end, Timestamp::MAX, true, 1, usize::MAX);
        let now = self.time.peek();
        let is_new = |(.., written): &(_, _, Timestamp)| written.plus_millis(GROWN_MILLIS) >= now;
        last.is_ok_and(|page| page.rows.iter().any(is_new))
    }
}

fn put_finding(out: &mut Vec<u8>, finding: &Finding) {
    out.push(finding.hotspot.kind as u8);
    put_bytes(out, &finding.hotspot.key);
    put_varint(out, finding.hotspot.share.to_bits());
    finding.shard.put(out);
    put_varint(out, finding.cores.to_bits());
}

fn read_finding(reader: &mut Reader) -> Option<Finding> {
    Some(Finding {
        hotspot: Hotspot {
            kind: *KINDS.get(usize::from(reader.u8()?))?,
            key: reader.bytes()?,
            share: f64::from_bits(reader.varint()?),
        },
        shard: ShardDescriptor::read(reader)?,
        cores: f64::from_bits(reader.varint()?),
    })
}
