//! Results for programs: psql's unaligned format and CSV (RFC 4180), and lines as COPY writes them.

use crate::shell::print::Rows;
use crate::shell::style::{Expanded, Style};
use std::io::{self, Write};

/// Separators stand between records, and a line's end after the last.
pub fn unaligned(style: &Style, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
    let (between, is_expanded) = (&style.field_separator, style.expanded == Expanded::On);
    let mut records = Vec::new();
    if rows.before == 0 && !style.tuples_only {
        records.extend(style.title.clone());
        records.extend((!is_expanded).then(|| rows.columns.join(between)));
    }
    for row in rows.rows.iter().filter(|row| !row.is_empty()) {
        let values = row
            .iter()
            .map(|it| it.as_deref().unwrap_or(style.null_text()));
        if !is_expanded {
            records.push(Vec::from_iter(values).join(between));
            continue;
        }
        if rows.before > 0 || !records.is_empty() {
            records.push(String::new());
        }
        let named = rows.columns.iter().zip(values);
        records.extend(named.map(|(name, value)| format!("{name}{between}{value}")));
    }
    records.extend(style.footer(rows).filter(|_| !is_expanded));
    if records.is_empty() {
        return Ok(());
    }
    let separator = style.record_separator.as_str();
    let end = match rows.has_more || separator == "\0" {
        true => separator,
        false => "\n",
    };
    write!(out, "{}{end}", records.join(separator))
}

pub fn csv(style: &Style, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
    let separator = style.csv_separator;
    // Nothing may look like the end of COPY's data.
    let field = |text: &str| {
        let is_like_end = text == "\\." || matches!(separator, '\\' | '.');
        match is_like_end || text.contains([separator, '"', '\r', '\n']) {
            true => format!("\"{}\"", text.replace('"', "\"\"")),
            false => text.to_owned(),
        }
    };
    let value = |value: &Option<String>| field(value.as_deref().unwrap_or(style.null_text()));
    if style.expanded != Expanded::On {
        return lines(style, rows, &separator.to_string(), value, out);
    }
    for (name, it) in rows
        .rows
        .iter()
        .flat_map(|row| rows.columns.iter().zip(row))
    {
        writeln!(out, "{}{separator}{}", field(name), value(it))?;
    }
    Ok(())
}

pub fn tsv(style: &Style, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
    let null = || style.null_text().to_owned();
    lines(
        style,
        rows,
        "\t",
        |it| it.as_deref().map_or_else(null, escape),
        out,
    )
}

fn lines(
    style: &Style,
    rows: &Rows,
    separator: &str,
    field: impl Fn(&Option<String>) -> String,
    out: &mut impl Write,
) -> io::Result<()> {
    let has_names = rows.before == 0 && !style.tuples_only;
    let names = has_names.then(|| Vec::from_iter(rows.columns.iter().cloned().map(Some)));
    for row in names.iter().chain(&rows.rows).filter(|row| !row.is_empty()) {
        writeln!(
            out,
            "{}",
            Vec::from_iter(row.iter().map(&field)).join(separator)
        )?;
    }
    Ok(())
}

fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\\' => out.push_str("\\\\"),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            c => out.push(c),
        }
    }
    out
}
