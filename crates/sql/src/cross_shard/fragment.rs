//! What a node does with the rows of a table: as it travels, and as steps of DataFusion again.
//!
//! The gateway runs its own slices from the same form, so both give the same rows.

use super::Plan;
use super::expression::{Decoder, Encoder, Expression, unknown};
use super::join::Join;
use super::wire::Values;
use crate::arrow_bridge::sql_type_of;
use crate::functions::{Registry, aggregates};
use crate::query::join_keys::{JoinKeys, KeyFilter, KeySet};
use datafusion::arrow::array::{AsArray, UInt64Array};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::UInt64Type;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;

use datafusion::logical_expr::AggregateUDF;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::SqlType;

/// Aggregates whose state is all their rows: nothing is saved by making it elsewhere.
const COLLECTING: [&str; 2] = ["array_agg", "string_agg"];

/// See the module.
#[derive(Serialize, Deserialize)]
pub(super) struct Fragment {
    /// Places in the table's schema.
    pub projection: Vec<usize>,
    /// Conditions on the key narrow the scan: what it decodes is not kept.
    pub bounded: bool,
    pub keys: Vec<Keys>,
    /// From the bottom up.
    pub steps: Vec<Step>,
}

/// The keys of a join that a column of the scan is filtered by: see [`KeySet`].
#[derive(Serialize, Deserialize)]
pub(super) struct Keys {
    column: usize,
    least: Option<i64>,
    words: Values,
}

/// One step above the scan. Output columns have their names beside them.
#[derive(Serialize, Deserialize)]
pub(super) enum Step {
    Filter {
        predicate: Expression,
        projection: Option<Vec<usize>>,
        limit: Option<usize>,
    },
    Project(Vec<(Expression, String)>),
    /// Only in a tail.
    Join(Box<Join>),
    /// Gives the states of the aggregates.
    Aggregate {
        groups: Vec<(Expression, String)>,
        calls: Vec<Aggregate>,
    },
    /// The first rows of an order; each key with whether it descends, and whether NULL comes first.
    First {
        order: Vec<(Expression, bool, bool)>,
        rows: usize,
    },
}

/// A call of an aggregate.
#[derive(Serialize, Deserialize)]
pub(super) struct Aggregate {
    function: String,
    /// The argument's type if the function is one of [`aggregates`]; `None`: it is DataFusion's.
    own: Option<SqlType>,
    arguments: Vec<Expression>,
    distinct: bool,
    filter: Option<Expression>,
    name: String,
}

impl Fragment {
    /// What the keys of joins take.
    pub fn key_bytes(&self) -> usize {
        self.keys
            .iter()
            .map(|it| it.words.array.len() * size_of::<u64>())
            .sum()
    }
}

impl Keys {
    pub fn new(column: usize, set: &KeySet) -> Self {
        Keys {
            column,
            least: set.least,
            words: Values::of(Arc::new(UInt64Array::new(set.words.clone(), None))),
        }
    }

    /// For a scan of so many columns.
    pub fn filter(&self, columns: usize) -> Result<KeyFilter> {
        let words = self.words.array.as_primitive_opt::<UInt64Type>();
        let words = words.filter(|_| self.column < columns);
        let set = KeySet {
            least: self.least,
            words: words.ok_or_else(|| unknown("key"))?.values().clone(),
        };
        Ok(KeyFilter {
            column: self.column,
            keys: Arc::new(JoinKeys::known(set)),
        })
    }
}

impl Step {
    /// Whether a step with one input can travel, and gives columns of the same types afterwards.
    pub fn is_portable(step: &dyn ExecutionPlan, registry: &Registry) -> bool {
        let input = Arc::new(EmptyExec::new(step.children()[0].schema()));
        let again = Step::of(step, registry, true)
            .and_then(|it| it.above(input, registry, &Arc::default()).ok());
        let types = |plan: &dyn ExecutionPlan| -> Vec<_> {
            let schema = plan.schema();
            let fields = schema.fields().iter();
            fields.map(|field| field.data_type().clone()).collect()
        };
        again.is_some_and(|again| types(again.as_ref()) == types(step))
    }

    /// `None`: only the gateway can run it. `is_planning`: see [`Encoder`].
    pub fn of(step: &dyn ExecutionPlan, registry: &Registry, is_planning: bool) -> Option<Step> {
        let schema = step.children().first()?.schema();
        let encoder = Encoder {
            registry,
            schema: &schema,
            is_planning,
        };
        let named = |expr, name: &String| Some((encoder.encode(expr)?, name.clone()));
        if let Some(filter) = step.downcast_ref::<FilterExec>() {
            return Some(Step::Filter {
                predicate: encoder.encode(filter.predicate())?,
                projection: filter.projection().as_ref().map(|it| it.to_vec()),
                limit: filter.fetch(),
            });
        }
        if let Some(projection) = step.downcast_ref::<ProjectionExec>() {
            let columns = projection.expr().iter();
            let columns = columns.map(|column| named(&column.expr, &column.alias));
            return columns.collect::<Option<_>>().map(Step::Project);
        }
        if let Some(sort) = step.downcast_ref::<SortExec>() {
            let order = sort.expr().iter().map(|key| {
                let (expr, options) = (encoder.encode(&key.expr)?, key.options);
                Some((expr, options.descending, options.nulls_first))
            });
            return Some(Step::First {
                order: order.collect::<Option<_>>()?,
                rows: sort.fetch()?,
            });
        }
        let aggregate = step.downcast_ref::<AggregateExec>()?;
        if *aggregate.mode() != AggregateMode::Partial || !aggregate.group_expr().is_single() {
            return None;
        }
        let groups = aggregate.group_expr().expr().iter();
        let groups = groups.map(|(expr, name)| named(expr, name));
        let calls = aggregate.aggr_expr().iter().zip(aggregate.filter_expr());
        let calls = calls.map(|(call, filter)| Aggregate::of(call, filter.as_ref(), &encoder));
        Some(Step::Aggregate {
            groups: groups.collect::<Option<_>>()?,
            calls: calls.collect::<Option<_>>()?,
        })
    }

    /// Whether it gives few rows, and only when it has seen all.
    pub fn reduces(&self) -> bool {
        matches!(self, Step::Aggregate { .. } | Step::First { .. })
    }

    /// The step as DataFusion runs it.
    pub fn above(
        &self,
        input: Plan,
        registry: &Registry,
        options: &Arc<ConfigOptions>,
    ) -> Result<Plan> {
        let schema = input.schema();
        let decoder = Decoder {
            registry,
            schema: &schema,
            options,
        };
        let named = |columns: &[(Expression, String)]| -> Result<Vec<_>> {
            let column = |(expr, name): &(_, String)| Ok((decoder.decode(expr)?, name.clone()));
            columns.iter().map(column).collect()
        };
        Ok(match self {
            Step::Filter {
                predicate,
                projection,
                limit,
            } => {
                let filter = FilterExecBuilder::new(decoder.decode(predicate)?, input);
                let filter = filter.apply_projection(projection.clone())?;
                Arc::new(filter.with_fetch(*limit).build()?)
            }
            Step::Join(join) => join.above(input, &decoder)?,
            Step::Project(columns) => Arc::new(ProjectionExec::try_new(named(columns)?, input)?),
            Step::Aggregate { groups, calls } => {
                let filters = calls.iter().map(|call| call.filter.as_ref());
                let filters = filters.map(|it| it.map(|it| decoder.decode(it)).transpose());
                let calls = calls.iter().map(|call| call.decode(&decoder));
                Arc::new(AggregateExec::try_new(
                    AggregateMode::Partial,
                    PhysicalGroupBy::new_single(named(groups)?),
                    calls.collect::<Result<_>>()?,
                    filters.collect::<Result<_>>()?,
                    input,
                    schema.clone(),
                )?)
            }
            Step::First { order, rows } => {
                let keys = order.iter().map(|(key, descending, nulls_first)| {
                    let options = SortOptions::new(*descending, *nulls_first);
                    Ok(PhysicalSortExpr::new(decoder.decode(key)?, options))
                });
                let order = LexOrdering::new(keys.collect::<Result<Vec<_>>>()?);
                let order = order.ok_or_else(|| unknown("order"))?;
                Arc::new(SortExec::new(order, input).with_fetch(Some(*rows)))
            }
        })
    }
}

impl Aggregate {
    fn of(
        call: &AggregateFunctionExpr,
        filter: Option<&Arc<dyn PhysicalExpr>>,
        encoder: &Encoder<'_>,
    ) -> Option<Aggregate> {
        let function = call.fun().name();
        let has_order = !call.order_bys().is_empty() || call.is_reversed() || call.ignore_nulls();
        if has_order || COLLECTING.contains(&function) || aggregates::is_own(function) {
            return None;
        }
        let arguments = call.expressions();
        let first = arguments.first()?.return_field(encoder.schema).ok()?;
        let mut candidates = [None, Some(sql_type_of(&first))].into_iter();
        let own = candidates.find(|own| find(function, own).as_deref() == Some(call.fun()))?;
        let arguments = arguments.iter().map(|argument| encoder.encode(argument));
        Some(Aggregate {
            function: function.to_owned(),
            own,
            arguments: arguments.collect::<Option<_>>()?,
            distinct: call.is_distinct(),
            filter: filter.map_or(Some(None), |it| encoder.encode(it).map(Some))?,
            name: call.name().to_owned(),
        })
    }

    fn decode(&self, decoder: &Decoder<'_>) -> Result<Arc<AggregateFunctionExpr>> {
        let function = find(&self.function, &self.own).ok_or_else(|| unknown("aggregate"))?;
        let arguments = self.arguments.iter().map(|it| decoder.decode(it));
        AggregateExprBuilder::new(function, arguments.collect::<Result<_>>()?)
            .schema(Arc::new(decoder.schema.clone()))
            .alias(&self.name)
            .with_distinct(self.distinct)
            .build()
            .map(Arc::new)
    }
}

/// An aggregate by its name: see [`Aggregate::own`].
fn find(name: &str, own: &Option<SqlType>) -> Option<Arc<AggregateUDF>> {
    match own {
        Some(argument) => {
            let own = aggregates::resolve(name, std::slice::from_ref(argument), false);
            own.ok()?.map(|own| own.udaf)
        }
        None => crate::query::aggregate_types::of_datafusion(name)
            .or_else(|| aggregates::OfPairs::named(name)),
    }
}
