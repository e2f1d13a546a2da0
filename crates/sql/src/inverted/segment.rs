//! The postings of neighbouring rows, collected in memory by a build until they are written as blocks.

use super::keys::{BLOCK, each_term};
use super::{Class, block};
use crate::table_codec::TableCodec;
use rustc_hash::FxHashMap;
use smallvec::{SmallVec, smallvec};
use txn::FreshBuilder;
use types::{Datum, Result, Timestamp};

/// What a segment may take, in bytes. Each of its terms costs a key, so fewer segments make a quicker build and a smaller index.
const MAX_BYTES: usize = 48 << 20;
/// A term's place in the map with the map's spare room, and later its key; the number of a row with the spare room of its list.
const TERM_BYTES: usize = 160;
const POSTING_BYTES: usize = 6;

/// See the module. Its rows come in the order of their keys, and lie in one bucket.
pub struct Segment<'a> {
    codec: &'a TableCodec,
    index: usize,
    classes: Vec<Option<Class>>,
    prefix: Vec<u8>,
    /// The rows as entries name them, one behind the other, and where each begins and the last one ends.
    rows: Vec<u8>,
    bounds: Vec<usize>,
    /// The numbers of each term's rows.
    terms: FxHashMap<SmallVec<[u8; 24]>, SmallVec<[u32; 4]>>,
    bytes: usize,
}

impl<'a> Segment<'a> {
    pub fn new(codec: &'a TableCodec, index: usize) -> Segment<'a> {
        Segment {
            codec,
            index,
            classes: Class::of_columns(codec.table(), codec.index_descriptor(index)),
            prefix: Vec::new(),
            rows: Vec::new(),
            bounds: vec![0],
            terms: FxHashMap::default(),
            bytes: 0,
        }
    }

    /// Whether the row with this key may be added. An empty segment takes any.
    pub fn takes(&self, row_key: &[u8]) -> bool {
        let bucket = match self.codec.buckets() {
            0 => 0,
            _ => types::key::BUCKET_PREFIX_LEN,
        };
        self.rows.is_empty()
            || self.bytes < MAX_BYTES && row_key.starts_with(&self.prefix[..bucket])
    }

    /// Adds a row that has these values in the index's columns.
    pub fn add(&mut self, row_key: &[u8], values: &[Datum]) -> Result<()> {
        if self.rows.is_empty() {
            self.prefix = self.codec.entry_prefix(self.index, row_key);
        }
        let (number, row) = (self.bounds.len() as u32 - 1, self.codec.row_suffix(row_key));
        self.rows.extend_from_slice(row);
        self.bounds.push(self.rows.len());
        self.bytes += row.len() + size_of::<usize>();
        // Rows differ in their last bytes if they are numbered, and else in nearly all.
        let posting_bytes = POSTING_BYTES.max(row.len() / 2);
        let (terms, bytes) = (&mut self.terms, &mut self.bytes);
        each_term(&self.classes, values, |term| match terms.get_mut(term) {
            Some(rows) if rows.last() == Some(&number) => {}
            Some(rows) => {
                rows.push(number);
                *bytes += posting_bytes;
            }
            None => {
                terms.insert(SmallVec::from_slice(term), smallvec![number]);
                *bytes += TERM_BYTES + term.len() + row.len();
            }
        })
    }

    /// The blocks. `snapshot`: what the rows were read at.
    pub fn finish(self, snapshot: Timestamp) -> Result<FreshBuilder> {
        let row = |number: &u32| {
            let number = *number as usize;
            &self.rows[self.bounds[number]..self.bounds[number + 1]]
        };
        let mut terms: Vec<(&[u8], &[u32])> = (self.terms.iter())
            .map(|(term, rows)| (&term[..], &rows[..]))
            .collect();
        terms.sort_unstable_by_key(|(term, _)| *term);
        let (mut blocks, mut rows, mut done) = (FreshBuilder::default(), Vec::new(), 0);
        for (term, mut numbers) in terms {
            while !numbers.is_empty() {
                done += 1;
                types::long_work::check(done)?;
                let (own, rest) = numbers.split_at(block::fitting(numbers.iter().map(row)));
                rows.clear();
                rows.extend(own.iter().map(row));
                for part in [&self.prefix[..], term, &[BLOCK], rows[rows.len() - 1]] {
                    blocks.bytes().extend_from_slice(part);
                }
                blocks.end_key();
                block::encode(blocks.bytes(), &rows, snapshot);
                blocks.end_value();
                numbers = rest;
            }
        }
        Ok(blocks)
    }
}
