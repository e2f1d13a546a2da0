//! A direct plan in words, for EXPLAIN.

use super::Scalar;
use super::access::{AccessPath, conjuncts};
use super::query::{DirectQuery, Source};
use super::rivals::{Chosen, Paths, Wanted};
use super::steps::{Step, limits};
use crate::ddl::quote_ident;
use crate::explain::expressions::{Names, sort_key};
use crate::explain::outline::Explainer;
use crate::explain::profile::{Part, address};
use crate::explain::{Estimated, Measured, PlanNode};
use crate::rows::estimate_scan;
use crate::table_codec::Access;
use types::Datum;

impl DirectQuery {
    /// Without what an execution chooses, estimates or counts.
    pub fn explain(&self) -> PlanNode {
        let source = match &self.source {
            Source::OneRow => PlanNode::new("Result"),
            Source::Table { path, .. } => path.explain_with_conditions(&[]),
        };
        self.over(source, false, None)
    }

    /// For one execution.
    pub async fn explain_for(&self, to: &mut Explainer<'_>) -> PlanNode {
        let Source::Table { path, .. } = &self.source else {
            let source = PlanNode {
                estimated: Some(Estimated::default()),
                measured: to.counts.is_some().then(|| Measured::once(1, 0)),
                ..PlanNode::new("Result")
            };
            return self.over(source, false, Some(to));
        };
        if !self.locks_rows() {
            return self.over(path.scan_by(&path.alone(), to).await, false, Some(to));
        }
        // A generic plan does not know its LIMIT.
        let wanted = self.wanted(to.params, to.ctx).unwrap_or(Wanted {
            order: &self.order,
            rows: None,
        });
        let chosen = path.chosen_for(wanted, to).await;
        let mut source = path.scan_by(&chosen.paths, to).await;
        if !self.order.is_empty() && !chosen.gives_order(&self.order) {
            let (mut sort, names) = (PlanNode::new("Sort"), path.names(&[]));
            let keys = self.order.iter();
            let keys = keys.map(|it| sort_key(names.get(it.column), it.ascending, it.nulls_first));
            sort.add_keys("Sort Key", keys.collect());
            sort.estimated = source.estimated.map(blocking);
            sort.measured = to.measured(Part::Sort(address(self)));
            source = sort.over(source);
        }
        self.over(source, !self.order.is_empty(), Some(to))
    }

    /// `is_sorted`: the source stands for the sort before the locks.
    fn over(&self, mut plan: PlanNode, is_sorted: bool, to: Option<&Explainer<'_>>) -> PlanNode {
        let params = to.map_or(&[][..], |it| it.params);
        let (mut names, in_scan) = match &self.source {
            Source::OneRow => (Names::of_columns(std::iter::empty(), params), 0),
            Source::Table { path, .. } => (path.names(params), self.streaming),
        };
        let locks_at = self.locks_rows().then(|| self.steps_before_locks());
        let measured = |part| to?.measured(part);
        for at in 0..=self.steps.len() {
            if locks_at == Some(at) {
                let mut locks = PlanNode::new("LockRows");
                locks.estimated = plan.estimated;
                locks.measured = measured(Part::Locks(address(self)));
                plan = locks.over(plan);
            }
            let Some(step) = self.steps.get(at) else {
                break;
            };
            let measured = match locks_at == Some(at + 1) {
                _ if at < in_scan => plan.measured,
                true if is_sorted => continue,
                true => measured(Part::Sort(address(self))),
                false => measured(Part::Step(address(step))),
            };
            let Some(mut node) = node_of(step, &mut names) else {
                plan.measured = measured;
                continue;
            };
            node.estimated = plan.estimated.zip(to).map(|(it, to)| after(step, it, to));
            node.measured = measured;
            plan = node.over(plan).folded();
        }
        plan.label += " [direct]";
        plan
    }
}

impl AccessPath {
    /// The scan of a change, for one execution.
    pub async fn explain_for(&self, to: &mut Explainer<'_>) -> PlanNode {
        let chosen = self.chosen_for(Wanted::default(), to).await;
        self.scan_by(&chosen.paths, to).await
    }

    async fn chosen_for(&self, wanted: Wanted<'_>, to: &mut Explainer<'_>) -> Chosen<'_> {
        match &mut to.counts {
            Some(counts) => counts.take_chosen(self),
            None => self.cheapest(wanted, to.params, to.ctx).await,
        }
    }

    /// `paths`: itself or its rivals.
    async fn scan_by(&self, paths: &Paths<'_>, to: &Explainer<'_>) -> PlanNode {
        let mut scans =
            Vec::from_iter(paths.iter().map(|it| it.explain_with_conditions(to.params)));
        let mut node = match scans.len() {
            0 => PlanNode::new("Result"),
            1 => scans.remove(0),
            _ => scans
                .into_iter()
                .fold(PlanNode::new("Append"), PlanNode::over),
        };
        if to.options.costs {
            let estimated = estimate_scan(self, paths, to.params, to.ctx, to.runtime);
            node.estimated = Some(Box::pin(estimated).await);
        }
        node.measured = to.measured(Part::Scan(address(self)));
        node.add_removed(
            to.measured(Part::Removed(address(self)))
                .map_or(0, |it| it.rows),
        );
        node
    }

    /// Of a path whose parameters are the statement's. Those without values are shown by their numbers.
    pub fn explain_with_conditions(&self, params: &[Datum]) -> PlanNode {
        let (mut node, names) = (self.explain(false), self.names(params));
        let terms = |of: &Option<Scalar>| {
            Vec::from_iter(of.iter().flat_map(conjuncts).map(|it| names.text(it)))
        };
        let (mut bounds, residual) = (terms(&self.condition), terms(&self.residual));
        bounds.retain(|it| !residual.contains(it));
        node.add_condition("Index Cond", bounds);
        node.add_condition("Filter", residual);
        node
    }

    fn names(&self, params: &[Datum]) -> Names {
        let columns = self.codec.table().columns.iter();
        Names::of_columns(columns.map(|it| quote_ident(&it.name)), params)
    }

    /// `None`: it reads the whole table.
    pub fn index_name(&self) -> Option<&String> {
        let table = self.codec.table();
        match self.access {
            Access::Primary => table
                .primary_key
                .as_ref()
                .filter(|_| self.is_bounded())
                .map(|key| &key.name),
            Access::Secondary(index) => Some(&table.indexes[index].name),
        }
    }

    /// `Index Scan using t_pkey on t`. `is_covered`: the index has all that is read.
    pub fn explain(&self, is_covered: bool) -> PlanNode {
        if let Some(partitions) = &self.partitions {
            return self.explain_family(partitions, is_covered);
        }
        let table = self.codec.table();
        let index = self.index_name();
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
            node.label += &format!(" [buckets: {read} of {all}{how}]");
        }
        node
    }
}

/// `names` become those of the step's own rows.
fn node_of(step: &Step, names: &mut Names) -> Option<PlanNode> {
    Some(match step {
        Step::Project(items) => {
            names.replace(items.iter().map(|it| names.text(it)).collect());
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
            names.replace(columns.iter().map(name).collect());
            PlanNode::new("ProjectSet")
        }
        Step::Aggregate(aggregates) => {
            names.replace(aggregates.iter().map(|_| "(aggregate)".into()).collect());
            PlanNode::new("Aggregate")
        }
    })
}

/// The steps themselves are taken to cost nothing beside the scan.
fn after(step: &Step, input: Estimated, to: &Explainer<'_>) -> Estimated {
    match step {
        Step::Sort(_) | Step::Distinct(_) => blocking(input),
        Step::Aggregate(_) => Estimated {
            rows: 1.0,
            ..blocking(input)
        },
        Step::Limit { skip, fetch } => {
            let (skip, fetch) =
                limits(skip.as_ref(), fetch.as_ref(), to.params, to.ctx).unwrap_or_default();
            let all = input.rows.max(1.0);
            let taken = fetch.map_or(all, |it| all.min(it.saturating_add(skip) as f64));
            Estimated {
                total_cost: input.startup_cost
                    + (input.total_cost - input.startup_cost) * taken / all,
                rows: taken - skip as f64,
                ..input
            }
        }
        Step::Project(_) | Step::Filter(_) | Step::Unnest { .. } => input,
    }
}

fn blocking(input: Estimated) -> Estimated {
    Estimated {
        startup_cost: input.total_cost,
        ..input
    }
}
