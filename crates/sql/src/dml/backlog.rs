//! What a statement has to come back to, in its order: the rows that a join has found, checks and triggers that are due.
//!
//! ```text
//!   push ──► newest items, in memory ──when they fill a page──► the transaction's scratch file ──► pop, a page at a time
//! ```
//! A statement of few rows never writes a page. One of many holds two of them in memory, whatever their number.

use std::borrow::Cow;
use std::collections::VecDeque;
use txn::kv::Key;
use txn::{ScratchPage, Transaction};
use types::codec::{Reader, put_bytes, put_varint};
use types::{CompositeType, Datum, Error, Result, Row, RowLayout, RowView, SqlType};

/// What can wait in a [`Backlog`].
pub trait Item: Clone {
    /// Its memory, about.
    fn bytes(&self) -> usize;

    fn into_values(self) -> Row;

    /// `None`: they are not what [`Item::into_values`] gives.
    fn from_values(values: Row) -> Option<Self>;
}

/// See the module. A clone shares the pages.
#[derive(Clone)]
pub struct Backlog<T> {
    /// Oldest first.
    pages: VecDeque<ScratchPage>,
    newest: Vec<T>,
    newest_bytes: usize,
    written_bytes: u64,
    types: Types,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        Backlog {
            pages: VecDeque::new(),
            newest: Vec::new(),
            newest_bytes: 0,
            written_bytes: 0,
            types: Types::default(),
        }
    }
}

impl<T: Item> Backlog<T> {
    pub fn is_empty(&self) -> bool {
        self.pages.is_empty() && self.newest.is_empty()
    }

    /// Of all pages so far.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// 53100 if the disk is full.
    pub fn push(&mut self, item: T, txn: &mut Transaction) -> Result<()> {
        if self.newest_bytes > txn.page_bytes() {
            let mut page = Vec::new();
            for item in self.newest.drain(..) {
                self.types.encode(&item.into_values(), &mut page)?;
            }
            self.written_bytes += page.len() as u64;
            self.pages.push_back(txn.write_page(page)?);
            self.newest_bytes = 0;
        }
        self.newest_bytes += item.bytes();
        self.newest.push(item);
        Ok(())
    }

    /// Takes the oldest items; none if it is empty.
    pub fn pop_page(&mut self) -> Result<Vec<T>> {
        match self.pages.pop_front() {
            Some(page) => self.read(&page),
            None => {
                self.newest_bytes = 0;
                Ok(std::mem::take(&mut self.newest))
            }
        }
    }

    /// Oldest first.
    pub fn into_items(mut self) -> impl Iterator<Item = Result<T>> {
        let mut page = Vec::new().into_iter();
        std::iter::from_fn(move || {
            if page.len() == 0 {
                match self.pop_page() {
                    Ok(next) => page = next.into_iter(),
                    Err(error) => return Some(Err(error)),
                }
            }
            page.next().map(Ok)
        })
    }

    /// The items that [`Backlog::pop_page`] would give after so many calls; `None` behind the last.
    pub fn page(&self, number: usize) -> Result<Option<Cow<'_, [T]>>> {
        Ok(match self.pages.get(number) {
            Some(page) => Some(self.read(page)?.into()),
            None => (number == self.pages.len()).then(|| Cow::Borrowed(&self.newest[..])),
        })
    }

    fn read(&self, page: &ScratchPage) -> Result<Vec<T>> {
        let (mut reader, mut items) = (Reader::new(page.read()?), Vec::new());
        while reader.left() > 0 {
            items.push(T::from_values(self.types.decode(&mut reader)?).ok_or_else(malformed)?);
        }
        Ok(items)
    }
}

/// The memory of values in a list.
pub fn bytes_of(values: &[Datum]) -> usize {
    size_of::<Row>() + values.iter().map(Datum::memory_size).sum::<usize>()
}

impl Item for Row {
    fn bytes(&self) -> usize {
        bytes_of(self)
    }

    fn into_values(self) -> Row {
        self
    }

    fn from_values(values: Row) -> Option<Self> {
        Some(values)
    }
}

/// A row of a query, with the key of the table's row that it stands for.
impl Item for (Option<Key>, Row) {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.as_ref().map_or(0, Key::len) + bytes_of(&self.1)
    }

    fn into_values(mut self) -> Row {
        self.1.push(self.0.map_or(Datum::Null, Datum::Bytea));
        self.1
    }

    fn from_values(mut values: Row) -> Option<Self> {
        match values.pop()? {
            Datum::Bytea(key) => Some((Some(key), values)),
            _ => Some((None, values)),
        }
    }
}

/// The types of the values in the pages, each as the layout of a row of one column. A statement has few.
///
/// ```text
/// item = count · (0 for NULL | number of the type, from 1 on · length · row)*
/// ```
#[derive(Clone, Default)]
struct Types(Vec<RowLayout>);

impl Types {
    fn encode(&mut self, values: &[Datum], out: &mut Vec<u8>) -> Result<()> {
        put_varint(out, values.len() as u64);
        let mut row = Vec::new();
        for value in values {
            let Some(sql_type) = type_of(value) else {
                put_varint(out, 0);
                continue;
            };
            let known = self.0.iter().position(|it| it.types()[0] == sql_type);
            let number = known.unwrap_or(self.0.len());
            if known.is_none() {
                self.0.push(RowLayout::new(&[sql_type]));
            }
            row.clear();
            self.0[number].encode(std::slice::from_ref(value), &mut row)?;
            put_varint(out, number as u64 + 1);
            put_bytes(out, &row);
        }
        Ok(())
    }

    fn decode(&self, reader: &mut Reader) -> Result<Row> {
        let count = reader.varint().ok_or_else(malformed)?;
        let mut value = || match reader.varint().ok_or_else(malformed)? as usize {
            0 => Ok(Datum::Null),
            number => {
                let (row, layout) = reader
                    .bytes()
                    .zip(self.0.get(number - 1))
                    .ok_or_else(malformed)?;
                RowView::new(&row, layout)?.datum(0)
            }
        };
        (0..count).map(|_| value()).collect()
    }
}

/// A type that stores the value as it is; `None` for NULL.
fn type_of(value: &Datum) -> Option<SqlType> {
    Some(match value {
        Datum::Null => return None,
        Datum::Bool(_) => SqlType::Bool,
        Datum::Int2(_) => SqlType::Int2,
        Datum::Int4(_) => SqlType::Int4,
        Datum::Int8(_) => SqlType::Int8,
        Datum::Oid(_) => SqlType::Oid,
        Datum::Float4(_) => SqlType::Float4,
        Datum::Float8(_) => SqlType::Float8,
        Datum::Numeric(_) => SqlType::Numeric(None),
        Datum::Text(_) => SqlType::Text,
        Datum::Bytea(_) => SqlType::Bytea,
        Datum::Date(_) => SqlType::Date,
        Datum::Time(_) => SqlType::Time(None),
        Datum::Timestamp(_) => SqlType::Timestamp(None),
        Datum::TimestampTz(_) => SqlType::TimestampTz(None),
        Datum::Interval(_) => SqlType::Interval(None),
        Datum::Uuid(_) => SqlType::Uuid,
        Datum::Json(_) => SqlType::Json,
        Datum::Jsonb(_) => SqlType::Jsonb,
        Datum::Enum(value) => SqlType::Enum(value.enum_type().clone()),
        Datum::Record(record) => SqlType::Composite(record.row_type.clone()),
        Datum::Packed(packed) => packed.kind.sql_type(),
        Datum::Array(array) => SqlType::Array(Box::new(match &array.element_type {
            SqlType::Numeric(_) => SqlType::Numeric(None),
            // An array of `record` may be named after its first element, though the others have other fields.
            SqlType::Composite(own) if array.elements.iter().any(|it| differs(it, own)) => {
                SqlType::Record
            }
            // The row executor takes this type for all that share its Arrow type.
            SqlType::Jsonb => match array.elements.iter().find_map(type_of) {
                Some(SqlType::Composite(_)) => SqlType::Record,
                found => found.unwrap_or(SqlType::Jsonb),
            },
            other => other.clone(),
        })),
    })
}

fn differs(value: &Datum, row_type: &CompositeType) -> bool {
    matches!(value, Datum::Record(record) if record.row_type != *row_type)
}

fn malformed() -> Error {
    Error::corrupt("a page of a statement's scratch file is malformed")
}
