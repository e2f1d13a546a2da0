//! Transactions as messages, in the format that a stream has chosen.

use crate::{Format, Messages, pgoutput, position, test_decoding};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::packed::lsn::Lsn;
use types::{Datum, FormatContext, SqlType, Timestamp};

/// Relations that are remembered as described to the client. Beyond that all are described again.
const DESCRIBED_RELATIONS: usize = 16_384;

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

/// Writes the messages of one stream. A transaction begins with its first change, so none is empty.
pub struct Encoder {
    format: Format,
    pub style: Arc<FormatContext>,
    described: BTreeMap<u32, Arc<Relation>>,
    /// The transaction that has begun, and how many changes it has had.
    open: Option<(Timestamp, u64)>,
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
    ) {
        let change = match (old, new) {
            (None, Some(new)) => RowChange::Insert(new),
            (Some(old), None) => RowChange::Delete(old),
            (Some(old), Some(new)) => {
                let mut columns = relation.columns.iter().zip(old.iter().zip(new));
                let has_moved = columns.any(|(column, (old, new))| column.is_key && old != new);
                RowChange::Update((relation.identity == b'f' || has_moved).then_some(old), new)
            }
            (None, None) => return,
        };
        let position = self.next_change(at);
        self.describe(relation);
        let out = self.messages.data(position, self.now_micros);
        match self.format {
            Format::Pgoutput { binary, .. } => {
                pgoutput::row(out, relation, change, binary, &self.style);
            }
            Format::TestDecoding { .. } => test_decoding::row(out, relation, change, &self.style),
        }
    }

    /// The commit at `at` has emptied these tables.
    pub fn truncate(&mut self, at: Timestamp, relations: &[Arc<Relation>]) {
        let position = self.next_change(at);
        relations.iter().for_each(|it| self.describe(it));
        let out = self.messages.data(position, self.now_micros);
        match self.format {
            Format::Pgoutput { .. } => pgoutput::truncate(out, relations),
            Format::TestDecoding { .. } => test_decoding::truncate(out, relations),
        }
    }

    /// Ends the transaction that has begun. `false`: none has.
    pub fn commit(&mut self) -> bool {
        let Some((at, _)) = self.open.take() else {
            return false;
        };
        let out = self.messages.data(position::after(at), self.now_micros);
        match self.format {
            Format::Pgoutput { .. } => pgoutput::commit(out, at),
            Format::TestDecoding {
                with_ids,
                with_time,
            } => test_decoding::commit(out, at, with_ids, with_time.then_some(&*self.style)),
        }
        true
    }

    fn next_change(&mut self, at: Timestamp) -> Lsn {
        if self.open.is_none() {
            let out = self.messages.data(position::begin(at), self.now_micros);
            match self.format {
                Format::Pgoutput { .. } => pgoutput::begin(out, at),
                Format::TestDecoding { with_ids, .. } => test_decoding::begin(out, at, with_ids),
            }
        }
        let (begun, changes) = self.open.get_or_insert((at, 0));
        assert_eq!(*begun, at, "the transaction before has not ended");
        *changes += 1;
        position::change(at, *changes - 1)
    }

    /// Tells the client of a table's columns, unless it knows them.
    fn describe(&mut self, relation: &Arc<Relation>) {
        let known = self.described.get(&relation.oid);
        if matches!(self.format, Format::TestDecoding { .. })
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
mod tests {
    use super::*;

    /// `CREATE TABLE i (a int NOT NULL, b text)`, with a unique index on `a` as its replica identity.
    fn relation() -> Arc<Relation> {
        let column = |name: &str, sql_type: SqlType| Column {
            name: name.into(),
            quoted_name: name.into(),
            type_oid: sql_type.oid(),
            type_name: sql_type.bare_name(),
            sql_type,
            user_type: None,
            is_key: name == "a",
        };
        Arc::new(Relation {
            oid: 7,
            schema: "public".into(),
            name: "i".into(),
            quoted_name: "public.i".into(),
            identity: b'i',
            columns: vec![column("a", SqlType::Int4), column("b", SqlType::Text)],
        })
    }

    /// What the plugin says of an insertion, two updates and a deletion.
    fn story(format: Format) -> Vec<Vec<u8>> {
        let row = |a, b: &str| vec![Datum::Int4(a), Datum::Text(b.into())];
        let rows = [
            None,
            Some(row(1, "a")),
            Some(row(1, "b")),
            Some(row(2, "b")),
            None,
        ];
        let mut encoder = Encoder::new(format, Arc::default());
        for pair in rows.windows(2) {
            let (old, new) = (pair[0].as_deref(), pair[1].as_deref());
            encoder.row(Timestamp(9), &relation(), old, new);
        }
        assert!(encoder.commit() && !encoder.commit());
        encoder
            .messages
            .iter()
            .map(|it| it[25..].to_vec())
            .collect()
    }

    #[test]
    fn pgoutput_describes_a_table_once_and_sends_old_keys_where_they_differ() {
        let messages = story(Format::Pgoutput {
            publications: Vec::new(),
            binary: false,
        });
        let expected: [&[u8]; 5] = [
            b"R\0\0\0\x07public\0i\0i\0\x02\x01a\0\0\0\0\x17\xff\xff\xff\xff\0b\0\0\0\0\x19\xff\xff\xff\xff",
            b"I\0\0\0\x07N\0\x02t\0\0\0\x011t\0\0\0\x01a",
            b"U\0\0\0\x07N\0\x02t\0\0\0\x011t\0\0\0\x01b",
            b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012t\0\0\0\x01b",
            b"D\0\0\0\x07K\0\x02t\0\0\0\x012n",
        ];
        assert_eq!(messages[1..6], expected);
        assert_eq!((messages[0].len(), messages[6].len()), (21, 26));
    }

    #[test]
    fn test_decoding_writes_lines() {
        let lines = story(Format::TestDecoding {
            with_ids: false,
            with_time: false,
        });
        let expected = [
            "BEGIN",
            "table public.i: INSERT: a[integer]:1 b[text]:'a'",
            "table public.i: UPDATE: a[integer]:1 b[text]:'b'",
            "table public.i: UPDATE: old-key: a[integer]:1 new-tuple: a[integer]:2 b[text]:'b'",
            "table public.i: DELETE: a[integer]:2",
            "COMMIT",
        ];
        assert_eq!(lines, expected.map(str::as_bytes));
    }
}
