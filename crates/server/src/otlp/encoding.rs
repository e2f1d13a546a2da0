//! `ExportTraceServiceRequest` as bytes. The numbers of fields are those of `trace.proto`, `resource.proto` and `common.proto` in
//! opentelemetry-proto 1, which promises to keep them.

use types::StoreId;
use types::codec::{put_bytes, put_varint};
use types::trace::{Record, Value};

// How a field's value is written.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const WITH_LENGTH: u64 = 2;

const STATUS_ERROR: u64 = 2;

/// Spans with their traces, as told by `node`.
pub(super) fn request(
    resource: &[(String, String)],
    node: StoreId,
    spans: &[(u128, Record)],
) -> Vec<u8> {
    let mut out = Message::default();
    out.message(1, |resource_spans| {
        resource_spans.message(1, |it| {
            for (key, value) in resource {
                it.text_attribute(1, key, value);
            }
            if !resource.iter().any(|(key, _)| key == "service.instance.id") {
                it.text_attribute(1, "service.instance.id", &node.to_string());
            }
        });
        resource_spans.message(2, |scope_spans| {
            scope_spans.message(1, |scope| {
                scope.bytes(1, b"phantomdb");
                scope.bytes(2, env!("CARGO_PKG_VERSION").as_bytes());
            });
            for (trace, record) in spans {
                scope_spans.message(2, |it| span(it, *trace, record, node));
            }
        });
    });
    out.0
}

fn span(out: &mut Message, trace: u128, record: &Record, node: StoreId) {
    out.bytes(1, &trace.to_be_bytes());
    out.bytes(2, &record.id.to_be_bytes());
    if record.parent != 0 {
        out.bytes(4, &record.parent.to_be_bytes());
    }
    out.bytes(5, record.name.as_bytes());
    out.varint(6, record.kind as u64);
    out.fixed(7, record.start_nanos);
    out.fixed(8, record.end_nanos);
    out.number_attribute(9, "phantomdb.node", record.node.unwrap_or(node.0) as i64);
    for (key, value) in &record.attributes {
        match value {
            Value::Number(number) => out.number_attribute(9, key, *number),
            Value::Text(text) => out.text_attribute(9, key, text),
        }
    }
    if let Some(error) = &record.error {
        out.text_attribute(9, "error.type", error);
        out.message(15, |status| status.varint(3, STATUS_ERROR));
    }
}

#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn varint(&mut self, field: u64, value: u64) {
        put_varint(&mut self.0, field << 3 | VARINT);
        put_varint(&mut self.0, value);
    }

    fn fixed(&mut self, field: u64, value: u64) {
        put_varint(&mut self.0, field << 3 | FIXED_64);
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    fn bytes(&mut self, field: u64, value: &[u8]) {
        put_varint(&mut self.0, field << 3 | WITH_LENGTH);
        put_bytes(&mut self.0, value);
    }

    fn message(&mut self, field: u64, write: impl FnOnce(&mut Message)) {
        let mut inner = Message::default();
        write(&mut inner);
        self.bytes(field, &inner.0);
    }

    fn attribute(&mut self, field: u64, key: &str, value: impl FnOnce(&mut Message)) {
        self.message(field, |pair| {
            pair.bytes(1, key.as_bytes());
            pair.message(2, value);
        });
    }

    fn text_attribute(&mut self, field: u64, key: &str, text: &str) {
        self.attribute(field, key, |value| value.bytes(1, text.as_bytes()));
    }

    fn number_attribute(&mut self, field: u64, key: &str, number: i64) {
        self.attribute(field, key, |value| value.varint(3, number as u64));
    }
}
