//! The order in which a definition locks several tables.
//!
//! No fixed order fits all writers. A DELETE locks its table and then all that refer to it, ADD FOREIGN KEY goes the other way, and
//! transactions write their tables as they like. So a definition that has one table offers to give way while it waits for a further
//! one ([`txn::LockTable`]). If that wait comes to be part of a deadlock, the statement is undone and gives back its locks. Its next
//! run begins with the table that it did not get, and so comes nearer to the writers' order.
//!
//! The locks of earlier statements stay. A deadlock over those comes back when the next run asks for its first table, and ends it.

use crate::catalog::descriptor::ObjectId;
use crate::table_codec::table_lock_key;
use txn::Transaction;
use txn::kv::{LockMode, WaitPolicy};
use types::{Result, SqlState};

/// Of one statement, over all its runs. The default never gives way.
#[derive(Default)]
pub struct LockOrder {
    /// The tables at which it has given way, the latest first.
    contested: Vec<ObjectId>,
    may_give_way: bool,
    has_table: bool,
    has_given_way: bool,
}

impl LockOrder {
    /// Whether the run has failed only for that. The caller then releases the statement's locks.
    pub fn has_given_way(&self) -> bool {
        self.has_given_way
    }

    /// Before each run. `may_give_way`: another one can follow it.
    pub async fn begin_run(
        &mut self,
        txn: &mut Transaction,
        wait: WaitPolicy,
        may_give_way: bool,
    ) -> Result<()> {
        self.may_give_way = may_give_way;
        if std::mem::take(&mut self.has_given_way) {
            self.has_table = false;
            for oid in self.contested.clone() {
                self.lock(txn, oid, wait).await?;
            }
        }
        Ok(())
    }

    /// Locks a table's key against everything.
    pub(super) async fn lock(
        &mut self,
        txn: &mut Transaction,
        oid: ObjectId,
        wait: WaitPolicy,
    ) -> Result<()> {
        let key = table_lock_key(oid);
        let offers = std::mem::replace(&mut self.has_table, true) && self.may_give_way;
        if !offers || txn.holds(&key, LockMode::Update) {
            return txn.lock(&key, LockMode::Update, wait).await.map(drop);
        }
        let locked = txn.lock(&key, LockMode::Exclusive, wait).await;
        if locked
            .as_ref()
            .is_err_and(|it| it.state == SqlState::DEADLOCK_DETECTED)
        {
            self.contested.retain(|it| *it != oid);
            self.contested.insert(0, oid);
            self.has_given_way = true;
        }
        locked.map(drop)
    }
}
