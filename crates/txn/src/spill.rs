//! Writes of a transaction that have left the gateway's memory for its disk.
//!
//! ```text
//!   write buffer ──spill──► a segment for each index that it writes ──► blocks, in the transaction's scratch file
//! ```
//! A *segment* is sorted and never changes; where several have a key, the latest counts. Of each block the first and the last key
//! stay in memory, a quarter of a percent of its bytes. Rows that come in the order of their keys make segments that do not
//! overlap, so a lookup reads one block at most. A segment in which keys are looked up in vain gets a Bloom filter.
//!
//! # What it does not do
//! Segments are not merged before the commit, which reads each once. So a lookup takes some nanoseconds longer with each.

mod scan;

pub(crate) use scan::Scan;

use crate::kv::{Key, Span, Value, Write};
use crate::part::{Part, PartBuilder};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use types::codec::{seal, unseal};
use types::env::{Scratch, ScratchFile};
use types::{Error, Result, key};

/// Bytes of a block before compression: reading one takes some ten microseconds.
const BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 32 << 10 };
/// Blocks that were read last and are kept: one for each index that a statement goes through.
const RECENT_BLOCKS: usize = 8;
/// Keys for each 64 bits of a filter, and bits that a key sets there: one lookup in 250 reads a block in vain.
const KEYS_PER_WORD: usize = 4;
const BITS_PER_KEY: u32 = 6;

/// See the module. A clone shares everything, and does not see later spills.
#[derive(Clone)]
pub(crate) struct Spilled {
    file: Arc<File>,
    /// Oldest first.
    segments: Arc<[Arc<Segment>]>,
}

struct File {
    file: Box<dyn ScratchFile>,
    /// By their offsets, newest first.
    recent: Mutex<VecDeque<(u64, Arc<Vec<Write>>)>>,
    /// Bytes of block lists and filters that were not reported yet.
    new_memory: AtomicUsize,
}

struct Segment {
    /// At least one.
    blocks: Vec<Block>,
    first: Key,
    last: Key,
    /// Blocks that were read for a key that was not there.
    misses: AtomicUsize,
    filter: OnceLock<Box<[u64]>>,
}

struct Block {
    first: Box<[u8]>,
    last: Box<[u8]>,
    /// Before compression.
    bytes: usize,
    offset: u64,
    length: usize,
}

impl Spilled {
    pub(crate) fn new(scratch: &Scratch) -> Result<Self> {
        let file = File {
            file: scratch()?,
            recent: Mutex::default(),
            new_memory: AtomicUsize::new(0),
        };
        Ok(Spilled {
            file: Arc::new(file),
            segments: Arc::new([]),
        })
    }

    /// The same with later writes, which are sorted.
    pub(crate) fn with(&self, writes: &[Write]) -> Result<Self> {
        let mut segments = self.segments.to_vec();
        let mut builder = PartBuilder::new(BLOCK_BYTES);
        for index in writes.chunk_by(|a, b| key::same_index(&a.0, &b.0)) {
            let mut blocks = Vec::new();
            for (key, value) in index {
                if let Some(part) = builder.add(key, value.as_deref()) {
                    blocks.push(self.file.append(part)?);
                }
            }
            let last = builder.finish().expect("a chunk is not empty");
            blocks.push(self.file.append(last)?);
            blocks.shrink_to_fit();
            segments.push(Arc::new(Segment {
                first: Key::copy_from_slice(&index[0].0),
                last: Key::copy_from_slice(&index[index.len() - 1].0),
                blocks,
                misses: AtomicUsize::new(0),
                filter: OnceLock::new(),
            }));
        }
        Ok(Spilled {
            file: Arc::clone(&self.file),
            segments: segments.into(),
        })
    }

    /// Bytes of memory that it has taken since the last call.
    pub(crate) fn take_new_memory(&self) -> usize {
        self.file.new_memory.swap(0, Ordering::Relaxed)
    }

    /// `Some(None)`: deleted.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Option<Value>>> {
        let hash = hash(key);
        for segment in self.segments.iter().rev() {
            if let Some(found) = segment.get(&self.file, key, hash)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// `keys` ascend.
    pub(crate) fn holds_any(&self, keys: &[Key]) -> Result<bool> {
        let hashes =
            std::cell::LazyCell::new(|| keys.iter().map(|key| hash(key)).collect::<Vec<_>>());
        for segment in self.segments.iter() {
            let from = keys.partition_point(|key| *key < segment.first);
            for at in from..keys.partition_point(|key| *key <= segment.last) {
                if segment.get(&self.file, &keys[at], hashes[at])?.is_some() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Whether a key of the span may be here.
    pub(crate) fn meets(&self, span: &Span) -> bool {
        let mut segments = self.segments.iter();
        segments.any(|segment| segment.first < span.end && span.start <= segment.last)
    }
}

impl std::fmt::Debug for Spilled {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} segments", self.segments.len())
    }
}

impl Segment {
    fn get(&self, file: &File, key: &[u8], hash: u64) -> Result<Option<Option<Value>>> {
        let is_filtered = self.filter.get().is_some_and(|filter| {
            let (word, bits) = filter_bits(hash, filter.len());
            filter[word] & bits != bits
        });
        if is_filtered || *key > self.last[..] || *key < self.first[..] {
            return Ok(None);
        }
        let block = &self.blocks[self.blocks.partition_point(|block| *block.last < *key)];
        let writes = file.read(block)?;
        if let Ok(at) = writes.binary_search_by(|(other, _)| other[..].cmp(key)) {
            return Ok(Some(writes[at].1.clone()));
        }
        // By now the misses have cost as much as a filter does.
        if self.misses.fetch_add(1, Ordering::Relaxed) == self.blocks.len() {
            self.build_filter(file)?;
        }
        Ok(None)
    }

    fn build_filter(&self, file: &File) -> Result<()> {
        let mut hashes = Vec::new();
        for block in &self.blocks {
            hashes.extend(file.read(block)?.iter().map(|(key, _)| hash(key)));
        }
        let mut filter = vec![0; hashes.len().div_ceil(KEYS_PER_WORD)];
        for hash in hashes {
            let (word, bits) = filter_bits(hash, filter.len());
            filter[word] |= bits;
        }
        let filter = self.filter.get_or_init(|| filter.into());
        file.new_memory
            .fetch_add(size_of_val(&**filter), Ordering::Relaxed);
        Ok(())
    }
}

fn hash(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}

/// All bits of a key lie in one word, so that a lookup is one access to memory (Putze, Sanders, Singler: "Cache-, hash- and
/// space-efficient Bloom filters").
fn filter_bits(hash: u64, words: usize) -> (usize, u64) {
    let word = (u128::from(hash) * words as u128) >> 64;
    let bits = (0..BITS_PER_KEY).fold(0, |bits, n| bits | 1 << (hash >> (6 * n) & 63));
    (word as usize, bits)
}

impl File {
    fn append(&self, part: Part) -> Result<Block> {
        let mut record = Vec::from(part.body);
        seal(&mut record, 0);
        let memory = size_of::<Block>() + part.first.len() + part.last.len();
        self.new_memory.fetch_add(memory, Ordering::Relaxed);
        Ok(Block {
            first: part.first[..].into(),
            last: part.last[..].into(),
            bytes: part.bytes,
            offset: self.file.append(&record)?,
            length: record.len(),
        })
    }

    fn read(&self, block: &Block) -> Result<Arc<Vec<Write>>> {
        let mut recent = self.recent.lock();
        if let Some((_, writes)) = recent.iter().find(|(offset, _)| *offset == block.offset) {
            return Ok(Arc::clone(writes));
        }
        let writes = Arc::new(self.part(block)?.writes()?);
        recent.truncate(RECENT_BLOCKS - 1);
        recent.push_front((block.offset, Arc::clone(&writes)));
        Ok(writes)
    }

    fn part(&self, block: &Block) -> Result<Part> {
        let record = self.file.read(block.offset, block.length)?;
        Ok(Part {
            first: Key::copy_from_slice(&block.first),
            last: Key::copy_from_slice(&block.last),
            bytes: block.bytes,
            body: unseal(&record)
                .ok_or_else(|| Error::corrupt("a transaction's scratch file is damaged"))?,
        })
    }
}
