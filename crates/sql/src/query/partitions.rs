//! The rows of a partitioned table: those of its leaves, one after the other.

use super::binder::{Binder, literal};
use super::errors::from_datafusion;
use super::provider::{ROW_KEY, TableData};
use crate::catalog::descriptor::Table;
use datafusion::common::{Column, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Union};
use std::sync::Arc;
use types::{Datum, Result, SqlType};

/// The column that says which leaf a row is of. No client can write this name.
pub(super) const LEAF: &str = "\u{1}leaf";

impl Binder<'_> {
    /// A plan with the table's columns, [`LEAF`] and, if `keyed`, [`ROW_KEY`].
    pub(super) fn partition_rows(
        &mut self,
        table: &Arc<Table>,
        keyed: bool,
    ) -> Result<LogicalPlan> {
        let mut leaves = self.planner.catalog.leaves(table);
        // A definition asks only what a query means, maybe while a column is being renamed in one partition after the other.
        if leaves.is_empty() || self.planner.surrounding.is_unchecked {
            // It has no rows, and the right columns.
            leaves = vec![Arc::clone(table)];
        }
        let mut inputs = Vec::with_capacity(leaves.len());
        for leaf in leaves {
            crate::cancel::check()?;
            self.depends_on(leaf.oid, leaf.version);
            let reference = TableReference::bare(self.qualifier(&format!("{}#", leaf.name)));
            let names = table.live_columns().map(|(_, column)| column.name.as_str());
            let column = |name| Expr::Column(Column::new(Some(reference.clone()), name));
            let mut columns: Vec<Expr> =
                names.chain(keyed.then_some(ROW_KEY)).map(column).collect();
            columns.push(literal(&Datum::Oid(leaf.oid), &SqlType::Oid)?.alias(LEAF));
            let data = match keyed {
                true => TableData::with_keys(leaf),
                false => TableData::new(leaf),
            };
            let scan =
                LogicalPlanBuilder::scan(reference, provider_as_source(Arc::new(data)), None);
            let plan = scan.and_then(|it| it.project(columns)?.build());
            inputs.push(Arc::new(plan.map_err(from_datafusion)?));
        }
        match <[_; 1]>::try_from(inputs) {
            Ok([only]) => Ok(Arc::unwrap_or_clone(only)),
            Err(inputs) => Union::try_new(inputs)
                .map(LogicalPlan::Union)
                .map_err(from_datafusion),
        }
    }
}
