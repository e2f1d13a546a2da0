//! What a part of a statement that changes or locks rows returns, as a table for the parts after it.
//!
//! `WITH d AS (DELETE … RETURNING *) SELECT … FROM d` runs the DELETE first and leaves its rows in
//! [`crate::context::StatementParts`]; a scan reads them there, so that plans hold no rows.

use super::binder::{Binder, Bound};
use super::errors::from_datafusion;
use super::in_memory::{InMemory, Origin};
use super::output_columns::output;
use crate::arrow_bridge::field;
use crate::response::ResultColumn;
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlanBuilder, TableSource};
use sqlparser::ast;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use syntax::changes_rows;
use types::{Error, Result, SqlState};

/// What stands around a statement that is a part of another one, or of a routine.
#[derive(Clone, Copy, Default)]
pub struct Surrounding<'a> {
    /// The WITH queries that it may name.
    pub with: Option<&'a ast::With>,
    /// Those among them that change or lock rows, in the order in which they are written.
    pub returned: &'a [ReturnedRows],
    /// The names of those that more than one place in the whole statement reads.
    pub shared: &'a [String],
    /// The text is from the catalog: its names are found in all schemas.
    pub is_stored: bool,
    /// The plan is made for a definition and never runs: privileges on relations and policies do not count.
    pub is_unchecked: bool,
    /// The statement's target is changed with the rights of this view.
    pub through_view: Option<u32>,
    /// It is an action of a rule: unless through a view, its target is changed with the rights of this role.
    pub rule_owner: Option<u32>,
    /// The relations whose rules have led to it, each with the kind of its statement.
    pub rules: &'a [(u32, types::routine::Event)],
    /// Of the routine that it is a statement of.
    pub variables: Option<&'a crate::routines::Variables>,
    /// Where calls of routines are noted.
    pub calls: Option<&'a parking_lot::Mutex<crate::routines::PlannedCalls>>,
    /// Where the names in a stored text are noted, each with what it stands for.
    pub names: Option<&'a parking_lot::Mutex<Vec<(String, datafusion::logical_expr::Expr)>>>,
    /// Where the types of its expressions are noted.
    pub expression_types: Option<&'a crate::pg_catalog::extension_names::ExpressionTypes>,
    /// The values of its parameters, for the few places where a plan needs them; empty until they are known. `None`: it will not
    /// be planned again with them. See [`crate::routines::PlannedCalls::needs_values`].
    pub values: Option<&'a [types::Datum]>,
    /// In which expressions are computed whose values a plan needs. It reads no rows.
    pub context: Option<&'a crate::context::StatementContext>,
    /// See [`super::Planner::for_definitions`].
    pub is_definition: bool,
    /// It is an expression of an index: see `casts::cast_in_default_style`.
    pub is_indexed: bool,
    /// Its tables have the column `xmin`: see [`crate::catalog::xmin`].
    pub shows_xmin: bool,
    /// It applies a change for a subscription: rules do not count, and identity columns take any value.
    pub is_applied: bool,
}

/// A WITH query that changes or locks rows, and was planned.
pub struct ReturnedRows {
    pub name: String,
    /// `None`: it has no RETURNING.
    pub columns: Option<Arc<[ResultColumn]>>,
    is_read: AtomicBool,
}

impl ReturnedRows {
    pub fn new(name: String, columns: Option<Arc<[ResultColumn]>>) -> ReturnedRows {
        ReturnedRows {
            name,
            columns,
            is_read: AtomicBool::new(false),
        }
    }

    /// What is being planned reads these rows, and so has to run after their part.
    pub fn note_read(&self) {
        self.is_read.store(true, Ordering::Relaxed);
    }

    /// Whether that was noted since the last call.
    pub fn take_read(&self) -> bool {
        self.is_read.swap(false, Ordering::Relaxed)
    }
}

impl Binder<'_> {
    /// Runs `step` with the WITH queries around the statement in reach.
    pub(super) fn surrounded<T>(&mut self, step: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let Some(with) = self.planner.surrounding.with else {
            return step(self);
        };
        self.show_system_columns(with);
        let outer = self.common_tables.len();
        let result = self.with(with, None, None).and_then(|()| step(self));
        self.common_tables.truncate(outer);
        result
    }

    /// Whether a WITH query is a part that runs by itself.
    pub(super) fn is_part(&self, name: &str, query: &ast::Query) -> bool {
        let known = self.planner.surrounding.returned;
        changes_rows(query) || !query.locks.is_empty() && known.iter().any(|r| r.name == name)
    }

    /// The rows of the WITH query `name`, which is a part.
    pub(super) fn returned_rows(&mut self, name: &str) -> Result<Bound> {
        let known = self.planner.surrounding.returned;
        let slot = known.iter().position(|r| r.name == name);
        let slot = slot.ok_or_else(|| {
            Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "WITH clause containing a data-modifying statement must be at the top level",
            )
        })?;
        // Without RETURNING there is nothing to see; naming it is an error that `table` finds.
        let shown = known[slot].columns.as_deref().unwrap_or_default();
        let mut columns = Vec::with_capacity(shown.len());
        for (number, column) in shown.iter().enumerate() {
            columns.push(super::binder::OutputColumn {
                internal: format!("returned#{number}"),
                declared_modifier: true,
                table: column.table,
                attribute: column.attribute,
                domain: column.domain,
                ..output(column.name.clone(), column.sql_type.clone())
            });
        }
        let fields = columns.iter().map(|it| field(&it.internal, &it.ty, true));
        let data = InMemory::new(Origin::Returned(slot), fields.collect());
        let qualifier = self.qualifier(name);
        let plan = LogicalPlanBuilder::scan(
            TableReference::bare(qualifier),
            provider_as_source(Arc::new(data)),
            None,
        )
        .and_then(|b| b.build())
        .map_err(from_datafusion)?;
        Ok(Bound { plan, columns })
    }

    /// Notes that a WITH query is named; 0A000 if it returns nothing.
    pub(super) fn note_named(&self, name: &str) -> Result<()> {
        let known = self.planner.surrounding.returned;
        match known.iter().find(|r| r.name == name) {
            Some(part) if part.columns.is_none() => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("WITH query \"{name}\" does not have a RETURNING clause"),
            )),
            Some(part) => {
                part.note_read();
                Ok(())
            }
            None => Ok(()),
        }
    }
}

/// The part whose rows a scan's source has, if it is one of these.
pub(crate) fn returned_slot(source: &Arc<dyn TableSource>) -> Option<usize> {
    match super::in_memory::origin_of(source)? {
        Origin::Returned(slot) => Some(*slot),
        Origin::Given { .. } => None,
    }
}
