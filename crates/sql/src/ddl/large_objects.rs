//! What definitions do with large objects: their owners, and their end with a role or a database.

use super::DdlContext;
use crate::catalog::descriptor::ObjectId;
use crate::large_objects::{self, LargeObject, Writing};
use types::Result;

/// ALTER LARGE OBJECT … OWNER TO.
pub(super) async fn change_owner(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    owner: ObjectId,
) -> Result<()> {
    let object = LargeObject {
        database: d.database,
        oid,
    };
    let before = Writing::lock(d.txn, d.statement, object)
        .await?
        .header
        .owner;
    if before != owner {
        d.must_own(before, "large object", &oid.to_string())?;
        d.rights().must_become(owner)?;
    }
    Writing::lock(d.txn, d.statement, object).await?.give(owner)
}

/// Gives the objects of a database whose owners `fits` accepts to `heir`, or deletes them.
pub(super) async fn hand_over(
    d: &mut DdlContext<'_>,
    database: ObjectId,
    fits: impl Fn(ObjectId) -> bool,
    heir: Option<ObjectId>,
) -> Result<()> {
    let view = d.newest_view().await?;
    for object in large_objects::find(d.statement, &view, Some(database), &fits).await? {
        let writing = Writing::lock(d.txn, d.statement, object).await?;
        match heir {
            _ if !fits(writing.header.owner) => {}
            Some(heir) => writing.give(heir)?,
            None => writing.unlink().await?,
        }
    }
    Ok(())
}

/// Lines for the detail of DROP ROLE's refusal.
pub(super) async fn dependents(d: &mut DdlContext<'_>, role: ObjectId) -> Result<Vec<String>> {
    /// Objects that are named at most.
    const MAX_SHOWN: usize = 100;
    let view = d.newest_view().await?;
    let found = large_objects::find(d.statement, &view, None, |owner| owner == role).await?;
    let shown = found.iter().take(MAX_SHOWN);
    Ok(shown
        .map(|it| format!("owner of large object {}", it.oid))
        .collect())
}
