//! Routines that are declared STABLE and call others that write.
//!
//! PostgreSQL keeps only a STABLE routine's own statements from writing. Here such a routine runs in a view of its statement's snapshot, where
//! nothing can be written. So one whose text leads to a VOLATILE routine with more than queries runs in the transaction, as that would.
//! It is still planned as STABLE.

use super::Planner;
use super::names::object_name;
use crate::catalog::routines::{Language, Routine};
use crate::functions::Volatility;
use crate::routines::program;
use crate::session::settings::split_identifiers;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Continue};
use std::sync::Arc;
use syntax::Statement;

/// Routines that are looked at for one call.
const MAX_ROUTINES: usize = 32;

impl Planner<'_> {
    /// See the module. What EXECUTE runs is not known, and does not count.
    pub(super) fn calls_writer(&self, routine: &Arc<Routine>) -> bool {
        let mut left = vec![(Arc::clone(routine), self.settings.search_path.to_vec())];
        let mut seen = BTreeSet::from([routine.oid]);
        while let Some((next, around)) = left.pop().filter(|_| seen.len() <= MAX_ROUTINES) {
            let is_users = next.language != Language::Internal;
            let Some(program) = is_users.then(|| program(&next).ok()).flatten() else {
                continue;
            };
            let own = next.settings.iter().find(|it| it.0 == "search_path");
            let path = own.map_or(around, |(_, path)| split_identifiers(path));
            let mut called = Called::default();
            for fragment in &program.fragments {
                match &fragment.statement {
                    Statement::Query(query) => drop(syntax::walk::visit(query, &mut called)),
                    _ if next.volatility == Volatility::Volatile => return true,
                    _ => {}
                }
            }
            for (name, schema) in called.0.iter().filter_map(|it| it.split_last()) {
                let schema = schema.last().map(String::as_str);
                let found = (self.catalog).resolve_routines(self.database, &path, schema, name);
                let new = found.into_iter().filter(|it| seen.insert(it.oid));
                left.extend(new.map(|it| (it, path.clone())));
            }
        }
        false
    }
}

/// The names of functions.
#[derive(Default)]
struct Called(BTreeSet<Vec<String>>);

impl ast::Visitor for Called {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        if let ast::TableFactor::Table {
            name,
            args: Some(_),
            ..
        }
        | ast::TableFactor::Function { name, .. } = factor
        {
            self.0.insert(object_name(name));
        }
        Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<()> {
        if let ast::Expr::Function(call) = expr {
            self.0.insert(object_name(&call.name));
        }
        Continue(())
    }
}
