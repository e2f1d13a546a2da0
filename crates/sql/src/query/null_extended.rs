//! Columns that are NULL where an outer join finds no row, whatever their tables say.

use datafusion::common::Column;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};

/// Whether the plan's column at this place is a column of a side of an outer join that may have no row.
pub(crate) fn is_null_extended(mut plan: &LogicalPlan, mut at: usize) -> bool {
    loop {
        let column = match plan {
            LogicalPlan::Projection(projection) => {
                match projection.expr[at].clone().unalias_nested().data {
                    Expr::Column(column) => column,
                    _ => return false,
                }
            }
            LogicalPlan::SubqueryAlias(alias) => {
                plan = &alias.input;
                continue;
            }
            _ => Column::from(plan.schema().qualified_field(at)),
        };
        let mut inputs = plan.inputs().into_iter().enumerate();
        let place = |input: &LogicalPlan| input.schema().maybe_index_of_column(&column);
        let Some((side, input, place)) = inputs.find_map(|(side, it)| Some((side, it, place(it)?)))
        else {
            return false;
        };
        if let LogicalPlan::Join(join) = plan
            && matches!(
                (join.join_type, side),
                (JoinType::Left, 1) | (JoinType::Right, 0) | (JoinType::Full, _)
            )
        {
            return true;
        }
        (plan, at) = (input, place);
    }
}
