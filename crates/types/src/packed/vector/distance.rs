//! Distances between vectors, computed on their bytes as they are stored.

use super::{VECTOR, same_dimensions};
use crate::{Datum, Result};
use serde::{Deserialize, Serialize};

/// Sums that are kept side by side, so that the compiler can use the processor's vector registers.
const LANES: usize = 16;

/// The elements of a packed vector.
#[derive(Clone, Copy)]
pub struct Elements<'a>(&'a [[u8; 4]]);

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
            Datum::Packed(packed) if *packed.kind == VECTOR => Self::of_bytes(&packed.bytes),
            _ => None,
        }
    }

    /// Of the binary form.
    pub fn of_bytes(bytes: &'a [u8]) -> Option<Self> {
        Some(Elements(bytes.get(4..)?.as_chunks().0))
    }

    pub fn dimensions(self) -> usize {
        self.0.len()
    }

    pub fn to_vec(self) -> Vec<f32> {
        self.0.iter().copied().map(f32::from_be_bytes).collect()
    }
}

impl Metric {
    /// Sums have single precision, as in pgvector. 22000 for different dimensions.
    pub fn distance(self, Elements(a): Elements<'_>, Elements(b): Elements<'_>) -> Result<f64> {
        same_dimensions(a.len(), b.len())?;
        let read = f32::from_be_bytes;
        Ok(match self {
            Metric::Euclidean => f64::from(sums(a, b, read, |a, b| [(a - b) * (a - b)])[0]).sqrt(),
            Metric::NegativeProduct => -f64::from(sums(a, b, read, |a, b| [a * b])[0]),
            Metric::Taxicab => f64::from(sums(a, b, read, |a, b| [(a - b).abs()])[0]),
            Metric::Cosine => {
                let [both, a, b] = sums(a, b, read, |a, b| [a * b, a * a, b * b]).map(f64::from);
                match both / (a * b).sqrt() {
                    // Whatever sign the processor gives it.
                    cosine if cosine.is_nan() => f64::NAN,
                    cosine => 1.0 - cosine.clamp(-1.0, 1.0),
                }
            }
        })
    }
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
