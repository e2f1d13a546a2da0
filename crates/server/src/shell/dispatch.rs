//! What backslash commands do.

use crate::client::Settings;
use crate::shell::branches::Branches;
use crate::shell::commands::{self, Channel, Command};
use crate::shell::reader::Reader;
use crate::shell::screen::Output;
use crate::shell::script::{self, Flow, Source};
use crate::shell::statement::Display;
use crate::shell::style::{self, Format};
use crate::shell::variables::{self, truth};
use crate::shell::{Shell, ShellError, arguments, lexer};
use std::io::{self, BufRead, Write};
use std::path::Path;

/// Rows of a result that `\gexec` runs: all are held in memory first.
const MAX_EXECUTED_ROWS: usize = 1_000_000;

impl Shell {
    /// `reader` has the command's arguments, and the statement that was begun before it. `lines` follow.
    pub(super) fn command(
        &mut self,
        name: &str,
        reader: &mut Reader,
        lines: &mut dyn BufRead,
    ) -> Result<Flow, ShellError> {
        // Before its arguments are read, which may run programs.
        if self.restriction.is_some() && name != "\\unrestrict" {
            return Err("backslash commands are restricted; only \\unrestrict is allowed".into());
        }
        let is_heeded = self.branches.heeds(name) && name != "\\unrestrict";
        let (arguments, len) =
            arguments::read(name, reader.line(), is_heeded.then_some(&self.variables))?;
        reader.skip(len);
        if Branches::COMMANDS.contains(&name) {
            self.branches.follow(name, &arguments.join(" "))?;
        } else if !self.branches.is_active() {
            if self.is_at_prompt() {
                eprintln!("{name} is ignored; \\endif or Ctrl-C leaves the \\if");
            }
        } else if let Some(extension) = self.extension.as_mut().filter(|it| it.knows(name)) {
            if let Some(url) = extension.run(name, &arguments.join(" "))? {
                self.switch_to(Settings::parse_alone(&url)?)?;
            }
        } else {
            return self.obey(commands::parse(name, &arguments)?, reader, lines);
        }
        Ok(Flow::Continue)
    }

    fn obey(
        &mut self,
        command: Command<'_>,
        reader: &mut Reader,
        lines: &mut dyn BufRead,
    ) -> Result<Flow, ShellError> {
        match command {
            Command::Describe(name) => self.describe(&name)?,
            Command::List(query) => self.show(&query)?,
            Command::Definition(query) => self.definition(&query)?,
            Command::Connect(target) => self.reconnect(target)?,
            Command::ConnectionInfo => print(&(self.connection_info() + "\n"))?,
            Command::Encoding(name) => encoding(name)?,
            Command::Timing(value) => {
                self.timing = value.map_or(Ok(!self.timing), |it| truth(it, "\\timing"))?;
                self.remark(if self.timing {
                    "Timing is on."
                } else {
                    "Timing is off."
                })?;
            }
            Command::Style(option, value) => self.set_style(option, value)?,
            Command::Styles => {
                for option in style::OPTIONS {
                    print(&format!("{option:13}{}\n", self.style.tell(option)?))?;
                }
            }
            Command::Align if self.style.format == Format::Aligned => {
                self.set_style("format", Some("unaligned"))?;
            }
            Command::Align => self.set_style("format", Some("aligned"))?,
            Command::Output(target) => self.output = Output::open(target)?,
            Command::Go(display, options, target) => {
                self.go(&self.take(reader)?.0, display, &options, target, lines)?;
            }
            Command::GoSet(prefix) => self.go_set(&self.take(reader)?.0, prefix, lines)?,
            Command::GoExecute => self.go_execute(&self.take(reader)?.0, lines)?,
            Command::Watch(every, count) => {
                let (sql, display) = self.take(reader)?;
                self.watch(&sql, display, every, count)?;
            }
            Command::Print => match (reader.begun(), &self.last) {
                ("", None) => self.remark("Query buffer is empty.")?,
                ("", Some((sql, _))) => print(&format!("{sql};\n"))?,
                (begun, _) => print(&format!("{begun}\n"))?,
            },
            Command::Reset => {
                reader.take();
                self.remark("Query buffer reset (cleared).")?;
            }
            Command::Set(name, value) => self.variables.set(name, value.as_deref())?,
            Command::Variables => {
                for (name, value) in self.variables.all() {
                    print(&format!("{name} = '{value}'\n"))?;
                }
            }
            Command::Environment(name, outer) => {
                if let Ok(value) = std::env::var(outer) {
                    self.variables.set(name, Some(&value))?;
                }
            }
            Command::Listen(channel) => self.listen(&channel)?,
            Command::Copy(words) => self.copy(words, lines)?,
            Command::Include(path) => return self.run_source(&Source::File(path.into())),
            Command::IncludeBeside(path) => {
                let folder = self.files.last().and_then(|file| file.parent());
                let path = folder.unwrap_or(Path::new("")).join(path);
                return self.run_source(&Source::File(path));
            }
            Command::Edit(file) => return self.edit(&file, reader),
            Command::System(line) => script::system(line)?,
            Command::Echo(Channel::Standard, text) => print(&text)?,
            Command::Echo(Channel::Results, text) => self.say(&text)?,
            Command::Echo(Channel::Errors, text) => eprint!("{text}"),
            Command::Restrict(key) => self.restriction = Some(key.to_owned()),
            Command::Unrestrict(key) => match &self.restriction {
                None => return Err("\\unrestrict: not currently in restricted mode".into()),
                Some(own) if own != key => return Err("\\unrestrict: wrong key".into()),
                Some(_) => self.restriction = None,
            },
            Command::Help => {
                let more = self
                    .extension
                    .as_ref()
                    .map(|it| format!("\n  {}\n", it.help()));
                print(&format!("{}\n{}", commands::HELP, more.unwrap_or_default()))?;
            }
            Command::Quit => return Ok(Flow::Quit),
        }
        Ok(Flow::Continue)
    }

    /// The statement that a command is about: the one that is begun, or else the last.
    fn take(&self, reader: &mut Reader) -> Result<(String, Display), ShellError> {
        let begun = reader.take();
        match lexer::is_blank(&begun) {
            true => Ok(self.last.clone().ok_or("there is no statement yet")?),
            false => Ok((begun, Display::Usual)),
        }
    }

    fn set_style(&mut self, option: &str, value: Option<&str>) -> Result<(), ShellError> {
        let told = self.style.set(option, value)?;
        told.map_or(Ok(()), |told| self.remark(&told))
    }

    /// What a command has done, unless the shell is to be quiet.
    pub(super) fn remark(&self, text: &str) -> Result<(), ShellError> {
        match self.is_quiet() {
            true => Ok(()),
            false => print(&format!("{text}\n")),
        }
    }

    fn go(
        &mut self,
        sql: &str,
        display: Display,
        options: &[(&str, Option<&str>)],
        target: &str,
        lines: &mut dyn BufRead,
    ) -> Result<(), ShellError> {
        let mut style = self.style.clone();
        for (option, value) in options {
            style.set(option, *value)?;
        }
        let usual_output = Output::open(target)?.map(|output| self.output.replace(output));
        let usual_style = std::mem::replace(&mut self.style, style);
        let result = self.statement(sql, display, lines);
        self.style = usual_style;
        if let Some(output) = usual_output {
            self.output = output;
        }
        result.map(drop)
    }

    fn go_set(
        &mut self,
        sql: &str,
        prefix: &str,
        lines: &mut dyn BufRead,
    ) -> Result<(), ShellError> {
        let Some(rows) = self.statement(sql, Display::Kept(1), lines)? else {
            return Ok(());
        };
        let Some(row) = rows.rows.first().filter(|_| !rows.has_more) else {
            self.variables.note_failure(None);
            let count = if rows.has_more {
                "more than one row"
            } else {
                "no rows"
            };
            return Err(format!("{count} returned for \\gset").into());
        };
        for (column, value) in rows.columns.iter().zip(row) {
            // A server is not to steer the shell.
            match format!("{prefix}{column}") {
                name if variables::is_special(&name) => {
                    eprintln!(
                        "attempt to \\gset into specially treated variable \"{name}\" ignored"
                    );
                }
                name => self.variables.set(&name, value.as_deref())?,
            }
        }
        Ok(())
    }

    /// The values go to the server as they are: they hold neither commands nor variables.
    fn go_execute(&mut self, sql: &str, lines: &mut dyn BufRead) -> Result<(), ShellError> {
        let rows = self.statement(sql, Display::Kept(MAX_EXECUTED_ROWS), lines)?;
        let rows = rows.unwrap_or_default();
        if rows.has_more {
            return Err(format!("\\gexec runs at most {MAX_EXECUTED_ROWS} rows").into());
        }
        for made in rows.rows.iter().flatten().flatten() {
            let result = self.statement(made, Display::Usual, lines);
            self.last = Some((sql.to_owned(), Display::Usual));
            self.survive(result.map(|_| Flow::Continue))?;
        }
        Ok(())
    }

    fn edit(&mut self, file: &str, reader: &mut Reader) -> Result<Flow, ShellError> {
        let begun = self.take(reader).map(|it| format!("{};\n", it.0));
        let text = script::edit(file, &begun.unwrap_or_default())?;
        if !self.is_interactive {
            return self.run_text(&text);
        }
        text.trim().clone_into(&mut self.draft);
        Ok(Flow::Continue)
    }
}

/// `pg_dump` asks for SQL_ASCII before it connects anew. That converts nothing, and neither does UTF8.
fn encoding(name: Option<&str>) -> Result<(), ShellError> {
    match name.map(str::to_ascii_uppercase).as_deref() {
        None => print("UTF8\n"),
        Some("UTF8" | "UTF-8" | "UNICODE" | "SQL_ASCII") => Ok(()),
        Some(other) => Err(format!("\\encoding {other} is not supported").into()),
    }
}

fn print(text: &str) -> Result<(), ShellError> {
    let mut out = io::stdout();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}
