//! The rows and unique keys that the next actions of a MERGE will lock: see [`crate::dml::writer::ahead`].

use super::Merge;
use crate::dml::Work;
use crate::dml::prepared::Prepared;
use crate::dml::writer::Writer;
use crate::dml::writer::ahead::ROWS_AHEAD;
use std::collections::BTreeMap;
use txn::kv::{Key, LockMode};
use types::{Datum, Result, Row};

impl Merge {
    /// `next`: what the query has found.
    pub(super) async fn lock_ahead(
        &self,
        target: &Prepared,
        writer: &mut Writer<'_>,
        next: &[(Option<Key>, Row)],
        params: &[Datum],
    ) -> Result<()> {
        let next = &next[..next.len().min(ROWS_AHEAD)];
        let mut matched: BTreeMap<LockMode, Vec<Key>> = BTreeMap::new();
        for (key, row) in next {
            if let Some(Work::Change(change)) = self.action(row).map(|it| &it.work) {
                matched
                    .entry(change.mode())
                    .or_default()
                    .extend(key.clone());
            }
        }
        for (mode, keys) in matched {
            writer.txn.lock_ahead(keys, mode).await?;
        }
        let changes = Vec::from_iter(next.iter().map_while(|(key, row)| {
            let all = Vec::from_iter(params.iter().take(self.own).chain(row).cloned());
            match &self.action(row)?.work {
                Work::Insert(insert) => Some((None, insert.foreseen(target, &all, writer.ctx))),
                Work::Change(change) => {
                    change.foreseen_change(target, writer, key.as_ref()?, &[], &all)
                }
                Work::Merge(_) => None,
            }
        }));
        writer.lock_changes_ahead(target, &changes).await.map(drop)
    }
}
