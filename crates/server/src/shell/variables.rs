//! psql's variables (PostgreSQL manual, "psql", "Variables"), and how `:name` and its kin are read.

use crate::client::{Connection, Failure};
use std::collections::BTreeMap;

pub const ON_ERROR_STOP: &str = "ON_ERROR_STOP";
pub const ON_ERROR_ROLLBACK: &str = "ON_ERROR_ROLLBACK";
pub const QUIET: &str = "QUIET";
pub const ECHO: &str = "ECHO";

/// Those that change what the shell does, each with the value that it has when it is unset.
const SPECIAL: [(&str, &str); 7] = [
    (ON_ERROR_STOP, "off"),
    (ON_ERROR_ROLLBACK, "off"),
    (QUIET, "off"),
    (ECHO, "none"),
    ("AUTOCOMMIT", "on"),
    ("SINGLELINE", "off"),
    ("SINGLESTEP", "off"),
];

pub struct Variables(BTreeMap<String, String>);

/// What follows a colon, if it names a variable.
pub struct Reference<'a> {
    pub name: &'a str,
    pub form: Form,
    /// In bytes, with the colon.
    pub len: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// `:name`
    Plain,
    /// `:'name'`
    Literal,
    /// `:"name"`
    Identifier,
    /// `:{?name}`
    IsSet,
}

impl Default for Variables {
    /// Unlike psql's, a script ends at its first error.
    fn default() -> Self {
        let first = [
            (ON_ERROR_STOP, "on"),
            ("LAST_ERROR_MESSAGE", ""),
            ("LAST_ERROR_SQLSTATE", "00000"),
        ];
        let mut variables = Variables(BTreeMap::new());
        for (name, value) in SPECIAL.into_iter().chain(first) {
            variables.put(name, value);
        }
        variables
    }
}

impl Variables {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.get(name).and_then(boolean) == Some(true)
    }

    pub fn is(&self, name: &str, word: &str) -> bool {
        self.get(name)
            .is_some_and(|it| it.eq_ignore_ascii_case(word))
    }

    pub fn all(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// `None` unsets it.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), String> {
        if name.is_empty() || !name.chars().all(is_name_part) {
            return Err(format!("invalid variable name: \"{name}\""));
        }
        let value = match (SPECIAL.iter().find(|it| it.0 == name), value) {
            (Some((_, usual)), Some(value)) => Some(checked(name, value, usual)?),
            (Some((_, usual)), None) => Some(*usual),
            (None, value) => value,
        };
        match value {
            Some(value) => self.put(name, value),
            None => drop(self.0.remove(name)),
        }
        Ok(())
    }

    fn put(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// What stands for a reference. `None`: it stays as it is written.
    pub fn text(&self, reference: &Reference<'_>) -> Option<String> {
        let value = self.get(reference.name);
        Some(match reference.form {
            Form::IsSet if value.is_some() => "TRUE".to_owned(),
            Form::IsSet => "FALSE".to_owned(),
            Form::Plain => value?.to_owned(),
            Form::Identifier => format!("\"{}\"", value?.replace('"', "\"\"")),
            Form::Literal => match value?.replace('\'', "''") {
                text if text.contains('\\') => format!(" E'{}'", text.replace('\\', "\\\\")),
                text => format!("'{text}'"),
            },
        })
    }

    pub fn note_connection(&mut self, connection: &Connection) {
        let (settings, host) = (connection.settings(), connection.host());
        let version = connection.server_version();
        let mut numbers = version.split(|c: char| !c.is_ascii_digit());
        let mut number = || numbers.next().and_then(|it| it.parse::<u16>().ok());
        let (major, minor) = (number().unwrap_or(0), number().unwrap_or(0));
        self.put("DBNAME", &settings.database);
        self.put("USER", &settings.user);
        self.put("HOST", &host.name);
        self.put("PORT", &host.port.to_string());
        self.put("SERVER_VERSION_NAME", version);
        self.put("SERVER_VERSION_NUM", &format!("{major}{minor:04}"));
    }

    /// A statement has ended with this tag.
    pub fn note_success(&mut self, tag: &str) {
        let count = tag
            .rsplit(' ')
            .next()
            .filter(|it| it.parse::<u64>().is_ok());
        self.put("ERROR", "false");
        self.put("SQLSTATE", "00000");
        self.put("ROW_COUNT", count.unwrap_or("0"));
    }

    pub fn note_failure(&mut self, failure: Option<&Failure>) {
        let state = failure.and_then(Failure::state).unwrap_or_default();
        let message = match failure {
            Some(Failure::Server(report)) => report.message(),
            _ => "",
        };
        self.put("ERROR", "true");
        self.put("SQLSTATE", state);
        self.put("ROW_COUNT", "0");
        self.put("LAST_ERROR_SQLSTATE", state);
        self.put("LAST_ERROR_MESSAGE", message);
    }
}

pub fn is_special(name: &str) -> bool {
    SPECIAL.iter().any(|it| it.0 == name)
}

/// The value that a special variable gets.
fn checked<'a>(name: &str, value: &'a str, usual: &str) -> Result<&'a str, String> {
    let is_among = |words: &[&str]| words.iter().any(|it| it.eq_ignore_ascii_case(value));
    match name {
        ECHO if is_among(&["none", "errors", "queries", "all"]) => Ok(value),
        ECHO => Err(format!(
            "unrecognized value \"{value}\" for \"{name}\"\nAvailable values are: none, errors, queries, all."
        )),
        ON_ERROR_ROLLBACK if is_among(&["interactive"]) => Ok(value),
        _ if value.is_empty() => checked(name, "on", usual),
        ON_ERROR_STOP | ON_ERROR_ROLLBACK | QUIET => truth(value, name).map(|_| value),
        _ if Some(truth(value, name)?) == boolean(usual) => Ok(value),
        _ => Err(format!("{name} {value} is not supported")),
    }
}

/// `true`, `false`, `yes`, `no`, `on`, `off`, `1` or `0`, or as much of one as tells it from the others.
pub fn truth(value: &str, what: &str) -> Result<bool, String> {
    let wrong = || format!("unrecognized value \"{value}\" for \"{what}\": Boolean expected");
    boolean(value).ok_or_else(wrong)
}

fn boolean(value: &str) -> Option<bool> {
    let value = value.to_ascii_lowercase();
    let begins = |words: [&str; 4]| words.iter().any(|word| word.starts_with(&value));
    let is_true = begins(["true", "yes", "on", "1"]);
    (is_true != begins(["false", "no", "off", "0"])).then_some(is_true)
}

fn is_name_part(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

impl Reference<'_> {
    /// The one that `text` begins with.
    pub fn at(text: &str) -> Option<Reference<'_>> {
        let forms = [
            (":'", "'", Form::Literal),
            (":\"", "\"", Form::Identifier),
            (":{?", "}", Form::IsSet),
            (":", "", Form::Plain),
        ];
        let (open, close, form) = forms.into_iter().find(|it| text.starts_with(it.0))?;
        let rest = &text[open.len()..];
        let (name, rest) = rest.split_at(rest.find(|c| !is_name_part(c)).unwrap_or(rest.len()));
        (!name.is_empty() && rest.starts_with(close)).then_some(Reference {
            name,
            form,
            len: open.len() + name.len() + close.len(),
        })
    }
}
