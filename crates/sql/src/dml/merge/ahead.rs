//! The rows and unique keys that the next actions of a MERGE will lock: see [`crate::dml::writer::ahead`].

use super::Merge;
use crate::dml::Work;
use crate::dml::prepared::Prepared;
use crate::dml::writer::Writer;
use crate::dml::writer::ahead::ROWS_AHEAD;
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
        let matched = |(key, row): &(Option<Key>, Row)| match &self.action(row)?.work {
            Work::Change(change) => Some((key.clone()?, change.mode())),
            _ => None,
        };
        // The query has locked them so.
        let held = LockMode::NoKeyUpdate;
        let rows = Vec::from_iter(next.iter().filter_map(matched).map(|(key, _)| key));
        writer.txn.lock_ahead(rows, held).await?;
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
        if !writer.lock_changes_ahead(target, &changes).await? {
            return Ok(());
        }
        let mut weak = Vec::from_iter(next[..changes.len()].iter().filter_map(matched));
        weak.retain(|(_, mode)| *mode > held);
        for alike in Vec::from_iter(weak.chunk_by(|a, b| a.1 == b.1)) {
            let rows = Vec::from_iter(alike.iter().map(|(key, _)| key.clone()));
            if !writer.strengthen_ahead(&rows, alike[0].1).await? {
                break;
            }
        }
        Ok(())
    }
}
