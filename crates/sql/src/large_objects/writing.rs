//! Changes of one large object, under the lock of its header.

use super::{Header, LargeObject, MAX_OBJECT_BYTES, PAGE_BYTES, SCAN_BYTES, SCAN_ROWS};
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::dml::writer::found;
use txn::Transaction;
use txn::kv::{Isolation, LockMode};
use types::{Error, Result, SqlState};

/// An object that a transaction has locked.
pub struct Writing<'a> {
    pub header: Header,
    object: LargeObject,
    txn: &'a mut Transaction,
    ctx: &'a StatementContext,
}

impl<'a> Writing<'a> {
    /// Makes an empty object. `false`: there is one of that number.
    pub async fn create(
        txn: &mut Transaction,
        ctx: &StatementContext,
        object: LargeObject,
        owner: ObjectId,
    ) -> Result<bool> {
        let key = object.header_key();
        let locked = txn.lock_and_get(&key, LockMode::Exclusive, ctx.wait_policy());
        if found(locked.await?).is_some() {
            return Ok(false);
        }
        txn.put(key, Header { owner, size: 0 }.encode())?;
        Ok(true)
    }

    /// Waits for other writers; 42704 if there is no such object.
    pub async fn lock(
        txn: &'a mut Transaction,
        ctx: &'a StatementContext,
        object: LargeObject,
    ) -> Result<Writing<'a>> {
        let key = object.header_key();
        let locked = txn.lock_and_get(&key, LockMode::Exclusive, ctx.wait_policy());
        let header = Header::decode(&found(locked.await?).ok_or_else(|| object.missing())?)?;
        // At other levels the lock is refused if the snapshot lacks a change of the object.
        if txn.isolation() == Isolation::ReadCommitted {
            txn.raise_snapshot(&super::spans(Some(object.database)))
                .await?;
        }
        Ok(Writing {
            header,
            object,
            txn,
            ctx,
        })
    }

    /// Puts bytes at an offset, which may lie beyond the end.
    pub async fn write(&mut self, offset: u64, mut bytes: &[u8]) -> Result<()> {
        if offset + bytes.len() as u64 > MAX_OBJECT_BYTES {
            let message = format!("invalid large object write request size: {}", bytes.len());
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let mut at = offset;
        while !bytes.is_empty() {
            self.ctx.pace().await?;
            let (number, within) = (at / PAGE_BYTES, (at % PAGE_BYTES) as usize);
            let (part, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES as usize - within));
            let key = self.object.page_key(number);
            let mut page = Vec::new();
            if part.len() < PAGE_BYTES as usize && number * PAGE_BYTES < self.header.size {
                page.extend(self.txn.get(&key).await?.unwrap_or_default());
            }
            page.resize(page.len().max(within + part.len()), 0);
            page[within..][..part.len()].copy_from_slice(part);
            self.txn.put(key, page)?;
            (at, bytes) = (at + part.len() as u64, rest);
            self.header.size = self.header.size.max(at);
        }
        self.put_header()
    }

    /// Cuts the object, or extends it with zeros.
    pub async fn truncate(&mut self, size: u64) -> Result<()> {
        self.delete_pages_from(size.div_ceil(PAGE_BYTES)).await?;
        let (key, kept) = (self.object.page_key(size / PAGE_BYTES), size % PAGE_BYTES);
        if kept > 0 {
            let mut page = self.txn.get(&key).await?.unwrap_or_default().to_vec();
            page.resize(kept as usize, 0);
            self.txn.put(key, page)?;
        }
        self.header.size = size;
        self.put_header()
    }

    /// Gives the object to another role.
    pub fn give(mut self, owner: ObjectId) -> Result<()> {
        self.header.owner = owner;
        self.put_header()
    }

    /// Deletes the object.
    pub async fn unlink(mut self) -> Result<()> {
        self.delete_pages_from(0).await?;
        self.txn.delete(self.object.header_key())
    }

    fn put_header(&mut self) -> Result<()> {
        self.txn.put(self.object.header_key(), self.header.encode())
    }

    async fn delete_pages_from(&mut self, first: u64) -> Result<()> {
        let mut span = self
            .object
            .pages(first, self.header.size.div_ceil(PAGE_BYTES));
        while span.start < span.end {
            let page = self
                .txn
                .scan(span.clone(), false, SCAN_ROWS, SCAN_BYTES)
                .await?;
            for (key, ..) in page.rows {
                self.ctx.pace().await?;
                self.txn.delete(bytes::Bytes::copy_from_slice(&key))?;
            }
            let Some(resume) = page.resume else { break };
            span.start = resume;
        }
        Ok(())
    }
}
