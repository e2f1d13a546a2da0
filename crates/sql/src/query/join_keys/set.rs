//! A set of integer keys in at most a mebibyte, which may seem to have more keys than it was given.

use datafusion::arrow::array::{Array, ArrowPrimitiveType, AsArray};
use datafusion::arrow::buffer::{BooleanBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{DataType, Date32Type, Int16Type, Int32Type, Int64Type};

/// The most bits of a set: it stays in the processor's cache, and travels with each slice of a scan.
const MAX_BITS: u64 = 8 << 20;
/// Keys that lie within so many numbers get a bit for each number, however few they are.
const SMALL_BITS: u64 = 64 << 10;
/// Bits for each key where keys are hashed: one other key in 32 seems to be there.
const BITS_PER_KEY: u64 = 32;
/// The same for few keys, up to [`SMALL_BITS`] in all. Otherwise most of the rows that pass would have other keys.
const BITS_PER_RARE_KEY: u64 = 256;
/// A bit for each number may take so many times the room of hashed keys: it is exact, and read in order by sorted keys.
const EXACT_FACTOR: u64 = 8;
/// 2^64 divided by the golden ratio (Knuth, The Art of Computer Programming, section 6.4).
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct KeySet {
    /// The key of the first bit; `None`: keys are hashed, and the number of words is a power of two.
    pub least: Option<i64>,
    /// The bits, in one word at least.
    pub words: ScalarBuffer<u64>,
}

impl KeySet {
    /// Whether columns of this type can be keys.
    pub fn takes(data_type: &DataType) -> bool {
        use DataType as T;
        matches!(data_type, T::Int16 | T::Int32 | T::Int64 | T::Date32)
    }

    pub fn of(keys: &[i64]) -> KeySet {
        let least = keys.iter().copied().min().unwrap_or(0);
        let greatest = keys.iter().copied().max().unwrap_or(0);
        let count = keys.len() as u64;
        let hashed_bits = SMALL_BITS
            .clamp(count * BITS_PER_KEY, count * BITS_PER_RARE_KEY)
            .next_power_of_two();
        let range = greatest.abs_diff(least);
        let is_exact = range < (hashed_bits * EXACT_FACTOR).clamp(SMALL_BITS, MAX_BITS);
        let (least, bits) = match is_exact {
            true => (Some(least), range + 1),
            false => (None, hashed_bits.min(MAX_BITS)),
        };
        let mut words = vec![0u64; bits.div_ceil(64) as usize];
        let place = placing(least, words.len());
        for key in keys {
            let bit = place(*key);
            words[(bit / 64) as usize] |= 1 << (bit % 64);
        }
        KeySet {
            least,
            words: words.into(),
        }
    }

    /// For each row whether its key may be in the set. What it says of NULL means nothing.
    pub fn test(&self, keys: &dyn Array) -> BooleanBuffer {
        match keys.data_type() {
            DataType::Int16 => self.test_as::<Int16Type>(keys),
            DataType::Int32 => self.test_as::<Int32Type>(keys),
            DataType::Int64 => self.test_as::<Int64Type>(keys),
            DataType::Date32 => self.test_as::<Date32Type>(keys),
            _ => BooleanBuffer::new_set(keys.len()),
        }
    }

    fn test_as<T: ArrowPrimitiveType<Native: Into<i64>>>(&self, keys: &dyn Array) -> BooleanBuffer {
        let (keys, words) = (&keys.as_primitive::<T>().values()[..], &self.words[..]);
        // Two loops, so that the first neither multiplies nor shifts.
        match self.least {
            Some(least) => bits_of(keys, words, placing(Some(least), words.len())),
            None => bits_of(keys, words, placing(None, words.len())),
        }
    }
}

#[inline(always)]
fn bits_of<K: Copy + Into<i64>>(
    keys: &[K],
    words: &[u64],
    place: impl Fn(i64) -> u64,
) -> BooleanBuffer {
    let mut found = vec![0u64; keys.len().div_ceil(64)];
    for (found, keys) in found.iter_mut().zip(keys.chunks(64)) {
        for key in keys.iter().rev() {
            let bit = place((*key).into());
            let word = usize::try_from(bit / 64).ok().and_then(|at| words.get(at));
            *found = *found * 2 + (word.unwrap_or(&0) >> (bit % 64) & 1);
        }
    }
    BooleanBuffer::new(found.into(), 0, keys.len())
}

/// The number of a key's bit, which lies beyond the words for keys outside of an exact set's range.
fn placing(least: Option<i64>, words: usize) -> impl Fn(i64) -> u64 {
    let (offset, factor, shift) = match least {
        Some(least) => (least, 1, 0),
        None => (0, MULTIPLIER, 64 - (words.max(1) as u64 * 64).ilog2()),
    };
    move |key| (key.wrapping_sub(offset) as u64).wrapping_mul(factor) >> shift
}

/// Appends the keys that are not NULL. `None`: the type is not one of keys.
pub(super) fn append_keys(array: &dyn Array, keys: &mut Vec<i64>) -> Option<()> {
    fn append<T: ArrowPrimitiveType<Native: Into<i64>>>(array: &dyn Array, keys: &mut Vec<i64>) {
        keys.extend(array.as_primitive::<T>().iter().flatten().map(Into::into));
    }
    match array.data_type() {
        DataType::Int16 => append::<Int16Type>(array, keys),
        DataType::Int32 => append::<Int32Type>(array, keys),
        DataType::Int64 => append::<Int64Type>(array, keys),
        DataType::Date32 => append::<Date32Type>(array, keys),
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::array::Int64Array;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_set_has_all_its_keys(
            keys in prop::collection::vec(any::<i64>(), 0..200),
            shift in 0u32..64,
        ) {
            let keys: Vec<i64> = keys.iter().map(|key| key >> shift).collect();
            let found = KeySet::of(&keys).test(&Int64Array::from(keys.clone()));
            prop_assert_eq!(found.count_set_bits(), keys.len());
        }
    }

    #[test]
    fn a_set_has_few_other_keys() {
        for (step, most) in [(2, 0), (1_000_000, 100)] {
            let keys: Vec<i64> = (0..1000).map(|n| n * step).collect();
            let others = Int64Array::from_iter_values((-500..1500).map(|n| n * step + 1));
            assert!(KeySet::of(&keys).test(&others).count_set_bits() <= most);
        }
    }
}
