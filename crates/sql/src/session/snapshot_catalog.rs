//! The catalog of a transaction whose snapshot is older than the newest definitions (decision 69).
//!
//! A read-only block above READ COMMITTED, such as that of `pg_dump`, has the *whole* catalog of its snapshot, with the newest roles.
//! **No definition changes what it sees**, so it needs no locks of tables. Rows of dropped tables stay for it (`ddl::cleanup`).
//!
//! Other transactions must write by the newest definitions. For them, an index that has no entries for their snapshot is as one that
//! is being built: it is maintained, and not read.

use super::Session;
use super::fitting::is_of_constraint;
use super::transaction::{Active, BlockState};
use crate::catalog::descriptor::{Descriptor, Table};
use crate::catalog::{Catalog, store};
use std::sync::Arc;
use txn::{Isolation, ReadTime};
use types::{Result, Timestamp};

/// See the module.
pub(super) struct SnapshotCatalog {
    pub catalog: Arc<Catalog>,
    /// The committed catalog that it has caught up with.
    base: Arc<Catalog>,
    at: Timestamp,
    is_whole: bool,
    /// Of its transaction, which may become another one by ROLLBACK TO or RESET.
    is_read_only: bool,
    /// The name of a table with a hidden index that writers need.
    pub lacks_key: Option<String>,
}

impl SnapshotCatalog {
    fn catch_up(&mut self, committed: Arc<Catalog>) {
        if Arc::ptr_eq(&self.base, &committed) {
            return;
        }
        let mut changed = committed.unshared(&self.base);
        if self.is_whole {
            changed.retain(|oid| committed.role(*oid).or(self.base.role(*oid)).is_some());
        }
        if !changed.is_empty() {
            Arc::make_mut(&mut self.catalog).take_from(&committed, changed);
        }
        self.base = committed;
    }
}

impl Active {
    pub(super) fn snapshot_catalog(&self) -> Option<&SnapshotCatalog> {
        (self.snapshot_catalog.as_ref())
            .filter(|it| it.is_read_only == self.txn.was_begun_read_only())
    }

    /// Whether it has all definitions as of its snapshot.
    pub(super) fn has_whole_snapshot(&self) -> bool {
        self.snapshot_catalog().is_some_and(|it| it.is_whole)
    }
}

impl Session {
    /// After the instance's catalog has caught up with the transaction's snapshot.
    pub(super) async fn catch_up_snapshot_catalog(&mut self) -> Result<()> {
        // Temporary tables may be written, and may be newer than an imported snapshot.
        let may_be_whole = self.temporary.is_none() && !self.in_routine();
        let Some(active) = self.active.as_mut().filter(|it| it.txn.has_begun()) else {
            return Ok(());
        };
        let at = active.txn.read_timestamp()?;
        if active.snapshot_catalog().is_none_or(|it| it.at != at) {
            active.snapshot_catalog = None;
        }
        if let Some(own) = &mut active.snapshot_catalog {
            own.catch_up(self.instance.catalog.current());
        } else if active.txn.isolation() != Isolation::ReadCommitted
            && active.txn.was_begun_read_only()
            && active.txn.read_time() == ReadTime::Newest
            && active.state == BlockState::Block
            && !active.txn.has_writes()
            && may_be_whole
        {
            let base = self.instance.catalog.current();
            let shards = self.instance.coordinator.shards();
            active.snapshot_catalog = Some(SnapshotCatalog {
                catalog: Box::pin(store::rewind(shards, &base, at)).await?,
                base,
                at,
                is_whole: true,
                is_read_only: true,
                lacks_key: None,
            });
        }
        Ok(())
    }

    /// Plans get these tables, some of whose indexes are marked as not valid, unless newer versions have come meanwhile.
    pub(super) fn hide_indexes(&mut self, tables: Vec<Table>, at: Timestamp) -> Result<()> {
        let base = self.instance.catalog.current();
        let active = self.active_mut()?;
        let own = active.snapshot_catalog.get_or_insert(SnapshotCatalog {
            catalog: Arc::clone(&base),
            base,
            at,
            is_whole: false,
            is_read_only: active.txn.was_begun_read_only(),
            lacks_key: None,
        });
        let catalog = Arc::make_mut(&mut own.catalog);
        for table in tables {
            if (table.indexes.iter()).any(|it| !it.valid && is_of_constraint(it)) {
                own.lacks_key = Some(table.name.clone());
            }
            if (catalog.table(table.oid)).is_some_and(|it| it.version == table.version) {
                catalog.put(Descriptor::Table(table));
            }
        }
        Ok(())
    }

    /// Definitions begin with tables as they are.
    pub(super) fn unhide_indexes(&mut self) {
        if let Some(active) = &mut self.active {
            active.snapshot_catalog.take_if(|it| !it.is_whole);
        }
    }
}
