//! `\plot`: a result as a chart in the terminal. The first column goes across, and each further one of numbers is a series.
//!
//! Numbers, dates and times across give lines of Braille dots, each character two dots wide and four high; anything else
//! gives bars. One column alone is drawn against the rows' numbers. NULL and what is not finite leave a gap.

use crate::shell::print::{Rows, visible};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};
use console::{Alignment, Color, measure_text_width, pad_str, style};

/// All rows are kept until the chart is drawn.
pub const MAX_ROWS: usize = 100_000;

/// Of a chart of lines, in lines of the terminal.
const HEIGHT: usize = 16;
/// The least room for a chart beside its labels, in columns.
const MIN_WIDTH: usize = 10;
const COLOURS: [Color; 6] = [
    Color::Cyan,
    Color::Yellow,
    Color::Magenta,
    Color::Green,
    Color::Red,
    Color::Blue,
];
/// The end of a bar, by eighths of a column.
const EIGHTHS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];
/// The bits of a Braille character's dots, by line and column.
const DOTS: [[u8; 2]; 4] = [[0x01, 0x08], [0x02, 0x10], [0x04, 0x20], [0x40, 0x80]];
const NO_DOTS: u32 = 0x2800;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chart {
    /// As suits the first column.
    Fitting,
    Bars,
    Lines,
}

/// A value, and how the server has written it.
type Value<'a> = (f64, &'a str);

struct Series<'a> {
    name: String,
    colour: Color,
    values: Vec<Option<Value<'a>>>,
}

/// The chart for a screen of so many columns and lines.
pub fn draw(rows: &Rows, chart: Chart, size: (usize, usize)) -> Result<String, String> {
    if rows.rows.is_empty() {
        return Err("there are no rows to plot".to_owned());
    }
    let has_labels = rows.columns.len() > 1;
    let columns = usize::from(has_labels)..rows.columns.len();
    let numeric = columns.filter_map(|at| Some((at, numbers(rows, at)?)));
    let series = numeric.zip(COLOURS.iter().cycle());
    let series = Vec::from_iter(series.map(|((at, values), colour)| Series {
        name: one_line(&rows.columns[at]),
        colour: *colour,
        values,
    }));
    if series.is_empty() {
        return Err("a plot needs a column of numbers after the first".to_owned());
    }
    let labels = (1..)
        .zip(&rows.rows)
        .map(|(number, row): (usize, _)| match has_labels {
            true => one_line(row.first().and_then(Option::as_deref).unwrap_or("NULL")),
            false => number.to_string(),
        });
    let labels = Vec::from_iter(labels);
    let places: Option<Vec<f64>> = labels.iter().map(|label| place(label)).collect();
    let mut text = match (chart, places) {
        (Chart::Bars, _) | (Chart::Fitting, None) => bars(&labels, &series, size.0),
        (_, Some(places)) => lines(&labels, &places, &series, size),
        (Chart::Lines, None) => {
            let places = Vec::from_iter((0..labels.len()).map(|at| at as f64));
            lines(&labels, &places, &series, size)
        }
    };
    let legend = series
        .iter()
        .map(|it| format!("{} {}", style("■").fg(it.colour), it.name));
    text.push_str(&Vec::from_iter(legend).join("   "));
    text.push('\n');
    Ok(text)
}

fn one_line(text: &str) -> String {
    visible(text).replace('\n', " ")
}

/// A column's values, if all are numbers and some can be drawn.
fn numbers(rows: &Rows, at: usize) -> Option<Vec<Option<Value<'_>>>> {
    let values = rows.rows.iter().map(|row| match row.get(at)?.as_deref() {
        None => Some(None),
        Some(text) => {
            let number: f64 = text.parse().ok()?;
            Some(number.is_finite().then_some((number, text)))
        }
    });
    let values: Vec<_> = values.collect::<Option<_>>()?;
    values.iter().any(Option::is_some).then_some(values)
}

/// Where a number, a date or a time lies on its axis.
fn place(label: &str) -> Option<f64> {
    if let Ok(number) = label.parse::<f64>() {
        return Some(number).filter(|it| it.is_finite());
    }
    let moment = DateTime::parse_from_str(label, "%F %T%.f%#z").map(|it| it.naive_utc());
    let moment = moment
        .or_else(|_| NaiveDateTime::parse_from_str(label, "%F %T%.f"))
        .or_else(|_| NaiveDate::parse_from_str(label, "%F").map(|it| it.and_time(NaiveTime::MIN)));
    Some(moment.ok()?.and_utc().timestamp_micros() as f64)
}

/// The least and the greatest.
fn extremes<'a>(values: impl Iterator<Item = Value<'a>> + Clone) -> (Value<'a>, Value<'a>) {
    let order = |one: &Value<'_>, other: &Value<'_>| one.0.total_cmp(&other.0);
    let (least, greatest) = (values.clone().min_by(order), values.max_by(order));
    (least.unwrap_or_default(), greatest.unwrap_or_default())
}

/// Which of the steps from 0 to `last` a value is at.
fn step(value: f64, low: f64, high: f64, last: usize) -> usize {
    // Halves, so that the widest range of finite numbers is finite.
    let share = (value / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0);
    let share = if share.is_finite() { share } else { 0.5 };
    ((share * last as f64).round() as usize).min(last)
}

fn all_values<'a>(series: &[Series<'a>]) -> impl Iterator<Item = Value<'a>> + Clone {
    let values = series.iter().flat_map(|it| it.values.iter().flatten());
    values.copied()
}

fn bars(labels: &[String], series: &[Series<'_>], width: usize) -> String {
    let (least, greatest) = extremes(all_values(series));
    let (low, high) = (least.0.min(0.0), greatest.0.max(0.0));
    let label_width = labels.iter().map(|it| measure_text_width(it)).max();
    let label_width = label_width.unwrap_or(0).min(width / 3);
    let value_width = all_values(series).map(|it| it.1.len()).max().unwrap_or(0);
    let room = width
        .saturating_sub(label_width + value_width + 4)
        .max(MIN_WIDTH);
    let eighths = |value| step(value, low, high, room * 8);
    let zero = eighths(0.0) / 8;
    let mut text = String::new();
    for (at, label) in labels.iter().enumerate() {
        for (number, one) in series.iter().enumerate() {
            let label = if number == 0 { label.as_str() } else { "" };
            let label = match measure_text_width(label) > label_width {
                true => console::truncate_str(label, label_width, "…"),
                false => pad_str(label, label_width, Alignment::Left, None),
            };
            let (value, shown) = one.values[at].unwrap_or_default();
            let (indent, length) = match eighths(value) {
                _ if value == 0.0 => (0, 0),
                end if value < 0.0 => (end / 8, (zero - end / 8) * 8),
                end => (zero, end - zero * 8),
            };
            let bar = "█".repeat(length / 8) + EIGHTHS[length % 8];
            let (gap, bar) = (" ".repeat(indent), style(bar).fg(one.colour));
            text.push_str(format!("{label} {shown:>value_width$} │{gap}{bar}").trim_end());
            text.push('\n');
        }
    }
    text
}

fn lines(labels: &[String], places: &[f64], series: &[Series<'_>], size: (usize, usize)) -> String {
    let (least, greatest) = extremes(all_values(series));
    let across = places
        .iter()
        .copied()
        .zip(labels.iter().map(String::as_str));
    let (first, last) = extremes(across);
    let margin = least.1.len().max(greatest.1.len());
    let width = size.0.saturating_sub(margin + 3).max(MIN_WIDTH);
    let height = HEIGHT.min(size.1.saturating_sub(6)).max(2);
    let mut order = Vec::from_iter(0..places.len());
    order.sort_by(|one, other| places[*one].total_cmp(&places[*other]));
    let mut cells = vec![vec![(0, Color::White); width]; height];
    for one in series {
        let mut previous = None;
        for at in &order {
            let point = one.values[*at].map(|(value, _)| {
                let up = step(value, least.0, greatest.0, height * 4 - 1);
                let x = step(places[*at], first.0, last.0, width * 2 - 1);
                (x, height * 4 - 1 - up)
            });
            for (x, y) in point
                .into_iter()
                .flat_map(|to| between(previous.unwrap_or(to), to))
            {
                let cell = &mut cells[y / 4][x / 2];
                *cell = (cell.0 | DOTS[y % 4][x % 2], one.colour);
            }
            previous = point;
        }
    }
    let mut text = String::new();
    for (number, line) in cells.iter().enumerate() {
        let (label, tick) = match number {
            0 => (greatest.1, '┤'),
            _ if number + 1 == height => (least.1, '┤'),
            _ => ("", '│'),
        };
        let dots = line.iter().map(|(dots, colour)| match dots {
            0 => " ".to_owned(),
            dots => {
                let cell = char::from_u32(NO_DOTS + u32::from(*dots)).unwrap_or(' ');
                style(cell).fg(*colour).to_string()
            }
        });
        let dots = String::from_iter(dots);
        text.push_str(&format!("{label:>margin$} {tick}{}\n", dots.trim_end()));
    }
    let rest = width.saturating_sub(measure_text_width(first.1) + 1);
    text.push_str(&format!("{:margin$} └{}\n", "", "─".repeat(width)));
    text.push_str(&format!("{:margin$}  {} {:>rest$}\n", "", first.1, last.1));
    text
}

/// The dots of a straight line, both ends among them.
fn between(from: (usize, usize), to: (usize, usize)) -> impl Iterator<Item = (usize, usize)> {
    let steps = from.0.abs_diff(to.0).max(from.1.abs_diff(to.1)).max(1);
    (0..=steps).map(move |at| {
        let mix = |from: usize, to: usize| (from * (steps - at) + to * at + steps / 2) / steps;
        (mix(from.0, to.0), mix(from.1, to.1))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn drawn(pairs: &[(&str, &str)], chart: Chart, size: (usize, usize)) -> Result<String, String> {
        let value = |text: &str| Some(text.to_owned()).filter(|it| !it.is_empty());
        let rows = Rows {
            columns: vec!["x".into(), "y".into()],
            rows: pairs
                .iter()
                .map(|it| vec![value(it.0), value(it.1)])
                .collect(),
            ..Rows::default()
        };
        draw(&rows, chart, size).map(|text| console::strip_ansi_codes(&text).into_owned())
    }

    #[test]
    fn names_give_bars_that_begin_at_zero() {
        let text = drawn(
            &[("a", "7.5"), ("b", "-2.5"), ("c", "")],
            Chart::Fitting,
            (21, 9),
        );
        let expected = "a  7.5 │   █████████\nb -2.5 │███\nc      │\n■ y\n";
        assert_eq!(text.as_deref(), Ok(expected));
        assert!(drawn(&[("a", "b")], Chart::Fitting, (80, 24)).is_err());
    }

    #[test]
    fn times_give_lines_in_their_order() {
        let pairs = [("2025-01-03 00:00:00+01", "9"), ("2025-01-01", "1")];
        let text = drawn(&pairs, Chart::Fitting, (14, 8)).expect("a chart");
        let lines = Vec::from_iter(text.lines());
        assert!(
            lines[0].starts_with("9 ┤    ") && lines[0].ends_with('⠉'),
            "{text}"
        );
        assert!(lines[1].starts_with("1 ┤⣀"), "{text}");
        assert!(
            lines[3].trim().starts_with("2025-01-01 2025-01-03"),
            "{text}"
        );
    }

    proptest! {
        #[test]
        fn no_numbers_are_a_panic(
            pairs in prop::collection::vec((prop::num::f64::ANY, prop::num::f64::ANY), 0..6),
            size in (0..40usize, 0..12usize),
        ) {
            let texts = Vec::from_iter(pairs.iter().map(|(x, y)| (format!("{x:e}"), format!("{y:e}"))));
            let pairs = Vec::from_iter(texts.iter().map(|it| (it.0.as_str(), it.1.as_str())));
            for chart in [Chart::Bars, Chart::Lines] {
                let _ = drawn(&pairs, chart, size);
            }
        }
    }
}
