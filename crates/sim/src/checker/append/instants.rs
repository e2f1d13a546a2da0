//! The instants at which transactions read and append, and the order that the lists and the clock give them.

use super::graph::{Graph, Kind, Vertex};
use super::lists::Lists;
use super::{Isolation, Operation, Transaction};
use std::collections::{BTreeMap, BTreeSet};

/// When a transaction does what: see [`super`]'s picture.
#[derive(Clone, Copy)]
struct Instants {
    isolation: Isolation,
    /// Nothing of it comes before this.
    begin: Vertex,
    /// The last one so far at which it reads.
    read: Vertex,
    /// Its appends are there from here on.
    commit: Vertex,
}

struct Builder<'l, 'h> {
    lists: &'l Lists<'h>,
    graph: Graph,
    /// By place in the history; only of those that count as committed.
    instants: BTreeMap<usize, Instants>,
    unseen: BTreeMap<u64, Unseen>,
    /// The lists to which transactions below SERIALIZABLE have appended.
    mixed: BTreeSet<u64>,
}

/// Appends to a list that no read shows. They come after all that are shown, nobody knows in which order.
struct Unseen {
    /// Who made them.
    writers: Vec<usize>,
    /// The vertex at `n` leads to the first `n` of them.
    ahead: Vec<Vertex>,
    /// The vertex at `n` leads to all but the last `n`.
    behind: Vec<Vertex>,
}

/// All dependencies between the transactions of a history. Their number grows with its length.
pub(super) fn dependencies(lists: &Lists<'_>) -> Graph {
    let is_lower = |txn: usize| lists.history[txn].isolation != Isolation::Serializable;
    let lower = (lists.appends()).filter(|it| is_lower(it.txn) && lists.is_committed(it.txn));
    let mut builder = Builder {
        lists,
        mixed: lower.map(|it| it.list).collect(),
        graph: Graph::default(),
        instants: BTreeMap::new(),
        unseen: BTreeMap::new(),
    };
    for (txn, of) in lists.history.iter().enumerate() {
        if lists.is_committed(txn) {
            let instants = builder.place(txn, of);
            builder.instants.insert(txn, instants);
        }
    }
    builder.add_unseen();
    builder.add_orders();
    builder.add_reads();
    builder.add_real_time();
    builder.graph
}

impl Builder<'_, '_> {
    fn place(&mut self, txn: usize, of: &Transaction) -> Instants {
        let begin = self.graph.vertex(Some(txn));
        let reads_mixed = |it: &Operation| matches!(it, Operation::Read { list, .. } if self.mixed.contains(list));
        let has_two =
            of.operations.iter().any(reads_mixed) && of.operations.iter().any(Operation::is_append);
        let commit = match of.isolation {
            Isolation::Serializable if !has_two => begin,
            _ => {
                let commit = self.graph.vertex(Some(txn));
                self.graph.edge(begin, commit, Kind::Within, 0);
                commit
            }
        };
        Instants {
            isolation: of.isolation,
            begin,
            read: begin,
            commit,
        }
    }

    /// The instant of a transaction's next read.
    fn read(&mut self, txn: usize) -> Vertex {
        let mut instants = self.instants[&txn];
        if instants.isolation == Isolation::ReadCommitted {
            let read = self.graph.vertex(Some(txn));
            self.graph.edge(instants.read, read, Kind::Within, 0);
            self.graph.edge(read, instants.commit, Kind::Within, 0);
            instants.read = read;
            self.instants.insert(txn, instants);
        }
        instants.read
    }

    fn add_orders(&mut self) {
        let lists = self.lists;
        for (list, order) in &lists.orders {
            let writers = order.iter().map(|value| lists.writer(*value));
            let writers: Vec<usize> = writers.collect();
            for pair in writers.windows(2).filter(|pair| pair[0] != pair[1]) {
                let (first, second) = (self.instants[&pair[0]], self.instants[&pair[1]]);
                // What is appended to has not changed since it was read.
                let since = match second.isolation {
                    Isolation::ReadCommitted => second.commit,
                    Isolation::RepeatableRead | Isolation::Serializable => second.begin,
                };
                self.graph
                    .edge(first.commit, since, Kind::WriteWrite, *list);
            }
            if let Some(last) = writers.last() {
                let commit = self.instants[last].commit;
                self.before_unseen(*last, commit, *list, Kind::WriteWrite);
            }
        }
    }

    fn add_reads(&mut self) {
        let lists = self.lists;
        for read in &lists.reads {
            let instant = self.read(read.txn);
            if let Some(last) = read.values.last() {
                let commit = self.instants[&lists.writer(*last)].commit;
                self.graph.edge(commit, instant, Kind::WriteRead, read.list);
            }
            let order = lists.orders[&read.list];
            self.add_validation(read.txn, read.list, order.iter().skip(read.values.len()));
            match order.get(read.values.len()) {
                Some(next) => {
                    let writer = lists.writer(*next);
                    // Whatever follows its own append comes after that one anyway.
                    if writer != read.txn {
                        let commit = self.instants[&writer].commit;
                        self.graph.edge(instant, commit, Kind::ReadWrite, read.list);
                    }
                }
                None => self.before_unseen(read.txn, instant, read.list, Kind::ReadWrite),
            }
        }
    }

    /// A SERIALIZABLE transaction with two instants commits before the first one of its level whose append it has `missed`.
    fn add_validation<'v>(&mut self, txn: usize, list: u64, missed: impl Iterator<Item = &'v u64>) {
        let own = self.instants[&txn];
        if own.isolation != Isolation::Serializable || own.begin == own.commit {
            return;
        }
        let mut writers = missed.map(|value| self.lists.writer(*value));
        let next = writers.find(|it| self.instants[it].isolation == Isolation::Serializable);
        if let Some(next) = next.filter(|it| *it != txn) {
            let commit = self.instants[&next].commit;
            self.graph.edge(own.commit, commit, Kind::ReadWrite, list);
        }
    }

    fn add_unseen(&mut self) {
        let mut writers: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        for append in self.lists.appends() {
            if !append.is_seen && self.instants.contains_key(&append.txn) {
                writers.entry(append.list).or_default().push(append.txn);
            }
        }
        for (list, mut writers) in writers {
            writers.sort_unstable();
            writers.dedup();
            let unseen = Unseen {
                ahead: self.chain(writers.iter()),
                behind: self.chain(writers.iter().rev()),
                writers,
            };
            self.unseen.insert(list, unseen);
        }
    }

    /// The vertex at `n` leads to the commits of the first `n`.
    fn chain<'w>(&mut self, writers: impl Iterator<Item = &'w usize>) -> Vec<Vertex> {
        let mut last = self.graph.vertex(None);
        let mut chain = vec![last];
        for writer in writers {
            let next = self.graph.vertex(None);
            let commit = self.instants[writer].commit;
            self.graph.edge(next, commit, Kind::Within, 0);
            self.graph.edge(next, last, Kind::Within, 0);
            chain.push(next);
            last = next;
        }
        chain
    }

    /// An instant of a transaction comes before the appends of all others that no read shows.
    fn before_unseen(&mut self, txn: usize, instant: Vertex, list: u64, kind: Kind) {
        let Some(unseen) = self.unseen.get(&list) else {
            return;
        };
        let count = unseen.writers.len();
        let place = unseen.writers.binary_search(&txn);
        let (ahead, behind) = match place {
            Ok(place) => (place, count - place - 1),
            Err(_) => (count, 0),
        };
        for next in [unseen.ahead[ahead], unseen.behind[behind]] {
            self.graph.edge(instant, next, kind, list);
        }
    }

    /// A chain of ends: each leads to the next one, and to those who began after it.
    fn add_real_time(&mut self) {
        let end = |txn: &usize| self.lists.history[*txn].interval.end;
        let ended = self.instants.iter();
        let ended = ended.filter_map(|(txn, instants)| Some((end(txn)?, instants.commit)));
        let mut ended: Vec<_> = ended.collect();
        ended.sort_unstable();
        let mut chain: Vec<Vertex> = Vec::new();
        for (_, commit) in &ended {
            let moment = self.graph.vertex(None);
            self.graph.edge(*commit, moment, Kind::RealTime, 0);
            if let Some(before) = chain.last() {
                self.graph.edge(*before, moment, Kind::RealTime, 0);
            }
            chain.push(moment);
        }
        for (txn, instants) in &self.instants {
            let begin = self.lists.history[*txn].interval.begin;
            let before = ended.partition_point(|(end, _)| *end < begin);
            if let Some(moment) = before.checked_sub(1).map(|last| chain[last]) {
                self.graph.edge(moment, instants.begin, Kind::RealTime, 0);
            }
        }
    }
}
