//! The first phase of `PREPARE TRANSACTION`: see [`crate::two_phase`].

use super::{ReadTime, Transaction};
use crate::kv::{Isolation, LockMode, TxnId, WaitPolicy};
use crate::read_set::ReadSet;
use crate::two_phase::{
    HoldRequest, MAX_GID_BYTES, MAX_PREPARED, MAX_WRITE_BYTES, Origin, Record, lock_record,
    piece_key, record_key, slot_key, too_large,
};
use std::sync::Arc;
use types::codec::{put_bytes, put_optional_bytes};
use types::{Error, Result, SqlState, key};

/// Bytes of the writes in one row.
const PIECE_BYTES: usize = 256 << 10;

impl Transaction {
    /// Hands its writes and locks over to whoever finishes it under this identifier. It can only be rolled back afterwards, which
    /// does nothing to what is prepared. 40003: it may be prepared or not; after any other error it is not.
    pub async fn prepare(&mut self, gid: &str, origin: Origin) -> Result<()> {
        if gid.len() > MAX_GID_BYTES {
            let message = format!("transaction identifier \"{gid}\" is too long");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let writes = self.encoded_writes()?;
        self.start_over_with_locks();
        let key = record_key(gid);
        if lock_record(self, &key).await?.is_some() {
            let message = format!("transaction identifier \"{gid}\" is already in use");
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let name = self.shared.fresh_id();
        self.lock_slot(name).await?;
        let mut pieces = 0;
        for piece in writes.chunks(PIECE_BYTES) {
            self.put(piece_key(name, pieces), piece.to_vec())?;
            pieces += 1;
        }
        let shards = Arc::clone(&self.shared.shards);
        let request = HoldRequest {
            txn: self.id,
            name,
            record: key.clone(),
        };
        let record = Record {
            name,
            origin,
            pieces,
            holds: shards.hold(request).await?,
        };
        self.put(key, record.encode())?;
        let committed = self.commit().await;
        if let Err(error) = &committed
            && error.state != SqlState::STATEMENT_COMPLETION_UNKNOWN
        {
            shards.release_holds(name, record.holds).await;
        }
        committed.map(drop)
    }

    /// Refuses what could not be committed later for certain.
    fn encoded_writes(&self) -> Result<Vec<u8>> {
        if self.isolation == Isolation::Serializable && self.has_writes() {
            let what = "PREPARE TRANSACTION of a SERIALIZABLE transaction that has written";
            return Err(Error::unsupported(what).hint(
                "Use REPEATABLE READ, and lock the rows that must not change with FOR SHARE.",
            ));
        }
        let (mut scan, mut out) = (self.buffer.writes().scan(), Vec::new());
        while let Some((key, value)) = scan.next(Clone::clone)? {
            if key::is_catalog_key(&key) {
                let what = "PREPARE TRANSACTION of a transaction that has changed definitions";
                return Err(Error::unsupported(what));
            }
            if key.len() > key::MAX_KEY_BYTES {
                let most = key::MAX_KEY_BYTES;
                return Err(too_large(format!("A key has more than {most} bytes.")));
            }
            let bytes = key.len() + value.as_ref().map_or(0, |value| value.len());
            if out.len() + bytes > MAX_WRITE_BYTES {
                let most = MAX_WRITE_BYTES >> 20;
                return Err(too_large(format!("It writes more than {most} MiB.")));
            }
            put_bytes(&mut out, &key);
            put_optional_bytes(&mut out, value.as_deref());
        }
        Ok(out)
    }

    /// From now on it is the transaction that writes the record.
    fn start_over_with_locks(&mut self) {
        self.buffer.clear();
        self.reads = ReadSet::default();
        self.isolation = Isolation::ReadCommitted;
        self.read_only = false;
        self.read_time = ReadTime::Newest;
    }

    async fn lock_slot(&mut self, name: TxnId) -> Result<()> {
        // The names of a gateway follow each other, so mostly the first one is free.
        let first = ((name.0 >> 64) as u32 ^ name.0 as u32) % MAX_PREPARED;
        for slot in (first..MAX_PREPARED).chain(0..first) {
            let key = slot_key(slot);
            let locked = self.lock(&key, LockMode::Update, WaitPolicy::SkipLocked);
            if locked.await? {
                return Ok(());
            }
        }
        let message = "maximum number of prepared transactions reached";
        Err(Error::new(SqlState::OUT_OF_MEMORY, message).hint(format!(
            "Finish some of the {MAX_PREPARED} that pg_prepared_xacts shows."
        )))
    }

    /// Whether it first asked for the key after [`Transaction::locks_asked`] gave this number.
    pub fn has_asked_since(&self, asked: usize, key: &[u8]) -> bool {
        self.lock_log.iter().skip(asked).any(|it| it[..] == *key)
    }
}
