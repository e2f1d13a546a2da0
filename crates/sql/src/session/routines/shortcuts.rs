//! The routines that a session's statements may try to run by themselves: see [`crate::routines::trial`].

use super::frame::Compiled;
use super::machine::{Machine, Stop};
use crate::context::StatementContext;
use crate::routines::{Callee, Firing, trial};
use crate::session::prepared::Basis;
use parking_lot::Mutex;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::Relaxed};
use types::Datum;

/// Places of calls that are kept. They are searched one by one.
const MAX_SHORTCUTS: usize = 32;
/// What a trial earns if it succeeds, and costs if it fails. A call that is not tried earns 1, so where trials fail, one call in so
/// many is still tried: the first ones fail for the branches that have no plans yet.
const STAKE: i32 = 16;
const MAX_CREDIT: i32 = 32 * STAKE;
/// What a call takes beside its instructions. It also bounds how deep trials go.
const CALL_FUEL: i32 = 64;
/// Stack that a trial may need before it calls the next one, and how much is added when less is left, in bytes.
const STACK_NEEDED_BYTES: usize = 256 << 10;
const STACK_ADDED_BYTES: usize = 2 << 20;

/// They hold for one catalog and one state of the settings, the role among them.
#[derive(Default)]
pub(in crate::session) struct Shortcuts {
    settings_version: u64,
    basis: Basis,
    is_closed: AtomicBool,
    all: Mutex<Vec<Arc<Shortcut>>>,
}

struct Shortcut {
    /// One place in a plan, at which the session has allowed a call.
    callee: Arc<Callee>,
    code: Arc<Compiled>,
    credit: AtomicI32,
}

impl Shortcuts {
    pub fn new(settings_version: u64, basis: Basis) -> Shortcuts {
        Shortcuts {
            settings_version,
            basis,
            ..Shortcuts::default()
        }
    }

    /// The session has another catalog or other settings. Statements that still run have to ask it from now on.
    pub fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    pub(super) fn add(&self, callee: &Arc<Callee>, code: &Arc<Compiled>) {
        let mut all = self.all.lock();
        if all.iter().any(|it| Arc::ptr_eq(&it.callee, callee)) {
            return;
        }
        if all.len() == MAX_SHORTCUTS {
            all.remove(0);
        }
        all.push(Arc::new(Shortcut {
            callee: Arc::clone(callee),
            code: Arc::clone(code),
            credit: AtomicI32::new(MAX_CREDIT),
        }));
    }

    /// The routine's value; `None` if the session has to run it. `settings_version` is the session's present one.
    pub fn call(
        &self,
        settings_version: u64,
        ctx: &StatementContext,
        callee: &Arc<Callee>,
        arguments: &[Datum],
        firing: Option<&Firing>,
    ) -> Option<Datum> {
        if settings_version != self.settings_version || self.is_closed.load(Relaxed) {
            return None;
        }
        let all = self.all.lock();
        let shortcut = all.iter().find(|it| Arc::ptr_eq(&it.callee, callee))?;
        if shortcut.credit.load(Relaxed) <= 0 {
            shortcut.credit.fetch_add(1, Relaxed);
            return None;
        }
        let shortcut = Arc::clone(shortcut);
        drop(all);
        let (code, fuel) = (&shortcut.code, trial::fuel() - CALL_FUEL);
        let around = (Cow::Borrowed(ctx), self.basis);
        let mut machine = Machine::new(code, around, arguments, firing, fuel);
        machine.is_trial = true;
        let run = || machine.run(&(0..code.instructions.len()));
        let value = match stacker::maybe_grow(STACK_NEEDED_BYTES, STACK_ADDED_BYTES, run) {
            Ok(Stop::Return(Some(value))) => Some(value),
            Ok(Stop::Return(None) | Stop::Left) => machine.result(None).ok(),
            Ok(Stop::Waits | Stop::Tired) | Err(_) => None,
        };
        trial::leave_fuel(machine.fuel);
        let credit = shortcut.credit.load(Relaxed) + if value.is_some() { STAKE } else { -STAKE };
        shortcut
            .credit
            .store(credit.clamp(-STAKE, MAX_CREDIT), Relaxed);
        value
    }
}
