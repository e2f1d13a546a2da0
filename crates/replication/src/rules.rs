//! What is to become of writes that conflict.

use crate::version::ColumnId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::{Error, Result, SqlState};

/// Of a table's rows, or of one column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    #[default]
    LastWriterWins,
    /// Of each cluster's newest version, the earliest.
    FirstWriterWins,
    /// The later one is shown, and the conflict stays open. An update is shown rather than a deletion.
    KeepBoth,
    /// The earlier one is shown, and the conflict stays open with the later one.
    DeadLetter,
    /// A user's function decides; where it fails, the last writer wins.
    Function,
    /// Of a number: all changes are added (a PN-counter).
    Delta,
    /// Of an array: elements come and go one by one, and adding wins (an observed-remove set).
    Set,
}

/// As users write them; the first name of a rule is the one that is shown.
const NAMES: [(&str, Rule); 8] = [
    ("last writer wins", Rule::LastWriterWins),
    ("first writer wins", Rule::FirstWriterWins),
    ("keep both", Rule::KeepBoth),
    ("dead letter", Rule::DeadLetter),
    ("function", Rule::Function),
    ("delta", Rule::Delta),
    ("counter", Rule::Delta),
    ("set", Rule::Set),
];

/// Of one table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rules {
    /// For deletions, and together for all columns without a rule of their own.
    pub row: Rule,
    pub columns: BTreeMap<ColumnId, Rule>,
}

impl Rule {
    /// 22023 for an unknown name.
    pub fn named(name: &str) -> Result<Rule> {
        let plain = name.to_lowercase().replace('_', " ");
        let found = NAMES.iter().find(|(own, _)| *own == plain);
        found.map(|(_, rule)| *rule).ok_or_else(|| {
            let message = format!("there is no conflict rule \"{name}\"");
            let names = NAMES.map(|(name, _)| name).join(", ");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .hint(format!("The rules are: {names}."))
        })
    }

    pub fn name(self) -> &'static str {
        let found = NAMES.iter().find(|(_, rule)| *rule == self);
        found.expect("every rule has a name").0
    }

    /// Whether it makes one value of all, and so is for columns only.
    pub fn merges(self) -> bool {
        matches!(self, Rule::Delta | Rule::Set)
    }

    /// Whether the earliest write is the one that is shown.
    pub fn prefers_first(self) -> bool {
        matches!(self, Rule::FirstWriterWins | Rule::DeadLetter)
    }

    /// Whether its conflicts wait for a person.
    pub fn stays_open(self) -> bool {
        matches!(self, Rule::KeepBoth | Rule::DeadLetter)
    }

    /// The one that is shown of some, which ascend in time.
    pub(crate) fn choose<T>(self, mut ascending: impl DoubleEndedIterator<Item = T>) -> Option<T> {
        match self.prefers_first() {
            true => ascending.next(),
            false => ascending.next_back(),
        }
    }
}

impl Rules {
    /// Whether an update outlives every deletion that has not seen it, so that no increment and no element is lost.
    pub fn keeps_updates(&self) -> bool {
        self.row == Rule::KeepBoth || self.columns.values().any(|rule| rule.merges())
    }
}
