//! The children of many deleted rows, found by one scan where no index leads to them.
//!
//! PostgreSQL makes no index for a foreign key, so many have none, and it reads the child table once for each deleted row. Here one
//! scan serves all deletions of a turn (`settling`).
//!
//! # Why its answers stay right during the turn
//! The parents are locked, and the scan's snapshot is newer than those locks: no other transaction gives them a child. This one does
//! not either, nor does it move a child, as long as no trigger fires, no routine runs a statement, and the turn's actions only delete rows
//! or set NULLs that change nothing else. Children may go meanwhile, so an action looks at each again under its lock, and a check that
//! would fail searches by itself.

use super::{Pending, Writer, values_at};
use crate::catalog::descriptor::{ObjectId, ReferentialAction};
use crate::direct::AccessPath;
use crate::direct::cursor::Reader;
use crate::dml::prepared::Incoming;
use crate::table_codec::Access;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::{Isolation, Key};
use types::{Datum, Result, Row, Timestamp};

/// Fewer deleted rows are not worth a scan that a failing check repeats.
pub(super) const LEAST_PARENTS: usize = 3;
/// Bytes of the keys that a turn keeps. With more children each parent has its own scan.
const MOST_KEY_BYTES: usize = 16 << 20;

/// What the scans of a turn have found.
pub(super) struct Scanned {
    /// The transaction's snapshot then.
    at: Timestamp,
    /// And the number of its statements, among which are those of routines.
    statements: u32,
    children: Children,
}

/// Their keys, by the number of checks that are in turn behind their parent's.
type Children = BTreeMap<usize, Vec<Key>>;

/// The values that a deleted row had, and the number of checks behind its own.
type Parent = (Row, usize);

impl Writer<'_> {
    /// For the checks that are in turn, none of which has begun.
    pub(super) async fn scan_for_turn(&mut self) -> Result<Option<Scanned>> {
        if self.set.has_regions || !self.events.is_empty() {
            return Ok(None);
        }
        let (set, mut room, mut children) = (self.set, MOST_KEY_BYTES, Children::new());
        for ((table, key), mut parents) in self.parents_without_index()? {
            let parent = set.get(table)?;
            let incoming = &parent.incoming[key];
            if parents.len() >= LEAST_PARENTS && !self.is_dropped(parent, incoming)? {
                parents.sort_by(|a, b| compare(&a.0, &b.0));
                children.append(&mut self.scan_children(incoming, &parents, &mut room).await?);
            }
        }
        if children.is_empty() {
            return Ok(None);
        }
        Ok(Some(Scanned {
            at: self.txn.read_timestamp()?,
            statements: self.txn.statements(),
            children,
        }))
    }

    /// The children of the check at hand, if a scan has found them. Some may have gone since.
    pub(super) fn take_scanned(&mut self) -> Option<Vec<Key>> {
        let scanned = self.scanned.as_mut()?;
        if !self.events.is_empty() || self.txn.statements() != scanned.statements {
            return None;
        }
        let children = scanned.children.remove(&self.in_turn.len())?;
        // An action notices that a child has got another key only if that happened after its snapshot.
        (children.is_empty() || self.txn.read_timestamp() == Ok(scanned.at)).then_some(children)
    }

    /// By their table and the number of the foreign key. None if the turn may give a row a child, or move one.
    fn parents_without_index(&self) -> Result<BTreeMap<(ObjectId, usize), Vec<Parent>>> {
        let mut parents = BTreeMap::<_, Vec<Parent>>::new();
        for (behind, pending) in self.in_turn.iter().rev().enumerate() {
            let (table, key, old) = match pending {
                Pending::Child { .. } | Pending::Unique { .. } => continue,
                Pending::Parent {
                    table,
                    key,
                    old,
                    new: None,
                } => (*table, *key, old),
                Pending::Parent { .. } | Pending::Trigger { .. } => return Ok(BTreeMap::new()),
            };
            let incoming = &self.set.get(table)?.incoming[key];
            if may_move_children(incoming) {
                return Ok(BTreeMap::new());
            }
            if !is_found_by_scan(incoming) || self.is_deferred(pending)? {
                continue;
            }
            let values = values_at(old, &incoming.key.referenced_columns);
            if !values.iter().any(Datum::is_null) {
                let alike = parents.entry((table, key)).or_default();
                alike.push((values, behind));
            }
        }
        Ok(parents)
    }

    /// `parents` ascend. Gives nothing if the keys need more bytes than there is `room`.
    async fn scan_children(
        &mut self,
        incoming: &Incoming,
        parents: &[Parent],
        room: &mut usize,
    ) -> Result<Children> {
        let newest = match self.txn.isolation() {
            Isolation::ReadCommitted => None,
            _ => Some(self.newest_view(&incoming.child).await?),
        };
        let mut reader = match &newest {
            Some(view) => Reader::View(view),
            None => Reader::Transaction(self.txn),
        };
        let all = AccessPath::whole(Arc::clone(&incoming.path.codec), None);
        self.ctx.note_scan(&all);
        let mut cursor = all.open(&[], self.ctx, None)?;
        let mut found = Children::from_iter(parents.iter().map(|it| (it.1, Vec::new())));
        while let Some((key, row)) = cursor.next(&mut reader).await? {
            self.ctx.pace().await?;
            let values = all.codec.decode_row(&row, &incoming.key.columns)?;
            let first = parents.partition_point(|it| compare(&it.0, &values).is_lt());
            // A transaction may have deleted several rows with one key.
            let equal = parents[first..].iter();
            for (_, behind) in equal.take_while(|it| compare(&it.0, &values).is_eq()) {
                let Some(left) = room.checked_sub(key.len() + size_of::<Key>()) else {
                    return Ok(Children::new());
                };
                *room = left;
                // A copy, which does not keep the page of the scan.
                let children = found.entry(*behind).or_default();
                children.push(Key::copy_from_slice(&key));
            }
        }
        Ok(found)
    }
}

fn compare(a: &[Datum], b: &[Datum]) -> Ordering {
    let mut orders = a.iter().zip(b).map(|(a, b)| a.compare(b));
    orders.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
}

/// Whether the action for a deleted row may give a child another parent, or another key.
fn may_move_children(incoming: &Incoming) -> bool {
    let child = &incoming.child;
    match incoming.key.on_delete {
        ReferentialAction::SetDefault => true,
        ReferentialAction::SetNull => {
            let is_computed = child.live_columns().any(|(_, it)| it.generated.is_some());
            is_computed || child.partition.is_some() || child.sharding.buckets() > 1
        }
        _ => false,
    }
}

/// Whether each search reads the whole table, for values that [`compare`] can tell apart.
fn is_found_by_scan(incoming: &Incoming) -> bool {
    let path = &incoming.path;
    let is_whole = path.access == Access::Primary && !path.is_bounded() && path.others.is_empty();
    is_whole && !incoming.key.has_period && incoming.link().compares_plainly()
}
