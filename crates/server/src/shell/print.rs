//! Results on paper: a table, or one line per value.

use crate::shell::delimited;
use crate::shell::style::{Expanded, Format, Style};
use comfy_table::{CellAlignment, Table, presets};
use std::io::{self, Write};

/// Zero-width marks around a NULL, so that it can be dimmed after the table was laid out.
const NULL_MARK: &str = "\u{2060}";
const NULL_TEXT: &str = "NULL";
const DIM: &str = "\x1b[2m";
const RESET: &str = "\x1b[0m";

/// Lines between columns only, and a line under the names only, as `comfy_table::presets` are written.
const INNER_ASCII: &str = "     -+ |          ";
const INNER_UNICODE: &str = "     ─┼ │          ";
const BARE_ASCII: &str = "     -             ";
const BARE_UNICODE: &str = "     ─             ";

/// The rows of one result, or a part of them.
#[derive(Debug, Default)]
pub struct Rows {
    pub columns: Vec<String>,
    pub rows: Vec<Vec<Option<String>>>,
    /// How many rows the earlier parts had.
    pub before: usize,
    /// Another part follows.
    pub has_more: bool,
}

impl Style {
    pub fn print(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        let is_expanded = match (self.format, self.expanded) {
            (Format::Unaligned, _) => return delimited::unaligned(self, rows, out),
            (Format::Csv, _) => return delimited::csv(self, rows, out),
            (_, Expanded::On) => true,
            (Format::Tsv, _) => return delimited::tsv(self, rows, out),
            (_, Expanded::Off) => false,
            // A plan's lines are one text.
            (_, Expanded::Auto) => (self.width)
                .is_some_and(|width| rows.columns.len() > 1 && table_width(rows) > width),
        };
        if let Some(title) = &self.title
            && rows.before == 0
            && !self.tuples_only
        {
            writeln!(out, "{title}")?;
        }
        match is_expanded {
            true => self.expanded(rows, out)?,
            false => self.table(rows, out)?,
        }
        self.footer(rows).map_or(Ok(()), |it| writeln!(out, "{it}"))
    }

    /// The count, after the last part.
    pub fn footer(&self, rows: &Rows) -> Option<String> {
        let is_shown = self.has_footer && !self.tuples_only && !rows.has_more;
        is_shown.then(|| match rows.before + rows.rows.len() {
            1 => "(1 row)".to_owned(),
            count => format!("({count} rows)"),
        })
    }

    fn table(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        if rows.columns.is_empty() || self.tuples_only && rows.rows.is_empty() {
            return Ok(());
        }
        let mut table = Table::new();
        let is_framed = self.border > 1 && !self.tuples_only;
        table.load_preset(match self.is_unicode.unwrap_or(self.width.is_some()) {
            true if is_framed => presets::UTF8_FULL_CONDENSED,
            false if is_framed => presets::ASCII_FULL_CONDENSED,
            true if self.border > 0 => INNER_UNICODE,
            false if self.border > 0 => INNER_ASCII,
            true => BARE_UNICODE,
            false => BARE_ASCII,
        });
        if !self.tuples_only {
            table.set_header(rows.columns.iter().map(|name| visible(name)));
        }
        for row in &rows.rows {
            table.add_row(row.iter().map(|value| match value {
                Some(text) => visible(text),
                None => self.marked_null(),
            }));
        }
        for column in table.column_iter_mut().filter(|_| self.border == 0) {
            column.set_padding((0, 1));
        }
        for at in numeric_columns(rows) {
            if let Some(column) = table.column_mut(at) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        writeln!(out, "{}", self.dim_nulls(&table.trim_fmt()))
    }

    fn expanded(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        let width = rows.columns.iter().map(|name| name.chars().count()).max();
        let width = width.unwrap_or(0);
        let (across, down) = match self.is_unicode {
            Some(false) => ("-", '|'),
            _ => ("─", '│'),
        };
        for (number, row) in rows.rows.iter().enumerate() {
            match rows.before + number + 1 {
                1 if self.tuples_only => {}
                _ if self.tuples_only => writeln!(out, "{}", across.repeat(width))?,
                number => writeln!(out, "{across}[ row {number} ]{}", across.repeat(width))?,
            }
            for (name, value) in rows.columns.iter().zip(row) {
                let value = match value {
                    Some(text) => visible(text).replace('\n', &format!("\n{:width$} {down} ", "")),
                    None => self.marked_null(),
                };
                writeln!(out, "{name:width$} {down} {}", self.dim_nulls(&value))?;
            }
        }
        Ok(())
    }

    fn marked_null(&self) -> String {
        format!("{NULL_MARK}{}{NULL_MARK}", self.null_text())
    }

    fn dim_nulls(&self, text: &str) -> String {
        let (marked, null) = (self.marked_null(), self.null_text());
        match self.width {
            Some(_) => text.replace(&marked, &format!("{DIM}{null}{RESET}")),
            None => text.replace(&marked, null),
        }
    }
}

/// Control characters would upset the terminal and the layout.
pub fn visible(text: &str) -> String {
    if !text.contains(|c: char| c.is_control() || c == '\u{2060}') {
        return text.to_string();
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' => out.push('\n'),
            '\t' => out.push_str("    "),
            '\r' => out.push_str("\\r"),
            '\u{2060}' => {}
            c if c.is_control() => out.push_str(&format!("\\x{:02x}", c as u32)),
            c => out.push(c),
        }
    }
    out
}

/// Columns whose values all are numbers. The simple protocol's rows come without types here.
fn numeric_columns(rows: &Rows) -> Vec<usize> {
    (0..rows.columns.len())
        .filter(|at| {
            let mut values = rows.rows.iter().filter_map(|row| row.get(*at)?.as_deref());
            let first = values.next();
            first.is_some_and(is_number) && values.all(is_number)
        })
        .collect()
}

fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    digits.starts_with(|c: char| c.is_ascii_digit()) && text.parse::<f64>().is_ok()
        || matches!(text, "NaN" | "Infinity" | "-Infinity")
}

fn table_width(rows: &Rows) -> usize {
    let widest_line = |text: &str| text.lines().map(|l| l.chars().count()).max().unwrap_or(0);
    let columns = rows.columns.iter().enumerate().map(|(at, name)| {
        let values = rows.rows.iter().filter_map(|row| row.get(at));
        let widest = values.map(|v| v.as_deref().map_or(NULL_TEXT.len(), widest_line));
        // Borders and padding.
        widest.max().unwrap_or(0).max(widest_line(name)) + 3
    });
    columns.sum::<usize>() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(format: Format, width: Option<usize>) -> String {
        let rows = Rows {
            columns: vec!["id".into(), "name".into()],
            rows: vec![
                vec![Some("1".into()), Some("a\tb".into())],
                vec![Some("20".into()), None],
            ],
            ..Rows::default()
        };
        let mut out = Vec::new();
        Style {
            format,
            width,
            ..Style::default()
        }
        .print(&rows, &mut out)
        .expect("memory");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn tables_align_numbers_right() {
        assert_eq!(
            printed(Format::Aligned, None),
            "+----+--------+\n\
             | id | name   |\n\
             +=============+\n\
             |  1 | a    b |\n\
             | 20 | NULL   |\n\
             +----+--------+\n\
             (2 rows)\n"
        );
        assert!(printed(Format::Aligned, Some(80)).contains("\x1b[2mNULL\x1b[0m"));
    }

    #[test]
    fn wide_tables_turn_into_lines() {
        assert!(printed(Format::Aligned, Some(10)).starts_with("─[ row 1 ]"));
        assert!(printed(Format::Aligned, Some(100)).starts_with('┌'));
    }

    #[test]
    fn scripts_get_one_line_per_row() {
        assert_eq!(printed(Format::Tsv, None), "id\tname\n1\ta\\tb\n20\t\\N\n");
    }
}
