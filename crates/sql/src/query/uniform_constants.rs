//! One spelling for comparisons with constants.
//!
//! DataFusion 55 takes constants for different if they are spelt differently. `a = 2 AND 2 = a` is then false, and so is
//! `a = 'x' AND a = lower('X')`, since a folded call has its type as metadata. Of `a >= 2 AND 2 < a` it keeps the first.
//! So before its rules see them, constants go to the right of columns, and those of one operand all get the same metadata.

use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use rustc_hash::FxHashMap;
use std::sync::Arc;

/// For expressions that a rule sees together.
#[derive(Default)]
pub(super) struct UniformConstants {
    /// That of each operand's first constant.
    metadata: FxHashMap<Expr, Option<FieldMetadata>>,
}

impl UniformConstants {
    /// In the filters at the top of a plan.
    pub fn in_filters(&mut self, plan: &mut LogicalPlan) -> Result<()> {
        if let LogicalPlan::Filter(filter) = plan {
            filter.predicate = self.in_expression(std::mem::take(&mut filter.predicate))?;
            if matches!(*filter.input, LogicalPlan::Filter(_)) {
                self.in_filters(Arc::make_mut(&mut filter.input))?;
            }
        }
        Ok(())
    }

    pub fn in_expression(&mut self, expr: Expr) -> Result<Expr> {
        let uniform = expr.transform_up(|mut part| {
            match &mut part {
                Expr::BinaryExpr(pair) => self.in_pair(pair),
                Expr::InList(list) => self.share_metadata(&list.expr, &mut list.list),
                _ => {}
            }
            Ok(Transformed::yes(part))
        })?;
        Ok(uniform.data)
    }

    fn in_pair(&mut self, BinaryExpr { left, op, right }: &mut BinaryExpr) {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        if let (Expr::Literal(..), Expr::Column(_)) = (&**left, &**right)
            && let Some(swapped @ (Eq | NotEq | Lt | LtEq | Gt | GtEq)) = op.swap()
        {
            std::mem::swap(left, right);
            *op = swapped;
        }
        if matches!(op, Eq | NotEq) {
            match (&mut **left, &mut **right) {
                (operand, constant @ Expr::Literal(..))
                | (constant @ Expr::Literal(..), operand) => {
                    self.share_metadata(operand, std::slice::from_mut(constant));
                }
                _ => {}
            }
        }
    }

    fn share_metadata(&mut self, operand: &Expr, constants: &mut [Expr]) {
        let mut all = constants.iter_mut().filter_map(|it| match it {
            Expr::Literal(_, metadata) => Some(metadata),
            _ => None,
        });
        let Some(first) = all.next() else { return };
        let shared = &*(self.metadata.entry(operand.clone())).or_insert_with(|| first.clone());
        for metadata in all.chain([first]) {
            metadata.clone_from(shared);
        }
    }
}
