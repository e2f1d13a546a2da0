//! `sum` and `avg` of vectors, element by element.

use std::collections::VecDeque;
use types::packed::Value;
use types::packed::vector::{Precision, Vector, expect_dimensions};
use types::{Datum, Result};

#[derive(Debug)]
pub(super) struct Vectors {
    is_mean: bool,
    /// Of the result. Sums are rounded only at the end.
    precision: Precision,
    count: i64,
    sums: Vec<f64>,
    /// The frame's values, if rows leave again: subtracting them would leave errors of rounding behind.
    window: Option<VecDeque<Datum>>,
}

impl Vectors {
    pub fn new(is_mean: bool, precision: Precision, moving: bool) -> Vectors {
        Vectors {
            is_mean,
            precision,
            count: 0,
            sums: Vec::new(),
            window: moving.then(VecDeque::new),
        }
    }

    pub fn add(&mut self, value: Datum) -> Result<()> {
        if let Some(window) = &mut self.window {
            window.push_back(value);
            return Ok(());
        }
        self.add_sums(
            1,
            Vector::unpack(&value)?.elements.into_iter().map(f64::from),
        )
    }

    pub fn remove_oldest(&mut self) {
        if let Some(window) = &mut self.window {
            window.pop_front();
        }
    }

    /// Joins what [`Vectors::state`] gave for other rows.
    pub fn merge(&mut self, count: i64, sums: &[u8]) -> Result<()> {
        let (sums, _) = sums.as_chunks();
        match count {
            0 => Ok(()),
            _ => self.add_sums(count, sums.iter().copied().map(f64::from_be_bytes)),
        }
    }

    pub fn state(&self) -> Result<Vec<Datum>> {
        let (count, sums) = self.totals()?;
        let sums: Vec<u8> = sums.into_iter().flat_map(f64::to_be_bytes).collect();
        Ok(vec![Datum::Int8(count), Datum::Bytea(sums.into())])
    }

    pub fn finish(&self) -> Result<Datum> {
        let (count, sums) = self.totals()?;
        let divisor = if self.is_mean { count as f64 } else { 1.0 };
        let elements = sums.iter().map(|sum| (sum / divisor) as f32);
        match count {
            0 => Ok(Datum::Null),
            _ => Ok(Vector::computed(elements, self.precision)?.pack()),
        }
    }

    pub fn memory_size(&self) -> usize {
        let window = self.window.iter().flatten().map(Datum::memory_size);
        size_of_val(&self.sums[..]) + window.sum::<usize>()
    }

    fn totals(&self) -> Result<(i64, Vec<f64>)> {
        let Some(window) = &self.window else {
            return Ok((self.count, self.sums.clone()));
        };
        let mut all = Vectors::new(self.is_mean, self.precision, false);
        window.iter().try_for_each(|it| all.add(it.clone()))?;
        Ok((all.count, all.sums))
    }

    fn add_sums(&mut self, count: i64, sums: impl ExactSizeIterator<Item = f64>) -> Result<()> {
        if self.count == 0 {
            self.sums = vec![0.0; sums.len()];
        }
        expect_dimensions(self.sums.len(), sums.len())?;
        self.count += count;
        for (sum, more) in self.sums.iter_mut().zip(sums) {
            *sum += more;
        }
        Ok(())
    }
}
