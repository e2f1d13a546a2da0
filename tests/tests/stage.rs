//! Sessions at one node whose statements are given out one by one, in virtual time: after each, every session has answered
//! or waits for a lock.

use crate::gateways::Client;
use futures::StreamExt;
use futures::channel::mpsc;
use parking_lot::Mutex;
use sim::Dice;
use sim::executor::{Executor, NodeId, Step};
use sql::instance::{Instance, InstanceOptions};
use std::sync::Arc;
use storage::SimDisk;
use tokio::runtime::Runtime;
use types::Error;

/// Virtual time that one statement may take, in nanoseconds.
const PATIENCE_NANOS: u64 = 60_000_000_000;

pub type Answer = Result<Vec<String>, Error>;

struct Player {
    orders: mpsc::UnboundedSender<String>,
    answer: Arc<Mutex<Option<Answer>>>,
    is_busy: bool,
}

pub struct Stage {
    executor: Executor,
    store: Arc<node::Store>,
    players: Vec<Player>,
    /// What was given last.
    last: String,
    /// The instance wants one; nothing goes through it.
    runtime: Arc<Runtime>,
}

impl Stage {
    pub fn new(seed: u64, sessions: usize) -> Stage {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build();
        let mut dice = Dice::new(seed);
        let executor = Executor::new(dice.fork());
        let env = executor.machines().env(NodeId(0));
        let disk = Arc::new(SimDisk::new());
        let store = node::testing::open_alone(disk, env, node::Options::default());
        let store = store.expect("an empty disk");
        let mut stage = Stage {
            executor,
            store,
            players: Vec::new(),
            last: String::new(),
            runtime: Arc::new(runtime.expect("a runtime")),
        };
        stage.add_gateway(sessions);
        stage
    }

    /// Further sessions, of an instance that shares only the store with the others.
    pub fn add_gateway(&mut self, sessions: usize) {
        let env = self.executor.machines().env(NodeId(0));
        let store = Arc::clone(&self.store);
        let opened = Arc::new(Mutex::new(None));
        let (result, inside) = (Arc::clone(&opened), env.clone());
        let open = async move {
            let options = InstanceOptions::default();
            let coordinator = store.coordinator(options.transaction_limits());
            let instance = Instance::open(coordinator, inside, options).await;
            *result.lock() = Some(instance.expect("a new catalog"));
        };
        env.spawn.spawn("open", Box::pin(open));
        self.run_until(|_| opened.lock().is_some());
        let instance = opened.lock().take().expect("it has run");
        for _ in 0..sessions {
            let (orders, mut given) = mpsc::unbounded::<String>();
            let answer = Arc::new(Mutex::new(None));
            let (told, instance) = (Arc::clone(&answer), Arc::clone(&instance));
            let life = async move {
                let client = Client::new(&instance, "phantom").await;
                let mut client = client.expect("the role exists");
                while let Some(sql) = given.next().await {
                    let answer = client.run(&sql).await;
                    *told.lock() = Some(answer);
                }
            };
            env.spawn.spawn("player", Box::pin(life));
            self.players.push(Player {
                orders,
                answer,
                is_busy: false,
            });
        }
    }

    fn run_until(&mut self, done: impl Fn(&Stage) -> bool) {
        let runtime = Arc::clone(&self.runtime);
        let _inside = runtime.enter();
        let limit = self.executor.machines().now_nanos() + PATIENCE_NANOS;
        while !done(self) {
            let step = self.executor.step_until(limit);
            let (last, counts) = (&self.last, self.lock_counts());
            assert!(
                step != Step::Reached && step != Step::Idle,
                "it hangs after {last}; {} have not answered; keys locked and waiters: {counts:?}",
                self.busy()
            );
        }
    }

    /// Sessions that have not answered.
    fn busy(&self) -> usize {
        let silent = |player: &&Player| player.is_busy && player.answer.lock().is_none();
        self.players.iter().filter(silent).count()
    }

    /// Gives a session something to do. `None`: it waits for a lock.
    pub fn act(&mut self, who: usize, sql: &str) -> Option<Answer> {
        let player = &mut self.players[who];
        assert!(!player.is_busy, "{sql}: it waits");
        player.is_busy = true;
        self.last = sql.to_owned();
        player.orders.unbounded_send(sql.to_owned()).expect("alive");
        self.run_until(|stage| stage.busy() == stage.store.lock_counts().1);
        self.answer(who)
    }

    /// The answer of a session that had to wait. `None`: it still does.
    pub fn answer(&mut self, who: usize) -> Option<Answer> {
        let player = &mut self.players[who];
        let answer = player.answer.lock().take();
        player.is_busy &= answer.is_none();
        answer
    }

    /// The answer of a session that has got what it waited for, and may have to wait again for a moment.
    pub fn wait(&mut self, who: usize) -> Answer {
        self.run_until(|stage| stage.players[who].answer.lock().is_some());
        self.answer(who).expect("it has answered")
    }

    pub fn ok(&mut self, who: usize, sql: &str) -> Vec<String> {
        let answer = self.act(who, sql);
        let answer = answer.unwrap_or_else(|| panic!("{sql}: it waits"));
        answer.unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    /// Keys locked, and waiters.
    pub fn lock_counts(&self) -> (usize, usize) {
        self.store.lock_counts()
    }
}
