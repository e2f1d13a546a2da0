//! All pairs of a short range of keys of one index, in one allocation.
//!
//! ```text
//! start · end · an entry for each pair · keys and values in turn
//! ```
//! Most leaves are not in the processor's cache when they are read. So all that a search needs lies together at the beginning.

use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use types::key::{INDEX_PREFIX_LEN, prefix_end};

/// Each write copies the leaves that it touches, so none is larger than these.
pub(crate) const MAX_PAIRS: usize = 128;
pub(crate) const MAX_BYTES: usize = 16 << 10;

/// A key and its new value; `None` deletes.
pub(crate) type Change = (Bytes, Option<Bytes>);

/// Where a leaf is wanted.
#[derive(Clone, Copy)]
pub enum Place<'k> {
    At(&'k [u8]),
    /// Just below the key.
    Below(&'k [u8]),
}

impl<'k> Place<'k> {
    pub(crate) fn key(self) -> &'k [u8] {
        let (Place::At(key) | Place::Below(key)) = self;
        key
    }

    /// Whether it lies in a range that begins with `border`, or behind that range.
    #[inline]
    pub(crate) fn is_from(self, border: &[u8]) -> bool {
        match self {
            Place::At(key) => border <= key,
            Place::Below(key) => border < key,
        }
    }
}

/// The index that all keys from `start` on and below `end` belong to.
pub(crate) fn index_of_range<'k>(start: &'k [u8], end: &[u8]) -> Option<&'k [u8]> {
    let index = start.get(..INDEX_PREFIX_LEN)?;
    (end.starts_with(index) || prefix_end(index).is_some_and(|last| last == end)).then_some(index)
}

/// See the module. It never changes, and its copies share their memory.
#[derive(Clone)]
pub struct Leaf {
    data: Arc<[u8]>,
    /// Where in the data its end, its entries and its pairs begin.
    end: u16,
    entries: u16,
    pairs: u16,
    /// So many first bytes are the same in all keys of the range.
    common_bytes: u16,
}

/// The *head* of a key (the four bytes behind the common ones, as a number), and where the key and its value begin (two bytes each).
type Entry = [u8; 8];

impl Leaf {
    /// `pairs`: all from `start` on and below `end`, in their order. `None`: they are too large.
    pub(crate) fn of<B: AsRef<[u8]>>(start: &[u8], end: &[u8], pairs: &[(B, B)]) -> Option<Leaf> {
        let each = || pairs.iter().map(|(a, b)| (a.as_ref(), b.as_ref()));
        let entries = start.len() + end.len();
        let first_pair = entries + pairs.len() * size_of::<Entry>();
        let bytes = each().fold(first_pair, |sum, (key, value)| {
            sum + key.len() + value.len()
        });
        if pairs.len() > MAX_PAIRS || bytes > MAX_BYTES {
            return None;
        }
        let common_bytes = start.iter().zip(end).take_while(|(a, b)| a == b).count();
        let (mut data, mut at) = (Vec::with_capacity(bytes), first_pair);
        data.extend_from_slice(start);
        data.extend_from_slice(end);
        for (key, value) in each() {
            data.extend_from_slice(&head_of(key, common_bytes).to_ne_bytes());
            data.extend_from_slice(&(at as u16).to_ne_bytes());
            data.extend_from_slice(&((at + key.len()) as u16).to_ne_bytes());
            at += key.len() + value.len();
        }
        for (key, value) in each() {
            data.extend_from_slice(key);
            data.extend_from_slice(value);
        }
        Some(Leaf {
            data: data.into(),
            end: start.len() as u16,
            entries: entries as u16,
            pairs: first_pair as u16,
            common_bytes: common_bytes as u16,
        })
    }

    /// The same range after these changes. `None`: it is too large, or a key is changed twice.
    pub(crate) fn changed(&self, mut changes: Vec<Change>) -> Option<Leaf> {
        changes.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        if changes.windows(2).any(|two| two[0].0 == two[1].0) {
            return None;
        }
        let count = self.entries().len();
        let (mut pairs, mut next) = (Vec::with_capacity(count + changes.len()), 0);
        for (key, value) in &changes {
            let found = self.search(key);
            let (Ok(at) | Err(at)) = found;
            pairs.extend((next..at).map(|at| self.pair(at)));
            pairs.extend(value.as_ref().map(|value| (&key[..], &value[..])));
            next = at + usize::from(found.is_ok());
        }
        pairs.extend((next..count).map(|at| self.pair(at)));
        Leaf::of(self.start(), self.end(), &pairs)
    }

    #[inline]
    pub(crate) fn start(&self) -> &[u8] {
        &self.data[..self.end.into()]
    }

    /// The first key that is not in its range.
    #[inline]
    pub(crate) fn end(&self) -> &[u8] {
        &self.data[self.end.into()..self.entries.into()]
    }

    #[inline]
    pub(crate) fn has(&self, place: Place<'_>) -> bool {
        place.is_from(self.start()) && !place.is_from(self.end())
    }

    /// Asks the memory at once for what a search would ask for in turn, if its pair lies behind this share of all.
    pub(crate) fn prefetch(&self, share: f64) {
        const LINE_BYTES: usize = 64;
        let (entries, pairs) = self.data.split_at(self.pairs.into());
        let from = pairs.get((share * pairs.len() as f64) as usize..);
        let pair = from.unwrap_or_default().iter().step_by(LINE_BYTES).take(3);
        let lines = pair.chain(entries.iter().step_by(LINE_BYTES));
        std::hint::black_box(lines.fold(0, |all, byte| all | byte));
    }

    /// Of a key in its range.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        Some(self.pair(self.search(key).ok()?).1)
    }

    /// The numbers of its pairs from `start` on and below `end`.
    pub(crate) fn within(&self, start: &[u8], end: &[u8]) -> Range<usize> {
        self.first_from(start)..self.first_from(end)
    }

    #[inline]
    pub(crate) fn pair(&self, at: usize) -> (&[u8], &[u8]) {
        let key = key_range(&self.entries()[at]);
        let next = self.entries().get(at + 1);
        let end = next.map_or(self.data.len(), |next| key_range(next).start);
        self.data[key.start..end].split_at(key.len())
    }

    /// The memory that its pairs lie in, for [`Bytes::slice_ref`].
    pub(crate) fn shared(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.data))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.data.len()
    }

    #[inline]
    fn entries(&self) -> &[Entry] {
        let (entries, _) = self.data[self.entries.into()..self.pairs.into()].as_chunks();
        entries
    }

    /// The number of the first pair whose key is not below this one.
    fn first_from(&self, key: &[u8]) -> usize {
        if key <= self.start() {
            return 0;
        } else if key >= self.end() {
            return self.entries().len();
        }
        self.search(key).unwrap_or_else(|next| next)
    }

    /// The number of the pair with this key of its range, or else of the next one.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let wanted = head_of(key, self.common_bytes.into());
        let head = |&[a, b, c, d, ..]: &Entry| u32::from_ne_bytes([a, b, c, d]);
        // Unlike the steps of a binary search, these reads need not wait for each other.
        let last_of_each = self.entries().chunks_exact(8).map(|it| head(&it[7]));
        let passed = 8 * last_of_each.filter(|last| *last < wanted).count();
        let near = self.entries()[passed..].iter().take(8);
        let first = passed + near.filter(|it| head(it) < wanted).count();
        let rest = &self.entries()[first..];
        let alike = &rest[..rest.iter().take_while(|it| head(it) == wanted).count()];
        let found = alike.binary_search_by(|it| self.data[key_range(it)].cmp(key));
        found.map(|at| first + at).map_err(|at| first + at)
    }
}

#[inline]
fn key_range(&[.., a, b, c, d]: &Entry) -> Range<usize> {
    u16::from_ne_bytes([a, b]).into()..u16::from_ne_bytes([c, d]).into()
}

/// See [`Entry`]. A key that ends before is filled up with zeros.
fn head_of(key: &[u8], common_bytes: usize) -> u32 {
    (common_bytes..common_bytes + 4).fold(0, |head, at| {
        head << 8 | u32::from(key.get(at).copied().unwrap_or(0))
    })
}
