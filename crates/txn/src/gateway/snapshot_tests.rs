//! Snapshots while a shard has no lease holder.

use super::fakes::Cluster;
use super::search::PATIENCE;
use crate::kv::{ReadScope, Shards};
use crate::node_clock::NodeClock;
use crate::shard_server::PROMISE;
use std::sync::Arc;
use std::time::Duration;
use types::{SqlState, Timestamp};

#[test]
fn a_silent_shard_fails_only_its_own_reads_unless_it_has_the_catalog() {
    lose_shards(300);
}

#[test]
fn also_if_clocks_may_differ_by_more_than_a_search_takes() {
    lose_shards(2 * PATIENCE.as_millis() as u64);
}

fn lose_shards(offset_millis: u64) {
    let cluster = Cluster::new(3);
    cluster.split("g", 2);
    let (world, peers) = (&cluster.world, Arc::clone(&cluster));
    let clock = NodeClock::new(world.env().clock, Timestamp::ZERO);
    let clock = Arc::new(clock.with_bounds(offset_millis, 0));
    let connect = Box::new(move |peer| peers.server(peer, true));
    let gateway = cluster.gateway_with(1, connect, Arc::clone(&clock));

    cluster.move_lease(2, None);
    let (began, lead) = (world.now(), offset_millis + PROMISE.as_millis() as u64);
    let latest_commit = clock.now().plus_millis(lead);
    let at = world.run_in_steps(gateway.read_timestamp(ReadScope::All));
    let at = at.expect("a snapshot");
    assert!(at > latest_commit && world.now() < began + Duration::from_millis(lead) + PATIENCE / 2);
    assert_eq!(world.run(gateway.get(b"a", at)), Ok(None));
    let refused = world.run(gateway.get(b"x", at)).expect_err("no holder");
    assert_eq!(refused.state, SqlState::CANNOT_CONNECT_NOW);

    cluster.move_lease(2, Some(2));
    cluster.move_lease(1, None);
    let refused = world.run_in_steps(gateway.read_timestamp(ReadScope::All));
    assert_eq!(
        refused.map_err(|it| it.state),
        Err(SqlState::CANNOT_CONNECT_NOW)
    );
}
