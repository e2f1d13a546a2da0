//! The gate that a node's statements pass, around [`admission::Controller`] (`docs/admission.md`).
//!
//! A session asks for a [`Turn`] before its statement has any effect, and keeps it until the statement has ended. Waiting
//! statements are looked at when a turn ends, when one of the host's threads for long work becomes free, and by their own timers.
//! So the gate has no task, and costs an idle node nothing.
//!
//! Short statements of sessions without limits do not come here (`session::admission`).

mod counts;
pub(crate) mod limits;
pub(crate) mod view;
mod waiting;

use crate::catalog::descriptor::ObjectId;
use crate::query::Runtime;
use admission::{Class, Controller, Cost, Load, Obstacle, Request, Ticket};
use counts::Counts;
use futures::channel::oneshot;
use futures::future::{Either, select};
use parking_lot::{Mutex, MutexGuard};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use txn::kv::Shards;
use types::env::Env;

/// Texts whose cost is remembered apart from their plans; beyond, all are forgotten. Each takes about 50 bytes.
const MAX_COSTS: usize = 16_384;

/// See the module. One per instance.
pub(crate) struct Gate {
    env: Env,
    runtime: Runtime,
    shards: Arc<dyn Shards>,
    state: Mutex<State>,
    /// Copies of what the controller says, for threads that become free.
    has_queued: AtomicBool,
    busy_limit: usize,
    /// Slices of this node's queries that other nodes compute.
    slices_elsewhere: AtomicUsize,
    /// By a hash of database and text.
    costs: Mutex<FxHashMap<u64, Arc<Cost>>>,
    counts: Counts,
    logged: Mutex<waiting::LoggedRefusals>,
}

struct State {
    controller: Controller,
    waiting: BTreeMap<Ticket, oneshot::Sender<()>>,
}

/// A statement's place in the queue, and then among those that run, until this is dropped.
pub(crate) struct Turn {
    gate: Arc<Gate>,
    ticket: Ticket,
    pub has_waited: bool,
}

/// See [`Gate::computing_elsewhere`].
pub(crate) struct Elsewhere<'g>(&'g Gate);

impl Gate {
    pub fn open(env: &Env, runtime: &Runtime, shards: &Arc<dyn Shards>, cores: usize) -> Arc<Gate> {
        let controller = Controller::new(cores);
        let gate = Arc::new(Gate {
            env: env.clone(),
            runtime: runtime.clone(),
            shards: Arc::clone(shards),
            has_queued: AtomicBool::new(false),
            busy_limit: controller.busy_limit(),
            state: Mutex::new(State {
                controller,
                waiting: BTreeMap::new(),
            }),
            slices_elsewhere: AtomicUsize::new(0),
            costs: Mutex::default(),
            counts: Counts::default(),
            logged: Mutex::default(),
        });
        let weak = Arc::downgrade(&gate);
        env.spawn.on_free_thread(Box::new(move || {
            if let Some(gate) = weak.upgrade() {
                gate.thread_is_free();
            }
        }));
        gate
    }

    /// The cost of a text outlives its plans: some drivers have it planned for each execution, and definitions end all plans.
    pub fn cost_of(&self, database: ObjectId, text: &str) -> Arc<Cost> {
        let key = xxhash_rust::xxh3::xxh3_64_with_seed(text.as_bytes(), database.into());
        let mut costs = self.costs.lock();
        if costs.len() >= MAX_COSTS {
            costs.clear();
        }
        Arc::clone(costs.entry(key).or_default())
    }

    /// Waits for a statement's turn, for at most `patience`. `tell` hears what it waits for. The error says why it was refused.
    pub async fn enter(
        self: &Arc<Self>,
        request: Request,
        patience: Option<Duration>,
        tell: impl Fn(Obstacle),
    ) -> Result<Turn, Obstacle> {
        let (class, is_urgent) = (request.class, request.is_urgent);
        let came_nanos = self.env.clock.monotonic_nanos();
        let (sender, mut started) = oneshot::channel();
        let Some(ticket) = self.enqueue(request, came_nanos, sender) else {
            return Err(self.counts.refuse(class, Obstacle::Processor));
        };
        let mut turn = Turn {
            gate: Arc::clone(self),
            ticket,
            has_waited: false,
        };
        if is_urgent || started.try_recv() == Ok(Some(())) {
            return Ok(turn);
        }
        turn.has_waited = true;
        let _queued = self.counts.queue(class, &*self.env.clock);
        while let Some(obstacle) = self.obstacle(ticket) {
            let now_nanos = self.env.clock.monotonic_nanos();
            let Some(pause) = waiting::next_pause(came_nanos, patience, now_nanos) else {
                return Err(self.counts.refuse(class, obstacle));
            };
            tell(obstacle);
            match select(&mut started, self.env.clock.sleep(pause)).await {
                Either::Left(_) => break,
                Either::Right(_) => self.start_all(self.state.lock()),
            }
        }
        Ok(turn)
    }

    pub fn has_queued(&self) -> bool {
        self.has_queued.load(SeqCst)
    }

    /// Whether the log has room for one more refusal, which then counts as logged.
    pub fn logs_refusal(&self) -> bool {
        self.logged.lock().add(self.env.clock.monotonic_nanos())
    }

    /// Counts a slice at another node as a busy thread of this one, until the guard is dropped. Otherwise a gateway without
    /// shards would start all its queries, and they would queue where there are no priorities and no refusals.
    pub fn computing_elsewhere(&self) -> Elsewhere<'_> {
        self.slices_elsewhere.fetch_add(1, SeqCst);
        Elsewhere(self)
    }

    fn enqueue(&self, request: Request, now: u64, sender: oneshot::Sender<()>) -> Option<Ticket> {
        let waits = !request.is_urgent;
        let mut state = self.state.lock();
        let ticket = state.controller.enqueue(request, now)?;
        if waits {
            state.waiting.insert(ticket, sender);
        }
        self.start_all(state);
        Some(ticket)
    }

    /// Work at other nodes can make statements queue, and never closes their slots: one query may have hundreds of slices.
    fn busy_threads(&self) -> usize {
        let elsewhere = self.slices_elsewhere.load(SeqCst) + self.shards.scans_elsewhere();
        self.env.spawn.busy_threads() + elsewhere.min(self.busy_limit)
    }

    fn load(&self) -> Load {
        Load {
            busy_threads: self.busy_threads(),
            lacks_memory: self.runtime.lacks_memory(),
        }
    }

    fn obstacle(&self, ticket: Ticket) -> Option<Obstacle> {
        let load = self.load();
        self.state.lock().controller.obstacle(ticket, load)
    }

    fn thread_is_free(&self) {
        if self.has_queued() && self.busy_threads() < self.busy_limit {
            self.start_all(self.state.lock());
        }
    }

    /// Starts all statements that may.
    fn start_all(&self, mut state: MutexGuard<'_, State>) {
        // Before the threads are counted: one that becomes free later sees that statements wait.
        self.has_queued.store(state.controller.has_queued(), SeqCst);
        if !state.controller.has_queued() {
            return;
        }
        let (load, now) = (self.load(), self.env.clock.monotonic_nanos());
        let mut started = SmallVec::<[_; 2]>::new();
        while let Some(ticket) = state.controller.start_next(load, now) {
            started.extend(state.waiting.remove(&ticket));
        }
        self.has_queued.store(state.controller.has_queued(), SeqCst);
        // A thread that is woken may take the processor from this one, and would then wait for the lock.
        drop(state);
        for sender in started {
            let _ = sender.send(());
        }
    }

    /// A line for each class.
    pub fn lines(&self, node: u64) -> Vec<view::Line> {
        let (now, pressure) = (self.env.clock.monotonic_nanos(), self.env.spawn.pressure());
        let line = |class: Class| {
            let standing = self.state.lock().controller.standing(class, now);
            let (delayed, refused) = self.counts.totals(class);
            view::Line {
                node,
                class: class.name().to_owned(),
                running: standing.running as u64,
                queued: standing.queued as u64,
                longest_wait_millis: standing.longest_wait_nanos / 1_000_000,
                delayed,
                refused,
                busy_threads: self.busy_threads() as u64,
                pressure,
            }
        };
        Class::ALL.into_iter().map(line).collect()
    }
}

impl Turn {
    /// No other statement has a turn, or waits for one.
    pub fn is_alone(&self) -> bool {
        self.gate.state.lock().controller.statements() == 1
    }

    /// The statement is on the thread that it is to run on.
    pub fn arrive(&self) {
        let mut state = self.gate.state.lock();
        state.controller.arrive(self.ticket);
        self.gate.start_all(state);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.gate.state.lock();
        state.controller.leave(self.ticket);
        state.waiting.remove(&self.ticket);
        self.gate.start_all(state);
    }
}

impl Drop for Elsewhere<'_> {
    fn drop(&mut self) {
        self.0.slices_elsewhere.fetch_sub(1, SeqCst);
        self.0.thread_is_free();
    }
}
