//! Throughput and balance over time, with marks where the cluster changed.

use super::{EVEN_RATIO, Timeline};
use crate::svg::Drawing;
use crate::svg::common::{CURVE, LEFT, LIMIT, LINE, WORDS};

const WIDTH: f64 = 800.0;
/// Of each of the two plots.
const HEIGHT: f64 = 180.0;
/// Above each plot, and around the chart.
const MARGIN: f64 = 60.0;

/// The chart as a whole file.
pub(super) fn svg(per_second: &[u64], timeline: &Timeline) -> String {
    let seconds = per_second.len().max(2) as f64 - 1.0;
    let x = |second: f64| LEFT + WIDTH * (second / seconds).min(1.0);
    let bottom = 2.0 * (MARGIN + HEIGHT);
    let mut out = Drawing::new(LEFT + WIDTH + MARGIN, bottom + MARGIN);
    // The last second is cut off.
    let whole = per_second.iter().enumerate().take(seconds as usize);
    let throughput = Vec::from_iter(whole.map(|(at, count)| (at as f64, *count as f64)));
    let plots = [
        ("Statements a second", &throughput, None),
        (
            "Load of the busiest node / mean",
            &timeline.ratios,
            Some(EVEN_RATIO),
        ),
    ];
    for (number, (title, values, limit)) in plots.into_iter().enumerate() {
        let base = (number + 1) as f64 * (MARGIN + HEIGHT);
        let highest = values
            .iter()
            .map(|it| it.1)
            .fold(limit.unwrap_or(1.0), f64::max);
        let y = |value: f64| base - HEIGHT * value / highest;
        let points = Vec::from_iter(values.iter().map(|(at, value)| (x(*at), y(*value))));
        out.text(16.0, y(highest) - 34.0, "start", "16", LINE, title);
        out.curve(&points, CURVE);
        out.level(base, LEFT, LEFT + WIDTH, LINE, "");
        for value in [0.0, highest].into_iter().chain(limit) {
            let words = format!("{value:.*}", usize::from(limit.is_some()));
            out.text(LEFT - 6.0, y(value) + 4.0, "end", "12", WORDS, &words);
        }
        if let Some(limit) = limit {
            out.level(y(limit), LEFT, LEFT + WIDTH, LIMIT, "4 3");
        }
        for step in &timeline.steps {
            let even = step.even.map(|at| (at, "even".to_owned(), WORDS));
            for (at, name, colour) in [(step.began, step.name(), LINE)].into_iter().chain(even) {
                out.mark(x(at), y(highest) - 6.0, base, colour, "2 3");
                out.text(x(at), y(highest) - 12.0, "middle", "12", colour, &name);
            }
        }
    }
    out.text(LEFT, bottom + 20.0, "start", "12", WORDS, "0 s");
    let end = format!("{seconds:.0} s");
    out.text(LEFT + WIDTH, bottom + 20.0, "end", "12", WORDS, &end);
    out.end()
}
