//! The space in which an index keeps vectors: turned, so that all coordinates vary alike whatever the data.
//!
//! Distances stay as they are, and one scale then suits all coordinates of a code. The turn is a fixed one: signs by a hash of
//! their place, then the Walsh-Hadamard transform, on blocks that overlap (Ailon and Chazelle, 2009). It is part of the stored form.

use types::packed::vector::{Metric, sums};

const ROUNDS: u64 = 3;
/// Dimensions between two looks at a sum that may be too large already.
const PART: usize = 96;
/// Sums of squares stay far from the end of single precision.
const MAX_SQUARED_LENGTH: f32 = 1e30;

/// Where a vector lies. `None`: nowhere, for it has no direction that a cosine needs, or is too long to compute with.
pub fn point(mut elements: Vec<f32>, metric: Metric) -> Option<Vec<f32>> {
    let squared = product(&elements, &elements);
    if squared > MAX_SQUARED_LENGTH || metric == Metric::Cosine && !squared.is_normal() {
        return None;
    }
    if metric == Metric::Cosine {
        let factor = squared.sqrt().recip();
        elements.iter_mut().for_each(|it| *it *= factor);
    }
    let block = 1 << elements.len().checked_ilog2()?;
    for round in 0..ROUNDS {
        let start = (round % 2) as usize * (elements.len() - block);
        turn(&mut elements[start..start + block], round);
    }
    Some(elements)
}

pub fn product(a: &[f32], b: &[f32]) -> f32 {
    sums(a, b, |it| it, |a, b| [a * b])[0]
}

pub fn squared_distance(a: &[f32], b: &[f32]) -> f32 {
    sums(a, b, |it| it, |a, b| [(a - b) * (a - b)])[0]
}

/// The place of the nearest of some points that lie one after the other; of equally near ones the first.
///
/// A part of the dimensions tells of most points that they are too far, once a near one is known. So it begins with the one that
/// is nearest in the first part.
pub fn nearest(points: &[f32], to: &[f32]) -> usize {
    let (points, first) = (points.chunks_exact(to.len()), PART.min(to.len()));
    let begun = |point: &[f32]| squared_distance(&point[..first], &to[..first]);
    let begun: Vec<f32> = points.clone().map(begun).collect();
    let all = || points.clone().zip(begun.iter().copied()).enumerate();
    let likely = all().min_by_key(|(_, (_, sum))| sum.to_bits());
    let mut best = (f32::INFINITY, 0);
    for (at, (point, mut sum)) in likely.into_iter().chain(all()) {
        let mut start = first;
        while sum <= best.0 && start < to.len() {
            let end = to.len().min(start + PART);
            sum += squared_distance(&point[start..end], &to[start..end]);
            start = end;
        }
        if (sum, at) < best {
            best = (sum, at);
        }
    }
    best.1
}

/// Bits that look random (the finish of SplitMix64).
pub fn mixed(number: u64) -> u64 {
    let bits = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// The block's length is a power of two.
fn turn(block: &mut [f32], round: u64) {
    let factor = (block.len() as f32).sqrt().recip();
    for (part, number) in block.chunks_mut(64).zip(0..) {
        let signs = mixed((round << 32) | number);
        for (at, element) in part.iter_mut().enumerate() {
            let sign = ((signs >> at) as u32) << 31;
            *element = f32::from_bits((*element * factor).to_bits() ^ sign);
        }
    }
    let mut half = 1;
    while half < block.len() {
        for pair in block.chunks_exact_mut(2 * half) {
            let (low, high) = pair.split_at_mut(half);
            for (low, high) in low.iter_mut().zip(high) {
                (*low, *high) = (*low + *high, *low - *high);
            }
        }
        half *= 2;
    }
}
