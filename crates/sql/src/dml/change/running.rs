//! Carrying a change out: rows are found, locked, looked at again, and written.

use super::{Change, Find, SetValue};
use crate::context::{ReadView, StatementContext};
use crate::direct::access::AccessPath;
use crate::direct::convert;
use crate::direct::cursor::Reader;
use crate::direct::query::matches;
use crate::direct::rivals::{Paths, Wanted};
use crate::direct::sets::ROWS_BEFORE_FOLDING;
use crate::dml::images::Changed;
use crate::dml::insert::Rows;
use crate::dml::join_search::{Found, JoinSearch};
use crate::dml::writer::ahead::ROWS_AHEAD;
use crate::dml::writer::{Writer, found};
use crate::dml::{DmlPlan, DmlResult, MAX_RESTARTS};
use crate::explain::profile::Timer;
use crate::query::Runtime;
use std::borrow::Cow;
use txn::LockedRow;
use txn::kv::{Isolation, Key, LockMode, WaitPolicy};
use types::{Datum, Error, Result, Row, SqlState, Timestamp};

/// Rows that are found before the first of them is changed.
const FOUND_AT_ONCE: usize = 4096;

impl Change {
    /// The columns that it sets.
    pub(in crate::dml) fn updated(&self) -> Vec<usize> {
        self.sets.iter().map(|(position, _)| *position).collect()
    }

    pub(in crate::dml) async fn run(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let mut result = DmlResult::default();
        match &self.find {
            Find::Direct { path, wanted } => {
                let Some(each) = &self.each else {
                    let view = &writer.ctx.view;
                    self.run_direct(
                        plan,
                        writer,
                        runtime,
                        view,
                        path,
                        wanted,
                        params,
                        &mut result,
                    )
                    .await?;
                    return Ok(result);
                };
                // Its later executions read at the first snapshot.
                writer.newer = None;
                let parts = writer.ctx.parts.as_ref();
                let rows = parts.and_then(|parts| parts.returned(each.slot()));
                let rows = rows.ok_or_else(|| Error::internal("a part has not run"))?;
                for rows in rows.chunks(ROWS_AHEAD) {
                    let all = Vec::from_iter(rows.iter().map(|row| each.parameters(params, row)));
                    let view =
                        Box::pin(self.read_points_ahead(&plan.target, writer, path, &all)).await?;
                    for params in &all {
                        self.run_direct(
                            plan,
                            writer,
                            runtime,
                            &view,
                            path,
                            wanted,
                            params,
                            &mut result,
                        )
                        .await?;
                    }
                }
            }
            Find::View(query) => {
                let mut rows = Rows::of(query, params, writer.ctx, writer.txn, runtime).await?;
                let mut changed = txn::KeySet::default();
                while let Some(row) = rows.next().await? {
                    let old = plan.target.row_of_live(&row);
                    let key = match (&plan.target.remote, row.get(plan.target.live.len())) {
                        // A join may find a row several times.
                        (Some(_), Some(Datum::Bytea(key)))
                            if !changed.insert(key, writer.txn)? =>
                        {
                            continue;
                        }
                        (Some(_), Some(Datum::Bytea(key))) => key.clone(),
                        _ => Key::new(),
                    };
                    self.apply(
                        plan,
                        &self.sets,
                        writer,
                        runtime,
                        &key,
                        old,
                        None,
                        &row,
                        params,
                        &mut result,
                    )
                    .await?;
                }
            }
            Find::Current(_) => {
                let (key, params) = match params.split_last() {
                    Some((Datum::Bytea(key), params)) => (key, params),
                    Some((Datum::Null, _)) => return Ok(result),
                    _ => return Err(Error::internal("a cursor's row without its key")),
                };
                let table = &plan.target.table;
                // With ONLY, the cursor may stand on the row of a child.
                if table.is_inherited()
                    && plan.target.routing.is_none()
                    && !key.starts_with(&types::key::table_prefix(table.data_id))
                {
                    return Ok(result);
                }
                let policy = writer.ctx.wait_policy();
                let locked = writer.txn.lock_and_get(key, self.mode, policy).await?;
                if let Some(value) = found(locked) {
                    let old = plan.target.stored_row(key, &value)?;
                    if let Some(guard) = &plan.guard
                        && Box::pin(guard.stored.unmet(&old, writer.ctx, runtime))
                            .await?
                            .is_some()
                    {
                        return Ok(result);
                    }
                    let given = &mut result;
                    self.apply(
                        plan,
                        &self.sets,
                        writer,
                        runtime,
                        key,
                        old,
                        None,
                        &[],
                        params,
                        given,
                    )
                    .await?;
                }
            }
            Find::Query(query, identity) => {
                let search = JoinSearch {
                    query,
                    identity,
                    mode: self.mode,
                    has_action: None,
                    is_from_source: None,
                };
                let joined = search.run(plan, writer, runtime, params).await?;
                self.change_joined(plan, writer, runtime, joined, params, &mut result)
                    .await?;
            }
        }
        Ok(result)
    }

    #[expect(clippy::too_many_arguments, reason = "the parts of one step")]
    async fn run_direct(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        view: &ReadView,
        path: &AccessPath,
        wanted: &[usize],
        params: &[Datum],
        result: &mut DmlResult,
    ) -> Result<()> {
        let ctx = writer.ctx;
        let chosen = path.cheapest(Wanted::default(), params, ctx).await;
        let paths: Paths<'_> = chosen
            .paths
            .iter()
            .map(|it| it.for_execution(params, ctx))
            .collect();
        paths.iter().for_each(|path| ctx.note_scan(path));
        let scan = ctx.timer();
        if !plan.is_part(ctx)
            && let [path] = &paths[..]
            && let Some(key) = path.near_primary_point(params, ctx)
        {
            // What is not in this region may be in another.
            let is_only_place = !path.codec.is_scattered(path.access);
            let Some(key) = key? else {
                self.end_scan(scan, 0, 0);
                return Ok(());
            };
            let (mode, policy) = (self.first_mode(), WaitPolicy::SkipLocked);
            let locked = match writer.txn.lock_row(&key, mode, policy).await {
                // Committed after the transaction's snapshot, which may have no such row at all.
                Err(error) if is_too_new(writer, &error) => {
                    if writer.txn.get(&key).await?.is_some() {
                        return Err(error);
                    }
                    writer.txn.let_go(&key);
                    LockedRow::Unchanged(None)
                }
                locked => locked?,
            };
            // If another transaction has it, what the snapshot shows says whether it is to be waited for.
            let is_skipped = locked == LockedRow::Skipped;
            let value = found(locked);
            if value.is_none() && !is_skipped && is_only_place {
                self.end_scan(scan, 0, 0);
                return Ok(());
            }
            if let Some(value) = value {
                let old = plan.target.stored_row(&key, &value)?;
                if let Some(residual) = &path.residual
                    && !residual.holds(&old, params, ctx)?
                {
                    writer.txn.let_go(&key);
                    self.end_scan(scan, 0, 1);
                    return Ok(());
                }
                self.end_scan(scan, 1, 0);
                let key = Key::from(key);
                let held = Some(mode);
                let done = self.apply(
                    plan,
                    &self.sets,
                    writer,
                    runtime,
                    &key,
                    old,
                    held,
                    &[],
                    params,
                    result,
                );
                if done.await? {
                    return Ok(());
                }
            }
        }
        for pass in 0..=MAX_RESTARTS {
            let found = self.run_pass(
                plan, writer, runtime, view, &paths, wanted, params, result, pass,
            );
            // A row that has gone may only have got another primary key: the newest snapshot tells.
            let is_gone = found.await?;
            // Values that were computed once have served the earlier rows, and must fit the later ones.
            let is_bound = result.assigned.iter().any(Option::is_some);
            if !is_gone || is_bound || !plan.reads_alone(ctx) || !writer.look_again().await? {
                break;
            }
            let newer = writer.newest_context()?;
            if !Box::pin(newer.has_same_constants(params)).await {
                break;
            }
            writer.go_on_with(newer);
        }
        Ok(())
    }

    /// Finds rows and changes them. In passes after the first, only those that were neither written nor refused. Returns
    /// whether one was gone when its lock was granted.
    #[expect(clippy::too_many_arguments, reason = "the parts of one step")]
    async fn run_pass(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        view: &ReadView,
        paths: &Paths<'_>,
        wanted: &[usize],
        params: &[Datum],
        result: &mut DmlResult,
        pass: usize,
    ) -> Result<bool> {
        let ctx = writer.ctx;
        let mut is_gone = false;
        let (mut keys, mut row) = (Vec::new(), Vec::new());
        let (mut scan, mut kept, mut removed) = (ctx.timer(), 0, 0);
        let mut paths = paths.iter();
        let Some(mut path) = paths.next() else {
            self.end_scan(scan, 0, 0);
            return Ok(false);
        };
        let mut cursor = path.open(params, ctx, None)?;
        // An earlier part of the statement may have raised the transaction's snapshot.
        let at = match plan.is_part(ctx) && pass == 0 {
            true => ctx.view.at,
            false => writer.txn.read_timestamp()?,
        };
        // What other parts of a WITH have written is not seen. The view of a step has the writes of the earlier ones.
        let mut view = plan.is_part(ctx).then(|| ReadView { at, ..view.clone() });
        loop {
            let mut reader = match &view {
                Some(view) => Reader::View(view),
                None => Reader::Transaction(writer.txn),
            };
            let next = cursor.next(&mut reader).await?;
            if let Some((key, value)) = &next {
                ctx.pace().await?;
                if let Some(residual) = &path.residual {
                    path.codec.decode_into(&mut row, value, wanted)?;
                    if !residual.holds(&row, params, ctx)? {
                        removed += 1;
                        continue;
                    }
                }
                if pass == 0 || !(writer.txn.has_written(key)? || writer.refused.contains(key)?) {
                    // A copy, which does not keep the page that it was read in.
                    keys.push(Key::copy_from_slice(key));
                }
                if keys.len() < FOUND_AT_ONCE {
                    continue;
                }
                if view.is_none() {
                    // A change may move a row to where the scan has not been yet.
                    view = Some(ReadView {
                        at,
                        overlay: writer.txn.overlay(),
                        ..ctx.view.clone()
                    });
                }
            } else if let Some(next) = paths.next() {
                (path, cursor) = (next, next.open(params, ctx, None)?);
                continue;
            }
            let changing = ctx.timer();
            is_gone |= self
                .change_found(plan, writer, runtime, path, &keys, at, params, result)
                .await?;
            scan.leave_out(changing);
            kept += keys.len();
            if next.is_none() {
                self.end_scan(scan, kept, removed);
                return Ok(is_gone);
            }
            keys.clear();
        }
    }

    /// Locks and changes rows. Returns whether one was gone when its lock was granted.
    #[expect(clippy::too_many_arguments, reason = "the parts of one step")]
    async fn change_found(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        path: &AccessPath,
        keys: &[Key],
        seen_at: Timestamp,
        params: &[Datum],
        result: &mut DmlResult,
    ) -> Result<bool> {
        let ctx = writer.ctx;
        let mut is_gone = false;
        let sets = self.sets_for(keys.len(), params, ctx);
        for (number, key) in keys.iter().enumerate() {
            ctx.pace().await?;
            ctx.expect_rows(keys.len() - number);
            let mut mode = self.first_mode();
            let next = writer.txn.far_rows(keys[number..].iter().cloned(), mode);
            writer.txn.lock_ahead(next, mode).await?;
            if number.is_multiple_of(ROWS_AHEAD) && keys.len() > 1 {
                let next = keys[number..].iter().map(|key| (key, &[][..]));
                Box::pin(self.lock_keys_ahead(&plan.target, writer, next, params)).await?;
            }
            if is_written(writer, key)? {
                continue;
            }
            loop {
                let policy = ctx.wait_policy();
                let value = match writer.txn.lock_seen_row(key, mode, policy, seen_at).await? {
                    LockedRow::Unchanged(Some(value)) => value,
                    LockedRow::Changed(Some(value)) if matches(path, &value, params, ctx)? => value,
                    other => {
                        is_gone |= other == LockedRow::Changed(None);
                        writer.txn.let_go(key);
                        break;
                    }
                };
                let old = plan.target.stored_row(key, &value)?;
                let held = Some(mode);
                let done = self.apply(
                    plan,
                    &sets,
                    writer,
                    runtime,
                    key,
                    old,
                    held,
                    &[],
                    params,
                    result,
                );
                if done.await? {
                    break;
                }
                mode = self.mode;
            }
        }
        Ok(is_gone)
    }

    fn end_scan(&self, scan: Timer<'_>, rows: usize, removed: usize) {
        if let Find::Direct { path, .. } = &self.find {
            scan.end_scan(path, rows, removed);
        }
    }

    /// The assignments for so many rows.
    fn sets_for(
        &self,
        rows: usize,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Cow<'_, [(usize, SetValue)]> {
        let mut sets = Cow::Borrowed(&self.sets[..]);
        if rows > ROWS_BEFORE_FOLDING as usize {
            for (_, value) in sets.to_mut() {
                if let SetValue::Value(value) = value {
                    value.fold(params, ctx);
                }
            }
        }
        sets
    }

    /// How a row is locked first. Many programs write all columns of a row: what counts is whether its key changes.
    pub(in crate::dml) fn first_mode(&self) -> LockMode {
        match self.sets.is_empty() {
            true => self.mode,
            false => LockMode::NoKeyUpdate,
        }
    }

    /// Changes rows that a query has found, and that are locked.
    async fn change_joined(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        mut pages: Found,
        params: &[Datum],
        result: &mut DmlResult,
    ) -> Result<()> {
        let sets_joined = (self.sets.iter()).any(|(_, it)| matches!(it, SetValue::Joined { .. }));
        while !pages.is_empty() {
            let rows = pages.pop_page()?.into_iter();
            let rows = Vec::from_iter(rows.filter_map(|(key, row)| Some((key?, row))));
            let sets = self.sets_for(rows.len(), params, writer.ctx);
            for (number, (key, joined)) in rows.iter().enumerate() {
                writer.ctx.pace().await?;
                writer.ctx.expect_rows(rows.len() - number);
                let next = rows[number..].iter().map(|(key, _)| key.clone());
                let next = writer.txn.far_rows(next, self.mode);
                writer.txn.lock_ahead(next, self.mode).await?;
                if number.is_multiple_of(ROWS_AHEAD) && rows.len() > 1 {
                    let next = rows[number..].iter().map(|(key, row)| (key, &row[..]));
                    Box::pin(self.lock_keys_ahead(&plan.target, writer, next, params)).await?;
                }
                if is_written(writer, key)? {
                    continue;
                }
                if sets_joined {
                    writer.require_as_found(key)?;
                }
                let policy = writer.ctx.wait_policy();
                let locked = writer.txn.lock_and_get(key, self.mode, policy).await?;
                if let Some(value) = found(locked) {
                    let old = plan.target.stored_row(key, &value)?;
                    self.apply(
                        plan, &sets, writer, runtime, key, old, None, joined, params, result,
                    )
                    .await?;
                }
            }
        }
        Ok(())
    }

    /// `held`: how the row is locked, if that may be too weak. `false`: it is, and others are in the way of a stronger
    /// lock. Then nothing is done, and the row is not locked, so that those may change the rest of it.
    #[expect(clippy::too_many_arguments, reason = "the parts of one step of a loop")]
    async fn apply(
        &self,
        plan: &DmlPlan,
        sets: &[(usize, SetValue)],
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        key: &Key,
        old: Row,
        held: Option<LockMode>,
        joined: &[Datum],
        params: &[Datum],
        result: &mut DmlResult,
    ) -> Result<bool> {
        let ctx = writer.ctx;
        if self.sets.is_empty() {
            if !writer
                .before_row(&plan.target, Some((key, &old)), None)
                .await?
            {
                return Ok(true);
            }
            if plan.target.remote.is_some() {
                if !Box::pin(writer.delete_foreign(&plan.target, key, &old)).await? {
                    return Ok(true);
                }
            } else if !plan.target.is_view {
                writer.delete(&plan.target, key, &old).await?;
            }
            plan.give(result, Changed::deleted(&old), joined, params, writer)
                .await?;
            return Ok(true);
        }
        let mut new = old.clone();
        let loan = ctx.lend(writer.txn);
        let mut computed = Vec::with_capacity(self.row_values.len());
        for (number, values) in self.row_values.iter().enumerate() {
            if let Some(Some(known)) = result.assigned.get(number) {
                computed.push(known.clone());
                continue;
            }
            let row = values.run(&old, params, ctx, runtime).await?;
            if values.once {
                result.assigned.resize(self.row_values.len(), None);
                result.assigned[number] = Some(row.clone());
            }
            computed.push(row);
        }
        for (position, value) in sets {
            new[*position] = match value {
                SetValue::Row(query, column) => computed[*query][*column].clone(),
                SetValue::Default => plan.target.default_value(*position, ctx).await?,
                SetValue::Value(value) => value.value(&old, params, ctx).await?,
                SetValue::Joined { column, cast } => {
                    let value = joined.get(*column).cloned().unwrap_or(Datum::Null);
                    match cast {
                        Some(cast) => convert(value, cast, ctx)?,
                        None => value,
                    }
                }
            };
        }
        drop(loan);
        if held.is_some_and(|held| held < self.mode) && !plan.target.has_same_key(&old, &new) {
            let (txn, policy) = (&mut *writer.txn, WaitPolicy::SkipLocked);
            if !txn.lock(key, self.mode, policy).await? {
                txn.let_go(key);
                return Ok(false);
            }
        }
        if !writer
            .before_row(&plan.target, Some((key, &old)), Some(&mut new))
            .await?
        {
            return Ok(true);
        }
        let row = match plan.target.is_view {
            true => new,
            false if plan.target.remote.is_some() => {
                let set = self.updated();
                match Box::pin(writer.update_foreign(&plan.target, key, &set, &old, new)).await? {
                    Some(row) => row,
                    None => return Ok(true),
                }
            }
            false => writer.update(&plan.target, key, &old, new).await?.1,
        };
        plan.give(result, Changed::updated(&old, &row), joined, params, writer)
            .await?;
        Ok(true)
    }
}

fn is_too_new(writer: &Writer<'_>, error: &Error) -> bool {
    error.state == SqlState::SERIALIZATION_FAILURE
        && writer.txn.isolation() != Isolation::ReadCommitted
}

/// Whether another part of the same statement has written the row: then this one leaves it alone.
fn is_written(writer: &Writer<'_>, key: &Key) -> Result<bool> {
    match &writer.ctx.parts {
        Some(parts) => Ok(!parts.write(key, writer.txn)?),
        None => Ok(false),
    }
}
