//! The changes of the followed tables between two timestamps: read by key, given by time.
//!
//! Within one commit, messages come first; then tables are emptied; then rows are deleted, updated and inserted. So a unique value that went from a
//! deleted row to a new one is free when it is needed. Older tables come first, and last for deletions: mostly they are the
//! ones that foreign keys refer to.

use super::messages;
use super::source::Source;
use super::swaps::Swaps;
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::table_codec::Access;
use futures::TryStreamExt;
use logical::{Emitted, Encoder};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use txn::Sorter;
use txn::history::{HistoryRequest, KeyChange};
use txn::kv::{Span, Value};
use types::{Result, Timestamp, key};

/// Spans in one question to the shards.
const REQUEST_SPANS: usize = 4096;

/// Where the key of a change has its kind.
const KIND_AT: usize = 8;
/// Kinds of changes in their order.
const MESSAGE: u8 = 0;
const TRUNCATE: u8 = 1;
const DELETE: u8 = 2;
const UPDATE: u8 = 3;
const INSERT: u8 = 4;

/// What a stream tells.
pub enum Event {
    /// A row as it is stored, before and after; one of them may be missing.
    Row {
        at: Timestamp,
        source: Arc<Source>,
        before: Option<Value>,
        after: Option<Value>,
    },
    Truncate {
        at: Timestamp,
        sources: Vec<Arc<Source>>,
    },
    Message(Timestamp, Emitted),
    /// All commits up to here have been told.
    Passed(Timestamp),
}

impl Event {
    pub(super) fn at(&self) -> Timestamp {
        let (Event::Row { at, .. }
        | Event::Truncate { at, .. }
        | Event::Message(at, _)
        | Event::Passed(at)) = self;
        *at
    }

    /// The encoder has ended all earlier transactions.
    pub(super) fn encode(self, encoder: &mut Encoder) -> Result<()> {
        match self {
            Event::Row {
                at,
                source,
                before,
                after,
            } => {
                let [old, new] = source.images(before.as_deref(), after.as_deref())?;
                encoder.row(at, &source.relation, old.as_deref(), new.as_deref())?;
            }
            Event::Truncate { at, sources } => {
                let relations = sources.iter().map(|it| Arc::clone(&it.relation));
                encoder.truncate(at, &relations.collect::<Vec<_>>());
            }
            Event::Message(at, emitted) => encoder.message(at, emitted),
            Event::Passed(_) => {}
        }
        Ok(())
    }
}

/// The time in which the rows of a table are read under one definition: above `after` and not above `upto`.
pub(super) struct Stretch {
    pub source: Arc<Source>,
    pub after: Timestamp,
    pub upto: Timestamp,
}

/// What is to be read for a window.
#[derive(Default)]
pub(super) struct Outline {
    /// Those of one table follow each other in time.
    pub stretches: Vec<Stretch>,
    pub truncates: BTreeMap<Timestamp, Vec<Arc<Source>>>,
    /// Tables, each with the commit after which it is not followed.
    pub ends: BTreeSet<(ObjectId, Timestamp)>,
    /// Stretches whose rows are all deleted by the commit at that timestamp.
    deletions: Vec<(usize, Timestamp)>,
}

impl Outline {
    /// The commit at `at` has given up all rows that the table had under this definition.
    pub fn delete_all(&mut self, source: &Arc<Source>, at: Timestamp) {
        self.deletions.push((self.stretches.len(), at));
        self.stretches.push(Stretch {
            source: Arc::clone(source),
            after: at.prev(),
            upto: at.prev(),
        });
    }
}

/// Keys of the sorter: timestamp · kind · table · a counter. Values: stretch · length of the old row · old row · new row.
pub(super) struct Window {
    pub upto: Timestamp,
    outline: Outline,
    sorted: Sorter,
    count: u64,
}

impl Window {
    pub async fn read(instance: &Instance, outline: Outline, upto: Timestamp) -> Result<Window> {
        let mut window = Window {
            upto,
            outline,
            sorted: Sorter::new(&instance.coordinator),
            count: 0,
        };
        for at in window.outline.truncates.keys() {
            let key = [&at.0.to_be_bytes()[..], &[TRUNCATE]].concat();
            window.sorted.push(key, Vec::new())?;
        }
        let mut by_data_id: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
        for (number, stretch) in window.outline.stretches.iter().enumerate() {
            let data_id = stretch.source.table().data_id;
            by_data_id.entry(data_id).or_default().push(number);
        }
        let mut swaps = Swaps::new(&instance.coordinator);
        for mut request in window.requests(&by_data_id) {
            loop {
                let page = instance.coordinator.shards().history(&request).await?;
                for change in page.changes {
                    window.add(change, &by_data_id, &mut swaps)?;
                }
                let Some(resume) = page.resume else { break };
                request.resume(resume);
                instance.env.spawn.make_way().await;
            }
        }
        for (number, at) in std::mem::take(&mut window.outline.deletions) {
            let spans = window.outline.stretches[number]
                .source
                .codec
                .spans(Access::Primary);
            let mut pages = super::view(instance, at.prev()).pages(spans);
            while let Some(page) = pages.try_next().await? {
                for (key, row, _) in page.rows {
                    let (before, after) = (Some(row), None);
                    window.add_to(
                        number,
                        KeyChange {
                            key,
                            at,
                            before,
                            after,
                        },
                        &mut swaps,
                    )?;
                }
                instance.env.spawn.make_way().await;
            }
        }
        swaps
            .find(&instance.env, |key, record| window.take_apart(key, record))
            .await?;
        Ok(window)
    }

    /// Adds the messages of a database. Their keys have, in the place of a table, whether they are transactional.
    pub async fn read_messages(
        &mut self,
        instance: &Instance,
        database: ObjectId,
        after: Timestamp,
    ) -> Result<()> {
        let mut request = HistoryRequest::new(vec![messages::span()], after, self.upto);
        loop {
            let page = instance.coordinator.shards().history(&request).await?;
            for change in page.changes {
                let row = change.after.unwrap_or_default();
                for record in messages::records(&row, database)? {
                    self.count += 1;
                    let (at, count) = (change.at.0.to_be_bytes(), self.count.to_be_bytes());
                    let rank = u8::from(messages::is_transactional(record));
                    self.sorted.push(
                        [&at[..], &[MESSAGE, rank], &count].concat(),
                        record.to_vec(),
                    )?;
                }
            }
            let Some(resume) = page.resume else {
                return Ok(());
            };
            request.resume(resume);
            instance.env.spawn.make_way().await;
        }
    }

    /// The next changes; `None` at the end.
    pub fn next_page(&mut self) -> Result<Option<Vec<Event>>> {
        let Some(page) = self.sorted.next_page()? else {
            return Ok(None);
        };
        let page = page.into_iter();
        let page = page.filter(|(key, value)| key[KIND_AT] != UPDATE || !value.is_empty());
        let events = page.map(|(key, value)| {
            let (at, kind) = (timestamp_of(&key), key[KIND_AT]);
            if kind == MESSAGE {
                return Event::Message(at, messages::decode(&value));
            }
            if kind == TRUNCATE {
                let sources = self.outline.truncates.remove(&at).unwrap_or_default();
                return Event::Truncate { at, sources };
            }
            let number = |at: usize| {
                let bytes = value[at..].first_chunk().expect("it was written here");
                u32::from_be_bytes(*bytes) as usize
            };
            let border = 8 + number(4);
            Event::Row {
                at,
                source: Arc::clone(&self.outline.stretches[number(0)].source),
                before: (kind != INSERT).then(|| value.slice(8..border)),
                after: (kind != DELETE).then(|| value.slice(border..)),
            }
        });
        Ok(Some(events.collect()))
    }

    /// The rows under a data id are read once, under however many definitions. Most are wanted for the same time.
    fn requests(&self, by_data_id: &BTreeMap<u32, Vec<usize>>) -> Vec<HistoryRequest> {
        let mut by_time: BTreeMap<(Timestamp, Timestamp), Vec<Span>> = BTreeMap::new();
        for numbers in by_data_id.values() {
            let [first, last] =
                [0, numbers.len() - 1].map(|at| &self.outline.stretches[numbers[at]]);
            let spans = by_time.entry((first.after, last.upto)).or_default();
            // It has the most buckets: a region may have been added.
            spans.extend(last.source.codec.spans(Access::Primary));
        }
        let requests = by_time.iter().flat_map(|((after, upto), spans)| {
            let chunks = spans.chunks(REQUEST_SPANS);
            chunks.map(|spans| HistoryRequest::new(spans.to_vec(), *after, *upto))
        });
        requests.collect()
    }

    /// Puts a deletion and an insertion in the place of an update, which is left empty.
    fn take_apart(&mut self, key: &[u8], record: &[u8]) -> Result<()> {
        for (kind, record) in [(DELETE, record), (UPDATE, &[][..]), (INSERT, record)] {
            let mut key = key.to_vec();
            key[KIND_AT] = kind;
            self.sorted.push(key, record.to_vec())?;
        }
        Ok(())
    }

    fn add(
        &mut self,
        change: KeyChange,
        by_data_id: &BTreeMap<u32, Vec<usize>>,
        swaps: &mut Swaps,
    ) -> Result<()> {
        let stretches = &self.outline.stretches;
        let numbers = key::split_index_prefix(&change.key).and_then(|(id, ..)| by_data_id.get(&id));
        let numbers = numbers.map_or(&[][..], Vec::as_slice);
        let place = numbers.partition_point(|it| stretches[*it].upto < change.at);
        // Between two stretches the table was not followed.
        let found = numbers.get(place).copied();
        match found.filter(|it| stretches[*it].after < change.at) {
            Some(number) => self.add_to(number, change, swaps),
            None => Ok(()),
        }
    }

    /// `number`: of the change's stretch.
    fn add_to(&mut self, number: usize, mut change: KeyChange, swaps: &mut Swaps) -> Result<()> {
        let source = &self.outline.stretches[number].source;
        let oid = source.table().oid;
        let is_last = self.outline.ends.contains(&(oid, change.at));
        if !source.wants(&change) || is_last && !source.can_read(&change) {
            return Ok(());
        }
        if let Some(filters) = &source.filters {
            filters.apply(&source.codec, &mut change)?;
        }
        let (kind, rank) = match (&change.before, &change.after) {
            (None, None) => return Ok(()),
            (Some(_), None) => (DELETE, !oid),
            (Some(_), Some(_)) => (UPDATE, oid),
            (None, Some(_)) => (INSERT, oid),
        };
        self.count += 1;
        let (at, count) = (change.at.0.to_be_bytes(), self.count.to_be_bytes());
        let [before, after] = [change.before, change.after].map(Option::unwrap_or_default);
        let [number, length] = [number, before.len()].map(|it| (it as u32).to_be_bytes());
        let key = [&at[..], &[kind], &rank.to_be_bytes(), &count].concat();
        let record = [&number[..], &length, &before, &after].concat();
        if kind == UPDATE {
            swaps.note(
                (&key, &record),
                &source.codec,
                &source.constraints,
                [&before, &after],
            )?;
        }
        self.sorted.push(key, record)
    }
}

/// What the keys of sorters begin with.
pub(super) fn timestamp_of(key: &[u8]) -> Timestamp {
    let bytes = key.first_chunk().expect("it was written here");
    Timestamp(u64::from_be_bytes(*bytes))
}
