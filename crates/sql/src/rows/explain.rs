//! What EXPLAIN is told of the row executor's plan and choice.

mod details;

use super::choice::{Kept, Request, Verdict};
use super::plan::{Node, Operator, Scan, Source, Step};
use super::planner::Plan;
use crate::explain::expressions::Names;
use crate::explain::{Estimated, Measured, PlanNode};
use crate::pg_catalog::VirtualTable;
use crate::query::AnalyzedQuery;
use std::sync::Arc;
use types::{Datum, Result};

/// Which executor runs a query, and what the row executor has counted if it ran.
pub struct Choice {
    reason: Reason,
    /// By node.
    measured: Vec<Measured>,
    /// How often it has waited for other nodes.
    pub exchanges: usize,
}

enum Reason {
    FewRows(Arc<Kept>),
    /// DataFusion is expected to be quicker.
    ManyRows(Arc<Kept>),
    /// Its plans have gone wrong.
    GivenUp,
    /// Completes "the query has …".
    Refused(&'static str),
}

impl Choice {
    /// Takes the counts out of it.
    pub(super) fn of(verdict: &mut Verdict) -> Choice {
        let (measured, exchanges) = match verdict {
            Verdict::Ran(_, answer) => (std::mem::take(&mut answer.measured), answer.exchanges),
            _ => (Vec::new(), 0),
        };
        let reason = match verdict {
            Verdict::Ran(kept, _) | Verdict::Chosen(kept) => Reason::FewRows(Arc::clone(kept)),
            Verdict::Costly(kept) => Reason::ManyRows(Arc::clone(kept)),
            Verdict::GivenUp => Reason::GivenUp,
            Verdict::Refused(what) => Reason::Refused(what),
        };
        Choice {
            reason,
            measured,
            exchanges,
        }
    }

    /// With the counts of the query's earlier runs in its statement, if those had the same plan.
    pub(super) fn after(mut self, earlier: Option<Choice>) -> Choice {
        if let Some(earlier) = earlier
            && let (Reason::FewRows(own), Reason::FewRows(other)) = (&self.reason, &earlier.reason)
            && Arc::ptr_eq(own, other)
        {
            for (own, other) in self.measured.iter_mut().zip(earlier.measured) {
                *own += other;
            }
            self.exchanges += earlier.exchanges;
        }
        self
    }

    /// Of a run that has come further.
    pub(super) fn with_counts(self, measured: Vec<Measured>) -> Choice {
        Choice { measured, ..self }
    }

    /// Whether the direct executor is asked next.
    pub fn is_refused(&self) -> bool {
        match &self.reason {
            Reason::ManyRows(kept) => kept.plan.acts,
            other => matches!(other, Reason::Refused(_)),
        }
    }

    pub fn reason(&self, with_costs: bool) -> String {
        match &self.reason {
            Reason::FewRows(kept) if kept.plan.batch_work.is_infinite() => {
                "DataFusion would plan a subquery for each row".into()
            }
            Reason::FewRows(kept) | Reason::ManyRows(kept) if with_costs => {
                let [rows, batches] =
                    [kept.plan.work, kept.plan.batch_work].map(|it| it.round() as u64);
                format!("estimated cost {rows} by rows, {batches} in DataFusion")
            }
            Reason::FewRows(_) => "few rows".into(),
            Reason::ManyRows(_) => "many rows".into(),
            Reason::GivenUp => "the row executor met more rows than estimated".into(),
            Reason::Refused(what) => format!("the query has {what}"),
        }
    }

    /// Of the whole query in DataFusion.
    pub fn estimated(&self) -> Option<Estimated> {
        let (Reason::FewRows(kept) | Reason::ManyRows(kept)) = &self.reason else {
            return None;
        };
        Some(Estimated {
            startup_cost: 0.0,
            total_cost: kept.plan.batch_work,
            rows: kept.plan.output.node.estimate.rows,
        })
    }

    /// `None`: the query is not for the row executor.
    pub fn plan(&self, query: &AnalyzedQuery, params: &[Datum]) -> Option<PlanNode> {
        let Reason::FewRows(kept) = &self.reason else {
            return None;
        };
        Some(tree(
            &kept.plan,
            &query.row_plans.tables().catalogs,
            params,
            &self.measured,
        ))
    }
}

impl Request<'_> {
    /// Plans the query unless its plan is kept.
    pub async fn explain(self) -> Result<Choice> {
        Ok(Choice::of(
            &mut self.query.row_plans.decide(self.explained()).await?,
        ))
    }
}

/// `measured`: by node; empty unless it has run.
pub(super) fn tree(
    plan: &Plan,
    catalogs: &[Arc<VirtualTable>],
    params: &[Datum],
    measured: &[Measured],
) -> PlanNode {
    Tree {
        catalogs,
        measured,
        shown: Vec::new(),
        names: Names::of_parameters(plan.parameters, params),
    }
    .node(&plan.output.node)
}

/// What a plan calls a table. The binder's second `t`, `t#2`, is `t_1` in PostgreSQL.
fn name_of(scan: &Scan) -> String {
    let numbered = scan.alias.rsplit_once('#');
    match numbered.map(|(name, number)| (name, number.parse::<usize>())) {
        _ if scan.alias.starts_with(syntax::MARK) => scan.path.named_table().name.clone(),
        Some((name, Ok(number @ 2..))) => format!("{name}_{}", number - 1),
        _ => scan.alias.to_string(),
    }
}

fn with_alias(mut shown: PlanNode, scan: &Scan) -> PlanNode {
    let name = name_of(scan);
    if name != scan.path.named_table().name {
        shown.label.extend([" ", &name]);
    }
    shown.properties.push(("Alias", name));
    shown
}

struct Tree<'a> {
    catalogs: &'a [Arc<VirtualTable>],
    measured: &'a [Measured],
    /// WITH queries are shown once.
    shown: Vec<usize>,
    /// Of the slots.
    names: Names,
}

impl Tree<'_> {
    fn node(&mut self, node: &Node) -> PlanNode {
        self.shown.push(node.id);
        let inputs: Vec<&Node> = match &node.operator {
            Operator::Step(step, input) if step.is_hidden() => {
                let mut shown = self.node(input);
                if let Some((below, own)) = shown.measured.as_mut().zip(self.measured.get(node.id))
                {
                    // The time of its calls.
                    below.nanos = below.nanos.max(own.nanos);
                }
                self.describe(node, &mut shown);
                return shown;
            }
            Operator::Step(_, input) => vec![input],
            Operator::Loop { outer, inner, .. } => vec![outer, inner],
            Operator::Union(parts, _) => parts.iter().map(|(part, _)| part).collect(),
            Operator::Source(Source::Common(output, ..)) => vec![&output.node],
            Operator::Source(Source::Recursion { start, step, .. }) => {
                vec![&start.node, &step.node]
            }
            Operator::Scan(_)
            | Operator::Nearest(_)
            | Operator::Source(_)
            | Operator::Catalog { .. } => Vec::new(),
        };
        let estimate = node.estimate;
        let mut shown = PlanNode {
            estimated: Some(Estimated {
                startup_cost: estimate.once + estimate.start,
                total_cost: estimate.total(),
                rows: estimate.rows,
            }),
            measured: self.measured.get(node.id).copied(),
            inputs: inputs.into_iter().filter_map(|it| self.input(it)).collect(),
            ..self.named(node)
        };
        if let Some(own) = &mut shown.measured {
            // Both are from samples.
            let inputs = shown.inputs.iter().filter_map(|it| it.measured);
            own.nanos = inputs.map(|it| it.nanos).fold(own.nanos, u64::max);
            // Its first row is not there before that of its first input, unless that runs more often.
            if let Some(first) = shown.inputs.first().and_then(|it| it.measured)
                && first.loops <= own.loops
            {
                own.startup_nanos = own.startup_nanos.max(first.startup_nanos);
            }
        }
        self.describe(node, &mut shown);
        shown.folded()
    }

    /// `None`: it has been shown.
    fn input(&mut self, node: &Node) -> Option<PlanNode> {
        (!self.shown.contains(&node.id)).then(|| super::with_stack(|| self.node(node)))
    }

    fn named(&self, node: &Node) -> PlanNode {
        PlanNode::new(match &node.operator {
            Operator::Scan(scan) => {
                let shown = match scan.row_keys {
                    Some(_) => PlanNode::new("Tid Scan").on(&scan.path.named_table().name),
                    None => scan.path.explain(scan.is_covered),
                };
                return with_alias(shown, scan);
            }
            Operator::Nearest(nearest) => {
                let mut path = nearest.scan.path.clone();
                path.access = crate::table_codec::Access::Secondary(nearest.index);
                let mut shown = with_alias(path.explain(false), &nearest.scan);
                shown.label += " [nearest, approximate]";
                return shown;
            }
            Operator::Catalog { table, probe, .. } => {
                let table = &self.catalogs[*table];
                let mut shown = PlanNode::new("Catalog Scan").on(table.name);
                if let Some((column, _)) = probe {
                    shown.label += &format!(" by {}", table.columns[*column].0);
                }
                return shown;
            }
            Operator::Loop { is_left: false, .. } => "Nested Loop",
            Operator::Loop { is_left: true, .. } => "Nested Loop Left Join",
            Operator::Union(..) => "Append",
            Operator::Source(Source::Values(_, columns)) if columns.is_empty() => "Result",
            Operator::Source(Source::Values(..)) => "Values Scan",
            Operator::Source(Source::Common(.., None)) => "Materialize",
            Operator::Source(Source::Returned(..) | Source::Common(..)) => "CTE Scan",
            Operator::Source(Source::Recursion { .. }) => "Recursive Union",
            Operator::Source(Source::Working(..)) => "WorkTable Scan",
            Operator::Step(step, _) => match step {
                Step::Filter(_) => "Filter",
                Step::Compute(_) | Step::While(_) | Step::Bound { .. } => "Result",
                Step::Unnest { .. } => "ProjectSet",
                Step::Limit(_) => "Limit",
                Step::Distinct(_) => "Unique",
                Step::Group { keys, .. } if keys.is_empty() => "Aggregate",
                Step::Group {
                    sorted_by: None, ..
                }
                | Step::GroupingSets(_) => "HashAggregate",
                Step::Group { .. } => "GroupAggregate",
                Step::Sort { presorted: 1.., .. } => "Incremental Sort",
                Step::Sort { .. } => "Sort",
                Step::Window { .. } => "WindowAgg",
                Step::Hash { keys, .. } if keys.is_empty() => "Materialize",
                Step::Hash { .. } => "Hash Lookup",
            },
        })
    }
}
