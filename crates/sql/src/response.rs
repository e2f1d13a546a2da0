//! What a statement answers: a command tag, rows, or a COPY conversation.

use crate::arrow_bridge::BatchRows;
use crate::catalog::domains::DomainUse;
use crate::query::KeptRows;
use datafusion::arrow::record_batch::RecordBatch;
use futures::stream::BoxStream;
use std::sync::Arc;
use types::long_work::Many;
use types::{Datum, Error, Result, Row, SqlType};

/// Where a binary array names the type of its elements: behind its number of dimensions and its flags.
const ELEMENT_TYPE_OFFSET_BYTES: usize = 8;

/// A column of a result, as RowDescription tells it.
#[derive(Clone, Debug, PartialEq)]
pub struct ResultColumn {
    pub name: String,
    pub sql_type: SqlType,
    /// Object id of the table and attribute number, when it is a plain table column; else 0.
    pub table: u32,
    pub attribute: i16,
    /// What it is declared as, if `sql_type` is the base type of that.
    pub domain: Option<DomainUse>,
}

impl ResultColumn {
    /// Clients are told the base type of a domain, but an array of a domain is a type of its own.
    pub fn domain_array(&self) -> Option<DomainUse> {
        self.domain.filter(|it| it.array)
    }

    /// The type as clients are told it.
    pub fn type_oid(&self) -> u32 {
        self.domain_array()
            .map_or_else(|| self.sql_type.oid(), DomainUse::type_oid)
    }

    /// Appends a value of this column, which is not NULL, in the binary form of that type.
    #[inline]
    pub fn write_binary(&self, value: &Datum, out: &mut Vec<u8>) {
        let place = out.len() + ELEMENT_TYPE_OFFSET_BYTES;
        value.write_binary(&self.sql_type, out);
        if let Some(domain) = self.domain_array() {
            out[place..place + 4].copy_from_slice(&domain.oid.to_be_bytes());
        }
    }
}

/// Rows in the shape the road that made them has at hand.
pub enum RowChunk {
    Rows(Vec<Row>),
    Batch(RecordBatch),
}

/// Rows to send. The stream owns its snapshot and may outlive the statement's transaction.
pub struct RowSet {
    pub columns: Arc<[ResultColumn]>,
    pub rows: RowSource,
}

pub enum RowSource {
    /// All rows at once: the direct executor's answer.
    Ready(Vec<Row>),
    Stream(BoxStream<'static, Result<RowChunk>>),
}

impl RowSource {
    /// Rows that were added to `memory`. Many stay counted there until the client has taken them.
    pub fn counted(rows: Vec<Row>, memory: KeptRows) -> RowSource {
        if memory.bytes() < COUNTED_BYTES {
            return RowSource::Ready(rows);
        }
        let pieces = RowChunk::Rows(rows).pieces(PIECE_ROWS).map(move |piece| {
            let _counted = &memory;
            Ok(piece)
        });
        RowSource::Stream(Box::pin(futures::stream::iter(pieces)))
    }
}

/// Fewer bytes than these are soon in the socket's buffer.
const COUNTED_BYTES: usize = 1 << 20;
/// Rows that are sent in a millisecond.
const PIECE_ROWS: usize = 1024;

pub enum Response {
    /// Rows, then the command tag: `SELECT n`, or `INSERT 0 n` with RETURNING.
    Rows {
        set: RowSet,
        tag: RowsTag,
    },
    /// A command that is done, with its tag.
    Complete(String),
    /// An empty query string.
    Empty,
    CopyIn(CopyFormat),
    CopyOut {
        format: CopyFormat,
        data: BoxStream<'static, Result<CopyPiece>>,
    },
}

/// Some of the data of COPY TO. Clients take one message for one row, so the ends are told.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CopyPiece {
    pub data: Vec<u8>,
    /// Where each message ends in `data`: one per row, and those of header and trailer.
    pub ends: Vec<usize>,
    /// Rows among the messages.
    pub rows: u64,
}

/// How to make a command tag from the number of rows sent.
#[derive(Clone, Debug, PartialEq)]
pub enum RowsTag {
    /// `SELECT 5`, `FETCH 5`, `UPDATE 5` …
    Counted(&'static str),
    /// `FETCH 5` of a BINARY cursor. The simple protocol sends these rows in binary form.
    BinaryFetch,
    /// `INSERT 0 5`.
    Insert,
    /// As it stands: `EXPLAIN`, `SHOW`.
    Fixed(&'static str),
}

/// Room for nearly every tag.
const TAG_BYTES: usize = 32;

impl RowsTag {
    pub fn with_count(&self, rows: u64) -> String {
        let (command, counts) = match self {
            RowsTag::Counted(command) => (*command, true),
            RowsTag::BinaryFetch => ("FETCH", true),
            RowsTag::Insert => ("INSERT 0", true),
            RowsTag::Fixed(tag) => (*tag, false),
        };
        let mut tag = String::with_capacity(TAG_BYTES);
        tag.push_str(command);
        if counts {
            tag.push(' ');
            tag.push_str(itoa::Buffer::new().format(rows));
        }
        tag
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyFormat {
    /// Binary, else text or CSV.
    pub binary: bool,
    pub columns: u16,
}

/// The state ReadyForQuery tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    Idle,
    InBlock,
    Failed,
}

/// A notice or warning on its way to the client: an [`Error`] that did not stop anything.
#[derive(Clone, Debug)]
pub struct Notice {
    /// `NOTICE`, `WARNING` or `INFO`.
    pub severity: &'static str,
    pub body: Error,
}

/// Notices of routines, which the wire layer may take while their statement still runs.
pub type RaisedNotices = Arc<parking_lot::Mutex<Vec<Notice>>>;

/// Rows taken from a [`RowSource`] a few at a time: a portal's or a cursor's state.
pub struct RowCursor {
    pub columns: Arc<[ResultColumn]>,
    source: RowSource,
    /// Rows fetched from a stream and not yet taken.
    ready: Ready,
}

enum Ready {
    Rows(std::vec::IntoIter<Row>),
    Batch(BatchRows),
}

impl Ready {
    fn of(chunk: RowChunk, columns: &[ResultColumn]) -> Ready {
        match chunk {
            RowChunk::Rows(rows) => Ready::Rows(rows.into_iter()),
            RowChunk::Batch(batch) => {
                let types = columns.iter().map(|it| &it.sql_type);
                Ready::Batch(BatchRows::new(batch.columns(), types, batch.num_rows()))
            }
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Ready::Rows(rows) => rows.len() == 0,
            Ready::Batch(rows) => rows.is_empty(),
        }
    }

    fn take(&mut self, most: usize) -> Result<Vec<Row>> {
        match self {
            Ready::Rows(rows) => Ok(rows.take(most).collect()),
            Ready::Batch(rows) => rows.take(most),
        }
    }

    fn into_rows(self) -> Result<Vec<Row>> {
        match self {
            Ready::Rows(rows) => Ok(rows.collect()),
            Ready::Batch(mut rows) => rows.take(usize::MAX),
        }
    }
}

impl RowCursor {
    pub fn new(set: RowSet) -> Self {
        let (ready, source) = match set.rows {
            RowSource::Ready(rows) => (rows.into_iter(), RowSource::Ready(Vec::new())),
            stream => (Vec::new().into_iter(), stream),
        };
        RowCursor {
            columns: set.columns,
            source,
            ready: Ready::Rows(ready),
        }
    }

    /// Up to `limit` rows; fewer only at the end. They are added to `memory`.
    pub async fn take(&mut self, limit: usize, memory: &mut KeptRows) -> Result<Vec<Row>> {
        let mut taken = Many::from(self.ready.take(limit)?);
        memory.add(&taken)?;
        while taken.len() < limit && self.fetch().await? {
            let before = taken.len();
            taken.extend(self.ready.take(limit - before)?);
            memory.add(&taken[before..])?;
        }
        Ok(taken.into_vec())
    }

    /// Puts the next row in the place of `row`, if it is there without waiting. `false`: it is not, and `row` is as it was.
    pub fn read_ready(&mut self, row: &mut Row) -> Result<bool> {
        match &mut self.ready {
            Ready::Rows(rows) => Ok(rows.next().map(|next| *row = next).is_some()),
            Ready::Batch(rows) => rows.read_into(row),
        }
    }

    /// All that is left, as a set of its own.
    pub fn into_rest(self) -> RowSet {
        let rows = match (self.source, self.ready) {
            (RowSource::Ready(_), Ready::Rows(rows)) => RowSource::Ready(rows.collect()),
            (RowSource::Ready(_), Ready::Batch(_)) => unreachable!("batches come from streams"),
            (RowSource::Stream(stream), ready) if ready.is_empty() => RowSource::Stream(stream),
            (RowSource::Stream(stream), ready) => {
                let first = futures::stream::once(async { ready.into_rows().map(RowChunk::Rows) });
                RowSource::Stream(Box::pin(futures::StreamExt::chain(first, stream)))
            }
        };
        RowSet {
            columns: self.columns,
            rows,
        }
    }

    async fn fetch(&mut self) -> Result<bool> {
        let RowSource::Stream(stream) = &mut self.source else {
            return Ok(false);
        };
        match futures::StreamExt::next(stream).await {
            Some(chunk) => {
                self.ready = Ready::of(chunk?, &self.columns);
                Ok(true)
            }
            None => Ok(false),
        }
    }
}

impl RowChunk {
    /// The same rows, at most so many at a time.
    pub fn pieces(self, most: usize) -> Box<dyn Iterator<Item = RowChunk> + Send> {
        match self {
            RowChunk::Rows(rows) => {
                let mut rows = Many::from(rows);
                Box::new((0..rows.len()).step_by(most).map(move |start| {
                    RowChunk::Rows(
                        rows[start..]
                            .iter_mut()
                            .take(most)
                            .map(std::mem::take)
                            .collect(),
                    )
                }))
            }
            RowChunk::Batch(batch) => {
                let all = batch.num_rows();
                let piece = move |start| RowChunk::Batch(batch.slice(start, most.min(all - start)));
                Box::new((0..all).step_by(most).map(piece))
            }
        }
    }

    pub fn into_rows(self, columns: &[ResultColumn]) -> Result<Vec<Row>> {
        Ready::of(self, columns).into_rows()
    }
}

impl RowSet {
    /// All rows, which are known to be few.
    pub async fn collect(self) -> Result<Vec<Row>> {
        self.collect_in(&mut KeptRows::default()).await
    }

    /// All rows, added to `memory`.
    pub async fn collect_in(self, memory: &mut KeptRows) -> Result<Vec<Row>> {
        RowCursor::new(self).take(usize::MAX, memory).await
    }

    /// How many rows there are. None is kept.
    pub async fn count(self) -> Result<usize> {
        let mut stream = match self.rows {
            RowSource::Ready(rows) => return Ok(rows.len()),
            RowSource::Stream(stream) => stream,
        };
        let mut count = 0;
        while let Some(chunk) = futures::StreamExt::next(&mut stream).await {
            count += match chunk? {
                RowChunk::Rows(rows) => rows.len(),
                RowChunk::Batch(batch) => batch.num_rows(),
            };
        }
        Ok(count)
    }
}
