//! Transactions as messages, in the format that a stream has chosen.

use crate::{Format, Messages, pgoutput, position, test_decoding, wal2json};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::packed::lsn::Lsn;
use types::{Datum, Error, FormatContext, Result, SqlState, SqlType, Timestamp};

/// Relations that are remembered as described to the client. Beyond that all are described again.
const DESCRIBED_RELATIONS: usize = 16_384;

/// Of a transaction that is sent as one message: it is made in memory.
const MAX_DOCUMENT_BYTES: usize = 256 << 20;

/// A table as a stream shows it.
#[derive(Clone, Debug, PartialEq)]
pub struct Relation {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// With its schema, and with quotes where SQL needs them.
    pub quoted_name: String,
    /// As `pg_class.relreplident`. With `f` all columns are keys.
    pub identity: u8,
    pub columns: Vec<Column>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    pub name: String,
    pub quoted_name: String,
    /// Of its values.
    pub sql_type: SqlType,
    /// Of the type that it was declared with, which may be a domain.
    pub type_oid: u32,
    /// That type as SQL names it.
    pub type_name: String,
    /// Where the type of its values is found, unless the declared one is built in.
    pub user_type: Option<UserType>,
    /// It is a part of the replica identity.
    pub is_key: bool,
    /// Empty unless the plugin is `wal2json`.
    pub declaration: Declaration,
}

/// What the catalog says of a column.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Declaration {
    /// As `pg_attribute.attnum`.
    pub number: usize,
    pub is_primary: bool,
    pub not_null: bool,
    pub default: Option<String>,
    /// As `format_type` has it, and as `pg_type.typname`.
    pub type_names: [String; 2],
    /// The same of a domain's base type.
    pub base_names: Option<[String; 2]>,
}

/// What was given to `pg_logical_emit_message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Emitted {
    pub is_transactional: bool,
    pub prefix: String,
    pub content: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct UserType {
    /// Empty for `pg_catalog`.
    pub schema: String,
    pub name: String,
}

/// What is said of one row; values are in the order of [`Relation::columns`].
#[derive(Clone, Copy)]
pub(crate) enum RowChange<'r> {
    Insert(&'r [Datum]),
    /// The old row only where the client needs it.
    Update(Option<&'r [Datum]>, &'r [Datum]),
    Delete(&'r [Datum]),
}

/// What a plugin is to write.
#[derive(Clone, Copy)]
pub(crate) enum Said<'r> {
    Begin,
    Row(&'r Relation, RowChange<'r>),
    Truncate(&'r [Arc<Relation>]),
    Message(&'r Emitted),
    Commit,
}

/// Where that stands in the stream.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    pub at: Timestamp,
    pub position: Lsn,
    /// `false` for a change that follows another one of its transaction.
    pub is_first: bool,
}

impl Place {
    fn new(at: Timestamp, position: Lsn) -> Place {
        Place {
            at,
            position,
            is_first: true,
        }
    }
}

/// Writes the messages of one stream. A transaction begins with its first change, so none is empty.
pub struct Encoder {
    format: Format,
    pub style: Arc<FormatContext>,
    described: BTreeMap<u32, Arc<Relation>>,
    /// The transaction that has begun, and how many changes it has had.
    open: Option<(Timestamp, u64)>,
    /// A message outside of transactions. Its position passes its timestamp only if nothing else follows there.
    held: Option<(Timestamp, Emitted)>,
    /// What `wal2json` has written of its next message.
    document: Vec<u8>,
    /// Unix microseconds: the time of sending that messages name.
    pub now_micros: i64,
    pub messages: Messages,
}

impl Encoder {
    /// `style`: how values are written as text.
    pub fn new(format: Format, style: Arc<FormatContext>) -> Encoder {
        Encoder {
            format,
            style,
            described: BTreeMap::new(),
            open: None,
            held: None,
            document: Vec::new(),
            now_micros: 0,
            messages: Messages::default(),
        }
    }

    /// The commit at `at` has made one row of another; one of them may be missing.
    pub fn row(
        &mut self,
        at: Timestamp,
        relation: &Arc<Relation>,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
    ) -> Result<()> {
        let change = match (old, new) {
            (None, Some(new)) => RowChange::Insert(new),
            (Some(old), None) => RowChange::Delete(old),
            (Some(old), Some(new)) => {
                let mut columns = relation.columns.iter().zip(old.iter().zip(new));
                let needs_old = relation.identity == b'f'
                    || columns.any(|(it, (old, new))| it.is_key && self.differ(it, old, new));
                RowChange::Update(needs_old.then_some(old), new)
            }
            (None, None) => return Ok(()),
        };
        let place = self.next_change(at);
        self.describe(relation);
        self.say(place, Said::Row(relation, change));
        if self.document.len() > MAX_DOCUMENT_BYTES {
            let message = format!(
                "a transaction takes more than {} MiB as one document",
                MAX_DOCUMENT_BYTES >> 20
            );
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .hint("Give wal2json the option write-in-chunks, or format-version 2."));
        }
        Ok(())
    }

    /// The commit at `at` has emptied these tables.
    pub fn truncate(&mut self, at: Timestamp, relations: &[Arc<Relation>]) {
        let place = self.next_change(at);
        relations.iter().for_each(|it| self.describe(it));
        self.say(place, Said::Truncate(relations));
    }

    /// Of those with one timestamp, the ones that are not transactional come before all else.
    pub fn message(&mut self, at: Timestamp, emitted: Emitted) {
        if matches!(&self.format, Format::Wal2json(it) if !it.has_prefix(&emitted.prefix)) {
            return;
        }
        if emitted.is_transactional {
            let place = self.next_change(at);
            self.say(place, Said::Message(&emitted));
        } else {
            self.say_held(position::begin);
            self.held = Some((at, emitted));
        }
    }

    /// Of the transaction that has begun; 0 if none has.
    pub fn transaction_id(&self) -> u32 {
        self.open.map_or(0, |(at, _)| position::transaction_id(at))
    }

    /// Ends what has begun at a timestamp. `false`: nothing has.
    pub fn commit(&mut self) -> bool {
        let Some((at, _)) = self.open.take() else {
            return self.say_held(position::after);
        };
        self.say(Place::new(at, position::after(at)), Said::Commit);
        true
    }

    /// Also if they are equal and written differently, as `1` and `1.00` are: a client may know a row by the text of its key.
    fn differ(&self, column: &Column, old: &Datum, new: &Datum) -> bool {
        let text = |value: &Datum| value.to_text(&column.sql_type, &self.style);
        match old {
            Datum::Null | Datum::Int4(_) | Datum::Int8(_) | Datum::Text(_) | Datum::Uuid(_) => {
                old != new
            }
            _ => old != new || text(old) != text(new),
        }
    }

    fn next_change(&mut self, at: Timestamp) -> Place {
        let is_first = self.open.is_none();
        if is_first {
            self.say_held(position::begin);
            self.say(Place::new(at, position::begin(at)), Said::Begin);
        }
        let (begun, changes) = self.open.get_or_insert((at, 0));
        assert_eq!(*begun, at, "the transaction before has not ended");
        *changes += 1;
        let wraps = matches!(self.format, Format::Pgoutput { .. });
        Place {
            at,
            position: position::change(at, *changes - 1, wraps),
            is_first,
        }
    }

    fn say_held(&mut self, position: fn(Timestamp) -> Lsn) -> bool {
        let Some((at, emitted)) = self.held.take() else {
            return false;
        };
        self.say(Place::new(at, position(at)), Said::Message(&emitted));
        true
    }

    fn say(&mut self, place: Place, said: Said<'_>) {
        let (at, style) = (place.at, &*self.style);
        match &self.format {
            Format::Pgoutput { binary, .. } => {
                let out = self.messages.data(place.position, self.now_micros);
                match said {
                    Said::Begin => pgoutput::begin(out, at),
                    Said::Row(table, change) => pgoutput::row(out, table, change, *binary, style),
                    Said::Truncate(tables) => pgoutput::truncate(out, tables),
                    Said::Message(emitted) => pgoutput::message(out, place.position, emitted),
                    Said::Commit => pgoutput::commit(out, at),
                }
            }
            Format::TestDecoding {
                with_ids,
                with_time,
            } => {
                let out = self.messages.data(place.position, self.now_micros);
                match said {
                    Said::Begin => test_decoding::begin(out, at, *with_ids),
                    Said::Row(table, change) => test_decoding::row(out, table, change, style),
                    Said::Truncate(tables) => test_decoding::truncate(out, tables),
                    Said::Message(emitted) => test_decoding::message(out, emitted),
                    Said::Commit => {
                        test_decoding::commit(out, at, *with_ids, with_time.then_some(style))
                    }
                }
            }
            Format::Wal2json(options) => {
                let writer = wal2json::Writer {
                    options,
                    style,
                    place,
                };
                writer.write(said, &mut self.document, |document| {
                    let out = self.messages.data(place.position, self.now_micros);
                    out.extend(std::mem::take(document));
                });
            }
        }
    }

    /// Tells the client of a table's columns, unless it knows them.
    fn describe(&mut self, relation: &Arc<Relation>) {
        let known = self.described.get(&relation.oid);
        if !matches!(self.format, Format::Pgoutput { .. })
            || known.is_some_and(|known| Arc::ptr_eq(known, relation))
        {
            return;
        }
        if self.described.len() >= DESCRIBED_RELATIONS {
            self.described.clear();
        }
        let known = self.described.insert(relation.oid, Arc::clone(relation));
        if known.as_ref() == Some(relation) {
            return;
        }
        // As in PostgreSQL, these messages have no position.
        for column in &relation.columns {
            if let Some(user_type) = &column.user_type {
                let out = self.messages.data(Lsn(0), self.now_micros);
                pgoutput::user_type(out, column.type_oid, user_type);
            }
        }
        pgoutput::relation(self.messages.data(Lsn(0), self.now_micros), relation);
    }
}

/// When a commit was, in Unix microseconds.
pub(crate) fn commit_micros(at: Timestamp) -> i64 {
    at.millis() as i64 * 1000
}

#[cfg(test)]
mod tests;
