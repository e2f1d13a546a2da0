//! Walks over DataFusion's plans and expressions.
//!
//! Its own are generic: each closure gets a copy of the walk over all kinds of nodes, and this crate has some 150 such closures.
//! Here they share one copy for each kind of tree, and are called through a pointer, as in [`syntax::walk`]. The methods do what
//! those of [`TreeNode`] and [`LogicalPlan`] do, which `clippy.toml` bans elsewhere.
#![expect(
    clippy::disallowed_methods,
    reason = "the one place that starts DataFusion's walks"
)]

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Whether a walk that only looks goes on.
type Seen = Result<TreeNodeRecursion>;
/// A node, and whether it was changed.
type Changed<T> = Result<Transformed<T>>;

/// Any tree of DataFusion. These walks do not enter subqueries.
pub(crate) trait Walk: TreeNode {
    /// Shows each node before its children.
    fn apply<'n>(&'n self, mut see: impl FnMut(&'n Self) -> Seen) -> Seen {
        TreeNode::apply(self, &mut see as &mut dyn FnMut(&'n Self) -> Seen)
    }

    /// Shows the children, and nothing below them.
    fn apply_children<'n>(&'n self, mut see: impl FnMut(&'n Self) -> Seen) -> Seen {
        TreeNode::apply_children(self, &mut see as &mut dyn FnMut(&'n Self) -> Seen)
    }

    /// Whether any node passes the test.
    fn exists(&self, mut test: impl FnMut(&Self) -> Result<bool>) -> Result<bool> {
        TreeNode::exists(self, &mut test as &mut dyn FnMut(&Self) -> Result<bool>)
    }

    /// Changes each node before its children.
    fn transform_down(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        TreeNode::transform_down(self, shared(&mut change))
    }

    /// Changes each node after its children.
    fn transform_up(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        TreeNode::transform_up(self, shared(&mut change))
    }

    /// Changes the children, and nothing below them.
    fn map_children(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        TreeNode::map_children(self, shared(&mut change))
    }
}

impl<T: TreeNode> Walk for T {}

/// What only logical plans have: expressions, and subqueries in those.
pub(crate) trait WalkPlan: Sized {
    /// Shows the expressions of this node, not their parts.
    fn apply_to_expressions(&self, see: impl FnMut(&Expr) -> Seen) -> Seen;

    /// Changes the expressions of this node, not their parts.
    fn transform_expressions(self, change: impl FnMut(Expr) -> Changed<Expr>) -> Changed<Self>;

    /// [`Walk::apply`], also within subqueries.
    fn apply_throughout(&self, see: impl FnMut(&Self) -> Seen) -> Seen;

    /// [`Walk::transform_down`], also within subqueries.
    fn transform_down_throughout(self, change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self>;

    /// [`Walk::transform_up`], also within subqueries.
    fn transform_up_throughout(self, change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self>;
}

impl WalkPlan for LogicalPlan {
    fn apply_to_expressions(&self, mut see: impl FnMut(&Expr) -> Seen) -> Seen {
        self.apply_expressions(&mut see as &mut dyn FnMut(&Expr) -> Seen)
    }

    fn transform_expressions(self, mut change: impl FnMut(Expr) -> Changed<Expr>) -> Changed<Self> {
        self.map_expressions(shared(&mut change))
    }

    fn apply_throughout(&self, mut see: impl FnMut(&Self) -> Seen) -> Seen {
        self.apply_with_subqueries(&mut see as &mut dyn FnMut(&Self) -> Seen)
    }

    fn transform_down_throughout(
        self,
        mut change: impl FnMut(Self) -> Changed<Self>,
    ) -> Changed<Self> {
        self.transform_down_with_subqueries(shared(&mut change))
    }

    fn transform_up_throughout(
        self,
        mut change: impl FnMut(Self) -> Changed<Self>,
    ) -> Changed<Self> {
        self.transform_up_with_subqueries(shared(&mut change))
    }
}

/// Forgets the closure's own type.
fn shared<T>(change: &mut impl FnMut(T) -> Changed<T>) -> &mut dyn FnMut(T) -> Changed<T> {
    change
}
