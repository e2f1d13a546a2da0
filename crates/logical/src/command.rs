//! The commands of a replication connection (PostgreSQL's manual, section 55.4).
//!
//! They have a grammar and words of their own: `0/16B3748` is one word here. Any other text on such a connection is SQL.

use crate::plugin::{flag, two_phase};
use std::iter::Peekable;
use types::packed::lsn::Lsn;
use types::{Error, Result, SqlState};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    IdentifySystem,
    CreateSlot(CreateSlot),
    /// `waits`: until the slot has no reader.
    DropSlot {
        name: String,
        waits: bool,
    },
    Start(StartReplication),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateSlot {
    pub name: String,
    pub plugin: String,
    pub temporary: bool,
    pub snapshot: SnapshotUse,
}

/// What becomes of the snapshot at which a new slot begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotUse {
    /// It gets a name for SET TRANSACTION SNAPSHOT.
    Export,
    /// The open transaction reads at it.
    Use,
    Nothing,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartReplication {
    pub slot: String,
    pub position: Lsn,
    /// For the output plugin.
    pub options: Vec<(String, Option<String>)>,
}

/// The first words of all commands, also of those that are refused.
const VERBS: [&str; 7] = [
    "identify_system",
    "create_replication_slot",
    "drop_replication_slot",
    "start_replication",
    "read_replication_slot",
    "timeline_history",
    "base_backup",
];

impl Command {
    /// Whether a text is a command, and not SQL.
    pub fn is_one(text: &str) -> bool {
        let first = text.trim_start().split(|c| !is_of_word(c)).next();
        first.is_some_and(|first| VERBS.iter().any(|verb| first.eq_ignore_ascii_case(verb)))
    }

    /// 42601 for a wrong one, 0A000 for those of physical replication.
    pub fn parse(text: &str) -> Result<Command> {
        let mut words = Words::of(text)?;
        let command = match words.name()?.as_str() {
            "identify_system" => Command::IdentifySystem,
            "create_replication_slot" => Command::CreateSlot(words.create_slot()?),
            "drop_replication_slot" => Command::DropSlot {
                name: words.name()?,
                waits: words.eat("wait"),
            },
            "start_replication" => Command::Start(words.start()?),
            other => return Err(Error::unsupported(other.to_ascii_uppercase())),
        };
        words.eat(";");
        words.end()?;
        Ok(command)
    }
}

/// Names with commas between, as in `publication_names`.
pub(crate) fn names(text: &str) -> Result<Vec<String>> {
    let invalid = || Error::new(SqlState::INVALID_NAME, "invalid publication_names syntax");
    let (mut names, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() {
        let name;
        (name, rest) = match rest.strip_prefix('"') {
            Some(inside) => quoted(inside, '"').map_err(|_| invalid())?,
            None => {
                let end = rest.find([',', ' ']).unwrap_or(rest.len());
                (rest[..end].to_ascii_lowercase(), &rest[end..])
            }
        };
        rest = match rest.trim_start() {
            "" => "",
            more => more.strip_prefix(',').ok_or_else(invalid)?.trim_start(),
        };
        names.push(name);
    }
    Ok(names)
}

#[derive(Debug, PartialEq)]
enum Word {
    /// In lower case; also a position, or one character of punctuation.
    Plain(String),
    Quoted(String),
    String(String),
}

struct Words(Peekable<std::vec::IntoIter<Word>>);

impl Words {
    fn of(text: &str) -> Result<Words> {
        let (mut words, mut rest) = (Vec::new(), text.trim_start());
        while let Some(first) = rest.chars().next() {
            let (word, behind) = match first {
                '"' => quoted(&rest[1..], first).map(|(it, rest)| (Word::Quoted(it), rest))?,
                '\'' => quoted(&rest[1..], first).map(|(it, rest)| (Word::String(it), rest))?,
                _ => {
                    let end = rest.find(|c| !is_of_word(c)).unwrap_or(rest.len());
                    let (word, behind) = rest.split_at(end.max(first.len_utf8()));
                    (Word::Plain(word.to_ascii_lowercase()), behind)
                }
            };
            words.push(word);
            rest = behind.trim_start();
        }
        Ok(Words(words.into_iter().peekable()))
    }

    fn create_slot(&mut self) -> Result<CreateSlot> {
        let name = self.name()?;
        let temporary = self.eat("temporary");
        self.logical()?;
        let plugin = self.name()?;
        let mut options = self.options()?;
        // As they were written before PostgreSQL 15.
        for _ in 0..2 {
            for (word, name, value) in [
                ("export_snapshot", "snapshot", "export"),
                ("noexport_snapshot", "snapshot", "nothing"),
                ("use_snapshot", "snapshot", "use"),
                ("two_phase", "two_phase", "on"),
            ] {
                if self.eat(word) {
                    options.push((name.into(), Some(value.into())));
                }
            }
        }
        Ok(CreateSlot {
            name,
            plugin,
            temporary,
            snapshot: snapshot_use(&options)?,
        })
    }

    fn start(&mut self) -> Result<StartReplication> {
        if !self.eat("slot") {
            return Err(physical());
        }
        let slot = self.name()?;
        if !self.eat("logical") {
            return Err(physical());
        }
        let position = match self.0.peek() {
            Some(Word::Plain(word)) => Lsn::read(word),
            _ => None,
        };
        let position = position.ok_or_else(|| self.unexpected())?;
        self.0.next();
        Ok(StartReplication {
            slot,
            position,
            options: self.options()?,
        })
    }

    fn logical(&mut self) -> Result<()> {
        match self.eat("physical") {
            true => Err(physical()),
            false => self.expect("logical"),
        }
    }

    /// `(name 'value', other)`, if it is there.
    fn options(&mut self) -> Result<Vec<(String, Option<String>)>> {
        let mut options = Vec::new();
        if !self.eat("(") {
            return Ok(options);
        }
        loop {
            let name = self.name()?;
            let value = self.0.next_if(|word| match word {
                Word::Plain(word) => word.starts_with(is_of_word),
                _ => true,
            });
            let value = value.map(|(Word::Plain(it) | Word::Quoted(it) | Word::String(it))| it);
            options.push((name, value));
            if !self.eat(",") {
                return self.expect(")").map(|()| options);
            }
        }
    }

    fn name(&mut self) -> Result<String> {
        let name = self.0.next_if(|word| match word {
            Word::Plain(word) => word.starts_with(is_of_word),
            Word::Quoted(_) => true,
            Word::String(_) => false,
        });
        match name {
            Some(Word::Plain(name) | Word::Quoted(name)) => Ok(name),
            _ => Err(self.unexpected()),
        }
    }

    fn eat(&mut self, wanted: &str) -> bool {
        let fits = |word: &Word| matches!(word, Word::Plain(word) if word == wanted);
        self.0.next_if(fits).is_some()
    }

    fn expect(&mut self, wanted: &str) -> Result<()> {
        match self.eat(wanted) {
            true => Ok(()),
            false => Err(self.unexpected()),
        }
    }

    fn end(&mut self) -> Result<()> {
        match self.0.peek() {
            None => Ok(()),
            Some(_) => Err(self.unexpected()),
        }
    }

    fn unexpected(&mut self) -> Error {
        Error::syntax(match self.0.peek() {
            Some(Word::Plain(word) | Word::Quoted(word) | Word::String(word)) => {
                format!("syntax error at or near \"{word}\"")
            }
            None => "syntax error at end of input".to_string(),
        })
    }
}

fn snapshot_use(options: &[(String, Option<String>)]) -> Result<SnapshotUse> {
    let mut chosen = None;
    for (name, value) in options {
        let said = match (name.as_str(), value.as_deref()) {
            ("snapshot", Some("export")) => SnapshotUse::Export,
            ("snapshot", Some("use")) => SnapshotUse::Use,
            ("snapshot", Some("nothing")) => SnapshotUse::Nothing,
            ("two_phase", _) if flag(name, value)? => return Err(two_phase()),
            ("two_phase", _) => continue,
            _ => {
                return Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("unrecognized CREATE_REPLICATION_SLOT option or value: \"{name}\""),
                ));
            }
        };
        if chosen.replace(said).is_some() {
            return Err(Error::syntax("conflicting or redundant options"));
        }
    }
    Ok(chosen.unwrap_or(SnapshotUse::Export))
}

fn is_of_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '$' | '/') || !c.is_ascii()
}

/// What stands before the closing quote, in which two quotes are one, and what is behind it.
fn quoted(mut rest: &str, quote: char) -> Result<(String, &str)> {
    let mut text = String::new();
    loop {
        let unterminated = || Error::syntax("unterminated quoted string");
        let (part, behind) = rest.split_once(quote).ok_or_else(unterminated)?;
        text.push_str(part);
        match behind.strip_prefix(quote) {
            Some(more) => rest = more,
            None => return Ok((text, behind)),
        }
        text.push(quote);
    }
}

fn physical() -> Error {
    Error::unsupported("physical replication").hint("Use a logical slot.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_made_in_the_old_and_the_new_way() {
        for (rest, snapshot) in [
            ("", SnapshotUse::Export),
            ("USE_SNAPSHOT", SnapshotUse::Use),
            ("NOEXPORT_SNAPSHOT;", SnapshotUse::Nothing),
            ("( SNAPSHOT 'nothing', TWO_PHASE off)", SnapshotUse::Nothing),
        ] {
            let text = format!("CREATE_REPLICATION_SLOT \"s\" TEMPORARY LOGICAL pgoutput {rest}");
            let slot = CreateSlot {
                name: "s".into(),
                plugin: "pgoutput".into(),
                temporary: true,
                snapshot,
            };
            assert_eq!(Command::parse(&text), Ok(Command::CreateSlot(slot)));
        }
    }

    #[test]
    fn a_start_has_a_position_and_options() {
        let text = r#"START_REPLICATION SLOT S LOGICAL 1A/0F ("a-b", names '"It''s", B')"#;
        let Ok(Command::Start(start)) = Command::parse(text) else {
            panic!("{text}");
        };
        assert_eq!((&*start.slot, start.position), ("s", Lsn(0x1a_0000_000f)));
        assert_eq!(start.options[0], ("a-b".into(), None));
        let listed = names(start.options[1].1.as_deref().unwrap());
        assert_eq!(listed, Ok(vec!["It's".into(), "b".into()]));
    }

    #[test]
    fn what_is_wrong_or_physical_is_refused() {
        assert!(Command::is_one(" identify_system;") && !Command::is_one("SHOW wal_level"));
        for (text, state) in [
            ("START_REPLICATION 0/0", "0A000"),
            ("START_REPLICATION SLOT s LOGICAL 0", "42601"),
            ("START_REPLICATION SLOT s LOGICAL 0/0 (a 'b", "42601"),
            ("CREATE_REPLICATION_SLOT s PHYSICAL", "0A000"),
            ("CREATE_REPLICATION_SLOT s LOGICAL p TWO_PHASE", "0A000"),
            ("BASE_BACKUP", "0A000"),
            ("IDENTIFY_SYSTEM é", "42601"),
        ] {
            assert_eq!(Command::parse(text).unwrap_err().state.as_str(), state);
        }
    }
}
