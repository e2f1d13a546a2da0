//! `phantomdb sql`: an interactive SQL shell, and a runner of scripts.
//!
//! - `script` takes lines from files, pipes and the prompt; `reader` makes statements and commands of them, by `lexer`, with `variables`
//!   and as far as `branches` let them count.
//! - `editor` edits lines; `complete` says what may stand at the cursor, from `names`.
//! - `arguments` and `commands` read `\d` and the like, and `dispatch` does them; `catalog` has their queries.
//! - `statement` runs SQL over a [`Connection`], and `showing` takes the result. [`print`], `delimited` and `plot` draw it in a `style`,
//!   and `screen` pages it.
//!
//! Interactive, an error is shown and the shell goes on. With `-e`, `-f` or a pipe the first error
//! ends the run with exit code 1, unless `ON_ERROR_STOP` is turned off.
//!
//! Invariant: unless the user asks for it, the shell sends nothing while a transaction is open.

mod arguments;
mod branches;
mod catalog;
mod commands;
mod complete;
mod copy;
mod delimited;
mod describe;
mod dispatch;
mod editor;
mod keywords;
mod lexer;
mod names;
mod plot;
mod print;
mod reader;
mod screen;
mod script;
mod showing;
mod statement;
mod style;
mod variables;

use crate::cli::SqlArgs;
use crate::client::{Connection, Failure, Row, Settings, Status};
use branches::Branches;
use names::Names;
use parking_lot::Mutex;
use rustyline::error::ReadlineError;
use screen::Output;
use script::Flow;
pub use script::Source;
use statement::Display;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use style::{Format, Style};
use tokio::runtime::Runtime;
use tokio::signal::unix::Signal;
use variables::Variables;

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
    style: Style,
    /// Where results go instead of the standard output.
    output: Option<Output>,
    variables: Variables,
    /// Of the present file, or of the prompt.
    branches: Branches,
    /// The key of `\restrict`: until `\unrestrict` gives it, no other command is taken.
    restriction: Option<String>,
    timing: bool,
    /// There is a prompt.
    is_interactive: bool,
    /// The user's last statement, and how it was shown: for `\g`, `\watch` and `\e`.
    last: Option<(String, Display)>,
    /// What the next prompt begins with.
    draft: String,
    /// Ctrl-C, from the first statement after a prompt on.
    interrupts: Option<Signal>,
    /// Since the last prompt.
    was_interrupted: bool,
    names: Arc<Mutex<Names>>,
    names_are_stale: bool,
    /// Those that are being run; each includes the next.
    files: Vec<PathBuf>,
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
    let mut sources = args.scripts.0.clone();
    if sources.iter().any(|it| matches!(it, Source::Text(_))) && !io::stdout().is_terminal() {
        shell.style.format = Format::Tsv;
    }
    shell.follow(args)?;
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
        let (connection, mut variables) = (open(&runtime, settings)?, Variables::default());
        variables.note_connection(&connection);
        Ok(Shell {
            connection,
            runtime,
            style: Style::default(),
            output: None,
            variables,
            branches: Branches::default(),
            restriction: None,
            timing: false,
            is_interactive: false,
            was_interrupted: false,
            last: None,
            draft: String::new(),
            interrupts: None,
            names: Arc::default(),
            names_are_stale: true,
            files: Vec::new(),
            extension: None,
        })
    }

    /// What the command line says of variables and results.
    fn follow(&mut self, args: &SqlArgs) -> Result<(), String> {
        let flags = [
            (args.no_align, "format=unaligned"),
            (args.csv, "format=csv"),
            (args.tuples_only, "tuples_only=on"),
        ];
        let flags = flags.into_iter().filter(|it| it.0).map(|it| it.1);
        for given in flags.chain(args.pset.iter().map(String::as_str)) {
            let (option, value) = commands::option(given);
            self.style.set(option, value)?;
        }
        self.style
            .set("fieldsep", args.field_separator.as_deref())?;
        let quiet = args.quiet.then_some("QUIET=on");
        for given in args.variables.iter().map(String::as_str).chain(quiet) {
            let (name, value) = commands::option(given);
            self.variables.set(name, value)?;
        }
        self.output = Output::open(args.output.as_deref().unwrap_or_default())?;
        Ok(())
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
                // Ctrl-C drops the line and leaves any `\if`; Ctrl-D leaves the shell.
                Err(ReadlineError::Interrupted) => {
                    self.branches = Branches::default();
                    continue;
                }
                Err(_) => break,
            };
            editor::remember(&mut editor, &input);
            (self.interrupts, self.was_interrupted) = (None, false);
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

    /// The database, and psql's marks for lines that are skipped and for the transaction.
    fn prompt(&self) -> String {
        let mark = match self.connection.status() {
            _ if self.connection.is_closed() => "?",
            Status::Idle => "",
            Status::Open => "*",
            Status::Failed => "!",
        };
        let skips = if self.branches.is_active() { "" } else { "@" };
        format!("{}{skips}{mark}> ", self.connection.settings().database)
    }

    /// All rows of a query of the shell's own.
    fn rows(&mut self, sql: &str) -> Result<Vec<Row>, ShellError> {
        Ok(self.runtime.block_on(self.connection.query(sql))?)
    }

    fn is_quiet(&self) -> bool {
        self.variables.is_on(variables::QUIET)
    }

    fn connection_info(&self) -> String {
        let Settings { database, user, .. } = self.connection.settings();
        let encryption = match self.connection.encryption() {
            Some(how) => format!("encrypted ({how})"),
            None => "not encrypted".to_owned(),
        };
        let host = self.connection.host();
        format!(
            "You are connected to database \"{database}\" as user \"{user}\" on {host}, {encryption}."
        )
    }

    /// If it fails, a script has no connection any more: its statements are not meant for the old one.
    fn reconnect(&mut self, target: &[String]) -> Result<(), ShellError> {
        let settings = self.settings_for(target).map_err(ShellError);
        let switched = settings.and_then(|settings| self.switch_to(settings));
        if let Err(error) = &switched
            && !self.is_at_prompt()
        {
            self.connection.abandon(&Failure::Other(error.0.clone()));
        }
        switched?;
        self.remark(&self.connection_info())
    }

    /// `target`: nothing, a database and perhaps a role, or all that `phantomdb sql` takes.
    fn settings_for(&self, target: &[String]) -> Result<Settings, String> {
        let mut settings = self.connection.settings().clone();
        let words = Vec::from_iter(target.iter().map(|it| arguments::unquoted(it)));
        match &words[..] {
            [flag, pairs] if flag == "-reuse-previous=on" => settings.change(pairs)?,
            [first, ..] if first.contains("://") || first.contains('=') => {
                return Settings::parse(&words.join(" "));
            }
            [_, _, _, ..] => return Err("name another host by a URL".to_owned()),
            words => {
                let given = |at: usize| words.get(at).filter(|it| *it != "-").cloned();
                if let Some(database) = given(0) {
                    settings.database = database;
                }
                if let Some(user) = given(1) {
                    settings.change_user(user);
                }
            }
        }
        Ok(settings)
    }

    fn switch_to(&mut self, settings: Settings) -> Result<(), ShellError> {
        self.connection = open(&self.runtime, settings)?;
        self.variables.note_connection(&self.connection);
        self.names_are_stale = true;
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
        if let Err(error) = self.reconnect(&[]) {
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
