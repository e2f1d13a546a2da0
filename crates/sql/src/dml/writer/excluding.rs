//! A writer's part in EXCLUDE constraints: see [`crate::dml::exclusion`].

use super::{Pending, Writer};
use crate::context::ReadView;
use crate::dml::exclusion::Excluder;
use crate::dml::prepared::Prepared;
use txn::kv::{Isolation, Key, LockMode};
use types::{Datum, Error, Result, Row, SqlState};

impl Writer<'_> {
    /// The row under `key` is about to get an entry with these values.
    pub(super) async fn enter_group(
        &mut self,
        prepared: &Prepared,
        index: usize,
        excluder: &Excluder,
        values: &[Datum],
        key: &Key,
    ) -> Result<()> {
        excluder.refuse_empty_period(values)?;
        self.lock_group(excluder, values).await?;
        match excluder.is_deferrable() {
            true => self.check_later(prepared, index, key.clone()),
            false => {
                self.require_no_conflict(prepared, index, excluder, values, key)
                    .await?
            }
        }
        Ok(())
    }

    /// A row is about to lose its entry.
    pub(super) async fn leave_group(
        &mut self,
        prepared: &Prepared,
        index: usize,
        row: &Row,
        entry: &[u8],
    ) -> Result<()> {
        let values = prepared.index_values(index, row, self.ctx)?;
        let (Some(excluder), Some(values)) = (&prepared.indexes[index].excluder, values) else {
            return Ok(());
        };
        self.lock_group(excluder, &values).await?;
        // An entry that was never checked may have stood between two that conflict.
        if excluder.is_deferrable()
            && self.txn.has_written(entry)?
            && let Some(view) = self.view_of_group(excluder, &values).await?
            && let Some(next) = excluder.next_to(&view, &values, entry, self.ctx).await?
        {
            self.check_later(prepared, index, next);
        }
        Ok(())
    }

    /// For ON CONFLICT: the key of a row that keeps this one out. Until the transaction ends no other one brings one.
    pub async fn excluding_row(
        &mut self,
        prepared: &Prepared,
        index: usize,
        row: &Row,
    ) -> Result<Option<Key>> {
        let values = prepared.index_values(index, row, self.ctx)?;
        let (Some(excluder), Some(values)) = (&prepared.indexes[index].excluder, values) else {
            return Ok(None);
        };
        self.lock_group(excluder, &values).await?;
        let Some(view) = self.view_of_group(excluder, &values).await? else {
            return Ok(None);
        };
        let found = excluder.conflict(&view, &values, None, self.ctx).await?;
        // Nothing may be left undone for a row that the snapshot does not have.
        if let Some(key) = &found
            && self.txn.isolation() != Isolation::ReadCommitted
            && self.txn.get(key).await? != view.get(key).await?
        {
            return Err(Error::new(
                SqlState::SERIALIZATION_FAILURE,
                "could not serialize access due to concurrent update",
            ));
        }
        Ok(found)
    }

    /// The group of the values is locked.
    pub(super) async fn require_no_conflict(
        &mut self,
        prepared: &Prepared,
        index: usize,
        excluder: &Excluder,
        values: &[Datum],
        key: &Key,
    ) -> Result<()> {
        let Some(view) = self.view_of_group(excluder, values).await? else {
            return Ok(());
        };
        let Some(other) = excluder
            .conflict(&view, values, Some(key), self.ctx)
            .await?
        else {
            return Ok(());
        };
        // An entry has a value that is equal to the row's, not always the same.
        let stored = view.get(&other).await?;
        let stored = stored.ok_or_else(|| Error::internal("an entry without its row"))?;
        let row = prepared.codec.decode_whole_row(&stored)?;
        let existing =
            crate::waiting::settled(self.ctx, |ctx| prepared.index_values(index, &row, ctx))
                .await?;
        Err(excluder.violation(values, &existing.unwrap_or_default(), self.ctx))
    }

    fn check_later(&mut self, prepared: &Prepared, index: usize, at: Key) {
        let table = prepared.table.oid;
        self.pending.push_back(Pending::Unique { table, index, at });
    }

    async fn lock_group(&mut self, excluder: &Excluder, values: &[Datum]) -> Result<()> {
        for group in excluder.group(values) {
            let policy = self.ctx.wait_policy();
            self.txn
                .lock(&group.start, LockMode::Update, policy)
                .await?;
        }
        Ok(())
    }

    /// What is committed in it by now, with the transaction's own writes; `None` if the values have no group.
    async fn view_of_group(
        &mut self,
        excluder: &Excluder,
        values: &[Datum],
    ) -> Result<Option<ReadView>> {
        let group = excluder.group(values);
        match group.is_empty() {
            true => Ok(None),
            false => self.newest_view_of(&group).await.map(Some),
        }
    }
}
