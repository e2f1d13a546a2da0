//! What PostgreSQL computes after a query's ORDER BY: sets and volatile calls in its select list (its manual, SELECT, "SELECT List").
//!
//! ```sql
//! SELECT id, unnest(tags) FROM t ORDER BY name;                       -- the tags of a row stay in their order
//! SELECT pg_try_advisory_lock(id) FROM jobs ORDER BY due LIMIT 1;     -- takes one lock
//! ```
//!
//! Sets are taken apart before the sort here, which gets the [`arrival`] of its rows as a last key. Calls move to a projection
//! above the sort, and [`super::set_order`] keeps them there. A list with sequences or routines is left to [`super::in_order`].

use super::binder::Binder;
use super::errors::from_datafusion;
use super::in_order::{changes_settings, has_call, reads_settings};
use super::nested::{contains_subquery, subquery_in};
use super::text_order::ordered_value;
use crate::functions::{ScalarFunction, Volatility};
use crate::walk::Walk;
use datafusion::arrow::array::Int64Array;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::{
    self, ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, SortExpr,
};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use types::Result;

/// The name of the function of [`arrival`], and the beginning of its column's.
pub(crate) const ARRIVAL: &str = "arrival#";

/// Volatile functions whose values do not tell when or how often they were called.
const UNORDERED: [&str; 6] = [
    "gen_random_uuid",
    "random",
    "random_normal",
    "uuid_generate_v4",
    "uuidv4",
    super::series::NAME,
];

/// A number that ascends with the rows. Only DataFusion needs it: the sorts of the other executors are stable.
pub(super) fn arrival() -> Expr {
    let function = Arrival {
        signature: Signature::nullary(logical_expr::Volatility::Volatile),
        next: AtomicI64::new(0),
    };
    ScalarUDF::new_from_impl(function).call(Vec::new())
}

/// Whether an item of a projection is the [`arrival`]. It is volatile only so that DataFusion leaves it in its place.
pub(crate) fn is_arrival(item: &Expr) -> bool {
    match item {
        Expr::Alias(alias) => is_arrival(&alias.expr),
        Expr::ScalarFunction(call) => call.func.name() == ARRIVAL,
        _ => false,
    }
}

/// The keys that the query itself has.
pub(super) fn without_arrival(order: &[SortExpr]) -> &[SortExpr] {
    match order {
        [own @ .., last] if matches!(&last.expr, Expr::Column(it) if it.name.starts_with(ARRIVAL)) => {
            own
        }
        _ => order,
    }
}

impl Binder<'_> {
    /// Moves items from the projection `below` a sort to the one `above` it, which so far shows the first columns of that.
    /// Returns whether any has moved.
    pub(super) fn postpone_calls(
        &mut self,
        below: &mut Vec<Expr>,
        order: &[SortExpr],
        above: &mut [Expr],
    ) -> Result<bool> {
        let may_read_settings = |it: &Expr| contains_subquery(it) || has_call(it, reads_settings);
        // Those would no longer come after the calls that stand before them.
        if self.volatility != Volatility::Volatile
            || below
                .iter()
                .any(|item| has_call(item, |it| it.waits() && !it.blocks()))
            || changes_settings(below) && below.iter().any(may_read_settings)
        {
            return Ok(false);
        }
        let mut has_moved = false;
        for (at, item) in std::mem::take(below).into_iter().enumerate() {
            let shown = above.get_mut(at);
            let shown =
                shown.filter(|it| order.iter().all(|key| *ordered_value(&key.expr).0 != **it));
            let Some(shown) = shown.filter(|_| is_postponed(&item)) else {
                below.push(item);
                continue;
            };
            // A subquery may become a join, which keeps no order.
            let moved = item.transform_down(|part| {
                if !matches!(part, Expr::Column(_)) && subquery_in(&part).is_none() {
                    return Ok(Transformed::no(part));
                }
                let name = self.qualifier(&format!("operand#{}", below.len()));
                below.push(part.alias(&name));
                Ok(Transformed::yes(Expr::Column(Column::new_unqualified(
                    name,
                ))))
            });
            *shown = moved.data().map_err(from_datafusion)?;
            has_moved = true;
        }
        Ok(has_moved)
    }
}

fn is_postponed(item: &Expr) -> bool {
    let tells_order = |it: &ScalarFunction| {
        it.volatility == Volatility::Volatile && !UNORDERED.contains(&it.name)
    };
    let guards_subquery = |it: &Expr| {
        Ok(match it {
            Expr::Case(_) => contains_subquery(it),
            Expr::BinaryExpr(both) => both.op.is_logic_operator() && contains_subquery(&both.right),
            _ => false,
        })
    };
    has_call(item, tells_order) && !item.exists(guards_subquery).unwrap_or(true)
}

#[derive(Debug)]
struct Arrival {
    signature: Signature,
    next: AtomicI64,
}

impl PartialEq for Arrival {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Arrival {}

impl Hash for Arrival {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl ScalarUDFImpl for Arrival {
    fn name(&self) -> &str {
        ARRIVAL
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Int64)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let rows = args.number_rows as i64;
        let first = self.next.fetch_add(rows, Ordering::Relaxed);
        let numbers = Int64Array::from_iter_values(first..first + rows);
        Ok(ColumnarValue::Array(Arc::new(numbers)))
    }
}
