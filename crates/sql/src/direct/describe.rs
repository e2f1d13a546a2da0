//! A direct plan in words, for EXPLAIN.

use super::access::AccessPath;
use super::query::{DirectQuery, Source};
use super::steps::Step;
use crate::explain::PlanNode;
use crate::table_codec::Access;

impl DirectQuery {
    pub fn explain(&self) -> PlanNode {
        let source = match &self.source {
            Source::OneRow => PlanNode::new("Result"),
            Source::Table { path, .. } => path.explain(false),
        };
        let steps = self
            .steps
            .iter()
            .filter_map(kind_of)
            .chain(self.locks_rows().then_some("LockRows"));
        let mut plan = steps.fold(source, |input, kind| PlanNode::new(kind).over(input));
        plan.label += "  (direct)";
        plan
    }
}

impl AccessPath {
    /// `Index Scan using t_pkey on t`. `is_covered`: the index has all that is read.
    pub fn explain(&self, is_covered: bool) -> PlanNode {
        if let Some(partitions) = &self.partitions {
            return self.explain_family(partitions, is_covered);
        }
        let table = self.codec.table();
        let index = match self.access {
            Access::Primary => table
                .primary_key
                .as_ref()
                .filter(|_| self.is_bounded())
                .map(|key| &key.name),
            Access::Secondary(index) => Some(&table.indexes[index].name),
        };
        let mut node = PlanNode::new(match index {
            None => "Seq Scan",
            Some(_) if is_covered => "Index Only Scan",
            Some(_) => "Index Scan",
        });
        if self.reverse {
            node.label += " Backward";
        }
        if let Some(index) = index {
            node.label += &format!(" using {index}");
            node.properties.push(("Index Name", index.clone()));
        }
        node = node.on(&table.name);
        if let Some((read, all)) = self.buckets() {
            let (read, how) = match self.codec.is_scattered(self.access) && self.is_point() {
                _ if self.names_region() => (1, ""),
                true => (read, ", nearest first"),
                false if self.merged => (read, ", merged"),
                false => (read, ""),
            };
            node.label += &format!(" (buckets: {read} of {all}{how})");
        }
        node
    }
}

fn kind_of(step: &Step) -> Option<&'static str> {
    Some(match step {
        Step::Project(_) => return None,
        Step::Filter(_) => "Filter",
        Step::Sort(_) => "Sort",
        Step::Limit { .. } => "Limit",
        Step::Distinct(_) => "Unique",
        Step::Unnest { .. } => "ProjectSet",
        Step::Aggregate(_) => "Aggregate",
    })
}
