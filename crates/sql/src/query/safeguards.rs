//! Where DataFusion 55 would change a physical plan's answer, this rule of the physical optimiser keeps it from that.
//!
//! It runs after joins are chosen and before sorts are placed. Most of it puts an [`Unknown`] step where DataFusion must not rely on
//! what it knows of the rows (`findings/datafusion-sorts-moved-and-dropped.sh`):
//!
//! - below the side of an outer join that gets NULLs, whose constants it would take for constants of the join, and not sort by;
//! - below the right side of a join that forgets its constants: a sort by them would be dropped there, and be missed above
//!   (`findings/datafusion-join-forgets-constant.sh`);
//! - below the ordered build side of a hash join, whose order it would take to hold among rows that the probe side's order leaves
//!   equal. That is so only for the partners of one row, and only in memory;
//! - above LIMIT and OFFSET, below which it would move a sort, or a limit without the rows that are skipped;
//! - below a sort of partitions that each have a constant, as the parts of a union do. It would not sort them by that, and under a
//!   LIMIT drop the rows of one that tie with those of another in the keys that are left;
//! - below a window with a constant among its keys. It would not sort by that, and fail once a later rule has lost the constant;
//! - below a window that collects values or cannot give any back, which it would compute backwards to spare a sort.
//!
//! Besides, the branches of a CASE stay in the condition of their join ([`GuardedProjections`]), and select lists above their conditions ([`super::projections`]).

use super::one_input::{OneInput, Passing};
use crate::walk::Walk;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{JoinSide, JoinType, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::{CaseExpr, Literal};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, WindowExpr,
};
use datafusion::physical_expr::{AcrossPartitions, ConstExpr, EquivalenceProperties, PhysicalExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::remove_unnecessary_projections;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{
    ExecutionPlan, ExecutionPlanProperties, PlanProperties, replace_children_if_necessary,
};
use std::sync::Arc;

type Step = Arc<dyn ExecutionPlan>;
type Term = Arc<dyn PhysicalExpr>;

/// The rule.
#[derive(Debug)]
pub(super) struct Safeguards;

impl Safeguards {
    /// Takes its place among DataFusion's rules, and removes those that push filters down once more. They find columns by their names
    /// alone, so a condition may meet another table's (`findings/datafusion-filter-by-column-name.sh`); and no scan here takes theirs.
    pub fn insert_in(rules: &mut Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>>) {
        let wrong = [
            FilterPushdown::new(),
            FilterPushdown::new_post_optimization(),
        ];
        rules.retain(|rule| wrong.iter().all(|it| it.name() != rule.name()));
        for rule in rules
            .iter_mut()
            .filter(|it| it.name() == GuardedProjections.name())
        {
            *rule = Arc::new(GuardedProjections);
        }
        let next = EnsureRequirements::new();
        let place = rules.iter().position(|rule| rule.name() == next.name());
        let place = place.expect("DataFusion has the rule that places sorts");
        rules.insert(place, Arc::new(Safeguards));
    }
}

impl PhysicalOptimizerRule for Safeguards {
    fn optimize(&self, plan: Step, _: &ConfigOptions) -> Result<Step> {
        let has_sorts = plan.exists(|it| Ok(it.is::<SortExec>() || will_sort(it)))?;
        let behind_windows = |step: Step| {
            let guard = super::window_results::guarded(&step, windows_of(&step));
            Ok(guard.map_or(Transformed::no(step), Transformed::yes))
        };
        plan.transform_up(|step| guarded(step, has_sorts)?.transform_data(behind_windows))
            .data()
    }

    fn name(&self) -> &str {
        "safeguards"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// In the place of DataFusion's rule that computes parts of a join's condition for all rows of one side, also those that a CASE
/// guards. Changes through a `security_barrier` view rely on such a guard. Select lists stay above their conditions, too.
#[derive(Debug)]
struct GuardedProjections;

impl PhysicalOptimizerRule for GuardedProjections {
    fn optimize(&self, plan: Step, options: &ConfigOptions) -> Result<Step> {
        let has_guard = plan.exists(|step| {
            let filter = step.downcast_ref().and_then(NestedLoopJoinExec::filter);
            filter.map_or(Ok(false), |it| {
                it.expression()
                    .exists(|term| Ok(is_divisible_case(term, it)))
            })
        })?;
        super::projections::push_down(plan, |plan| match has_guard {
            true => plan.transform_down(remove_unnecessary_projections).data(),
            false => ProjectionPushdown::new().optimize(plan, options),
        })
    }

    fn name(&self) -> &str {
        "ProjectionPushdown"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Any other CASE moves to its side as a whole.
fn is_divisible_case(term: &Term, filter: &JoinFilter) -> bool {
    let reads = |side| {
        let mut columns = collect_columns(term).into_iter();
        columns.any(|it| filter.column_indices()[it.index()].side == side)
    };
    term.downcast_ref::<CaseExpr>().is_some()
        && (is_volatile(term) || reads(JoinSide::Left) && reads(JoinSide::Right))
}

/// `has_sorts`: anywhere in the plan.
fn guarded(step: Step, has_sorts: bool) -> Result<Transformed<Step>> {
    if let Some(limit) = step.downcast_ref::<GlobalLimitExec>()
        && (limit.skip() > 0 || has_sorts)
    {
        return Ok(Transformed::yes(unknown(&step)));
    }
    let collects = windows_of(&step).iter().any(collects);
    let is_hidden = |at: usize, input: &Step| {
        collects
            || windows_of(&step)
                .iter()
                .any(|it| has_constant_key(it, input))
            || (step.is::<SortExec>() || will_sort(&step)) && has_several_constants(input)
            || gets_nulls(&step, at) && !input.equivalence_properties().constants().is_empty()
            || at == 0 && appends_order(&step, input)
            || at == 1 && forgets_constants(&step, input)
    };
    let inputs = || step.children().into_iter().enumerate();
    if !inputs().any(|(at, input)| is_hidden(at, input)) {
        return Ok(Transformed::no(step));
    }
    let inputs = Vec::from_iter(inputs().map(|(at, input)| match is_hidden(at, input) {
        true => unknown(input),
        false => Arc::clone(input),
    }));
    replace_children_if_necessary(step, inputs).map(Transformed::yes)
}

/// Whether the step is a join that may have NULLs in place of a row of this input.
fn gets_nulls(step: &Step, input: usize) -> bool {
    let hashed = step.downcast_ref().map(HashJoinExec::join_type).copied();
    match hashed.or_else(|| {
        step.downcast_ref()
            .map(NestedLoopJoinExec::join_type)
            .copied()
    }) {
        Some(JoinType::Left) => input == 1,
        Some(JoinType::Right) => input == 0,
        kind => kind == Some(JoinType::Full),
    }
}

/// Whether the step is a join that may claim the order of its build side. Sorts that steps there ask for are not placed yet.
fn appends_order(step: &Step, build: &Step) -> bool {
    let is_ordered = |it: &Step| Ok(will_sort(it) || it.output_ordering().is_some());
    let kind = step.downcast_ref().map(HashJoinExec::join_type);
    matches!(kind, Some(JoinType::Inner | JoinType::Right))
        && build.exists(is_ordered).unwrap_or(true)
}

fn will_sort(step: &Step) -> bool {
    step.required_input_ordering().iter().any(Option::is_some)
}

/// Whether a column is constant only within each of several partitions.
fn has_several_constants(step: &Step) -> bool {
    let differs = |it: &ConstExpr| it.across_partitions == AcrossPartitions::Heterogeneous;
    step.output_partitioning().partition_count() > 1
        && step
            .equivalence_properties()
            .constants()
            .iter()
            .any(differs)
}

/// Of its right input's constants a join keeps only those that a condition has compared with a literal.
fn forgets_constants(step: &Step, right: &Step) -> bool {
    let group = right.equivalence_properties().eq_group();
    step.is::<HashJoinExec>()
        && group.iter().any(|class| {
            let is_computed = |it: &Term| {
                it.downcast_ref::<Literal>().is_none() && group.is_expr_constant(it).is_some()
            };
            class.iter().all(is_computed)
        })
}

pub(super) fn windows_of(step: &Step) -> &[Arc<dyn WindowExpr>] {
    let bounded = step.downcast_ref().map(BoundedWindowAggExec::window_expr);
    let windows = bounded.or_else(|| step.downcast_ref().map(WindowAggExec::window_expr));
    windows.unwrap_or_default()
}

fn has_constant_key(window: &Arc<dyn WindowExpr>, input: &Step) -> bool {
    let known = input.equivalence_properties();
    let order = window.order_by().iter().map(|it| &it.expr);
    (window.partition_by().iter().chain(order)).any(|key| known.is_expr_constant(key).is_some())
}

fn collects(window: &Arc<dyn WindowExpr>) -> bool {
    let own = window.as_any();
    let plain = (own.downcast_ref()).map(PlainAggregateWindowExpr::get_aggregate_expr);
    let sliding = || (own.downcast_ref()).map(SlidingAggregateWindowExpr::get_aggregate_expr);
    !window.order_by().is_empty()
        && (plain.or_else(sliding)).is_some_and(|it| {
            // DataFusion's own show the order of their rows, and say that they can be reversed.
            crate::functions::aggregates::collects(it.fun())
                || super::frame_exclusion::only_adds(it.fun())
        })
}

pub(super) fn unknown(input: &Step) -> Step {
    Arc::new(OneInput::new(Unknown, Arc::clone(input)))
}

/// Gives the batches of its input, and tells nothing of their order and values.
#[derive(Clone, Debug)]
pub(super) struct Unknown;

impl Passing for Unknown {
    const NAME: &'static str = "UnknownOrderExec";

    fn properties(&self, input: &Step) -> Arc<PlanProperties> {
        let below = input.properties();
        Arc::new(PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            below.partitioning.clone(),
            below.emission_type,
            below.boundedness,
        ))
    }

    fn execute(
        &self,
        input: &Step,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        input.execute(partition, context)
    }
}
