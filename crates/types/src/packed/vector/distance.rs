//! Distances between vectors, computed on their bytes as they are stored.

use super::{HALFVEC, VECTOR, same_dimensions};
use crate::{Datum, Error, Result};
use half::f16;
use serde::{Deserialize, Serialize};

/// Sums that are kept side by side, so that the compiler can use the processor's vector registers.
const LANES: usize = 16;

/// The elements of a packed `vector` or `halfvec`.
#[derive(Clone, Copy)]
pub enum Elements<'a> {
    Single(&'a [[u8; 4]]),
    Half(&'a [[u8; 2]]),
}

/// How far two vectors are apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Metric {
    /// `<->`.
    Euclidean,
    /// `<=>`: NaN if a vector has no length.
    Cosine,
    /// `<#>`.
    NegativeProduct,
    /// `<+>`.
    Taxicab,
}

impl<'a> Elements<'a> {
    /// `None` for NULL and for values of other types.
    pub fn of(value: &'a Datum) -> Option<Self> {
        match value {
            Datum::Packed(packed) if *packed.kind == VECTOR || *packed.kind == HALFVEC => {
                Self::of_bytes(&packed.bytes)
            }
            _ => None,
        }
    }

    /// Of the binary form of either type. It begins with the number of elements, which so tells their size.
    pub fn of_bytes(bytes: &'a [u8]) -> Option<Self> {
        let (&[high, low, _, _], elements) = bytes.split_first_chunk()?;
        let count = usize::from(u16::from_be_bytes([high, low]));
        Some(match elements.len() == 2 * count {
            true => Elements::Half(elements.as_chunks().0),
            false => Elements::Single(elements.as_chunks().0),
        })
    }

    pub fn dimensions(self) -> usize {
        match self {
            Elements::Single(all) => all.len(),
            Elements::Half(all) => all.len(),
        }
    }

    pub fn to_vec(self) -> Vec<f32> {
        match self {
            Elements::Single(all) => all.iter().copied().map(f32::from_be_bytes).collect(),
            Elements::Half(all) => all.iter().copied().map(read_half).collect(),
        }
    }
}

impl Metric {
    /// Of two vectors of one type. Sums have single precision, as in pgvector. 22000 for different dimensions.
    pub fn distance(self, a: Elements<'_>, b: Elements<'_>) -> Result<f64> {
        match (a, b) {
            (Elements::Single(a), Elements::Single(b)) => {
                same_dimensions(&VECTOR, a.len(), b.len())?;
                Ok(self.between(a, b, f32::from_be_bytes))
            }
            (Elements::Half(a), Elements::Half(b)) => {
                same_dimensions(&HALFVEC, a.len(), b.len())?;
                Ok(self.between(a, b, read_half))
            }
            _ => Err(Error::internal("a distance of vectors of two types")),
        }
    }

    fn between<T: Copy>(self, a: &[T], b: &[T], read: impl Fn(T) -> f32) -> f64 {
        match self {
            Metric::Euclidean => f64::from(sums(a, b, read, |a, b| [(a - b) * (a - b)])[0]).sqrt(),
            Metric::NegativeProduct => -f64::from(sums(a, b, read, |a, b| [a * b])[0]),
            Metric::Taxicab => f64::from(sums(a, b, read, |a, b| [(a - b).abs()])[0]),
            Metric::Cosine => {
                cosine_distance(sums(a, b, read, |a, b| [a * b, a * a, b * b]).map(f64::from))
            }
        }
    }
}

/// From the inner product of two vectors, and that of each with itself.
pub(super) fn cosine_distance([both, a, b]: [f64; 3]) -> f64 {
    match both / (a * b).sqrt() {
        // Whatever sign the processor gives it.
        cosine if cosine.is_nan() => f64::NAN,
        cosine => 1.0 - cosine.clamp(-1.0, 1.0),
    }
}

fn read_half(bytes: [u8; 2]) -> f32 {
    f16::from_be_bytes(bytes).to_f32()
}

/// The sums of some terms over the pairs of two slices of one length. The order of additions is fixed, so all machines agree.
#[inline]
pub fn sums<T: Copy, const N: usize>(
    a: &[T],
    b: &[T],
    read: impl Fn(T) -> f32,
    terms: impl Fn(f32, f32) -> [f32; N],
) -> [f32; N] {
    let ((a, rest_of_a), (b, rest_of_b)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut lanes = [[0.0; LANES]; N];
    for (a, b) in a.iter().zip(b) {
        for lane in 0..LANES {
            let terms = terms(read(a[lane]), read(b[lane]));
            for (sum, term) in lanes.iter_mut().zip(terms) {
                sum[lane] += term;
            }
        }
    }
    let mut all = lanes.map(|sum| {
        let [a, b, c, d] =
            [0, 1, 2, 3].map(|at| (sum[at] + sum[at + 4]) + (sum[at + 8] + sum[at + 12]));
        (a + c) + (b + d)
    });
    for (a, b) in rest_of_a.iter().zip(rest_of_b) {
        for (sum, term) in all.iter_mut().zip(terms(read(*a), read(*b))) {
            *sum += term;
        }
    }
    all
}
