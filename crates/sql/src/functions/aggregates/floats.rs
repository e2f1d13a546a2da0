//! Sums, means and spreads of floats, each frame computed from its own values in their order.
//!
//! A moving frame cannot subtract the value that leaves: beside 1e20 a 1 is lost, and does not come back when 1e20
//! goes. So the frame's values are kept and added up anew, as PostgreSQL does.
//!
//! Spreads follow Youngs and Cramer (Some results relevant to choice of sum and sum-of-product algorithms, 1971),
//! which lose no digits to the square of a large mean.

use std::collections::VecDeque;
use types::{Datum, Error, Result, SqlState};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum FloatResult {
    Sum { single: bool },
    Mean,
    Spread { root: bool, sample: bool },
}

/// What is in: the values of a moving frame, or only their moments.
#[derive(Debug)]
pub(super) struct Floats {
    result: FloatResult,
    moments: Moments,
    frame: Option<VecDeque<f64>>,
}

impl Floats {
    pub fn new(result: FloatResult, moving: bool) -> Floats {
        Floats {
            result,
            moments: Moments::default(),
            frame: moving.then(VecDeque::new),
        }
    }

    pub fn add(&mut self, value: f64) -> Result<()> {
        match &mut self.frame {
            Some(frame) => {
                frame.push_back(value);
                Ok(())
            }
            None => self.moments.add(value, self.result),
        }
    }

    pub fn remove_oldest(&mut self) {
        if let Some(frame) = &mut self.frame {
            frame.pop_front();
        }
    }

    pub fn merge(&mut self, count: i64, sum: f64, squares: f64) -> Result<()> {
        self.moments.merge(&Moments {
            count: count as f64,
            sum,
            squares,
        })
    }

    /// Count, sum, and sum of the squared distances from the mean.
    pub fn state(&self) -> Result<Vec<Datum>> {
        let moments = self.current()?;
        Ok(vec![
            Datum::Int8(moments.count as i64),
            Datum::Float8(moments.sum),
            Datum::Float8(moments.squares),
        ])
    }

    fn current(&self) -> Result<Moments> {
        let Some(frame) = &self.frame else {
            return Ok(self.moments);
        };
        let mut moments = Moments::default();
        for value in frame {
            moments.add(*value, self.result)?;
        }
        Ok(moments)
    }

    pub fn finish(&self) -> Result<Datum> {
        if let (FloatResult::Sum { single: true }, Some(frame)) = (self.result, &self.frame) {
            return single_sum(frame);
        }
        let moments = self.current()?;
        if moments.count == 0.0 {
            return Ok(Datum::Null);
        }
        Ok(match self.result {
            FloatResult::Sum { single: true } => Datum::Float4(moments.sum as f32),
            FloatResult::Sum { single: false } => Datum::Float8(moments.sum),
            FloatResult::Mean => Datum::Float8(moments.sum / moments.count),
            FloatResult::Spread { root, sample } => {
                let over = moments.count - f64::from(u8::from(sample));
                if over < 1.0 {
                    return Ok(Datum::Null);
                }
                let variance = moments.squares / over;
                Datum::Float8(if root { variance.sqrt() } else { variance })
            }
        })
    }

    /// Bytes on the heap.
    pub fn memory_size(&self) -> usize {
        self.frame
            .as_ref()
            .map_or(0, |frame| frame.capacity() * size_of::<f64>())
    }
}

/// The sum of `real` values is rounded to a `real` after each step.
fn single_sum(frame: &VecDeque<f64>) -> Result<Datum> {
    let mut sum = None;
    for value in frame {
        let value = *value as f32;
        let next = sum.map_or(value, |sum: f32| sum + value);
        if next.is_infinite() && value.is_finite() && sum.is_none_or(f32::is_finite) {
            return Err(overflow());
        }
        sum = Some(next);
    }
    Ok(sum.map_or(Datum::Null, Datum::Float4))
}

#[derive(Clone, Copy, Debug, Default)]
struct Moments {
    /// A whole number.
    count: f64,
    sum: f64,
    /// Of the distances from the mean.
    squares: f64,
}

impl Moments {
    fn add(&mut self, value: f64, result: FloatResult) -> Result<()> {
        let before = self.sum;
        self.count += 1.0;
        // Squares overflow long before a sum does.
        if let FloatResult::Sum { .. } = result {
            self.sum = checked_sum(before, value)?;
            return Ok(());
        }
        self.sum += value;
        if self.count == 1.0 {
            self.squares = if value.is_finite() { 0.0 } else { f64::NAN };
            return Ok(());
        }
        let distance = value * self.count - self.sum;
        self.squares += distance * distance / (self.count * (self.count - 1.0));
        self.check(before.is_finite() && value.is_finite())
    }

    fn merge(&mut self, other: &Moments) -> Result<()> {
        if other.count == 0.0 {
            return Ok(());
        }
        if self.count == 0.0 {
            *self = *other;
            return Ok(());
        }
        let finite = self.sum.is_finite() && other.sum.is_finite();
        let count = self.count + other.count;
        // Between the means, times both counts: means of whole numbers would be rounded.
        let distance = self.sum * other.count - other.sum * self.count;
        self.squares += other.squares + distance * distance / (self.count * other.count * count);
        self.sum += other.sum;
        self.count = count;
        self.check(finite)
    }

    /// Finite values must not give an infinite sum; over infinite ones there is no spread.
    fn check(&mut self, from_finite: bool) -> Result<()> {
        if self.sum.is_infinite() || self.squares.is_infinite() {
            if from_finite {
                return Err(overflow());
            }
            self.squares = f64::NAN;
        }
        Ok(())
    }
}

/// 22003 if two finite numbers have no finite sum.
#[inline]
pub(crate) fn checked_sum(a: f64, b: f64) -> Result<f64> {
    let sum = a + b;
    match sum.is_infinite() && a.is_finite() && b.is_finite() {
        true => Err(overflow()),
        false => Ok(sum),
    }
}

fn overflow() -> Error {
    Error::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        "value out of range: overflow",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moving(result: FloatResult, values: &[f64], removed: usize) -> Datum {
        let mut floats = Floats::new(result, true);
        for value in values {
            floats.add(*value).expect("a value");
        }
        (0..removed).for_each(|_| floats.remove_oldest());
        floats.finish().expect("a result")
    }

    #[test]
    fn what_has_left_the_frame_leaves_no_trace() {
        let sum = FloatResult::Sum { single: false };
        assert_eq!(moving(sum, &[1e20, 1.0], 0), Datum::Float8(1e20));
        assert_eq!(moving(sum, &[1e20, 1.0], 1), Datum::Float8(1.0));
        assert_eq!(moving(sum, &[1e20, 1.0], 2), Datum::Null);
        let mean = moving(FloatResult::Mean, &[f64::INFINITY, 1.0, 2.0], 1);
        assert_eq!(mean, Datum::Float8(1.5));
    }

    #[test]
    fn spreads_of_large_numbers_keep_their_digits() {
        let spread = FloatResult::Spread {
            root: false,
            sample: false,
        };
        let values = [100_000_003.0, 100_000_004.0, 100_000_006.0, 100_000_007.0];
        let mut whole = Floats::new(spread, false);
        for part in values.chunks(3) {
            let mut floats = Floats::new(spread, false);
            part.iter().for_each(|v| floats.add(*v).expect("a value"));
            match floats.state().expect("a state").as_slice() {
                [
                    Datum::Int8(count),
                    Datum::Float8(sum),
                    Datum::Float8(squares),
                ] => {
                    whole.merge(*count, *sum, *squares).expect("a part");
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(whole.finish(), Ok(Datum::Float8(2.5)));
    }
}
