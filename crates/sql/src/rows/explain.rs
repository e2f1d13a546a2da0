//! A plan in the words and the layout of PostgreSQL's EXPLAIN.

use super::plan::{Node, Operator, Source, Step};
use super::planner::Plan;
use super::run::Answer;
use super::value::Value;
use crate::pg_catalog::VirtualTable;
use std::sync::Arc;

struct Text<'a> {
    catalogs: &'a [Arc<VirtualTable>],
    answer: Option<&'a Answer>,
    /// WITH queries are shown once.
    shown: Vec<usize>,
    lines: Vec<String>,
}

/// Rows and times are for one loop, and times in milliseconds.
pub fn lines(plan: &Plan, catalogs: &[Arc<VirtualTable>], answer: Option<&Answer>) -> Vec<String> {
    let mut text = Text {
        catalogs,
        answer,
        shown: Vec::new(),
        lines: Vec::new(),
    };
    text.node(&plan.output.node, 0, "");
    if let Some(answer) = answer {
        text.lines.extend([
            format!("Rows: {}", answer.rows.len()),
            format!("Exchanges: {}", answer.exchanges),
        ]);
    }
    text.lines
}

impl Text<'_> {
    fn node(&mut self, node: &Node, depth: usize, role: &str) {
        if self.shown.contains(&node.id) {
            return;
        }
        self.shown.push(node.id);
        let (inputs, values): (Vec<&Node>, Vec<&Value>) = match &node.operator {
            Operator::Step(Step::Compute(values), input)
                if values.iter().all(|(_, it)| it.subqueries.is_empty()) =>
            {
                return self.node(input, depth, role);
            }
            Operator::Step(step, input) => (vec![input], step.values()),
            Operator::Scan(scan) => (Vec::new(), scan.bounds.iter().map(|it| &**it).collect()),
            Operator::Loop { outer, inner, .. } => (vec![outer, inner], Vec::new()),
            Operator::Union(parts, _) => (parts.iter().map(|(part, _)| part).collect(), Vec::new()),
            Operator::Source(Source::Common(output, _)) => (vec![&output.node], Vec::new()),
            Operator::Source(Source::Recursion { start, step, .. }) => {
                (vec![&start.node, &step.node], Vec::new())
            }
            Operator::Source(_) | Operator::Catalog { .. } => Default::default(),
        };
        let arrow = if depth == 0 {
            String::new()
        } else {
            format!("{}->  ", " ".repeat(6 * depth - 4))
        };
        self.lines.push(format!(
            "{arrow}{role}{}  {}",
            self.name(node),
            self.figures(node)
        ));
        inputs
            .into_iter()
            .for_each(|input| self.node(input, depth + 1, ""));
        for output in values
            .iter()
            .flat_map(|it| &it.subqueries)
            .map(|it| &it.output)
        {
            self.node(
                &output.node,
                depth + 1,
                if output.reads.is_empty() {
                    "InitPlan: "
                } else {
                    "SubPlan: "
                },
            );
        }
    }

    fn figures(&self, node: &Node) -> String {
        let estimate = node.estimate;
        let estimated = format!(
            "(cost={:.2}..{:.2} rows={:.0})",
            estimate.once + estimate.start,
            estimate.total(),
            estimate.rows.max(1.0)
        );
        match self.answer.map(|answer| answer.actual[node.id]) {
            None => estimated,
            Some(actual) if actual.loops == 0 => format!("{estimated} (never executed)"),
            Some(actual) => {
                let loops = actual.loops as f64;
                format!(
                    "{estimated} (actual time={:.3} rows={:.0} loops={loops})",
                    actual.nanos as f64 / loops / 1e6,
                    actual.rows as f64 / loops
                )
            }
        }
    }

    fn name(&self, node: &Node) -> String {
        let name = match &node.operator {
            Operator::Scan(scan) => {
                let name =
                    scan.path
                        .describe()
                        .replacen("Index", "Index Only", scan.is_covered.into());
                return if *scan.alias == scan.path.codec.table().name {
                    name
                } else {
                    format!("{name} {}", scan.alias)
                };
            }
            Operator::Catalog { table, probe, .. } => {
                let table = &self.catalogs[*table];
                let by = probe
                    .as_ref()
                    .map(|(column, _)| format!(" by {}", table.columns[*column].0));
                return format!("Catalog Scan on {}{}", table.name, by.unwrap_or_default());
            }
            Operator::Loop { is_left: false, .. } => "Nested Loop",
            Operator::Loop { is_left: true, .. } => "Nested Loop Left Join",
            Operator::Union(..) => "Append",
            Operator::Source(Source::Values(_, columns)) if columns.is_empty() => "Result",
            Operator::Source(Source::Values(..)) => "Values Scan",
            Operator::Source(Source::Returned(..) | Source::Common(..)) => "CTE Scan",
            Operator::Source(Source::Recursion { .. }) => "Recursive Union",
            Operator::Source(Source::Working(..)) => "WorkTable Scan",
            Operator::Step(step, _) => match step {
                Step::Filter(_) => "Filter",
                Step::Compute(_) => "Result",
                Step::Unnest { .. } => "ProjectSet",
                Step::Limit(_) => "Limit",
                Step::Distinct(_) => "Unique",
                Step::Group { keys, .. } if keys.is_empty() => "Aggregate",
                Step::Group {
                    sorted_by: None, ..
                } => "HashAggregate",
                Step::Group { .. } => "GroupAggregate",
                Step::Sort {
                    is_presorted: true, ..
                } => "Incremental Sort",
                Step::Sort { .. } => "Sort",
                Step::Window(_) => "WindowAgg",
                Step::Hash { keys, .. } if keys.is_empty() => "Materialize",
                Step::Hash { .. } => "Hash Lookup",
            },
        };
        name.into()
    }
}
