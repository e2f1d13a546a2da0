//! What the task of a stream asks of the clusters at its two ends.
//!
//! A message is a line of JSON and, behind it, entries. A conversation begins with [`Request::Open`], and ends with its first error.

use crate::version::{ColumnId, Origin};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use types::codec::{Reader, put_bytes, put_varint};
use types::{Error, Result, SqlState};

/// First byte of a message.
const VERSION: u8 = 1;

/// The entries at which a window's first page ends, and each further one, in bytes.
pub const FIRST_PAGE_BYTES: usize = 128 << 10;
pub const PAGE_BYTES: usize = 1 << 20;

/// The error by which a side says that definitions or positions have changed, and a new conversation will do. It is not 40001, on
/// which a session would ask again by itself.
pub const OPEN_AGAIN: SqlState = SqlState::OBJECT_IN_USE;

/// One end of a stream: a conversation with a database of this cluster, or of another.
pub trait Side: Send {
    /// Answers a message with one.
    fn call(&mut self, request: Bytes) -> BoxFuture<'_, Result<Bytes>>;
}

/// The way to other clusters.
pub trait Dialer: Send + Sync {
    /// The address as it may be shown, without a password; 22023 if it is none.
    fn describe(&self, url: &str) -> Result<String>;

    /// Connects to one of the nodes that the address names, in bounded time.
    fn dial<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Box<dyn Side>>>;
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Has tables replicated that are not yet. Answered by `Vec<Shape>`.
    Enlist {
        tables: Vec<String>,
        retention_micros: Option<u64>,
    },
    /// Answered by [`Opened`]. From then on tables are named by their places in the list.
    Open { stream: u64, tables: Vec<String> },
    /// Begins a window, which ends at the present. Answered by a [`Page`], with entries.
    Read(Vec<Wanted>),
    /// The window's next page.
    ReadOn,
    /// Whether the tables are still as they were opened. Answered by `()`.
    Check,
    /// With entries, which are kept until [`Request::Apply`]. Answered by `()`.
    Keep,
    /// With the last entries. Merges all of them in one transaction with the progress. Answered by `Option<Applied>`; `None`: clients
    /// were in the way, and the window is to be given again.
    Apply(Apply),
}

/// A table as one cluster has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Shape {
    pub name: String,
    pub origin: Origin,
    pub key: Vec<ColumnId>,
    /// In words; equal rules have equal words.
    pub rule: String,
    /// By id.
    pub columns: Vec<ColumnShape>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ColumnShape {
    pub id: ColumnId,
    pub name: String,
    /// As the table calls it now.
    pub present_name: String,
    pub type_name: String,
    pub rule: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Opened {
    pub shapes: Vec<Shape>,
    /// Of what the stream has brought to this side.
    pub progress: Progress,
}

/// What a cluster has of a stream that flows to it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    pub name: String,
    /// The source's commit timestamp up to which all is applied.
    pub position: u64,
    /// For each table, a digest of the circumstances under which it was copied.
    pub copied: Vec<u64>,
    /// Of the source's tables.
    pub origins: Vec<Origin>,
}

/// What is to be read of one table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Wanted {
    /// What was committed above this timestamp; 0: all.
    pub after: u64,
    /// But not the states that came from this origin as they are.
    pub except: Option<Origin>,
    /// No earlier window was read in this conversation, so much may have happened.
    pub is_first: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Page {
    pub upto: u64,
    pub is_last: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Apply {
    /// The position that must be stored; else another task has gone on with the stream.
    pub before: u64,
    pub progress: Progress,
    /// For each table, whether its rows are to be made of their states also where those bring nothing new.
    pub renews: Vec<bool>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Applied {
    pub rows: u64,
    pub conflicts: u64,
}

/// A state or a conflict's record, under its key.
pub struct Entry {
    pub table: usize,
    pub key: Bytes,
    pub value: Bytes,
}

impl Entry {
    pub fn put(out: &mut Vec<u8>, table: usize, key: &[u8], value: &[u8]) {
        put_varint(out, table as u64);
        put_bytes(out, key);
        put_bytes(out, value);
    }

    /// Those of a message. The first error is the end.
    pub fn all(bytes: Bytes) -> impl Iterator<Item = Result<Entry>> {
        let mut reader = Reader::new(bytes);
        let read = |reader: &mut Reader| {
            Some(Entry {
                table: reader.varint()?.try_into().ok()?,
                key: reader.bytes()?,
                value: reader.bytes()?,
            })
        };
        std::iter::from_fn(move || {
            (reader.left() > 0)
                .then(|| read(&mut reader).ok_or_else(|| violation("an entry is cut off")))
        })
    }
}

pub fn encode(head: &impl Serialize, entries: &[u8]) -> Bytes {
    let mut out = vec![VERSION];
    serde_json::to_writer(&mut out, head).expect("messages are plain data");
    out.push(b'\n');
    out.extend_from_slice(entries);
    out.into()
}

pub fn decode<T: DeserializeOwned>(message: &Bytes) -> Result<(T, Bytes)> {
    let end = message.iter().position(|byte| *byte == b'\n');
    let end = end.filter(|_| message[0] == VERSION);
    let end = end.ok_or_else(|| violation("it is of another version"))?;
    let head = serde_json::from_slice(&message[1..end]).map_err(|it| violation(&it.to_string()))?;
    Ok((head, message.slice(end + 1..)))
}

/// 08P01.
pub fn violation(what: &str) -> Error {
    let message = format!("invalid message of a stream between clusters: {what}");
    Error::new(SqlState::PROTOCOL_VIOLATION, message)
}

impl Shape {
    /// 55000 unless the two would make the same rows of the same states. Columns that only one has do not count.
    pub fn require_agreement(&self, source: &Shape) -> Result<()> {
        let name = &self.name;
        let refusal = |message| Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        if self.origin == source.origin {
            return Err(refusal(format!(
                "table {name} would be replicated to itself"
            )));
        }
        if self.key != source.key {
            return Err(refusal(format!(
                "the clusters have different primary keys in table {name}"
            )));
        }
        if let Some((own, other)) = self
            .strangers(source)
            .find(|(own, other)| own.present_name == other.present_name)
        {
            let (present, first) = (&own.present_name, [&own.name, &other.name]);
            let first = first
                .into_iter()
                .find(|it| *it != present)
                .unwrap_or(present);
            return Err(refusal(format!("column {present} of table {name} was replicated as {first} in only one of the clusters"))
                .hint(format!("In the other one call phantom.stop_replicating(), and name the column {first} until the stream is made.")));
        }
        let columns = self.shared_columns(source);
        let columns = columns.map(|(own, other)| {
            let rules = [own, other].map(|it| it.rule.as_deref().unwrap_or("that of the table"));
            (format!("column {} of table {name}", own.name), rules)
        });
        let table = (format!("table {name}"), [&self.rule[..], &source.rule[..]]);
        let mut all = [table].into_iter().chain(columns);
        match all.find(|(_, [own, other])| own != other) {
            None => Ok(()),
            Some((what, [own, other])) => Err(refusal(format!(
                "the conflict rule of {what} is \"{other}\" where the changes come from, and \"{own}\" where they go"
            ))
            .hint("Give both the same with phantom.set_conflict_rule().")),
        }
    }

    /// Changes when states that this side has taken from the source may stand for other rows than they did.
    pub(crate) fn digest(&self, source: &Shape, generation: u64) -> u64 {
        let columns = self.shared_columns(source);
        let columns: Vec<_> = columns
            .map(|(it, _)| (it.id, &it.type_name, &it.rule))
            .collect();
        let all = (generation, self.origin, source.origin, &self.rule, columns);
        xxhash_rust::xxh3::xxh3_64(&encode(&all, &[]))
    }

    /// All pairs of a column that only this side has, and one that only the other has.
    fn strangers<'s>(
        &'s self,
        other: &'s Shape,
    ) -> impl Iterator<Item = (&'s ColumnShape, &'s ColumnShape)> {
        let only = |of: &'s Shape, not: &'s Shape| {
            let columns = of.columns.iter();
            columns.filter(move |own| not.columns.iter().all(|it| it.id != own.id))
        };
        only(self, other).flat_map(move |own| only(other, self).map(move |it| (own, it)))
    }

    fn shared_columns<'s>(
        &'s self,
        other: &'s Shape,
    ) -> impl Iterator<Item = (&'s ColumnShape, &'s ColumnShape)> {
        let columns = self.columns.iter();
        columns.filter_map(|own| Some((own, other.columns.iter().find(|it| it.id == own.id)?)))
    }
}
