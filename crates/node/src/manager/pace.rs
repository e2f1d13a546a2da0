//! A round of the manager takes time for each shard there is. With thousands of them it makes fewer rounds, and more moves in each.

use cluster::Policy;
use std::time::Duration;

/// Up to so many shards a round costs less than the move or the split that asks for it.
const FEW_SHARDS: usize = 256;
/// Several times what each further one costs a round.
const REST_PER_SHARD: Duration = Duration::from_micros(40);
/// A plan may move one in so many shards,
const SHARDS_PER_MOVE: usize = 128;
/// but no more than so many for each store. Copies have their own bounds.
const MOST_MOVES_PER_STORE: usize = 32;
/// Moves whose rows are written one after the other. Those of larger plans share their syncs.
const STARTS_IN_A_ROW: usize = 16;

/// The least time between two rounds. Copies come a few in a plan however many shards there are, and may be repairs: they do not wait.
pub(super) fn rest(shards: usize, is_copying: bool) -> Duration {
    match is_copying {
        true => Duration::ZERO,
        false => REST_PER_SHARD * shards.saturating_sub(FEW_SHARDS) as u32,
    }
}

pub(super) fn moves_per_store(shards: usize, stores: usize) -> usize {
    let moves = shards / stores.max(1) / SHARDS_PER_MOVE;
    moves.clamp(Policy::default().moves_per_store, MOST_MOVES_PER_STORE)
}

pub(super) fn starts_at_once(moves: usize) -> usize {
    (moves / STARTS_IN_A_ROW).max(1)
}
