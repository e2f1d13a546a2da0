//! LOCK TABLE.

use crate::access::{Privileges, Rights};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::{Catalog, Relation};
use crate::session::regions::MAX_RELOCKS;
use crate::session::{Session, run};
use crate::table_codec::table_lock_key;
use std::collections::BTreeSet;
use syntax::TableLockMode;
use txn::kv::{LockMode, WaitPolicy};
use types::{Error, Result, SqlState};

impl Session {
    pub(super) async fn run_lock(
        &mut self,
        relations: &[(Option<String>, String)],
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
        let exclusive = mode != TableLockMode::AsWriter;
        let needed = Privileges::of(if exclusive { "wdDm" } else { "arwdDm" });
        let policy = match no_wait {
            true => WaitPolicy::NoWait,
            false => self.wait_policy(),
        };
        'names: for (schema, name) in relations {
            let asked = self.active_mut()?.txn.locks_asked();
            let mut tables = self.tables_behind(schema.as_deref(), name, needed)?;
            if !exclusive && self.active_mut()?.has_whole_snapshot() {
                continue;
            }
            for _ in 0..MAX_RELOCKS {
                for table in &tables {
                    match mode {
                        TableLockMode::Exclusive => self.lock_out_writers(*table, policy).await?,
                        TableLockMode::BesideWriters => {
                            self.lock_beside_writers(*table, policy).await?
                        }
                        TableLockMode::AsWriter => self.lock_as_writer(*table, policy).await?,
                    }
                }
                // Who was waited for may have given the name to another table, or the table more partitions.
                let now = self.tables_behind(schema.as_deref(), name, needed)?;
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

    /// As the definitions do that admit writers.
    async fn lock_beside_writers(&mut self, oid: ObjectId, policy: WaitPolicy) -> Result<()> {
        let (txn, key) = (&mut self.active_mut()?.txn, table_lock_key(oid));
        txn.lock(&key, LockMode::NoKeyUpdate, policy).await?;
        self.catch_up().await
    }

    /// What LOCK TABLE locks for a name.
    pub(super) fn tables_behind(
        &self,
        schema: Option<&str>,
        name: &str,
        needed: Privileges,
    ) -> Result<BTreeSet<ObjectId>> {
        let relation = self.relation(schema, name)?;
        if !matches!(relation, Relation::Table(_) | Relation::View(_)) {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot lock relation \"{name}\""),
            ));
        }
        let catalog = self.catalog();
        let rights = self.expr_settings.authority.rights(&catalog);
        tables_to_lock(&catalog, &rights, relation.oid(), needed)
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
