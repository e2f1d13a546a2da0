//! What is left of each ratio of the shop when its tables are 25 times as large.

use super::result::{Measured, Side, median};
use super::shop::SIZES;
use crate::report;

/// The share of its ratio that a statement has to keep.
const LEAST_KEPT: f64 = 0.8;
/// What the median of the ratios at each size has to reach.
const LEAST_MEDIAN: f64 = 1.2;

/// One statement at both sizes.
struct Growth<'m> {
    name: &'m str,
    ratios: [f64; 2],
    /// PhantomDB's own rate at the larger size, as a share of that at the smaller.
    rate_kept: f64,
}

impl Growth<'_> {
    fn kept(&self) -> f64 {
        self.ratios[1] / self.ratios[0]
    }
}

fn growths(measured: &[Measured]) -> Vec<Growth<'_>> {
    let pairs = measured.iter().filter_map(|small| {
        let name = small.name.strip_prefix(SIZES[0].1)?;
        let is_same = |it: &&Measured| it.name.strip_prefix(SIZES[1].1) == Some(name);
        let large = measured.iter().find(is_same)?;
        Some(Growth {
            name: name.trim_start_matches(": "),
            ratios: [small.ratio()?, large.ratio()?],
            rate_kept: large.median(Side::Phantom)? / small.median(Side::Phantom)?,
        })
    });
    pairs.collect()
}

pub fn is_kept(measured: &[Measured]) -> bool {
    growths(measured).iter().all(|it| it.kept() >= LEAST_KEPT)
}

/// A section of the report, if any statement has run at both sizes.
pub fn section(measured: &[Measured]) -> Option<String> {
    let growths = growths(measured);
    let median_at = |size: usize| median(&Vec::from_iter(growths.iter().map(|it| it.ratios[size])));
    let (small, large) = (median_at(0)?, median_at(1)?);
    let header = [
        "statement",
        SIZES[0].1,
        SIZES[1].1,
        "ratio kept",
        "own rate kept",
        "verdict",
    ];
    let mut table = report::table(&header);
    for growth in &growths {
        let figures = [
            growth.ratios[0],
            growth.ratios[1],
            growth.kept(),
            growth.rate_kept,
        ];
        let verdict = if growth.kept() >= LEAST_KEPT {
            "ok"
        } else {
            "BELOW"
        };
        let mut row = vec![growth.name.to_owned()];
        row.extend(figures.map(|figure| format!("{figure:.2}")));
        row.push(verdict.to_owned());
        table.add_row(row);
    }
    Some(format!(
        "## The shop as it grows\n\n{table}\n\nEach has to keep {LEAST_KEPT} of its ratio. \
         The medians are {small:.2} and {large:.2}; for the whole shop their floor is {LEAST_MEDIAN}.\n"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::plan;

    #[test]
    fn a_ratio_that_falls_by_more_than_a_fifth_fails_although_it_is_above_its_floor() {
        for (large, holds) in [(170.0, true), (150.0, false)] {
            let mut workloads = plan::workloads();
            workloads.retain(|it| it.name.ends_with("union, prepared, 1 client"));
            let mut measured = Vec::from_iter(workloads.iter().map(Measured::new));
            for (measured, rate) in measured.iter_mut().zip([200.0, large]) {
                measured.add(Side::Postgres, Ok(100.0.into()));
                measured.add(Side::Phantom, Ok(rate.into()));
            }
            assert_eq!(is_kept(&measured), holds);
        }
    }
}
