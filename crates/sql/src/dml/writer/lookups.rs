//! The searches of the next checks of foreign keys, run side by side where other nodes have the rows.
//!
//! That only spares exchanges. Children are searched again in their turn, among [`Remembered`] answers and the writes of the actions
//! before. A parent counts once it is locked and still has its key. What was found ahead tells which rows to lock together.

use super::{Pending, Writer, values_at};
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::store::span_of;
use crate::context::{ReadView, StatementContext};
use crate::direct::AccessPath;
use crate::direct::cursor::{Cursor, Reader};
use crate::direct::query::matches;
use crate::dml::prepared::Outgoing;
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use txn::Remembered;
use txn::kv::{Isolation, Key, LockMode};
use types::key::table_prefix;
use types::{Datum, Result, Row, Timestamp};

/// Checks that are looked at together. Each may have a page under way.
const CHECKS_AHEAD: usize = 128;
/// A search that finds more rows fills its exchanges by itself.
const ROWS_OF_A_SEARCH: usize = 256;

/// See the module.
pub(super) struct Lookups {
    shards: Arc<Remembered>,
    /// As of when children are searched, if the transaction's snapshot is too old for that.
    newest: Option<Timestamp>,
    /// By the number of checks that are in turn behind theirs.
    found: BTreeMap<usize, (Purpose, Vec<Key>)>,
}

/// Rows that are searched for the same one are locked alike. Each has a table, and the number of its foreign key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Parent(ObjectId, usize),
    ChildrenOfDeleted(ObjectId, usize),
    ChildrenOfUpdated(ObjectId, usize),
}

impl<'a> Writer<'a> {
    /// For the check at hand and some in turn behind it. Returns how many of those are left for the next time.
    pub(super) async fn look_up_ahead(&mut self, first: &Pending) -> Result<usize> {
        self.lookups = None;
        if self.set.has_regions || !self.ctx.view.shards.is_any_elsewhere(&span_of(&[])) {
            return Ok(0);
        }
        let (mut searches, mut tables) = (Vec::new(), BTreeSet::new());
        let checks = std::iter::once(first).chain(&self.in_turn);
        for (number, check) in checks.take(CHECKS_AHEAD).enumerate() {
            if let Some((purpose, path, values)) = self.search_of(check)? {
                let rival = path.exact_rival(&values, self.ctx);
                let path = rival.as_ref().unwrap_or(path);
                tables.insert(path.codec.table().data_id);
                // Without an index all searches read the same pages: the first brings them in its turn.
                let cursor = (path.residual.is_none()).then(|| path.open(&values, self.ctx, None));
                searches.push((
                    self.in_turn.len() - number,
                    purpose,
                    cursor.and_then(Result::ok),
                ));
            }
        }
        let mut newest = None;
        if self.txn.isolation() != Isolation::ReadCommitted && !tables.is_empty() {
            let spans = Vec::from_iter(tables.iter().map(|it| span_of(&table_prefix(*it))));
            newest = Some(self.newest_view_of(&spans).await?.at);
        }
        let shards = Arc::new(Remembered::new(Arc::clone(&self.ctx.view.shards)));
        let mut running = Vec::with_capacity(searches.len());
        for (behind, purpose, cursor) in searches {
            let at = newest.filter(|_| !matches!(purpose, Purpose::Parent(..)));
            let keys = first_keys(cursor, self.view_of(&shards, at)?, &shards, self.ctx);
            running.push(async move { keys.await.map(|keys| (behind, (purpose, keys))) });
        }
        let found = BTreeMap::from_iter(try_join_all(running).await?);
        self.lookups = Some(Lookups {
            shards,
            newest,
            found,
        });
        Ok((self.in_turn.len() + 1).saturating_sub(CHECKS_AHEAD))
    }

    /// Where the check at hand finds children, if they were looked up.
    pub(super) fn view_of_lookups(&self) -> Result<Option<ReadView>> {
        let lookups = self.lookups.as_ref().filter(|_| self.looked_up().is_some());
        lookups
            .map(|it| self.view_of(&it.shards, it.newest))
            .transpose()
    }

    /// These rows of the check at hand, and then those that later checks of its kind are likely to lock.
    pub(super) fn with_later_rows(&self, own: &[Key]) -> impl Iterator<Item = Key> {
        let (purpose, behind) = (self.looked_up().map(|it| it.0), self.in_turn.len());
        let later = self
            .lookups
            .iter()
            .flat_map(move |it| it.found.range(..behind).rev());
        // Children are locked parent by parent, as in PostgreSQL: none ahead of other rows that were found, or of a trigger.
        let is_of_parents = matches!(purpose, Some(Purpose::Parent(..)));
        let later = (later.zip((0..behind).rev())).map_while(move |((number, found), next)| {
            let follows = *number == next && (Some(found.0) == purpose || found.1.is_empty());
            (is_of_parents || follows).then_some((number, found))
        });
        let alike = later.filter(move |(_, found)| Some(found.0) == purpose);
        own.iter()
            .cloned()
            .chain(alike.flat_map(|(_, found)| found.1.iter().cloned()))
    }

    /// The row that the check at hand wants, if it was looked up, could be locked at once and has these values.
    pub(super) async fn parent_looked_up(
        &mut self,
        outgoing: &Outgoing,
        values: &[Datum],
    ) -> Result<Option<Key>> {
        let Some(key) = self.looked_up().and_then(|it| it.1.first().cloned()) else {
            return Ok(None);
        };
        let mode = LockMode::KeyShare;
        if self.txn.found_ahead(&key, mode).is_none() {
            let next = Vec::from_iter(self.with_later_rows(std::slice::from_ref(&key)));
            self.txn.lock_ahead(next, mode).await?;
        }
        let row = self.txn.found_ahead(&key, mode).flatten();
        let is_in = |path: &AccessPath| key.starts_with(&table_prefix(path.codec.table().data_id));
        Ok(match row.zip(self.path_to_parent(outgoing, values)?) {
            Some((row, path)) if is_in(path) && matches(path, &row, values, self.ctx)? => Some(key),
            _ => None,
        })
    }

    fn looked_up(&self) -> Option<&(Purpose, Vec<Key>)> {
        self.lookups.as_ref()?.found.get(&self.in_turn.len())
    }

    /// `at`: in place of the transaction's snapshot.
    fn view_of(&self, shards: &Arc<Remembered>, at: Option<Timestamp>) -> Result<ReadView> {
        let at = at.map_or_else(|| self.txn.read_timestamp(), Ok)?;
        Ok(ReadView {
            overlay: self.txn.overlay(),
            ..ReadView::committed(shards.clone(), at)
        })
    }

    /// With the parameters of its path. `None`: the check asks no other node for a search.
    fn search_of(&self, check: &Pending) -> Result<Option<(Purpose, &'a AccessPath, Row)>> {
        if !self.searches(check) || self.is_deferred(check)? {
            return Ok(None);
        }
        let asks =
            |table: &Table, values: &Row| !values.iter().any(Datum::is_null) && self.is_far(table);
        match check {
            Pending::Parent {
                table,
                key,
                old,
                new,
            } => {
                let incoming = &self.set.get(*table)?.incoming[*key];
                let values = values_at(old, &incoming.key.referenced_columns);
                if incoming.key.has_period || !asks(&incoming.child, &values) {
                    return Ok(None);
                }
                let purpose = match new {
                    Some(_) => Purpose::ChildrenOfUpdated(*table, *key),
                    None => Purpose::ChildrenOfDeleted(*table, *key),
                };
                let values = incoming.link().in_child(&values);
                Ok(values.map(|it| (purpose, &incoming.path, it.to_vec())))
            }
            Pending::Child { table, key, at } => {
                let child = self.set.get(*table)?;
                let outgoing = &child.outgoing[*key];
                let Some(row) = self.txn.written(at)?.filter(|_| !outgoing.is_indirect) else {
                    return Ok(None);
                };
                let values = child.codec.decode_row(&row, &outgoing.key.columns)?;
                if !asks(&outgoing.parent, &values) {
                    return Ok(None);
                }
                // What is wrong with a value is said when its turn comes.
                let path = self.path_to_parent(outgoing, &values).ok().flatten();
                Ok(path.map(|path| (Purpose::Parent(*table, *key), path, values)))
            }
            Pending::Trigger { .. } | Pending::Unique { .. } => Ok(None),
        }
    }
}

async fn first_keys(
    mut cursor: Option<Cursor>,
    view: ReadView,
    shards: &Remembered,
    ctx: &StatementContext,
) -> Result<Vec<Key>> {
    let mut keys = Vec::new();
    while keys.len() < ROWS_OF_A_SEARCH
        && !shards.is_full()
        && let Some(cursor) = &mut cursor
        && let Some((key, _)) = cursor.next(&mut Reader::View(&view)).await?
    {
        ctx.cancel.check()?;
        keys.push(key);
    }
    Ok(keys)
}
