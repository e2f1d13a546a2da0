//! Walks over syntax trees.
//!
//! `sqlparser`'s own are generic: each visitor or closure gets a copy of the walk over all kinds of nodes, some 3,000 functions.
//! Thirty of those were half of the code of the crate `sql`. Here all visitors share one copy, and are called through a pointer.
#![expect(
    clippy::disallowed_methods,
    reason = "the one place that starts sqlparser's walks"
)]

use sqlparser::ast::{
    Expr, ObjectName, Query, Select, Statement, TableFactor, ValueWithSpan, Visit, VisitMut,
    Visitor, VisitorMut,
};
use std::ops::ControlFlow;

/// Shows all nodes to the visitor, until it breaks.
pub fn visit<V: Visitor>(tree: &impl Visit, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut keeping = Keeping(visitor, ControlFlow::Continue(()));
    let _ = tree.visit(&mut Shared::<dyn Visitor<Break = ()>>(&mut keeping));
    keeping.1
}

/// The same for a visitor that may change them.
pub fn visit_mut<V: VisitorMut>(
    tree: &mut impl VisitMut,
    visitor: &mut V,
) -> ControlFlow<V::Break> {
    let mut keeping = Keeping(visitor, ControlFlow::Continue(()));
    let _ = tree.visit(&mut Shared::<dyn VisitorMut<Break = ()>>(&mut keeping));
    keeping.1
}

/// Shows each expression before its parts.
pub fn expressions<B>(
    tree: &impl Visit,
    mut show: impl FnMut(&Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    struct Each<'a, B>(&'a mut dyn FnMut(&Expr) -> ControlFlow<B>);
    impl<B> Visitor for Each<'_, B> {
        type Break = B;
        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
            self.0(expr)
        }
    }
    visit(tree, &mut Each(&mut show))
}

/// Lets each expression be changed, after its parts.
pub fn expressions_mut<B>(
    tree: &mut impl VisitMut,
    mut change: impl FnMut(&mut Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    struct Each<'a, B>(&'a mut dyn FnMut(&mut Expr) -> ControlFlow<B>);
    impl<B> VisitorMut for Each<'_, B> {
        type Break = B;
        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<B> {
            self.0(expr)
        }
    }
    visit_mut(tree, &mut Each(&mut change))
}

/// Shows the name of each table or view.
pub fn relations<B>(
    tree: &impl Visit,
    mut show: impl FnMut(&ObjectName) -> ControlFlow<B>,
) -> ControlFlow<B> {
    struct Each<'a, B>(&'a mut dyn FnMut(&ObjectName) -> ControlFlow<B>);
    impl<B> Visitor for Each<'_, B> {
        type Break = B;
        fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<B> {
            self.0(name)
        }
    }
    visit(tree, &mut Each(&mut show))
}

/// The one visitor that `sqlparser` gets to see.
struct Shared<'a, V: ?Sized>(&'a mut V);

/// A visitor, and what it has broken off with.
struct Keeping<'a, V, B>(&'a mut V, ControlFlow<B>);

/// Both pass each call on to the visitor in them.
macro_rules! pass_on {
    ($visitor:ident: $($pre:ident $post:ident $node:ty,)*) => {
        impl $visitor for Shared<'_, dyn $visitor<Break = ()> + '_> {
            type Break = ();
            $(fn $pre(&mut self, node: $node) -> ControlFlow<()> { self.0.$pre(node) }
              fn $post(&mut self, node: $node) -> ControlFlow<()> { self.0.$post(node) })*
        }

        impl<V: $visitor> $visitor for Keeping<'_, V, V::Break> {
            type Break = ();
            $(fn $pre(&mut self, node: $node) -> ControlFlow<()> { self.0.$pre(node).map_break(|it| self.1 = ControlFlow::Break(it)) }
              fn $post(&mut self, node: $node) -> ControlFlow<()> { self.0.$post(node).map_break(|it| self.1 = ControlFlow::Break(it)) })*
        }
    };
}

pass_on! { Visitor:
    pre_visit_query post_visit_query &Query,
    pre_visit_select post_visit_select &Select,
    pre_visit_relation post_visit_relation &ObjectName,
    pre_visit_table_factor post_visit_table_factor &TableFactor,
    pre_visit_expr post_visit_expr &Expr,
    pre_visit_statement post_visit_statement &Statement,
    pre_visit_value post_visit_value &ValueWithSpan,
}

pass_on! { VisitorMut:
    pre_visit_query post_visit_query &mut Query,
    pre_visit_select post_visit_select &mut Select,
    pre_visit_relation post_visit_relation &mut ObjectName,
    pre_visit_table_factor post_visit_table_factor &mut TableFactor,
    pre_visit_expr post_visit_expr &mut Expr,
    pre_visit_statement post_visit_statement &mut Statement,
    pre_visit_value post_visit_value &mut ValueWithSpan,
}
