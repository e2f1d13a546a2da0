//! The rows that a vector index finds near a query, and the bound that tells it which are still of use.

use super::kept::Rows;
use super::{Consumer, Execution, Flow, range_of};
use crate::direct::Scalar;
use crate::direct::cursor::rest_of;
use crate::monitor::Use;
use crate::rows::cost;
use crate::rows::plan::{Limit, Nearest, Node, Radius};
use crate::rows::value::Slot;
use crate::table_codec::{Access, prefix_span};
use crate::vectors::{Effort, Next, Search};
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use txn::kv::Span;
use types::Datum;
use types::packed::vector::Elements;

const PAGE_ROWS: usize = 2048;
/// pgvector's defaults.
const EF_SEARCH: usize = 40;
const IVFFLAT_LISTS: usize = 100;
/// With this a search finds at least as much as a graph does with the same `hnsw.ef_search`.
const DEPTH_PER_EF: usize = 2;
/// Lists that are asked for together when another node has them, and rows beyond twice those that are wanted.
const LISTS_AHEAD: usize = 8;
const ROWS_AHEAD: usize = 8;

/// Infinite for NULL and NaN, which come after all others.
#[derive(PartialEq)]
struct Distance(f64);

impl<'e> Execution<'e> {
    pub(super) fn nearest(
        &mut self,
        node: &Node,
        nearest: &Nearest,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        if let Some(partitions) = &nearest.scan.path.partitions {
            // Each has lists of its own. They share the bound.
            let (selection, mut own) = (
                partitions.pruning.select(&self.slots, self.ctx),
                nearest.clone(),
            );
            return selection.leaves().try_for_each(|leaf| {
                own.scan.path = nearest.scan.path.in_leaf(leaf)?;
                self.nearest(node, &own, consumer)
            });
        }
        let (scan, rows) = (
            &nearest.scan,
            range_of(&nearest.limit, &self.slots, self.ctx)?.end,
        );
        let query = self.evaluate(&nearest.query)?;
        let Some(mut search) = self.search(nearest, &query, rows)? else {
            return self.scan(node, scan, consumer);
        };
        let table = scan.path.codec.table();
        self.note_scan(table.oid, Use::IndexScan(table.indexes[nearest.index].oid));
        let radii = nearest.radii.iter();
        let radius = radii
            .filter_map(|it| self.radius(it, &query))
            .fold(f64::INFINITY, f64::min);
        let (codec, mut memory) = (&scan.path.codec, Rows::new(0));
        let buckets = codec.spans(Access::Secondary(nearest.index));
        // While answers are missing this attempt is void, and only asks for what the next one is likely to need.
        let mut last_row = None;
        loop {
            let (bound, waiting) = (self.distance(nearest.bound), self.reads.waiting());
            match search.next(bound.min(radius)) {
                Next::End => return Ok(()),
                Next::List(list) => {
                    self.list(&buckets, list, &mut search)?;
                    if self.reads.waiting() > waiting {
                        return self.ask_ahead(&buckets, &mut search);
                    }
                    let more = search.bytes().saturating_sub(memory.bytes);
                    self.hold_with(&mut memory, more)?;
                }
                Next::Row(suffix) => {
                    let key = codec.row_key_of_suffix(suffix);
                    if let Some(row) = self.get(&key)? {
                        self.row(node, scan, &key, &row)?;
                        consumer(self)?;
                    }
                    let given = search.rows_given();
                    if self.reads.waiting() > waiting {
                        last_row.get_or_insert(given.max(rows).saturating_mul(2));
                    }
                    if last_row.is_some_and(|last| given.saturating_sub(ROWS_AHEAD) >= last) {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Keeps the distance of the last row that the limit takes in a slot, and passes over rows that are farther.
    pub(super) fn bound(
        &mut self,
        (distance, bound): (Slot, Slot),
        limit: &Limit,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let (wanted, mut nearest) = (
            range_of(limit, &self.slots, self.ctx)?.end,
            BinaryHeap::new(),
        );
        self.slots[bound] = Datum::Null;
        self.run(input, &mut |it| {
            if it.distance(distance) > it.distance(bound) {
                return Ok(());
            }
            nearest.push(Distance(it.distance(distance)));
            if nearest.len() > wanted {
                nearest.pop();
            }
            if let Some(last) = nearest.peek().filter(|_| nearest.len() == wanted) {
                it.slots[bound] = Datum::Float8(last.0);
            }
            consumer(it)
        })
    }

    fn distance(&self, slot: Slot) -> f64 {
        match self.slots[slot] {
            Datum::Float8(distance) if !distance.is_nan() => distance,
            _ => f64::INFINITY,
        }
    }

    /// What is wrong with the condition is said when a row is tested.
    fn radius(&self, radius: &Radius, query: &Datum) -> Option<f64> {
        let number = |scalar: &Scalar| match self.eval(scalar) {
            Ok(Datum::Float8(number)) => Some(number),
            _ => None,
        };
        self.eval(&radius.query).ok().filter(|it| it == query)?;
        match &radius.from {
            Some(from) => Some(number(from)? - number(&radius.limit)?),
            None => number(&radius.limit),
        }
    }

    /// `None`: the table is to be read. What is wrong with the query is said when the first distance is computed.
    fn search<'n>(
        &mut self,
        nearest: &'n Nearest,
        query: &Datum,
        rows: usize,
    ) -> Flow<Option<Search<'n>>> {
        let index = nearest.scan.path.codec.index_descriptor(nearest.index);
        let setting = |name| self.ctx.effects.setting(name);
        let is_off = setting("enable_indexscan").is_some_and(|it| it == "off");
        let Some(vectors) = index
            .vector()
            .filter(|it| !is_off && it.complete_since.is_none_or(|at| self.ctx.view.at.0 >= at))
        else {
            return Ok(None);
        };
        let number = |text: Option<String>| text.and_then(|it| it.parse::<usize>().ok());
        let (ef_search, probes) = match index.method == "hnsw" {
            true => (number(setting("hnsw.ef_search")), None),
            false => (None, number(setting("ivfflat.probes"))),
        };
        let lists = index.tuning.options.iter().find(|it| it.0 == "lists");
        let lists = number(lists.map(|it| it.1.clone())).unwrap_or(IVFFLAT_LISTS);
        let effort = Effort {
            rows,
            depth: DEPTH_PER_EF * ef_search.unwrap_or(EF_SEARCH),
            // A search that probes all lists that the definition names reads all that there are.
            share: match probes.unwrap_or(1) {
                probes if probes > 1 || lists == 1 => probes as f64 / lists as f64,
                _ => 0.0,
            },
        };
        self.spend(vectors.centroids.count(nearest.dimensions) as f64 * cost::PASS)?;
        let query = Elements::of(query).filter(|it| it.dimensions() == nearest.dimensions);
        Ok(query.and_then(|query| Search::new(vectors, query.to_vec(), effort)))
    }

    /// `buckets`: the spans of the whole index.
    fn list(&mut self, buckets: &[Span], list: u16, search: &mut Search<'_>) -> Flow {
        for bucket in buckets {
            let prefix = [&bucket.start[..], &list.to_be_bytes()].concat();
            let mut next = Some(prefix_span(&prefix));
            while let Some(span) = next {
                let mut entries = 0.0;
                let mut add = |key: &[u8], code: &[u8]| {
                    entries += 1.0;
                    search.add(&key[prefix.len()..], code)
                };
                let resume = self
                    .reads
                    .visit(&self.ctx.view, &span, PAGE_ROWS, &mut add)?;
                self.spend(cost::SEEK + entries * cost::CODE)?;
                next = rest_of(span, resume, false);
            }
        }
        Ok(())
    }

    /// Asks for as many lists again as were read.
    fn ask_ahead(&mut self, buckets: &[Span], search: &mut Search<'_>) -> Flow {
        for _ in 1..search.lists_read().max(LISTS_AHEAD) {
            match search.next_list() {
                Some(list) => self.list(buckets, list, search)?,
                None => break,
            }
        }
        Ok(())
    }
}

impl Eq for Distance {}

impl PartialOrd for Distance {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Distance {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}
