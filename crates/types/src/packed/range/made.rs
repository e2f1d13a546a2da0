//! Range types that users made.
//!
//! Their values point to a kind like those of any packed type. So each definition is made into one once, which then stays for
//! the life of the process. A line of text says all of it, wherever a type or a value is written down.

use super::Range;
use crate::packed::Kind;
use crate::{Error, Result, SqlState, SqlType};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// What the text of a definition begins with.
pub const MARK: &str = "range ";
/// Definitions that a process takes from its sessions: a few hundred bytes each.
const MAX_MADE: usize = 100_000;

static KNOWN: Mutex<BTreeMap<&str, &Kind>> = Mutex::new(BTreeMap::new());

/// What such a kind has beside the others.
pub struct MadeRange {
    /// Built in.
    pub subtype: SqlType,
    /// [`MARK`], the object ids of the type, of its arrays and of its subtype, and its name.
    pub(crate) written: &'static str,
}

impl SqlType {
    /// A range type of a user; 54000 if this process has seen too many.
    pub fn made_range(oid: u32, array_oid: u32, name: &str, subtype: &SqlType) -> Result<SqlType> {
        if KNOWN.lock().unwrap_or_else(PoisonError::into_inner).len() >= MAX_MADE {
            let message = "too many range types were made since this node started";
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(read(&format!("{MARK}{oid} {array_oid} {} {name}", subtype.oid()))?.sql_type())
    }

    /// Its definition, if it is one of those.
    pub fn as_made_range(&self) -> Option<&'static MadeRange> {
        match self {
            SqlType::Packed(own) => own.kind().made,
            _ => None,
        }
    }
}

/// The kind whose definition has this text.
pub(crate) fn read(written: &str) -> Result<&'static Kind> {
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(found) = known.get(written) {
        return Ok(found);
    }
    let unreadable = || Error::corrupt(format!("the range type \"{written}\" cannot be read"));
    let mut words = written.splitn(5, ' ').skip(1);
    let mut number = || words.next()?.parse::<u32>().ok();
    let (Some(oid), Some(array_oid), Some(subtype), Some(name)) = (
        number(),
        number(),
        number().and_then(SqlType::from_oid),
        words.next(),
    ) else {
        return Err(unreadable());
    };
    let kept: &'static str = written.to_string().leak();
    let made: &'static Kind = Box::leak(Box::new(Kind {
        made: Some(Box::leak(Box::new(MadeRange {
            subtype,
            written: kept,
        }))),
        ..Kind::of::<Range>(&kept[kept.len() - name.len()..], oid, array_oid, 'R')
    }));
    known.insert(kept, made);
    Ok(made)
}
