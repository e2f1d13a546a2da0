//! The bytes of calls for slices.
//!
//! ```text
//! request:  RUN_SLICE │ id (8 bytes) │ `Order`, `Settings`, the table, the fragment, perhaps a tail: JSON, one after the other
//! answer:   length of the JSON (4 bytes) │ `Summary`: JSON │ the batches: an Arrow IPC stream with LZ4, unless there are none
//! cancel:   CANCEL_SLICE │ id
//! ```
//! An empty answer says that the node did not run the slice to its end. A node of another version answers so, too.
//! One that cannot read a tail answers as if there were none.

use super::fragment::{Fragment, Step};
use super::slice::{Output, Slice, batch_bytes};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::peers::RUN_SLICE;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::{Field, FieldRef, Schema};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::ipc::CompressionType;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use datafusion::execution::memory_pool::MemoryReservation;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use std::sync::Arc;
use txn::kv::Span;
use types::datetime_parse::DateOrder;
use types::text::{DateStyle, IntervalStyle, Style};

/// The longest request or answer. A slice with a longer one is read by the gateway.
const MAX_BODY_BYTES: usize = 24 << 20;
/// With these a request still fits into a message.
const MAX_TAIL_BYTES: usize = 4 << 20;
/// Nodes run slices for gateways of their own version only: functions and the states of aggregates may change.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// In JSON they are an Arrow IPC stream in Base64.
pub(super) struct Rows(pub RecordBatch);

/// A column with its field, such as a constant. It travels as [`Rows`].
pub(super) struct Values {
    pub field: FieldRef,
    pub array: ArrayRef,
}

/// What a slice needs of its statement and session.
#[derive(Serialize, Deserialize)]
pub(super) struct Settings {
    version: String,
    /// The snapshot.
    pub at: u64,
    pub time_zone: String,
    #[serde(with = "StyleForm")]
    pub style: Style,
    pub transaction_micros: i64,
    pub statement_micros: i64,
}

/// A request as the node has read it.
pub(super) struct Request {
    pub slice: Slice,
    pub settings: Settings,
    pub table: Table,
    pub fragment: Fragment,
    pub tail: Option<Vec<Step>>,
}

/// A [`Slice`].
#[derive(Serialize, Deserialize)]
struct Order {
    start: Vec<u8>,
    end: Vec<u8>,
    rows: usize,
    bytes: usize,
}

/// An [`Output`] without its batches.
#[derive(Serialize, Deserialize)]
struct Summary {
    resume: Option<Vec<u8>>,
    read_rows: usize,
    nanos: u64,
    joined_bytes: Option<usize>,
}

/// What all requests for a fragment end with; `None`: it cannot be sent.
pub(super) fn encode_fragment(
    context: &StatementContext,
    table: &Table,
    fragment: &Fragment,
) -> Option<Vec<u8>> {
    let settings = Settings {
        version: VERSION.to_owned(),
        at: context.view.at.0,
        time_zone: context.settings.time_zone.name.to_string(),
        style: context.settings.style,
        transaction_micros: context.settings.transaction_micros,
        statement_micros: context.settings.statement_micros,
    };
    let mut bytes = serde_json::to_vec(&settings).ok()?;
    serde_json::to_writer(&mut bytes, table).ok()?;
    serde_json::to_writer(&mut bytes, fragment).ok()?;
    (bytes.len() <= MAX_BODY_BYTES).then_some(bytes)
}

/// `None`: it cannot be sent.
pub(super) fn encode_tail(steps: &[Step]) -> Option<Vec<u8>> {
    serde_json::to_vec(steps)
        .ok()
        .filter(|bytes| bytes.len() <= MAX_TAIL_BYTES)
}

/// `fragment`: of [`encode_fragment`]. `tail`: of [`encode_tail`], or empty.
pub(super) fn encode_request(id: u64, slice: &Slice, fragment: &[u8], tail: &[u8]) -> Bytes {
    let order = Order {
        start: slice.span.start.to_vec(),
        end: slice.span.end.to_vec(),
        rows: slice.rows,
        bytes: slice.bytes,
    };
    let order = serde_json::to_vec(&order).expect("an order is plain data");
    [&[RUN_SLICE], &id.to_be_bytes()[..], &order, fragment, tail]
        .concat()
        .into()
}

/// Reads what follows the id.
pub(super) fn decode_request(bytes: &[u8]) -> Option<Request> {
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let order = Order::deserialize(&mut json).ok()?;
    let settings = Settings::deserialize(&mut json).ok();
    Some(Request {
        slice: Slice {
            span: Span {
                start: order.start.into(),
                end: order.end.into(),
            },
            rows: order.rows,
            bytes: order.bytes,
        },
        settings: settings.filter(|settings| settings.version == VERSION)?,
        table: Table::deserialize(&mut json).ok()?,
        fragment: Fragment::deserialize(&mut json).ok()?,
        tail: Vec::deserialize(&mut json).ok(),
    })
}

/// `None`: it cannot be sent.
pub(super) fn encode_answer(output: &Output) -> Option<Bytes> {
    let summary = Summary {
        resume: output.resume.as_ref().map(|key| key.to_vec()),
        read_rows: output.read_rows,
        nanos: output.nanos,
        joined_bytes: output.joined_bytes,
    };
    let summary = serde_json::to_vec(&summary).ok()?;
    let mut bytes = [&(summary.len() as u32).to_be_bytes()[..], &summary].concat();
    write_batches(&output.batches, &mut bytes).ok()?;
    (bytes.len() <= MAX_BODY_BYTES).then(|| bytes.into())
}

/// `memory` is to count the batches. `None`: the node did not run the slice.
pub(super) fn decode_answer(bytes: &[u8], memory: MemoryReservation) -> Option<Output> {
    let (length, bytes) = bytes.split_first_chunk()?;
    let (summary, batches) = bytes.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let summary: Summary = serde_json::from_slice(summary).ok()?;
    let batches = read_batches(batches).ok()?;
    memory.grow(batches.iter().map(batch_bytes).sum());
    Some(Output {
        batches,
        resume: summary.resume.map(Bytes::from),
        read_rows: summary.read_rows,
        nanos: summary.nanos,
        joined_bytes: summary.joined_bytes,
        memory,
    })
}

fn write_batches(batches: &[RecordBatch], bytes: &mut Vec<u8>) -> Result<(), ArrowError> {
    let Some(first) = batches.first() else {
        return Ok(());
    };
    let options = IpcWriteOptions::default();
    let options = options.try_with_compression(Some(CompressionType::LZ4_FRAME))?;
    let mut writer = StreamWriter::try_new_with_options(bytes, &first.schema(), options)?;
    batches.iter().try_for_each(|batch| writer.write(batch))?;
    writer.finish()
}

fn read_batches(bytes: &[u8]) -> Result<Vec<RecordBatch>, ArrowError> {
    match bytes {
        [] => Ok(Vec::new()),
        _ => StreamReader::try_new(bytes, None)?.collect(),
    }
}

impl Values {
    /// With a field that says nothing but their type.
    pub fn of(array: ArrayRef) -> Self {
        Values {
            field: Arc::new(Field::new("", array.data_type().clone(), true)),
            array,
        }
    }
}

impl Serialize for Rows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        write_batches(std::slice::from_ref(&self.0), &mut bytes).map_err(ser::Error::custom)?;
        serializer.serialize_str(&STANDARD.encode(bytes))
    }
}

impl<'de> Deserialize<'de> for Rows {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = STANDARD.decode(<&str>::deserialize(deserializer)?);
        let batches = read_batches(&bytes.map_err(de::Error::custom)?);
        match &batches.map_err(de::Error::custom)?[..] {
            [batch] => Ok(Rows(batch.clone())),
            _ => Err(de::Error::custom("not one batch")),
        }
    }
}

impl Serialize for Values {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let schema = Arc::new(Schema::new([self.field.clone()]));
        let batch = RecordBatch::try_new(schema, vec![self.array.clone()]);
        Rows(batch.map_err(ser::Error::custom)?).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Values {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Rows(batch) = Rows::deserialize(deserializer)?;
        match batch.columns() {
            [array] => Ok(Values {
                field: batch.schema().fields()[0].clone(),
                array: array.clone(),
            }),
            _ => Err(de::Error::custom("not one column")),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Style")]
struct StyleForm {
    #[serde(with = "DateStyleForm")]
    date: DateStyle,
    #[serde(with = "DateOrderForm")]
    order: DateOrder,
    #[serde(with = "IntervalStyleForm")]
    interval: IntervalStyle,
    extra_float_digits: i8,
    bytea_escape: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "DateStyle")]
enum DateStyleForm {
    Iso,
    Sql,
    Postgres,
    German,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "DateOrder")]
enum DateOrderForm {
    Mdy,
    Dmy,
    Ymd,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "IntervalStyle")]
enum IntervalStyleForm {
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}
