//! Backslash commands.

use crate::shell::catalog;
use crate::shell::plot::Chart;
use crate::shell::statement::Display;
use std::time::Duration;

/// Between two rounds of `\watch`, unless it says.
const WATCH_PAUSE: Duration = Duration::from_secs(2);

/// A command and what it was given, which may be empty.
#[derive(Clone, Debug, PartialEq)]
pub enum Command<'a> {
    Describe(String),
    /// The rows of a query.
    List(String),
    /// The text that a query gives.
    Definition(String),
    Connect(&'a str),
    ConnectionInfo,
    Expanded(&'a str),
    Timing(&'a str),
    Pager(&'a str),
    Go(Display),
    /// With this pause, so often.
    Watch(Duration, Option<u64>),
    Listen(&'a str),
    Copy(&'a str),
    Include(&'a str),
    Edit(&'a str),
    System(&'a str),
    Echo(&'a str),
    Help,
    Quit,
}

/// For completion.
pub const NAMES: &str = "c conninfo copy d dT df di dm dn ds dt du dv dx e echo g gx i l listen pager plot q sf sv timing watch x";

pub const HELP: &str = r"  \d [NAME]                  describe a table, view, sequence or index; without a name, list them
  \dt \dv \dm \ds \di [PATTERN]  list tables, views, materialized views, sequences, indexes
  \df \dT \dx \dn \du [PATTERN]  list functions, types, extensions, schemas, roles
  \sf NAME, \sv NAME         show the definition of a function, of a view
  \l                         list databases
  \c [DATABASE [ROLE] | URL] connect anew; \conninfo tells where you are

After a statement, in place of its semicolon; or alone, for the last statement:
  \g, \gx                    run it; with one value per line
  \plot [bar|line]           draw it: the first column across, the numbers of the others up
  \watch [SECONDS] [c=COUNT] run it again and again
  \e [FILE]                  edit it in $EDITOR; it comes back to the prompt

  \x [on|off|auto]           one value per line; auto: when a table is too wide
  \timing, \pager [on|off]   show how long statements take; use $PAGER for what does not fit
  \listen [CHANNEL]          show notifications as they come
  \copy TABLE from|to 'FILE' COPY with a file of this machine; options may follow
  \i FILE, \! COMMAND        run the statements of a file; a command of the system
  \q                         leave

Statements end with a semicolon and may span lines. Tab completes, Ctrl-R searches the history, Ctrl-C cancels.
The prompt has * in a transaction, and ! once that has failed.";

/// A command's name, and what follows it.
pub fn split(line: &str) -> (&str, &str) {
    let line = line.trim().trim_end_matches(';').trim_end();
    match line.split_once(char::is_whitespace) {
        Some((name, rest)) => (name, rest.trim()),
        None => (line, ""),
    }
}

pub fn parse(line: &str) -> Result<Command<'_>, String> {
    let (name, rest) = split(line);
    let needed = |what: &str| match rest {
        "" => Err(format!("{name} needs {what}")),
        rest => Ok(rest),
    };
    let go = |display| match rest {
        "" => Ok(Command::Go(display)),
        _ => Err(format!("{name} takes nothing; \\copy writes files")),
    };
    let relations = |kinds| Command::List(catalog::relations(kinds, rest));
    // A plus asks psql for more detail, which there is none of here.
    Ok(match name.trim_end_matches('+') {
        "\\d" if rest.is_empty() || rest.contains(['*', '?']) => relations("rpvmS"),
        "\\d" => Command::Describe(rest.to_owned()),
        "\\dt" => relations("rp"),
        "\\dv" => relations("v"),
        "\\dm" => relations("m"),
        "\\ds" => relations("S"),
        "\\di" => relations("iI"),
        "\\df" => Command::List(catalog::functions(rest)),
        "\\dT" => Command::List(catalog::types(rest)),
        "\\dx" => Command::List(catalog::extensions(rest)),
        "\\dn" => Command::List(catalog::schemas(rest)),
        "\\du" | "\\dg" => Command::List(catalog::roles(rest)),
        "\\l" => Command::List(catalog::databases()),
        "\\sf" => Command::Definition(catalog::function_text(needed("a function's name")?)),
        "\\sv" => Command::Definition(catalog::view_text(needed("a view's name")?)),
        "\\c" | "\\connect" => Command::Connect(rest),
        "\\conninfo" => Command::ConnectionInfo,
        "\\x" => Command::Expanded(rest),
        "\\timing" => Command::Timing(rest),
        "\\pager" => Command::Pager(rest),
        "\\g" => go(Display::Usual)?,
        "\\gx" | "\\G" => go(Display::Expanded)?,
        "\\plot" => Command::Go(Display::Plot(match rest {
            "" => Chart::Fitting,
            "bar" => Chart::Bars,
            "line" => Chart::Lines,
            other => return Err(format!("`{other}` is neither bar nor line")),
        })),
        "\\watch" => watch(rest).ok_or("write \\watch [SECONDS] [c=COUNT]")?,
        "\\listen" => Command::Listen(rest),
        "\\copy" => Command::Copy(rest),
        "\\i" => Command::Include(needed("a file name")?.trim_matches('\'')),
        "\\e" => Command::Edit(rest),
        "\\!" => Command::System(needed("a command")?),
        "\\echo" => Command::Echo(rest),
        "\\?" | "\\h" => Command::Help,
        "\\q" => Command::Quit,
        other => return Err(format!("there is no command {other}; \\? lists them")),
    })
}

fn watch(arguments: &str) -> Option<Command<'static>> {
    let (mut pause, mut count) = (WATCH_PAUSE, None);
    for word in arguments.split_whitespace() {
        match word.split_once('=').unwrap_or(("i", word)) {
            ("i" | "interval", seconds) => {
                pause = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
            }
            ("c" | "count", times) => count = Some(times.parse().ok()?),
            _ => return None,
        }
    }
    Some(Command::Watch(pause, count))
}

/// Arguments between blanks; double quotes keep blanks.
pub fn words(text: &str) -> Vec<String> {
    let mut is_quoted = false;
    let words = text.split(|c: char| {
        is_quoted ^= c == '"';
        c.is_whitespace() && !is_quoted
    });
    let words = words.filter(|word| !word.is_empty());
    words
        .map(|word| word.trim_matches('"').to_owned())
        .collect()
}

/// `on`, `off`, or nothing, which turns it over.
pub fn switch(argument: &str, now: bool) -> Result<bool, String> {
    match argument {
        "" => Ok(!now),
        "on" | "true" | "1" => Ok(true),
        "off" | "false" | "0" => Ok(false),
        other => Err(format!("`{other}` is neither on nor off")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_commands() {
        assert_eq!(
            parse("\\d+ orders;"),
            Ok(Command::Describe("orders".into()))
        );
        assert_eq!(parse("\\i  a b.sql "), Ok(Command::Include("a b.sql")));
        let half = Duration::from_millis(500);
        assert_eq!(parse("\\watch 0.5 c=3"), Ok(Command::Watch(half, Some(3))));
        for bad in ["\\i", "\\nope", "\\watch -1", "\\g file", "\\plot pie"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert_eq!(switch("", true), Ok(false));
        assert_eq!(words(" \"a b\"  c"), ["a b", "c"]);
    }

    #[test]
    fn what_is_completed_is_a_command() {
        for name in NAMES.split(' ') {
            let refusal = parse(&format!("\\{name}")).err().unwrap_or_default();
            assert!(!refusal.contains("no command"), "{refusal}");
        }
    }
}
