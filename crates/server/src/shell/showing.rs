//! A statement's result while it comes, and where its data come from and go to.

use crate::client::{Answer, Failure, Row};
use crate::shell::print::Rows;
use crate::shell::screen::Screen;
use crate::shell::statement::Display;
use crate::shell::style::{Expanded, Format, Style};
use crate::shell::{ShellError, plot};
use std::io::{self, BufRead, Write};

/// Rows drawn as one table; a longer result is drawn as several, so that memory stays bounded.
const TABLE_ROWS: usize = 10_000;

/// What a statement reads and writes besides the screen, and what it leaves for its caller.
pub struct Ends<'a> {
    /// For COPY FROM STDIN.
    pub input: &'a mut dyn BufRead,
    /// The data are lines that end at `\.`.
    pub has_end_mark: bool,
    /// The data have ended.
    pub is_read: bool,
    /// For COPY TO STDOUT, instead of the screen.
    pub output: Option<&'a mut dyn Write>,
    /// Of the last result, under [`Display::Kept`]. If there were too many, `has_more` says so.
    pub kept: Option<Rows>,
    /// Of the last statement that has succeeded.
    pub tag: String,
    pub failure: Option<Failure>,
}

pub struct Showing {
    screen: Screen,
    style: Style,
    display: Display,
    has_tags: bool,
    rows: Option<Rows>,
    /// Data of COPY are shown, which no tag may follow.
    has_data: bool,
}

impl<'a> Ends<'a> {
    /// Data follow the statement.
    pub fn script(input: &'a mut dyn BufRead) -> Self {
        Ends {
            input,
            has_end_mark: true,
            is_read: false,
            output: None,
            kept: None,
            tag: String::new(),
            failure: None,
        }
    }

    /// Empty at the end of the data.
    pub fn piece(&mut self) -> io::Result<Vec<u8>> {
        if !self.has_end_mark {
            let piece = self.input.fill_buf()?.to_vec();
            self.input.consume(piece.len());
            return Ok(piece);
        }
        let mut line = Vec::new();
        self.input.read_until(b'\n', &mut line)?;
        if matches!(&line[..], b"\\." | b"\\.\n" | b"\\.\r\n") {
            line.clear();
        }
        self.is_read = line.is_empty();
        Ok(line)
    }

    pub fn fail(&mut self, failure: Failure, sql: &str) -> ShellError {
        ShellError(self.failure.insert(failure).text(sql))
    }
}

impl Showing {
    pub fn new(screen: Screen, style: &Style, display: Display, is_quiet: bool) -> Showing {
        let mut style = style.clone();
        style.width = screen.width();
        if display == Display::Expanded {
            style.expanded = Expanded::On;
        }
        Showing {
            has_tags: !is_quiet && style.format != Format::Tsv,
            screen,
            style,
            display,
            rows: None,
            has_data: false,
        }
    }

    pub fn take(&mut self, answer: Answer, ends: &mut Ends<'_>) -> Result<(), ShellError> {
        match answer {
            Answer::Columns(columns) => {
                self.rows = Some(Rows {
                    columns,
                    ..Rows::default()
                });
            }
            Answer::Row(row) => self.add(row)?,
            Answer::Done(tag) => {
                ends.tag = tag;
                self.end(ends)?;
            }
            Answer::CopyOut => self.has_data = ends.output.is_none(),
            Answer::CopyData(data) => {
                let written = match &mut ends.output {
                    Some(file) => file.write_all(&data),
                    None => self.screen.write_all(&data),
                };
                written.map_err(unwritten)?;
            }
            aside => self.screen.aside(&aside.aside().unwrap_or_default()),
        }
        Ok(())
    }

    pub fn close(self) -> Result<(), ShellError> {
        self.screen.close().map_err(unwritten)
    }

    fn add(&mut self, row: Row) -> Result<(), ShellError> {
        let rows = self.rows.as_mut().ok_or("a row without columns")?;
        match self.display {
            Display::Plot(_) if rows.rows.len() >= plot::MAX_ROWS => {
                return Err(format!("at most {} rows are plotted", plot::MAX_ROWS).into());
            }
            Display::Kept(most) if rows.rows.len() >= most => {
                rows.has_more = true;
                return Ok(());
            }
            Display::Usual | Display::Expanded if rows.rows.len() >= TABLE_ROWS => {
                rows.has_more = true;
                let printed = self.style.print(rows, &mut self.screen);
                printed.map_err(unwritten)?;
                rows.before += std::mem::take(&mut rows.rows).len();
                rows.has_more = false;
            }
            _ => {}
        }
        rows.rows.push(row);
        Ok(())
    }

    fn end(&mut self, ends: &mut Ends<'_>) -> Result<(), ShellError> {
        let changes = ["INSERT", "UPDATE", "DELETE", "MERGE"];
        let is_told = match self.rows {
            Some(_) => changes.iter().any(|verb| ends.tag.starts_with(verb)),
            None => !std::mem::take(&mut self.has_data),
        };
        match (self.rows.take(), self.display) {
            (rows, Display::Kept(_)) => ends.kept = rows,
            (Some(rows), Display::Plot(chart)) => {
                let drawn = plot::draw(&rows, chart, self.screen.size())?;
                return write!(self.screen, "{drawn}").map_err(unwritten);
            }
            (Some(rows), _) => {
                let printed = self.style.print(&rows, &mut self.screen);
                printed.map_err(unwritten)?;
            }
            (None, _) => {}
        }
        if is_told && self.has_tags {
            writeln!(self.screen, "{}", ends.tag).map_err(unwritten)?;
        }
        Ok(())
    }
}

pub fn unwritten(error: io::Error) -> ShellError {
    ShellError(format!("cannot write the result: {error}"))
}
