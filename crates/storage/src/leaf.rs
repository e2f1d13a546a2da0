//! All pairs of a short range of keys of one index, in one allocation.
//!
//! ```text
//! start · end · an entry for each pair · keys and values in turn · spare room
//! ```
//! Most leaves are not in the processor's cache when they are read. So all that a search needs lies together at the beginning.

use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use types::key::{INDEX_PREFIX_LEN, prefix_end};

/// A write may move or copy all pairs of its leaf, so none is larger than these.
pub(crate) const MAX_PAIRS: usize = 128;
pub(crate) const MAX_BYTES: usize = 16 << 10;
/// A leaf that has to grow gets room to do so as many times again, within these bytes.
const SPARE_WRITES: usize = 8;
const LEAST_SPARE_BYTES: usize = 64;
const MOST_SPARE_BYTES: usize = 1 << 10;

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

/// See the module. Its copies share their memory until one of them is changed.
#[derive(Clone)]
pub struct Leaf {
    data: Arc<[u8]>,
    /// Where in the data its end, its entries, its pairs and its spare room begin.
    end: u16,
    entries: u16,
    pairs: u16,
    spare: u16,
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
            data.extend_from_slice(&entry_of(key, common_bytes, at));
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
            spare: bytes as u16,
            common_bytes: common_bytes as u16,
        })
    }

    /// Gives a key of its range a value, or takes it out. `false`: it would be too large, and stays as it is.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> bool {
        const ENTRY_BYTES: usize = size_of::<Entry>();
        let found = self.search(key);
        let (Ok(at) | Err(at)) = found;
        let (had, has) = (usize::from(found.is_ok()), usize::from(value.is_some()));
        let (entries, used) = (usize::from(self.entries), usize::from(self.spare));
        // Where the pair lies now, and where it will.
        let old = self.pair_start(at)..self.pair_start(at + had);
        let start = old.start + has * ENTRY_BYTES - had * ENTRY_BYTES;
        let end = start + value.map_or(0, |value| key.len() + value.len());
        let (count, bytes) = (self.entries().len() + has - had, used - old.end + end);
        if count > MAX_PAIRS || bytes > MAX_BYTES {
            return false;
        }
        let entry = entry_of(key, self.common_bytes.into(), start);
        let pairs = entries + count * ENTRY_BYTES;
        let data = self.own_data(bytes.max(used));
        // The later entries and the earlier pairs move together: before the later pairs if they move down, else after them.
        let between = entries + (at + had) * ENTRY_BYTES..old.start;
        let between_to = entries + (at + has) * ENTRY_BYTES;
        if has < had {
            data.copy_within(between.clone(), between_to);
        }
        if end != old.end {
            data.copy_within(old.end..used, end);
        }
        if has > had {
            data.copy_within(between, between_to);
        }
        let (all, _) = data[entries..pairs].as_chunks_mut::<ENTRY_BYTES>();
        shift(&mut all[..at], old.start, start);
        shift(&mut all[at + has..], old.end, end);
        if let Some(value) = value {
            all[at] = entry;
            data[start..start + key.len()].copy_from_slice(key);
            data[start + key.len()..end].copy_from_slice(value);
        }
        (self.pairs, self.spare) = (pairs as u16, bytes as u16);
        true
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
        let (entries, pairs) = self.data[..usize::from(self.spare)].split_at(self.pairs.into());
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
        self.data[key.start..self.pair_start(at + 1)].split_at(key.len())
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

    /// Behind the last pair, that is its end.
    #[inline]
    fn pair_start(&self, at: usize) -> usize {
        let entry = self.entries().get(at);
        entry.map_or(usize::from(self.spare), |entry| key_range(entry).start)
    }

    /// Its memory, which no reader shares, with at least `bytes`. Those are no fewer than it uses.
    fn own_data(&mut self, bytes: usize) -> &mut [u8] {
        let fits = (bytes..=bytes + 2 * MOST_SPARE_BYTES).contains(&self.data.len());
        if !fits {
            let used = usize::from(self.spare);
            let spare = (SPARE_WRITES * (bytes - used)).clamp(LEAST_SPARE_BYTES, MOST_SPARE_BYTES);
            let mut data: Arc<[u8]> = std::iter::repeat_n(0u8, bytes + spare).collect();
            Arc::make_mut(&mut data)[..used].copy_from_slice(&self.data[..used]);
            self.data = data;
        }
        Arc::make_mut(&mut self.data)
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

/// Of a key that begins at `at`.
fn entry_of(key: &[u8], common_bytes: usize, at: usize) -> Entry {
    let mut entry: Entry = [0; 8];
    entry[..4].copy_from_slice(&head_of(key, common_bytes).to_ne_bytes());
    set_key_range(&mut entry, at..at + key.len());
    entry
}

fn set_key_range(entry: &mut Entry, key: Range<usize>) {
    entry[4..6].copy_from_slice(&(key.start as u16).to_ne_bytes());
    entry[6..].copy_from_slice(&(key.end as u16).to_ne_bytes());
}

/// Their pairs have moved as far as from one place to the other.
fn shift(entries: &mut [Entry], from: usize, to: usize) {
    if from != to {
        for entry in entries {
            let key = key_range(entry);
            set_key_range(entry, key.start + to - from..key.end + to - from);
        }
    }
}

/// See [`Entry`]. A key that ends before is filled up with zeros.
fn head_of(key: &[u8], common_bytes: usize) -> u32 {
    (common_bytes..common_bytes + 4).fold(0, |head, at| {
        head << 8 | u32::from(key.get(at).copied().unwrap_or(0))
    })
}

#[cfg(test)]
mod tests {
    use super::{Leaf, MAX_BYTES, MAX_PAIRS};
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    type Model = BTreeMap<Vec<u8>, Vec<u8>>;

    fn assert_same(leaf: &Leaf, model: &Model) {
        assert_eq!(leaf.within(b"a", b"b"), 0..model.len());
        for (at, (key, value)) in model.iter().enumerate() {
            assert_eq!(leaf.pair(at), (&key[..], &value[..]));
            assert_eq!(leaf.get(key), Some(&value[..]));
        }
    }

    proptest! {
        #[test]
        fn it_changes_as_a_map_does_and_its_copies_stay(
            steps in proptest::collection::vec((0..40u8, proptest::option::weighted(0.7, 0..1200usize), any::<bool>()), 0..150),
        ) {
            let (mut leaf, mut model) = (Leaf::of::<&[u8]>(b"a", b"b", &[]).unwrap(), Model::new());
            for (turn, (number, length, is_read)) in (0u8..).zip(steps) {
                let (key, value) = (vec![b'a', number], length.map(|length| vec![turn; length]));
                let (copy, mut next) = (is_read.then(|| leaf.clone()), model.clone());
                let fits = leaf.set(&key, value.as_deref());
                match value {
                    Some(value) => next.insert(key, value),
                    None => next.remove(&key),
                };
                let bytes: usize = next.values().map(|value| 10 + value.len()).sum();
                prop_assert_eq!(fits, 2 + bytes <= MAX_BYTES && next.len() <= MAX_PAIRS);
                if let Some(copy) = copy {
                    assert_same(&copy, &model);
                }
                if fits {
                    model = next;
                }
                assert_same(&leaf, &model);
            }
        }
    }
}
