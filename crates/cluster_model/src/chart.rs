//! A run as a drawing: panels over the same time, with a line at each event and at each balance.

use crate::outcome::{Outcome, Sample, unit_of};
use plotters::coord::Shift;
use plotters::prelude::*;
use std::error::Error;

const WIDTH: u32 = 1000;
const PANEL_HEIGHT: u32 = 190;
/// A curve has at most about so many points: each is the highest of its part of the samples.
const MOST_POINTS: usize = 1000;
const COLOURS: [RGBColor; 2] = [RGBColor(0x3b, 0x6e, 0xa5), RGBColor(0xb3, 0x41, 0x2e)];
const BALANCED: RGBColor = RGBColor(0x2e, 0x8b, 0x57);
const FONT: &str = "sans-serif";

/// Its name, and its value in a round.
type Curve<'a> = (&'a str, &'a dyn Fn(&Sample) -> f64);

/// The whole file.
pub fn svg(outcome: &Outcome) -> Result<String, String> {
    let mut text = String::new();
    draw(outcome, &mut text).map_err(|error| format!("the chart cannot be drawn: {error}"))?;
    Ok(text)
}

fn draw(outcome: &Outcome, text: &mut String) -> Result<(), Box<dyn Error>> {
    let last = outcome.samples.last().copied().unwrap_or_default();
    let (unit, unit_name) = unit_of(last.moved_bytes.max(last.minimum_bytes));
    let panels: [(&str, &[Curve<'_>]); 5] = [
        (
            "The most that a node has of its share (grey: an event, green: balance)",
            &[("load", &|it| it.load), ("bytes", &|it| it.bytes)],
        ),
        (
            &format!("Bytes, in {unit_name}"),
            &[
                ("moved", &|it| it.moved_bytes / unit),
                ("minimum", &|it| it.minimum_bytes / unit),
            ],
        ),
        (
            "Thrash",
            &[("copied twice, or lease returned", &|it| it.thrash as f64)],
        ),
        ("Nodes", &[("live", &|it| it.live_nodes as f64)]),
        (
            "Time for a plan",
            &[("milliseconds", &|it| it.plan_nanos as f64 / 1e6)],
        ),
    ];
    let size = (WIDTH, PANEL_HEIGHT * panels.len() as u32);
    let page = SVGBackend::with_string(text, size).into_drawing_area();
    page.fill(&WHITE)?;
    let page = page.titled(&outcome.summary(), (FONT, 20))?;
    for (area, (title, curves)) in page.split_evenly((panels.len(), 1)).iter().zip(panels) {
        panel(outcome, area, title, curves)?;
    }
    Ok(page.present()?)
}

fn panel(
    outcome: &Outcome,
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    title: &str,
    curves: &[Curve<'_>],
) -> Result<(), Box<dyn Error>> {
    let samples = &outcome.samples;
    let minutes = |second: u64| second as f64 / 60.0;
    let end = minutes(samples.last().map_or(0, |it| it.second).max(1));
    let values = curves
        .iter()
        .flat_map(|(_, value)| samples.iter().map(value));
    let top = values.fold(1.0, f64::max) * 1.1;
    let mut chart = ChartBuilder::on(area)
        .caption(title, (FONT, 16))
        .margin(8)
        .x_label_area_size(22)
        .y_label_area_size(60)
        .build_cartesian_2d(0.0..end, 0.0..top)?;
    chart
        .configure_mesh()
        .disable_mesh()
        .y_labels(5)
        .x_label_formatter(&|minutes| format!("{minutes} min"))
        .draw()?;
    for phase in &outcome.phases {
        let balanced = phase.balanced.map(|it| (it.second, BALANCED.mix(0.7)));
        for (second, colour) in balanced.into_iter().chain([(phase.second, BLACK.mix(0.3))]) {
            let line = [(minutes(second), 0.0), (minutes(second), top)];
            chart.draw_series(LineSeries::new(line, colour))?;
        }
    }
    for ((name, value), colour) in curves.iter().zip(COLOURS) {
        let parts = samples.chunks(samples.len().div_ceil(MOST_POINTS).max(1));
        let point = |part: &[Sample]| {
            (
                minutes(part[0].second),
                part.iter().map(value).fold(0.0, f64::max),
            )
        };
        let style = colour.stroke_width(2);
        chart
            .draw_series(LineSeries::new(parts.map(point), style))?
            .label(*name)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 16, y)], style));
    }
    let mut legend = chart.configure_series_labels();
    let legend = legend.position(SeriesLabelPosition::LowerRight);
    Ok(legend.background_style(WHITE.mix(0.8)).draw()?)
}
