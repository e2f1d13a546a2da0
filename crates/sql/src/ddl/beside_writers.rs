//! Definitions that neither wait for a table's writers nor keep them out: those that take SHARE UPDATE EXCLUSIVE in PostgreSQL.
//! Migrations without downtime are made of them.
//!
//! **What a writer does by the old descriptor must be right by the new one.** A constraint that is NOT VALID binds writers already, so
//! one snapshot shows whether it holds. A new partition takes rows only from the default one, which is locked as a whole.
//!
//! So a writer's lock keeps neither a table's version nor its list of partitions: that takes `Share`.

use super::DdlContext;
use super::context::gone;
use super::create_table::table_options;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::table_codec::table_lock_key;
use sqlparser::ast::{AlterTableOperation, CreateTableOptions};
use std::sync::Arc;
use syntax::{ColumnChange, TableChange};
use txn::kv::LockMode;
use types::Result;

impl DdlContext<'_> {
    /// Locks a table against other definitions, and returns its newest descriptor.
    pub(super) async fn lock_beside_writers(&mut self, oid: ObjectId) -> Result<Arc<Table>> {
        // In the order of `lock_table`, which this transaction may call later.
        let key = table_lock_key(oid);
        self.txn
            .lock(&key, LockMode::NoKeyUpdate, self.wait)
            .await?;
        let table = self.lock_definition(oid).await?.ok_or_else(|| gone(oid))?;
        match table.successor {
            // Any change drops it, and writers must stop filling it.
            Some(_) => self.lock_table(oid).await,
            None => Ok(table),
        }
    }

    /// The lock that these actions of ALTER TABLE need.
    pub(super) async fn lock_for(
        &mut self,
        oid: ObjectId,
        changes: &[TableChange],
    ) -> Result<Arc<Table>> {
        // Writers of that release count on their lock to keep a table's partitions.
        let attaches = matches!(changes, [TableChange::Attach(..)]);
        if attaches && self.may_meet_release_0_1().await? {
            return self.lock_table(oid).await;
        }
        let is_narrow = |change| {
            (self.catalog.table(oid)).is_some_and(|it| !locks_several(self.catalog, it, change))
        };
        match changes.iter().all(|it| admits_writers(it) && is_narrow(it)) {
            true => self.lock_beside_writers(oid).await,
            false => self.lock_table(oid).await,
        }
    }
}

/// Whether two versions of a table differ only by such definitions. Their partitions are not compared.
pub(crate) fn treats_rows_alike(before: &Table, now: &Table) -> bool {
    let essence = |table: &Table| {
        let mut table = table.clone();
        (table.version, table.comment, table.clustered_on) = (0, None, None);
        table.partitioning = None;
        table.part_comments.clear();
        (table.options).retain(|(name, _)| !super::sharding::is_only_recorded(name));
        table.columns.iter_mut().for_each(|it| it.comment = None);
        table.checks.iter_mut().for_each(|it| it.not_valid = false);
        (table.foreign_keys.iter_mut()).for_each(|it| it.not_valid = false);
        table.primary_key.iter_mut().for_each(|it| it.name.clear());
        for index in &mut table.indexes {
            (index.name, index.comment) = (String::new(), None);
            index.tuning.options.clear();
        }
        table
    };
    before == now || essence(before) == essence(now)
}

/// Whether a change goes on to lock several tables that the writers of this one take in any order. They wait at the top then, or there
/// would be deadlocks.
fn locks_several(catalog: &Catalog, table: &Table, change: &TableChange) -> bool {
    match (change, &table.partitioning) {
        (TableChange::Attach(..), Some(partitioning)) => (partitioning.default_partition())
            .and_then(|oid| catalog.table(oid))
            .is_some_and(|it| it.partitioning.is_some() || !table.foreign_keys.is_empty()),
        (TableChange::Known(AlterTableOperation::ValidateConstraint { .. }), Some(_)) => false,
        _ => table.partitioning.is_some() || table.is_inherited(),
    }
}

fn admits_writers(change: &TableChange) -> bool {
    match change {
        TableChange::Known(AlterTableOperation::SetOptionsParens { options })
        | TableChange::ResetOptions(options) => {
            table_options(&CreateTableOptions::With(options.clone())).is_ok_and(|all| {
                all.iter()
                    .all(|(name, _)| super::sharding::is_only_recorded(name))
            })
        }
        TableChange::Known(AlterTableOperation::ValidateConstraint { .. })
        | TableChange::Column(_, ColumnChange::Tuning)
        | TableChange::Storage
        | TableChange::ClusterOn(_)
        | TableChange::Attach(..) => true,
        _ => false,
    }
}
