//! The tables that a bound query reads.

use super::subplans::has_calls;
use crate::catalog::descriptor::Table;
use crate::pg_catalog::VirtualTable;
use crate::query::routine_bodies::BodyCall;
use crate::query::with::depends_on_order;
use crate::query::{common_rows, nested, partitions, table_of, virtual_table};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use std::sync::Arc;

/// Each once, also those of subqueries and WITH queries.
#[derive(Default)]
pub struct Tables {
    /// Of partitions, a sample.
    pub stored: Vec<Arc<Table>>,
    pub catalogs: Vec<Arc<VirtualTable>>,
    pub has_recursion: bool,
    /// It calls functions that return sets.
    pub has_sets: bool,
    /// It calls functions with bodies, whose tables count too.
    pub has_bodies: bool,
    /// How often they are named.
    pub scans: usize,
    pub common: Vec<Common>,
}

/// A WITH query that runs once for all its readers.
pub struct Common {
    pub name: String,
    pub readers: usize,
    /// Another run may give other rows.
    pub may_differ: bool,
}

impl Tables {
    pub fn of(plan: &LogicalPlan) -> Tables {
        let mut tables = Tables::default();
        tables.add(plan);
        tables
    }

    fn add(&mut self, plan: &LogicalPlan) {
        let walked = plan.apply_throughout(|node| {
            self.has_sets |= matches!(node, LogicalPlan::Unnest(_));
            self.has_recursion |= matches!(node, LogicalPlan::RecursiveQuery(_));
            if let Some((_, query, _)) = nested::lateral_join_of(node) {
                self.add(query);
            }
            if let LogicalPlan::TableScan(scan) = node {
                self.add_scan(scan);
            }
            node.apply_to_expressions(|expr| {
                expr.apply(|part| {
                    if let Some(call) = BodyCall::of(part) {
                        self.add_body(&call.body.plan);
                    }
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        });
        debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    }

    fn add_body(&mut self, plan: &LogicalPlan) {
        self.has_bodies = true;
        // Its WITH queries may have the names of others.
        let around = std::mem::take(&mut self.common);
        self.add(plan);
        self.common = around;
    }

    fn add_stored(&mut self, table: &Arc<Table>) {
        if self.stored.iter().all(|it| it.data_id != table.data_id) {
            self.stored.push(Arc::clone(table));
        }
    }

    fn add_scan(&mut self, scan: &TableScan) {
        self.scans += 1;
        if let Some(table) = table_of(&scan.source) {
            self.add_stored(table);
        } else if let Some(family) = partitions::family_of(&scan.source) {
            family.sample().for_each(|leaf| self.add_stored(leaf));
        } else if let Some(table) = virtual_table::table_of(&scan.source) {
            if !self.catalogs.iter().any(|it| Arc::ptr_eq(it, table)) {
                self.catalogs.push(Arc::clone(table));
            }
        } else if let Some(query) = common_rows::query_of(&scan.source) {
            self.add_common(scan.table_name.to_string(), query);
        }
    }

    fn add_common(&mut self, name: String, query: &LogicalPlan) {
        if let Some(known) = self.common.iter_mut().find(|it| it.name == name) {
            known.readers += 1;
            return;
        }
        let before = self.readers_of_differing();
        self.add(query);
        let reads_one = self.readers_of_differing() > before;
        self.common.push(Common {
            name,
            readers: 1,
            may_differ: reads_one || has_calls(query) || depends_on_order(query),
        });
    }

    fn readers_of_differing(&self) -> usize {
        let differing = self.common.iter().filter(|it| it.may_differ);
        differing.map(|it| it.readers).sum()
    }
}
