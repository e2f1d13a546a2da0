//! A stream does not know the order of a transaction's statements, and sends all its rows by the publications that it leaves. So an
//! ALTER PUBLICATION that would take back rows which its transaction has written is refused, where a slot could miss them.

use crate::catalog::Catalog;
use crate::catalog::descriptor::Table;
use crate::catalog::publications::{Publication, RowFilter};
use crate::catalog::store::span_of;
use crate::ddl::DdlContext;
use crate::streams::slots;
use std::sync::Arc;
use types::{Error, Result, key};

/// Which changes of a table's rows a publication sends.
struct Sent<'p> {
    /// Insertions, updates and deletions.
    actions: [bool; 3],
    filter: Option<&'p RowFilter>,
}

/// 0A000 if `after` may leave out written rows that were to be sent.
pub(super) async fn refuse_after_writes(
    d: &mut DdlContext<'_>,
    before: &Publication,
    after: &Publication,
) -> Result<()> {
    let (Some(written), Ok((instance, _))) = (d.txn.overlay(), d.statement.effects.session())
    else {
        return Ok(());
    };
    let (catalog, committed) = (Arc::clone(d.catalog), instance.catalog.current());
    // A filter is also changed by DROP TABLE and ADD TABLE.
    let first = (committed.publications(d.database).iter()).find(|it| it.oid == after.oid);
    let loses = |leaf: &&Arc<Table>| {
        let sent = |publication| Sent::of(&catalog, publication, leaf);
        let both = sent(before).or_else(|| sent(first?)).zip(sent(after));
        both.is_some_and(|(old, new)| !new.has_all_of(&old))
            && written.touches(&span_of(&key::table_prefix(leaf.data_id)))
    };
    let Some(table) = catalog.logged_leaves(d.database).find(loses) else {
        return Ok(());
    };
    let slots = slots::all(instance.coordinator.shards()).await?;
    if !(slots.iter()).any(|it| it.database == d.database && it.plugin == "pgoutput") {
        return Ok(());
    }
    let what = format!(
        "narrowing publication \"{}\" in a transaction that has written table \"{}\"",
        after.name, table.name
    );
    Err(Error::unsupported(what)
        .detail("Change streams would leave out rows that were written before.")
        .hint("Commit those rows first."))
}

impl<'p> Sent<'p> {
    /// `None`: the table is not published.
    fn of(catalog: &Catalog, publication: &'p Publication, leaf: &Arc<Table>) -> Option<Sent<'p>> {
        let part = publication.part_of(publication.shown_as(catalog, leaf)?);
        let actions = publication.actions;
        Some(Sent {
            actions: [actions.insert, actions.update, actions.delete],
            filter: part.and_then(|it| it.filter.as_ref()),
        })
    }

    fn has_all_of(&self, other: &Sent<'_>) -> bool {
        let mut actions = self.actions.iter().zip(other.actions);
        actions.all(|(own, other)| *own || !other)
            && (self.filter.is_none() || self.filter == other.filter)
    }
}
