//! Many reads at one peer leave room for other calls.

use bytes::Bytes;
use futures::FutureExt;
use sharding::ShardId;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use txn::node_clock::NodeClock;
use txn::rpc::RemoteShards;
use txn::shard_server::ShardServer;
use types::env::{BoxFuture, CallError, Transport};
use types::{StoreId, Timestamp};

/// Counts calls, and answers none.
#[derive(Default)]
struct Silent(AtomicUsize);

impl Transport for Silent {
    fn send(&self, _: StoreId, _: Bytes) {}

    fn call(&self, _: StoreId, _: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        self.0.fetch_add(1, Relaxed);
        Box::pin(std::future::pending())
    }

    fn call_address(&self, _: &str, _: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        unreachable!("the peer is known")
    }

    fn learn(&self, _: StoreId, _: &str) {}
}

#[tokio::test]
async fn reads_beyond_half_of_a_connection_wait_for_their_turn() {
    let (peer, clock) = (Arc::new(Silent::default()), node::testing::real_env().clock);
    let node = Arc::new(NodeClock::new(clock.clone(), Timestamp::ZERO));
    let remote = RemoteShards::new(peer.clone(), StoreId(2), node, clock);
    let mut reads =
        Vec::from_iter((0..5000).map(|_| remote.get(ShardId(1), b"k", Timestamp::ZERO)));
    for sent in [2048, 10] {
        assert!(reads.iter_mut().all(|it| it.now_or_never().is_none()));
        assert_eq!(peer.0.swap(0, Relaxed), sent);
        reads.drain(..10);
    }
}
