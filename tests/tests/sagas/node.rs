//! SQL on a node of the simulated cluster, wired as the server wires it.

use crate::gateways::Client;
use bytes::Bytes;
use futures::future::{Either, select};
use parking_lot::Mutex;
use sim::cluster_world::guest::{self, Guest, Seat, Stay};
use sim::cluster_world::{Options, Violation};
use sql::instance::{Instance, InstanceOptions};
use sql::peers::Peers;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use types::env::{BoxFuture, CallError, Env, Peer, Transport};
use types::{Error, SqlState, StoreId};

/// How long a client waits for an answer, and rests after an error.
const PATIENCE: Duration = Duration::from_secs(5);
const REST: Duration = Duration::from_millis(100);

/// The stores that have ever served.
pub type Members = Arc<Mutex<BTreeSet<StoreId>>>;

/// One life of a node.
#[derive(Clone)]
pub struct Node {
    pub instance: Arc<Instance>,
    pub store: Arc<node::Store>,
    pub env: Env,
}

/// Runs a world. An instance wants a runtime, although nothing goes through it.
pub fn simulate(seed: u64, options: &Options, guest: Arc<dyn Guest>) -> Result<Stay, Violation> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.expect("a runtime");
    let _inside = runtime.enter();
    guest::run(seed, options, guest)
}

impl Node {
    /// Waits until the catalog can be read.
    pub async fn open(seat: Seat, members: Members) -> Node {
        let own = seat.store.identity().store;
        members.lock().insert(own);
        let instance = loop {
            let options = InstanceOptions::default();
            match Instance::open(seat.coordinator.clone(), seat.env.clone(), options).await {
                Ok(instance) => break instance,
                Err(_) => seat.env.clock.sleep(REST).await,
            }
        };
        let _ = seat.ears.set(Arc::new(Ears(Arc::downgrade(&instance))));
        instance.join_peers(Arc::new(Others {
            own,
            members,
            transport: seat.transport,
        }));
        Node {
            instance,
            store: seat.store,
            env: seat.env,
        }
    }

    pub fn below(&self, end: u64) -> u64 {
        self.env.rng.next_u64() % end
    }

    pub async fn sleep(&self, millis: u64) {
        self.env.clock.sleep(Duration::from_millis(millis)).await;
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.env.spawn.spawn("client", Box::pin(task));
    }

    /// Runs a query string in the session, which is made if there is none, and given up after an error.
    pub async fn run(&self, session: &mut Option<Client>, sql: &str) -> Result<Vec<String>, Error> {
        let work = async {
            let mut client = match session.take() {
                Some(client) => client,
                None => {
                    let mut client = Client::new(&self.instance, "phantom").await?;
                    client.run("SET phantom.executor = 'rows'").await?;
                    client
                }
            };
            let rows = client.run(sql).await?;
            Ok((client, rows))
        };
        let done = match select(pin!(work), self.env.clock.sleep(PATIENCE)).await {
            Either::Left((done, _)) => done,
            Either::Right(_) => Err(Error::new(
                SqlState::STATEMENT_COMPLETION_UNKNOWN,
                "no answer",
            )),
        };
        if done.is_err() {
            self.env.clock.sleep(REST).await;
        }
        done.map(|(client, rows)| {
            *session = Some(client);
            rows
        })
    }
}

struct Ears(Weak<Instance>);

impl Peer for Ears {
    fn message(&self, _from: StoreId, message: Bytes) {
        if let Some(instance) = self.0.upgrade() {
            instance.hear(&message);
        }
    }

    fn call(&self, _from: Option<StoreId>, request: Bytes) -> BoxFuture<Bytes> {
        match self.0.upgrade() {
            Some(instance) => instance.answer_peer(request),
            None => Box::pin(async { Bytes::new() }),
        }
    }

    fn connected(&self, _peer: StoreId, _connected: bool) {}
}

struct Others {
    own: StoreId,
    members: Members,
    transport: Arc<dyn Transport>,
}

impl Peers for Others {
    fn own_node(&self) -> StoreId {
        self.own
    }

    fn other_nodes(&self) -> Vec<StoreId> {
        let members = self.members.lock();
        members
            .iter()
            .copied()
            .filter(|it| *it != self.own)
            .collect()
    }
}

impl Transport for Others {
    fn send(&self, to: StoreId, message: Bytes) {
        self.transport.send(to, message);
    }

    fn call(&self, to: StoreId, request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        self.transport.call(to, request)
    }

    fn call_address(&self, address: &str, request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        self.transport.call_address(address, request)
    }

    fn learn(&self, peer: StoreId, address: &str) {
        self.transport.learn(peer, address);
    }
}
