//! The memory that aggregates such as `array_agg` take over a window, where each row gets a copy of what its frame has collected.
//!
//! That grows with the square of a partition's rows, and DataFusion makes it in one step. So it is computed from the rows on their way in.
//! Frames whose start moves are left out: their aggregates are functions of our own ([`crate::query::frame_exclusion`]).

use super::Plan;
use super::widths::add_values;
use crate::functions::aggregates::{collects, plain_name};
use crate::query::safeguards::windows_of;
use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::common::Result;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, WindowExpr};
use std::sync::Arc;

/// One such call, and the partition that its rows have come to.
#[derive(Clone, Debug)]
pub(super) struct Copies {
    call: Arc<dyn WindowExpr>,
    /// The hash of the partition's keys.
    partition: u64,
    rows: usize,
    collected_bytes: usize,
}

impl Copies {
    pub fn of(window: &Plan) -> Vec<Copies> {
        let is_collecting = |call: &&Arc<dyn WindowExpr>| {
            let plain = call.as_any().downcast_ref::<PlainAggregateWindowExpr>();
            let function = plain.map(|it| it.get_aggregate_expr().fun());
            // An object of `jsonb` keeps one value for each key.
            function.is_some_and(|it| {
                collects(it) && !plain_name(it.name()).starts_with("jsonb_object_agg")
            })
        };
        let calls = windows_of(window).iter().filter(is_collecting);
        calls
            .map(|call| Copies {
                call: Arc::clone(call),
                partition: 0,
                rows: 0,
                collected_bytes: 0,
            })
            .collect()
    }

    /// The bytes that these rows add to the call's results, of which DataFusion holds two copies.
    pub fn add(&mut self, batch: &RecordBatch) -> Result<usize> {
        let rows = batch.num_rows();
        let keys = self.call.partition_by().iter();
        let keys = keys.map(|key| key.evaluate(batch)?.into_array(rows));
        let mut partitions = vec![0; rows];
        create_hashes(
            &keys.collect::<Result<Vec<_>>>()?,
            &RandomState::with_seed(0),
            &mut partitions,
        )?;
        let (arguments, mut sizes) = (self.call.evaluate_args(batch)?, vec![0; rows]);
        arguments.iter().for_each(|it| add_values(it, &mut sizes));
        let is_whole = self.call.get_window_frame().end_bound.is_unbounded();
        let mut added = 0;
        for (row, (partition, bytes)) in partitions.into_iter().zip(sizes).enumerate() {
            if partition != self.partition {
                (self.partition, self.rows, self.collected_bytes) = (partition, 0, 0);
            }
            let is_left_out = arguments.first().is_some_and(|it| it.is_null(row));
            let bytes = if is_left_out { 0 } else { bytes };
            self.collected_bytes += bytes;
            let in_earlier_rows = if is_whole { self.rows * bytes } else { 0 };
            added += 2 * (self.collected_bytes + in_earlier_rows);
            self.rows += 1;
        }
        Ok(added)
    }
}
