//! What the applications in the simulated cluster have in common: they set their tables up, work until they are told to close, take
//! only errors that faults explain, and come to a verdict.

use crate::sagas::node::{Members, Node, simulate};
use parking_lot::Mutex;
use sim::cluster_world::guest::{Guest, Seat, Stay};
use sim::cluster_world::{Options, Violation};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::SqlState;

/// What one kind of business writes down, and does.
pub trait Books: Sized + Send + 'static {
    /// Classes of errors that are no violation.
    const EXCUSED: &[&str];
    /// Faults strike for so long, in virtual nanoseconds.
    const FAULT_NANOS: u64;

    /// What it does in one life of a node.
    fn live(business: Arc<Business<Self>>, node: Node) -> impl Future<Output = ()> + Send;
}

/// See the module.
pub struct Business<B> {
    members: Members,
    pub notes: Mutex<Notes<B>>,
}

/// What the world outside of the database knows.
pub struct Notes<B> {
    is_set_up: bool,
    pub is_closing: bool,
    pub books: B,
    counts: BTreeMap<&'static str, u64>,
    /// What is waited for, or the last error.
    pub state: String,
    pub verdict: Option<Result<(), String>>,
}

impl<B> Notes<B> {
    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }
}

impl<B: Books> Business<B> {
    /// One run under the faults of a seed.
    pub fn run(seed: u64, books: B) -> Result<Stay, Violation> {
        let options = Options {
            fault_nanos: B::FAULT_NANOS,
            ..Options::default()
        };
        let business = Arc::new(Business {
            members: Members::default(),
            notes: Mutex::new(Notes {
                is_set_up: false,
                is_closing: false,
                books,
                counts: BTreeMap::new(),
                state: String::new(),
                verdict: None,
            }),
        });
        let mut stay = simulate(seed, &options, business.clone())?;
        stay.effects.append(&mut business.notes.lock().counts);
        Ok(stay)
    }

    pub fn count(&self, what: &'static str) {
        self.notes.lock().count(what);
    }

    pub fn fail(&self, what: String) {
        self.notes.lock().verdict = Some(Err(what));
    }

    /// An error that is not excused is a violation.
    pub fn checked<T>(&self, result: types::Result<T>) -> Option<T> {
        if let Err(error) = &result {
            match B::EXCUSED.contains(&&error.state.as_str()[..2]) {
                true => self.notes.lock().state = error.to_string(),
                false => self.fail(format!("a client is told: {error:?}")),
            }
        }
        result.ok()
    }

    /// Runs a script that makes tables, unless another node has.
    pub async fn set_up(&self, node: &Node, script: &str) {
        while !self.notes.lock().is_set_up {
            let is_done = match node.run(&mut None, script).await {
                Err(error) if error.state == SqlState::DUPLICATE_TABLE => true,
                result => self.checked(result).is_some(),
            };
            self.notes.lock().is_set_up |= is_done;
        }
    }
}

impl<B: Books> Guest for Business<B> {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            B::live(self, node).await;
        };
        spawn.spawn("business", Box::pin(life));
    }

    fn wind_down(&self) {
        self.notes.lock().is_closing = true;
    }

    fn verdict(&self) -> Option<Result<(), String>> {
        self.notes.lock().verdict.clone()
    }

    fn describe(&self) -> String {
        self.notes.lock().state.clone()
    }
}
