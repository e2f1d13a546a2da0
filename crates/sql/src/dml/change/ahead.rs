//! The unique keys that a change of many rows will lock: see [`crate::dml::writer::ahead`].

use super::{Change, SetValue};
use crate::context::{ReadView, StatementContext};
use crate::direct::{AccessPath, convert};
use crate::dml::prepared::Prepared;
use crate::dml::writer::Writer;
use crate::dml::writer::ahead::{ROWS_AHEAD, unique_accesses};
use crate::table_codec::Access;
use futures::future::try_join_all;
use std::sync::Arc;
use txn::Remembered;
use txn::kv::{Key, LockMode};
use types::{Datum, Result, Row};

impl Change {
    /// For the next rows, each with what its query has found, as far as they can be locked.
    pub(super) async fn lock_keys_ahead<'r>(
        &self,
        target: &Prepared,
        writer: &mut Writer<'_>,
        next: impl Iterator<Item = (&'r Key, &'r [Datum])>,
        params: &[Datum],
    ) -> Result<()> {
        if !self.may_change_keys(target) || !writer.should_look_ahead(target) {
            return Ok(());
        }
        let next = Vec::from_iter(next.take(ROWS_AHEAD));
        let rows = Vec::from_iter(next.iter().map(|(key, _)| Key::clone(key)));
        writer
            .txn
            .lock_ahead(rows.clone(), self.first_mode())
            .await?;
        let changes =
            Vec::from_iter(next.into_iter().map_while(|(key, joined)| {
                self.foreseen_change(target, writer, key, joined, params)
            }));
        if !writer.lock_changes_ahead(target, &changes).await? {
            return Ok(());
        }
        // A row whose key changes needs a stronger lock than its first.
        let rekeyed = rows.into_iter().zip(&changes).filter(|(_, change)| {
            matches!(change, (Some(old), Some(new)) if !target.has_same_key(old, new))
        });
        let rekeyed: Vec<Key> = rekeyed.map(|(key, _)| key).collect();
        writer.txn.lock_ahead(rekeyed, self.mode).await
    }

    /// For executions with these parameters, of one row each: the statement's view, with those rows at hand. Rows that another part of
    /// the statement has locked are asked for as they are now, too.
    pub(super) async fn read_points_ahead(
        &self,
        target: &Prepared,
        writer: &mut Writer<'_>,
        path: &AccessPath,
        all: &[Row],
    ) -> Result<ReadView> {
        let mut view = writer.ctx.view.clone();
        if all.len() > 1 && writer.should_look_ahead(target) {
            view.shards = Arc::new(Remembered::new(view.shards));
            let keys = all
                .iter()
                .filter_map(|params| path.point_ahead(params, writer.ctx));
            let mut keys = Vec::from_iter(keys.map(Key::from));
            let reads = Vec::from_iter(keys.iter().map(|key| view.get(key)));
            try_join_all(reads).await?;
            keys.retain(|key| writer.txn.holds(key, LockMode::NoKeyUpdate));
            writer.txn.lock_ahead(keys, self.first_mode()).await?;
        }
        Ok(view)
    }

    /// How a row is locked that a cursor or a MERGE has found.
    pub(in crate::dml) fn mode(&self) -> LockMode {
        self.mode
    }

    /// A row that was locked ahead, as it is and as it will be.
    pub(in crate::dml) fn foreseen_change(
        &self,
        target: &Prepared,
        writer: &Writer<'_>,
        key: &Key,
        joined: &[Datum],
        params: &[Datum],
    ) -> Option<(Option<Row>, Option<Row>)> {
        let value = writer.txn.found_ahead(key, LockMode::NoKeyUpdate)??;
        let old = target.stored_row(key, &value).ok()?;
        let new = match self.sets.is_empty() {
            true => None,
            false => Some(self.foreseen(target, &old, joined, params, writer.ctx)?),
        };
        Some((Some(old), new))
    }

    fn may_change_keys(&self, target: &Prepared) -> bool {
        let is_set = |position: &usize| self.sets.iter().any(|(own, _)| own == position);
        unique_accesses(target).any(|access| match access {
            Access::Primary => {
                (target.table.primary_key.iter()).any(|it| it.columns.iter().any(is_set))
            }
            Access::Secondary(at) => {
                self.sets.is_empty() || target.indexes[at].reads.iter().any(is_set)
            }
        })
    }

    fn foreseen(
        &self,
        target: &Prepared,
        old: &Row,
        joined: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Row> {
        let mut new = old.clone();
        for (position, value) in &self.sets {
            let value = match value {
                SetValue::Value(value) => value.foreseen(old, params, ctx),
                SetValue::Joined { column, cast } => {
                    let value = joined.get(*column)?.clone();
                    match cast {
                        Some(cast) if cast.rules.is_some() => None,
                        Some(cast) => convert(value, cast, ctx).ok(),
                        None => Some(value),
                    }
                }
                SetValue::Default | SetValue::Row(..) => None,
            };
            // The keys of other columns can still be told.
            if let Some(value) = value {
                new[*position] = value;
            }
        }
        target.complete_change(Some(old), &mut new, ctx).ok()?;
        Some(new)
    }
}
