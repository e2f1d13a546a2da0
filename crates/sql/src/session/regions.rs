//! How a statement on tables with regions begins without asking another region.
//!
//! **Locks.** Such a table's lock lies with its rows ([`writer_lock_key`]). A definition holds it until it has committed, so a
//! read timestamp of the catalog that is taken after the lock was granted holds that definition. It may have given the table
//! another key to lock: then the statement is planned again, and locks that.
//!
//! **Snapshots.** A statement that looks into one region of a table that is regional by row ([`Reach`]) takes its snapshot of that
//! region alone. If it looks for a unique key there, and the snapshot has it, no other region has. If not, it takes a snapshot of
//! the whole table before it runs.

use super::Session;
use super::prepared::{Plan, Prepared};
use crate::catalog::descriptor::ObjectId;
use crate::direct::regions::Reach;
use crate::table_codec::{LockOut, table_lock_key, writer_lock_key};
use txn::kv::{LockMode, Point, ReadScope, WaitPolicy};
use types::{Datum, Result, key};

/// Times that a table may get another key while a writer waits for its lock.
pub(super) const MAX_RELOCKS: usize = 10;

impl Session {
    /// [`txn::Transaction::begin_with`], and a catalog that holds all definitions from before the locks and the snapshot.
    pub(super) async fn begin_with(
        &mut self,
        tables: &[&[u8]],
        scope: ReadScope<'_>,
        point: Option<Point<'_>>,
    ) -> Result<()> {
        let policy = self.wait_policy();
        let txn = &mut self.active_mut()?.txn;
        let is_new = |key: &&[u8]| key::is_user_key(key) && !txn.holds(key, LockMode::KeyShare);
        let locks_apart = tables.iter().any(is_new);
        txn.begin_with(tables, policy, scope, point).await?;
        match locks_apart {
            true => Box::pin(self.see_definitions()).await,
            false => self.catch_up().await,
        }
    }

    /// Begins a statement that looks into one region first. `false`: it is none, and nothing is done.
    pub(super) async fn begin_near(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        tables: &[&[u8]],
    ) -> Result<bool> {
        let Some((reach, lock, has_condition)) = self.reach_of(prepared, params) else {
            return Ok(false);
        };
        let point = (reach.row.as_deref()).map(|key| Point {
            key,
            lock,
            has_condition,
        });
        let scope = ReadScope::Spans(std::slice::from_ref(&reach.scope));
        self.begin_with(tables, scope, point).await?;
        let txn = &mut self.active_mut()?.txn;
        if let Some(key) = &reach.unless_missing
            && txn.is_scoped()
            && !txn.sees(key).await?
        {
            txn.let_go(key);
            txn.widen_scope(ReadScope::Spans(prepared.spans())).await?;
            self.catch_up().await?;
        }
        Ok(true)
    }

    /// With how the statement locks its one row, if it has one, and [`Point::has_condition`].
    fn reach_of(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Option<(Reach, Option<LockMode>, bool)> {
        if prepared.calls.shares_snapshot {
            return None;
        }
        let (path, lock) = match &prepared.plan {
            Plan::Query { direct, .. } => direct.as_ref()?.path_and_lock()?,
            Plan::Change(plan) if plan.reads_no_other_rows() => plan.path_and_lock()?,
            _ => return None,
        };
        let reach = path.reach(params, &self.context_without_rows())?;
        Some((reach, lock, path.residual.is_some()))
    }

    /// Locks the tables of a statement that was planned again. The caller brings the catalog up to the shards' answers.
    pub(super) async fn lock_again(&mut self, tables: &[&[u8]]) -> Result<()> {
        let policy = self.wait_policy();
        for key in tables {
            let txn = &mut self.active_mut()?.txn;
            txn.lock(key, LockMode::KeyShare, policy).await?;
        }
        match tables.iter().any(|key| key::is_user_key(key)) {
            true => self.see_definitions().await,
            false => Ok(()),
        }
    }

    /// Keeps the tables that a statement writes from getting partitions.
    pub(super) async fn hold_partitions(&mut self, prepared: &Prepared) -> Result<()> {
        let (catalog, policy) = (prepared.catalog(), self.wait_policy());
        let roots = (prepared.written_tables().into_iter()).filter_map(|oid| catalog.table(oid));
        let mut levels = Vec::from_iter(roots.flat_map(|it| catalog.partition_tree(it)));
        levels.retain(|it| it.partitioning.is_some());
        for level in levels {
            let (txn, key) = (&mut self.active_mut()?.txn, table_lock_key(level.oid));
            txn.lock(&key, LockMode::Share, policy).await?;
        }
        Ok(())
    }

    /// Locks a table as its writers do, by its newest descriptor.
    pub(super) async fn lock_as_writer(&mut self, oid: ObjectId, policy: WaitPolicy) -> Result<()> {
        let mut held = None;
        for _ in 0..MAX_RELOCKS {
            let region = self.expr_settings.region.as_deref();
            let catalog = self.catalog();
            let wanted = catalog.table(oid).map(|it| writer_lock_key(it, region));
            let Some(key) = wanted.filter(|key| held.as_ref() != Some(key)) else {
                return Ok(());
            };
            let txn = &mut self.active_mut()?.txn;
            txn.lock(&key, LockMode::KeyShare, policy).await?;
            match key::is_user_key(&key) {
                true => self.see_definitions().await?,
                false => self.catch_up().await?,
            }
            held = Some(key);
        }
        Err(super::run::changed_too_often())
    }

    /// Locks a table against all writers, as a definition does.
    pub(super) async fn lock_out_writers(
        &mut self,
        oid: ObjectId,
        policy: WaitPolicy,
    ) -> Result<()> {
        let mut writers = LockOut::new(&self.active_mut()?.txn);
        loop {
            let txn = &mut self.active_mut()?.txn;
            txn.lock(&table_lock_key(oid), LockMode::Update, policy)
                .await?;
            self.catch_up().await?;
            let Some(table) = self.catalog().table(oid).cloned() else {
                return Ok(());
            };
            if writers
                .lock(&mut self.active_mut()?.txn, &table, policy)
                .await?
            {
                return Ok(());
            }
        }
    }
}
