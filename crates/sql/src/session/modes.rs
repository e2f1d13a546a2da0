//! What a transaction is by itself: its isolation level, whether it may write, whether it is deferrable.
//!
//! They look like settings, and are none: they begin as what the session's defaults say and end with the transaction.
//! BEGIN, SET TRANSACTION and `SET transaction_…` change them ([`Session::apply_modes`]); SHOW, `current_setting` and
//! `pg_settings` tell them ([`ShownModes`]).

use super::Session;
use super::settings::{isolation, isolation_name};
use super::shared::SessionShared;
use std::sync::atomic::{AtomicU8, Ordering};
use syntax::{Isolation, TransactionModes};
use types::{Error, Result, SqlState};

const LEVELS: [Isolation; 4] = [
    Isolation::ReadCommitted,
    Isolation::ReadUncommitted,
    Isolation::RepeatableRead,
    Isolation::Serializable,
];
/// Two bits for the level, one for each of the others.
const LEVEL: u8 = 3;
const READ_ONLY: u8 = 4;
const DEFERRABLE: u8 = 8;

/// As functions see them, from whatever thread.
#[derive(Default)]
pub(super) struct ShownModes(AtomicU8);

impl ShownModes {
    fn note(&self, isolation: Isolation, read_only: bool, deferrable: bool) {
        let level = LEVELS.iter().position(|level| *level == isolation);
        let flags = u8::from(read_only) * READ_ONLY + u8::from(deferrable) * DEFERRABLE;
        self.0
            .store(level.unwrap_or(0) as u8 | flags, Ordering::Relaxed);
    }

    /// `None`: the name is that of a setting, or of nothing.
    pub fn shown(&self, name: &str) -> Option<&'static str> {
        let modes = self.0.load(Ordering::Relaxed);
        let flag = |flag: u8| if modes & flag != 0 { "on" } else { "off" };
        match name {
            "transaction_isolation" => {
                let level = LEVELS.get(usize::from(modes & LEVEL));
                Some(isolation_name(level.copied().unwrap_or_default()))
            }
            "transaction_read_only" => Some(flag(READ_ONLY)),
            "transaction_deferrable" => Some(flag(DEFERRABLE)),
            _ => None,
        }
    }

    /// `set_config` comes when the transaction has a snapshot, so only what is there already can be set.
    pub fn refuse_function(&self, name: &str, value: Option<&str>) -> Result<()> {
        let name = name.to_ascii_lowercase();
        match self.shown(&name) {
            Some(now) if value.is_none_or(|it| !now.eq_ignore_ascii_case(it.trim())) => {
                Err(Error::unsupported(format!("setting {name} by a function"))
                    .hint("Use SET TRANSACTION."))
            }
            _ => Ok(()),
        }
    }
}

/// The level at which a transaction runs that says this one.
pub(super) fn level(said: Isolation) -> txn::kv::Isolation {
    match said {
        Isolation::ReadUncommitted | Isolation::ReadCommitted => txn::kv::Isolation::ReadCommitted,
        Isolation::RepeatableRead => txn::kv::Isolation::RepeatableRead,
        Isolation::Serializable => txn::kv::Isolation::Serializable,
    }
}

/// What `SET name = value` says of the transaction: nothing, if the name is that of a setting or the value is none.
pub(super) fn set_by_name(name: &str, value: &str) -> TransactionModes {
    let value = value.trim().to_ascii_lowercase();
    let flag = match value.as_str() {
        "on" | "true" | "yes" | "1" | "t" | "y" => Some(true),
        "off" | "false" | "no" | "0" | "f" | "n" => Some(false),
        _ => None,
    };
    TransactionModes {
        isolation: isolation(&value).filter(|_| name == "transaction_isolation"),
        read_only: flag.filter(|_| name == "transaction_read_only"),
        deferrable: flag.filter(|_| name == "transaction_deferrable"),
    }
}

impl SessionShared {
    pub(super) fn only_reads(&self) -> bool {
        self.only_reads.load(Ordering::Relaxed)
    }

    /// For what a read-only transaction may do, and a session that only reads may not.
    pub(crate) fn refuse_if_only_reading(&self, what: &str) -> Result<()> {
        match self.only_reads() {
            true => Err(Error::new(
                SqlState::READ_ONLY_SQL_TRANSACTION,
                format!("cannot {what} in a read-only session"),
            )),
            false => Ok(()),
        }
    }
}

impl Session {
    /// All transactions that begin from now on are read-only, whatever statements and settings say. Nor does the session
    /// signal others, change replication slots or write files. There is no way back.
    pub fn forbid_writes(&mut self) {
        self.shared.only_reads.store(true, Ordering::Relaxed);
    }

    /// Changes what the open transaction is, as far as that is possible still.
    pub(super) fn apply_modes(&mut self, modes: TransactionModes) -> Result<()> {
        if modes.read_only == Some(false) {
            self.shared
                .refuse_if_only_reading("set transaction read-write mode")?;
        }
        let active = self.active_mut()?;
        let has_begun = active.txn.has_begun();
        let inside = active.has_savepoints();
        if let Some(isolation) = modes.isolation {
            if inside && isolation != active.isolation {
                return Err(too_late(
                    "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction",
                ));
            }
            active.txn.set_isolation(level(isolation))?;
            active.isolation = isolation;
        }
        if let Some(read_only) = modes.read_only {
            let gives_back = active.txn.is_read_only() && !read_only;
            if gives_back && inside {
                return Err(too_late(
                    "cannot set transaction read-write mode inside a read-only transaction",
                ));
            }
            if gives_back && has_begun {
                return Err(too_late(
                    "transaction read-write mode must be set before any query",
                ));
            }
            active.txn.set_read_only(read_only);
        }
        if let Some(deferrable) = modes.deferrable {
            if inside || has_begun {
                return Err(too_late(
                    "SET TRANSACTION [NOT] DEFERRABLE must be called before any query",
                ));
            }
            active.deferrable = deferrable;
        }
        Ok(())
    }

    /// Tells functions what the transaction is, or what the next one would be.
    pub(super) fn note_modes(&self) {
        let (isolation, read_only, deferrable) = match &self.active {
            Some(active) => {
                let txn = &active.txn;
                (active.isolation, txn.is_read_only(), active.deferrable)
            }
            None => (
                self.kept.default_isolation,
                self.kept.default_read_only,
                false,
            ),
        };
        self.shared.modes.note(isolation, read_only, deferrable);
    }
}

fn too_late(message: &str) -> Error {
    Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message)
}
