//! The rows that meet a query over terms, in the order of their keys, bucket after bucket.
//!
//! Each list is asked for its first row that is not before the best candidate so far (a leapfrog join). So a rare term leads, and of a
//! common one only the pages are read that the rare one points into.
//!
//! A search reads nothing itself. It says which pages it needs, and its executor brings them in its own way.

use super::gathered::Gathered;
use super::list::{List, Posting, Read, Sought};
use super::query::Query;
use crate::table_codec::{Access, TableCodec};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;
use txn::kv::{Key, ScanPage, Span};
use types::{Result, Timestamp};

/// Keys in the pages of all lists together, and bytes of what is gathered for all prefixes.
const MAX_KEYS: usize = 4096;
const MAX_GATHERED_BYTES: usize = 16 << 20;
/// Rows in the first page of a bucket that is read whole, and in any.
const FIRST_PAGE_ROWS: usize = 64;
const MAX_PAGE_ROWS: usize = 4096;

/// See the module.
pub struct Search {
    query: Query,
    /// The query holds for just the rows that the condition holds for.
    is_exact: bool,
    /// Those that are not begun: the keys of the index, and those of the rows.
    buckets: VecDeque<(Span, Span)>,
    place: Key,
    state: State,
    lists: Lists,
}

/// What a search comes to next.
pub enum Step<'a> {
    /// Each of these pages is to be given to [`Search::supply`] with its number before the search goes on.
    Read(Vec<(usize, Read)>),
    /// A row as index entries name it; it may be gone. It meets the condition if it was last written at or before the timestamp, and else
    /// is to be tested.
    Row(&'a [u8], Timestamp),
    /// Stored rows, all to be tested: the query does not narrow them down.
    Rows(Arc<ScanPage>),
    End,
}

enum State {
    BetweenBuckets,
    /// `rows`: the bucket's, until it is known that the query narrows them down. Rows before `target` are done.
    Joining {
        root: Node,
        rows: Option<Span>,
        target: Vec<u8>,
    },
    /// The page that was asked for last, and what it has brought.
    Scanning(Read, Option<Arc<ScanPage>>),
}

/// A query whose terms are numbers of lists.
enum Node {
    List(usize),
    AtLeast(usize, Vec<Node>),
}

#[derive(Clone, Copy)]
enum Place {
    /// At the current row of this list.
    At(usize),
    End,
    Waiting,
}

enum Source {
    Term(List),
    Prefix(Gathered),
}

#[derive(Default)]
struct Lists {
    sources: Vec<Source>,
    /// The current row of each; empty if it has none.
    postings: Vec<Posting>,
    wanted: Vec<(usize, Read)>,
}

impl Search {
    pub(super) fn new(codec: &TableCodec, index: usize, query: Query, is_exact: bool) -> Search {
        let entries = codec.spans(Access::Secondary(index)).into_iter();
        Search::within(
            query,
            is_exact,
            entries.zip(codec.spans(Access::Primary)).collect(),
        )
    }

    fn within(query: Query, is_exact: bool, buckets: VecDeque<(Span, Span)>) -> Search {
        Search {
            query,
            is_exact,
            place: buckets
                .front()
                .map_or_else(Key::new, |(entries, _)| entries.start.clone()),
            buckets,
            state: State::BetweenBuckets,
            lists: Lists::default(),
        }
    }

    /// Of a new search: the same one in a table that is stored alike, and has the spans that `moved` gives.
    pub fn moved(&self, moved: impl Fn(&Span) -> Span) -> Search {
        let buckets = self
            .buckets
            .iter()
            .map(|(entries, rows)| (moved(entries), moved(rows)));
        Search::within(self.query.clone(), self.is_exact, buckets.collect())
    }

    /// A key in its index, which tells the table: see [`TableCodec::row_key_of_entry`].
    pub fn place(&self) -> Key {
        self.place.clone()
    }

    /// Of a new search: leaves out the other buckets.
    pub fn keep_within(&mut self, bucket: &Span) {
        self.buckets
            .retain(|(_, rows)| rows.start.starts_with(&bucket.start));
    }

    /// Takes a page of [`Step::Read`]. `is_far`: it had to be waited for, so that fewer and longer ones are better.
    pub fn supply(&mut self, number: usize, page: Arc<ScanPage>, is_far: bool) -> Result<()> {
        if let State::Scanning(_, brought) = &mut self.state {
            *brought = Some(page);
            return Ok(());
        }
        match &mut self.lists.sources[number] {
            Source::Term(list) => list.supply(page, is_far),
            Source::Prefix(gathered) => {
                let next = gathered.supply(&page)?;
                self.lists.wanted.extend(next.map(|read| (number, read)));
            }
        }
        Ok(())
    }

    /// Takes no longer than it takes to go through the pages that it has.
    pub fn step(&mut self) -> Result<Step<'_>> {
        loop {
            if !self.lists.wanted.is_empty() {
                return Ok(Step::Read(std::mem::take(&mut self.lists.wanted)));
            }
            match &mut self.state {
                State::BetweenBuckets => match self.buckets.pop_front() {
                    Some((entries, rows)) => self.begin(&entries.start, rows),
                    None => return Ok(Step::End),
                },
                State::Scanning(read, brought) => {
                    let Some(page) = brought.take() else {
                        return Ok(Step::Read(vec![(0, read.clone())]));
                    };
                    match page.resume.clone().filter(|start| *start < read.0.end) {
                        Some(start) => {
                            (read.0.start, read.1) = (start, MAX_PAGE_ROWS.min(2 * read.1))
                        }
                        None => self.state = State::BetweenBuckets,
                    }
                    return Ok(Step::Rows(page));
                }
                State::Joining { root, rows, target } => {
                    if let Some(rows) = rows.take().filter(|_| !root.narrows(&self.lists)) {
                        self.state = State::Scanning((rows, FIRST_PAGE_ROWS), None);
                        continue;
                    }
                    match root.seek(&mut self.lists, target)? {
                        Place::Waiting => {}
                        Place::End => {
                            // What some lists have asked for is of no use if another one has ended.
                            self.lists.wanted.clear();
                            self.state = State::BetweenBuckets;
                        }
                        Place::At(list) => {
                            let row = &self.lists.postings[list].row;
                            target.clone_from(row);
                            target.push(0);
                            let own = self.lists.postings.iter().filter(|it| it.row == *row);
                            let sure = own.map(|it| it.true_until).min();
                            let sure = sure.filter(|_| self.is_exact).unwrap_or(Timestamp::ZERO);
                            return Ok(Step::Row(&self.lists.postings[list].row, sure));
                        }
                    }
                }
            }
        }
    }

    /// Begins the bucket in which the index's keys have this prefix.
    fn begin(&mut self, prefix: &[u8], rows: Span) {
        self.lists = Lists::default();
        let count = self.query.terms().max(1);
        self.state = State::Joining {
            root: self.lists.node(&self.query, prefix, count),
            rows: Some(rows),
            target: Vec::new(),
        };
    }
}

impl Lists {
    /// Adds the lists of a query, and wants their first pages. `count`: how many lists share the memory.
    fn node(&mut self, query: &Query, prefix: &[u8], count: usize) -> Node {
        let (source, read) = match query {
            Query::AtLeast(least, parts) => {
                let parts = parts.iter().map(|part| self.node(part, prefix, count));
                return Node::AtLeast(*least, parts.collect());
            }
            Query::Term(term) => {
                let (list, read) = List::new([prefix, term].concat(), MAX_KEYS.div_ceil(count));
                (Source::Term(list), read)
            }
            Query::Prefix(start) => {
                let room = MAX_GATHERED_BYTES / count;
                let (gathered, read) = Gathered::new(&[prefix, start].concat(), room);
                (Source::Prefix(gathered), read)
            }
        };
        let number = self.sources.len();
        self.wanted.push((number, read));
        self.sources.push(source);
        self.postings.push(Posting::default());
        Node::List(number)
    }

    fn seek(&mut self, number: usize, target: &[u8]) -> Result<Place> {
        let posting = &mut self.postings[number];
        if !posting.row.is_empty() && &posting.row[..] >= target {
            return Ok(Place::At(number));
        }
        posting.row.clear();
        let sought = match &mut self.sources[number] {
            Source::Term(list) => list.seek(target, posting)?,
            Source::Prefix(gathered) => gathered.seek(target, posting),
        };
        Ok(match sought {
            Sought::Found => Place::At(number),
            Sought::End => Place::End,
            Sought::Needs(read) => {
                self.wanted.push((number, read));
                Place::Waiting
            }
        })
    }

    fn row(&self, number: usize) -> &[u8] {
        &self.postings[number].row
    }
}

impl Node {
    /// Whether each of its rows is in a list.
    fn narrows(&self, lists: &Lists) -> bool {
        match self {
            Node::List(number) => {
                !matches!(&lists.sources[*number], Source::Prefix(it) if it.has_overflowed())
            }
            Node::AtLeast(least, parts) => {
                parts.iter().filter(|part| !part.narrows(lists)).count() < *least
            }
        }
    }

    /// Its first row that is not before `target`. Lists pass only rows that are of no use, so after a wait it is simply asked again.
    fn seek(&self, lists: &mut Lists, target: &[u8]) -> Result<Place> {
        match self {
            Node::List(number) => lists.seek(*number, target),
            Node::AtLeast(least, parts) if *least == parts.len() => in_all(parts, lists, target),
            Node::AtLeast(least, parts) => in_some(*least, parts, lists, target),
        }
    }
}

type Target = SmallVec<[u8; 32]>;

/// The parts take turns, so that the rarest is asked once in each round.
fn in_all(parts: &[Node], lists: &mut Lists, target: &[u8]) -> Result<Place> {
    let (mut target, mut agreed) = (Target::from_slice(target), 0);
    for part in parts.iter().cycle() {
        let place = part.seek(lists, &target)?;
        let Place::At(list) = place else {
            return Ok(place);
        };
        if lists.row(list) != &target[..] {
            (target, agreed) = (Target::from_slice(lists.row(list)), 0);
        }
        agreed += 1;
        if agreed == parts.len() {
            return Ok(place);
        }
    }
    Ok(Place::End)
}

/// No row before the nth lowest of the parts' rows is in n of them.
fn in_some(least: usize, parts: &[Node], lists: &mut Lists, target: &[u8]) -> Result<Place> {
    let mut target = Target::from_slice(target);
    loop {
        let (mut places, mut waits) = (SmallVec::<[usize; 32]>::new(), false);
        for part in parts {
            match part.seek(lists, &target)? {
                Place::At(list) => places.push(list),
                Place::End => {}
                Place::Waiting => waits = true,
            }
        }
        if waits {
            return Ok(Place::Waiting);
        } else if places.len() < least {
            return Ok(Place::End);
        }
        let (lower, nth, _) = places.select_nth_unstable_by_key(least - 1, |list| lists.row(*list));
        if lower.iter().all(|list| lists.row(*list) == lists.row(*nth)) {
            return Ok(Place::At(*nth));
        }
        target = Target::from_slice(lists.row(*nth));
    }
}
