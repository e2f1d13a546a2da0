//! Sorted writes in one compressed piece: the form in which a large transaction is kept on disk and sent.
//!
//! Before compression (LZ4's block format) each write is its key's length and the key, then 0 for a deletion, or the value's
//! length + 1 and the value. Lengths are varints.

use crate::kv::{Key, Write};
use bytes::Bytes;
use std::ops::Range;
use types::codec::{Reader, put_bytes, put_optional_bytes, put_varint};
use types::{Error, Result, key};

/// What a write counts beside its bytes, so that a part of tiny ones takes no longer to apply than another.
const WRITE_BYTES: usize = 16;
/// LZ4 makes no more than so many bytes of one.
const MOST_EXPANSION: usize = 255;

/// How commits are cut.
#[derive(Clone, Copy, Debug)]
pub struct PartOptions {
    /// A transaction whose writes take more memory than this is committed in parts. Bytes.
    pub whole_bytes: usize,
    /// Bytes of keys and values in a part, about: applying one takes some milliseconds.
    pub part_bytes: usize,
}

impl Default for PartOptions {
    fn default() -> Self {
        PartOptions {
            whole_bytes: 4 << 20,
            part_bytes: 1 << 20,
        }
    }
}

/// At least one write; all of one index, in ascending order of their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub first: Key,
    pub last: Key,
    /// Before compression.
    pub bytes: usize,
    /// Empty in a [`Part::header`].
    pub body: Bytes,
}

impl Part {
    /// Of sorted writes. `None`: there are none.
    pub fn of(writes: &[Write]) -> Option<Part> {
        let mut builder = PartBuilder::new(usize::MAX);
        for (key, value) in writes {
            builder.push(key, value.as_deref());
        }
        builder.finish()
    }

    /// XX001 if the body is not that of this part.
    pub fn writes(&self) -> Result<Vec<Write>> {
        let Unpacked { plain, places } = self.unpack()?;
        let write = |(key, value): Place| (plain.slice(key), value.map(|value| plain.slice(value)));
        Ok(places.into_iter().map(write).collect())
    }

    /// The same in half of the time, for a caller that keeps none of them.
    pub fn unpack(&self) -> Result<Unpacked> {
        self.decode()
            .ok_or_else(|| Error::corrupt("a part of a transaction's writes is damaged"))
    }

    fn decode(&self) -> Option<Unpacked> {
        if self.bytes / MOST_EXPANSION > self.body.len() {
            return None;
        }
        let plain = lz4_flex::block::decompress(&self.body, self.bytes).ok()?;
        let plain = Bytes::from(plain);
        let mut reader = Reader::new(plain.clone());
        let mut places = Vec::new();
        while reader.left() > 0 {
            let length = usize::try_from(reader.varint()?).ok()?;
            let key = reader.skip(length)?;
            let value = match usize::try_from(reader.varint()?).ok()? {
                0 => None,
                length => Some(reader.skip(length - 1)?),
            };
            places.push((key, value));
        }
        let key = |(key, _): &Place| &plain[key.clone()];
        let is_sorted = places.is_sorted_by(|a, b| key(a) < key(b));
        (is_sorted && key(places.first()?) == self.first && key(places.last()?) == self.last)
            .then_some(Unpacked { plain, places })
    }

    /// The writes below `at`, and the others.
    pub fn split(&self, at: &[u8]) -> Result<[Option<Part>; 2]> {
        let writes = self.writes()?;
        let (below, others) = writes.split_at(writes.partition_point(|(key, _)| key[..] < *at));
        Ok([Part::of(below), Part::of(others)])
    }

    /// Without its body, and sharing no memory with it.
    pub fn header(&self) -> Part {
        Part {
            first: Key::copy_from_slice(&self.first),
            last: Key::copy_from_slice(&self.last),
            bytes: self.bytes,
            body: Bytes::new(),
        }
    }

    /// Appends its fields in their order.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.first);
        put_bytes(out, &self.last);
        put_varint(out, self.bytes as u64);
        put_bytes(out, &self.body);
    }

    pub fn read(reader: &mut Reader) -> Option<Part> {
        Some(Part {
            first: reader.bytes()?,
            last: reader.bytes()?,
            bytes: usize::try_from(reader.varint()?).ok()?,
            body: reader.bytes()?,
        })
    }
}

/// Where a key and its value lie.
type Place = (Range<usize>, Option<Range<usize>>);

/// The writes of a part, in one piece of memory.
pub struct Unpacked {
    plain: Bytes,
    places: Vec<Place>,
}

impl Unpacked {
    /// Keys and values in ascending order; `None` deletes.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        let bytes = |place: &Range<usize>| &self.plain[place.clone()];
        self.places
            .iter()
            .map(move |(key, value)| (bytes(key), value.as_ref().map(bytes)))
    }
}

/// Cuts writes that come in ascending order into parts.
pub(crate) struct PartBuilder {
    most_bytes: usize,
    plain: Vec<u8>,
    count: usize,
    /// Where these keys stand in `plain`.
    first: Range<usize>,
    last: Range<usize>,
}

impl PartBuilder {
    pub(crate) fn new(most_bytes: usize) -> Self {
        PartBuilder {
            most_bytes,
            plain: Vec::new(),
            count: 0,
            first: 0..0,
            last: 0..0,
        }
    }

    /// Returns the part before this write, if the write begins another one.
    pub(crate) fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<Part> {
        let is_full = self.plain.len() + self.count * WRITE_BYTES >= self.most_bytes;
        let ends =
            self.count > 0 && (is_full || !key::same_index(&self.plain[self.last.clone()], key));
        let part = if ends { self.finish() } else { None };
        self.push(key, value);
        part
    }

    fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        put_bytes(&mut self.plain, key);
        self.last = self.plain.len() - key.len()..self.plain.len();
        if self.count == 0 {
            self.first = self.last.clone();
        }
        put_optional_bytes(&mut self.plain, value);
        self.count += 1;
    }

    /// What was added since the last part.
    pub(crate) fn finish(&mut self) -> Option<Part> {
        if std::mem::take(&mut self.count) == 0 {
            return None;
        }
        let part = Part {
            first: Key::copy_from_slice(&self.plain[self.first.clone()]),
            last: Key::copy_from_slice(&self.plain[self.last.clone()]),
            bytes: self.plain.len(),
            body: lz4_flex::block::compress(&self.plain).into(),
        };
        self.plain.clear();
        Some(part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn parts_hold_all_writes_however_they_are_cut(
            writes in btree_map(vec(0..2u8, 1..10), proptest::option::of(vec(any::<u8>(), 0..50)), 0..60),
            most_bytes in 1..500usize,
            at in vec(0..2u8, 1..10),
        ) {
            let writes: Vec<Write> = writes.into_iter().map(|(k, v)| (k.into(), v.map(Bytes::from))).collect();
            let mut builder = PartBuilder::new(most_bytes);
            let mut parts: Vec<Part> = writes.iter().filter_map(|(k, v)| builder.add(k, v.as_deref())).collect();
            parts.extend(builder.finish());
            let mut found = Vec::new();
            for part in parts {
                prop_assert!(key::same_index(&part.first, &part.last) && part.bytes < most_bytes + 64);
                prop_assert!(part.header().writes().is_err());
                for half in part.split(&at).unwrap().into_iter().flatten() {
                    prop_assert_eq!(half.first < at, half.last < at);
                    found.extend(half.writes().unwrap());
                }
            }
            prop_assert_eq!(found, writes);
        }
    }
}
