//! BACKUP, RESTORE and their kin, which PostgreSQL does not have (`docs/backup.md`). None of their words is a keyword.

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::names::folded;
use crate::parser::Parser;
use types::Result;

/// The words that such statements begin with.
pub(crate) const BEGINNINGS: [&[&str]; 8] = [
    &["backup"],
    &["restore"],
    &["show", "backups", "in"],
    &["cancel", "backup"],
    &["cancel", "restore"],
    &["create", "backup", "schedule"],
    &["drop", "backup", "schedule"],
    &["drop", "backup"],
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupStatement {
    Backup {
        /// CREATE BACKUP SCHEDULE, with its name.
        schedule: Option<String>,
        /// `None`: the cluster.
        database: Option<String>,
        place: Place,
    },
    Restore {
        object: Restored,
        new_name: Option<String>,
        as_of: Option<String>,
        place: Place,
    },
    /// SHOW BACKUPS IN.
    Show(String),
    Cancel(u32),
    Drop {
        name: String,
        url: String,
        cascade: bool,
    },
    DropSchedule {
        name: String,
        if_exists: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restored {
    All,
    Database(String),
    /// The parts of its name.
    Table(Vec<String>),
}

/// A location, and what `WITH (…)` says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub url: String,
    pub options: Vec<(String, Option<String>)>,
}

impl BackupStatement {
    /// Its command tag.
    pub fn command(&self) -> &'static str {
        match self {
            BackupStatement::Backup { schedule: None, .. } => "BACKUP",
            BackupStatement::Backup { .. } => "CREATE BACKUP SCHEDULE",
            BackupStatement::Restore { .. } => "RESTORE",
            BackupStatement::Show(_) => "SHOW",
            BackupStatement::Cancel(_) => "CANCEL",
            BackupStatement::Drop { .. } => "DROP BACKUP",
            BackupStatement::DropSchedule { .. } => "DROP BACKUP SCHEDULE",
        }
    }
}

impl Parser<'_> {
    pub(crate) fn backup_statement(&mut self) -> Result<Option<BackupStatement>> {
        let is_here = |words: &&[&str]| (0..words.len()).all(|at| self.is_word(at, words[at]));
        let Some(words) = BEGINNINGS.into_iter().find(is_here) else {
            return Ok(None);
        };
        for _ in words {
            self.next();
        }
        Ok(Some(match words[0] {
            "backup" => self.backup(None)?,
            "restore" => self.restore()?,
            "show" => BackupStatement::Show(self.string()?),
            "cancel" => {
                let id = self.token_text(self.peek()).parse();
                let id = id.map_err(|_| self.unexpected())?;
                self.next();
                BackupStatement::Cancel(id)
            }
            "create" => {
                let name = folded(&self.column_id()?);
                self.backup(Some(name))?
            }
            _ if words.len() == 2 => {
                let name = self.string()?;
                self.expect(K::In)?;
                let url = self.string()?;
                let cascade = !self.eat(K::Restrict) && self.eat(K::Cascade);
                BackupStatement::Drop { name, url, cascade }
            }
            _ => BackupStatement::DropSchedule {
                if_exists: self.eat_all(&[K::If, K::Exists]),
                name: folded(&self.column_id()?),
            },
        }))
    }

    fn backup(&mut self, schedule: Option<String>) -> Result<BackupStatement> {
        let database = self.name_after(K::Database)?;
        self.expect(K::To)?;
        let (url, options) = (self.string()?, self.backup_options()?);
        Ok(BackupStatement::Backup {
            schedule,
            database,
            place: Place { url, options },
        })
    }

    fn restore(&mut self) -> Result<BackupStatement> {
        let mut object = self
            .name_after(K::Database)?
            .map_or(Restored::All, Restored::Database);
        if object == Restored::All && self.eat(K::Table) {
            let name = self.qualified_name()?.0;
            let parts = name.iter().filter_map(|part| part.as_ident());
            object = Restored::Table(parts.map(folded).collect());
        }
        let new_name = match object {
            Restored::All => None,
            _ => self.name_after(K::As)?,
        };
        self.expect(K::From)?;
        let url = self.string()?;
        let as_of = self.eat_all(&[K::As, K::Of]).then(|| self.string());
        Ok(BackupStatement::Restore {
            object,
            new_name,
            as_of: as_of.transpose()?,
            place: Place {
                url,
                options: self.backup_options()?,
            },
        })
    }

    fn name_after(&mut self, keyword: K) -> Result<Option<String>> {
        let name = self.eat(keyword).then(|| self.column_id()).transpose()?;
        Ok(name.as_ref().map(folded))
    }

    fn backup_options(&mut self) -> Result<Vec<(String, Option<String>)>> {
        match self.eat(K::With) {
            true => self.plain_options(),
            false => Ok(Vec::new()),
        }
    }

    /// `(name [[=] value], …)`, where a value is a word, a number or a string.
    pub(crate) fn plain_options(&mut self) -> Result<Vec<(String, Option<String>)>> {
        self.in_parens(|parser| {
            let name = folded(&parser.label()?);
            if parser.at(Symbol::Comma) || parser.at(Symbol::RightParen) {
                return Ok((name, None));
            }
            parser.eat(Symbol::Equal);
            let value = match parser.peek().kind {
                TokenKind::Integer | TokenKind::Name | TokenKind::Keyword(_) => {
                    let token = parser.next();
                    parser.token_text(token).to_owned()
                }
                TokenKind::QuotedName => folded(&parser.label()?),
                _ => parser.string()?,
            };
            Ok((name, Some(value)))
        })
    }
}

/// A location without the credentials that may follow its path.
pub fn shown_location(url: &str) -> &str {
    let plain = url.split(['?', '#']).next().unwrap_or(url);
    // A password in the place of a user's may hold a slash, so nothing tells where it ends. Settings may lack their `?`.
    let has_settings = plain.split_once('&').is_some_and(|it| it.1.contains('='));
    match plain.starts_with("file:///") || !(plain.contains('@') || has_settings) {
        true => plain.trim_end_matches('/'),
        false => "***",
    }
}
