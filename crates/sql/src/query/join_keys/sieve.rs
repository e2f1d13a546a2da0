//! How a scan leaves out the rows whose keys a join does not have.

use super::JoinKeys;
use crate::query::one_input::Passing;
use datafusion::arrow::array::{Array, BooleanArray, RecordBatch};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use std::fmt;
use std::sync::Arc;
use types::env::Clock;

/// A filter that passes more of a batch than so many of four rows does not pay for the copy.
const USELESS_QUARTERS: usize = 3;
/// Batches that such a filter is not tried on afterwards.
const RESTING_BATCHES: u32 = 7;

/// A column of a scan, and the keys that its rows need.
#[derive(Clone, Debug)]
pub(crate) struct KeyFilter {
    pub column: usize,
    pub keys: Arc<JoinKeys>,
}

impl KeyFilter {
    /// What EXPLAIN shows of a scan's filters.
    pub fn show(filters: &[KeyFilter], schema: &Schema, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = filters.iter().map(|it| schema.field(it.column).name());
        let names: Vec<&str> = names.map(String::as_str).collect();
        match names.is_empty() {
            true => Ok(()),
            false => write!(f, ", join_keys=[{}]", names.join(", ")),
        }
    }
}

/// The filters of one partition of a scan.
pub(crate) struct Sieve {
    /// Each with the number of batches for which it rests.
    filters: Vec<(KeyFilter, u32)>,
    has_waited: bool,
}

impl Sieve {
    pub fn new(filters: &[KeyFilter]) -> Self {
        Sieve {
            filters: filters.iter().map(|filter| (filter.clone(), 0)).collect(),
            has_waited: false,
        }
    }

    /// Waits for the joins' build sides, the first time that it is called.
    pub async fn wait(&mut self, clock: &dyn Clock) {
        if !std::mem::replace(&mut self.has_waited, true) {
            for (filter, _) in &self.filters {
                filter.keys.wait(clock).await;
            }
        }
    }

    /// The rows that the joins need, and perhaps others.
    pub fn sift(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        let mut all: Option<BooleanBuffer> = None;
        for (filter, rests) in &mut self.filters {
            let Some(set) = filter.keys.set().filter(|_| *rests == 0) else {
                *rests = rests.saturating_sub(1);
                continue;
            };
            let passed = set.test(batch.column(filter.column));
            if passed.count_set_bits() * 4 > batch.num_rows() * USELESS_QUARTERS {
                *rests = RESTING_BATCHES;
                continue;
            }
            filter.keys.note_use();
            all = Some(match all {
                Some(all) => &all & &passed,
                None => passed,
            });
        }
        Ok(match all {
            Some(all) => filter_record_batch(&batch, &BooleanArray::new(all, None))?,
            None => batch,
        })
    }
}

/// Stands above an aggregate whose scans have a filter, and drops the groups of other keys. Those may lack some of their rows,
/// and an expression could fail on such a sum.
#[derive(Clone, Debug)]
pub(super) struct WholeGroups(pub KeyFilter);

impl Passing for WholeGroups {
    const NAME: &'static str = "WholeGroupsExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let KeyFilter { column, keys } = self.0.clone();
        let batches = input.execute(partition, context)?.map(move |batch| {
            let batch = batch?;
            // While there is no set, no scan has left out a row.
            let Some(set) = keys.set() else {
                return Ok(batch);
            };
            keys.note_use();
            let column = batch.column(column);
            let whole = BooleanArray::new(set.test(column), column.logical_nulls());
            Ok(filter_record_batch(&batch, &whole)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches,
        )))
    }
}
