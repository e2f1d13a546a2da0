//! LOCK TABLE.

use crate::access::{Privileges, Rights};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::{Catalog, Relation};
use crate::session::regions::MAX_RELOCKS;
use crate::session::{Session, run};
use crate::table_codec::table_lock_key;
use std::collections::BTreeSet;
use syntax::{LockTarget, TableLockMode};
use txn::kv::{LockMode, WaitPolicy};
use types::{Error, Result, SqlState};

impl Session {
    pub(super) async fn run_lock(
        &mut self,
        relations: &[LockTarget],
        mode: TableLockMode,
        no_wait: bool,
    ) -> Result<&'static str> {
        if !self.counts_as_block() {
            return Err(Error::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "LOCK TABLE can only be used in transaction blocks",
            ));
        }
        self.ensure_active();
        self.active_mut()?.txn.note_explicit_locks();
        let exclusive = mode != TableLockMode::AsWriter;
        let needed = Privileges::of(if exclusive { "wdDm" } else { "arwdDm" });
        let policy = match no_wait {
            true => WaitPolicy::NoWait,
            false => self.wait_policy(),
        };
        'names: for target in relations {
            let asked = self.active_mut()?.txn.locks_asked();
            let mut tables = self.tables_behind(target, needed)?;
            if !exclusive && self.active_mut()?.has_whole_snapshot() {
                continue;
            }
            for _ in 0..MAX_RELOCKS {
                for table in &tables {
                    self.lock_table(*table, mode, policy).await?;
                }
                // Who was waited for may have given the name to another table, or the table more partitions.
                let now = self.tables_behind(target, needed)?;
                if now == tables {
                    continue 'names;
                }
                if tables.is_disjoint(&now) {
                    self.active_mut()?.txn.unlock_since(asked);
                }
                tables = now;
            }
            return Err(run::changed_too_often());
        }
        Ok("LOCK TABLE")
    }

    async fn lock_table(
        &mut self,
        oid: ObjectId,
        mode: TableLockMode,
        policy: WaitPolicy,
    ) -> Result<()> {
        let locked = match mode {
            TableLockMode::Exclusive => self.lock_out_writers(oid, policy).await,
            TableLockMode::BesideWriters => self.lock_beside_writers(oid, policy).await,
            TableLockMode::AsWriter => self.lock_as_writer(oid, policy).await,
        };
        // No shard knows the table's name.
        locked.map_err(|error| match (self.catalog().table(oid), policy) {
            (Some(table), WaitPolicy::NoWait) if error.state == SqlState::LOCK_NOT_AVAILABLE => {
                let message = format!("could not obtain lock on relation \"{}\"", table.name);
                Error::new(error.state, message)
            }
            _ => error,
        })
    }

    /// As the definitions do that admit writers.
    async fn lock_beside_writers(&mut self, oid: ObjectId, policy: WaitPolicy) -> Result<()> {
        let (txn, key) = (&mut self.active_mut()?.txn, table_lock_key(oid));
        txn.lock(&key, LockMode::NoKeyUpdate, policy).await?;
        self.catch_up().await
    }

    /// What LOCK TABLE locks for a name.
    fn tables_behind(&self, target: &LockTarget, needed: Privileges) -> Result<BTreeSet<ObjectId>> {
        let name = &target.name;
        let relation = self.relation(target.schema.as_deref(), name)?;
        if !matches!(relation, Relation::Table(_) | Relation::View(_)) {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot lock relation \"{name}\""),
            ));
        }
        let catalog = self.catalog();
        let rights = self.expr_settings.authority.rights(&catalog);
        let mut tables = tables_to_lock(&catalog, &rights, relation.oid(), needed)?;
        if target.is_alone && matches!(relation, Relation::Table(_)) {
            tables.retain(|it| *it == relation.oid());
        }
        Ok(tables)
    }
}

/// What LOCK TABLE of a relation means: a table with its descendants, or those that a view reads, which its owner must be allowed to lock.
fn tables_to_lock(
    catalog: &Catalog,
    rights: &Rights<'_>,
    relation: ObjectId,
    needed: Privileges,
) -> Result<BTreeSet<ObjectId>> {
    let (mut tables, mut seen) = (BTreeSet::new(), BTreeSet::new());
    let mut left = vec![(relation, None)];
    while let Some((oid, owner)) = left.pop() {
        let found = catalog.relation(oid);
        let Some(found @ (Relation::Table(_) | Relation::View(_))) =
            found.filter(|_| seen.insert((oid, owner)))
        else {
            continue;
        };
        match owner {
            Some(owner) => rights.of(owner).require_on(oid, needed)?,
            None => rights.require_on(oid, needed)?,
        }
        if let Relation::View(view) = &found {
            let owner = (!view.has_option("security_invoker")).then_some(view.owner);
            left.extend(view.depends_on.iter().map(|read| (*read, owner)));
        } else if let Relation::Table(table) = &found {
            tables.extend(catalog.with_descendants(table).into_iter().map(|it| it.oid));
        }
    }
    Ok(tables)
}
