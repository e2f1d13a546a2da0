//! `maybe_null(value)`: the value, as something that may be NULL.
//!
//! A scalar subquery that finds no row is NULL, even if its column never is. DataFusion takes the
//! column's word for it, and then cannot put the NULL anywhere. So the column is made one that may be
//! NULL; the function does nothing else. The terms of a recursion use it too (`with.rs`), and so does [`unnested`].

use super::quantified::subquery_of;
use crate::query::errors::from_datafusion;
use crate::walk::{Walk, WalkPlan};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result as DfResult, UnnestOptions};
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, Projection, ReturnFieldArgs,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Subquery, Volatility,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The subquery of one column, NULL when it has no row.
pub(crate) fn may_be_empty(subquery: Subquery) -> types::Result<Subquery> {
    match always_has_a_row(&subquery.subquery) {
        true => Ok(subquery),
        false => nullable(subquery).map_err(from_datafusion),
    }
}

/// The subquery of one column, which may be NULL.
pub(super) fn nullable(subquery: Subquery) -> DfResult<Subquery> {
    match subquery.subquery.schema().field(0).is_nullable() {
        true => Ok(subquery),
        false => kept_nullable(&subquery.subquery),
    }
}

/// A plan whose scalar subqueries may still be NULL once it is optimised. DataFusion may find out that a column never is, as when
/// it makes an inner join of an outer one, and would then answer `(SELECT …) IS NULL` without a look at the rows
/// (`findings/datafusion-empty-subquery-not-null.sh`).
pub(super) fn despite_optimiser(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let kept = |part: Expr| match part {
        // The others become outer joins before that.
        Expr::ScalarSubquery(it)
            if it.outer_ref_columns.is_empty() && !always_has_a_row(&it.subquery) =>
        {
            // Behind a name a constant is not merged into the call, which would then be computed while planning.
            let rows = LogicalPlanBuilder::from(it.subquery).alias("only row")?;
            let subquery = kept_nullable(rows.plan())?;
            Ok(Transformed::yes(Expr::ScalarSubquery(subquery)))
        }
        other => Ok(Transformed::no(other)),
    };
    plan.transform_up_throughout(|step| step.transform_expressions(|it| it.transform_up(kept)))
        .data()
}

fn kept_nullable(plan: &LogicalPlan) -> DfResult<Subquery> {
    let (qualifier, field) = plan.schema().qualified_field(0);
    let value = maybe_null(Expr::Column((qualifier, field).into()));
    let value = value.alias_qualified(qualifier.cloned(), field.name());
    let plan = LogicalPlanBuilder::from(plan.clone())
        .project([value])
        .and_then(LogicalPlanBuilder::build)?;
    Ok(subquery_of(plan))
}

/// A row for each element of the arrays in `columns` of a projection. `keep`: and one of NULLs where there is none.
///
/// DataFusion takes what was a key of the input for a key of these rows, too (`findings/datafusion-unnest-keeps-keys.sh`).
/// It knows nothing of a function's result.
pub(super) fn unnested(
    projection: LogicalPlanBuilder,
    columns: Vec<Column>,
    keep: bool,
) -> DfResult<LogicalPlanBuilder> {
    let plan = match projection.build()? {
        LogicalPlan::Projection(mut projection) => {
            let keys = projection.schema.functional_dependencies().iter();
            for at in BTreeSet::from_iter(keys.flat_map(|it| &it.source_indices)) {
                let (qualifier, field) = projection.schema.qualified_field(*at);
                let value = std::mem::take(&mut projection.expr[*at]).unalias();
                projection.expr[*at] =
                    maybe_null(value).alias_qualified(qualifier.cloned(), field.name());
            }
            LogicalPlan::Projection(Projection::try_new(projection.expr, projection.input)?)
        }
        other => other,
    };
    let options = UnnestOptions::new().with_preserve_nulls(keep);
    LogicalPlanBuilder::from(plan).unnest_columns_with_options(columns, options)
}

pub(super) fn maybe_null(value: Expr) -> Expr {
    ScalarUDF::new_from_impl(MaybeNull::default()).call(vec![value])
}

/// The same, as something that cannot be computed without a column.
pub(super) fn depending_on(column: Column, value: Expr) -> Expr {
    ScalarUDF::new_from_impl(MaybeNull::default()).call(vec![value, Expr::Column(column)])
}

fn always_has_a_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => always_has_a_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => always_has_a_row(&alias.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
        _ => false,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct MaybeNull {
    signature: Signature,
}

impl Default for MaybeNull {
    fn default() -> Self {
        MaybeNull {
            signature: Signature::variadic_any(Volatility::Immutable),
        }
    }
}

impl ScalarUDFImpl for MaybeNull {
    fn name(&self) -> &str {
        "maybe_null"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> DfResult<DataType> {
        Ok(arguments.first().cloned().unwrap_or(DataType::Null))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let field = args.arg_fields[0].as_ref().clone();
        Ok(Arc::new(field.with_nullable(true)))
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Ok(args.args.swap_remove(0))
    }
}
