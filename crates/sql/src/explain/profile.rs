//! What the executors count for EXPLAIN ANALYZE.
//!
//! The statement runs as it always does, with a [`Profile`] in its context. Plans are shared and cannot hold counts, so their
//! parts are known by their addresses. The statements of routines have contexts of their own, without it.

use super::{Measured, PlanNode, TriggerTime};
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::direct::AccessPath;
use crate::direct::rivals::Chosen;
use crate::query::AnalyzedQuery;
use crate::query::measured::BatchSteps;
use crate::rows::Choice;
use crate::session::prepared::Prepared;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::Datum;
use types::env::Clock;

/// Of one execution.
pub struct Profile {
    clock: Arc<dyn Clock>,
    /// Whether times are shown.
    pub timing: bool,
    counts: Mutex<Counts>,
}

/// What has been counted so far.
#[derive(Default)]
pub struct Counts {
    /// The plan that has run, which may be newer than the one that was asked for, and its parameters.
    pub statement: Option<(Arc<Prepared>, Vec<Datum>)>,
    parts: BTreeMap<Part, Measured>,
    /// By [`AnalyzedQuery::address`].
    pub queries: BTreeMap<usize, QueryRun>,
    /// The rivals that were read in the place of a path.
    rivals: BTreeMap<usize, Chosen<'static>>,
    pub triggers: BTreeMap<ObjectId, TriggerTime>,
}

/// What is counted for. Most have the [`address`] of a part of the plan.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The row executor's, which happens while the statement runs.
    Planning,
    Change(usize),
    Values(usize),
    /// The rows of a path that meet its conditions, and the others.
    Scan(usize),
    Removed(usize),
    /// Of a direct query.
    Step(usize),
    /// What a query does before it locks rows, and the rows that it has locked.
    Sort(usize),
    Locks(usize),
    /// The rows that were taken from DataFusion, and the wait for them.
    Batches(usize),
}

/// Of a query that the row executor was offered, or that DataFusion has run.
#[derive(Default)]
pub struct QueryRun {
    pub choice: Option<Choice>,
    /// The row executor has run it after an error of DataFusion.
    pub has_fallen_back: bool,
    /// Of its last run in DataFusion.
    pub batch_steps: Option<Arc<BatchSteps>>,
    pub subplans: Vec<PlanNode>,
}

/// Measures from its making on. Without a profile it does nothing.
#[derive(Clone, Copy)]
pub struct Timer<'p> {
    profile: Option<&'p Profile>,
    began_nanos: u64,
}

/// Tells a part of a plan from the others of its kind.
pub fn address<T>(part: &T) -> usize {
    std::ptr::from_ref(part).addr()
}

impl Profile {
    pub fn new(clock: Arc<dyn Clock>, timing: bool) -> Arc<Profile> {
        Arc::new(Profile {
            clock,
            timing,
            counts: Mutex::default(),
        })
    }

    /// Forgets earlier attempts of the statement. The result is for its context.
    pub fn begin(self: &Arc<Self>, plan: &Arc<Prepared>, params: &[Datum]) -> Arc<Profile> {
        *self.counts.lock() = Counts {
            statement: Some((Arc::clone(plan), params.to_vec())),
            ..Counts::default()
        };
        Arc::clone(self)
    }

    pub fn finish(&self) -> Counts {
        std::mem::take(&mut self.counts.lock())
    }

    pub fn timer(&self) -> Timer<'_> {
        Timer {
            profile: Some(self),
            began_nanos: self.clock.monotonic_nanos(),
        }
    }

    pub fn add(&self, part: Part, measured: Measured) {
        *self.counts.lock().parts.entry(part).or_default() += measured;
    }

    pub fn note_query(&self, query: &AnalyzedQuery, note: impl FnOnce(&mut QueryRun)) {
        note(
            self.counts
                .lock()
                .queries
                .entry(query.address())
                .or_default(),
        );
    }
}

impl Counts {
    /// It has no loops if the part has not run.
    pub fn of(&self, part: Part) -> Measured {
        self.parts.get(&part).copied().unwrap_or_default()
    }

    /// The paths that were read for this one.
    pub fn take_chosen<'p>(&mut self, own: &'p AccessPath) -> Chosen<'p> {
        match self.rivals.remove(&address(own)) {
            Some(rivals) => rivals.detached(),
            None => Chosen::own(own),
        }
    }
}

impl StatementContext {
    /// For EXPLAIN ANALYZE.
    #[inline]
    pub fn timer(&self) -> Timer<'_> {
        let off = Timer {
            profile: None,
            began_nanos: 0,
        };
        self.profile.as_deref().map_or(off, Profile::timer)
    }

    /// Tells EXPLAIN ANALYZE what is read in the place of a plan's own path.
    pub fn note_rivals(&self, own: &AccessPath, chosen: &Chosen<'_>) {
        if let Some(profile) = &self.profile {
            (profile.counts.lock().rivals).insert(address(own), chosen.detached());
        }
    }
}

impl Timer<'_> {
    #[inline]
    pub fn nanos(self) -> u64 {
        let since = |it: &Profile| it.clock.monotonic_nanos().saturating_sub(self.began_nanos);
        self.profile.map_or(0, since)
    }

    /// The time of `other` does not count.
    #[inline]
    pub fn leave_out(&mut self, other: Timer<'_>) {
        self.began_nanos += other.nanos();
    }

    /// Counts a loop that has all its rows before it gives the first.
    #[inline]
    pub fn end(self, part: Part, rows: usize) {
        if let Some(profile) = self.profile {
            profile.add(part, Measured::once(rows, self.nanos()));
        }
    }

    /// The same for a plan's own path, or its rivals.
    #[inline]
    pub fn end_scan(self, own: &AccessPath, rows: usize, removed: usize) {
        self.end(Part::Scan(address(own)), rows);
        if removed > 0 {
            self.end(Part::Removed(address(own)), removed);
        }
    }

    /// Counts calls of a trigger, or checks of a foreign key. `named` is asked for the first of them.
    #[inline]
    pub fn end_trigger(self, oid: ObjectId, calls: usize, named: impl FnOnce() -> TriggerTime) {
        if let Some(profile) = self.profile {
            let mut counts = profile.counts.lock();
            let known = counts.triggers.entry(oid).or_insert_with(named);
            known.calls += calls;
            known.nanos += self.nanos();
        }
    }
}
