//! The unique keys that a change of many rows will lock: see [`crate::dml::writer::ahead`].

use super::{Change, SetValue};
use crate::context::StatementContext;
use crate::direct::convert;
use crate::dml::prepared::Prepared;
use crate::dml::writer::Writer;
use crate::dml::writer::ahead::{ROWS_AHEAD, unique_accesses};
use crate::table_codec::Access;
use txn::kv::Key;
use types::{Datum, Result, Row};

impl Change {
    /// For the next rows, each with what its query has found, as far as they have come with their locks.
    pub(super) async fn lock_keys_ahead<'r>(
        &self,
        target: &Prepared,
        writer: &mut Writer<'_>,
        next: impl Iterator<Item = (&'r Key, &'r [Datum])>,
        params: &[Datum],
    ) -> Result<()> {
        if !writer.can_look_ahead(target) || !self.may_change_keys(target) {
            return Ok(());
        }
        let change = |(key, joined): (&Key, &[Datum])| {
            let value = writer.txn.found_ahead(key, self.first_mode())??;
            let old = target.stored_row(key, &value).ok()?;
            let new = match self.sets.is_empty() {
                true => None,
                false => Some(self.foreseen(target, &old, joined, params, writer.ctx)?),
            };
            Some((key.clone(), (Some(old), new)))
        };
        let (rows, changes): (Vec<_>, Vec<_>) = next.take(ROWS_AHEAD).map_while(change).unzip();
        if !writer.lock_changes_ahead(target, &changes).await? {
            return Ok(());
        }
        // A row whose key changes needs a stronger lock than its first.
        let rekeyed = rows.into_iter().zip(&changes).filter(|(_, change)| {
            matches!(change, (Some(old), Some(new)) if !target.has_same_key(old, new))
        });
        let rekeyed: Vec<Key> = rekeyed.map(|(key, _)| key).collect();
        let rekeyed = writer.txn.far_rows(rekeyed, self.mode);
        writer.txn.lock_ahead(rekeyed, self.mode).await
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
