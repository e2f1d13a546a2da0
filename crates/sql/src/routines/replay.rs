//! Calls in an execution that can begin again, as the row executor's can (decision 50).
//!
//! A routine that is not volatile gives the same value for the same arguments throughout a statement. So where a [trial](super::trial)
//! does not give it, the *attempt* fails, the session makes the call, its answer is kept, and the next attempt comes further. If the
//! query goes to DataFusion after all, that finds the answers too: no call is made twice. Subqueries that lock rows
//! (`query::locking_calls`) are called in the same way.
//!
//! Where the rows of a plan can be pulled (`rows::calls`), only its first few calls are replayed.

use super::Callee;
use crate::context::StatementContext;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::{Datum, Error, Result, Row};

/// Each repeats the work before it, so the executor usually gives up sooner.
const MAX_CALLS: usize = 1024;
/// Of the arguments of one call, which each attempt compares again, and of all values.
const MAX_ARGUMENT_BYTES: usize = 8 << 10;
const MAX_VALUE_BYTES: usize = 32 << 20;

/// The message of the error that ends an attempt.
const WANTED: &str = "a call was not made for its attempt";

/// The last call of an attempt that had no answer.
#[derive(Default)]
pub struct Wanted(Mutex<Option<(Arc<Callee>, Row)>>);

/// The values of settings by their names: see [`StatementContext::keep_settings`].
pub type SeenSettings = FxHashMap<String, Option<String>>;

/// Those of one execution.
#[derive(Default)]
pub struct Answers(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    /// By the address of the callee, which stays with its values. Arguments are as printed: so NaN is equal to itself, and 1.0 differs
    /// from 1.00.
    values: FxHashMap<usize, (Arc<Callee>, FxHashMap<String, Datum>)>,
    count: usize,
    bytes: usize,
    has_large: bool,
}

/// Whether an attempt has ended only for want of an answer.
pub fn is_wanted(error: &Error) -> bool {
    error.message.ends_with(WANTED)
}

impl Wanted {
    /// Gives the error that is to end the attempt.
    pub fn note(&self, callee: &Arc<Callee>, arguments: &[Datum]) -> Error {
        *self.0.lock() = Some((Arc::clone(callee), arguments.to_vec()));
        Error::internal(WANTED)
    }

    /// Has the session make the call, and keeps its answer. `false`: it `may_give_up`, and there are too many or they are too large.
    pub async fn answer(&self, ctx: &StatementContext, may_give_up: bool) -> Result<bool> {
        let wanted = self.0.lock().take();
        let (Some((callee, arguments)), Some(queue)) = (wanted, &ctx.queue) else {
            return Ok(false);
        };
        if may_give_up && !queue.answers.has_room(&arguments) {
            return Ok(false);
        }
        let value = ctx.call(&callee, arguments.clone(), None).await?;
        ctx.cancel.check()?;
        queue.answers.add(callee, &arguments, value);
        Ok(true)
    }
}

impl Answers {
    pub fn find(&self, callee: &Arc<Callee>, arguments: &[Datum]) -> Option<Datum> {
        let kept = self.0.lock();
        let (_, values) = kept.values.get(&Arc::as_ptr(callee).addr())?;
        let printed = (kept.has_large || is_small(arguments)).then(|| format!("{arguments:?}"))?;
        values.get(&printed).cloned()
    }

    /// Another execution begins, perhaps at another snapshot.
    pub fn forget(&self) {
        *self.0.lock() = Kept::default();
    }

    pub fn has_room(&self, arguments: &[Datum]) -> bool {
        is_small(arguments) && !self.is_full()
    }

    pub fn add(&self, callee: Arc<Callee>, arguments: &[Datum], value: Datum) {
        let mut kept = self.0.lock();
        kept.has_large |= !is_small(arguments);
        let arguments = format!("{arguments:?}");
        kept.count += 1;
        kept.bytes += arguments.len() + value.memory_size();
        let own = kept.values.entry(Arc::as_ptr(&callee).addr());
        let (_, values) = own.or_insert_with(|| (callee, FxHashMap::default()));
        values.insert(arguments, value);
    }

    pub fn is_full(&self) -> bool {
        let kept = self.0.lock();
        kept.count >= MAX_CALLS || kept.bytes > MAX_VALUE_BYTES
    }
}

fn is_small(arguments: &[Datum]) -> bool {
    arguments.iter().map(Datum::memory_size).sum::<usize>() <= MAX_ARGUMENT_BYTES
}
