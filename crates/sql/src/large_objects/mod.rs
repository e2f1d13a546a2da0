//! Large objects: byte strings that are named by a number, and read and written in parts (manual, chapter 35).
//!
//! They are ordinary rows under a data id of their own, so they are transactional, replicated and split like those of tables:
//!
//! | index | key | value |
//! | --- | --- | --- |
//! | 1 | database, object | the [`Header`] |
//! | 2 | database, object, page | up to [`PAGE_BYTES`]; what is missing below the object's size reads as zeros |
//!
//! **Invariant:** a transaction that writes pages has locked the object's header, and writes it too.
//!
//! The functions of SQL are built-in [`routines`], which their session runs (`session::large_objects`). There are no grants:
//! an object is for its owner and for superusers.

pub mod routines;
mod writing;

pub use writing::Writing;

use crate::catalog::descriptor::ObjectId;
use crate::context::{ReadView, StatementContext};
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::relations::database;
use crate::table_codec::prefix_span;
use std::collections::BTreeMap;
use txn::kv::{Key, Span, Value, Write};
use types::{Datum, Error, Result, Row, SqlState, key};

/// The last id below those of tables with shards of their own. The allocator of data ids counts up from far below.
pub(crate) const DATA_ID: u32 = key::FIRST_SEPARATE_TABLE_ID - 1;
const HEADERS: u16 = 1;
const PAGES: u16 = 2;

/// PostgreSQL's, so that `pg_largeobject` shows the same rows.
const PAGE_BYTES: u64 = 2048;
/// A page's number is an `integer`.
pub const MAX_OBJECT_BYTES: u64 = i32::MAX as u64 * PAGE_BYTES;
/// Rows and bytes that one scan asks for.
const SCAN_ROWS: usize = 512;
const SCAN_BYTES: usize = 1 << 20;

/// Names a large object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LargeObject {
    pub database: ObjectId,
    pub oid: ObjectId,
}

/// What is known of an object beside its bytes.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    pub owner: ObjectId,
    /// In bytes.
    pub size: u64,
}

impl Header {
    fn encode(self) -> Vec<u8> {
        [&self.owner.to_be_bytes()[..], &self.size.to_be_bytes()].concat()
    }

    fn decode(value: &[u8]) -> Result<Header> {
        let parts = value.first_chunk().zip(value.last_chunk());
        let (owner, size) =
            parts.ok_or_else(|| Error::internal("a large object's header is too short"))?;
        Ok(Header {
            owner: u32::from_be_bytes(*owner),
            size: u64::from_be_bytes(*size),
        })
    }
}

impl LargeObject {
    /// 42704 if there is no such object.
    pub async fn header(self, view: &ReadView) -> Result<Header> {
        let value = view.get(&self.header_key()).await?;
        Header::decode(&value.ok_or_else(|| self.missing())?)
    }

    /// The `length` bytes from `offset` on, all of which lie below the object's size.
    pub async fn read(self, ctx: &StatementContext, offset: u64, length: usize) -> Result<Vec<u8>> {
        let _held = ctx.large_values.hold(length.saturating_mul(2))?;
        let mut bytes = vec![0; length];
        let end = offset + length as u64;
        let pages = self.pages(offset / PAGE_BYTES, end.div_ceil(PAGE_BYTES));
        each_row(ctx, &ctx.view, pages, |key, page| {
            let start = u64::from(number_at(key, 2)) * PAGE_BYTES;
            let (from, to) = (start.max(offset), end.min(start + page.len() as u64));
            if from < to {
                let part = &page[(from - start) as usize..(to - start) as usize];
                bytes[(from - offset) as usize..][..part.len()].copy_from_slice(part);
            }
            Ok(())
        })
        .await?;
        Ok(bytes)
    }

    fn missing(self) -> Error {
        Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("large object {} does not exist", self.oid),
        )
    }

    fn header_key(self) -> Vec<u8> {
        key_of(HEADERS, &[self.database, self.oid])
    }

    fn page_key(self, page: u64) -> Vec<u8> {
        let page = u32::try_from(page).expect("offsets are checked against the largest size");
        key_of(PAGES, &[self.database, self.oid, page])
    }

    fn pages(self, first: u64, end: u64) -> Span {
        Span {
            start: self.page_key(first).into(),
            end: self.page_key(end).into(),
        }
    }
}

/// The objects of one database, or of all, whose owners `fits` accepts.
pub async fn find(
    ctx: &StatementContext,
    view: &ReadView,
    database: Option<ObjectId>,
    fits: impl Fn(ObjectId) -> bool,
) -> Result<Vec<LargeObject>> {
    let mut found = Vec::new();
    let span = prefix_span(&key_of(HEADERS, database.as_slice()));
    each_row(ctx, view, span, |key, value| {
        if fits(Header::decode(value)?.owner) {
            found.push(LargeObject {
                database: number_at(key, 0),
                oid: number_at(key, 1),
            });
        }
        Ok(())
    })
    .await?;
    Ok(found)
}

/// The keys of the objects of one database, or of all.
pub(crate) fn spans(database: Option<ObjectId>) -> [Span; 2] {
    [HEADERS, PAGES].map(|index| prefix_span(&key_of(index, database.as_slice())))
}

/// A write of another cluster, for the database and the owner that the object has here. `None`: its database is not wanted.
pub(crate) fn moved(
    (key, mut value): Write,
    databases: &BTreeMap<ObjectId, ObjectId>,
    owner: impl Fn(ObjectId) -> ObjectId,
) -> Result<Option<Write>> {
    let parts = key::split_index_prefix(&key);
    let parts = parts.and_then(|(_, index, rest)| Some((index, rest.split_first_chunk()?)));
    let (index, (database, rest)) =
        parts.ok_or_else(|| Error::corrupt("a large object's key is too short"))?;
    let Some(database) = databases.get(&u32::from_be_bytes(*database)) else {
        return Ok(None);
    };
    if let (HEADERS, Some(stored)) = (index, &mut value) {
        let mut header = Header::decode(stored)?;
        header.owner = owner(header.owner);
        *stored = header.encode().into();
    }
    let key = [&key_of(index, &[*database])[..], rest].concat();
    Ok(Some((key.into(), value)))
}

/// The rows of `pg_largeobject_metadata` and `pg_largeobject`; `None` for other tables.
pub async fn rows_of(table: &VirtualTable, ctx: &StatementContext) -> Option<Result<Vec<Row>>> {
    match table.name {
        "pg_largeobject_metadata" => Some(catalog_rows(ctx, HEADERS).await),
        "pg_largeobject" => Some(catalog_rows(ctx, PAGES).await),
        _ => None,
    }
}

async fn catalog_rows(ctx: &StatementContext, index: u16) -> Result<Vec<Row>> {
    let span = prefix_span(&key_of(index, &[database(ctx)]));
    let (mut rows, mut memory) = (Vec::new(), ctx.large_values.kept_rows());
    each_row(ctx, &ctx.view, span, |key, value| {
        let oid = Datum::Oid(number_at(key, 1));
        let row = match index {
            HEADERS => vec![oid, Datum::Oid(Header::decode(value)?.owner), Datum::Null],
            _ => vec![
                oid,
                Datum::Int4(number_at(key, 2) as i32),
                Datum::Bytea(value.clone()),
            ],
        };
        memory.add(std::slice::from_ref(&row))?;
        rows.push(row);
        Ok(())
    })
    .await?;
    Ok(rows)
}

fn key_of(index: u16, numbers: &[u32]) -> Vec<u8> {
    let mut key = key::index_prefix(DATA_ID, index).to_vec();
    key.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
    key
}

/// The nth number of a key that [`key_of`] has made.
fn number_at(key: &[u8], nth: usize) -> u32 {
    let bytes = key[key::INDEX_PREFIX_LEN + 4 * nth..].first_chunk();
    u32::from_be_bytes(*bytes.expect("the keys of an index have the same numbers"))
}

async fn each_row(
    ctx: &StatementContext,
    view: &ReadView,
    mut span: Span,
    mut show: impl FnMut(&Key, &Value) -> Result<()>,
) -> Result<()> {
    while span.start < span.end {
        let page = view
            .scan(span.clone(), false, SCAN_ROWS, SCAN_BYTES)
            .await?;
        for (key, value, _) in &page.rows {
            ctx.pace().await?;
            show(key, value)?;
        }
        let Some(resume) = page.resume else { break };
        span.start = resume;
    }
    Ok(())
}
