//! The stores that were abandoned. This one takes nothing from them and asks them nothing, also after a restart.
//!
//! One that has left in the ordinary way needs no fence, since it holds nothing. An abandoned one may still lead its shards, alone or with its like.

use super::refused;
use arc_swap::ArcSwap;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::{Engine, Keyspace, WriteBatch};
use types::codec::{Reader, put_varint, seal, unseal};
use types::{Error, StoreId};

const KEY: &[u8] = b"sfenced";

/// See the module.
#[derive(Default)]
pub(crate) struct Fence(ArcSwap<BTreeSet<StoreId>>);

impl Fence {
    /// What a fenced store is told in place of a challenge. It is too short to be one.
    pub(crate) const NOTICE: &[u8] = &[0xff];

    pub(crate) fn load(&self, engine: &dyn Engine) -> storage::Result<()> {
        let Some(record) = engine.get(Keyspace::Raft, KEY)? else {
            return Ok(());
        };
        let damaged =
            || storage::Error::Corrupt("the record of abandoned nodes is damaged".to_owned());
        let mut reader = Reader::new(unseal(&record).ok_or_else(damaged)?);
        let stores = std::iter::from_fn(|| reader.varint().map(StoreId));
        self.0.store(Arc::new(stores.collect()));
        Ok(())
    }

    pub(crate) fn has(&self, store: StoreId) -> bool {
        self.0.load().contains(&store)
    }

    /// Durably. Only the store's loop calls it.
    pub(crate) fn add(&self, engine: &dyn Engine, stores: &[StoreId]) -> storage::Result<()> {
        if stores.iter().all(|store| self.has(*store)) {
            return Ok(());
        }
        let all: BTreeSet<StoreId> = self.0.load().iter().chain(stores).copied().collect();
        let mut record = Vec::new();
        for store in &all {
            put_varint(&mut record, store.0);
        }
        seal(&mut record, 0);
        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Raft, KEY, record);
        engine.write(batch)?;
        engine.sync()?;
        self.0.store(Arc::new(all));
        Ok(())
    }

    /// Why a store is refused.
    pub(crate) fn error(store: StoreId) -> Error {
        refused(format!(
            "node {store} was abandoned as lost, and its cluster has gone on without it"
        ))
        .hint("To use its machine again, start it with an empty data folder.")
    }
}
