//! What definitions do with sagas and schedules: their end with a role or a database, and their new owners.

use super::DdlContext;
use crate::catalog::descriptor::ObjectId;
use crate::sagas::{self, Aftermath, Ledger};
use types::Result;

/// See [`Ledger::hand_over`].
pub(super) async fn hand_over(
    d: &mut DdlContext<'_>,
    database: ObjectId,
    fits: impl Fn(ObjectId) -> bool,
    heir: Option<ObjectId>,
) -> Result<()> {
    // Without a session there are no sagas.
    let Ok((instance, _)) = d.statement.effects.session() else {
        return Ok(());
    };
    // No alarm is set: a saga whose child is dropped goes on at its runner's next look.
    let mut aftermath = Aftermath::default();
    let mut ledger = Ledger {
        instance: &instance,
        txn: d.txn,
        database,
        policy: d.wait,
        aftermath: &mut aftermath,
        notifications: None,
    };
    Box::pin(ledger.hand_over(d.statement, fits, heir)).await?;
    aftermath.lower_floors(&instance, d.txn, true).await
}

/// Lines for the detail of DROP ROLE's refusal.
pub(super) async fn dependents(d: &mut DdlContext<'_>, role: ObjectId) -> Result<Vec<String>> {
    sagas::dependents(&d.newest_view().await?, role).await
}
