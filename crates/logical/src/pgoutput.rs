//! The messages of the plugin `pgoutput` (PostgreSQL's manual, section 55.9).

use crate::encoder::{Emitted, Relation, RowChange, UserType, commit_micros};
use crate::frames::put_time;
use crate::position;
use std::sync::Arc;
use types::packed::lsn::Lsn;
use types::{Datum, FormatContext, Timestamp};

pub(crate) fn begin(out: &mut Vec<u8>, at: Timestamp) {
    out.push(b'B');
    out.extend_from_slice(&position::commit(at).0.to_be_bytes());
    put_time(out, commit_micros(at));
    out.extend_from_slice(&position::transaction_id(at).to_be_bytes());
}

pub(crate) fn commit(out: &mut Vec<u8>, at: Timestamp) {
    out.extend_from_slice(b"C\0");
    out.extend_from_slice(&position::commit(at).0.to_be_bytes());
    out.extend_from_slice(&position::after(at).0.to_be_bytes());
    put_time(out, commit_micros(at));
}

pub(crate) fn user_type(out: &mut Vec<u8>, oid: u32, named: &UserType) {
    out.push(b'Y');
    out.extend_from_slice(&oid.to_be_bytes());
    put_name(out, &named.schema);
    put_name(out, &named.name);
}

pub(crate) fn relation(out: &mut Vec<u8>, relation: &Relation) {
    out.push(b'R');
    out.extend_from_slice(&relation.oid.to_be_bytes());
    put_name(out, &relation.schema);
    put_name(out, &relation.name);
    out.push(relation.identity);
    out.extend_from_slice(&(relation.columns.len() as u16).to_be_bytes());
    for column in &relation.columns {
        out.push(u8::from(column.is_key));
        put_name(out, &column.name);
        out.extend_from_slice(&column.type_oid.to_be_bytes());
        // The modifier of a domain's base type is not the column's.
        let is_base = column.type_oid == column.sql_type.oid();
        let modifier = if is_base {
            column.sql_type.typmod()
        } else {
            -1
        };
        out.extend_from_slice(&modifier.to_be_bytes());
    }
}

pub(crate) fn row(
    out: &mut Vec<u8>,
    relation: &Relation,
    change: RowChange<'_>,
    binary: bool,
    style: &FormatContext,
) {
    let (tag, old, new) = match change {
        RowChange::Insert(new) => (b'I', None, Some(new)),
        RowChange::Update(old, new) => (b'U', old, Some(new)),
        RowChange::Delete(old) => (b'D', Some(old), None),
    };
    out.push(tag);
    out.extend_from_slice(&relation.oid.to_be_bytes());
    let old_tag = if relation.identity == b'f' {
        b'O'
    } else {
        b'K'
    };
    for (tag, values) in [(old_tag, old), (b'N', new)] {
        let Some(values) = values else { continue };
        out.push(tag);
        out.extend_from_slice(&(relation.columns.len() as u16).to_be_bytes());
        for (column, value) in relation.columns.iter().zip(values) {
            if value.is_null() || tag == b'K' && !column.is_key {
                out.push(b'n');
                continue;
            }
            out.push(if binary { b'b' } else { b't' });
            out.extend_from_slice(&[0; 4]);
            let start = out.len();
            put_value(out, value, &column.sql_type, binary, style);
            let length = (out.len() - start) as u32;
            out[start - 4..start].copy_from_slice(&length.to_be_bytes());
        }
    }
}

/// Without the flags for CASCADE and RESTART IDENTITY: all tables that were emptied are named.
pub(crate) fn truncate(out: &mut Vec<u8>, relations: &[Arc<Relation>]) {
    out.push(b'T');
    out.extend_from_slice(&(relations.len() as u32).to_be_bytes());
    out.push(0);
    for relation in relations {
        out.extend_from_slice(&relation.oid.to_be_bytes());
    }
}

pub(crate) fn message(out: &mut Vec<u8>, position: Lsn, emitted: &Emitted) {
    out.extend_from_slice(&[b'M', u8::from(emitted.is_transactional)]);
    out.extend_from_slice(&position.0.to_be_bytes());
    put_name(out, &emitted.prefix);
    out.extend_from_slice(&(emitted.content.len() as u32).to_be_bytes());
    out.extend_from_slice(&emitted.content);
}

fn put_value(
    out: &mut Vec<u8>,
    value: &Datum,
    sql_type: &types::SqlType,
    binary: bool,
    style: &FormatContext,
) {
    match binary {
        true => value.write_binary(sql_type, out),
        false => value.write_text(sql_type, style, out),
    }
}

fn put_name(out: &mut Vec<u8>, name: &str) {
    out.extend_from_slice(name.as_bytes());
    out.push(0);
}
