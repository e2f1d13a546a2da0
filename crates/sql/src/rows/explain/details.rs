//! The conditions and keys of a plan's nodes.
//!
//! Slots have no names. They get them here, node by node in the order in which they are set, so planning pays nothing for EXPLAIN.

use super::Tree;
use crate::ddl::quote_ident;
use crate::direct::Scalar;
use crate::explain::PlanNode;
use crate::explain::expressions::{sort_key, symbol};
use crate::rows::plan::{Aggregate, Node, Operator, Order, Output, Scan, Source, Step};
use crate::rows::value::{Asked, Slot, Test, Value};
use std::sync::Arc;

impl Tree<'_> {
    /// Names the slots that a node sets, and gives `shown` its details and subqueries. Its inputs have been described.
    pub(super) fn describe(&mut self, node: &Node, shown: &mut PlanNode) {
        match &node.operator {
            Operator::Scan(scan) => {
                self.name_table(scan);
                let bounds = self.texts(&scan.bounds, shown);
                shown.add_condition("Index Cond", bounds);
            }
            Operator::Nearest(nearest) => {
                self.name_table(&nearest.scan);
                let query = self.text(&nearest.query, shown);
                shown.add_condition("Nearest To", vec![query]);
            }
            Operator::Catalog { table, first, .. } => {
                let table = &self.catalogs[*table];
                for (slot, column) in (*first..).zip(table.columns.iter().map(|it| it.0)) {
                    let name = [table.name, column].map(quote_ident).join(".");
                    self.names.set(slot, name);
                }
            }
            Operator::Union(parts, columns) => {
                if let Some((_, first)) = parts.first() {
                    self.name_alike(columns, first);
                }
            }
            Operator::Source(Source::Common(output, columns, _)) => {
                self.name_alike(columns, &output.columns)
            }
            Operator::Source(
                Source::Values(_, columns)
                | Source::Returned(_, columns)
                | Source::Working(_, columns)
                | Source::Recursion { columns, .. },
            ) => {
                for (number, slot) in (1..).zip(columns) {
                    self.names.set(*slot, format!("column{number}"));
                }
            }
            Operator::Step(step, _) => self.describe_step(step, shown),
            Operator::Loop { .. } => {}
        }
    }

    fn describe_step(&mut self, step: &Step, shown: &mut PlanNode) {
        match step {
            Step::Filter(conditions) => {
                let terms = self.texts(conditions, shown);
                shown.add_condition("Filter", terms);
            }
            Step::While(conditions) => {
                let terms = self.texts(conditions, shown);
                shown.add_condition("Run Condition", terms);
            }
            Step::Compute(values) => self.name_computed(values, shown),
            Step::Limit(limit) => self.name_computed(&limit.inputs, shown),
            Step::Unnest { sets, .. } => {
                for (slot, set) in sets {
                    let set = self.text(set, shown);
                    self.names.set(*slot, format!("unnest({set})"));
                }
            }
            Step::Group {
                keys, aggregates, ..
            } => {
                shown.add_keys("Group Key", self.names_of(keys));
                self.name_aggregates(aggregates, shown);
            }
            Step::GroupingSets(sets) => {
                let (inputs, outputs): (Vec<Slot>, Vec<Slot>) = sets.keys.iter().copied().unzip();
                self.name_alike(&outputs, &inputs);
                shown.add_keys("Group Key", self.names_of(&inputs));
                self.name_aggregates(&sets.aggregates, shown);
                for (slot, places) in &sets.masks {
                    let keys = Vec::from_iter(places.iter().map(|at| self.names.get(inputs[*at])));
                    self.names
                        .set(*slot, format!("GROUPING({})", keys.join(", ")));
                }
            }
            Step::Sort { order, .. } => shown.add_keys("Sort Key", self.sort_keys(order)),
            Step::Window { window, .. } => {
                shown.add_keys("Sort Key", self.sort_keys(&window.order));
                self.names.set(window.slot, "(window function)".into());
            }
            Step::Hash { keys, probes, .. } => {
                let text = |it: &Scalar| self.names.text(it);
                let equal = |(key, probe)| format!("({} = {})", text(key), text(probe));
                shown.add_condition("Hash Cond", keys.iter().zip(probes).map(equal).collect());
            }
            Step::Distinct(_) | Step::Bound { .. } => {}
        }
    }

    fn texts(&mut self, values: &[Arc<Value>], shown: &mut PlanNode) -> Vec<String> {
        values.iter().map(|it| self.text(it, shown)).collect()
    }

    /// The value's subqueries become inputs of `shown`.
    fn text(&mut self, value: &Value, shown: &mut PlanNode) -> String {
        for subquery in &value.subqueries {
            let name = match &subquery.asked {
                Asked::Draw(call) => self.names.text(call),
                Asked::Rows(test, output) => match (test, self.subplan(output, shown)) {
                    (Test::Single, role) => format!("({role})"),
                    (Test::Exists, role) => format!("EXISTS({role})"),
                    (
                        Test::Quantified {
                            operand,
                            comparison,
                            all,
                        },
                        role,
                    ) => {
                        let (operand, symbol) = (self.names.text(operand), symbol(*comparison));
                        let which = if *all { "ALL" } else { "ANY" };
                        format!("({operand} {symbol} {which} ({role}))")
                    }
                },
            };
            self.names.set(subquery.slot, name);
        }
        self.names.text(&value.scalar)
    }

    fn subplan(&mut self, output: &Output, shown: &mut PlanNode) -> &'static str {
        let role = match output.kept_for.is_some() {
            true => "InitPlan",
            false => "SubPlan",
        };
        if let Some(mut input) = self.input(&output.node) {
            input.label = format!("{role}: {}", input.label);
            input.properties.push(("Parent Relationship", role.into()));
            shown.inputs.push(input);
        }
        role
    }

    fn name_table(&mut self, scan: &Scan) {
        let name = super::name_of(scan);
        self.names
            .set_table(scan.first, &name, scan.path.codec.table());
    }

    fn name_alike(&mut self, slots: &[Slot], others: &[Slot]) {
        for (slot, name) in slots.iter().zip(self.names_of(others)) {
            self.names.set(*slot, name);
        }
    }

    fn name_computed(&mut self, values: &[(Slot, Arc<Value>)], shown: &mut PlanNode) {
        for (slot, value) in values {
            let text = self.text(value, shown);
            self.names.set(*slot, text);
        }
    }

    fn name_aggregates(&mut self, aggregates: &[Aggregate], shown: &mut PlanNode) {
        for it in aggregates {
            self.name_computed(&it.inputs, shown);
            let distinct = if it.is_distinct { "DISTINCT " } else { "" };
            let arguments = self.names_of(&it.arguments).join(", ");
            let mut call = format!("{}({distinct}{arguments})", it.name);
            if let Some(filter) = &it.filter {
                call += &format!(" FILTER (WHERE {})", self.text(filter, shown));
            }
            self.names.set(it.slot, call);
        }
    }

    fn names_of(&self, slots: &[Slot]) -> Vec<String> {
        slots.iter().map(|slot| self.names.get(*slot)).collect()
    }

    fn sort_keys(&self, order: &[Order]) -> Vec<String> {
        let key = |it: &Order| sort_key(self.names.get(it.slot), it.ascending, it.nulls_first);
        order.iter().map(key).collect()
    }
}
