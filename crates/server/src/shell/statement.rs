//! Statements on their way: results are shown as they come, and Ctrl-C cancels.

use crate::client::{Answer, Failure};
use crate::shell::plot::{self, Chart};
use crate::shell::print::{Format, Rows, Style};
use crate::shell::screen::Screen;
use crate::shell::{Shell, ShellError, lexer};
use chrono::{DateTime, Utc};
use futures::FutureExt;
use std::io::{self, BufRead, Write};
use std::time::{Duration, Instant, SystemTime};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Rows drawn as one table; a longer result is drawn as several, so that memory stays bounded.
const TABLE_ROWS: usize = 10_000;

/// COPY data goes out in pieces of about this many bytes.
const COPY_PIECE_BYTES: usize = 64 << 10;

/// Most notifications that are told before one prompt: a busy channel must not keep it away.
const NEWS_AT_ONCE: usize = 1000;

/// How rows are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Display {
    Usual,
    Expanded,
    Plot(Chart),
}

/// Where a statement's data come from and go to.
pub struct Ends<'a> {
    /// For COPY FROM STDIN.
    pub input: &'a mut dyn BufRead,
    /// The data are lines that end at `\.`.
    pub has_end_mark: bool,
    /// For COPY TO STDOUT, instead of the screen.
    pub output: Option<&'a mut dyn Write>,
}

impl<'a> Ends<'a> {
    /// Data follow the statement.
    fn script(input: &'a mut dyn BufRead) -> Self {
        Ends {
            input,
            has_end_mark: true,
            output: None,
        }
    }

    /// Empty at the end of the data.
    fn piece(&mut self) -> io::Result<Vec<u8>> {
        if !self.has_end_mark {
            let piece = self.input.fill_buf()?.to_vec();
            self.input.consume(piece.len());
            return Ok(piece);
        }
        let mut line = Vec::new();
        self.input.read_until(b'\n', &mut line)?;
        if line.trim_ascii_end() == b"\\." {
            line.clear();
        }
        Ok(line)
    }
}

/// A statement's result while it comes.
struct Showing {
    screen: Screen,
    style: Style,
    display: Display,
    rows: Option<Rows>,
}

impl Shell {
    /// Runs a statement of the user's. `lines` are what follows it.
    pub(super) fn statement(
        &mut self,
        sql: &str,
        display: Display,
        lines: &mut dyn BufRead,
    ) -> Result<(), ShellError> {
        self.last = Some((sql.to_owned(), display));
        let verb = lexer::leading_words(sql, 1).pop().unwrap_or_default();
        self.names_are_stale |=
            matches!(&verb[..], "CREATE" | "ALTER" | "DROP" | "DO") || sql.contains("search_path");
        self.timed(sql, display, self.pages, Ends::script(lines))
    }

    /// Runs a query of the shell's own and shows its rows.
    pub(super) fn show(&mut self, sql: &str) -> Result<(), ShellError> {
        let mut nothing = io::empty();
        self.converse(sql, Display::Usual, self.pages, Ends::script(&mut nothing))
            .0
    }

    /// Runs a statement again and again, until Ctrl-C or an error.
    pub(super) fn watch(
        &mut self,
        sql: &str,
        display: Display,
        every: Duration,
        count: Option<u64>,
    ) -> Result<(), ShellError> {
        self.last = Some((sql.to_owned(), display));
        for round in 0..count.unwrap_or(u64::MAX) {
            if round > 0 {
                let interrupts = interrupts(&mut self.interrupts, &self.runtime)?;
                let pause = async { tokio::time::timeout(every, interrupts.recv()).await };
                if self.runtime.block_on(pause).is_ok() {
                    eprintln!();
                    break;
                }
            }
            if self.format != Format::Tsv {
                let now = DateTime::<Utc>::from(SystemTime::now()).format("%F %T UTC");
                writeln!(io::stdout(), "\n{now} (every {every:?})")?;
            }
            self.timed(sql, display, false, Ends::script(&mut io::empty()))?;
        }
        Ok(())
    }

    /// Shows notifications as they come, until Ctrl-C.
    pub(super) fn listen(&mut self, channel: &str) -> Result<(), ShellError> {
        if !channel.is_empty() {
            self.rows(&format!("LISTEN {channel}"))?;
        }
        let interrupts = interrupts(&mut self.interrupts, &self.runtime)?;
        eprintln!("Waiting for notifications; Ctrl-C ends that.");
        self.runtime.block_on(async {
            loop {
                tokio::select! {
                    _ = interrupts.recv() => return Ok(()),
                    answer = self.connection.next() => {
                        writeln!(io::stdout(), "{}", answer?.aside().unwrap_or_default())?;
                    }
                }
            }
        })
    }

    /// Tells what the server has said unasked.
    pub(super) fn hear_news(&mut self) {
        for _ in 0..NEWS_AT_ONCE {
            if self.connection.is_closed() {
                return;
            }
            match self.connection.next().now_or_never() {
                None => return,
                Some(Ok(answer)) => eprintln!("{}", answer.aside().unwrap_or_default()),
                Some(Err(failure)) => eprintln!("{failure}"),
            }
        }
    }

    pub(super) fn timed(
        &mut self,
        sql: &str,
        display: Display,
        pages: bool,
        ends: Ends<'_>,
    ) -> Result<(), ShellError> {
        let (result, took) = self.converse(sql, display, pages, ends);
        if !self.timing {
            return result;
        }
        let time = format!("Time: {:.3} ms", took.as_secs_f64() * 1000.0);
        // After the error, so that the two stand in the order of psql.
        result.map_err(|error| format!("{}\n{time}", error.0))?;
        Ok(writeln!(io::stdout(), "{time}")?)
    }

    /// Also gives how long the server took: the time in a pager is the reader's.
    fn converse(
        &mut self,
        sql: &str,
        display: Display,
        pages: bool,
        mut ends: Ends<'_>,
    ) -> (Result<(), ShellError>, Duration) {
        let screen = Screen::new(pages && self.is_interactive);
        let format = match display {
            Display::Expanded => Format::Expanded,
            _ => self.format,
        };
        let mut showing = Showing {
            style: Style {
                format,
                width: screen.width(),
            },
            screen,
            display,
            rows: None,
        };
        let mut took = Duration::ZERO;
        let result = self.exchange(sql, &mut showing, &mut ends, &mut took);
        let closed = showing.screen.close();
        (result.and(closed.map_err(unwritten)), took)
    }

    fn exchange(
        &mut self,
        sql: &str,
        showing: &mut Showing,
        ends: &mut Ends<'_>,
        took: &mut Duration,
    ) -> Result<(), ShellError> {
        if self.is_interrupted()? {
            return Err("interrupted".into());
        }
        let began = Instant::now();
        self.runtime.block_on(self.connection.begin(sql))?;
        // The server is heard to its end even so, or it would answer the next statement with the rest.
        let mut shown = Ok(());
        let mut drawing = Duration::ZERO;
        loop {
            let answer = self.answer(sql);
            *took = began.elapsed().saturating_sub(drawing);
            match answer {
                Err(error) => return shown.and(Err(error)),
                Ok(Answer::Ready) => return shown,
                Ok(Answer::CopyIn) => self.send_data(sql, ends)?,
                Ok(_) if shown.is_err() => {}
                Ok(answer) => {
                    let drawn = Instant::now();
                    shown = showing.take(answer, ends);
                    drawing += drawn.elapsed();
                    if shown.is_err() && !self.is_interactive {
                        return shown;
                    }
                }
            }
        }
    }

    /// The server's next answer. Ctrl-C meanwhile asks it to cancel the statement.
    fn answer(&mut self, sql: &str) -> Result<Answer, ShellError> {
        let interrupts = interrupts(&mut self.interrupts, &self.runtime)?;
        let connection = &mut self.connection;
        let answer = self.runtime.block_on(async {
            loop {
                tokio::select! {
                    biased;
                    _ = interrupts.recv() => {}
                    answer = connection.next() => return answer,
                }
                // The terminal has shown ^C, and the error comes next.
                match connection.canceller().cancel().await {
                    Ok(()) => eprintln!("Cancel request sent"),
                    Err(failure) => return Err(connection.abandon(&failure)),
                }
            }
        });
        answer.map_err(|failure: Failure| ShellError(failure.text(sql)))
    }

    pub(super) fn is_interrupted(&mut self) -> Result<bool, ShellError> {
        let interrupts = interrupts(&mut self.interrupts, &self.runtime)?;
        Ok(interrupts.recv().now_or_never().is_some())
    }

    /// The data of COPY FROM STDIN, a piece at a time.
    fn send_data(&mut self, sql: &str, ends: &mut Ends<'_>) -> Result<(), ShellError> {
        let is_at_prompt = self.is_interactive && self.depth == 0 && ends.has_end_mark;
        if is_at_prompt && ends.input.fill_buf().is_ok_and(<[u8]>::is_empty) {
            eprintln!("Type the rows, and then \\. on a line of its own.");
            return self.send_pieces(sql, &mut Ends::script(&mut io::stdin().lock()));
        }
        self.send_pieces(sql, ends)
    }

    fn send_pieces(&mut self, sql: &str, ends: &mut Ends<'_>) -> Result<(), ShellError> {
        let mut data = Vec::new();
        let reason = loop {
            let piece = match ends.piece() {
                Ok(_) if self.is_interrupted()? => break Some("canceled by user".to_owned()),
                Ok(piece) => piece,
                Err(error) => break Some(error.to_string()),
            };
            data.extend_from_slice(&piece);
            if piece.is_empty() || data.len() >= COPY_PIECE_BYTES {
                self.runtime.block_on(self.connection.copy(&data))?;
                data.clear();
            }
            if piece.is_empty() {
                break None;
            }
            // The rest is of no use after an error.
            while data.is_empty()
                && let Some(answer) = self.connection.next().now_or_never()
            {
                let answer = answer.map_err(|failure| failure.text(sql))?;
                eprintln!("{}", answer.aside().unwrap_or_default());
            }
        };
        let ended = self.connection.end_copy(reason.as_deref());
        Ok(self.runtime.block_on(ended)?)
    }
}

impl Showing {
    fn take(&mut self, answer: Answer, ends: &mut Ends<'_>) -> Result<(), ShellError> {
        match answer {
            Answer::Columns(columns) => {
                self.rows = Some(Rows {
                    columns,
                    ..Rows::default()
                });
            }
            Answer::Row(row) => {
                let rows = self.rows.as_mut().ok_or("a row without columns")?;
                match self.display {
                    Display::Plot(_) if rows.rows.len() >= plot::MAX_ROWS => {
                        return Err(format!("at most {} rows are plotted", plot::MAX_ROWS).into());
                    }
                    Display::Usual | Display::Expanded if rows.rows.len() >= TABLE_ROWS => {
                        let printed = self.style.print(rows, &mut self.screen);
                        printed.map_err(unwritten)?;
                        rows.before += std::mem::take(&mut rows.rows).len();
                    }
                    _ => {}
                }
                rows.rows.push(row);
            }
            Answer::Done(tag) => self.end(&tag)?,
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

    fn end(&mut self, tag: &str) -> Result<(), ShellError> {
        let mut lines = Vec::new();
        let rows = self.rows.take();
        if let (Some(rows), Display::Plot(chart)) = (&rows, self.display) {
            let drawn = plot::draw(rows, chart, self.screen.size())?;
            return write!(self.screen, "{drawn}").map_err(unwritten);
        }
        if let Some(rows) = &rows {
            let printed = self.style.print(rows, &mut self.screen);
            printed.map_err(unwritten)?;
            lines.push(match rows.before + rows.rows.len() {
                1 => "(1 row)".to_owned(),
                count => format!("({count} rows)"),
            });
        }
        let changes = ["INSERT", "UPDATE", "DELETE", "MERGE"];
        if rows.is_none() || changes.iter().any(|verb| tag.starts_with(verb)) {
            lines.push(tag.to_owned());
        }
        for line in lines.iter().filter(|_| self.style.format != Format::Tsv) {
            writeln!(self.screen, "{line}").map_err(unwritten)?;
        }
        Ok(())
    }
}

/// From now on Ctrl-C comes here and no longer ends the process.
fn interrupts<'a>(
    slot: &'a mut Option<Signal>,
    runtime: &tokio::runtime::Runtime,
) -> io::Result<&'a mut Signal> {
    match slot {
        Some(interrupts) => Ok(interrupts),
        None => {
            let _entered = runtime.enter();
            Ok(slot.insert(signal(SignalKind::interrupt())?))
        }
    }
}

fn unwritten(error: io::Error) -> ShellError {
    ShellError(format!("cannot write the result: {error}"))
}
