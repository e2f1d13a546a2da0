//! Kinds of objects that do not exist here.

use super::*;

/// Functions about kinds of objects that do not exist here: their answer is NULL.
pub(super) fn absent(to: &mut Register<'_>) {
    let null: Evaluate = |_, _| Ok(Datum::Null);
    to.add("pg_tablespace_location", &[Oid], Text, null);
    to.add("pg_relation_filepath", &[Regclass], Text, null);

    to.add(
        "pg_last_xact_replay_timestamp",
        &[],
        types::SqlType::TimestampTz(None),
        null,
    );
}
