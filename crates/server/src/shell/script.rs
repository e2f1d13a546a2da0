//! Statements from a file, a pipe, an argument or an editor.

use crate::shell::lexer;
use crate::shell::reader::{Next, Reader};
use crate::shell::statement::Display;
use crate::shell::variables::{ECHO, ON_ERROR_STOP};
use crate::shell::{Shell, ShellError};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Cursor, Write};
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
    /// Its `\if`s are its own.
    pub(super) fn run_source(&mut self, source: &Source) -> Result<Flow, ShellError> {
        let outer = std::mem::take(&mut self.branches);
        let flow = match source {
            Source::Text(text) => self.run_text(text),
            Source::Stdin => self.run_lines(&mut io::stdin().lock()),
            Source::File(path) => self.run_file(path),
        };
        let own = std::mem::replace(&mut self.branches, outer);
        match flow? {
            Flow::Continue if own.is_open() => {
                self.survive(Err("reached EOF without finding closing \\endif(s)".into()))
            }
            flow => Ok(flow),
        }
    }

    fn run_file(&mut self, path: &Path) -> Result<Flow, ShellError> {
        if self.files.len() >= MAX_DEPTH {
            return Err(format!("more than {MAX_DEPTH} files include each other").into());
        }
        let file = File::open(path).map_err(|error| format!("{}: {error}", path.display()))?;
        self.files.push(path.to_owned());
        let flow = self.run_lines(&mut BufReader::new(file));
        self.files.pop();
        flow
    }

    pub(super) fn run_text(&mut self, text: &str) -> Result<Flow, ShellError> {
        self.run_lines(&mut Cursor::new(text))
    }

    /// Runs statements as they become whole, and backslash commands between them. The last
    /// statement may lack its semicolon.
    fn run_lines(&mut self, lines: &mut dyn BufRead) -> Result<Flow, ShellError> {
        let (mut reader, mut line) = (Reader::default(), String::new());
        while lines.read_line(&mut line)? > 0 {
            let shown = line.trim_end_matches('\n');
            if self.variables.is(ECHO, "all") && !self.is_at_prompt() && !shown.is_empty() {
                writeln!(io::stdout(), "{shown}")?;
            }
            reader.push(&line);
            line.clear();
            while let Some(next) = reader.next(self.branches.is_active().then_some(&self.variables))
            {
                let flow = match next {
                    Next::Statement(sql) => self.script_statement(&sql, lines),
                    Next::Command(name) => self
                        .command(&name, &mut reader, lines)
                        .inspect_err(|_| reader.skip(reader.line().len())),
                };
                if self.survive(flow)? == Flow::Quit {
                    return Ok(Flow::Quit);
                }
            }
        }
        if !self.branches.is_active() {
            return Ok(Flow::Continue);
        }
        let flow = self.script_statement(&reader.finish(), lines);
        self.survive(flow)
    }

    fn script_statement(&mut self, sql: &str, lines: &mut dyn BufRead) -> Result<Flow, ShellError> {
        if !lexer::is_blank(sql) {
            self.statement(sql, Display::Usual, lines)?;
        }
        Ok(Flow::Continue)
    }

    /// Shows an error and goes on, unless errors end a script. So do Ctrl-C and the end of the session in any case.
    pub(super) fn survive(&self, flow: Result<Flow, ShellError>) -> Result<Flow, ShellError> {
        let ends = self.was_interrupted || self.connection.is_closed();
        match flow {
            Err(error) if !ends && !self.variables.is_on(ON_ERROR_STOP) => {
                eprintln!("{}", error.0);
                Ok(Flow::Continue)
            }
            flow => flow,
        }
    }

    pub(super) fn is_at_prompt(&self) -> bool {
        self.is_interactive && self.files.is_empty()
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
