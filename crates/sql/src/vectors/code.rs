//! What an entry keeps of its vector: the way from its list's centroid, in four bits for each dimension.
//!
//! A code tells the distance to a query without bias, and how far off that may be (RaBitQ: Gao and Long, 2024, section 3.2; with more bits
//! Gao and others, 2025). So a search reads only the rows that may be among the nearest.
//!
//! | bytes | |
//! | --- | --- |
//! | 4 | the way's length, squared |
//! | 4 | what turns a product with the levels into one with the way |
//! | 4 | the standard deviation of that for a query of length 1 |
//! | two for four dimensions | the levels, in words: the first quarter of the dimensions in their lowest bits |

use super::space::product;
use types::packed::vector::Metric;

const HEAD_BYTES: usize = 12;
/// Between the sixteen levels.
const MIDDLE: f32 = 7.5;
/// From level to level, in standard deviations of a coordinate: the best for normal ones (Max, 1960).
const STEP: f32 = 0.335;
/// A query's coordinates are rounded to so many steps: the products with the four levels of a word add up in 16 bits.
const QUERY_STEPS: f32 = 511.0;
/// One estimate in a hundred is too high by more than so many standard deviations.
const DEVIATIONS: f32 = 2.4;
/// What rounding may add, as a share of the terms of a distance.
const ROUNDING: f32 = 1e-3;

/// A query as the codes of one list need it. Its distances are squared where they are Euclidean.
#[derive(Default)]
pub struct Estimator {
    /// The query, or the way to it from the centroid, in steps; filled up to four equal parts.
    steps: Vec<i16>,
    step: f32,
    length: f32,
    /// Its product with the middle of all levels, in steps.
    middle: f32,
    /// A distance is `base + of_length * squared length of the way + of_product * product with the way`.
    base: f32,
    of_length: f32,
    of_product: f32,
}

/// Appends the code of a point.
pub fn encode(point: &[f32], centroid: &[f32], out: &mut Vec<u8>) {
    let way: Vec<f32> = point.iter().zip(centroid).map(|(a, b)| a - b).collect();
    let squared = product(&way, &way);
    let step = (STEP * (squared / way.len() as f32).sqrt()).max(f32::MIN_POSITIVE);
    let level = |it: &f32| ((it / step + MIDDLE + 0.5) as u8).min(15);
    let levels: Vec<u8> = way.iter().map(level).collect();
    let rounded: Vec<f32> = levels.iter().map(|it| f32::from(*it) - MIDDLE).collect();
    let along = product(&way, &rounded);
    let scale = if along > 0.0 { squared / along } else { 0.0 };
    let across = (scale * scale * product(&rounded, &rounded) - squared).max(0.0);
    let deviation = (across / (way.len() - 1).max(1) as f32).sqrt();
    out.extend([squared, scale, deviation].map(f32::to_le_bytes).concat());
    let words = levels.len().div_ceil(4);
    for word in 0..words {
        let own = levels[word..].iter().step_by(words).rev();
        let word = own.fold(0, |word, level| (word << 4) | u16::from(*level));
        out.extend(word.to_le_bytes());
    }
}

impl Estimator {
    pub fn new(query: &[f32], centroid: &[f32], metric: Metric) -> Estimator {
        let is_product = metric == Metric::NegativeProduct;
        let way: Vec<f32> = match is_product {
            true => query.to_vec(),
            false => query.iter().zip(centroid).map(|(a, b)| a - b).collect(),
        };
        let squared = product(&way, &way);
        let largest = way.iter().map(|it| it.abs().to_bits()).max();
        let step = (f32::from_bits(largest.unwrap_or(0)) / QUERY_STEPS).max(f32::MIN_POSITIVE);
        let rounded = |it: &f32| (it / step + 0.5f32.copysign(*it)) as i16;
        let mut steps: Vec<i16> = way.iter().map(rounded).collect();
        steps.resize(way.len().next_multiple_of(4), 0);
        let (base, of_length, of_product) = match is_product {
            true => (-product(query, centroid), 0.0, -1.0),
            false => (squared, 1.0, -2.0),
        };
        Estimator {
            middle: MIDDLE * steps.iter().map(|it| i32::from(*it)).sum::<i32>() as f32,
            steps,
            step,
            length: squared.sqrt(),
            base,
            of_length,
            of_product,
        }
    }

    /// The likely distance of the vector that has this code, and the least. `None`: it is no code of this size.
    #[inline]
    pub fn estimate(&self, code: &[u8]) -> Option<(f32, f32)> {
        let (head, levels) = code.split_at_checked(HEAD_BYTES)?;
        let (&[squared, scale, deviation], true) =
            (head.as_chunks().0, 2 * levels.len() == self.steps.len())
        else {
            return None;
        };
        let [squared, scale, deviation] = [squared, scale, deviation].map(f32::from_le_bytes);
        let product = (sum(levels, &self.steps) as f32 - self.middle) * self.step * scale;
        let terms = [
            self.base,
            self.of_length * squared,
            self.of_product * product,
        ];
        let error = -self.of_product * DEVIATIONS * deviation * self.length
            + ROUNDING * terms.iter().map(|it| it.abs()).sum::<f32>();
        let likely: f32 = terms.iter().sum();
        Some((likely, likely - error))
    }
}

/// Of the products of levels and steps, written so that the compiler takes eight words at once.
fn sum(levels: &[u8], steps: &[i16]) -> i32 {
    let (words, _) = levels.as_chunks();
    let [a, b, c, d] = [0, 1, 2, 3].map(|part| &steps[part * words.len()..][..words.len()]);
    let mut sum = 0;
    for (at, word) in words.iter().enumerate() {
        let word = u16::from_le_bytes(*word);
        let term = |shift: u16, steps: &[i16]| ((word >> shift) & 15) as i16 * steps[at];
        sum += i32::from(term(0, a) + term(4, b) + term(8, c) + term(12, d));
    }
    sum
}
