//! ON CONFLICT for one proposed row: finds the row in the way, and updates it.

use super::{Action, Condition, Conflict, Replacement};
use crate::access::policy::Rows;
use crate::context::StatementContext;
use crate::direct::convert;
use crate::dml::prepared::Prepared;
use crate::dml::writer::{Writer, found};
use crate::dml::{DmlPlan, MAX_RESTARTS};
use crate::query::Runtime;
use crate::table_codec::Access;
use txn::kv::{Key, LockMode, WaitPolicy};
use types::{Datum, Error, Result, Row, SqlState};

/// The key of a row that has one of the proposed row's unique values. The locks keep other inserters of
/// these values out, but not those who only refer to a row that is there already. A row that will be left
/// alone is not locked.
pub(in crate::dml::insert) async fn find(
    target: &Prepared,
    writer: &mut Writer<'_>,
    conflict: &Conflict,
    row: &Row,
) -> Result<Option<Key>> {
    let Some(routing) = &target.routing else {
        return find_and_lock(target, writer, conflict, &conflict.arbiters, row).await;
    };
    let (leaf, prepared) = writer.leaf_for(target, routing, row)?;
    writer.enter(target, prepared).await?;
    let arbiters = conflict.in_leaf(&writer.ctx.catalog, &target.table, &leaf.table)?;
    let row = leaf.own_row(row);
    Box::pin(find_and_lock(prepared, writer, conflict, &arbiters, &row)).await
}

/// Other writers lock a row before its index entries. So a row is not waited for with the lock of the entry that has led to it.
/// Nor with a weak lock of its own: those who refer to the row may want to change the rest of it.
async fn find_and_lock(
    target: &Prepared,
    writer: &mut Writer<'_>,
    conflict: &Conflict,
    arbiters: &[Option<usize>],
    row: &Row,
) -> Result<Option<Key>> {
    let before = writer.txn.locks_asked();
    let mut awaited: Option<Key> = None;
    let mut restarts = 0;
    loop {
        let other = find_by(target, writer, conflict, arbiters, row).await?;
        // The key of a row that has gone may be the one that is locked for the proposed row now.
        let is_for_insert = other.is_none() && arbiters.contains(&None);
        if let Some(former) = awaited.take()
            && other.as_ref() != Some(&former)
            && !is_for_insert
        {
            writer.txn.let_go(&former);
        }
        let (Some(key), Action::Update { mode, .. }) = (&other, &conflict.action) else {
            return Ok(other);
        };
        let is_locked = matches!(arbiters, [None]) && *mode == LockMode::NoKeyUpdate;
        if is_locked || restarts == MAX_RESTARTS {
            return Ok(other);
        }
        // The row comes with its lock, so that `act` need not ask again.
        let far = writer.txn.far_rows([key.clone()], *mode);
        writer.txn.lock_ahead(far, *mode).await?;
        if writer.txn.lock(key, *mode, WaitPolicy::SkipLocked).await? {
            return Ok(other);
        }
        writer.txn.unlock_since(before);
        let policy = writer.ctx.wait_policy();
        writer.txn.lock(key, *mode, policy).await?;
        awaited = other;
        restarts += 1;
    }
}

async fn find_by(
    target: &Prepared,
    writer: &mut Writer<'_>,
    conflict: &Conflict,
    arbiters: &[Option<usize>],
    row: &Row,
) -> Result<Option<Key>> {
    let ctx = writer.ctx;
    let before = writer.txn.locks_asked();
    for arbiter in arbiters {
        if arbiter.is_some_and(|at| target.table.indexes[at].deferral().is_some()) {
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters",
            ));
        }
        if let Some(index) = arbiter.filter(|at| target.indexes[*at].excluder.is_some())
            && let Some(key) = Box::pin(writer.excluding_row(target, index, row)).await?
        {
            writer.forget_claims();
            writer.txn.unlock_since(before);
            return Ok(Some(key));
        }
        let access = arbiter.map_or(Access::Primary, Access::Secondary);
        let Some(mut key) = target.unique_key(access, row, ctx)? else {
            continue;
        };
        // A lock that is there already could not be made weak again, and would keep out those who refer to the row.
        let held = match conflict.updates() {
            true => None,
            false => found(writer.txn.get_locked(&key).await?),
        };
        let there = match conflict.updates() {
            _ if held.is_some() => held,
            _ if writer.must_claim(target, access) => {
                let mode = conflict.updates().then_some(LockMode::NoKeyUpdate);
                let stored = Box::pin(writer.stored_or_claimed(target, &key, mode)).await?;
                stored.map(|(place, value)| {
                    key = place;
                    value
                })
            }
            true => {
                let (mode, policy) = (LockMode::NoKeyUpdate, ctx.wait_policy());
                found(writer.txn.lock_and_get(&key, mode, policy).await?)
            }
            false => writer.stored_or_locked(&key).await?,
        };
        if let Some(value) = there {
            writer.forget_claims();
            if !conflict.updates() {
                // Nothing is inserted, so others may have the keys that are free.
                writer.txn.unlock_since(before);
            }
            return Ok(Some(match arbiter {
                None => key.into(),
                Some(_) => target.codec.row_key_of_suffix(&value).into(),
            }));
        }
    }
    Ok(None)
}

/// Updates the row in the way, and returns its key, itself before and itself after; `None` if it is left alone.
#[expect(clippy::too_many_arguments, reason = "the parts of one step of a loop")]
pub(in crate::dml::insert) async fn act(
    plan: &DmlPlan,
    writer: &mut Writer<'_>,
    runtime: &Runtime,
    conflict: &Conflict,
    key: &Key,
    proposed: Row,
    params: &[Datum],
    touched: &txn::KeySet,
) -> Result<Option<(Key, Row, Row)>> {
    let Action::Update {
        sets,
        condition,
        mode,
    } = &conflict.action
    else {
        return Ok(None);
    };
    let ctx = writer.ctx;
    if touched.contains(key)? {
        return Err(Error::new(
            SqlState::CARDINALITY_VIOLATION,
            "ON CONFLICT DO UPDATE command cannot affect row a second time",
        )
        .hint(
            "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        ));
    }
    let table = &plan.target.table;
    ctx.note_use(table, crate::monitor::Use::primary(table, true), 1);
    let policy = ctx.wait_policy();
    let locked = writer.txn.lock_and_get(key, *mode, policy).await?;
    let Some(value) = found(locked) else {
        return Err(Error::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent delete",
        ));
    };
    let old = plan.target.stored_row(key, &value)?;
    // Before the statement's own condition, which must not see a row that is hidden.
    if let Some(guard) = &plan.guard {
        Box::pin(
            guard
                .stored
                .require(&plan.target, &old, Rows::Stored, ctx, runtime),
        )
        .await?;
    }
    let mut both = old.clone();
    both.extend(proposed);
    let loan = ctx.lend(writer.txn);
    let holds = match condition {
        None => true,
        Some(Condition::Scalar(scalar)) => scalar.holds(&both, params, ctx)?,
        Some(Condition::Query(query)) => {
            query.run(&both, params, ctx, runtime).await? == [Datum::Bool(true)]
        }
    };
    if !holds {
        return Ok(None);
    }
    let mut new = old.clone();
    for (position, value) in sets {
        new[*position] = match value {
            Replacement::Default => plan.target.default_value(*position, ctx).await?,
            Replacement::Value(value) => value.value(&both, params, ctx).await?,
            Replacement::Query(query, cast) => {
                let found = query.run(&both, params, ctx, runtime).await?;
                let value = found.into_iter().next().unwrap_or(Datum::Null);
                match cast {
                    Some(cast) => convert(value, cast, ctx)?,
                    None => value,
                }
            }
        };
    }
    drop(loan);
    if !writer
        .before_row(&plan.target, Some((key, &old)), Some(&mut new))
        .await?
    {
        return Ok(None);
    }
    check_stays(&plan.target, key, &new, ctx)?;
    if let Some(parts) = &ctx.parts {
        parts.write(key, writer.txn)?;
    }
    let (key, new) = writer.update(&plan.target, key, &old, new).await?;
    Ok(Some((key, old, new)))
}

/// 0A000 if the row with this key would leave its partition: in another one, nobody has looked for a conflict.
fn check_stays(target: &Prepared, key: &Key, new: &Row, ctx: &StatementContext) -> Result<()> {
    let mut stays = target.place.takes(new, ctx)?;
    if let Some(routing) = &target.routing {
        let own = routing.holder(key)?.table.oid;
        stays &= routing.route(new, ctx)?.is_ok_and(|it| it.table.oid == own);
    }
    if stays {
        return Ok(());
    }
    let error = Error::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "invalid ON UPDATE specification",
    );
    Err(error
        .detail("The result tuple would appear in a different partition than the original tuple."))
}
