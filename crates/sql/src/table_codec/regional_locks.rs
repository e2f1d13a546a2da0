//! The lock of a table with regions.
//!
//! Writers lock a key that lies with the rows, so that they ask no other region for it: one key, or in a table that is regional by
//! row one in each bucket. A definition locks [`table_lock_key`], which keeps the descriptor as it is, and then all keys that this
//! descriptor gives.

use super::table_lock_key;
use crate::catalog::descriptor::Table;
use txn::Transaction;
use txn::kv::{LockMode, WaitPolicy};
use types::{Result, key};

/// Times that a definition lets go of what it has before it waits for a writer. After that the writers of busy regions would keep it
/// out for ever.
const POLITE_ROUNDS: usize = 3;

/// The key that a writer at a gateway in `region` locks in `KeyShare`. Outside of the system shard the answer says nothing of
/// definitions, and the key changes with the table's data id and locality: the writer must then bring its catalog up to now, and see
/// whether the key is still the same.
pub fn writer_lock_key(table: &Table, region: Option<&str>) -> Vec<u8> {
    match table.locality {
        Some(_) => key::regional_lock_key(table.data_id, table.near_bucket(region), table.oid),
        None => table_lock_key(table.oid),
    }
}

/// One attempt to keep the writers of all regions out of a table.
///
/// A writer that is waited for may go on to change the table's definition itself, and then needs all keys. So at first no other key
/// is held while it is waited for.
pub struct LockOut {
    locks_before: usize,
    round: usize,
}

impl LockOut {
    /// Before [`table_lock_key`] is locked.
    pub fn new(txn: &Transaction) -> Self {
        LockOut {
            locks_before: txn.locks_asked(),
            round: 0,
        }
    }

    /// Locks the writers' keys, under [`table_lock_key`]. `false`: that was let go of; lock it, read the descriptor, and call again.
    pub async fn lock(
        &mut self,
        txn: &mut Transaction,
        table: &Table,
        policy: WaitPolicy,
    ) -> Result<bool> {
        if table.locality.is_none() {
            return Ok(true);
        }
        self.round += 1;
        let first_try = match self.round > POLITE_ROUNDS {
            true => policy,
            false => WaitPolicy::SkipLocked,
        };
        for bucket in 0..table.bucket_regions().len().max(1) as u16 {
            let key = key::regional_lock_key(table.data_id, bucket, table.oid);
            if !txn.lock(&key, LockMode::Update, first_try).await? {
                txn.unlock_since(self.locks_before);
                txn.lock(&key, LockMode::Update, policy).await?;
                return Ok(false);
            }
        }
        Ok(true)
    }
}
