//! When a statement starts.
//!
//! The signal is the number of threads for long work that are busy. While there are fewer than two for each core, every statement
//! starts. A statement that waits (for a lock, the network, its client) keeps no thread busy, and so is in no other one's way.
//!
//! Beyond that, medium and long statements queue, and start in the order of class, priority and arrival as threads become free.
//! So that neither class can shut the other out, each has some *slots*, with which it starts although the threads are busy. A
//! statement holds its slot only for a while: one that runs for an hour delays its class by that while, and no longer.
//!
//! **Guarantees:**
//! - A short statement waits only for a quota, and an urgent one for nothing.
//! - No statement waits while threads are free, memory is not short and its quotas have room.
//! - No more statements of a quota run than it allows, apart from urgent ones.
//!
//! The controller refuses only when its queue is full. How long a statement waits is for its session to say.

use crate::Class;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Statements that may wait. Each is a session, so this is reached only on a node that takes very many.
const MAX_QUEUED: usize = 10_000;

/// Busy threads for each core from which on statements queue. More than one, since threads also wait for the disk.
const BUSY_PER_CORE: usize = 2;

/// What a class may start beyond that.
struct Reserve {
    /// Slots for every two cores; at least one.
    slots_per_two_cores: usize,
    /// How long a statement holds one: many times what the class takes, or for long statements the least time between two.
    hold_nanos: u64,
    /// With so many busy threads for each core, its slots are closed too. A node has 16.
    busy_per_core: usize,
}

const MEDIUM: Reserve = Reserve {
    slots_per_two_cores: 4,
    hold_nanos: 250_000_000,
    busy_per_core: 16,
};
const LONG: Reserve = Reserve {
    slots_per_two_cores: 1,
    hold_nanos: 1_000_000_000,
    busy_per_core: 8,
};

/// The setting `phantom.priority`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    Low,
    #[default]
    Normal,
    High,
}

/// A limit on the statements that run at once for a role, a database, or a role in a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    pub role: Option<u32>,
    pub database: Option<u32>,
    pub statements: usize,
}

impl Quota {
    fn key(&self) -> (Option<u32>, Option<u32>) {
        (self.role, self.database)
    }
}

/// A statement that wants to start.
#[derive(Clone, Debug)]
pub struct Request {
    pub class: Class,
    pub priority: Priority,
    pub quotas: Vec<Quota>,
    /// Others may be waiting for it, as for a transaction that holds locks. It is counted, and never waits.
    pub is_urgent: bool,
}

/// What the node is doing at the moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    /// Threads for long work, here or at other nodes on behalf of this one.
    pub busy_threads: usize,
    /// Little is left of the memory for queries: long statements start only by their slots.
    pub lacks_memory: bool,
}

/// Why a statement does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    Processor,
    Memory,
    Quota(Quota),
}

/// A statement from [`Controller::enqueue`] to [`Controller::leave`]. Of two that wait, the smaller one starts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    class: Class,
    priority: Reverse<Priority>,
    number: u64,
}

/// The statements of one class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    pub running: usize,
    pub queued: usize,
    pub longest_wait_nanos: u64,
}

struct Entry {
    request: Request,
    /// When it began to wait, or to run.
    since_nanos: u64,
}

/// See the module.
pub struct Controller {
    cores: usize,
    next_number: u64,
    /// In the order in which they start.
    queued: BTreeMap<Ticket, Entry>,
    running: BTreeMap<Ticket, Entry>,
    /// They have started, and do not show among the busy threads yet.
    arriving: BTreeSet<Ticket>,
    /// By class: those that hold a slot, and since when.
    slots: [BTreeSet<(u64, Ticket)>; 3],
    /// Running statements by quota; none are 0.
    used: BTreeMap<(Option<u32>, Option<u32>), usize>,
}

impl Controller {
    pub fn new(cores: usize) -> Controller {
        Controller {
            cores: cores.max(1),
            next_number: 0,
            queued: BTreeMap::new(),
            running: BTreeMap::new(),
            arriving: BTreeSet::new(),
            slots: Default::default(),
            used: BTreeMap::new(),
        }
    }

    /// With so many busy threads or more, a thread that becomes free lets no statement start.
    pub fn busy_limit(&self) -> usize {
        self.cores * BUSY_PER_CORE
    }

    /// Takes a statement in. It runs once [`Controller::start_next`] has named it, or at once if it is urgent. `None`: the queue
    /// is full.
    pub fn enqueue(&mut self, request: Request, now_nanos: u64) -> Option<Ticket> {
        let is_free = request.class == Class::Short && request.quotas.is_empty();
        if self.queued.len() >= MAX_QUEUED && !request.is_urgent && !is_free {
            return None;
        }
        self.next_number += 1;
        let ticket = Ticket {
            class: request.class,
            priority: Reverse(request.priority),
            number: self.next_number,
        };
        if request.is_urgent {
            self.start(ticket, request, now_nanos);
        } else {
            let entry = Entry {
                request,
                since_nanos: now_nanos,
            };
            self.queued.insert(ticket, entry);
        }
        Some(ticket)
    }

    /// Starts the next statement that may. To be asked until there is none: after each other call, when a thread becomes free,
    /// and some times a second while statements wait.
    pub fn start_next(&mut self, load: Load, now_nanos: u64) -> Option<Ticket> {
        self.expire_slots(now_nanos);
        let mut open = Class::ALL
            .into_iter()
            .filter(|class| self.lack(*class, load).is_none());
        let ticket = open.find_map(|class| {
            let mut waiting = self.queued.range(Self::range_of(class));
            let first = waiting.find(|(_, entry)| self.full_quota(&entry.request).is_none());
            first.map(|(ticket, _)| *ticket)
        })?;
        let entry = self.queued.remove(&ticket)?;
        self.start(ticket, entry.request, now_nanos);
        Some(ticket)
    }

    /// The statement is on its thread, and from now on counts only while it keeps that busy.
    pub fn arrive(&mut self, ticket: Ticket) {
        self.arriving.remove(&ticket);
    }

    /// The statement has ended, or waits no longer.
    pub fn leave(&mut self, ticket: Ticket) {
        self.queued.remove(&ticket);
        self.arriving.remove(&ticket);
        let Some(entry) = self.running.remove(&ticket) else {
            return;
        };
        self.slots[ticket.class as usize].remove(&(entry.since_nanos, ticket));
        for quota in &entry.request.quotas {
            match self.used.get_mut(&quota.key()) {
                Some(used) if *used > 1 => *used -= 1,
                _ => drop(self.used.remove(&quota.key())),
            }
        }
    }

    /// What a statement waits for; `None`: it does not wait.
    pub fn obstacle(&self, ticket: Ticket, load: Load) -> Option<Obstacle> {
        let entry = self.queued.get(&ticket)?;
        let quota = self.full_quota(&entry.request).map(Obstacle::Quota);
        let lack = quota.or(self.lack(ticket.class, load));
        Some(lack.unwrap_or(Obstacle::Processor))
    }

    /// Those that run, and those that wait.
    pub fn statements(&self) -> usize {
        self.running.len() + self.queued.len()
    }

    pub fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    pub fn standing(&self, class: Class, now_nanos: u64) -> Standing {
        let queued = self.queued.range(Self::range_of(class));
        let waits = queued.map(|(_, entry)| now_nanos.saturating_sub(entry.since_nanos));
        Standing {
            running: self.running.range(Self::range_of(class)).count(),
            queued: waits.clone().count(),
            longest_wait_nanos: waits.max().unwrap_or(0),
        }
    }

    fn start(&mut self, ticket: Ticket, request: Request, now_nanos: u64) {
        for quota in &request.quotas {
            *self.used.entry(quota.key()).or_default() += 1;
        }
        if ticket.class != Class::Short {
            self.arriving.insert(ticket);
            // Urgent statements come in any number, and would keep the others of their class from ever having a slot.
            if !request.is_urgent {
                self.slots[ticket.class as usize].insert((now_nanos, ticket));
            }
        }
        let entry = Entry {
            request,
            since_nanos: now_nanos,
        };
        self.running.insert(ticket, entry);
    }

    /// What the node lacks for one more statement of this class.
    fn lack(&self, class: Class, load: Load) -> Option<Obstacle> {
        let reserve = reserve_of(class)?;
        let busy = load.busy_threads + self.arriving.len();
        let slots = (self.cores * reserve.slots_per_two_cores / 2).max(1);
        if self.slots[class as usize].len() < slots && busy < self.cores * reserve.busy_per_core {
            None
        } else if class == Class::Long && load.lacks_memory {
            Some(Obstacle::Memory)
        } else {
            (busy >= self.busy_limit()).then_some(Obstacle::Processor)
        }
    }

    fn full_quota(&self, request: &Request) -> Option<Quota> {
        let used = |quota: &Quota| self.used.get(&quota.key()).copied().unwrap_or(0);
        let mut quotas = request.quotas.iter();
        quotas.find(|it| used(it) >= it.statements).copied()
    }

    fn expire_slots(&mut self, now_nanos: u64) {
        for (class, slots) in Class::ALL.into_iter().zip(&mut self.slots) {
            let hold_nanos = reserve_of(class).map_or(0, |reserve| reserve.hold_nanos);
            while slots
                .first()
                .is_some_and(|(since, _)| since + hold_nanos <= now_nanos)
            {
                slots.pop_first();
            }
        }
    }

    fn range_of(class: Class) -> std::ops::RangeInclusive<Ticket> {
        let end = |priority, number| Ticket {
            class,
            priority: Reverse(priority),
            number,
        };
        end(Priority::High, 0)..=end(Priority::Low, u64::MAX)
    }
}

fn reserve_of(class: Class) -> Option<&'static Reserve> {
    match class {
        Class::Short => None,
        Class::Medium => Some(&MEDIUM),
        Class::Long => Some(&LONG),
    }
}
