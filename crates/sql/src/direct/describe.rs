//! A direct plan in words, for EXPLAIN.

use super::access::AccessPath;
use super::query::{DirectQuery, Source};
use super::rivals::Chosen;
use super::steps::Step;
use crate::context::StatementContext;
use crate::explain::PlanNode;
use crate::table_codec::Access;
use types::{Datum, Result};

impl DirectQuery {
    pub fn explain(&self) -> PlanNode {
        let source = match &self.source {
            Source::OneRow => PlanNode::new("Result"),
            Source::Table { path, .. } => path.explain(false),
        };
        self.over(source, None)
    }

    /// With the indexes by which it would lock rows in this execution.
    pub async fn explain_for(&self, params: &[Datum], ctx: &StatementContext) -> Result<PlanNode> {
        let (Source::Table { path, .. }, true) = (&self.source, self.locks_rows()) else {
            return Ok(self.explain());
        };
        let chosen = path.cheapest(self.wanted(params, ctx)?, params, ctx).await;
        let source = match &chosen.paths[..] {
            _ if self.order.is_empty() => return Ok(self.over(chosen.explain(), None)),
            [only] if only.gives_order(&self.order) => chosen.explain(),
            _ => PlanNode::new("Sort").over(chosen.explain()),
        };
        Ok(self.over(source, self.sort().map(|_| self.streaming)))
    }

    /// `done`: a step that the source stands for.
    fn over(&self, source: PlanNode, done: Option<usize>) -> PlanNode {
        let steps = self
            .steps
            .iter()
            .enumerate()
            .filter(|(at, _)| Some(*at) != done);
        let steps = steps
            .filter_map(|(_, step)| kind_of(step))
            .chain(self.locks_rows().then_some("LockRows"));
        let mut plan = steps.fold(source, |input, kind| PlanNode::new(kind).over(input));
        plan.label += "  (direct)";
        plan
    }
}

impl Chosen<'_> {
    pub fn explain(&self) -> PlanNode {
        match &self.paths[..] {
            [] => PlanNode::new("Result"),
            [only] => only.explain(false),
            paths => paths.iter().fold(PlanNode::new("Append"), |all, it| {
                all.over(it.explain(false))
            }),
        }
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
