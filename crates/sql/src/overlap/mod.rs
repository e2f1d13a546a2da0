//! Searches for values that overlap, contain or lie within another: what `gist`, `spgist` and `brin` indexes are asked (decision 0068).
//!
//! Each row has one entry. Entries that are equal in the columns before the searched one are a *group*, and within a group they are in an
//! order in which any entry that does not match tells where the next one may be. A [`Walk`] reads a few entries, skips there, and reads again.
//!
//! | values | order | skips |
//! | --- | --- | --- |
//! | ranges, multiranges, points, boxes, circles, polygons, cubes | by size, then by place: an index of *extents* | to the surroundings of the argument, for each size that occurs |
//! | networks, `ltree` | their own, in which a value is followed by all that it contains | from one possible ancestor to the next |
//! | ranges under an EXCLUDE constraint | their own | all below the first one that ends too early, unless the constraint is deferrable |
//!
//! **Guarantee:** a walk comes to each row once for which the operator holds. It may come to others, so the condition is always tested.
//!
//! It gives no order, and so finds no nearest neighbours.

mod extent;
mod levels;
mod probe;
mod sorted;
mod walk;

pub use extent::has_extent;
pub use levels::entry_key;
pub use probe::{Probe, Relation, is_method, may_be_probed};
pub use walk::Walk;

use types::Result;

/// What an entry tells a walk.
#[derive(PartialEq)]
enum Verdict {
    /// Its row may meet the condition.
    Hit,
    Miss,
    /// Nothing matches between it and this place in its group.
    SkipTo(Vec<u8>),
    /// Nothing matches in the rest of its group.
    Done,
}

/// One condition with the value of its argument. Keys and places are given from the searched column on.
trait Guide: Send + Sync {
    fn is_backwards(&self) -> bool;

    /// Where the walk through a group begins.
    fn start(&self) -> &[u8];

    /// `is_disjoint`: no two values of the group overlap.
    fn judge(&self, key: &[u8], is_disjoint: bool) -> Result<Verdict>;
}
