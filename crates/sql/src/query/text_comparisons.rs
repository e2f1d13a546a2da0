//! Spares texts with a collation their sort keys. A key takes all characters of a text, and a comparison mostly ends at the first.
//!
//! - A filter compares with a constant directly.
//! - Below a sort of which only the first rows are wanted, [`Contenders`] drops most of the others.
//!
//! This rule runs when ranges of keys have been read off the conditions, and what other nodes evaluate has been chosen.

use super::functions::broken;
use super::key_function::{SortKeyUdf, value_of_key};
use super::one_input::{OneInput, Passing};
use crate::arrow_bridge::sql_type_of;
use crate::walk::Walk;
use datafusion::arrow::array::{AsArray, BooleanArray, Int8Array, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::{BinaryExpr, Literal, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use futures::StreamExt;
use std::sync::Arc;
use types::SqlType;
use types::collation::Collation;
use types::described::collated_text;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// The most first rows for which [`Contenders`] pays, and the longest text that it keeps, in bytes: no budget counts them.
const MAX_WANTED_ROWS: usize = 4096;
const MAX_KEPT_BYTES: usize = 1024;

/// The rule.
#[derive(Debug)]
pub(super) struct CompareTexts;

impl PhysicalOptimizerRule for CompareTexts {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(step).data()
    }

    fn name(&self) -> &str {
        "compare_texts"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn step(node: Plan) -> Result<Transformed<Plan>> {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let schema = filter.input().schema();
        let condition = Arc::clone(filter.predicate()).transform_up(|part| {
            Ok(without_keys(&part, &schema).map_or(Transformed::no(part), Transformed::yes))
        })?;
        if condition.transformed {
            let filter = FilterExecBuilder::from(filter).with_predicate(condition.data);
            return Ok(Transformed::yes(Arc::new(filter.build()?)));
        }
    }
    if let Some(sort) = node.downcast_ref::<SortExec>()
        && let Some(contenders) = Contenders::of(sort)
    {
        let input: Plan = Arc::new(OneInput::new(contenders, Arc::clone(sort.input())));
        return replace_children_if_necessary(node, vec![input]).map(Transformed::yes);
    }
    Ok(Transformed::no(node))
}

/// Of `sort_key(text)`: the text and its type.
fn keyed_text(key: &Expr, schema: &Schema) -> Option<(Expr, SqlType)> {
    let call = ScalarFunctionExpr::try_downcast_func::<SortKeyUdf>(key.as_ref())?;
    let text = call.args().first()?;
    let sql_type = sql_type_of(text.return_field(schema).ok()?.as_ref());
    let is_text = matches!(sql_type.uncollated(), SqlType::Text | SqlType::Varchar(_));
    (is_text && sql_type.collation().is_some()).then(|| (Arc::clone(text), sql_type))
}

/// `sort_key(text) < constant` as `compare_text(text) < 0`. The key of a nondeterministic collation does not tell its text.
fn without_keys(condition: &Expr, schema: &Schema) -> Option<Expr> {
    let comparison = condition.downcast_ref::<BinaryExpr>()?;
    let key = comparison.right().downcast_ref::<Literal>()?.value();
    let (text, sql_type) = keyed_text(comparison.left(), schema)?;
    let function = CompareWith {
        constant: value_of_key(key, &sql_type)?.as_str()?.to_owned(),
        signature: Signature::any(1, Volatility::Immutable),
    };
    let order = ScalarFunctionExpr::try_new(
        Arc::new(function.into()),
        vec![text],
        schema,
        Arc::default(),
    );
    Some(Arc::new(BinaryExpr::new(
        Arc::new(order.ok()?),
        *comparison.op(),
        lit(0_i8),
    )))
}

/// Gives -1, 0 or 1.
#[derive(Debug, PartialEq, Eq, Hash)]
struct CompareWith {
    constant: String,
    signature: Signature,
}

impl ScalarUDFImpl for CompareWith {
    fn name(&self) -> &str {
        "compare_text"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int8)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let order = |value: &[u8]| {
            let (collation, text) =
                collated_text(value).ok_or_else(|| broken("a text without its collation"))?;
            Ok(collation.compare(text, self.constant.as_bytes()) as i8)
        };
        let values = args.args[0].to_array(args.number_rows)?;
        let orders = values
            .as_binary::<i64>()
            .iter()
            .map(|it| it.map(order).transpose());
        Ok(ColumnarValue::Array(Arc::new(
            orders.collect::<Result<Int8Array>>()?,
        )))
    }
}

/// Drops a row if it has seen `wanted` others whose texts come before its own. NULLs are left to the sort.
#[derive(Clone, Debug)]
struct Contenders {
    text: Expr,
    collation: &'static Collation,
    descending: bool,
    wanted: usize,
}

impl Contenders {
    fn of(sort: &SortExec) -> Option<Contenders> {
        let wanted = sort
            .fetch()
            .filter(|rows| (1..=MAX_WANTED_ROWS).contains(rows))?;
        let first = sort.expr().first();
        let (text, sql_type) = keyed_text(&first.expr, &sort.input().schema())?;
        let is_volatile = text.exists(|it| Ok(it.is_volatile_node())).ok()?;
        (!is_volatile).then_some(Contenders {
            text,
            collation: sql_type.collation()?,
            descending: first.options.descending,
            wanted,
        })
    }

    /// `best`: texts of earlier batches. If they are as many as are wanted, the last comes after the others.
    fn among(&self, batch: &RecordBatch, best: &mut Vec<Vec<u8>>) -> Result<RecordBatch> {
        let order = |a: &[u8], b: &[u8]| match self.descending {
            true => self.collation.compare(b, a),
            false => self.collation.compare(a, b),
        };
        let last = self.wanted - 1;
        let contends = |text: &[u8], best: &[Vec<u8>]| {
            best.get(last)
                .is_none_or(|bound| order(text, bound).is_le())
        };
        let values = self.text.evaluate(batch)?.into_array(batch.num_rows())?;
        let (mut passes, mut found) = (vec![true; batch.num_rows()], Vec::new());
        for (row, value) in values.as_binary::<i64>().iter().enumerate() {
            match value.and_then(collated_text) {
                Some((_, text)) if contends(text, best) => found.push((row, text)),
                other => passes[row] = other.is_none(),
            }
        }
        let short = found
            .iter()
            .map(|it| it.1)
            .filter(|it| it.len() <= MAX_KEPT_BYTES);
        let mut all = Vec::from_iter(short.chain(best.iter().map(Vec::as_slice)));
        if all.len() > best.len() {
            if all.len() > last {
                all.select_nth_unstable_by(last, |a, b| order(a, b));
            }
            *best = all
                .into_iter()
                .take(self.wanted)
                .map(<[u8]>::to_vec)
                .collect();
        }
        for (row, text) in found {
            passes[row] = contends(text, best);
        }
        Ok(filter_record_batch(batch, &BooleanArray::from(passes))?)
    }
}

impl Passing for Contenders {
    const NAME: &'static str = "ContendersExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (step, mut best) = (self.clone(), Vec::new());
        let batches = input
            .execute(partition, context)?
            .map(move |batch| step.among(&batch?, &mut best));
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches,
        )))
    }
}
