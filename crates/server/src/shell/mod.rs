//! `phantomdb sql`: an interactive SQL shell, and a runner of scripts.
//!
//! - `lexer` finds where statements end, and `script` takes them from files, pipes and the prompt.
//! - `editor` edits lines; `complete` says what may stand at the cursor, from `names`.
//! - `commands` reads `\d` and the like; `catalog` has their queries.
//! - `statement` runs SQL over a [`Connection`]; [`print`] and `plot` draw results, and `screen` pages them.
//!
//! Interactive, an error is shown and the shell goes on. With `-e`, `-f` or a pipe the first error
//! ends the run with exit code 1.
//!
//! Invariant: unless the user asks for it, the shell sends nothing while a transaction is open.

mod catalog;
mod commands;
mod complete;
mod copy;
mod describe;
mod editor;
mod keywords;
mod lexer;
mod names;
mod plot;
mod print;
mod screen;
mod script;
mod statement;

use crate::cli::SqlArgs;
use crate::client::{Connection, Failure, Row, Settings, Status};
use commands::Command;
use names::Names;
use parking_lot::Mutex;
use print::Format;
use rustyline::error::ReadlineError;
use script::Flow;
pub use script::Source;
use statement::Display;
use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::sync::Arc;
use tokio::runtime::Runtime;
use tokio::signal::unix::Signal;

/// What ends a script, or is shown at the prompt. The text is for people.
pub struct ShellError(pub String);

impl<T: std::fmt::Display> From<T> for ShellError {
    fn from(error: T) -> Self {
        ShellError(error.to_string())
    }
}

pub struct Shell {
    connection: Connection,
    runtime: Runtime,
    format: Format,
    timing: bool,
    /// There is a prompt.
    is_interactive: bool,
    pages: bool,
    /// The user's last statement, and how it was shown: for `\g`, `\watch` and `\e`.
    last: Option<(String, Display)>,
    /// What the next prompt begins with.
    draft: String,
    /// Ctrl-C, from the first statement after a prompt on.
    interrupts: Option<Signal>,
    names: Arc<Mutex<Names>>,
    names_are_stale: bool,
    /// Of files that include each other.
    depth: usize,
    extension: Option<Box<dyn Extension>>,
}

/// Further backslash commands, of the program that opens the shell.
pub trait Extension {
    /// Lines for `\?`.
    fn help(&self) -> &'static str;

    fn knows(&self, command: &str) -> bool;

    /// May give the URL of another node, to which the shell then connects.
    fn run(&mut self, command: &str, argument: &str) -> Result<Option<String>, String>;
}

/// `phantomdb sql`.
pub fn run(args: &SqlArgs) -> Result<ExitCode, String> {
    let mut shell = Shell::open(Settings::parse(&args.url)?).map_err(|error| error.0)?;
    if !args.execute.is_empty() && !io::stdout().is_terminal() {
        shell.format = Format::Tsv;
    }
    let given = args
        .execute
        .iter()
        .map(|sql| Source::text(sql))
        .chain(args.file.iter().map(|path| Source::File(path.clone())));
    let mut sources: Vec<Source> = given.collect();
    if sources.is_empty() && io::stdin().is_terminal() {
        println!(
            "PhantomDB shell {}. Type SQL, \\? for help, \\q to leave.",
            env!("CARGO_PKG_VERSION")
        );
        shell.interact();
        return Ok(ExitCode::SUCCESS);
    }
    if sources.is_empty() {
        sources.push(Source::Stdin);
    }
    Ok(shell.run_sources(&sources))
}

impl Shell {
    /// To a node that this program has started: the user's `PG*` variables are meant for others.
    pub fn connect(url: &str) -> Result<Shell, ShellError> {
        Shell::open(Settings::parse_alone(url)?)
    }

    fn open(settings: Settings) -> Result<Shell, ShellError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        Ok(Shell {
            connection: open(&runtime, settings)?,
            runtime,
            format: Format::Auto,
            timing: false,
            is_interactive: false,
            pages: true,
            last: None,
            draft: String::new(),
            interrupts: None,
            names: Arc::default(),
            names_are_stale: true,
            depth: 0,
            extension: None,
        })
    }

    pub fn extend(&mut self, extension: Box<dyn Extension>) {
        self.extension = Some(extension);
    }

    /// As `\timing on`.
    pub fn show_times(&mut self) {
        self.timing = true;
    }

    /// For tasks beside the shell.
    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Runs scripts one after the other; the first error ends it.
    pub fn run_sources(&mut self, sources: &[Source]) -> ExitCode {
        for source in sources {
            match self.run_source(source) {
                Ok(Flow::Continue) => {}
                Ok(Flow::Quit) => break,
                Err(error) => {
                    eprintln!("{}", error.0);
                    return ExitCode::FAILURE;
                }
            }
        }
        ExitCode::SUCCESS
    }

    /// Reads and runs statements until the user leaves.
    pub fn interact(&mut self) {
        // Before the first statement: the editor takes SIGINT from whoever has had it.
        let mut editor = match editor::editor(Arc::clone(&self.names)) {
            Ok(editor) => editor,
            Err(error) => {
                eprintln!("the terminal cannot be used: {error}");
                return;
            }
        };
        self.is_interactive = true;
        // From now on Ctrl-C ends no shell, also not in a pager or in `\!`.
        let _ = self.is_interrupted();
        loop {
            self.hear_news();
            self.reconnect_if_closed();
            self.refresh_names();
            let draft = std::mem::take(&mut self.draft);
            let input = match editor.readline_with_initial(&self.prompt(), (&draft, "")) {
                Ok(input) => input,
                // Ctrl-C drops the line, Ctrl-D leaves.
                Err(ReadlineError::Interrupted) => continue,
                Err(_) => break,
            };
            editor::remember(&mut editor, &input);
            self.interrupts = None;
            let flow = match input.trim() {
                "exit" | "quit" => break,
                "help" => self.run_text("\\?"),
                _ => self.run_text(&input),
            };
            match flow {
                Ok(Flow::Continue) => {}
                Ok(Flow::Quit) => break,
                Err(error) => eprintln!("{}", error.0),
            }
        }
        if self.connection.status() != Status::Idle {
            eprintln!("The open transaction is rolled back.");
        }
    }

    /// The database, and psql's marks for the transaction.
    fn prompt(&self) -> String {
        let mark = match self.connection.status() {
            _ if self.connection.is_closed() => "?",
            Status::Idle => "",
            Status::Open => "*",
            Status::Failed => "!",
        };
        format!("{}{mark}> ", self.connection.settings().database)
    }

    /// All rows of a query of the shell's own.
    fn rows(&mut self, sql: &str) -> Result<Vec<Row>, ShellError> {
        Ok(self.runtime.block_on(self.connection.query(sql))?)
    }

    /// `buffer` is what stands before the command since the last statement; some commands take it.
    fn command(&mut self, line: &str, buffer: &mut String) -> Result<Flow, ShellError> {
        let (name, argument) = commands::split(line);
        if let Some(extension) = self.extension.as_mut().filter(|it| it.knows(name)) {
            if let Some(url) = extension.run(name, argument)? {
                self.connection = open(&self.runtime, Settings::parse_alone(&url)?)?;
            }
            return Ok(Flow::Continue);
        }
        match commands::parse(line)? {
            Command::Describe(name) => self.describe(&name)?,
            Command::List(query) => self.show(&query)?,
            Command::Definition(query) => self.definition(&query)?,
            Command::Connect(target) => self.reconnect(target)?,
            Command::ConnectionInfo => self.connection_info(),
            Command::Expanded(argument) => self.set_expanded(argument)?,
            Command::Timing(argument) => {
                self.timing = commands::switch(argument, self.timing)?;
                println!("Timing is {}.", if self.timing { "on" } else { "off" });
            }
            Command::Pager(argument) => {
                self.pages = commands::switch(argument, self.pages)?;
                println!("The pager is {}.", if self.pages { "on" } else { "off" });
            }
            Command::Go(display) => {
                let (sql, _) = self.take(buffer)?;
                self.statement(&sql, display, &mut io::empty())?;
            }
            Command::Watch(every, count) => {
                let (sql, display) = self.take(buffer)?;
                self.watch(&sql, display, every, count)?;
            }
            Command::Listen(channel) => self.listen(channel)?,
            Command::Copy(words) => self.copy(words)?,
            Command::Include(path) => return self.run_source(&Source::File(path.into())),
            Command::Edit(file) => {
                let begun = self.take(buffer).map(|it| format!("{};\n", it.0));
                let text = script::edit(file, &begun.unwrap_or_default())?;
                match self.is_interactive {
                    true => self.draft = text.trim().to_owned(),
                    false => return self.run_text(&text),
                }
            }
            Command::System(line) => script::system(line)?,
            Command::Echo(text) => println!("{text}"),
            Command::Help => {
                println!("{}", commands::HELP);
                if let Some(extension) = &self.extension {
                    println!("\n  {}", extension.help());
                }
            }
            Command::Quit => return Ok(Flow::Quit),
        }
        Ok(Flow::Continue)
    }

    /// The statement that a command is about: the one that is begun, or else the last.
    fn take(&self, buffer: &mut String) -> Result<(String, Display), ShellError> {
        let begun = std::mem::take(buffer);
        match lexer::is_blank(&begun) {
            true => Ok(self.last.clone().ok_or("there is no statement yet")?),
            false => Ok((begun.trim().to_owned(), Display::Usual)),
        }
    }

    fn set_expanded(&mut self, argument: &str) -> Result<(), ShellError> {
        self.format = match argument {
            "auto" => Format::Auto,
            other => match commands::switch(other, self.format == Format::Expanded)? {
                true => Format::Expanded,
                false => Format::Table,
            },
        };
        println!(
            "Expanded display is {}.",
            match self.format {
                Format::Expanded => "on",
                Format::Auto => "used for wide tables",
                Format::Table | Format::Tsv => "off",
            }
        );
        Ok(())
    }

    fn connection_info(&self) {
        let Settings { database, user, .. } = self.connection.settings();
        let encryption = match self.connection.encryption() {
            Some(how) => format!("encrypted ({how})"),
            None => "not encrypted".to_owned(),
        };
        let host = self.connection.host();
        println!(
            "You are connected to database \"{database}\" as user \"{user}\" on {host}, {encryption}."
        );
    }

    /// `target`: nothing, a database and perhaps a role, or all that `phantomdb sql` takes.
    fn reconnect(&mut self, target: &str) -> Result<(), ShellError> {
        let mut settings = self.connection.settings().clone();
        if target.contains("://") || target.contains('=') {
            settings = Settings::parse(target)?;
        } else {
            let mut words = commands::words(target).into_iter();
            if let Some(database) = words.next().filter(|it| it != "-") {
                settings.database = database;
            }
            if let Some(user) = words.next().filter(|it| *it != settings.user) {
                (settings.user, settings.password) = (user, None);
            }
        }
        self.connection = open(&self.runtime, settings)?;
        self.names_are_stale = true;
        self.connection_info();
        Ok(())
    }

    fn reconnect_if_closed(&mut self) {
        if !self.connection.is_closed() {
            return;
        }
        match self.connection.status() {
            Status::Idle => eprintln!("The session has ended. Connecting again …"),
            _ => {
                eprintln!("The session has ended, and its transaction with it. Connecting again …")
            }
        }
        if let Err(error) = self.reconnect("") {
            eprintln!("{}", error.0);
        }
    }
}

fn open(runtime: &Runtime, mut settings: Settings) -> Result<Connection, ShellError> {
    let name = &mut settings.application_name;
    name.get_or_insert_with(|| "phantomdb sql".to_owned());
    let opened = runtime.block_on(Connection::open_asking(&mut settings));
    opened.map_err(|failure| match failure {
        Failure::Unreachable(why) => ShellError(format!(
            "{why}\nHINT: `phantomdb start` runs a node, `phantomdb demo` one with sample data."
        )),
        other => other.into(),
    })
}
