//! Requests for the values of sequences go to the node that serves them: see [`crate::catalog::sequences::batches`].

use super::DRAW;
use crate::catalog::descriptor::Sequence;
use crate::catalog::sequences::batches::{Batch, Request};
use crate::catalog::store::sequence_key;
use crate::instance::Instance;
use bytes::Bytes;
use std::sync::Arc;
use txn::kv::Span;
use types::{Result, Timestamp};

impl Instance {
    /// The answer of the lease holder, or else this node's own, which is as right and says what is wrong.
    pub(crate) async fn draw(&self, sequence: &Arc<Sequence>, request: Request) -> Result<Batch> {
        let row = Span::of_key(&sequence_key(sequence.oid, sequence.generation));
        let holder = self.coordinator.shards().locate(&row, Timestamp::MAX);
        let Some(holder) = holder.holder else {
            return self.sequences.serve(sequence, request).await;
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
        self.sequences.serve(sequence, request).await
    }

    /// Empty if anything fails.
    pub(super) async fn answer_draw(self: Arc<Self>, json: Bytes) -> Bytes {
        let Ok((sequence, request)) = serde_json::from_slice(&json) else {
            return Bytes::new();
        };
        match self.sequences.serve(&Arc::new(sequence), request).await {
            Ok(batch) => serde_json::to_vec(&batch).unwrap_or_default().into(),
            Err(_) => Bytes::new(),
        }
    }
}
