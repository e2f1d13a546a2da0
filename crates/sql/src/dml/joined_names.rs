//! The names that the other tables of a change bring.
//!
//! An expression is first tried with the target's columns alone, which is cheaper. There a name of another table is not always an
//! error: it may also be the target's column or a routine's variable. So an expression that has one is not tried.

use crate::query::names::fold;
use crate::query::planner::Planner;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::SqlType;

/// Of the items of FROM and of their columns.
pub(super) struct JoinedNames(BTreeSet<String>);

impl FromIterator<String> for JoinedNames {
    fn from_iter<I: IntoIterator<Item = String>>(names: I) -> Self {
        JoinedNames(names.into_iter().collect())
    }
}

impl JoinedNames {
    pub fn of(
        planner: &Planner<'_>,
        from: &[ast::TableWithJoins],
        declared: &[Option<SqlType>],
    ) -> JoinedNames {
        if from.is_empty() {
            return JoinedNames(BTreeSet::new());
        }
        // The query of the change tells what is wrong with them.
        let columns = planner.columns_of(from, false, declared).into_iter();
        columns.flatten().flat_map(<[String; 2]>::from).collect()
    }

    /// Whether a name in the tree begins with one of them. `target` is what the change calls its own table.
    pub fn are_in(&self, tree: &impl ast::Visit, target: &str) -> bool {
        self.find(tree, |path| path.len() == 1 || path[0] != target)
    }

    /// Whether such a name is also a variable's.
    pub fn are_variables_in(&self, planner: &Planner<'_>, tree: &impl ast::Visit) -> bool {
        let variables = planner.surrounding.variables;
        self.find(tree, |path| {
            variables.is_some_and(|it| it.find(path).is_some())
        })
    }

    fn find(&self, tree: &impl ast::Visit, counts: impl Fn(&[String]) -> bool) -> bool {
        let found = syntax::walk::expressions(tree, |expr| {
            let path = match expr {
                ast::Expr::Identifier(name) => vec![fold(name)],
                ast::Expr::CompoundIdentifier(path) => path.iter().map(fold).collect(),
                _ => Vec::new(),
            };
            match path.first().is_some_and(|it| self.0.contains(it)) && counts(&path) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        });
        found.is_break()
    }
}
