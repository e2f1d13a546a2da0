//! What the definition of a foreign key with PERIOD must meet.

use super::is_unique;
use crate::catalog::descriptor::{ReferentialAction, Table};
use types::{Error, Result, SqlState};

/// 42830 unless both sides have a period, or none. `names_period`: whether the list behind REFERENCES says so, if there is one.
pub(super) fn check_sides(
    referenced: &Table,
    columns: &[usize],
    has_period: bool,
    names_period: Option<bool>,
) -> Result<()> {
    let is_temporal = referenced.temporal_key(columns).is_some();
    let message = match (
        has_period,
        names_period.unwrap_or(referenced.primary_key.is_none()),
    ) {
        (true, false) => {
            "foreign key uses PERIOD on the referencing table but not the referenced table"
        }
        (false, true) => {
            "foreign key uses PERIOD on the referenced table but not the referencing table"
        }
        (false, false) if is_temporal && !is_unique(referenced, columns, false) => {
            "foreign key must use PERIOD when referencing a primary key using WITHOUT OVERLAPS"
        }
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::INVALID_FOREIGN_KEY, message))
}

/// 0A000 for all but NO ACTION, as in PostgreSQL.
pub(super) fn refuse_actions(
    on_delete: ReferentialAction,
    on_update: ReferentialAction,
) -> Result<()> {
    for (event, action) in [("UPDATE", on_update), ("DELETE", on_delete)] {
        if action != ReferentialAction::NoAction {
            let message =
                format!("unsupported ON {event} action for foreign key constraint using PERIOD");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(())
}
