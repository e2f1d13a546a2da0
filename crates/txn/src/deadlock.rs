//! The error of a deadlock (40P01): who waits for what, and for whom.
//!
//! Whoever finds one knows keys only; what they stand for, the gateway of the session that fails does ([`crate::key_names`]).

use crate::kv::{LockMode, TxnId};
use types::{Error, SqlState};

/// One wait of a cycle.
pub(crate) struct Wait<'k> {
    pub(crate) waiting: TxnId,
    pub(crate) mode: LockMode,
    pub(crate) key: &'k [u8],
    pub(crate) blocking: TxnId,
}

pub(crate) fn error<'k>(cycle: impl Iterator<Item = Wait<'k>>) -> Error {
    let lines = cycle.map(|wait| {
        let key = crate::key_names::shown(wait.key);
        format!(
            "Transaction {} waits for {} lock on {key}; blocked by transaction {}.",
            wait.waiting.session(),
            wait.mode.name(),
            wait.blocking.session()
        )
    });
    let lines: Vec<String> = lines.collect();
    Error::new(SqlState::DEADLOCK_DETECTED, "deadlock detected").detail(lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_names::with_names;

    #[test]
    fn keys_are_named_where_they_are_known() {
        let wait = |waiting, key, blocking| Wait {
            waiting: TxnId(waiting),
            mode: LockMode::NoKeyUpdate,
            key,
            blocking: TxnId(blocking),
        };
        let error = error([wait(1, &b"\0a"[..], 2), wait(2, &b"b"[..], 1)].into_iter());
        let error = with_names(error, |key| (key == b"\0a").then(|| "row 7".to_owned()));
        assert_eq!(
            error.fields.detail.as_deref(),
            Some(
                "Transaction 0000000000000001 waits for NO KEY UPDATE lock on row 7; blocked by transaction 0000000000000002.\n\
                 Transaction 0000000000000002 waits for NO KEY UPDATE lock on key 0x62; blocked by transaction 0000000000000001."
            )
        );
    }
}
