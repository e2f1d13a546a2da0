//! Checks and triggers that wait for the end of their transaction, or for SET CONSTRAINTS.

use super::backlog::Backlog;
use super::prepared::Incoming;
use super::writer::Writer;
use super::{Pending, PreparedSet};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::query::planner::Planner;
use rpds::VectorSync;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use txn::Transaction;
use types::Result;
use types::routine::Event;

/// Checks of deferred constraints, in the order in which they arose. A savepoint keeps a clone, which shares all.
#[derive(Clone, Default)]
pub struct DeferredChecks {
    /// `None`: nothing was deferred so far. Even a vector without items is allocated.
    checks: Option<VectorSync<Arc<StatementChecks>>>,
}

/// Those of one statement.
type StatementChecks = (Arc<PreparedSet>, Backlog<Pending>);

impl std::fmt::Debug for DeferredChecks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} deferred checks", self.iter().count())
    }
}

impl DeferredChecks {
    pub fn is_empty(&self) -> bool {
        self.checks.is_none()
    }

    pub fn append(&mut self, other: DeferredChecks) {
        for checks in other.iter() {
            self.push(Arc::clone(checks));
        }
    }

    pub(super) fn add(&mut self, set: Arc<PreparedSet>, pending: Backlog<Pending>) {
        self.push(Arc::new((set, pending)));
    }

    /// The same for the planner's catalog, which the transaction has changed since some of them arose. Rows that refer to a deleted one
    /// may have got another place, and the index that found them may be gone.
    pub fn renewed(self, planner: &Planner<'_>, txn: &mut Transaction) -> Result<DeferredChecks> {
        let (mut renewed, mut sets) = (DeferredChecks::default(), BTreeMap::new());
        let is_current =
            |(oid, version)| (planner.catalog.table(oid)).is_some_and(|it| it.version == version);
        for checks in self.iter() {
            let (old, pending) = &**checks;
            if old.versions().all(is_current) {
                renewed.push(Arc::clone(checks));
                continue;
            }
            let (mut others, mut by_parent) = (Backlog::default(), BTreeMap::new());
            for check in pending.clone().into_items() {
                let mut check = check?;
                let Pending::Parent { table, key, .. } = &mut check else {
                    others.push(check, txn)?;
                    continue;
                };
                let Some(parent) = planner.catalog.table(*table) else {
                    continue;
                };
                let set = match sets.entry(*table) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(free) => free.insert(set_for_deletions(planner, parent)?),
                };
                let name = |it: &Incoming| (it.key.oid, it.child.oid);
                let wanted = name(&old.get(*table)?.incoming[*key]);
                let mut incoming = set.get(*table)?.incoming.iter();
                // Else the constraint was dropped.
                if let Some(number) = incoming.position(|it| name(it) == wanted) {
                    *key = number;
                    let checks: &mut Backlog<Pending> = by_parent.entry(*table).or_default();
                    checks.push(check, txn)?;
                }
            }
            if !others.is_empty() {
                renewed.add(Arc::clone(old), others);
            }
            for (table, checks) in by_parent {
                renewed.add(Arc::clone(&sets[&table]), checks);
            }
        }
        Ok(renewed)
    }

    fn push(&mut self, checks: Arc<StatementChecks>) {
        let all = self.checks.get_or_insert_with(VectorSync::new_sync);
        all.push_back_mut(checks);
    }

    fn iter(&self) -> impl Iterator<Item = &Arc<StatementChecks>> {
        self.checks.iter().flatten()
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
    for checks in checks.iter() {
        let (set, pending) = &**checks;
        let mut writer = Writer::new(set, txn, ctx);
        writer.run_checks(pending.clone()).await?;
        let deferred = std::mem::take(&mut writer.deferred);
        if !deferred.is_empty() {
            left.add(Arc::clone(set), deferred);
        }
    }
    Ok(left)
}

fn set_for_deletions(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Arc<PreparedSet>> {
    let mut set = PreparedSet::new(planner, table)?;
    set.follow(planner, vec![(Event::Delete, Vec::new())])?;
    Ok(Arc::new(set))
}
