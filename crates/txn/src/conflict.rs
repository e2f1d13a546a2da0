//! The errors of transactions that cannot be put in order (40001): which row it is about, and what the other transaction did.
//!
//! A shard knows keys only; the gateway of the session that fails says what they stand for ([`crate::key_names`]).

use crate::key_names::shown;
use crate::kv::{Key, Span};
use types::{Error, SqlState, Timestamp};

/// Bytes of a key that name its table and index.
const INDEX_PREFIX_BYTES: usize = 6;

/// What the other transaction has done with the key.
#[derive(Clone, Copy, Debug)]
pub enum Other {
    /// It wrote what this one has read, so long after this one's snapshot if that is known.
    Committed { millis: Option<u64> },
    /// It is about to commit a write of what this one has read.
    Prepared,
    /// It is about to commit, and has read what this one writes.
    Read,
}

impl Other {
    pub fn committed(at: Timestamp, snapshot: Timestamp) -> Other {
        let millis = Some(at.millis().saturating_sub(snapshot.millis()));
        Other::Committed { millis }
    }

    pub(crate) fn describe(self, key: &[u8]) -> String {
        let key = shown(key);
        match self {
            Other::Committed { millis } => {
                let when = millis.map_or_else(String::new, |millis| format!("{millis} ms "));
                format!(
                    "A transaction that committed {when}after this one's snapshot has written {key}."
                )
            }
            Other::Prepared => {
                format!("A transaction that is committing writes {key}, which this one has read.")
            }
            Other::Read => {
                format!("A transaction that is committing has read {key}, which this one writes.")
            }
        }
    }

    /// The error of a SERIALIZABLE transaction that has met it.
    pub fn error(self, key: &[u8]) -> Error {
        not_serializable().detail(self.describe(key))
    }
}

pub fn not_serializable() -> Error {
    let message = "could not serialize access due to read/write dependencies among transactions";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
        .hint("The transaction might succeed if retried.")
}

/// What to name for a conflict somewhere in the span: its one key, or else its table and index.
pub fn somewhere_in(span: &Span) -> Key {
    match span.end.split_last() == Some((&0, &span.start[..])) {
        true => span.start.clone(),
        false => span.start.slice(..span.start.len().min(INDEX_PREFIX_BYTES)),
    }
}
