//! What the instances of a cluster's nodes say to each other beside transactions.

use crate::instance::Instance;
use bytes::Bytes;
use types::StoreId;
use types::env::Transport;
use types::service::Part;

/// A message: notifications were committed.
const NOTIFIED: u8 = Part::Sessions as u8;

/// The other nodes.
pub trait Peers: Transport {
    fn own_node(&self) -> StoreId;

    /// All that may have sessions, also those that are out of reach.
    fn other_nodes(&self) -> Vec<StoreId>;
}

impl Instance {
    /// Takes a message of [`Part::Sessions`].
    pub fn hear(&self, message: &[u8]) {
        if message.first() == Some(&NOTIFIED) {
            self.hub.wake();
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
        let Some(peers) = self.peers.get() else {
            return;
        };
        for node in peers.other_nodes() {
            peers.send(node, Bytes::from_static(&[NOTIFIED]));
        }
    }
}
