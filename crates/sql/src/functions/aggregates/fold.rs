//! The states of [`super::folded`]: sums, extremes and spreads with PostgreSQL's results.

use super::floats::Floats;
use super::folded::FoldKind;
use super::vectors::Vectors;
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use types::{Datum, Error, Interval, Numeric, Result};

#[derive(Debug)]
pub(super) enum Fold {
    Numeric(NumericSum),
    Interval(IntervalSum),
    Extreme(Extreme),
    Spread(Spread),
    Floats(Floats),
    Vectors(Vectors),
}

impl Fold {
    /// `moving`: rows will be taken out again, oldest first.
    pub fn new(kind: FoldKind, moving: bool) -> Fold {
        let extreme = |wanted| {
            Fold::Extreme(Extreme {
                wanted,
                best: Datum::Null,
                frame: moving.then(Candidates::default),
            })
        };
        match kind {
            FoldKind::NumericSum => Fold::Numeric(NumericSum::default()),
            FoldKind::IntervalSum => Fold::Interval(IntervalSum::default()),
            FoldKind::Least => extreme(Ordering::Less),
            FoldKind::Greatest => extreme(Ordering::Greater),
            FoldKind::Spread { root, sample } => Fold::Spread(Spread {
                root,
                sample,
                ..Spread::default()
            }),
            FoldKind::Floats(result) => Fold::Floats(Floats::new(result, moving)),
            FoldKind::Vectors { is_mean, precision } => {
                Fold::Vectors(Vectors::new(is_mean, precision, moving))
            }
        }
    }

    /// Takes in a value that is not NULL.
    pub fn add(&mut self, value: Datum) -> Result<()> {
        match self {
            Fold::Numeric(sum) => sum.add(&number(&value)?),
            Fold::Interval(sum) => sum.add(&length(&value)?),
            Fold::Extreme(extreme) => {
                extreme.add(value);
                Ok(())
            }
            Fold::Spread(spread) => spread.add(&number(&value)?),
            Fold::Floats(floats) => floats.add(float(&value)?),
            Fold::Vectors(vectors) => vectors.add(value),
        }
    }

    /// Takes out a value that was taken in, oldest first.
    pub fn remove(&mut self, value: &Datum) -> Result<()> {
        match self {
            Fold::Numeric(sum) => sum.remove(&number(value)?),
            Fold::Interval(sum) => sum.remove(&length(value)?),
            Fold::Extreme(extreme) => {
                extreme.remove_oldest();
                Ok(())
            }
            Fold::Spread(spread) => spread.remove(&number(value)?),
            Fold::Floats(floats) => {
                floats.remove_oldest();
                Ok(())
            }
            Fold::Vectors(vectors) => {
                vectors.remove_oldest();
                Ok(())
            }
        }
    }

    /// Joins the state of another part of the group.
    pub fn merge(&mut self, state: &[Datum]) -> Result<()> {
        match (self, state) {
            (Fold::Spread(spread), [Datum::Int8(count), sum, squares]) => {
                spread.merge(*count as u64, &number(sum)?, &number(squares)?)
            }
            (
                Fold::Floats(floats),
                [
                    Datum::Int8(count),
                    Datum::Float8(sum),
                    Datum::Float8(squares),
                ],
            ) => floats.merge(*count, *sum, *squares),
            (Fold::Vectors(vectors), [Datum::Int8(count), Datum::Bytea(sums)]) => {
                vectors.merge(*count, sums)
            }
            (_, [Datum::Null]) => Ok(()),
            // A part's result counts as one value.
            (fold, [part]) => fold.add(part.clone()),
            _ => Err(Error::internal("a state of another aggregate")),
        }
    }

    pub fn state(&self) -> Result<Vec<Datum>> {
        Ok(match self {
            Fold::Spread(spread) => vec![
                Datum::Int8(spread.sum.count as i64),
                Datum::Numeric(spread.sum.total()?),
                Datum::Numeric(spread.squares.total()?),
            ],
            Fold::Floats(floats) => floats.state()?,
            Fold::Vectors(vectors) => vectors.state()?,
            _ => vec![self.finish()?],
        })
    }

    /// The result over what is in.
    pub fn finish(&self) -> Result<Datum> {
        Ok(match self {
            Fold::Numeric(sum) if sum.count == 0 => Datum::Null,
            Fold::Numeric(sum) => Datum::Numeric(sum.total()?),
            Fold::Interval(sum) if sum.count == 0 => Datum::Null,
            Fold::Interval(sum) => Datum::Interval(sum.total()?),
            Fold::Extreme(extreme) => extreme.finish(),
            Fold::Spread(spread) => spread.finish()?,
            Fold::Floats(floats) => floats.finish()?,
            Fold::Vectors(vectors) => vectors.finish()?,
        })
    }

    /// Bytes on the heap, about.
    pub fn memory_size(&self) -> usize {
        match self {
            Fold::Extreme(extreme) => {
                let candidates = extreme.frame.iter().flat_map(|it| &it.values);
                extreme.best.memory_size() + candidates.map(|it| it.1.memory_size()).sum::<usize>()
            }
            Fold::Floats(floats) => floats.memory_size(),
            Fold::Vectors(vectors) => vectors.memory_size(),
            _ => size_of::<Numeric>(),
        }
    }
}

fn number(value: &Datum) -> Result<Numeric> {
    Ok(match value {
        Datum::Numeric(v) => v.clone(),
        Datum::Int2(v) => Numeric::from(i64::from(*v)),
        Datum::Int4(v) => Numeric::from(i64::from(*v)),
        Datum::Int8(v) => Numeric::from(*v),
        _ => {
            return Err(Error::internal(
                "an aggregate of numbers over something else",
            ));
        }
    })
}

fn float(value: &Datum) -> Result<f64> {
    match value {
        Datum::Float8(v) => Ok(*v),
        Datum::Float4(v) => Ok(f64::from(*v)),
        _ => Err(Error::internal(
            "an aggregate of floats over something else",
        )),
    }
}

fn length(value: &Datum) -> Result<Interval> {
    match value {
        Datum::Interval(v) => Ok(*v),
        _ => Err(Error::internal("a sum of intervals over something else")),
    }
}

/// Infinities are counted apart, as no subtraction takes one out again.
#[derive(Debug, Default)]
pub(super) struct IntervalSum {
    count: u64,
    finite: Interval,
    /// The negative ones, and the positive ones.
    infinities: [u64; 2],
}

impl IntervalSum {
    fn add(&mut self, value: &Interval) -> Result<()> {
        match value.is_finite() {
            true => self.finite = self.finite.checked_add(value)?,
            false => self.infinities[usize::from(value.is_positive())] += 1,
        }
        self.count += 1;
        Ok(())
    }

    fn remove(&mut self, value: &Interval) -> Result<()> {
        match value.is_finite() {
            true => self.finite = self.finite.checked_sub(value)?,
            false => {
                let count = &mut self.infinities[usize::from(value.is_positive())];
                *count = count.saturating_sub(1);
            }
        }
        self.count = self.count.saturating_sub(1);
        Ok(())
    }

    /// 22008 if it has both infinities.
    fn total(&self) -> Result<Interval> {
        let mut total = self.finite;
        for is_positive in [false, true] {
            if self.infinities[usize::from(is_positive)] > 0 {
                total = total.checked_add(&Interval::infinity(is_positive))?;
            }
        }
        Ok(total)
    }
}

/// A sum that shows as many digits as the finest of its summands.
#[derive(Debug)]
pub(super) struct NumericSum {
    count: u64,
    finite: Numeric,
    /// How many finite summands there are of each scale.
    scales: BTreeMap<u16, u64>,
    nans: u64,
    infinities: u64,
    negative_infinities: u64,
}

impl Default for NumericSum {
    fn default() -> Self {
        NumericSum {
            count: 0,
            finite: Numeric::ZERO,
            scales: BTreeMap::new(),
            nans: 0,
            infinities: 0,
            negative_infinities: 0,
        }
    }
}

impl NumericSum {
    fn special(&mut self, value: &Numeric) -> &mut u64 {
        if value.is_nan() {
            &mut self.nans
        } else if value.signum() > 0 {
            &mut self.infinities
        } else {
            &mut self.negative_infinities
        }
    }

    fn add(&mut self, value: &Numeric) -> Result<()> {
        self.count += 1;
        if value.is_finite() {
            self.finite = self.finite.add(value)?;
            *self.scales.entry(value.scale()).or_default() += 1;
        } else {
            *self.special(value) += 1;
        }
        Ok(())
    }

    fn remove(&mut self, value: &Numeric) -> Result<()> {
        self.count = self.count.saturating_sub(1);
        if !value.is_finite() {
            let special = self.special(value);
            *special = special.saturating_sub(1);
            return Ok(());
        }
        self.finite = self.finite.sub(value)?;
        if let Some(left) = self.scales.get_mut(&value.scale()) {
            *left = left.saturating_sub(1);
            if *left == 0 {
                self.scales.remove(&value.scale());
            }
        }
        Ok(())
    }

    fn is_finite(&self) -> bool {
        self.nans + self.infinities + self.negative_infinities == 0
    }

    fn total(&self) -> Result<Numeric> {
        Ok(
            match (self.nans, self.infinities, self.negative_infinities) {
                (0, 0, 0) => {
                    let scale = self.scales.keys().next_back().copied().unwrap_or(0);
                    self.finite.round(i32::from(scale))
                }
                (0, _, 0) => Numeric::INFINITY,
                (0, 0, _) => Numeric::NEG_INFINITY,
                _ => Numeric::NAN,
            },
        )
    }
}

/// The least or greatest value; of equal ones the last.
#[derive(Debug)]
pub(super) struct Extreme {
    wanted: Ordering,
    best: Datum,
    /// In its place if rows leave again.
    frame: Option<Candidates>,
}

/// The values of a moving frame that no later one beats or equals, oldest and so best first, each with its number.
#[derive(Debug, Default)]
struct Candidates {
    values: VecDeque<(u64, Datum)>,
    added: u64,
    removed: u64,
}

impl Extreme {
    fn add(&mut self, value: Datum) {
        let replaces = |other: &Datum| value.compare(other) != self.wanted.reverse();
        let Some(frame) = &mut self.frame else {
            if self.best.is_null() || replaces(&self.best) {
                self.best = value;
            }
            return;
        };
        while frame.values.pop_back_if(|it| replaces(&it.1)).is_some() {}
        frame.values.push_back((frame.added, value));
        frame.added += 1;
    }

    fn remove_oldest(&mut self) {
        if let Some(frame) = &mut self.frame {
            frame.values.pop_front_if(|it| it.0 == frame.removed);
            frame.removed += 1;
        }
    }

    fn finish(&self) -> Datum {
        let first = self.frame.as_ref().and_then(|it| it.values.front());
        first.map_or(&self.best, |it| &it.1).clone()
    }
}

/// Variance and standard deviation of exact numbers, as PostgreSQL's `numeric_stddev_internal`.
#[derive(Debug, Default)]
pub(super) struct Spread {
    root: bool,
    sample: bool,
    sum: NumericSum,
    squares: NumericSum,
}

impl Spread {
    fn add(&mut self, value: &Numeric) -> Result<()> {
        self.sum.add(value)?;
        self.squares.add(&value.mul(value)?)
    }

    fn remove(&mut self, value: &Numeric) -> Result<()> {
        self.sum.remove(value)?;
        self.squares.remove(&value.mul(value)?)
    }

    fn merge(&mut self, count: u64, sum: &Numeric, squares: &Numeric) -> Result<()> {
        if count > 0 {
            self.sum.add(sum)?;
            self.squares.add(squares)?;
            self.sum.count += count - 1;
        }
        Ok(())
    }

    fn finish(&self) -> Result<Datum> {
        let count = self.sum.count;
        if count < 1 + u64::from(self.sample) {
            return Ok(Datum::Null);
        }
        if !self.sum.is_finite() {
            return Ok(Datum::Numeric(Numeric::NAN));
        }
        let whole = |n: u64| Numeric::from_i128(i128::from(n), 0);
        let sum = self.sum.total()?;
        let over = whole(count)
            .mul(&self.squares.total()?)?
            .sub(&sum.mul(&sum)?)?;
        if over.signum() <= 0 {
            return Ok(Datum::Numeric(Numeric::ZERO));
        }
        let under = whole(count).mul(&whole(count - u64::from(self.sample)))?;
        let variance = over.div(&under)?;
        Ok(Datum::Numeric(if self.root {
            variance.sqrt_to_scale(variance.scale())?
        } else {
            variance
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numeric(text: &str) -> Datum {
        Datum::Numeric(Numeric::parse(text).expect("a numeric"))
    }

    fn shown(fold: &Fold) -> String {
        match fold.finish().expect("a result") {
            Datum::Numeric(v) => v.to_string(),
            Datum::Null => "NULL".into(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_sum_has_the_finest_scale_that_is_in() {
        let mut sum = Fold::new(FoldKind::NumericSum, true);
        assert_eq!(shown(&sum), "NULL");
        for text in ["1.50", "2.5", "1e30"] {
            sum.add(numeric(text)).expect("a sum");
        }
        assert_eq!(shown(&sum), "1000000000000000000000000000004.00");
        sum.remove(&numeric("1.50")).expect("a sum");
        assert_eq!(shown(&sum), "1000000000000000000000000000002.5");
        sum.add(numeric("NaN")).expect("a sum");
        assert_eq!(shown(&sum), "NaN");
        sum.remove(&numeric("2.5")).expect("a sum");
        sum.remove(&numeric("NaN")).expect("a sum");
        assert_eq!(shown(&sum), "1000000000000000000000000000000");
    }

    #[test]
    fn spreads_are_postgresqls() {
        let spread = |root, sample, parts: &[&[i32]]| {
            let mut whole = Fold::new(FoldKind::Spread { root, sample }, false);
            for part in parts {
                let mut fold = Fold::new(FoldKind::Spread { root, sample }, false);
                for v in *part {
                    fold.add(Datum::Int4(*v)).expect("a value");
                }
                whole
                    .merge(&fold.state().expect("a state"))
                    .expect("a part");
            }
            shown(&whole)
        };
        let parts: &[&[i32]] = &[&[1, 2], &[], &[3, 5, 2]];
        assert_eq!(spread(true, true, parts), "1.5165750888103101");
        assert_eq!(spread(false, true, parts), "2.3000000000000000");
        assert_eq!(spread(true, false, parts), "1.3564659966250536");
        assert_eq!(spread(false, false, parts), "1.8400000000000000");
        assert_eq!(spread(false, true, &[&[7]]), "NULL");
        assert_eq!(spread(false, false, &[&[7]]), "0");
    }

    #[test]
    fn moving_extremes_forget() {
        let mut least = Fold::new(FoldKind::Least, true);
        for text in ["1", "1.0", "2"] {
            least.add(numeric(text)).expect("a value");
        }
        assert_eq!(shown(&least), "1.0");
        least.remove(&numeric("1")).expect("a value");
        least.remove(&numeric("1.0")).expect("a value");
        assert_eq!(shown(&least), "2");
    }
}
