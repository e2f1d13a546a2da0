//! The lines of the plugin `test_decoding` (PostgreSQL's manual, appendix F), which `pg_recvlogical` asks for by default.

use crate::encoder::{Column, Emitted, Relation, RowChange, commit_micros};
use crate::position;
use std::sync::Arc;
use types::{Datum, FormatContext, SqlType, Timestamp};

pub(crate) fn begin(out: &mut Vec<u8>, at: Timestamp, with_id: bool) {
    put_end(out, "BEGIN", at, with_id);
}

/// With a style, the time of the commit is told in it.
pub(crate) fn commit(
    out: &mut Vec<u8>,
    at: Timestamp,
    with_id: bool,
    style: Option<&FormatContext>,
) {
    put_end(out, "COMMIT", at, with_id);
    if let Some(style) = style {
        let time = Datum::TimestampTz(commit_micros(at));
        let time = time.to_text(&SqlType::TimestampTz(None), style);
        put(out, &[" (at ", &time, ")"]);
    }
}

pub(crate) fn row(
    out: &mut Vec<u8>,
    relation: &Relation,
    change: RowChange<'_>,
    style: &FormatContext,
) {
    put(out, &["table ", &relation.quoted_name]);
    let (verb, old, new) = match change {
        RowChange::Insert(new) => (": INSERT:", None, Some(new)),
        RowChange::Update(None, new) => (": UPDATE:", None, Some(new)),
        RowChange::Update(old, new) => (": UPDATE: old-key:", old, Some(new)),
        RowChange::Delete(old) => (": DELETE:", Some(old), None),
    };
    put(out, &[verb]);
    for (is_old, values) in [(true, old), (false, new)] {
        let Some(values) = values else { continue };
        if !is_old && old.is_some() {
            put(out, &[" new-tuple:"]);
        }
        for (column, value) in relation.columns.iter().zip(values) {
            if !is_old || column.is_key && !value.is_null() {
                let literal = literal(value, column, style);
                put(
                    out,
                    &[
                        " ",
                        &column.quoted_name,
                        "[",
                        &column.type_name,
                        "]:",
                        &literal,
                    ],
                );
            }
        }
    }
}

pub(crate) fn truncate(out: &mut Vec<u8>, relations: &[Arc<Relation>]) {
    let names: Vec<&str> = relations.iter().map(|it| &*it.quoted_name).collect();
    put(
        out,
        &["table ", &names.join(", "), ": TRUNCATE: (no-flags)"],
    );
}

pub(crate) fn message(out: &mut Vec<u8>, emitted: &Emitted) {
    let head = format!(
        "message: transactional: {} prefix: {}, sz: {} content:",
        u8::from(emitted.is_transactional),
        emitted.prefix,
        emitted.content.len()
    );
    put(out, &[&head]);
    out.extend_from_slice(&emitted.content);
}

fn literal(value: &Datum, column: &Column, style: &FormatContext) -> String {
    let sql_type = &column.sql_type;
    let quoted = || format!("'{}'", value.to_text(sql_type, style).replace('\'', "''"));
    match value {
        Datum::Null => "null".into(),
        _ if column.user_type.is_some() => quoted(),
        Datum::Bool(value) => value.to_string(),
        _ if sql_type.is_numeric() || *sql_type == SqlType::Oid => value.to_text(sql_type, style),
        Datum::Packed(packed) if packed.kind.category == 'V' => {
            format!("B'{}'", value.to_text(sql_type, style))
        }
        _ => quoted(),
    }
}

fn put_end(out: &mut Vec<u8>, word: &str, at: Timestamp, with_id: bool) {
    put(out, &[word]);
    if with_id {
        put(out, &[" ", &position::transaction_id(at).to_string()]);
    }
}

fn put(out: &mut Vec<u8>, parts: &[&str]) {
    for part in parts {
        out.extend_from_slice(part.as_bytes());
    }
}
