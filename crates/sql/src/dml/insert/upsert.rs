//! Writing the rows of an INSERT with ON CONFLICT.
//!
//! At a node without the lease a row takes up to four exchanges. So the keys of many rows are tried together first
//! ([`crate::dml::writer::ahead`]).

use super::conflict::{self, Action, Conflict, Replacement};
use super::{Written, xmax};
use crate::access::policy;
use crate::dml::DmlPlan;
use crate::dml::images::Changed;
use crate::dml::prepared::Prepared;
use crate::dml::writer::Writer;
use crate::dml::writer::ahead::{ROWS_AHEAD, unique_accesses};
use crate::query::Runtime;
use crate::table_codec::Access;
use txn::kv::{Isolation, Key, LockMode};
use types::{Datum, Result, Row};

impl Conflict {
    /// Whether rows may be computed before those in front of them are written.
    pub(super) fn can_look_ahead(&self, plan: &DmlPlan, writer: &Writer<'_>) -> bool {
        let is_plain = |(_, value): &(usize, Replacement)| matches!(value, Replacement::Value(it) if !it.scalar().is_volatile());
        plan.guard.is_none()
            && writer.can_look_ahead(&plan.target)
            && match &self.action {
                // At other levels a key that the row never comes to could fail it.
                Action::Nothing => writer.txn.isolation() == Isolation::ReadCommitted,
                Action::Update { sets, .. } => {
                    self.arbiters.len() == 1 && sets.iter().all(is_plain)
                }
            }
    }

    /// Only where it [can look ahead](Conflict::can_look_ahead).
    pub(super) async fn write_all(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        rows: Vec<Row>,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let mut rows = rows.into_iter().peekable();
        while rows.peek().is_some() {
            let mut next: Vec<Row> = rows.by_ref().take(ROWS_AHEAD).collect();
            let free = match next.len() {
                1 => Vec::new(),
                _ => Box::pin(self.lock_ahead(&plan.target, writer, &mut next, params)).await?,
            };
            for row in next {
                writer.ctx.pace().await?;
                (self.write(plan, writer, runtime, row, params, written)).await?;
            }
            // A row may have been left out for one before it.
            free.iter().rev().for_each(|key| writer.txn.let_go(key));
        }
        Ok(())
    }

    /// Inserts a row, or acts on the one in its way.
    pub(super) async fn write(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        mut row: Row,
        params: &[Datum],
        written: &mut Written,
    ) -> Result<()> {
        let (ctx, target) = (writer.ctx, &plan.target);
        if let Some(guard) = &plan.guard {
            let allowed = (guard.inserted).require(target, &row, policy::Rows::New, ctx, runtime);
            Box::pin(allowed).await?;
        }
        if target.waits {
            Box::pin(writer.settle_calls(target, None, Some(&row))).await?;
        }
        target.complete(&mut row, ctx)?;
        let (key, old, new) = match conflict::find(target, writer, self, &row).await? {
            Some(key) => {
                let touched = &written.touched;
                match conflict::act(plan, writer, runtime, self, &key, row, params, touched).await?
                {
                    Some((key, old, new)) => (key, Some(old), new),
                    None => return Ok(()),
                }
            }
            None => {
                let (key, new) = writer.insert(target, row).await?;
                (key, None, new)
            }
        };
        if self.updates() {
            written.touched.insert(&key, writer.txn)?;
        }
        let (changed, xmax) = match &old {
            Some(old) => (Changed::updated(old, &new), &xmax::UPDATED),
            None => (Changed::inserted(&new), &xmax::INSERTED),
        };
        (plan.give(&mut written.result, changed, xmax, params, writer)).await
    }

    /// Takes out the rows that DO NOTHING leaves out for stored ones, and gives the keys that it has locked for the others.
    async fn lock_ahead(
        &self,
        target: &Prepared,
        writer: &mut Writer<'_>,
        rows: &mut Vec<Row>,
        params: &[Datum],
    ) -> Result<Vec<Key>> {
        if !writer.should_look_ahead(target) {
            return Ok(Vec::new());
        }
        // What is wrong with a row is said when its turn comes.
        let proposed = writer.foresee_inserts(target, rows).await?;
        if proposed.len() < rows.len() {
            return Ok(Vec::new());
        }
        let before = writer.txn.locks_asked();
        let free = match self.updates() {
            true => (self.try_updates(target, writer, proposed, params).await?).then(Vec::new),
            false => self.try_inserts(target, writer, proposed, rows).await?,
        };
        if free.is_none() {
            writer.txn.unlock_since(before);
        }
        Ok(free.unwrap_or_default())
    }

    fn accesses(&self) -> impl Iterator<Item = Access> {
        let arbiters = self.arbiters.iter();
        arbiters.map(|it| it.map_or(Access::Primary, Access::Secondary))
    }

    /// For DO NOTHING; `None` if a lock was not to be had.
    async fn try_inserts(
        &self,
        target: &Prepared,
        writer: &mut Writer<'_>,
        proposed: Vec<Row>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<Key>>> {
        let mut asked = Vec::new();
        for access in unique_accesses(target) {
            let is_arbiter = self.accesses().any(|it| it == access);
            for (number, row) in proposed.iter().enumerate() {
                // A lock that is there already could not be made weak again.
                let key = writer.unique_key(target, access, row);
                let key = key.filter(|key| !writer.txn.has_asked(key));
                asked.extend(key.map(|key| (key, number, is_arbiter)));
            }
        }
        let keys: Vec<Key> = asked.iter().map(|(key, ..)| key.clone()).collect();
        let Some(stored) = writer.try_keys(&keys, LockMode::Exclusive).await? else {
            return Ok(None);
        };
        let mut is_taken = vec![false; proposed.len()];
        for ((_, number, is_arbiter), stored) in asked.iter().zip(&stored) {
            is_taken[*number] |= *is_arbiter && stored.is_some();
        }
        let mut free = Vec::new();
        for ((key, number, _), stored) in asked.into_iter().zip(&stored) {
            match is_taken[number] || stored.is_some() {
                true => writer.txn.let_go(&key),
                false => free.push(key),
            }
        }
        let mut is_taken = is_taken.into_iter();
        rows.retain(|_| is_taken.next() == Some(false));
        Ok(Some(free))
    }

    /// For DO UPDATE; `false` if a lock was not to be had.
    async fn try_updates(
        &self,
        target: &Prepared,
        writer: &mut Writer<'_>,
        proposed: Vec<Row>,
        params: &[Datum],
    ) -> Result<bool> {
        let (Action::Update { mode, .. }, Some(access)) = (&self.action, self.accesses().next())
        else {
            return Ok(true);
        };
        let keyed = proposed.into_iter();
        let keyed = keyed.filter_map(|row| Some((writer.unique_key(target, access, &row)?, row)));
        let (keys, proposed): (Vec<Key>, Vec<Row>) = keyed.unzip();
        let Some(stored) = writer.try_keys(&keys, LockMode::NoKeyUpdate).await? else {
            return Ok(false);
        };
        let (mut changes, mut met, mut meeting) = (Vec::new(), Vec::new(), Vec::new());
        for ((key, row), stored) in keys.into_iter().zip(proposed).zip(stored) {
            let Some(value) = stored else {
                changes.push((None, Some(row)));
                continue;
            };
            meeting.push(row);
            met.push(match access {
                Access::Primary => key,
                Access::Secondary(_) => target.codec.row_key_of_entry(&key, &value).into(),
            });
        }
        let Some(stored) = writer.try_keys(&met, *mode).await? else {
            return Ok(false);
        };
        for ((key, row), value) in met.iter().zip(meeting).zip(stored) {
            if let Some(value) = value {
                let old = target.stored_row(key, &value)?;
                let new = self.foreseen(target, writer, &old, row, params);
                changes.extend(new.map(|new| (Some(old), Some(new))));
            }
        }
        writer.lock_changes_ahead(target, &changes).await
    }

    /// What DO UPDATE makes of a row, if it has no condition.
    fn foreseen(
        &self,
        target: &Prepared,
        writer: &Writer<'_>,
        old: &Row,
        proposed: Row,
        params: &[Datum],
    ) -> Option<Row> {
        let Action::Update {
            sets,
            condition: None,
            ..
        } = &self.action
        else {
            return None;
        };
        let (mut new, both) = (old.clone(), [old.clone(), proposed].concat());
        for (position, value) in sets {
            let Replacement::Value(value) = value else {
                return None;
            };
            new[*position] = value.foreseen(&both, params, writer.ctx)?;
        }
        target
            .complete_change(Some(old), &mut new, writer.ctx)
            .ok()?;
        Some(new)
    }
}
