//! Advisory locks ([`txn::AdvisoryLocks`]) and `pg_sleep`: calls that may hold their statement up for any time.
//!
//! They are waited for as `nextval` is ([`crate::waiting`]), so they are made row after row, and only where CASE, AND and OR come to them.

use super::define::{Definitions, float8, wrong};
use super::{Registry, ScalarFunction, Volatility};
use crate::context::StatementContext;
use crate::session::shared::SessionShared;
use crate::table_codec::advisory_lock_key;
use Mode::{Exclusive, Shared};
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use txn::Holder::{self, Session, Transaction};
use txn::WaitPolicy;
use txn::kv::Key;
use types::{Datum, Error, MaybeReady, Result, SqlState};

/// The longest sleep, in seconds: a century, which no clock overflows on.
const MAX_SLEEP_SECONDS: f64 = 3.2e9;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Exclusive,
    Shared,
}

/// Whether the built-in function of this name takes or releases advisory locks.
pub(crate) fn is_advisory(name: &str) -> bool {
    name.starts_with("pg_advisory_") || name.starts_with("pg_try_advisory_")
}

impl ScalarFunction {
    /// Whether it takes or releases advisory locks.
    pub(crate) fn is_advisory(&self) -> bool {
        is_advisory(self.name)
    }

    /// Whether it is `pg_sleep`, or a function of advisory locks.
    pub(crate) fn blocks(&self) -> bool {
        self.is_advisory() || self.name == "pg_sleep"
    }
}

/// Adds a function for both kinds of keys.
macro_rules! by_keys {
    ($definitions:ident, $name:literal, $returns:literal, $evaluate:expr) => {
        $definitions.strict(concat!($name, "(int8) ", $returns), $evaluate);
        $definitions.strict(concat!($name, "(int4, int4) ", $returns), $evaluate);
    };
}

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Volatile);
    by_keys!(d, "pg_advisory_lock", "void", |ctx, args| lock(
        ctx, args, Session, Exclusive
    ));
    by_keys!(d, "pg_advisory_lock_shared", "void", |ctx, args| lock(
        ctx, args, Session, Shared
    ));
    by_keys!(d, "pg_advisory_xact_lock", "void", |ctx, args| lock(
        ctx,
        args,
        Transaction,
        Exclusive
    ));
    by_keys!(d, "pg_advisory_xact_lock_shared", "void", |ctx, args| lock(
        ctx,
        args,
        Transaction,
        Shared
    ));
    by_keys!(d, "pg_try_advisory_lock", "bool", |ctx, args| try_lock(
        ctx, args, Session, Exclusive
    ));
    by_keys!(d, "pg_try_advisory_lock_shared", "bool", |ctx, args| {
        try_lock(ctx, args, Session, Shared)
    });
    by_keys!(
        d,
        "pg_try_advisory_xact_lock",
        "bool",
        |ctx, args| try_lock(ctx, args, Transaction, Exclusive)
    );
    by_keys!(
        d,
        "pg_try_advisory_xact_lock_shared",
        "bool",
        |ctx, args| try_lock(ctx, args, Transaction, Shared)
    );
    by_keys!(d, "pg_advisory_unlock", "bool", |ctx, args| unlock(
        ctx, args, Exclusive
    ));
    by_keys!(d, "pg_advisory_unlock_shared", "bool", |ctx, args| unlock(
        ctx, args, Shared
    ));
    d.strict("pg_advisory_unlock_all() void", |ctx, _| {
        ctx.effects.advisory_locks()?.unlock_all();
        on_change(ctx, Session)();
        Ok(Datum::void())
    });
    d.strict("pg_sleep(float8) void", |ctx, args| {
        let (seconds, clock) = (float8(args, 0)?, ctx.env.clock.clone());
        let session = ctx.effects.session().ok().map(|(_, shared)| shared);
        wait(ctx, "pg_sleep", async move {
            if seconds > 0.0 {
                let _shown = session.map(ShownSleep::begin);
                let span = Duration::from_secs_f64(seconds.min(MAX_SLEEP_SECONDS));
                clock.sleep(span).await;
            }
            Ok(Datum::void())
        })
    });
}

/// Shows in `pg_stat_activity` that a session sleeps, until this is dropped.
struct ShownSleep(Arc<SessionShared>);

impl ShownSleep {
    fn begin(session: Arc<SessionShared>) -> Self {
        session.activity.lock().sleeps += 1;
        ShownSleep(session)
    }
}

impl Drop for ShownSleep {
    fn drop(&mut self) {
        self.0.activity.lock().sleeps -= 1;
    }
}

/// What to call once locks of `holder` have changed. No rollback undoes that for those of the session, and a second try of the
/// statement would count them twice.
fn on_change(ctx: &StatementContext, holder: Holder) -> impl FnOnce() + use<> {
    let session = ctx.effects.session().ok().filter(|_| holder == Session);
    let session = session.map(|(_, shared)| shared);
    move || {
        if let Some(session) = session {
            session.note_unrepeatable();
        }
    }
}

fn lock(ctx: &StatementContext, args: &[Datum], holder: Holder, mode: Mode) -> Result<Datum> {
    let (locks, key) = (ctx.effects.advisory_locks()?, key(ctx, args)?);
    let (policy, changed) = (ctx.wait_policy(), on_change(ctx, holder));
    wait(ctx, "pg_advisory_lock", async move {
        locks.lock(key, mode == Exclusive, holder, policy).await?;
        changed();
        Ok(Datum::void())
    })
}

fn try_lock(ctx: &StatementContext, args: &[Datum], holder: Holder, mode: Mode) -> Result<Datum> {
    let (locks, key) = (ctx.effects.advisory_locks()?, key(ctx, args)?);
    let changed = on_change(ctx, holder);
    wait(ctx, "pg_try_advisory_lock", async move {
        let asked = locks.lock(key, mode == Exclusive, holder, WaitPolicy::SkipLocked);
        let is_granted = asked.await?;
        if is_granted {
            changed();
        }
        Ok(Datum::Bool(is_granted))
    })
}

fn unlock(ctx: &StatementContext, args: &[Datum], mode: Mode) -> Result<Datum> {
    let (locks, key) = (ctx.effects.advisory_locks()?, key(ctx, args)?);
    let released = locks.unlock(&key, mode == Exclusive);
    if released {
        on_change(ctx, Session)();
    } else {
        let mode = match mode {
            Exclusive => "ExclusiveLock",
            Shared => "ShareLock",
        };
        let message = format!("you don't own a lock of type {mode}");
        ctx.effects.warn(Error::new(SqlState::WARNING, message));
    }
    Ok(Datum::Bool(released))
}

fn key(ctx: &StatementContext, args: &[Datum]) -> Result<Key> {
    let database = ctx.catalog.database_by_name(&ctx.settings.database);
    advisory_lock_key(database.map_or(0, |it| it.oid), args).ok_or_else(|| wrong(args, 0))
}

/// The value of `work`, unless the statement is canceled before.
fn wait(
    ctx: &StatementContext,
    name: &str,
    work: impl Future<Output = Result<Datum>> + Send + 'static,
) -> Result<Datum> {
    let cancel = ctx.cancel.clone();
    ctx.answer_value(name, || {
        MaybeReady::pending(async move {
            match select(pin!(work), pin!(cancel.canceled())).await {
                Either::Left((value, _)) => value,
                Either::Right(_) => Err(cancel.error()),
            }
        })
    })
}
