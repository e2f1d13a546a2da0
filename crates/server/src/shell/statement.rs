//! Statements on their way: results are shown as they come, and Ctrl-C cancels.

use crate::client::{Answer, Failure, Status};
use crate::shell::plot::Chart;
use crate::shell::print::Rows;
use crate::shell::screen::Screen;
use crate::shell::showing::{Ends, Showing, unwritten};
use crate::shell::style::Format;
use crate::shell::variables::{ECHO, ON_ERROR_ROLLBACK, ON_ERROR_STOP};
use crate::shell::{Shell, ShellError, lexer};
use chrono::{DateTime, Utc};
use futures::FutureExt;
use std::io::{self, BufRead, Write};
use std::time::{Duration, Instant, SystemTime};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Before each statement of a transaction, under `ON_ERROR_ROLLBACK`.
const SAVEPOINT: &str = "phantomdb_shell_savepoint";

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
    /// Not at all: they are for a command, which takes at most so many.
    Kept(usize),
}

impl Shell {
    /// Runs a statement of the user's. `lines` are what follows it. Gives the rows that were to be kept.
    pub(super) fn statement(
        &mut self,
        sql: &str,
        display: Display,
        lines: &mut dyn BufRead,
    ) -> Result<Option<Rows>, ShellError> {
        let again = match display {
            Display::Kept(_) => Display::Usual,
            shown => shown,
        };
        self.last = Some((sql.to_owned(), again));
        let verb = lexer::leading_words(sql, 1).pop().unwrap_or_default();
        self.names_are_stale |=
            matches!(&verb[..], "CREATE" | "ALTER" | "DROP" | "DO") || sql.contains("search_path");
        let mut ends = Ends::script(lines);
        let result = self.timed(sql, display, self.style.pages, &mut ends);
        // Data must not be taken for statements.
        if result.is_err() && !self.variables.is_on(ON_ERROR_STOP) && lexer::reads_data(sql) {
            while !ends.is_read && !self.was_interrupted {
                ends.piece()?;
            }
        }
        result.map(|()| ends.kept)
    }

    /// Runs a query of the shell's own and shows its rows.
    pub(super) fn show(&mut self, sql: &str) -> Result<(), ShellError> {
        let mut nothing = io::empty();
        let mut ends = Ends::script(&mut nothing);
        self.converse(
            sql,
            Display::Usual,
            self.style.pages,
            &mut ends,
            &mut Duration::default(),
        )
    }

    /// Writes where results go.
    pub(super) fn say(&self, text: &str) -> Result<(), ShellError> {
        let mut screen = Screen::new(self.output.as_ref(), false)?;
        let written = screen.write_all(text.as_bytes());
        written.and(screen.close()).map_err(unwritten)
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
            if self.style.format == Format::Aligned && !self.style.tuples_only {
                let now = DateTime::<Utc>::from(SystemTime::now()).format("%F %T UTC");
                self.say(&format!("\n{now} (every {every:?})\n"))?;
            }
            self.timed(sql, display, false, &mut Ends::script(&mut io::empty()))?;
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

    /// Runs a statement as the variables ask for, and tells them how it went.
    pub(super) fn timed(
        &mut self,
        sql: &str,
        display: Display,
        pages: bool,
        ends: &mut Ends<'_>,
    ) -> Result<(), ShellError> {
        if self.variables.is(ECHO, "queries") {
            writeln!(io::stdout(), "{sql};")?;
        }
        let is_guarded = self.connection.status() == Status::Open
            && (self.variables.is_on(ON_ERROR_ROLLBACK)
                || self.variables.is(ON_ERROR_ROLLBACK, "interactive") && self.is_at_prompt());
        if is_guarded {
            self.rows(&format!("SAVEPOINT {SAVEPOINT}"))?;
        }
        let mut took = Duration::ZERO;
        let mut result = self.converse(sql, display, pages, ends, &mut took);
        match &result {
            Ok(()) => self.variables.note_success(&ends.tag),
            Err(_) => self.variables.note_failure(ends.failure.as_ref()),
        }
        if is_guarded && !self.connection.is_closed() {
            result = result.and(self.leave_savepoint(&ends.tag));
        }
        if self.variables.is(ECHO, "errors") {
            result = result.map_err(|error| format!("{}\nSTATEMENT: {sql};", error.0).into());
        }
        if !self.timing {
            return result;
        }
        let time = format!("Time: {:.3} ms", took.as_secs_f64() * 1000.0);
        // After the error, so that the two stand in the order of psql.
        result.map_err(|error| format!("{}\n{time}", error.0))?;
        Ok(writeln!(io::stdout(), "{time}")?)
    }

    fn leave_savepoint(&mut self, tag: &str) -> Result<(), ShellError> {
        let sql = match (self.connection.status(), tag) {
            (Status::Failed, _) => format!("ROLLBACK TO {SAVEPOINT}; RELEASE {SAVEPOINT}"),
            // It is gone, or the user's own savepoint would go with it.
            (Status::Idle, _) | (_, "COMMIT" | "ROLLBACK" | "RELEASE" | "SAVEPOINT") => {
                return Ok(());
            }
            (Status::Open, _) => format!("RELEASE {SAVEPOINT}"),
        };
        self.rows(&sql).map(drop)
    }

    /// `took` is how long the server took: the time in a pager is the reader's.
    fn converse(
        &mut self,
        sql: &str,
        display: Display,
        pages: bool,
        ends: &mut Ends<'_>,
        took: &mut Duration,
    ) -> Result<(), ShellError> {
        let screen = Screen::new(self.output.as_ref(), pages && self.is_interactive)?;
        let mut showing = Showing::new(screen, &self.style, display, self.is_quiet());
        let result = self.exchange(sql, &mut showing, ends, took);
        result.and(showing.close())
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
            let answer = self.answer()?;
            *took = began.elapsed().saturating_sub(drawing);
            match answer {
                Err(failure) => return shown.and(Err(ends.fail(failure, sql))),
                Ok(Answer::Ready) => return shown,
                Ok(Answer::CopyIn) => self.send_data(sql, ends)?,
                Ok(_) if shown.is_err() => {}
                Ok(answer) => {
                    let drawn = Instant::now();
                    shown = showing.take(answer, ends);
                    drawing += drawn.elapsed();
                    if shown.is_err() && !self.is_interactive && self.variables.is_on(ON_ERROR_STOP)
                    {
                        return shown;
                    }
                }
            }
        }
    }

    /// The server's next answer. Ctrl-C meanwhile asks it to cancel the statement.
    fn answer(&mut self) -> io::Result<Result<Answer, Failure>> {
        let interrupts = interrupts(&mut self.interrupts, &self.runtime)?;
        let connection = &mut self.connection;
        let was_interrupted = &mut self.was_interrupted;
        let answer = self.runtime.block_on(async {
            loop {
                tokio::select! {
                    biased;
                    _ = interrupts.recv() => *was_interrupted = true,
                    answer = connection.next() => return answer,
                }
                // The terminal has shown ^C, and the error comes next.
                match connection.canceller().cancel().await {
                    Ok(()) => eprintln!("Cancel request sent"),
                    Err(failure) => return Err(connection.abandon(&failure)),
                }
            }
        });
        Ok(answer)
    }

    pub(super) fn is_interrupted(&mut self) -> Result<bool, ShellError> {
        let interrupts = interrupts(&mut self.interrupts, &self.runtime)?;
        let is_interrupted = interrupts.recv().now_or_never().is_some();
        self.was_interrupted |= is_interrupted;
        Ok(is_interrupted)
    }

    /// The data of COPY FROM STDIN, a piece at a time.
    fn send_data(&mut self, sql: &str, ends: &mut Ends<'_>) -> Result<(), ShellError> {
        let is_at_prompt = self.is_at_prompt() && ends.has_end_mark;
        if is_at_prompt && ends.input.fill_buf().is_ok_and(<[u8]>::is_empty) {
            eprintln!("Type the rows, and then \\. on a line of its own.");
            let mut keyboard = io::stdin().lock();
            let mut typed = Ends::script(&mut keyboard);
            let sent = self.send_pieces(sql, &mut typed);
            ends.failure = typed.failure;
            return sent;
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
                let answer = answer.map_err(|failure| ends.fail(failure, sql))?;
                eprintln!("{}", answer.aside().unwrap_or_default());
            }
        };
        let ended = self.connection.end_copy(reason.as_deref());
        Ok(self.runtime.block_on(ended)?)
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
