//! Statements from a file, a pipe, an argument or an editor.

use crate::shell::lexer::{self, Cut};
use crate::shell::statement::Display;
use crate::shell::{Shell, ShellError};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Cursor};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Of files that include each other.
const MAX_DEPTH: usize = 32;

#[derive(Clone, Debug)]
pub enum Source {
    Text(String),
    File(PathBuf),
    Stdin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    Continue,
    Quit,
}

impl Source {
    pub fn text(sql: &str) -> Source {
        Source::Text(sql.to_string())
    }
}

impl Shell {
    pub(super) fn run_source(&mut self, source: &Source) -> Result<Flow, ShellError> {
        match source {
            Source::Text(text) => self.run_text(text),
            Source::Stdin => self.run_lines(&mut io::stdin().lock()),
            Source::File(path) => {
                if self.depth >= MAX_DEPTH {
                    return Err(format!("more than {MAX_DEPTH} files include each other").into());
                }
                let file = File::open(path)
                    .map_err(|error| ShellError(format!("{}: {error}", path.display())))?;
                self.depth += 1;
                let flow = self.run_lines(&mut BufReader::new(file));
                self.depth -= 1;
                flow
            }
        }
    }

    pub(super) fn run_text(&mut self, text: &str) -> Result<Flow, ShellError> {
        self.run_lines(&mut Cursor::new(text))
    }

    /// Runs statements as they become whole, and backslash commands between them. The last
    /// statement may lack its semicolon.
    fn run_lines(&mut self, lines: &mut dyn BufRead) -> Result<Flow, ShellError> {
        let mut pending = String::new();
        loop {
            let known = pending.len();
            if lines.read_line(&mut pending)? == 0 {
                break;
            }
            // Only these can end a statement; looking on every line would cost the square of a long one's length.
            if !pending[known..].contains([';', '\\']) {
                continue;
            }
            let mut done = 0;
            while let Some(cut) = lexer::next_cut(&pending[done..]) {
                match cut {
                    Cut::Statement { text, end } => {
                        done += end;
                        self.script_statement(text, lines)?;
                    }
                    Cut::Command { before, line, .. } => {
                        let (mut buffer, line) = (before.to_owned(), line.to_owned());
                        if self.command(&line, &mut buffer)? == Flow::Quit {
                            return Ok(Flow::Quit);
                        }
                        // A command goes to the end of its line, which is the last that was read.
                        (pending, done) = (buffer, 0);
                    }
                }
            }
            pending.drain(..done);
        }
        self.script_statement(pending.trim(), lines)?;
        Ok(Flow::Continue)
    }

    fn script_statement(&mut self, sql: &str, lines: &mut dyn BufRead) -> Result<(), ShellError> {
        match lexer::is_blank(sql) {
            true => Ok(()),
            false => self.statement(sql, Display::Usual, lines),
        }
    }
}

/// Opens `$VISUAL` or `$EDITOR` on a file, or without one on `text`, and gives what it holds then.
pub(super) fn edit(file: &str, text: &str) -> Result<String, ShellError> {
    let temporary = tempfile::Builder::new().suffix(".sql").tempfile()?;
    fs::write(&temporary, text)?;
    let path = match file {
        "" => temporary.path(),
        file => Path::new(file),
    };
    let editor = std::env::var("VISUAL").or_else(|_| std::env::var("EDITOR"));
    let editor = editor.unwrap_or_else(|_| "vi".to_string());
    let mut command = Command::new("sh");
    let line = format!("{editor} \"$1\"");
    let status = command.args(["-c", &line, "sh"]).arg(path).status()?;
    if !status.success() {
        return Err(ShellError(format!("{editor} ended with {status}")));
    }
    // By its name: many editors put a new file in the old one's place.
    Ok(fs::read_to_string(path)?)
}

/// Runs a line in the system's shell.
pub(super) fn system(line: &str) -> Result<(), ShellError> {
    let status = Command::new("sh").args(["-c", line]).status()?;
    match status.success() {
        true => Ok(()),
        false => Err(ShellError(format!("the command ended with {status}"))),
    }
}
