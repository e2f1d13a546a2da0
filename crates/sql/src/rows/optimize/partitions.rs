//! What pruning does for a scan of partitions.

use super::scans::by_positions;
use crate::direct::Scalar;
use crate::direct::partitions::Partitions;
use crate::pruning::{Family, Pruning};
use crate::rows::cost::{self, Estimate};
use crate::rows::planner::Planner;
use crate::rows::relation::Relation;
use crate::rows::value::Value;
use std::sync::Arc;

/// What DataFusion takes to begin a partition's scan.
const BATCH_LEAF: f64 = cost::BATCH_STEP / 4.0;

/// The leaves that a scan reads under these conditions. Of their subqueries, only those of its `bounds` have run when it begins.
pub(super) fn pruned(
    family: &Arc<Family>,
    table: &Relation,
    conditions: &[Arc<Value>],
    bounds: &[Arc<Value>],
) -> Partitions {
    let plain = conditions.iter().filter(|it| it.subqueries.is_empty());
    let all = plain.chain(bounds.iter().filter(|it| !it.subqueries.is_empty()));
    let terms: Vec<Scalar> = all.map(|it| by_positions(&it.scalar, table)).collect();
    Partitions::new(Pruning::new(family, &terms))
}

impl Planner<'_> {
    /// `whole` is the estimate for one table with `all` rows of the family.
    pub(super) fn in_partitions(
        &mut self,
        partitions: &Partitions,
        table: &Relation,
        bounds: &[Arc<Value>],
        whole: Estimate,
        all: f64,
    ) -> Estimate {
        let (pruning, own) = (&partitions.pruning, &table.slots);
        let count = pruning.family.leaves.len().max(1) as f64;
        // What constants and parameters leave is what DataFusion reads.
        let known = pruning.select(self.params, self.ctx).leaves().len().max(1) as f64;
        let batch_rows = all * known / count + known * BATCH_LEAF / cost::BATCH_ROW;
        let entry = self.made.batch_rows.entry(own.start);
        *entry.or_default() = batch_rows;
        let leaves = if pruning.names_one_leaf() { 1.0 } else { known };
        let is_key = |slot: &usize| own.contains(slot) && pruning.family.has_key(slot - own.start);
        let rows = match bounds.iter().flat_map(|it| &it.reads).any(is_key) {
            true => whole.rows.min(all * leaves / count),
            false => whole.rows * leaves / count,
        };
        let rows = rows.max(1.0);
        // A merge begins all leaves before its first row.
        let first = if partitions.merged { leaves } else { 1.0 };
        Estimate {
            rows,
            start: first * whole.start,
            rest: whole.rest * rows / whole.rows + (leaves - first) * whole.start,
            ..whole
        }
    }
}
