//! The traits through which pure code and async flows reach the world.
//!
//! `server` implements them with real clocks, OS randomness and tokio; `sim` with virtual ones.
//! Nothing outside those two crates may tell time, roll dice, or start a task in another way.

use crate::StoreId;
use bytes::Bytes;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

pub trait Clock: Send + Sync {
    /// Wall time: microseconds since the Unix epoch. May jump.
    fn wall_micros(&self) -> i64;

    /// Monotonic time: nanoseconds since an arbitrary start. Never goes back.
    fn monotonic_nanos(&self) -> u64;

    /// Completes once `duration` of monotonic time has passed.
    fn sleep(&self, duration: Duration) -> BoxFuture<()>;

    /// The pause of a loop that looks after something. It may end an eighth of a second early or late, so that an idle node
    /// wakes once for all such loops.
    fn sleep_about(&self, duration: Duration) -> BoxFuture<()> {
        self.sleep(duration)
    }
}

pub trait Rng: Send + Sync {
    fn next_u64(&self) -> u64;
}

pub trait Spawn: Send + Sync {
    /// Runs `task` to its end beside the others. If a task of a store panics, the host stops the node.
    fn spawn(&self, name: &'static str, task: BoxFuture<()>);

    /// The same for a loop that can begin again at any point: if it panics, a real host calls `start` again after a pause. The
    /// simulator fails instead.
    fn spawn_loop(&self, name: &'static str, start: Box<dyn Fn() -> BoxFuture<()> + Send>) {
        self.spawn(name, start());
    }

    /// Runs `task` to its end where it may block (a disk sync) without holding others up: on a thread of its own, or on one that
    /// has nothing else to do. A host of one thread runs it beside the others.
    fn spawn_thread(&self, name: &'static str, task: BoxFuture<()>) {
        self.spawn(name, task);
    }

    /// Runs `task`, which computes for long without a pause, where it holds up nothing that must answer soon.
    /// The caller awaits what it is given: dropped, it ends the task at its next pause. A host of one thread
    /// gives the task back, to be run by the caller itself.
    fn compute(&self, task: BoxFuture<()>) -> BoxFuture<()> {
        task
    }

    /// To be awaited by long loops every some rows: others go first. The task goes on where long work shares the
    /// processor, until its host takes it back. A host of one thread has nothing to do here.
    fn make_way(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }

    /// Undoes [`Spawn::make_way`], for a task that goes on to wait and must answer soon.
    fn come_back(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }

    /// Threads that do long work at this moment. A task that waits keeps none busy.
    fn busy_threads(&self) -> usize {
        0
    }

    /// Has `call` called whenever one of those has run out of work. It must not block. The first to ask is heard.
    fn on_free_thread(&self, _call: Box<dyn Fn() + Send + Sync>) {}

    /// From 0, while other work leaves the processor room for background work, to 1, when it leaves none.
    fn pressure(&self) -> f64 {
        0.0
    }
}

impl dyn Spawn {
    /// [`Spawn::spawn_loop`] of a function, which gets a copy of `parts` at each start.
    pub fn keep_running<P, F>(&self, name: &'static str, parts: P, run: fn(P) -> F)
    where
        P: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_loop(name, Box::new(move || Box::pin(run(parts.clone()))));
    }
}

/// What `work` gives, which runs where long work does ([`Spawn::compute`]): a step of background work that reads many rows.
pub fn computed<T: Send + 'static>(
    spawn: &dyn Spawn,
    work: impl FnOnce() -> T + Send + 'static,
) -> BoxFuture<T> {
    let (reply, answer) = std::sync::mpsc::sync_channel(1);
    let task = spawn.compute(Box::pin(async move {
        let _ = reply.try_send(work());
    }));
    Box::pin(async move {
        task.await;
        if let Ok(given) = answer.try_recv() {
            return given;
        }
        // The threads have ended with the node, and so will this task.
        std::future::pending::<T>().await
    })
}

/// Space on a disk for what does not fit into memory. It is never synced, and is freed when this is dropped or the process ends.
pub trait ScratchFile: Send + Sync {
    /// Returns the offset of the bytes. 53100 if the disk is full.
    fn append(&self, bytes: &[u8]) -> crate::Result<u64>;

    /// Reads what was appended.
    fn read(&self, offset: u64, length: usize) -> crate::Result<Bytes>;
}

/// Makes an empty [`ScratchFile`].
pub type Scratch = Arc<dyn Fn() -> crate::Result<Box<dyn ScratchFile>> + Send + Sync>;

/// The scratch file of a simulated disk.
#[derive(Default)]
pub struct MemoryFile(std::sync::Mutex<Vec<u8>>);

impl ScratchFile for MemoryFile {
    fn append(&self, bytes: &[u8]) -> crate::Result<u64> {
        let mut all = self.0.lock().expect("no holder of the lock panics");
        all.extend_from_slice(bytes);
        Ok((all.len() - bytes.len()) as u64)
    }

    fn read(&self, offset: u64, length: usize) -> crate::Result<Bytes> {
        let all = self.0.lock().expect("no holder of the lock panics");
        Ok(Bytes::copy_from_slice(&all[offset as usize..][..length]))
    }
}

/// The network as a node sees it. Peers are known by their stores' names; the host finds their addresses
/// ([`Transport::learn`]) and keeps connections to them.
pub trait Transport: Send + Sync {
    /// Hands a message over. It arrives once, after those handed over before it, or it is lost: the peer is
    /// not known or not reachable, the connection breaks, too much waits already.
    fn send(&self, to: StoreId, message: Bytes);

    /// The same for a short message that may overtake others: it does not wait behind long ones.
    fn send_ahead(&self, to: StoreId, message: Bytes) {
        self.send(to, message);
    }

    /// Asks a peer, and waits for its answer for as long as the connection lives.
    fn call(&self, to: StoreId, request: Bytes) -> BoxFuture<Result<Bytes, CallError>>;

    /// The same of whoever listens at `address`: for a node that has no peers yet.
    fn call_address(&self, address: &str, request: Bytes) -> BoxFuture<Result<Bytes, CallError>>;

    /// Where a peer is said to be. A connection to it that stands is kept.
    fn learn(&self, peer: StoreId, address: &str);
}

/// A call without answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The peer never saw it.
    Unsent(String),
    /// The peer may have carried it out.
    Broken(String),
}

/// The network of a node that has no peers.
pub struct NoTransport;

impl Transport for NoTransport {
    fn send(&self, _to: StoreId, _message: Bytes) {}

    fn call(&self, _to: StoreId, _request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        let alone = CallError::Unsent("this node has no peers".to_owned());
        Box::pin(std::future::ready(Err(alone)))
    }

    fn call_address(&self, _address: &str, request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        self.call(StoreId(0), request)
    }

    fn learn(&self, _peer: StoreId, _address: &str) {}
}

/// A node as its peers see it: the host hands in what they send. Must not block.
pub trait Peer: Send + Sync {
    fn message(&self, from: StoreId, message: Bytes);

    /// `from` is nobody while the asking node has no name yet.
    fn call(&self, from: Option<StoreId>, request: Bytes) -> BoxFuture<Bytes>;

    /// Messages to `peer` and from it pass again, or are lost from now on.
    fn connected(&self, peer: StoreId, connected: bool);

    /// What this node remembers of a store that wants to connect as `from`. The host carries it there, and the store's
    /// [`Peer::prove`] back, before any message: so that a copy of a store's disk is found out.
    fn challenge(&self, _from: StoreId) -> Bytes {
        Bytes::new()
    }

    /// The proof that this node is who `peer` remembers.
    fn prove(&self, _peer: StoreId, _challenge: Bytes) -> Result<Bytes, Doubt> {
        Ok(Bytes::new())
    }

    /// Whether the proof will do. If not, nothing of `from` is handed in. `None`: of a program that knows no proofs.
    fn admit(&self, _from: StoreId, _proof: Option<Bytes>) -> Result<(), Doubt> {
        Ok(())
    }
}

/// Why two nodes do not connect, although they are those that are meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// One of them is about to start.
    NotYet,
    /// The store is not the one that the peer remembers.
    Stranger(String),
}

/// All of the world a node may touch, handed in by its host.
#[derive(Clone)]
pub struct Env {
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub spawn: Arc<dyn Spawn>,
}
