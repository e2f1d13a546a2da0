//! The id of the session's transaction (`transaction_ids`), and the `xmin` of its rows.
//!
//! That `xmin` is the lower half of the id, if the transaction has one before its first row. Otherwise it is the gateway's number
//! (decision 41), and stays so when an id follows: a client may have been told it as the row's version.

use super::Session;
use crate::catalog::descriptor::Table;
use crate::cluster::require_version;
use crate::context::StatementContext;
use crate::instance::Instance;
use crate::transaction_ids::RunningId;
use parking_lot::Mutex;
use std::sync::Arc;
use txn::{ReadTime, TxnId};
use types::packed::id_snapshot::IdSnapshot;
use types::packed::xid::Xid;
use types::{Error, Release, Result, Timestamp};

/// Savepoints change nothing of it.
#[derive(Default)]
pub struct OwnId(Mutex<State>);

#[derive(Default)]
struct State {
    /// `None` between transactions.
    txn: Option<TxnId>,
    id: Option<u64>,
    /// `None` beside an id: the cluster has no register yet.
    running: Option<RunningId>,
    xmin: Option<Xid>,
    has_changed_rows: bool,
    /// The last that was read: a column's default asks for each row.
    snapshot: Option<(Timestamp, IdSnapshot)>,
}

impl OwnId {
    pub(super) fn begin_transaction(&self, txn: TxnId) {
        *self.0.lock() = State {
            txn: Some(txn),
            ..State::default()
        };
    }

    /// `is_kept`: it is committed or prepared.
    pub(super) fn end_transaction(&self, is_kept: bool) {
        let state = std::mem::take(&mut *self.0.lock());
        if let Some(mut running) = state.running {
            running.is_settled = is_kept;
        }
    }

    /// `None`: the transaction has not asked for one.
    pub(crate) fn get(&self) -> Option<u64> {
        self.0.lock().id
    }

    /// The same, if the register is to hear of its end.
    pub(super) fn running(&self) -> Option<u64> {
        self.0.lock().running.as_ref().map(|it| it.id)
    }

    /// Gives the transaction its id. Of calls that run side by side, the first to end counts.
    pub(crate) async fn assign(&self, instance: &Instance) -> Result<u64> {
        let asker = self.0.lock().txn;
        let new = instance.new_transaction_id().await?;
        let mut state = self.0.lock();
        let Some(txn) = asker.filter(|_| state.txn == asker) else {
            return Err(Error::unsupported("a transaction id in this place"));
        };
        if let Some(id) = state.id {
            return Ok(id);
        }
        let id = new.as_ref().map_or(txn.number().into(), |it| it.id);
        (state.id, state.running) = (Some(id), new);
        let half = Some(Xid::of(id.cast_signed())).filter(|it| it.0 > Xid::FROZEN.0);
        state.xmin = state.xmin.or(half);
        Ok(id)
    }

    /// As in PostgreSQL, the transaction's own id holds `xmin` back, and is not listed.
    pub(crate) async fn snapshot(&self, instance: &Instance, at: Timestamp) -> Result<IdSnapshot> {
        let last = self.0.lock().snapshot.clone();
        if let Some((_, known)) = last.filter(|(read_at, _)| *read_at == at) {
            return Ok(known);
        }
        let cluster = instance.cluster.get().cloned();
        require_version(cluster, Release::V0_2, "a snapshot of transaction ids").await?;
        let mut snapshot = instance.transaction_ids.snapshot(at).await?;
        let own = self.get();
        snapshot.running.retain(|id| Some(*id) != own);
        self.0.lock().snapshot = Some((at, snapshot.clone()));
        Ok(snapshot)
    }

    /// Of the transaction's rows, once that is decided.
    pub(crate) fn xmin(&self) -> Option<Xid> {
        self.0.lock().xmin
    }

    /// Decides it. `None`: that is not the session's transaction.
    pub(crate) fn fix_xmin(&self, txn: TxnId) -> Option<Xid> {
        let mut state = self.0.lock();
        (state.txn == Some(txn)).then(|| *state.xmin.get_or_insert(Xid(txn.number())))
    }

    pub(super) fn note_changed_rows(&self) {
        self.0.lock().has_changed_rows = true;
    }

    pub(crate) fn has_changed_rows(&self) -> bool {
        self.0.lock().has_changed_rows
    }
}

impl StatementContext {
    /// Before a statement writes rows. A program that stores snapshots, as PgQ does, concludes from them that all who had written by
    /// some time have ended. So in its database a writer has an id from then on, as in PostgreSQL (decision 95).
    pub(crate) async fn assign_id_to_writer(&self, table: &Table, txn: TxnId) -> Result<()> {
        let lacks_id = |own: &&OwnId| {
            let state = own.0.lock();
            state.txn == Some(txn) && state.id.is_none()
        };
        if self.catalog.stores_snapshots(table.database)
            && let Some(own) = self.effects.own_id().filter(lacks_id)
        {
            let (instance, _) = self.effects.session()?;
            Box::pin(own.assign(&instance)).await?;
        }
        Ok(())
    }
}

impl Session {
    /// Just before a transaction that has this id is committed or prepared.
    pub(super) async fn end_own_id(&mut self, id: u64) -> Result<()> {
        let (ids, mut limit) = (
            Arc::clone(&self.instance.transaction_ids),
            self.time_limit(),
        );
        let txn = &mut self.active_mut()?.txn;
        if txn.has_writes() {
            // It may have become read-only after it wrote, or have written temporary tables.
            txn.set_read_only(false);
            txn.set_read_time(ReadTime::Newest);
            return limit.run(ids.end_with(txn, id)).await;
        }
        // With a write of its own it could fail where one that only reads never does.
        let running = self.shared.own_id.0.lock().running.take();
        if let Some(running) = running {
            let _ = limit.run(running.end()).await;
        }
        Ok(())
    }
}
