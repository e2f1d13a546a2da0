//! The controller in front of a machine of two cores that shares its time evenly, in virtual time.

use crate::{Class, Controller, Load, Obstacle, Priority, Quota, Request, Ticket};
use proptest::prelude::*;
use std::collections::BTreeMap;

const CORES: usize = 2;
const MILLI: u64 = 1_000_000;
const SECOND: u64 = 1000 * MILLI;
/// The machine's step.
const TICK: u64 = MILLI / 10;

fn request(class: Class) -> Request {
    Request {
        class,
        priority: Priority::Normal,
        quotas: Vec::new(),
        is_urgent: false,
    }
}

fn busy(busy_threads: usize) -> Load {
    Load {
        busy_threads,
        lacks_memory: false,
    }
}

struct Statement {
    class: Class,
    came: u64,
    /// Processor time that it still needs; `None`: it waits for a lock that is never given up.
    left: Option<u64>,
}

struct Machine {
    controller: Controller,
    now: u64,
    patience: u64,
    queued: BTreeMap<Ticket, Statement>,
    running: BTreeMap<Ticket, Statement>,
    /// The class of each statement that has ended, and its time.
    done: Vec<(Class, u64)>,
    refused: usize,
    most_busy: usize,
}

impl Machine {
    fn new(patience: u64) -> Machine {
        Machine {
            controller: Controller::new(CORES),
            now: 0,
            patience,
            queued: BTreeMap::new(),
            running: BTreeMap::new(),
            done: Vec::new(),
            refused: 0,
            most_busy: 0,
        }
    }

    fn offer(&mut self, class: Class, left: Option<u64>) {
        let came = self.now;
        let ticket = self.controller.enqueue(request(class), came).expect("room");
        self.queued.insert(ticket, Statement { class, came, left });
    }

    fn busy(&self) -> usize {
        self.running.values().filter(|it| it.left.is_some()).count()
    }

    /// Runs for a time. Each stream offers statements of a class and a cost, with a time between them.
    fn run(&mut self, nanos: u64, streams: &[(Class, u64, u64)]) {
        for _ in 0..nanos / TICK {
            for (class, cost, every) in streams {
                if self.now.is_multiple_of(*every) {
                    self.offer(*class, Some(*cost));
                }
            }
            while let Some(ticket) = self.controller.start_next(busy(self.busy()), self.now) {
                let statement = self.queued.remove(&ticket).expect("it waits");
                self.running.insert(ticket, statement);
                self.controller.arrive(ticket);
            }
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.most_busy = self.most_busy.max(self.busy());
        let share = TICK * CORES as u64 / self.busy().max(CORES) as u64;
        self.now += TICK;
        for (ticket, ended) in self.running.extract_if(.., |_, it| {
            it.left = it.left.map(|left| left.saturating_sub(share));
            it.left == Some(0)
        }) {
            self.controller.leave(ticket);
            self.done.push((ended.class, self.now - ended.came));
        }
        let (now, patience) = (self.now, self.patience);
        for (ticket, _) in self.queued.extract_if(.., |_, it| now - it.came > patience) {
            self.controller.leave(ticket);
            self.refused += 1;
        }
    }

    fn count(&self, class: Class) -> u64 {
        self.done.iter().filter(|it| it.0 == class).count() as u64
    }

    fn slowest(&self, class: Class) -> u64 {
        let times = self.done.iter().filter(|it| it.0 == class);
        times.map(|it| it.1).max().expect("one has ended")
    }
}

#[test]
fn below_capacity_no_statement_waits() {
    let mut machine = Machine::new(0);
    let streams = [
        (Class::Medium, 2 * MILLI, 4 * MILLI),
        (Class::Long, 100 * MILLI, 100 * MILLI),
    ];
    machine.run(5 * SECOND, &streams);
    assert_eq!(machine.refused, 0);
    assert_eq!(machine.count(Class::Medium), 1250);
}

#[test]
fn at_four_times_the_capacity_all_of_it_goes_into_timely_answers_and_long_queries_give_way() {
    let mut machine = Machine::new(100 * MILLI);
    let streams = [
        (Class::Medium, 4 * MILLI, MILLI),
        (Class::Long, 40 * MILLI, 10 * MILLI),
    ];
    machine.run(10 * SECOND, &streams);
    let medium = machine.count(Class::Medium) * 4 * MILLI;
    let long = machine.count(Class::Long) * 40 * MILLI;
    assert!(medium + long >= 19 * SECOND, "{medium} + {long}");
    assert!(medium > 3 * long && long > 3 * SECOND, "{medium}, {long}");
    assert!(machine.slowest(Class::Medium) < 150 * MILLI);
    assert!(machine.slowest(Class::Long) < 300 * MILLI);
    assert!(machine.most_busy <= 8, "{}", machine.most_busy);
}

#[test]
fn a_flood_of_queries_that_never_end_leaves_room_for_medium_ones() {
    let mut machine = Machine::new(SECOND);
    let streams = [
        (Class::Long, 3600 * SECOND, 100 * MILLI),
        (Class::Medium, MILLI, 10 * MILLI),
    ];
    machine.run(30 * SECOND, &streams);
    assert!(machine.count(Class::Medium) >= 2999);
    assert!(machine.slowest(Class::Medium) < 20 * MILLI);
    assert!(machine.most_busy <= 18, "{}", machine.most_busy);
}

#[test]
fn statements_that_wait_for_locks_are_in_no_other_ones_way() {
    let mut machine = Machine::new(0);
    for class in [Class::Medium, Class::Long] {
        (0..100).for_each(|_| machine.offer(class, None));
    }
    machine.run(SECOND, &[(Class::Long, 50 * MILLI, 50 * MILLI)]);
    assert_eq!((machine.refused, machine.count(Class::Long)), (0, 20));
}

#[test]
fn priority_goes_before_arrival_and_urgent_statements_do_not_wait() {
    let mut controller = Controller::new(CORES);
    let mut enqueue = |priority, is_urgent| {
        let request = Request {
            priority,
            is_urgent,
            ..request(Class::Medium)
        };
        controller.enqueue(request, 0).expect("room")
    };
    use Priority::{High, Low, Normal};
    let [low, first, high, second] = [Low, Normal, High, Normal].map(|it| enqueue(it, false));
    let urgent = enqueue(Low, true);
    assert_eq!(controller.start_next(busy(32), 0), None);
    assert_eq!(controller.obstacle(urgent, busy(32)), None);
    let obstacle = controller.obstacle(high, busy(32));
    assert_eq!(obstacle, Some(Obstacle::Processor));
    let order: Vec<_> = std::iter::from_fn(|| controller.start_next(busy(0), 0)).collect();
    assert_eq!(order, [high, first, second, low]);
}

#[test]
fn while_memory_is_short_long_statements_start_one_by_one() {
    let mut controller = Controller::new(CORES);
    let load = Load {
        busy_threads: 0,
        lacks_memory: true,
    };
    let [first, second, medium] = [Class::Long, Class::Long, Class::Medium]
        .map(|class| controller.enqueue(request(class), 0).expect("room"));
    let started: Vec<_> = std::iter::from_fn(|| controller.start_next(load, 0)).collect();
    assert_eq!(started, [medium, first]);
    assert_eq!(controller.obstacle(second, load), Some(Obstacle::Memory));
    assert_eq!(controller.start_next(load, SECOND), Some(second));
}

#[test]
fn a_full_queue_takes_only_those_that_do_not_wait() {
    let mut controller = Controller::new(CORES);
    while controller.enqueue(request(Class::Long), 0).is_some() {}
    let urgent = Request {
        is_urgent: true,
        ..request(Class::Long)
    };
    assert!(controller.enqueue(urgent, 0).is_some());
    assert!(controller.enqueue(request(Class::Short), 0).is_some());
}

proptest! {
    /// Statements of three roles, of which role `n` may run `n + 1`, in a database that may run four.
    #[test]
    fn quotas_hold_and_no_statement_waits_without_a_reason(
        steps in prop::collection::vec((0..3usize, 0..3u32, 0..40usize, any::<Option<prop::sample::Index>>()), 1..200),
    ) {
        let mut controller = Controller::new(CORES);
        // Class, role, and whether it runs.
        let mut all: BTreeMap<Ticket, (Class, u32, bool)> = BTreeMap::new();
        for (step, (class, role, threads, leaves)) in steps.into_iter().enumerate() {
            let (class, now) = (Class::ALL[class], step as u64 * 100 * MILLI);
            if let Some(index) = leaves.filter(|_| !all.is_empty()) {
                let ticket = *all.keys().nth(index.index(all.len())).expect("in range");
                controller.leave(ticket);
                all.remove(&ticket);
            }
            let quotas = vec![
                Quota { role: Some(role), database: None, statements: role as usize + 1 },
                Quota { role: None, database: Some(1), statements: 4 },
            ];
            let ticket = controller.enqueue(Request { quotas, ..request(class) }, now);
            all.insert(ticket.expect("room"), (class, role, false));
            while let Some(ticket) = controller.start_next(busy(threads), now) {
                controller.arrive(ticket);
                all.get_mut(&ticket).expect("it has not left").2 = true;
            }
            let running = all.values().filter(|it| it.2).count();
            prop_assert!(running <= 4);
            for (class, role, runs) in all.values() {
                let of_role = all.values().filter(|it| it.2 && it.1 == *role).count();
                prop_assert!(of_role <= *role as usize + 1);
                let is_full = running == 4 || of_role > *role as usize;
                let is_busy = *class != Class::Short && threads >= controller.busy_limit();
                prop_assert!(*runs || is_full || is_busy);
            }
        }
    }
}
