//! Scans leave out the rows that a hash join above them will find no partner for.
//!
//! A hash join reads its build side before its probe side. So the keys that it can match are known before the probe side's
//! tables are read, and most rows of a large table can go at its scan: before they are copied, grouped, put into the hash table
//! of another join, or sent by another node ([`crate::cross_shard`]).
//!
//! ```text
//! HashJoin: p_partkey = l_partkey
//!   CollectKeys ──────────────────────────┐  a bitmap of the keys (`set`)
//!     Filter: p_brand = 'Brand#23'        │
//!       Scan: part                        │
//!   Aggregate: by l_partkey               │
//!     Scan: lineitem, join_keys=[l_partkey]
//! ```
//!
//! **Guarantee:** no answer depends on it. The join still compares all keys, and a scan may give any rows beside those that are
//! needed. The rule follows a key column down only through steps whose other rows stay as they are when all rows with some values
//! of that column go: never through a LIMIT, a window or a volatile call.
//!
//! Only keys of integers and dates are collected, and only for large scans.

mod collect;
mod set;
mod sieve;

pub(crate) use collect::JoinKeys;
pub(crate) use set::KeySet;
pub(crate) use sieve::{KeyFilter, Sieve};

use super::join_costs::scanned;
use super::one_input::OneInput;
use super::safeguards::Unknown;
use super::scan::{MIN_PARTITION_ROWS, ScanExec};
use crate::cross_shard::SpreadExec;
use crate::walk::Walk;
use collect::CollectKeys;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateOutputMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    ExecutionPlan, ExecutionPlanProperties, replace_children_if_necessary,
};
use sieve::WholeGroups;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// The rule of the physical optimiser.
#[derive(Debug)]
pub(super) struct FilterByJoinKeys;

impl PhysicalOptimizerRule for FilterByJoinKeys {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        // Its steps run several times, with other keys.
        if plan.exists(|node| Ok(node.is::<RecursiveQueryExec>()))? {
            return Ok(plan);
        }
        plan.transform_up(with_filters).map(|done| done.data)
    }

    fn name(&self) -> &str {
        "join_keys"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The keys by which joins above a step filter the scans below it.
pub(super) fn keys_from_above(step: &Plan) -> Result<Vec<Arc<JoinKeys>>> {
    let (mut used, mut own) = (Vec::new(), Vec::new());
    step.apply(|below| {
        if let Some(scan) = scanned(below) {
            used.extend(scan.key_filters.iter().map(|it| Arc::clone(&it.keys)));
        } else if let Some(collect) = below.downcast_ref::<OneInput<CollectKeys>>() {
            own.extend(collect.does.0.iter().map(|(_, keys)| Arc::as_ptr(keys)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    used.retain(|keys| !own.contains(&Arc::as_ptr(keys)));
    Ok(used)
}

fn with_filters(node: Plan) -> Result<Transformed<Plan>> {
    let join = node.downcast_ref::<HashJoinExec>();
    let Some(join) = join.filter(|join| drops_unmatched_probe_rows(join)) else {
        return Ok(Transformed::no(node));
    };
    let (build, mut probe) = (join.left().clone(), join.right().clone());
    let mut collected = Vec::new();
    for (build_column, probe_column) in key_columns(join) {
        let keys = Arc::new(JoinKeys::new(build.output_partitioning().partition_count()));
        if let Some(filtered) = filtered(&probe, probe_column, &keys)? {
            probe = filtered;
            collected.push((build_column, keys));
        }
    }
    if collected.is_empty() {
        return Ok(Transformed::no(node));
    }
    let build = Arc::new(OneInput::new(CollectKeys(collected.into()), build));
    replace_children_if_necessary(node, vec![build, probe]).map(Transformed::yes)
}

fn drops_unmatched_probe_rows(join: &HashJoinExec) -> bool {
    use JoinType as J;
    !join.null_aware
        && join.null_equality() == NullEquality::NullEqualsNothing
        && matches!(
            join.join_type(),
            J::Inner | J::Left | J::LeftSemi | J::LeftAnti | J::LeftMark | J::RightSemi
        )
}

/// The pairs of columns, of the build and the probe side, that the join compares and a set can hold.
fn key_columns(join: &HashJoinExec) -> Vec<(usize, usize)> {
    let (left, right) = (join.left().schema(), join.right().schema());
    let pairs = join.on().iter();
    pairs
        .filter_map(|(l, r)| key_column(l, &left).zip(key_column(r, &right)))
        .collect()
}

/// The column whose values an expression has, as they are or as wider integers.
fn key_column(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<usize> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        let (from, to) = (cast.expr().data_type(schema).ok()?, cast.cast_type());
        let widens = from.is_signed_integer()
            && to.is_signed_integer()
            && from.primitive_width() <= to.primitive_width();
        return key_column(cast.expr(), schema).filter(|_| widens);
    }
    let column = expr.downcast_ref::<Column>()?.index();
    KeySet::takes(schema.field(column).data_type()).then_some(column)
}

/// The plan with a filter at the large scans that `column` comes from; `None`: there are none.
fn filtered(plan: &Plan, column: usize, keys: &Arc<JoinKeys>) -> Result<Option<Plan>> {
    let filter = KeyFilter {
        column,
        keys: keys.clone(),
    };
    if let Some(scan) = plan.downcast_ref::<ScanExec>() {
        let is_large = scan.rows() >= Some(MIN_PARTITION_ROWS);
        return Ok(is_large.then(|| Arc::new(scan.clone().with_key_filter(filter)) as _));
    }
    if let Some(spread) = plan.downcast_ref::<SpreadExec>() {
        return Ok(Some(Arc::new(spread.with_key_filter(filter))));
    }
    let mut inputs: Vec<Plan> = plan.children().into_iter().cloned().collect();
    let mut is_filtered = false;
    for (input, column) in origins(plan, column)? {
        if let Some(filtered) = filtered(&inputs[input], column, keys)? {
            (inputs[input], is_filtered) = (filtered, true);
        }
    }
    if !is_filtered {
        return Ok(None);
    }
    let plan = replace_children_if_necessary(plan.clone(), inputs)?;
    let aggregate = plan.downcast_ref::<AggregateExec>();
    Ok(Some(match aggregate.map(|it| it.mode().output_mode()) {
        Some(AggregateOutputMode::Final) => Arc::new(OneInput::new(WholeGroups(filter), plan)),
        _ => plan,
    }))
}

/// The inputs of a step that may be filtered in its place, each with the column that has the values of the step's `column`.
fn origins(plan: &Plan, column: usize) -> Result<Vec<(usize, usize)>> {
    let mut has_effects = false;
    plan.apply_expressions(&mut |expr| {
        has_effects |= is_volatile(expr);
        Ok(TreeNodeRecursion::Continue)
    })?;
    if has_effects || plan.fetch().is_some() {
        return Ok(Vec::new());
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return Ok(join_origins(join, column));
    }
    if plan.is::<UnionExec>() {
        return Ok(Vec::from_iter(
            (0..plan.children().len()).map(|it| (it, column)),
        ));
    }
    let origin = if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        Some(filter.projection().as_ref().map_or(column, |it| it[column]))
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        key_column(
            &projection.expr()[column].expr,
            &projection.input().schema(),
        )
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let groups = aggregate.group_expr();
        let is_plain = groups.is_single() && aggregate.limit_options().is_none();
        let key = groups.expr().get(column).filter(|_| is_plain);
        key.and_then(|(key, _)| key_column(key, &aggregate.input().schema()))
    } else {
        let passes = plan.is::<RepartitionExec>()
            || plan.is::<CoalescePartitionsExec>()
            || plan.is::<CooperativeExec>()
            || plan.is::<OneInput<Unknown>>()
            || plan.is::<OneInput<CollectKeys>>()
            || plan.is::<OneInput<WholeGroups>>();
        passes.then_some(column)
    };
    Ok(origin.map(|column| (0, column)).into_iter().collect())
}

fn join_origins(join: &HashJoinExec, column: usize) -> Vec<(usize, usize)> {
    use JoinType as J;
    let column = join.projection.as_ref().map_or(column, |it| it[column]);
    let left_columns = join.left().schema().fields().len();
    let (side, column) = match join.join_type() {
        // What NOT IN gives depends on whether a side is empty.
        _ if join.null_aware => return Vec::new(),
        J::Inner | J::Left | J::LeftSemi | J::LeftAnti if column < left_columns => (0, column),
        J::Inner | J::Right if column >= left_columns => (1, column - left_columns),
        J::RightSemi | J::RightAnti => (1, column),
        _ => return Vec::new(),
    };
    // The rows that stay have partners with the same key. Where a row without partner is given, all partners must stay.
    let needs_partner = matches!(join.join_type(), J::Inner | J::LeftSemi | J::RightSemi);
    let partners = key_columns(join)
        .into_iter()
        .map(|(left, right)| [left, right])
        .filter(|pair| needs_partner && pair[side] == column)
        .map(|pair| (1 - side, pair[1 - side]));
    std::iter::once((side, column)).chain(partners).collect()
}
