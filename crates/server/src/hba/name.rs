//! The names of databases and roles in a rule.

use super::Attempt;
use super::lines::Word;
use regex::{Regex, RegexBuilder};

pub struct Name {
    pub word: Word,
    /// Of a word that begins with a slash, in quotes or not.
    pub pattern: Option<Regex>,
}

impl Name {
    pub fn parse(word: &Word) -> Result<Name, String> {
        let pattern = word.text.strip_prefix('/').map(|pattern| {
            let built = RegexBuilder::new(pattern)
                .dot_matches_new_line(true)
                .build();
            built.map_err(|_| format!("invalid regular expression \"{pattern}\""))
        });
        Ok(Name {
            word: word.clone(),
            pattern: pattern.transpose()?,
        })
    }

    pub fn is_database_of(&self, attempt: &Attempt<'_>) -> bool {
        let database = attempt.database();
        match self.word.unquoted() {
            Some("all") => true,
            Some("sameuser") => database == attempt.user,
            Some("samerole" | "samegroup") => (attempt.is_member_of)(database),
            // That is physical replication. Logical replication names its database.
            Some("replication") => false,
            _ => self.fits(database),
        }
    }

    pub fn is_role_of(&self, attempt: &Attempt<'_>) -> bool {
        match self.group() {
            Some(group) => (attempt.is_member_of)(group),
            None => self.word.unquoted() == Some("all") || self.fits(attempt.user),
        }
    }

    /// The role of `+role`.
    pub fn group(&self) -> Option<&str> {
        self.word.unquoted()?.strip_prefix('+')
    }

    pub fn fits(&self, name: &str) -> bool {
        match &self.pattern {
            Some(pattern) => pattern.is_match(name),
            None => self.word.text == name,
        }
    }
}
