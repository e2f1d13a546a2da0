//! Line editing: completion, colours, and statements over several lines.

use crate::shell::complete::complete;
use crate::shell::keywords::is_keyword;
use crate::shell::lexer::{self, Kind};
use crate::shell::names::Names;
use parking_lot::Mutex;
use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use std::borrow::Cow;
use std::path::PathBuf;
use std::sync::Arc;

/// Statements remembered between shells.
const HISTORY_ENTRIES: usize = 5_000;

/// Longest text that is coloured while it is typed: a pasted script is not.
const COLOURED_BYTES: usize = 10_000;

const KEYWORD: &str = "\x1b[1;34m";
const STRING: &str = "\x1b[32m";
const NUMBER: &str = "\x1b[36m";
const COMMENT: &str = "\x1b[2m";
const PROMPT: &str = "\x1b[1m";
const OPEN: &str = "\x1b[1;33m";
const FAILED: &str = "\x1b[1;31m";
const RESET: &str = "\x1b[0m";

pub type SqlEditor = Editor<SqlHelper, FileHistory>;

/// With the history of earlier shells.
pub fn editor(names: Arc<Mutex<Names>>) -> rustyline::Result<SqlEditor> {
    let config = Config::builder()
        .max_history_size(HISTORY_ENTRIES)?
        .history_ignore_space(true)
        .completion_type(CompletionType::List)
        .completion_show_all_if_ambiguous(true)
        .auto_add_history(false)
        .build();
    let mut editor = Editor::with_config(config)?;
    release_interrupts();
    editor.set_helper(Some(SqlHelper { names }));
    if let Some(file) = history_file() {
        // The first time there is none.
        let _ = editor.load_history(&file);
    }
    Ok(editor)
}

/// The editor reads Ctrl-C as a key, and catches SIGINT too. It would remember one that was meant for a statement, and drop the
/// line that is being typed when the window next changes its size.
#[expect(unsafe_code, reason = "rustyline has no option for it")]
fn release_interrupts() {
    // SAFETY: the default action runs no code of ours.
    unsafe { libc::signal(libc::SIGINT, libc::SIG_DFL) };
}

/// Adds to the history, at once also to its file. Not what begins with a blank or may hold a password.
pub fn remember(editor: &mut SqlEditor, input: &str) {
    if may_hold_password(input) || !matches!(editor.add_history_entry(input.trim_end()), Ok(true)) {
        return;
    }
    if let Some(file) = history_file() {
        // A shell works without.
        let _ = editor.append_history(&file);
    }
}

/// The parameters of a backup's location may be the keys of a cloud.
fn may_hold_password(input: &str) -> bool {
    let lower = input.to_ascii_lowercase();
    let has_secret = |url: &str| {
        let has_login = url.split_once('@').is_some_and(|it| it.0.contains(':'));
        has_login || url.split_once('?').is_some_and(|it| it.1.contains('='))
    };
    lower.contains("password")
        || lower.contains("passphrase")
        || lower.split("://").skip(1).any(has_secret)
}

/// Where the history is kept.
fn history_file() -> Option<PathBuf> {
    let home = std::env::var_os("HOME")?;
    Some(PathBuf::from(home).join(".phantomdb_history"))
}

pub struct SqlHelper {
    names: Arc<Mutex<Names>>,
}

impl Helper for SqlHelper {}

impl Hinter for SqlHelper {
    type Hint = String;
}

impl Validator for SqlHelper {
    /// A statement goes on until its semicolon; or a backslash command.
    fn validate(&self, ctx: &mut ValidationContext) -> rustyline::Result<ValidationResult> {
        Ok(if is_complete(ctx.input()) {
            ValidationResult::Valid(None)
        } else {
            ValidationResult::Incomplete
        })
    }
}

fn is_complete(input: &str) -> bool {
    let mut rest = input;
    while let Some(end) = lexer::whole_len(rest) {
        rest = &rest[end..];
    }
    lexer::is_blank(rest) || matches!(input.trim(), "exit" | "quit" | "help")
}

impl Completer for SqlHelper {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        pos: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let takes_file = line.starts_with("\\i ") || line.starts_with("\\e ");
        if takes_file {
            return FilenameCompleter::new().complete_path(line, pos);
        }
        let (start, found) = complete(&self.names.lock(), line, pos);
        let pairs = found.into_iter().map(|text| Pair {
            display: text.clone(),
            replacement: text,
        });
        Ok((start, pairs.collect()))
    }
}

impl Highlighter for SqlHelper {
    fn highlight<'l>(&self, line: &'l str, _: usize) -> Cow<'l, str> {
        if line.len() > COLOURED_BYTES || line.starts_with('\\') {
            return Cow::Borrowed(line);
        }
        Cow::Owned(coloured(line))
    }

    fn highlight_prompt<'b, 's: 'b, 'p: 'b>(&'s self, prompt: &'p str, _: bool) -> Cow<'b, str> {
        let colour = match prompt.trim_end_matches("> ").chars().next_back() {
            Some('*') => OPEN,
            Some('!' | '?') => FAILED,
            _ => PROMPT,
        };
        Cow::Owned(format!("{colour}{prompt}{RESET}"))
    }

    fn highlight_char(&self, _: &str, _: usize, kind: CmdKind) -> bool {
        kind != CmdKind::MoveCursor
    }
}

fn coloured(line: &str) -> String {
    let mut out = String::with_capacity(line.len() * 2);
    for token in lexer::tokens(line) {
        let colour = match token.kind {
            Kind::Word if is_keyword(token.text) => KEYWORD,
            Kind::String => STRING,
            Kind::Number => NUMBER,
            Kind::Comment => COMMENT,
            _ => "",
        };
        out.push_str(colour);
        out.push_str(token.text);
        if !colour.is_empty() {
            out.push_str(RESET);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_stay_out_of_the_history() {
        assert!(may_hold_password("alter role ann Password 'x';"));
        assert!(may_hold_password("\\c postgres://ann:x@db"));
        assert!(may_hold_password("backup to '/b' with (passphrase = 'x');"));
        assert!(may_hold_password("backup to 'az://b/p?sas_token=x';"));
        assert!(!may_hold_password("backup to 's3://b/p';"));
        assert!(!may_hold_password("\\c postgres://ann@db:5450"));
    }

    #[test]
    fn knows_when_a_statement_is_complete() {
        for whole in [
            "select 1;",
            "\\dt",
            "",
            "-- note",
            "select 1; -- end",
            "quit",
            "select 1\n\\gx",
        ] {
            assert!(is_complete(whole), "{whole}");
        }
        for part in ["select 1", "select ';", "select 1; select", "/* open"] {
            assert!(!is_complete(part), "{part}");
        }
    }

    #[test]
    fn keywords_are_sorted_for_search() {
        assert!(crate::shell::keywords::KEYWORDS.is_sorted());
    }
}
