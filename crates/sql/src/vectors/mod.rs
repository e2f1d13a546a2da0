//! Indexes that find near vectors: `USING hnsw` and `USING ivfflat` (decision 0033).
//!
//! # What it is
//! Rows are put in *lists*, each around a centroid. A row has one entry, in the list of the centroid that is nearest to its vector:
//!
//! | key | value |
//! | --- | --- |
//! | data id · index id · list · the row key's part | the vector's `code` |
//!
//! Rows whose vector lies nowhere (NULL; no direction for a cosine) are in a last list, without a code. A [`Search`] reads the
//! lists near its query, estimates distances from the codes, and has only the most promising rows read.
//!
//! # What it guarantees
//! **An entry is a function of its row and the index's descriptor**, which has the centroids. So it is written, rolled back, moved and
//! built like any other entry, and writers neither read nor lock anything for it. That needs the same arithmetic on all nodes and in
//! all versions: `space` has only operations that IEEE 754 defines exactly, in a fixed order.
//!
//! The centroids never change under an index id. An index that has outgrown them gets a replacement, which is built online and
//! then takes its place (`ddl::online`'s `vectors`). Any centroids give right rows, also none: only the time depends on them,
//! and how likely a near row is to be missed.
//!
//! # What it does not do
//! It does not promise the nearest rows. It gives as many as are asked for, and their distances and order are exact.

mod centroids;
mod code;
mod search;
mod space;
#[cfg(test)]
mod tests;
mod training;

pub use centroids::Centroids;
pub use search::{Effort, Next, Search};
pub use space::point;
pub use training::{POINTS_PER_LIST, Training};

use crate::catalog::descriptor::{Index, IndexKey, IndexKind, ObjectId};
use serde::{Deserialize, Serialize};
use types::packed::vector::{Elements, Metric, Precision};
use types::{Datum, SqlType};

/// The list of rows whose vectors lie nowhere.
const UNPLACED: u16 = u16::MAX;
/// With fewer rows one list will do.
const LEAST_ROWS: u64 = 1000;

/// What the descriptor of a vector index has beside that of any index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VectorIndex {
    pub metric: Metric,
    pub centroids: Centroids,
    /// What the centroids were made for: the table's data id, and its rows that may have a vector.
    pub trained_on: (u32, u64),
    /// The index whose place it takes once it is built.
    pub replaces: Option<ObjectId>,
    /// If a job has built it: snapshots from this timestamp on have all its entries. Older ones read the table.
    pub complete_since: Option<u64>,
}

impl VectorIndex {
    /// With one list.
    pub fn untrained(metric: Metric) -> VectorIndex {
        VectorIndex {
            metric,
            centroids: Centroids::default(),
            trained_on: (0, 0),
            replaces: None,
            complete_since: None,
        }
    }

    /// The list of a row that has this value, and the value of its entry.
    pub fn entry(&self, value: &Datum) -> (u16, Vec<u8>) {
        let Some(point) = Elements::of(value).and_then(|it| point(it.to_vec(), self.metric)) else {
            return (UNPLACED, Vec::new());
        };
        let centroids = self.centroids.points(point.len());
        let (list, mut code) = (space::nearest(&centroids, &point), Vec::new());
        let centroid = &centroids[list * point.len()..][..point.len()];
        code::encode(&point, centroid, &mut code);
        (list as u16, code)
    }

    /// Whether other centroids are due. All builds together take at most three times as long as the last, while a table grows.
    pub fn is_outgrown(&self, data_id: u32, rows: u64) -> bool {
        let (trained_id, trained_rows) = self.trained_on;
        let fits =
            trained_id == data_id && (trained_rows / 4..trained_rows * 3 / 2).contains(&rows);
        rows >= LEAST_ROWS && !fits
    }
}

impl Index {
    pub fn vector(&self) -> Option<&VectorIndex> {
        match &self.kind {
            IndexKind::Vector(vectors) => Some(vectors),
            _ => None,
        }
    }

    /// The column whose values are those of a vector index, so that statistics tell how many it has. Else all rows count.
    pub(crate) fn counted_column(&self) -> Option<usize> {
        match self.columns.first()?.key {
            IndexKey::Column(position) if self.predicate.is_none() => Some(position),
            _ => None,
        }
    }
}

/// Those of `vector(n)` and `halfvec(n)`.
pub fn dimensions(sql_type: &SqlType) -> Option<usize> {
    Precision::of(sql_type).and(usize::try_from(sql_type.typmod()).ok())
}
