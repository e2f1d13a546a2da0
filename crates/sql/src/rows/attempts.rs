//! What is done between the attempts of an execution: exchanges, calls of routines, moves to another thread.
//!
//! An execution that is long, or asks other nodes for much, has this node's replicas catch up and reads those (decision 65).

use super::choice::{Kept, PATIENCE, SHORT_WORK};
use super::planner::Plan;
use super::run::reads::Reads;
use super::run::{Answer, Draws, Flow, Given, Limits, Stop, attempt, pull};
use super::turns::Turns;
use crate::context::StatementContext;
use crate::explain::profile::Timer;
use crate::routines::replay::{self, Wanted};
use std::sync::Arc;
use types::{Error, SqlState};

/// Each exchange repeats the work before it. More are made only until they have cost so much work, as by a recursion along a chain of rows.
const MAX_EXCHANGES: usize = 100;
const CHAIN_DETOUR: f64 = 1_000_000.0;
/// Work from which it pays that replicas catch up. Beside writers that takes about as long as a commit.
const CATCH_UP_WORK: f64 = 3000.0;
/// The detour of an execution is usually up to so many times its work. A longer one shows that more is at stake than was expected.
const USUAL_DETOUR: f64 = 3.0;
/// What exchanges may cost in any case. DataFusion's estimate is for columns in a cache, which those of other nodes often are not.
const LEAST_DETOUR: f64 = 100_000.0;
/// After so many calls that had to be replayed, the rows are pulled. The first call at a place is never just tried.
const FEW_REPLAYS: usize = 3;
/// So many are replayed where rows come from other nodes, as pulled loops ask for them one by one. Where rows cannot be pulled, more
/// are until the attempts have lost so much work, unless DataFusion is sure to be quicker.
const SURE_REPLAYS: usize = 32;
const MAX_REPLAYED_WORK: f64 = 100_000.0;

/// Those of one execution with one plan.
pub(super) struct Attempts<'a> {
    kept: &'a Kept,
    pub given: Given<'a>,
    /// Of a plan that calls routines: the context of its attempts, and where they note the call that they lack.
    replaying: Option<(Box<StatementContext>, Arc<Wanted>)>,
    reads: &'a mut Reads,
    limits: Limits,
    /// Attempts run on the threads for long work. Others stop after [`SHORT_WORK`].
    is_long: bool,
    /// Of the subtrees that are done.
    earlier_work: f64,
    catch_up_from: f64,
    replays: usize,
    has_acted: bool,
    /// Since the last attempt began.
    timer: Timer<'a>,
}

impl<'a> Attempts<'a> {
    pub fn new(kept: &'a Kept, given: Given<'a>, reads: &'a mut Reads, limits: Limits) -> Self {
        let replaying = || {
            let wanted = Arc::default();
            (Box::new(given.ctx.for_attempts(&wanted)), wanted)
        };
        Attempts {
            kept,
            given,
            replaying: kept.plan.calls_routines.then(replaying),
            reads,
            limits,
            is_long: is_long(kept.expected()) || kept.has_large_value(given.params),
            earlier_work: 0.0,
            catch_up_from: CATCH_UP_WORK,
            replays: 0,
            has_acted: false,
            timer: given.ctx.timer(),
        }
    }

    /// Runs the plan. Once a call has acted, it ends only with an answer or with [`Stop::Failed`].
    pub async fn run(mut self, may_pull: bool, turns: Option<&Turns>) -> Flow<Answer> {
        let whole = match self.plan().acts {
            true => Ok(None),
            false => self.run_whole(may_pull).await,
        };
        let mut flow = match whole.transpose() {
            Some(flow) => flow,
            None => Box::pin(pull(&mut self, turns)).await,
        };
        let waits = std::mem::take(&mut self.reads.waits);
        if let Ok(answer) = &mut flow {
            waits.add_to(&mut answer.measured);
            answer.exchanges = self.reads.exchanges;
        }
        flow.map_err(|stop| match stop {
            _ if !self.has_acted => stop,
            Stop::Failed(_) => stop,
            Stop::TooMuchMemory => Error::new(SqlState::OUT_OF_MEMORY, "out of memory").into(),
            Stop::BegunInBatches => {
                let what = "a WITH query that RETURNING or ON CONFLICT reads before the volatile source of its INSERT";
                Error::unsupported(what).into()
            }
            _ => Error::internal("a query was given up after its calls").into(),
        })
    }

    /// `None`: its calls are too many to be replayed.
    async fn run_whole(&mut self, may_pull: bool) -> Flow<Option<Answer>> {
        let (plan, mut draws) = (self.plan(), Draws::default());
        loop {
            let limits = self.prepare().await?;
            let (given, reads) = self.for_attempt();
            match attempt(plan, &given, reads, &mut draws, limits) {
                Ok(answer) => return Ok(Some(answer)),
                Err(Stop::Failed(error))
                    if may_pull && replay::is_wanted(&error) && self.is_better_pulled() =>
                {
                    return Ok(None);
                }
                Err(stop) => Box::pin(self.recover(stop)).await?,
            }
        }
    }

    pub fn plan(&self) -> &'a Plan {
        &self.kept.plan
    }

    pub fn has_acted(&self) -> bool {
        self.has_acted
    }

    /// From here on the execution keeps its plan and its executor.
    pub fn note_act(&mut self) {
        (self.has_acted, self.limits) = (true, Limits::NONE);
    }

    /// The next attempts are at a subtree that is expected to take this work, after others that have taken that.
    pub fn begin_subtree(&mut self, expected: f64, earlier: f64) {
        (self.is_long, self.earlier_work) = (is_long(expected), earlier);
        (self.replays, self.reads.replayed) = (0, 0.0);
        // A call that acts may have changed a setting that the answers depend on.
        if let Some(queue) = &self.given.ctx.queue
            && (self.has_acted || queue.answers.is_full())
        {
            queue.answers.forget();
        }
    }

    /// To be awaited before each attempt.
    pub async fn prepare(&mut self) -> Flow<Limits> {
        let reads = &*self.reads;
        if !self.has_acted && reads.exchanges > MAX_EXCHANGES && reads.detour >= CHAIN_DETOUR {
            return Err(Stop::Waiting);
        }
        let at_stake = self.kept.expected().max(reads.detour / USUAL_DETOUR);
        if at_stake >= self.catch_up_from {
            self.catch_up_from = 2.0 * at_stake;
            (self.kept.catch_up(&self.given, self.reads, at_stake)).await;
        }
        if self.is_long {
            self.given.ctx.pause().await?;
        }
        self.timer = self.given.ctx.timer();
        Ok(Limits {
            work: match self.is_long {
                true => self.limits.work,
                false => self.limits.work.min(self.earlier_work + SHORT_WORK),
            },
            ..self.limits
        })
    }

    pub fn for_attempt(&mut self) -> (Given<'_>, &mut Reads) {
        let ctx = self.replaying.as_ref().map_or(self.given.ctx, |it| &it.0);
        (Given { ctx, ..self.given }, self.reads)
    }

    /// Gets what an attempt has lacked, so that the next one comes further. Else the stop is the execution's.
    pub async fn recover(&mut self, stop: Stop) -> Flow {
        let (ctx, may_give_up) = (self.given.ctx, !self.has_acted);
        match stop {
            Stop::Waiting => {
                let patience = LEAST_DETOUR.max(PATIENCE * self.kept.rival_work(ctx));
                if may_give_up && self.reads.detour > patience {
                    return Err(stop);
                }
                let asked = self.reads.waiting();
                self.reads.exchange(ctx, may_give_up).await?;
                self.reads.waits.divide(self.timer.nanos(), asked);
            }
            Stop::Failed(error) if replay::is_wanted(&error) => match &self.replaying {
                _ if may_give_up && self.has_replayed_enough() => return Err(Stop::Waiting),
                Some((_, wanted)) if wanted.answer(ctx, may_give_up).await? => self.replays += 1,
                _ => return Err(Stop::Waiting),
            },
            Stop::TooMuchWork
                if !self.is_long && self.limits.work > self.earlier_work + SHORT_WORK =>
            {
                self.is_long = true
            }
            _ => return Err(stop),
        }
        Ok(())
    }

    fn is_better_pulled(&self) -> bool {
        let most = match self.reads.exchanges {
            0 => FEW_REPLAYS,
            _ => SURE_REPLAYS,
        };
        self.replays >= most || self.has_replayed_enough()
    }

    /// A plan that reads much for each call spares DataFusion few of them.
    fn has_replayed_enough(&self) -> bool {
        let (replays, work) = (self.replays, self.reads.replayed);
        let reads_much = replays > FEW_REPLAYS && work > SHORT_WORK * replays as f64;
        reads_much && work > PATIENCE * self.kept.rival_work(self.given.ctx)
            || replays >= SURE_REPLAYS && work > MAX_REPLAYED_WORK
    }
}

fn is_long(expected_work: f64) -> bool {
    expected_work > SHORT_WORK * 0.75
}
