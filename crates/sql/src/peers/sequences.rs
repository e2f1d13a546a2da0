//! Requests for the values of sequences go to the node that serves them: see [`crate::catalog::sequences::batches`].

use super::{DRAW, Question};
use crate::catalog::descriptor::Sequence;
use crate::catalog::sequences::batches::{Batch, Request};
use crate::catalog::sequences::exists;
use crate::catalog::store::sequence_key;
use crate::instance::Instance;
use bytes::Bytes;
use futures::future::{join_all, select};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::Span;
use types::{Result, Timestamp};

/// How long a statement waits for other nodes to release a reservation, which takes one commit. It may have to wait so long for each
/// sequence just after a node has fallen silent.
const RELEASE_PATIENCE: Duration = Duration::from_millis(250);
/// How long a node that stops waits for a majority to take its reservations back.
const STOP_PATIENCE: Duration = Duration::from_secs(1);

impl Instance {
    /// For a node that stops, once its sessions have ended: its sequences will go on without a gap. If it fails, the reserved values
    /// are skipped, as after a crash.
    pub async fn release_sequences(&self) {
        let catalog = self.catalog.current();
        let release = pin!(self.sequences.release(|id| exists(&catalog, id)));
        if self.has_peers() {
            select(release, self.env.clock.sleep(STOP_PATIENCE)).await;
        } else {
            let _ = release.await;
        }
    }

    /// The answer of the lease holder, or else this node's own, which is as right and says what is wrong.
    pub(crate) async fn draw(&self, sequence: &Arc<Sequence>, request: Request) -> Result<Batch> {
        let row = Span::of_key(&sequence_key(sequence.oid, sequence.generation));
        let holder = self.coordinator.shards().locate(&row, Timestamp::MAX);
        let Some(holder) = holder.holder else {
            return self.serve_sequence(sequence, request).await;
        };
        // With its definition, which may not be committed yet.
        let json = serde_json::to_vec(&(&**sequence, request)).expect("a request is plain data");
        let call = self.call_peer(holder, [&[DRAW], &json[..]].concat().into());
        if let Some(answer) = call.await
            && let Ok(batch) = serde_json::from_slice(&answer)
        {
            if request.values > 0 {
                self.sequences.note_served(sequence, &batch);
            }
            return Ok(batch);
        }
        let request = Request {
            unused: None,
            ..request
        };
        self.serve_sequence(sequence, request).await
    }

    async fn serve_sequence(&self, sequence: &Arc<Sequence>, request: Request) -> Result<Batch> {
        let asking = self.ask_to_release(sequence);
        self.sequences.serve(sequence, request, asking).await
    }

    /// The values of a node that does not answer are skipped.
    async fn ask_to_release(&self, sequence: &Sequence) {
        let Some(peers) = self.peers.get() else {
            return;
        };
        let request = Question::Release((sequence.oid, sequence.generation)).request();
        let nodes = peers.other_nodes().into_iter();
        let nodes = nodes.filter(|node| peers.is_connected(*node));
        let calls = join_all(nodes.map(|node| peers.call(node, request.clone())));
        select(calls, self.env.clock.sleep(RELEASE_PATIENCE)).await;
    }

    /// Empty if anything fails.
    pub(super) async fn answer_draw(self: Arc<Self>, json: Bytes) -> Bytes {
        let Ok((sequence, request)) = serde_json::from_slice(&json) else {
            return Bytes::new();
        };
        match self.serve_sequence(&Arc::new(sequence), request).await {
            Ok(batch) => serde_json::to_vec(&batch).unwrap_or_default().into(),
            Err(_) => Bytes::new(),
        }
    }
}
