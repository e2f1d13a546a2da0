//! Positions in the stream of changes: commit timestamps, written as PostgreSQL's log sequence numbers.
//!
//! There is no one log whose bytes could be counted. A position is a timestamp with one more hexadecimal digit, which tells the
//! messages of one transaction apart:
//!
//! | last digit | message |
//! | --- | --- |
//! | 0 | Begin |
//! | 1 to D | its changes |
//! | E | the commit, as Begin and Commit name it |
//! | F | Commit: the end, from which a stream goes on with the next transaction |
//!
//! So a client that confirms the position of any message but Commit gets the whole transaction again. With `pgoutput`, 1 follows D:
//! Debezium takes a message at the position at which it stopped for one that it has seen. With the other plugins it stays D: Singer's
//! taps leave out what lies below the highest position that they have seen.

use types::Timestamp;
use types::packed::lsn::Lsn;

const DIGIT_BITS: u32 = 4;
const CHANGE_DIGITS: u64 = 13;
const COMMIT: u64 = 0xe;
const END: u64 = 0xf;

/// Behind all commits up to `at`.
pub fn after(at: Timestamp) -> Lsn {
    within(at, END)
}

/// The timestamp up to which all commits lie before a position.
pub fn passed(position: Lsn) -> Timestamp {
    Timestamp(position.0.saturating_sub(END) >> DIGIT_BITS)
}

/// The transaction id that is shown for the commits at a timestamp: the same whenever they are sent. Ids repeat after some hours.
pub fn transaction_id(at: Timestamp) -> u32 {
    /// Those below have meanings of their own.
    const FIRST_NORMAL: u32 = 3;
    (((at.millis() << 8) + u64::from(at.logic())) as u32).max(FIRST_NORMAL)
}

pub(crate) fn begin(at: Timestamp) -> Lsn {
    within(at, 0)
}

/// Of a transaction's change with this number, from 0 on.
pub(crate) fn change(at: Timestamp, number: u64, wraps: bool) -> Lsn {
    match wraps {
        true => within(at, 1 + number % CHANGE_DIGITS),
        false => within(at, (1 + number).min(CHANGE_DIGITS)),
    }
}

pub(crate) fn commit(at: Timestamp) -> Lsn {
    within(at, COMMIT)
}

fn within(at: Timestamp, digit: u64) -> Lsn {
    Lsn(at.0 << DIGIT_BITS | digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_a_transaction_passes_it() {
        let at = Timestamp::from_millis(1_800_000_000_000);
        assert_eq!(passed(after(at)), at);
        // pg-logical-replication 2.5.0 confirms one more (`findings/pg-logical-replication-skips-next-commit.sh`).
        assert_eq!(passed(Lsn(after(at).0 + 1)), at);
        let changes = (0..40).flat_map(|number| [true, false].map(|it| change(at, number, it)));
        for inside in changes.chain([begin(at), commit(at)]) {
            assert_eq!(passed(inside), at.prev());
            assert!(after(at.prev()) < inside && inside <= commit(at));
        }
        assert_eq!(passed(Lsn(0)), Timestamp::ZERO);
    }
}
