//! Tools find new rows by `xmin::text::bigint >= n`. Values of `xmin` have no order here (decision 41), so they would miss rows and not
//! know it. The binder follows the system column through casts, arithmetic and the items of FROM, and refuses such a comparison.

use super::CastUdf;
use super::binder::Binder;
use super::functions::FunctionUdf;
use super::scope::Typed;
use crate::catalog::xmin::XMIN;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use types::packed::xid::XID;
use types::{Error, Result};

impl Binder<'_> {
    /// 0A000 if the comparison asks which `xmin` is the later one.
    pub(super) fn refuse_xmin_order(&self, operator: Operator, sides: [&Typed; 2]) -> Result<()> {
        use Operator::{Gt, GtEq, Lt, LtEq};
        let asks = matches!(operator, Lt | LtEq | Gt | GtEq)
            && (self.shows_xmin || !self.xmin_columns.is_empty())
            && sides.iter().any(|side| self.is_xmin(&side.expr));
        match asks {
            true => Err(Error::unsupported("comparing xmin by order")
                .detail("Values of xmin tell transactions apart, and have no order.")
                .hint("To find changed rows, use logical replication, or a column that holds pg_current_xact_id().")),
            false => Ok(()),
        }
    }

    /// Whether this output of a query is made of an `xmin`.
    pub(super) fn gives_xmin(&self, plan: &LogicalPlan, name: &str) -> bool {
        if self.xmin_columns.is_empty() {
            return false;
        }
        let LogicalPlan::Projection(projection) = plan else {
            return plan.inputs().iter().any(|it| self.gives_xmin(it, name));
        };
        let found = projection.schema.fields().find(name);
        found.is_some_and(|(at, _)| match projection.expr[at].clone().unalias() {
            Expr::Column(own) if own.relation.is_none() => {
                self.gives_xmin(&projection.input, &own.name)
            }
            item => self.is_xmin(&item),
        })
    }

    fn is_xmin(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Column(own) | Expr::OuterReferenceColumn(_, own) => {
                self.xmin_columns.contains(own)
            }
            Expr::Cast(cast) => self.is_xmin(&cast.expr),
            Expr::ScalarFunction(call) => match (CastUdf::of(&call.func), &call.args[..]) {
                // The table of an UPDATE or DELETE is no item of FROM.
                (Some(cast), [Expr::Column(own)])
                    if self.planner.surrounding.shows_xmin
                        && XID.is(&cast.from)
                        && own.name == XMIN =>
                {
                    true
                }
                (Some(_), [value]) => self.is_xmin(value),
                (_, operands) => {
                    FunctionUdf::of(&call.func)
                        .is_some_and(|it| it.function.name.starts_with("op "))
                        && operands.iter().any(|it| self.is_xmin(it))
                }
            },
            _ => false,
        }
    }
}
