//! Least and greatest values of decoded columns: what join orders are chosen by.
//!
//! They are of what happened to be decoded, at whatever time, so nothing may answer a query from them, and none says
//! that it is exact. DataFusion believes them all the same: where a condition leaves one value between two such bounds
//! (`a >= 5`, and the greatest known is 5), it takes the column for a constant and sorts by it no more. So scans tell
//! them only while joins are chosen ([`JoinsByFacts`]).

use super::join_costs::Chooser;
use super::scan::ScanExec;
use crate::cross_shard::SpreadExec;
use crate::walk::Walk;
use datafusion::arrow::array::{Array, ArrowPrimitiveType, AsArray};
use datafusion::arrow::compute::{max, min};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Int16Type, Int32Type, Int64Type, TimestampMicrosecondType,
};
use datafusion::common::config::ConfigOptions;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{ColumnStatistics, Result, ScalarValue};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_plan::joins::CrossJoinExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};
use std::sync::Arc;

/// DataFusion's rule that chooses joins, with the facts that scans have. Large joins are then chosen by [`super::join_costs`].
#[derive(Debug)]
pub(crate) struct JoinsByFacts(JoinSelection);

impl JoinsByFacts {
    /// Takes that rule's place.
    pub fn replace_in(rules: &mut [Arc<dyn PhysicalOptimizerRule + Send + Sync>]) {
        let own = JoinsByFacts(JoinSelection::new());
        let place = rules.iter_mut().find(|rule| rule.name() == own.name());
        *place.expect("DataFusion has the rule that is replaced") = Arc::new(own);
    }
}

impl PhysicalOptimizerRule for JoinsByFacts {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.children().len() > 1))? {
            return Ok(plan);
        }
        let chooser = Chooser::new(&plan, config)?;
        let chosen = self.0.optimize(telling(plan, true)?, config)?;
        let chosen = telling(single_rows_first(chosen)?, false)?;
        match chooser {
            Some(chooser) => chooser.choose(chosen),
            None => Ok(chosen),
        }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// DataFusion's guess, if it has one.
pub(super) fn expected_rows(plan: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    let statistics = StatisticsContext::new().compute(&**plan, &StatisticsArgs::new());
    statistics.ok()?.num_rows.get_value().copied()
}

/// A cross join keeps its left side in memory, and gives a batch for each row of it. DataFusion swaps sides only if it knows both.
fn single_rows_first(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let swapped = plan.transform_up(|node| match node.downcast_ref::<CrossJoinExec>() {
        Some(join)
            if expected_rows(join.right()) == Some(1) && expected_rows(join.left()).is_none() =>
        {
            join.swap_inputs().map(Transformed::yes)
        }
        _ => Ok(Transformed::no(node)),
    });
    swapped.map(|done| done.data)
}

fn telling(plan: Arc<dyn ExecutionPlan>, tells: bool) -> Result<Arc<dyn ExecutionPlan>> {
    let told = plan.transform_up(|node| {
        if let Some(spread) = node.downcast_ref::<SpreadExec>() {
            return Ok(Transformed::yes(Arc::new(spread.telling_facts(tells)) as _));
        }
        Ok(match node.downcast_ref::<ScanExec>() {
            Some(scan) => Transformed::yes(Arc::new(scan.telling_facts(tells)) as _),
            None => Transformed::no(node),
        })
    });
    told.map(|done| done.data)
}

/// Of one array.
#[derive(Debug)]
pub(crate) struct Facts {
    nulls: usize,
    /// `None` for types that are costly to compare, and for arrays without values.
    bounds: Option<(ScalarValue, ScalarValue)>,
}

impl Facts {
    pub fn of(array: &dyn Array) -> Facts {
        Facts {
            nulls: array.null_count(),
            bounds: bounds(array),
        }
    }
}

/// Of a column, from those of its arrays.
pub(crate) fn statistics_of<'f>(arrays: impl Iterator<Item = &'f Facts>) -> ColumnStatistics {
    let mut nulls = 0;
    let mut bounds: Option<(&ScalarValue, &ScalarValue)> = None;
    for facts in arrays {
        nulls += facts.nulls;
        let Some((least, greatest)) = &facts.bounds else {
            continue;
        };
        bounds = Some(match bounds {
            None => (least, greatest),
            Some((low, high)) => (
                if least < low { least } else { low },
                if greatest > high { greatest } else { high },
            ),
        });
    }
    let mut statistics = ColumnStatistics::new_unknown();
    statistics.null_count = Precision::Inexact(nulls);
    if let Some((least, greatest)) = bounds {
        statistics.min_value = Precision::Inexact(least.clone());
        statistics.max_value = Precision::Inexact(greatest.clone());
    }
    statistics
}

/// Whether least and greatest values are told of columns of this type.
pub(crate) fn has_bounds(data_type: &DataType) -> bool {
    use DataType as T;
    data_type.is_signed_integer()
        || matches!(data_type, T::Date32 | T::Decimal128(..) | T::Timestamp(..))
}

fn bounds(array: &dyn Array) -> Option<(ScalarValue, ScalarValue)> {
    fn of<T: ArrowPrimitiveType>(
        array: &dyn Array,
        scalar: impl Fn(T::Native) -> ScalarValue,
    ) -> Option<(ScalarValue, ScalarValue)> {
        let array = array.as_primitive_opt::<T>()?;
        Some((scalar(min(array)?), scalar(max(array)?)))
    }
    match array.data_type() {
        DataType::Int16 => of::<Int16Type>(array, |v| ScalarValue::Int16(Some(v))),
        DataType::Int32 => of::<Int32Type>(array, |v| ScalarValue::Int32(Some(v))),
        DataType::Int64 => of::<Int64Type>(array, |v| ScalarValue::Int64(Some(v))),
        DataType::Date32 => of::<Date32Type>(array, |v| ScalarValue::Date32(Some(v))),
        DataType::Decimal128(precision, scale) => of::<Decimal128Type>(array, |v| {
            ScalarValue::Decimal128(Some(v), *precision, *scale)
        }),
        DataType::Timestamp(_, zone) => of::<TimestampMicrosecondType>(array, |v| {
            ScalarValue::TimestampMicrosecond(Some(v), zone.clone())
        }),
        _ => None,
    }
}
