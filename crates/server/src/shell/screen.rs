//! Where a statement's output goes: to the standard output, into a pager if it does not fit the terminal, or where `\o` says.
//!
//! Output is held back until it ends or has outgrown the terminal. A pager that is left early gets no more, and the statement
//! goes on to its end: to cancel it would undo what it does.

use console::Term;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::fd::OwnedFd;
use std::process::{Child, Command, Stdio};

/// Columns and lines where there is no terminal.
const USUAL_SIZE: (usize, usize) = (80, 24);
/// Lines that the prompt and the time need.
const SPARE_LINES: usize = 2;
/// For `less`: leave if it fits, show colours, cut long lines, leave the text on the screen.
const LESS: &str = "FRSX";
/// Most notices that wait for the end of a pager; later ones are shown at once.
const HELD_NOTICES: usize = 1000;

/// See the module.
pub struct Screen {
    /// Columns and lines.
    terminal: Option<(usize, usize)>,
    state: State,
    notices: Vec<String>,
}

enum State {
    /// Whole lines, and how many those are; the line that is begun.
    Holding(Vec<u8>, usize, Vec<u8>),
    Direct(BufWriter<Box<dyn Write>>),
    Paging(Child),
}

/// A file or a command that gets results in the terminal's place.
pub struct Output {
    file: File,
    /// Dropped after the file, whose end it waits for.
    _command: Option<Awaited>,
}

struct Awaited(Child);

impl Output {
    /// A file's name, or `|` and a line for the system's shell. `None` if it is empty.
    pub fn open(target: &str) -> Result<Option<Output>, String> {
        let about = |error| format!("{target}: {error}");
        let (file, _command) = match target.strip_prefix('|') {
            _ if target.is_empty() => return Ok(None),
            None => (File::create(target).map_err(about)?, None),
            Some(line) => {
                let (reader, writer) = io::pipe().map_err(about)?;
                let child = Command::new("sh").args(["-c", line]).stdin(reader).spawn();
                (
                    OwnedFd::from(writer).into(),
                    Some(Awaited(child.map_err(about)?)),
                )
            }
        };
        Ok(Some(Output { file, _command }))
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        // It has said itself what went wrong.
        let _ = self.0.wait();
    }
}

impl Screen {
    pub fn new(output: Option<&Output>, pages: bool) -> io::Result<Screen> {
        if let Some(output) = output {
            return Ok(Screen {
                terminal: None,
                state: State::Direct(BufWriter::new(Box::new(output.file.try_clone()?))),
                notices: Vec::new(),
            });
        }
        let size = Term::stdout().size_checked();
        let terminal = size.map(|(lines, columns)| (usize::from(columns), usize::from(lines)));
        Ok(Screen {
            terminal,
            state: match pages && terminal.is_some() {
                true => State::Holding(Vec::new(), 0, Vec::new()),
                false => State::direct(),
            },
            notices: Vec::new(),
        })
    }

    /// Of the terminal, if it is one.
    pub fn width(&self) -> Option<usize> {
        self.terminal.map(|size| size.0)
    }

    /// Columns and lines.
    pub fn size(&self) -> (usize, usize) {
        self.terminal.unwrap_or(USUAL_SIZE)
    }

    /// Something for the standard error, which must not come between a pager and its reader.
    pub fn aside(&mut self, text: &str) {
        let waits = match &self.state {
            State::Holding(held, ..) => !held.is_empty(),
            State::Direct(_) => false,
            State::Paging(_) => true,
        };
        if waits && self.notices.len() < HELD_NOTICES {
            self.notices.push(text.to_owned());
        } else {
            // An error shows when the screen is closed.
            let _ = self.flush();
            eprintln!("{text}");
        }
    }

    /// Shows what is held back, or waits until the reader has left the pager.
    pub fn close(self) -> io::Result<()> {
        match self.state {
            State::Holding(held, _, begun) => {
                io::stdout().write_all(&[held, begun].concat())?;
                io::stdout().flush()?;
            }
            State::Direct(mut out) => out.flush()?,
            State::Paging(mut pager) => drop(pager.wait()?),
        }
        self.notices.iter().for_each(|text| eprintln!("{text}"));
        Ok(())
    }
}

impl State {
    fn direct() -> State {
        State::Direct(BufWriter::new(Box::new(io::stdout())))
    }

    /// Without a pager if none can be started.
    fn paging() -> State {
        let chosen = ["PHANTOMDB_PAGER", "PAGER"].map(std::env::var);
        let chosen = chosen.into_iter().find_map(Result::ok);
        let mut command = match chosen.as_deref().map(str::trim) {
            None => Command::new("less"),
            Some("") => return State::direct(),
            Some(line) => {
                let mut shell = Command::new("sh");
                // So that a pager that is not installed does not swallow the result.
                shell.args(["-c", &format!("{{ {line}\n}}; [ $? != 127 ] || cat")]);
                shell
            }
        };
        if std::env::var_os("LESS").is_none() {
            command.env("LESS", LESS);
        }
        let pager = command.stdin(Stdio::piped()).spawn();
        pager.map_or_else(|_| State::direct(), State::Paging)
    }
}

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (columns, lines) = self.size();
        match &mut self.state {
            State::Direct(out) => out.write_all(bytes)?,
            State::Paging(pager) => {
                let pipe = pager.stdin.as_mut();
                if pipe.is_some_and(|pipe| pipe.write_all(bytes).is_err()) {
                    pager.stdin = None;
                }
            }
            State::Holding(held, count, begun) => {
                for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                    begun.extend_from_slice(piece);
                    if piece.ends_with(b"\n") {
                        let line = String::from_utf8_lossy(begun);
                        let is_wide = console::measure_text_width(line.trim_end()) > columns;
                        *count += if is_wide { lines } else { 1 };
                        held.append(begun);
                    }
                }
                if *count + SPARE_LINES > lines || begun.len() > columns * lines {
                    let all = [std::mem::take(held), std::mem::take(begun)].concat();
                    self.state = State::paging();
                    self.write_all(&all)?;
                }
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.state {
            State::Direct(out) => out.flush(),
            State::Holding(..) | State::Paging(_) => Ok(()),
        }
    }
}
