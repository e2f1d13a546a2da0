//! Nodes that hang while they have slices.
//!
//! A slice may wait long for its turn, so its time says nothing about its node. The node is asked beside it whether it still answers.
//! Its connection would tell only after five to ten seconds.

use crate::instance::Instance;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use types::StoreId;

/// Before each question. Most slices have ended by the first.
const PAUSE: Duration = Duration::from_millis(700);
/// A silent node gets no slices for so long, or each scan of a query would wait for it anew.
const PASSED_OVER: Duration = Duration::from_secs(10);

/// Until when each is passed over, by the monotonic clock.
#[derive(Default)]
pub(crate) struct SilentNodes(Mutex<BTreeMap<StoreId, u64>>);

impl Instance {
    /// Ends when the node has stopped answering.
    pub(super) async fn until_silent(&self, node: StoreId) {
        let clock = &self.env.clock;
        loop {
            clock.sleep(PAUSE).await;
            if self.is_silent(node) {
                return;
            }
            if !self.peer_answers(node).await {
                let until = clock.monotonic_nanos() + PASSED_OVER.as_nanos() as u64;
                self.silent_nodes.0.lock().insert(node, until);
                return;
            }
        }
    }

    pub(super) fn is_silent(&self, node: StoreId) -> bool {
        let until = self.silent_nodes.0.lock().get(&node).copied();
        until.is_some_and(|it| self.env.clock.monotonic_nanos() < it)
    }
}
