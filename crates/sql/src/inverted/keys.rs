//! Terms and postings as they stand in keys.

use super::Class;
use crate::table_codec::{Entries, TableCodec};
use txn::kv::{Key, Value};
use types::{Datum, Error, Result};

/// Longer terms are cut, so that different ones may become the same.
pub(super) const MAX_TERM_BYTES: usize = 256;

/// Between a term and a row: the form of the posting.
pub(super) const BLOCK: u8 = 0;
pub(super) const SINGLE: u8 = 1;

/// As in [`types::key`]: 00 ends a term, and 00 and 01 within it are 01 01 and 01 02.
const END: u8 = 0;
const ESCAPE: u8 = 1;

/// Appends what all terms begin with that begin so, in the nth column of an index.
pub(super) fn put_beginning(out: &mut Vec<u8>, column: usize, term: &[u8]) {
    out.push(column as u8);
    for &byte in &term[..term.len().min(MAX_TERM_BYTES)] {
        match byte {
            END | ESCAPE => out.extend_from_slice(&[ESCAPE, byte + 1]),
            _ => out.push(byte),
        }
    }
}

/// Appends a term.
pub(super) fn put_term(out: &mut Vec<u8>, column: usize, term: &[u8]) {
    put_beginning(out, column, term);
    out.push(END);
}

/// The form and the row of a key, which is given from somewhere within its term.
pub(super) fn posting_of(rest: &[u8]) -> Result<(u8, &[u8])> {
    let end = memchr::memchr(END, rest).unwrap_or(rest.len());
    match &rest[end..] {
        [END, form, row @ ..] => Ok((*form, row)),
        _ => Err(Error::corrupt("malformed key in an inverted index")),
    }
}

/// Shows the terms of a row as [`put_term`] writes them, some of them more than once.
pub(super) fn each_term(
    classes: &[Option<Class>],
    values: &[Datum],
    mut show: impl FnMut(&[u8]),
) -> Result<()> {
    let (mut written, mut done) = (Vec::new(), 0);
    for (column, (class, value)) in classes.iter().zip(values).enumerate() {
        let Some(class) = class else { continue };
        class.terms(value, &mut |term| {
            written.clear();
            put_term(&mut written, column, term);
            show(&written);
            done += 1;
            types::long_work::check(done)
        })?;
    }
    Ok(())
}

/// The singles of a row: see [`TableCodec::index_entries`].
pub fn entries(
    codec: &TableCodec,
    index: usize,
    values: &[Datum],
    row_key: &[u8],
) -> Result<Entries> {
    let classes = Class::of_columns(codec.table(), codec.index_descriptor(index));
    let (prefix, row) = (
        codec.entry_prefix(index, row_key),
        codec.row_suffix(row_key),
    );
    let mut keys = Vec::new();
    each_term(&classes, values, |term| {
        keys.push([&prefix[..], term, &[SINGLE], row].concat());
    })?;
    keys.sort_unstable();
    keys.dedup();
    Ok(keys
        .into_iter()
        .map(|key| (Key::from(key), Value::new()))
        .collect())
}
