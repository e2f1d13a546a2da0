//! From lines to statements and commands. Variables get their values on the way, except in strings, quoted names and comments.
//!
//! As in psql, the value of `:name` is read like the text around it: it may hold semicolons, commands and other variables.

use crate::shell::lexer::{self, Kind, Nesting};
use crate::shell::variables::{Form, Reference, Variables};

/// See the module.
#[derive(Default)]
pub struct Reader {
    /// The present line, and earlier ones from the beginning of a string or comment that is still open.
    text: String,
    /// How much of it was read, in bytes.
    at: usize,
    /// Without this character, a further line cannot close what is open.
    awaited: Option<char>,
    /// The variables whose values are being read, each with the length of the text after its value.
    expanding: Vec<(String, usize)>,
    /// The statement that is begun.
    begun: String,
    nesting: Nesting,
}

pub enum Next {
    /// Without its semicolon.
    Statement(String),
    /// A name with its backslash. Its arguments are in [`Reader::line`].
    Command(String),
}

impl Reader {
    pub fn push(&mut self, line: &str) {
        self.text.drain(..std::mem::take(&mut self.at));
        self.text.push_str(line);
        self.expanding.clear();
        self.awaited = self.awaited.filter(|mark| !line.contains(*mark));
    }

    /// `None`: it needs another line. Without variables, SQL is skipped and only commands are found.
    pub fn next(&mut self, variables: Option<&Variables>) -> Option<Next> {
        while self.awaited.is_none() {
            if variables.is_some_and(|variables| self.substitute(variables)) {
                continue;
            }
            let rest = &self.text[self.at..];
            let token = lexer::tokens(rest).next()?;
            if !token.closed {
                self.awaited = token.text.chars().find(|c| !c.is_alphabetic());
                break;
            }
            let (piece, len) = match rest.as_bytes() {
                [b':', b':', ..] => ("::", 2),
                // These two are for the server, and mean nothing here.
                [b'\\', b';' | b':', ..] => (&rest[1..2], 2),
                [b'\\', ..] => {
                    let end = rest[1..].find(|c: char| c.is_whitespace() || c == '\\');
                    let name = &rest[..end.map_or(rest.len(), |end| end + 1)];
                    self.at += name.len();
                    return Some(Next::Command(name.trim_end_matches(';').to_owned()));
                }
                _ => (token.text, token.text.len()),
            };
            self.at += len;
            let is_filler = token.kind == Kind::Space || token.text.starts_with("--");
            if variables.is_none() || is_filler && self.begun.is_empty() {
                continue;
            }
            if self.nesting.ends_at(&token) {
                return Some(Next::Statement(self.take()));
            }
            self.begun.push_str(piece);
        }
        None
    }

    /// Whether a variable stood next, and has given way to its value.
    fn substitute(&mut self, variables: &Variables) -> bool {
        let rest = &self.text[self.at..];
        let Some(reference) = Reference::at(rest) else {
            return false;
        };
        let Some(value) = variables.text(&reference) else {
            return false;
        };
        let (name, len) = (reference.name, reference.len);
        if reference.form != Form::Plain {
            self.begun.push_str(&value);
            self.at += len;
            return true;
        }
        self.expanding.retain(|(_, after)| rest.len() > *after);
        if self.expanding.iter().any(|it| it.0 == name) {
            eprintln!("skipping recursive expansion of variable \"{name}\"");
            return false;
        }
        self.expanding.push((name.to_owned(), rest.len() - len));
        self.text.replace_range(self.at..self.at + len, &value);
        true
    }

    /// The rest of the present line.
    pub fn line(&self) -> &str {
        self.text[self.at..].split('\n').next().unwrap_or_default()
    }

    /// So many bytes of [`Reader::line`] have been dealt with.
    pub fn skip(&mut self, len: usize) {
        self.at += len;
    }

    pub fn begun(&self) -> &str {
        &self.begun
    }

    /// The statement that is begun. The next one begins here.
    pub fn take(&mut self) -> String {
        self.nesting = Nesting::default();
        let mut statement = std::mem::take(&mut self.begun);
        statement.truncate(statement.trim_end().len());
        statement
    }

    /// What is left when the lines have ended.
    pub fn finish(mut self) -> String {
        self.begun.push_str(&self.text[self.at..]);
        self.take()
    }
}
