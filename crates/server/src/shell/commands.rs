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
    Connect(&'a [String]),
    ConnectionInfo,
    Encoding(Option<&'a str>),
    Timing(Option<&'a str>),
    /// An option of `\pset`.
    Style(&'a str, Option<&'a str>),
    Styles,
    /// Turns over between aligned and unaligned.
    Align,
    Output(&'a str),
    /// With options of `\pset` and a target of `\o`, for this once.
    Go(Display, Vec<(&'a str, Option<&'a str>)>, &'a str),
    /// With this prefix for the variables.
    GoSet(&'a str),
    GoExecute,
    /// With this pause, so often.
    Watch(Duration, Option<u64>),
    Print,
    Reset,
    /// `None` unsets it.
    Set(&'a str, Option<String>),
    Variables,
    /// A variable, and one of the environment.
    Environment(&'a str, &'a str),
    Listen(String),
    Copy(&'a str),
    Include(String),
    /// From the folder of the file that says so.
    IncludeBeside(String),
    Edit(String),
    System(&'a str),
    /// With its line's end, if it is to have one.
    Echo(Channel, String),
    Restrict(&'a str),
    Unrestrict(&'a str),
    Help,
    Quit,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Channel {
    Standard,
    Results,
    Errors,
}

/// For completion.
pub const NAMES: &str = "a c conninfo copy d dT df di dm dn ds dt du dv dx e echo elif else endif g getenv gexec gset gx i if ir l listen o p pager plot pset q qecho r set sf sv t timing unset warn watch x";

pub const HELP: &str = r#"  \d [NAME]                  describe a table, view, sequence or index; without a name, list them
  \dt \dv \dm \ds \di [PATTERN]  list tables, views, materialized views, sequences, indexes
  \df \dT \dx \dn \du [PATTERN]  list functions, types, extensions, schemas, roles
  \sf NAME, \sv NAME         show the definition of a function, of a view
  \l                         list databases
  \c [DATABASE [ROLE] | URL] connect anew; \conninfo tells where you are

After a statement, in place of its semicolon; or alone, for the last statement:
  \g, \gx [FILE | |COMMAND]  run it; with one value per line
  \gset [PREFIX], \gexec     keep its one row in variables; run each of its values as a statement
  \plot [bar|line]           draw it: the first column across, the numbers of the others up
  \watch [SECONDS] [c=COUNT] run it again and again
  \e [FILE]                  edit it in $EDITOR; it comes back to the prompt
  \p, \r                     show it; forget the one that is begun

  \set [NAME [VALUE]], \unset NAME  variables, for :NAME, :'NAME' (a literal) and :"NAME" (a name)
  \if VALUE, \elif VALUE, \else, \endif  skip lines
  \echo, \qecho, \warn TEXT  write a line: to the standard output, where results go, to the standard error
  \o [FILE | |COMMAND]       where results go
  \pset [OPTION [VALUE]]     how they look: format, null, border …; \a aligned or not, \t only the rows

  \x [on|off|auto]           one value per line; auto: when a table is too wide
  \timing, \pager [on|off]   show how long statements take; use $PAGER for what does not fit
  \listen [CHANNEL]          show notifications as they come
  \copy TABLE from|to 'FILE' COPY with a file of this machine; options may follow
  \i FILE, \! COMMAND        run the statements of a file; a command of the system
  \q                         leave

Statements end with a semicolon and may span lines. Tab completes, Ctrl-R searches the history, Ctrl-C cancels.
The prompt has * in a transaction, and ! once that has failed."#;

/// All but those of `Branches`.
pub fn parse<'a>(name: &str, arguments: &'a [String]) -> Result<Command<'a>, String> {
    let joined = arguments.join(" ");
    let rest = joined.as_str();
    let optional = |at: usize| arguments.get(at).map(String::as_str);
    let needed = |at| {
        let given = optional(at).filter(|it| !it.is_empty());
        given.ok_or_else(|| format!("{name}: missing required argument"))
    };
    let first = optional(0);
    let relations = |kinds| Command::List(catalog::relations(kinds, rest));
    // A plus asks psql for more detail, which there is none of here.
    Ok(match name.trim_end_matches('+') {
        "\\d" if rest.is_empty() || rest.contains(['*', '?']) => relations("rpvmSf"),
        "\\d" => Command::Describe(joined),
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
        "\\l" => Command::List(catalog::databases(rest)),
        "\\sf" => Command::Definition(catalog::function_text(needed(0)?)),
        "\\sv" => Command::Definition(catalog::view_text(needed(0)?)),
        "\\c" | "\\connect" => Command::Connect(arguments),
        "\\conninfo" => Command::ConnectionInfo,
        "\\encoding" => Command::Encoding(first),
        "\\timing" => Command::Timing(first),
        "\\pset" => first.map_or(Command::Styles, |it| Command::Style(it, optional(1))),
        "\\x" => Command::Style("expanded", first),
        "\\t" => Command::Style("tuples_only", first),
        "\\f" => Command::Style("fieldsep", first),
        "\\C" => Command::Style("title", first),
        "\\pager" => Command::Style("pager", first),
        "\\a" => Command::Align,
        "\\o" | "\\out" => Command::Output(first.unwrap_or_default()),
        "\\g" => go(Display::Usual, arguments)?,
        "\\gx" | "\\G" => go(Display::Expanded, arguments)?,
        "\\gset" => Command::GoSet(first.unwrap_or_default()),
        "\\gexec" => Command::GoExecute,
        "\\plot" => Command::Go(Display::Plot(chart(rest)?), Vec::new(), ""),
        "\\watch" => watch(rest).ok_or("write \\watch [SECONDS] [c=COUNT]")?,
        "\\p" | "\\print" => Command::Print,
        "\\r" | "\\reset" => Command::Reset,
        "\\set" => first.map_or(Command::Variables, |it| {
            Command::Set(it, Some(arguments[1..].concat()))
        }),
        "\\unset" => Command::Set(needed(0)?, None),
        "\\getenv" => Command::Environment(needed(0)?, needed(1)?),
        "\\listen" => Command::Listen(joined),
        "\\copy" => Command::Copy(first.unwrap_or_default()),
        "\\i" | "\\include" => Command::Include(needed(0).and(Ok(joined))?),
        "\\ir" | "\\include_relative" => Command::IncludeBeside(needed(0).and(Ok(joined))?),
        "\\e" => Command::Edit(joined),
        "\\!" => Command::System(needed(0)?),
        "\\echo" => echo(Channel::Standard, arguments),
        "\\qecho" => echo(Channel::Results, arguments),
        "\\warn" => echo(Channel::Errors, arguments),
        "\\restrict" => Command::Restrict(needed(0)?),
        "\\unrestrict" => Command::Unrestrict(needed(0)?),
        "\\?" | "\\h" => Command::Help,
        "\\q" | "\\quit" => Command::Quit,
        other => return Err(format!("there is no command {other}; \\? lists them")),
    })
}

/// `[(option=value …)] [file or |command]`
fn go(display: Display, mut arguments: &[String]) -> Result<Command<'_>, String> {
    let mut options = Vec::new();
    if arguments.first().is_some_and(|it| it.starts_with('(')) {
        let last = arguments.iter().position(|it| it.ends_with(')'));
        let last = last.ok_or("\\g: missing right parenthesis")?;
        for (at, word) in arguments[..=last].iter().enumerate() {
            let word = &word[usize::from(at == 0)..word.len() - usize::from(at == last)];
            options.extend((!word.is_empty()).then(|| option(word)));
        }
        arguments = &arguments[last + 1..];
    }
    match arguments {
        [] => Ok(Command::Go(display, options, "")),
        [target] => Ok(Command::Go(display, options, target)),
        _ => Err("\\g takes one file".to_owned()),
    }
}

/// `name=value`, or a name alone.
pub fn option(text: &str) -> (&str, Option<&str>) {
    let parts = text.split_once('=');
    parts.map_or((text, None), |(name, value)| (name, Some(value)))
}

fn chart(kind: &str) -> Result<Chart, String> {
    match kind {
        "" => Ok(Chart::Fitting),
        "bar" => Ok(Chart::Bars),
        "line" => Ok(Chart::Lines),
        other => Err(format!("`{other}` is neither bar nor line")),
    }
}

fn echo(channel: Channel, arguments: &[String]) -> Command<'static> {
    match arguments {
        [flag, words @ ..] if flag == "-n" => Command::Echo(channel, words.join(" ")),
        words => Command::Echo(channel, words.join(" ") + "\n"),
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::branches::Branches;

    #[test]
    fn wrong_arguments_are_refused() {
        for bad in ["\\i", "\\nope", "\\watch -1", "\\g (x", "\\plot pie"] {
            let words = Vec::from_iter(bad.split(' ').map(str::to_owned));
            assert!(parse(&words[0], &words[1..]).is_err(), "{bad}");
        }
    }

    #[test]
    fn what_is_completed_is_a_command() {
        for name in NAMES.split(' ').map(|name| format!("\\{name}")) {
            let refusal = parse(&name, &[]).err().unwrap_or_default();
            let is_branch = Branches::COMMANDS.contains(&name.as_str());
            assert!(is_branch || !refusal.contains("no command"), "{refusal}");
        }
    }
}
