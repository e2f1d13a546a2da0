//! What EXPLAIN is told of the row executor's plan and choice.

mod details;

use super::choice::{Request, Verdict};
use super::plan::{Node, Operator, Scan, Source, Step};
use super::planner::Plan;
use super::run::Answer;
use crate::explain::expressions::Names;
use crate::explain::{Estimated, PlanNode};
use crate::pg_catalog::VirtualTable;
use std::sync::Arc;
use types::{Datum, Result};

/// Who runs a query.
pub enum Choice {
    Rows {
        plan: Box<PlanNode>,
        costs: Costs,
        /// How often it has waited for other nodes, if it ran.
        exchanges: usize,
    },
    /// DataFusion is expected to be quicker.
    Costly { rows: f64, costs: Costs },
    /// Its plans have gone wrong.
    GivenUp,
    /// Completes "the query has …".
    Refused(&'static str),
}

/// The estimates of both executors.
pub struct Costs {
    rows: f64,
    batches: f64,
}

impl Choice {
    pub fn reason(&self, with_costs: bool) -> String {
        match self {
            Choice::Rows { costs, .. } if costs.batches.is_infinite() => {
                "DataFusion would plan a subquery for each row".into()
            }
            Choice::Rows { costs, .. } | Choice::Costly { costs, .. } if with_costs => {
                format!(
                    "estimated cost {:.0} by rows, {:.0} in DataFusion",
                    costs.rows, costs.batches
                )
            }
            Choice::Rows { .. } => "few rows".into(),
            Choice::Costly { .. } => "many rows".into(),
            Choice::GivenUp => "the row executor met more rows than estimated".into(),
            Choice::Refused(what) => format!("the query has {what}"),
        }
    }

    /// Of the whole query, on the executor that is chosen.
    pub fn estimated(&self) -> Option<Estimated> {
        match self {
            Choice::Rows { plan, .. } => plan.estimated,
            Choice::Costly { rows, costs } => Some(Estimated {
                startup_cost: 0.0,
                total_cost: costs.batches,
                rows: *rows,
            }),
            Choice::GivenUp | Choice::Refused(_) => None,
        }
    }
}

impl Request<'_> {
    /// `analyze`: the query runs, if it is for this executor.
    pub async fn explain(self, analyze: bool) -> Result<Choice> {
        let verdict = self.query.row_plans.decide(self.explained(analyze));
        Ok(self.choice(verdict.await?))
    }

    /// Plans the query unless its plan is kept. `None`: it is for this executor.
    pub async fn other_choice(self) -> Result<Option<Choice>> {
        let verdict = self.query.row_plans.decide(self.explained(false)).await?;
        Ok((!matches!(verdict, Verdict::Chosen(_))).then(|| self.choice(verdict)))
    }

    fn choice(self, verdict: Verdict) -> Choice {
        let plans = &self.query.row_plans;
        let costs = |plan: &Plan| Costs {
            rows: plan.work,
            batches: plan.batch_work,
        };
        let chosen = |plan: &Plan, answer: Option<&Answer>| Choice::Rows {
            plan: Box::new(tree(plan, &plans.tables().catalogs, self.params, answer)),
            costs: costs(plan),
            exchanges: answer.map_or(0, |it| it.exchanges),
        };
        match verdict {
            Verdict::Ran(kept, answer) => chosen(&kept.plan, Some(&answer)),
            Verdict::Chosen(kept) => chosen(&kept.plan, None),
            Verdict::Costly(kept) => Choice::Costly {
                rows: kept.plan.output.node.estimate.rows,
                costs: costs(&kept.plan),
            },
            Verdict::GivenUp => Choice::GivenUp,
            Verdict::Refused(what) => Choice::Refused(what),
        }
    }
}

pub(super) fn tree(
    plan: &Plan,
    catalogs: &[Arc<VirtualTable>],
    params: &[Datum],
    answer: Option<&Answer>,
) -> PlanNode {
    Tree {
        catalogs,
        answer,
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
    answer: Option<&'a Answer>,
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
            measured: self.answer.map(|answer| answer.measured[node.id]),
            inputs: inputs.into_iter().filter_map(|it| self.input(it)).collect(),
            ..self.named(node)
        };
        if let Some(own) = &mut shown.measured {
            // Both are from samples.
            let inputs = shown.inputs.iter().filter_map(|it| it.measured);
            own.nanos = inputs.map(|it| it.nanos).fold(own.nanos, u64::max);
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
                shown.label += " (nearest, approximate)";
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
                Step::Sort {
                    is_presorted: true, ..
                } => "Incremental Sort",
                Step::Sort { .. } => "Sort",
                Step::Window { .. } => "WindowAgg",
                Step::Hash { keys, .. } if keys.is_empty() => "Materialize",
                Step::Hash { .. } => "Hash Lookup",
            },
        })
    }
}
