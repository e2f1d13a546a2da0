//! A writer's part in foreign keys with PERIOD: see [`crate::dml::periods`].

use super::{Writer, found, regions};
use crate::direct::cursor::Reader;
use crate::direct::query::matches;
use crate::dml::MAX_RESTARTS;
use crate::dml::periods::{Gaps, period_of};
use crate::dml::prepared::{Incoming, Outgoing};
use txn::LockedRow;
use txn::kv::{Isolation, LockMode, Span};
use types::packed::Value;
use types::packed::multirange::Multirange;
use types::packed::range::is_range;
use types::{Datum, Result, SqlState};

impl Writer<'_> {
    /// Whether parents cover a child's values. They are kept from going away.
    pub(super) async fn keep_cover(
        &mut self,
        outgoing: &Outgoing,
        values: &[Datum],
    ) -> Result<bool> {
        Ok(!period_of(values)?.is_empty() && self.gaps(outgoing, values).await?.is_empty())
    }

    /// Whether a child needs a part of a parent's old values that no other row has taken over.
    pub(super) async fn uncovers_child(
        &mut self,
        incoming: &Incoming,
        old: &[Datum],
    ) -> Result<bool> {
        let mut keys = self.set.get(incoming.child.oid)?.outgoing.iter();
        let gaps = match keys.find(|it| it.key.oid == incoming.key.oid) {
            Some(outgoing) => self.gaps(outgoing, old).await?,
            None => period_of(old)?,
        };
        let (mut values, last) = (old.to_vec(), old.len() - 1);
        let column = &incoming.child.columns[incoming.key.columns[last]];
        let periods = match is_range(&column.sql_type) || gaps.is_empty() {
            true => Vec::from_iter(gaps.ranges().map(|it| it.pack())),
            false => vec![gaps.pack()],
        };
        for period in periods {
            values[last] = period;
            if let Some(child) = self.children(incoming, &values).await?.first()
                && !self.lose_children(incoming, &values).await?
            {
                // The error tells of that row, and the transaction may go on from a savepoint.
                self.txn.note_reads(vec![Span::of_key(child)])?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Locks the parents that overlap these values, and gives what they leave of the period.
    async fn gaps(&mut self, outgoing: &Outgoing, values: &[Datum]) -> Result<Multirange> {
        let Some(path) = self.path_to_parent(outgoing, values)? else {
            return period_of(values);
        };
        let (ctx, mode) = (self.ctx, LockMode::KeyShare);
        let mut gaps = Gaps::new(&outgoing.key, &outgoing.parent, path, values)?;
        for _ in 0..=MAX_RESTARTS {
            let (mut is_changed, mut conflict) = (false, None);
            let mut cursor = path.open(values, ctx, None)?;
            while let Some((key, seen)) = cursor.next(&mut Reader::Transaction(self.txn)).await? {
                ctx.pace().await?;
                if !matches(path, &seen, values, ctx)? {
                    continue;
                }
                let newest = match self.txn.lock_row(&key, mode, ctx.wait_policy()).await {
                    Ok(locked) => {
                        is_changed |= matches!(locked, LockedRow::Changed(_));
                        found(locked)
                    }
                    Err(error)
                        if self.txn.isolation() == Isolation::RepeatableRead
                            && error.state == SqlState::SERIALIZATION_FAILURE =>
                    {
                        conflict = Some(error);
                        found(self.txn.keep_key(&key, ctx.wait_policy()).await?)
                    }
                    Err(error) => return Err(error),
                };
                if !newest.map_or(Ok(false), |it| gaps.fill(&it, ctx))? {
                    self.txn.let_go(&key);
                } else if gaps.left.is_empty() {
                    return Ok(gaps.left);
                }
            }
            if let Some(error) = conflict {
                return Err(error);
            }
            // Who has shortened a parent may have given the rest to a new one.
            if !is_changed || !self.txn.raise_snapshot(self.set.spans()).await? {
                return Ok(gaps.left);
            }
        }
        Err(regions::moved_too_often())
    }
}
