//! Definitions that neither wait for a table's writers nor keep them out: those that take SHARE UPDATE EXCLUSIVE in PostgreSQL.
//! Migrations without downtime are made of them.
//!
//! **What a writer does by the old descriptor must be right by the new one.** A constraint that is NOT VALID binds writers already, so
//! one snapshot shows whether it holds. A new partition takes rows only from the default one, which is locked as a whole.

use super::DdlContext;
use super::context::gone;
use super::create_table::table_options;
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
        match changes.iter().all(admits_writers) {
            true => self.lock_beside_writers(oid).await,
            false => self.lock_table(oid).await,
        }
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
