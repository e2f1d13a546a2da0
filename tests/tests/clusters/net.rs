//! The way between simulated clusters. The address of one is its number.

use crate::sagas::node::{Members, Node};
use bytes::Bytes;
use futures::StreamExt;
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, pending};
use parking_lot::Mutex;
use replication::protocol::{Dialer, Side};
use sim::cluster_world::Violation;
use sim::cluster_world::guest::{Seat, Stay};
use sim::cluster_world::neighbours::{self, Neighbour};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::env::Env;
use types::{Datum, Error, Result, SqlState, SqlType};

type Statement = (String, oneshot::Sender<Result<Vec<String>>>);

#[derive(Default)]
pub struct Net {
    members: Mutex<BTreeMap<usize, Members>>,
    /// The lives that serve, by cluster and in the order in which they began.
    nodes: Mutex<BTreeMap<(usize, u64), Node>>,
    lives: Mutex<u64>,
    /// These clusters reach no other, and are reached by none.
    pub cut_off: Mutex<BTreeSet<usize>>,
}

/// A session at some node of a cluster, for a task of any cluster.
pub struct Remote(mpsc::UnboundedSender<Statement>);

/// A node is reached until this is dropped with its life.
pub struct Presence(Arc<Net>, (usize, u64));

/// What one node's streams use.
#[derive(Clone)]
struct Exit {
    net: Arc<Net>,
    cluster: usize,
    env: Env,
}

struct Link {
    exit: Exit,
    to: usize,
    remote: Remote,
}

/// An instance wants a runtime, although nothing goes through it.
pub fn simulate(seed: u64, clusters: &[Neighbour]) -> std::result::Result<Stay, Violation> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.expect("a runtime");
    let _inside = runtime.enter();
    neighbours::run(seed, clusters)
}

impl Net {
    /// Opens SQL on a life of a node, with streams.
    pub async fn join(self: &Arc<Self>, cluster: usize, seat: Seat) -> (Node, Presence) {
        let members = Arc::clone(self.members.lock().entry(cluster).or_default());
        let node = Node::open(seat, members).await;
        let (net, env) = (Arc::clone(self), node.env.clone());
        (node.instance).run_streams_with(Arc::new(Exit { net, cluster, env }));
        let life = {
            let mut lives = self.lives.lock();
            *lives += 1;
            *lives
        };
        self.nodes.lock().insert((cluster, life), node.clone());
        (node, Presence(Arc::clone(self), (cluster, life)))
    }

    /// At the node that `choice` picks, if the cluster has one.
    pub fn connect(&self, cluster: usize, choice: u64) -> Result<Remote> {
        let nodes = self.nodes.lock();
        let nodes = Vec::from_iter(nodes.range((cluster, 0)..(cluster + 1, 0)).map(|it| it.1));
        let node = *nodes
            .get(choice as usize % nodes.len().max(1))
            .ok_or_else(lost)?;
        let (sender, mut statements) = mpsc::unbounded::<Statement>();
        let own = node.clone();
        node.spawn(async move {
            let mut session = None;
            while let Some((sql, answer)) = statements.next().await {
                let _ = answer.send(own.run(&mut session, &sql).await);
            }
        });
        Ok(Remote(sender))
    }
}

impl Remote {
    pub async fn run(&self, sql: &str) -> Result<Vec<String>> {
        let (answer, answered) = oneshot::channel();
        let _ = self.0.unbounded_send((sql.to_owned(), answer));
        answered.await.map_err(|_| lost())?
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let node = self.0.nodes.lock().remove(&self.1);
        drop(node);
    }
}

impl Exit {
    fn reaches(&self, to: usize) -> bool {
        let cut_off = self.net.cut_off.lock();
        !cut_off.contains(&self.cluster) && !cut_off.contains(&to)
    }
}

impl Dialer for Exit {
    fn describe(&self, url: &str) -> Result<String> {
        Ok(format!("cluster {url}"))
    }

    fn dial<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Box<dyn Side>>> {
        Box::pin(async move {
            let to = url
                .parse()
                .ok()
                .filter(|to| self.reaches(*to))
                .ok_or_else(lost)?;
            let remote = self.net.connect(to, self.env.rng.next_u64())?;
            let exit = self.clone();
            Ok(Box::new(Link { exit, to, remote }) as Box<dyn Side>)
        })
    }
}

impl Side for Link {
    /// A request that meets a cut is refused; an answer that meets one is never heard of.
    fn call(&mut self, request: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            if !self.exit.reaches(self.to) {
                return Err(lost());
            }
            let hex = Datum::Bytea(request).to_text(&SqlType::Bytea, &Default::default());
            let sql = format!("SELECT phantom.stream_exchange('{hex}')");
            let answer = self.remote.run(&sql).await?;
            if !self.exit.reaches(self.to) {
                pending::<()>().await;
            }
            types::text::read_bytea(&answer[0]).map(Bytes::from)
        })
    }
}

fn lost() -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "the cluster is not reached")
}
