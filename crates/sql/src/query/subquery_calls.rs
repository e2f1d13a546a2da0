//! Subqueries that run when the expression around them comes to them, as PostgreSQL's all do.
//!
//! Other subqueries run before the rows that need them, or beside them. That shows only if calls act:
//!
//! ```sql
//! SELECT coalesce((SELECT id FROM t), (SELECT insert_one()));     -- must not insert if there is a row
//! SELECT set_config('my.tenant', '7', true), (SELECT count(*) FROM t);  -- the policy of t must see 7
//! ```
//!
//! So [`super::nested`] makes a [`SubqueryCall`] of such a subquery, and [`super::in_order`] makes that a call that is
//! waited for, as `nextval` is. One that takes nothing from the outer row runs at most once for each run of the query around it.

use super::errors::{external, from_datafusion};
use super::functions::FunctionUdf;
use super::in_order::{changes_settings, has_call, is_needed, site_of_call};
use super::nested::{free_references, subquery_in};
use super::nested_function::{NestedQuery, Runs};
use crate::arrow_bridge::{array_from_datums, datum_at, sql_type_of};
use crate::functions::{ScalarFunction, Volatility};
use crate::walk::Walk;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, lit,
};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::{Datum, Error, Result};

/// Of the function that stands for a subquery in a row's expression.
pub(crate) const NAME: &str = "subquery";

/// Whether a call changes what other calls give, or what is stored.
pub(super) fn acts(function: &ScalarFunction) -> bool {
    matches!(function.name, "nextval" | "setval" | "set_config" | NAME)
        || function.blocks()
        || function.acts_on_streams()
        || super::in_order::is_volatile_routine(function)
}

/// Whether a call acts, or may give what one that acts has left.
fn acts_or_observes(function: &ScalarFunction) -> bool {
    acts(function)
        || matches!(function.name, "currval" | "lastval")
        || super::in_order::reads_settings(function)
        || function.callee.is_some() && function.waits()
}

/// Tells a subquery from another that is written the same, but not from the binder's copies of it: it is the site
/// ([`crate::waiting`]) of a call within.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Site(usize);

impl Site {
    /// Of a subquery that does not act, so that one run may serve all that are written the same.
    pub const ANY: Site = Site(0);
}

/// What a select list does, as far as its subqueries can tell.
pub(super) struct SelectList {
    /// By a call, also in a subquery.
    acts: bool,
    changes_settings: bool,
}

impl SelectList {
    pub fn of(items: &[Expr]) -> SelectList {
        let acts_within = |e: &Expr| {
            Ok(subquery_in(e).is_some_and(|it| site_of_call(&it.subquery, acts).is_some()))
        };
        let item_acts = |it: &Expr| has_call(it, acts) || it.exists(acts_within).unwrap_or(false);
        SelectList {
            acts: items.iter().any(item_acts),
            changes_settings: changes_settings(items),
        }
    }

    /// The site of a subquery in this list that waits for its turn; `None` if it may run at any time. It waits if
    ///
    /// - it acts;
    /// - the list acts, and the subquery observes and runs only once;
    /// - the list changes settings, and the subquery calls routines, so that it would not be joined anyway.
    pub fn turn_of(&self, subquery: &Expr) -> Option<Site> {
        let mut plan = &*subquery_in(subquery)?.subquery;
        if matches!(subquery, Expr::Exists(_)) {
            // Its select list is not computed.
            while let LogicalPlan::Limit(_) | LogicalPlan::Sort(_) = plan {
                plan = plan.inputs()[0];
            }
            if let LogicalPlan::Projection(shown) = plan {
                plan = &shown.input;
            }
        }
        let observing_counts = self.acts && free_references(plan).is_empty()
            || self.changes_settings && is_needed(plan);
        let test: fn(&ScalarFunction) -> bool = match observing_counts {
            true => acts_or_observes,
            false => acts,
        };
        site_of_call(plan, test).map(Site)
    }
}

/// A subquery in a plan that is not yet placed; its arguments are those of its [`NestedQuery`].
#[derive(Clone)]
pub(super) struct SubqueryCall {
    query: NestedQuery,
    site: Site,
    /// What it counts as until then.
    pub function: Arc<ScalarFunction>,
}

impl SubqueryCall {
    pub fn call(query: NestedQuery, arguments: Vec<Expr>, site: Site) -> Expr {
        let function = Arc::new(ScalarFunction {
            strict: false,
            evaluate: |ctx, arguments| ctx.subquery_answer(arguments),
            // The types are given when it is placed.
            ..crate::functions::signature("subquery() bool", Volatility::Volatile)
        });
        let call = SubqueryCall {
            query,
            site,
            function,
        };
        ScalarUDF::new_from_impl(call).call(arguments)
    }

    pub fn of(udf: &ScalarUDF) -> Option<&SubqueryCall> {
        udf.inner().downcast_ref()
    }
}

impl std::fmt::Debug for SubqueryCall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.query.fmt(f)
    }
}

impl PartialEq for SubqueryCall {
    fn eq(&self, other: &Self) -> bool {
        self.site == other.site && self.query == other.query
    }
}

impl Eq for SubqueryCall {}

impl Hash for SubqueryCall {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.query.hash(state);
    }
}

impl ScalarUDFImpl for SubqueryCall {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        self.query.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> DfResult<DataType> {
        self.query.return_type(arguments)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        self.query.return_field_from_args(args)
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Err(external(Error::unsupported("a subquery in this place")))
    }
}

/// The subqueries of the expressions that are evaluated together, for one execution.
#[derive(Default)]
pub(super) struct Subqueries(Vec<Placed>);

struct Placed {
    call: SubqueryCall,
    arguments: Vec<FieldRef>,
    progress: futures::lock::Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// From the first run on.
    runs: Option<Runs>,
    /// Of a subquery that takes nothing from the outer row.
    answer: Option<Datum>,
}

impl Subqueries {
    /// What stands for a subquery in the expression of a row of `input`: a function of its number here and its arguments.
    pub fn place(
        &mut self,
        call: &SubqueryCall,
        arguments: &[Expr],
        input: &DFSchema,
    ) -> DfResult<Expr> {
        let known = self.0.iter().position(|placed| placed.call == *call);
        let number = known.unwrap_or(self.0.len());
        if known.is_none() {
            let fields = arguments.iter().map(|it| Ok(it.to_field(input)?.1));
            self.0.push(Placed {
                call: call.clone(),
                arguments: fields.collect::<DfResult<_>>()?,
                progress: Default::default(),
            });
        }
        let placed = &self.0[number];
        let types = placed.arguments.iter().map(|field| sql_type_of(field));
        let types = std::iter::once(types::SqlType::Int8).chain(types).collect();
        let returns = sql_type_of(call.query.returns());
        let function = FunctionUdf::new(Arc::clone(&placed.call.function), types, returns);
        let arguments = std::iter::once(lit(number as i64)).chain(arguments.iter().cloned());
        Ok(function.call(arguments.collect()))
    }
}

/// [`Subqueries`] within the statement that they run in.
#[derive(Clone)]
pub(crate) struct Running {
    subqueries: Arc<Subqueries>,
    options: Arc<ConfigOptions>,
}

impl Running {
    pub(super) fn new(subqueries: &Arc<Subqueries>, options: &Arc<ConfigOptions>) -> Running {
        Running {
            subqueries: Arc::clone(subqueries),
            options: Arc::clone(options),
        }
    }

    /// The value of a call that [`Subqueries::place`] has made.
    pub async fn answer(self, arguments: Vec<Datum>) -> Result<Datum> {
        let number = arguments.first().and_then(Datum::as_i64);
        let placed = number.and_then(|number| self.subqueries.0.get(number as usize));
        let placed = placed.ok_or_else(|| Error::internal("a subquery that was not placed"))?;
        let query = &placed.call.query;
        let mut progress = placed.progress.lock().await;
        if let Some(answer) = &progress.answer {
            return Ok(answer.clone());
        }
        let mut values = Vec::with_capacity(placed.arguments.len());
        for (value, field) in arguments[1..].iter().zip(&placed.arguments) {
            let value = array_from_datums(std::iter::once(value), &sql_type_of(field))?;
            let value = super::kernels::as_type(value, field.data_type())?;
            values.push(ScalarValue::try_from_array(&value, 0).map_err(from_datafusion)?);
        }
        let runs = match &mut progress.runs {
            Some(runs) => runs,
            none => {
                let runs = Runs::new(query, &placed.arguments, &self.options).await;
                none.insert(runs.map_err(from_datafusion)?)
            }
        };
        let answer = runs.answer(query, &values).await.map_err(from_datafusion)?;
        let answer = datum_at(&answer, 0, &sql_type_of(query.returns()))?;
        if !query.is_correlated() {
            progress.answer = Some(answer.clone());
        }
        Ok(answer)
    }
}
