//! Functions and operators of the built-in types of [`types::packed`]. Comparisons need none.

use super::define::Definitions;
use super::{Registry, Volatility};

mod bits;
mod geometry;
mod id_snapshots;
mod money;
mod multiranges;
pub mod network;
pub mod ranges;
pub(super) mod search;
mod timetz;

pub(super) use bits::Bitwise;

pub(super) fn register(registry: &mut Registry) {
    let d = &mut Definitions::new(registry, Volatility::Immutable);
    bits::register(d);
    geometry::register(d);
    id_snapshots::register(d);
    money::register(d);
    multiranges::register(d);
    network::register(d);
    ranges::register(d);
    search::register(d);
    timetz::register(d);
    let d = &mut Definitions::new(registry, Volatility::Stable);
    search::register_stable(d);
    timetz::register_stable(d);
}
