//! Statements within statements: those of functions and triggers.

use super::{KnownRows, Slot, State, Transaction};
use crate::Overlay;
use crate::kv::{Isolation, Span};
use crate::savepoint::WriteBuffer;
use std::sync::Arc;
use types::Timestamp;

/// What a statement needs to go on after others have run within it.
pub struct Suspended {
    snapshot: Option<Timestamp>,
    scoped: bool,
    #[cfg(debug_assertions)]
    scope: Vec<Span>,
    slot: Option<Slot>,
    known: KnownRows,
    statements: u32,
}

impl Transaction {
    /// Takes the transaction's place while it is elsewhere. It counts as ended, and holds nothing.
    pub fn stand_in(&self) -> Transaction {
        let mut other = Transaction::new(
            Arc::clone(&self.shared),
            self.id,
            self.isolation,
            self.was_begun_read_only(),
        );
        other.state = State::Ended;
        other
    }

    /// Of a view: whether the transaction behind it is read-only.
    pub fn was_begun_read_only(&self) -> bool {
        !self.may_write()
            && self.state
                != State::View {
                    of_read_only: false,
                }
    }

    /// See [`Transaction::view`].
    pub fn is_view(&self) -> bool {
        matches!(self.state, State::View { .. })
    }

    pub fn has_ended(&self) -> bool {
        self.state == State::Ended
    }

    /// A read-only transaction all of whose statements see these writes on top of this snapshot, which the caller holds.
    /// `notes_reads`: for [`Transaction::take_reads`].
    pub fn view(&self, at: Timestamp, writes: Option<Overlay>, notes_reads: bool) -> Transaction {
        let isolation = if notes_reads {
            Isolation::Serializable
        } else {
            Isolation::RepeatableRead
        };
        let mut view = Transaction::new(Arc::clone(&self.shared), self.id, isolation, true);
        (view.state, view.snapshot, view.statements) = (
            State::View {
                of_read_only: self.was_begun_read_only(),
            },
            Some(at),
            1,
        );
        if let Some(writes) = writes {
            view.buffer = WriteBuffer::of(writes);
        }
        view
    }

    /// What was read through a view.
    pub fn take_reads(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.reads).into_spans()
    }

    /// Lets other statements run before the present one has ended. Its snapshot stays held.
    pub fn suspend_statement(&mut self) -> Suspended {
        Suspended {
            snapshot: self.snapshot,
            scoped: self.scoped,
            #[cfg(debug_assertions)]
            scope: self.scope.clone(),
            slot: self
                .slot
                .take_if(|_| self.isolation == Isolation::ReadCommitted),
            known: std::mem::take(&mut self.known),
            statements: self.statements,
        }
    }

    /// The statement has its snapshot again. It cannot give back locks that the others may rely on.
    pub fn resume_statement(&mut self, suspended: Suspended) {
        if let Some(slot) = suspended.slot {
            self.leave_snapshot();
            self.slot = Some(slot);
        }
        (self.snapshot, self.scoped, self.known) =
            (suspended.snapshot, suspended.scoped, suspended.known);
        #[cfg(debug_assertions)]
        {
            self.scope = suspended.scope;
        }
        if self.statements != suspended.statements {
            self.keep_locks();
        }
    }

    /// How many statements have begun, those within others included.
    pub fn statements(&self) -> u32 {
        self.statements
    }
}
