//! Gauges in Prometheus' text form whose series come and go. The recorder would keep each for ever.

use std::fmt::Write;

/// Names and values of labels.
pub type Labels<'a> = Vec<(&'static str, &'a str)>;

/// Appends one metric: a line for each of `items` that has a value.
pub fn write_gauge<T>(
    page: &mut String,
    (name, help): (&str, &str),
    items: &[T],
    labels: fn(&T) -> Labels<'_>,
    value: fn(&T) -> Option<f64>,
) {
    let _ = writeln!(page, "# HELP {name} {help}\n# TYPE {name} gauge");
    for (item, value) in items.iter().filter_map(|it| Some((it, value(it)?))) {
        let labels = labels(item).into_iter();
        let labels = labels.map(|(label, text)| format!("{label}=\"{}\"", escaped(text)));
        let _ = writeln!(
            page,
            "{name}{{{}}} {value}",
            Vec::from_iter(labels).join(",")
        );
    }
}

fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\\\");
    text.replace('"', "\\\"").replace('\n', "\\n")
}
