//! Portals: bound statements by name.

use super::prepared::Prepared;
use super::traces::Origin;
use crate::response::{RowCursor, RowsTag};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState};

/// Named portals of one transaction; guards memory.
const MAX_PORTALS: usize = 10_000;

/// Format codes of result columns as Bind gave them: none, one for all, or one a column.
pub type Formats = SmallVec<[i16; 4]>;

/// A bound statement, or one that has sent some of its rows.
pub struct Portal {
    pub prepared: Arc<Prepared>,
    pub origin: Origin,
    pub params: Vec<Datum>,
    pub formats: Formats,
    pub state: PortalState,
    pub description: Description,
}

/// When the columns of a portal's rows are settled.
#[derive(Clone, Copy, PartialEq)]
pub enum Description {
    /// The client may know them from its statement.
    Statement,
    /// By Bind, unless the client's Describe is put off.
    Bind,
    /// By Execute, whose rows are then described.
    Execution,
}

pub enum PortalState {
    New,
    /// It runs, or has failed.
    Unusable,
    /// Some rows were sent; these are left.
    Suspended(RowCursor, RowsTag),
    Done(RowsTag),
}

/// The portals of a session. The unnamed one, which most statements use, has a place of its own.
#[derive(Default)]
pub struct Portals {
    unnamed: Option<Portal>,
    /// Each with the number of those that were made before it.
    named: BTreeMap<String, (u64, Portal)>,
    made: u64,
}

impl Portals {
    /// Whether one more with a name may be made.
    pub fn check_room(&self) -> Result<()> {
        if self.named.len() >= MAX_PORTALS {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("more than {MAX_PORTALS} portals in a transaction"),
            ));
        }
        Ok(())
    }

    pub fn insert(&mut self, name: &str, portal: Portal) {
        match name {
            "" => self.unnamed = Some(portal),
            name => {
                self.named.insert(name.to_string(), (self.made, portal));
                self.made += 1;
            }
        }
    }

    pub fn get(&self, name: &str) -> Option<&Portal> {
        match name {
            "" => self.unnamed.as_ref(),
            name => self.named.get(name).map(|(_, it)| it),
        }
    }

    pub fn get_mut(&mut self, name: &str) -> Option<&mut Portal> {
        match name {
            "" => self.unnamed.as_mut(),
            name => self.named.get_mut(name).map(|(_, it)| it),
        }
    }

    pub fn remove(&mut self, name: &str) {
        match name {
            "" => self.unnamed = None,
            name => {
                self.named.remove(name);
            }
        }
    }

    /// What ROLLBACK TO a savepoint set now returns to.
    pub fn mark(&self) -> u64 {
        self.made
    }

    /// Closes the named ones that were made since.
    pub fn undo_to(&mut self, mark: u64) {
        self.named.retain(|_, (number, _)| *number < mark);
    }

    pub fn clear(&mut self) {
        self.unnamed = None;
        self.named.clear();
    }
}

pub fn cannot_run(name: &str) -> Error {
    Error::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("portal \"{name}\" cannot be run"),
    )
}
