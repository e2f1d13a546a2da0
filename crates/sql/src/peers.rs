//! What the instances of a cluster's nodes say to each other beside transactions.

pub(crate) mod handover;
mod sequences;
pub(crate) mod snapshots;
pub mod survey;

use crate::catalog::sequences::SequenceId;
use crate::instance::{Instance, pids_of};
use crate::monitor::{Ask, Report};
use bytes::Bytes;
use futures::future::{Either, join, join_all, select};
use handover::NodeHandover;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use survey::Survey;
use txn::Handover;
use types::StoreId;
use types::env::{BoxFuture, Transport};
use types::service::Part;

/// A message: notifications were committed.
const NOTIFIED: u8 = Part::Sessions as u8;

/// A call: a [`Question`] as JSON, answered by a [`Survey`].
const ASKED: u8 = NOTIFIED + 1;

/// A call: run a slice of a query (`cross_shard`).
pub const RUN_SLICE: u8 = NOTIFIED + 2;

/// A message: the answer of such a call is not wanted any more.
pub(crate) const CANCEL_SLICE: u8 = NOTIFIED + 3;

/// A message: the sender's oldest snapshot ([`snapshots`]).
const OLDEST_SNAPSHOT: u8 = NOTIFIED + 4;

/// A call: values of a sequence are wanted ([`sequences`]).
const DRAW: u8 = NOTIFIED + 5;

/// A call: rows for the sample of a table are wanted (`statistics::picking`).
pub(crate) const PICK_ROWS: u8 = NOTIFIED + 6;

/// A message: a table has new statistics. Its data id follows, in four bytes.
const ANALYSED: u8 = NOTIFIED + 7;

/// A message: sagas are due in a partition that the receiver runs ([`crate::sagas`]).
pub(crate) const SAGAS_DUE: u8 = NOTIFIED + 8;

/// A message: the ids of the sender's transactions (`transaction_ids`).
pub(crate) const RUNNING_IDS: u8 = NOTIFIED + 9;

/// A node that takes longer is left out of views, and serves no sequence, sample or slice.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Question {
    Survey {
        with_held: bool,
    },
    Signal {
        pid: i32,
        ends: bool,
    },
    /// Advisory locks have a new lease.
    Reclaim,
    Monitor(Ask),
    /// [`Instance::reload`].
    Reload,
    /// A client's cancel request.
    Cancel {
        pid: i32,
        secret: i32,
    },
    /// The sender is about to serve this sequence.
    Release(SequenceId),
}

impl Question {
    fn request(self) -> Bytes {
        let json = serde_json::to_vec(&self).expect("a question is plain data");
        Bytes::from([&[ASKED], &json[..]].concat())
    }
}

/// The other nodes.
pub trait Peers: Transport {
    fn own_node(&self) -> StoreId;

    /// All that may have sessions, also those that are out of reach. None leaves this list while the process runs, so a node that
    /// is the only one again still checks its reservations of sequences.
    fn other_nodes(&self) -> Vec<StoreId>;

    /// Whether a call to it would not have to wait for a connection.
    fn is_connected(&self, _node: StoreId) -> bool {
        true
    }
}

impl Instance {
    /// Makes it one of a cluster's instances; only the first call counts.
    pub fn join_peers(self: &Arc<Self>, peers: Arc<dyn Peers>) {
        if self.peers.set(peers).is_ok() {
            self.watch_advisory_locks();
            self.tell_of_snapshots();
            self.tell_of_transaction_ids();
        }
    }

    /// Answers a call of [`Part::Sessions`]; what is not understood, by nothing.
    pub fn answer_peer(self: Arc<Self>, request: Bytes) -> BoxFuture<Bytes> {
        match request.first() {
            Some(&RUN_SLICE) => self.serve_slice(request.slice(1..)),
            Some(&DRAW) => Box::pin(self.answer_draw(request.slice(1..))),
            Some(&PICK_ROWS) => Box::pin(self.answer_pick(request.slice(1..))),
            _ => Box::pin(self.answer_question(request)),
        }
    }

    /// `None`: the node has not answered in time.
    pub(crate) async fn call_peer(&self, node: StoreId, request: Bytes) -> Option<Bytes> {
        let call = self.peers.get()?.call(node, request);
        match select(call, self.env.clock.sleep(PATIENCE)).await {
            Either::Left((answer, _)) => answer.ok(),
            Either::Right(_) => None,
        }
    }

    /// By an empty question, which all releases answer at once.
    pub(crate) async fn peer_answers(&self, node: StoreId) -> bool {
        let empty = Bytes::from_static(&[ASKED]);
        self.call_peer(node, empty).await.is_some()
    }

    async fn answer_question(self: Arc<Self>, request: Bytes) -> Bytes {
        let question = request
            .strip_prefix(&[ASKED])
            .and_then(|json| serde_json::from_slice(json).ok());
        match question {
            Some(question) => serde_json::to_vec(&self.answer(question).await)
                .unwrap_or_default()
                .into(),
            None => Bytes::new(),
        }
    }

    /// The sessions of all nodes, and who waits for whom. `with_held`: and all locks on tables and advisory locks.
    pub(crate) async fn survey(self: &Arc<Self>, with_held: bool) -> Survey {
        self.ask_all(Question::Survey { with_held }, PATIENCE).await
    }

    /// What the monitors of all nodes say.
    pub(crate) async fn ask_monitors(self: &Arc<Self>, ask: Ask) -> Report {
        self.ask_all(Question::Monitor(ask), PATIENCE).await.report
    }

    /// Has all nodes reload their configuration. Returns those that may not have, and why.
    pub(crate) async fn reload_everywhere(&self) -> Vec<(u64, String)> {
        let peers = self.peers.get();
        let own = peers.map_or(0, |it| it.own_node().0);
        let own = self.reload().await.err().map(|why| (own, why));
        let others = peers.map_or_else(Vec::new, |it| it.other_nodes());
        let asked = others.into_iter().map(|node| async move {
            let why = match self.call_peer(node, Question::Reload.request()).await {
                // A release that does not know the question has no such files.
                Some(answer) => serde_json::from_slice::<Survey>(&answer).ok()?.failure?,
                None if crate::cluster::has_left(self, node).await => return None,
                None => "it does not answer".to_owned(),
            };
            Some((node.0, why))
        });
        let others = join_all(asked).await.into_iter().flatten();
        own.into_iter().chain(others).collect()
    }

    /// [`Instance::signal`] at the node that has the session.
    pub(crate) async fn signal_anywhere(&self, pid: i32, ends: bool) {
        if !self.signal(pid, ends) {
            self.ask_gateway_of(pid, Question::Signal { pid, ends })
                .await;
        }
    }

    /// [`Instance::cancel`] at the node that has the session: a cancel request has a connection of its own, which a load balancer
    /// gives to any node. Close that only afterwards, or the request might meet the client's next statement.
    pub async fn cancel_anywhere(&self, pid: i32, secret: i32) {
        self.cancel(pid, secret);
        self.ask_gateway_of(pid, Question::Cancel { pid, secret })
            .await;
    }

    /// Does nothing for a process id of this node.
    async fn ask_gateway_of(&self, pid: i32, question: Question) {
        let mut nodes = self
            .peers
            .get()
            .map_or_else(Vec::new, |it| it.other_nodes());
        nodes.retain(|node| pids_of(node.0).contains(&pid));
        for node in nodes {
            self.call_peer(node, question.request()).await;
        }
    }

    async fn answer(self: &Arc<Self>, question: Question) -> Survey {
        match question {
            Question::Survey { with_held } => return Survey::of_node(self, with_held),
            Question::Signal { pid, ends } => {
                self.signal(pid, ends);
            }
            Question::Cancel { pid, secret } => self.cancel(pid, secret),
            Question::Monitor(ask) => {
                return Survey {
                    report: self.report(ask),
                    ..Survey::default()
                };
            }
            Question::Reload => {
                return Survey {
                    failure: self.reload().await.err(),
                    ..Survey::default()
                };
            }
            Question::Release(sequence) => {
                // A failure only leaves a gap.
                let _ = self.sequences.release(|id| id == sequence).await;
            }
            Question::Reclaim => {
                for (_, session) in self.sessions() {
                    session.advisory.distrust();
                }
                NodeHandover(Arc::downgrade(self)).reclaim().await;
            }
        }
        Survey::default()
    }

    /// This node, and the others that answer in time.
    async fn ask_all(self: &Arc<Self>, question: Question, patience: Duration) -> Survey {
        let request = question.request();
        let mut calls = Vec::new();
        if let Some(peers) = self.peers.get() {
            for node in peers.other_nodes() {
                calls.push(select(
                    peers.call(node, request.clone()),
                    self.env.clock.sleep(patience),
                ));
            }
        }
        let (own, others) = join(self.answer(question), join_all(calls)).await;
        let others = others.into_iter().filter_map(|ended| match ended {
            Either::Left((Ok(answer), _)) => serde_json::from_slice(&answer).ok(),
            _ => None,
        });
        Survey::merged(others.chain([own]))
    }

    pub(crate) fn has_peers(&self) -> bool {
        self.peers.get().is_some() && !self.is_only_node()
    }

    /// Takes a message of [`Part::Sessions`].
    pub fn hear(&self, message: &[u8]) {
        match message.split_first() {
            Some((&NOTIFIED, _)) => self.hub.wake(),
            Some((&CANCEL_SLICE, id)) => self.slices.cancel(id),
            Some((&OLDEST_SNAPSHOT, body)) => self.hear_of_snapshot(body),
            Some((&ANALYSED, &[a, b, c, d])) => {
                self.hear_of_analysis(u32::from_be_bytes([a, b, c, d]));
            }
            Some((&RUNNING_IDS, body)) => self.transaction_ids.hear(body),
            Some((&SAGAS_DUE, body)) => self.hear_of_due(body),
            _ => {}
        }
    }

    /// Whether it is certain that no other instance works on these shards.
    pub(crate) fn is_only_node(&self) -> bool {
        self.peers
            .get()
            .is_some_and(|peers| peers.other_nodes().is_empty())
    }

    /// Tells the other nodes that notifications were committed.
    pub(crate) fn wake_listeners(&self) {
        self.tell_others(Bytes::from_static(&[NOTIFIED]));
    }

    /// Tells the other nodes that statistics were stored.
    pub(crate) fn tell_of_analysis(&self, data_id: u32) {
        self.tell_others([&[ANALYSED], &data_id.to_be_bytes()[..]].concat().into());
    }

    pub(crate) fn tell_others(&self, message: Bytes) {
        let Some(peers) = self.peers.get() else {
            return;
        };
        for node in peers.other_nodes() {
            peers.send(node, message.clone());
        }
    }
}
