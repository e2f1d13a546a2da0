//! Tools find new rows by `xmin::text::bigint >= n`. Values of `xmin` have no order here (decision 41), so they would miss rows and not
//! know it. The binder follows the system column through casts, arithmetic and the items of FROM, and refuses such a comparison.
//! That happens at the first row, since migrations that copy a table in this way also run where it is still empty.

use super::CastUdf;
use super::binder::Binder;
use super::functions::FunctionUdf;
use super::scope::Typed;
use crate::catalog::xmin::XMIN;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use types::Result;
use types::packed::xid::XID;

impl Binder<'_> {
    /// A side of a comparison. If that asks which `xmin` is the later one, computing the side fails (0A000).
    pub(super) fn refusing_xmin_order(&mut self, operator: Operator, side: Typed) -> Result<Typed> {
        use Operator::{Gt, GtEq, Lt, LtEq};
        let asks = matches!(operator, Lt | LtEq | Gt | GtEq)
            && (self.shows_xmin || !self.xmin_columns.is_empty())
            && self.is_xmin(&side.expr);
        if !asks {
            return Ok(side);
        }
        let ty = side.ty.clone();
        self.internal_call("xmin in order", vec![side], ty)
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
