//! Checks and triggers that wait for the end of their transaction, or for SET CONSTRAINTS.

use super::backlog::Backlog;
use super::prepared::{Incoming, Prepared};
use super::writer::Writer;
use super::{Pending, PreparedSet};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::StatementContext;
use crate::query::planner::Planner;
use imbl::Vector;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use txn::Transaction;
use types::Result;
use types::routine::Event;

/// Checks of deferred constraints, in the order in which they arose. A savepoint keeps a clone, which shares all.
#[derive(Clone, Default)]
pub struct DeferredChecks {
    checks: Vector<Arc<StatementChecks>>,
}

/// Those of one statement.
type StatementChecks = (Arc<PreparedSet>, Backlog<Pending>);

impl std::fmt::Debug for DeferredChecks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} deferred checks", self.checks.len())
    }
}

impl DeferredChecks {
    pub fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    pub fn append(&mut self, other: DeferredChecks) {
        for checks in &other.checks {
            self.checks.push_back(Arc::clone(checks));
        }
    }

    pub(super) fn of(set: &Arc<PreparedSet>, pending: Backlog<Pending>) -> DeferredChecks {
        let mut checks = DeferredChecks::default();
        checks.add(set, pending);
        checks
    }

    pub(super) fn add(&mut self, set: &Arc<PreparedSet>, pending: Backlog<Pending>) {
        if !pending.is_empty() {
            self.checks.push_back(Arc::new((Arc::clone(set), pending)));
        }
    }

    /// Whether they must be renewed for a partition that another transaction has attached.
    pub fn misses_partitions(&self, now: &Catalog) -> bool {
        self.checks.iter().any(|it| it.0.misses_partitions(now))
    }

    /// The same for the planner's catalog, which the transaction may have changed since they arose: the rows on the other side of a
    /// foreign key may have got another place, and the index that found them may be gone.
    pub fn renewed(self, planner: &Planner<'_>, txn: &mut Transaction) -> Result<DeferredChecks> {
        let mut renewed = DeferredChecks::default();
        let mut by_table: BTreeMap<ObjectId, StatementChecks> = BTreeMap::new();
        for statement in &self.checks {
            let ((old, checks), mut others) = (&**statement, Backlog::default());
            for check in checks.clone().into_items() {
                let mut check = check?;
                let Some(table) = table_of_key(&check, old, planner) else {
                    others.push(check, txn)?;
                    continue;
                };
                let (new, checks) = match by_table.entry(table.oid) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(free) => {
                        free.insert((set_for_deletions(planner, table)?, Backlog::default()))
                    }
                };
                match renumber(&mut check, old.get(table.oid)?, new.get(table.oid)?) {
                    true => checks.push(check, txn)?,
                    false => others.push(check, txn)?,
                }
            }
            renewed.add(old, others);
        }
        (by_table.into_values()).for_each(|(set, checks)| renewed.add(&set, checks));
        Ok(renewed)
    }
}

/// Runs the checks of constraints that are not deferred any more, as the context has it, and gives back the others.
/// The transaction must be rolled back if it fails, at least to a savepoint.
pub async fn run_deferred_checks(
    checks: DeferredChecks,
    txn: &mut Transaction,
    ctx: &StatementContext,
) -> Result<DeferredChecks> {
    let mut left = DeferredChecks::default();
    for checks in &checks.checks {
        let (set, pending) = &**checks;
        let mut writer = Writer::new(set, txn, ctx);
        writer.is_late = true;
        writer.run_checks(pending.clone()).await?;
        left.add(set, writer.deferred);
    }
    Ok(left)
}

/// Whether the trigger, or a table that the check is about, has been dropped since it was deferred.
pub(super) fn is_void(check: &Pending, set: &PreparedSet, now: &Catalog) -> bool {
    let is_gone = |table: ObjectId| now.table(table).is_none();
    match check {
        Pending::Trigger { table, trigger, .. } => set.get(*table).is_ok_and(|old| {
            let oid = old.triggers[*trigger].trigger.oid;
            (now.table(*table)).is_none_or(|now| now.triggers.iter().all(|it| it.oid != oid))
        }),
        Pending::Child { table, key, .. } => set
            .get(*table)
            .is_ok_and(|old| is_gone(*table) || is_gone(old.outgoing[*key].key.referenced_table)),
        Pending::Parent { table, key, .. } => set.get(*table).is_ok_and(|old| {
            let incoming = &old.incoming[*key];
            is_gone(incoming.child.oid) || is_gone(incoming.key.referenced_table)
        }),
        Pending::Unique { table, .. } => is_gone(*table),
    }
}

fn set_for_deletions(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Arc<PreparedSet>> {
    let mut set = PreparedSet::new(planner, table)?;
    set.follow(planner, vec![(Event::Delete, Vec::new())])?;
    Ok(Arc::new(set))
}

/// The table of a foreign key's check as it is now, unless it is gone, or the row that is to be checked has got another key.
fn table_of_key<'p>(
    check: &Pending,
    old: &PreparedSet,
    planner: &Planner<'p>,
) -> Option<&'p Arc<Table>> {
    match check {
        Pending::Parent { table, .. } => planner.catalog.table(*table),
        Pending::Child { table, .. } => {
            let data_id = old.get(*table).ok()?.table.data_id;
            (planner.catalog.table(*table)).filter(|it| it.data_id == data_id)
        }
        Pending::Trigger { .. } | Pending::Unique { .. } => None,
    }
}

/// Gives a check the number that its foreign key has in `new`. `false`: that lacks the key, as a partition does that was detached.
fn renumber(check: &mut Pending, old: &Prepared, new: &Prepared) -> bool {
    let (number, key) = match check {
        Pending::Parent { key, .. } => {
            let name = |it: &Incoming| (it.key.oid, it.child.oid);
            let wanted = name(&old.incoming[*key]);
            (new.incoming.iter().position(|it| name(it) == wanted), key)
        }
        Pending::Child { key, .. } => {
            let wanted = old.outgoing[*key].key.oid;
            (new.outgoing.iter().position(|it| it.key.oid == wanted), key)
        }
        Pending::Trigger { .. } | Pending::Unique { .. } => return true,
    };
    *key = number.unwrap_or(*key);
    number.is_some()
}
