//! A direct plan in words, for EXPLAIN.

use super::Scalar;
use super::access::{AccessPath, conjuncts};
use super::query::{DirectQuery, Source};
use super::rivals::Chosen;
use super::steps::Step;
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::explain::PlanNode;
use crate::explain::expressions::{Names, sort_key};
use crate::table_codec::Access;
use types::{Datum, Result};

impl DirectQuery {
    pub fn explain(&self) -> PlanNode {
        let source = match &self.source {
            Source::OneRow => PlanNode::new("Result"),
            Source::Table { path, .. } => path.explain_with_conditions(),
        };
        self.over(source, None)
    }

    /// With the indexes by which it would lock rows in this execution.
    pub async fn explain_for(&self, params: &[Datum], ctx: &StatementContext) -> Result<PlanNode> {
        let (Source::Table { path, .. }, true) = (&self.source, self.locks_rows()) else {
            return Ok(self.explain());
        };
        // A generic plan does not know its LIMIT.
        let wanted = self.wanted(params, ctx).unwrap_or(super::rivals::Wanted {
            order: &self.order,
            rows: None,
        });
        let chosen = path.cheapest(wanted, params, ctx).await;
        let source = match &chosen.paths[..] {
            _ if self.order.is_empty() => return Ok(self.over(chosen.explain(), None)),
            [only] if only.gives_order(&self.order) => chosen.explain(),
            _ => {
                let (mut sort, names) = (PlanNode::new("Sort"), path.names());
                let keys = self.order.iter();
                let keys =
                    keys.map(|it| sort_key(names.get(it.column), it.ascending, it.nulls_first));
                sort.add_keys("Sort Key", keys.collect());
                sort.over(chosen.explain())
            }
        };
        Ok(self.over(source, self.sort().map(|_| self.streaming)))
    }

    /// `done`: a step that the source stands for.
    fn over(&self, mut plan: PlanNode, done: Option<usize>) -> PlanNode {
        let mut names = match &self.source {
            Source::OneRow => Names::default(),
            Source::Table { path, .. } => path.names(),
        };
        for (at, step) in self.steps.iter().enumerate() {
            if let Some(node) = node_of(step, &mut names).filter(|_| Some(at) != done) {
                plan = node.over(plan).folded();
            }
        }
        if self.locks_rows() {
            plan = PlanNode::new("LockRows").over(plan);
        }
        plan.label += "  (direct)";
        plan
    }
}

impl Chosen<'_> {
    pub fn explain(&self) -> PlanNode {
        match &self.paths[..] {
            [] => PlanNode::new("Result"),
            [only] => only.explain_with_conditions(),
            paths => paths.iter().fold(PlanNode::new("Append"), |all, it| {
                all.over(it.explain_with_conditions())
            }),
        }
    }
}

impl AccessPath {
    /// Of a path whose parameters are the statement's.
    pub fn explain_with_conditions(&self) -> PlanNode {
        let (mut node, names) = (self.explain(false), self.names());
        let terms = |of: &Option<Scalar>| {
            Vec::from_iter(of.iter().flat_map(conjuncts).map(|it| names.text(it)))
        };
        let (mut bounds, residual) = (terms(&self.condition), terms(&self.residual));
        bounds.retain(|it| !residual.contains(it));
        node.add_condition("Index Cond", bounds);
        node.add_condition("Filter", residual);
        node
    }

    fn names(&self) -> Names {
        let columns = self.codec.table().columns.iter();
        columns.map(|it| quote_ident(&it.name)).collect()
    }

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

/// `names` become those of the step's own rows.
fn node_of(step: &Step, names: &mut Names) -> Option<PlanNode> {
    Some(match step {
        Step::Project(items) => {
            *names = items.iter().map(|it| names.text(it)).collect();
            return None;
        }
        Step::Filter(condition) => {
            let mut node = PlanNode::new("Filter");
            node.add_condition("Filter", vec![names.text(condition)]);
            node
        }
        Step::Sort(keys) => {
            let (mut node, keys) = (PlanNode::new("Sort"), keys.iter());
            let keys = keys.map(|it| sort_key(names.text(&it.value), it.ascending, it.nulls_first));
            node.add_keys("Sort Key", keys.collect());
            node
        }
        Step::Limit { .. } => PlanNode::new("Limit"),
        Step::Distinct(_) => PlanNode::new("Unique"),
        Step::Unnest { lists, columns } => {
            let name = |place: &usize| match lists.contains(place) {
                true => format!("unnest({})", names.get(*place)),
                false => names.get(*place),
            };
            *names = columns.iter().map(name).collect();
            PlanNode::new("ProjectSet")
        }
        Step::Aggregate(aggregates) => {
            *names = aggregates.iter().map(|_| "(aggregate)".into()).collect();
            PlanNode::new("Aggregate")
        }
    })
}
