//! Plans as EXPLAIN shows them, in the words and the layout of PostgreSQL's (its manual, "Using EXPLAIN").

pub mod expressions;
mod markup;
pub(crate) mod outline;
pub(crate) mod profile;

use crate::context::StatementContext;
use crate::direct::AccessPath;
use serde_json::{Map, Value};
use syntax::ExplainOptions;
use types::{Datum, SqlType};

/// What PostgreSQL takes a value of varying length for without statistics.
const GUESSED_VALUE_BYTES: usize = 32;
/// What the estimates and measurements of a step usually take in its line.
const NUMBERS_BYTES: usize = 104;

/// A step of any executor's plan.
#[derive(Default)]
pub struct PlanNode {
    /// `Index Scan`.
    pub kind: String,
    /// `Index Scan using t_pkey on t`. Remarks are in square brackets: for plan viewers a parenthesis begins the numbers.
    pub label: String,
    /// What JSON has beside the kind, such as `Relation Name`.
    pub properties: Vec<(&'static str, String)>,
    /// The names of its columns, where they are told.
    pub output: Vec<String>,
    pub estimated: Option<Estimated>,
    /// The bytes of a row; 0 where its columns are not known. Programs that read estimates expect it beside them.
    pub width: usize,
    pub measured: Option<Measured>,
    /// Conditions and keys, such as `Index Cond`.
    pub details: Vec<(&'static str, Value)>,
    /// Lines below those.
    pub notes: Vec<String>,
    pub inputs: Vec<PlanNode>,
    /// Its inputs are yet to be named: scans of partitions by this path, and whether its index has all that is read.
    pub leaves: Option<Box<(AccessPath, bool)>>,
}

/// Of one loop. Costs are about microseconds.
#[derive(Clone, Copy, Default)]
pub struct Estimated {
    pub startup_cost: f64,
    pub total_cost: f64,
    pub rows: f64,
}

/// Of all loops together. The time includes that of the inputs.
#[derive(Clone, Copy, Default)]
pub struct Measured {
    pub loops: u64,
    pub rows: u64,
    pub nanos: u64,
    /// Until the first row of each loop.
    pub startup_nanos: u64,
}

/// Of a trigger, or of the checks and actions of a foreign key, which are triggers in PostgreSQL.
#[derive(Default)]
pub struct TriggerTime {
    pub name: String,
    pub is_constraint: bool,
    pub relation: String,
    pub calls: usize,
    pub nanos: u64,
}

/// A plan, and what is said of the statement as a whole.
#[derive(Default)]
pub struct Explanation {
    pub plan: PlanNode,
    /// `Executor` and its like, with their values.
    pub facts: Vec<(&'static str, String)>,
    pub triggers: Vec<TriggerTime>,
    /// If the statement ran.
    pub times: Option<Times>,
}

/// Of a whole statement.
#[derive(Clone, Copy)]
pub struct Times {
    pub planning_nanos: u64,
    pub execution_nanos: u64,
}

impl PlanNode {
    pub fn new(kind: &str) -> PlanNode {
        PlanNode {
            kind: kind.into(),
            label: kind.into(),
            ..PlanNode::default()
        }
    }

    /// The same with one more input.
    pub fn over(mut self, input: PlanNode) -> PlanNode {
        self.inputs.push(input);
        self
    }

    /// The same, said to work on a table.
    pub fn on(mut self, table: &str) -> PlanNode {
        self.label.extend([" on ", table]);
        self.properties.push(("Relation Name", table.into()));
        self
    }

    /// Terms that all must hold. Nothing is shown for none.
    pub fn add_condition(&mut self, name: &'static str, terms: Vec<String>) {
        let text = match &terms[..] {
            [] => return,
            [only] => only.clone(),
            _ => format!("({})", terms.join(" AND ")),
        };
        self.details.push((name, text.into()));
    }

    pub fn add_keys(&mut self, name: &'static str, keys: Vec<String>) {
        if !keys.is_empty() {
            self.details.push((name, keys.into()));
        }
    }

    /// So many rows of all its loops have not met its filter.
    pub fn add_removed(&mut self, rows: u64) {
        let each = self.measured.map(|it| Measured { rows, ..it }.loop_rows());
        let shown = |rows: u64| ("Rows Removed by Filter", rows.into());
        self.details.extend(each.filter(|it| *it > 0).map(shown));
    }

    /// Makes a filter a part of the scan, join or aggregate below it, as it is in PostgreSQL.
    pub fn folded(mut self) -> PlanNode {
        if self.kind != "Filter" || self.inputs.is_empty() {
            return self;
        }
        if let Some((all, kept)) = self.inputs[0].measured.zip(self.measured) {
            let rows = all.rows.saturating_sub(kept.rows);
            self.add_removed(rows);
        }
        let input = &self.inputs[0];
        let takes_filter = ["Scan", "Lookup", "Loop", "Aggregate"]
            .iter()
            .any(|it| input.kind.contains(it));
        if !takes_filter || input.details.iter().any(|(name, _)| *name == "Filter") {
            return self;
        }
        let mut input = self.inputs.remove(0);
        (input.estimated, input.measured) = (self.estimated, self.measured);
        input.details.append(&mut self.details);
        input.inputs.append(&mut self.inputs);
        input
    }

    /// Takes out all conditions and keys, which have the statement's constants in them.
    pub fn hide_details(&mut self) {
        let mut left = vec![self];
        while let Some(node) = left.pop() {
            node.details.clear();
            left.extend(&mut node.inputs);
        }
    }

    /// The plan of a whole query with the names of its columns, and for each whether an outer join may make it NULL.
    ///
    /// sqlx types a column as optional if it is in the output of the inner side of a topmost outer join. Steps do not know
    /// the names of their columns, so one step above the plan stands for all outer joins.
    pub fn with_output(mut self, columns: impl Iterator<Item = (String, bool)>) -> PlanNode {
        let mut inner = PlanNode::new("Nullable Columns");
        for (number, (mut name, is_null_extended)) in (1..).zip(columns) {
            if self.output.contains(&name) {
                name += &format!(" ({number})");
            }
            inner.output.extend(is_null_extended.then(|| name.clone()));
            self.output.push(name);
        }
        if inner.output.is_empty() {
            return self;
        }
        inner
            .properties
            .push(("Parent Relationship", "Inner".into()));
        PlanNode {
            properties: vec![("Join Type", "Left".into())],
            output: std::mem::take(&mut self.output),
            estimated: self.estimated,
            inputs: vec![self, inner],
            ..PlanNode::new("Result")
        }
    }

    /// Guesses its width by the types of its columns.
    pub fn set_width<'a>(&mut self, types: impl Iterator<Item = &'a SqlType>) {
        let bytes = |it: &SqlType| usize::try_from(it.typlen()).unwrap_or(GUESSED_VALUE_BYTES);
        self.width = types.map(bytes).sum();
    }

    /// Names the partitions that an execution with these parameters looks into.
    pub fn name_leaves(&mut self, params: &[Datum], ctx: &StatementContext) {
        let mut left = vec![self];
        while let Some(node) = left.pop() {
            if let Some(scan) = node.leaves.take() {
                scan.0.explain_leaves(node, scan.1, params, ctx);
            }
            left.extend(&mut node.inputs);
        }
    }

    fn write(&self, depth: usize, options: ExplainOptions, lines: &mut Vec<String>) {
        let indent = " ".repeat(6 * depth + 2);
        let mut line = String::with_capacity(indent.len() + self.label.len() + NUMBERS_BYTES);
        if depth > 0 {
            line.extend([&indent[6..], "->  "]);
        }
        line += &self.label;
        if let Some(it) = self.estimated.filter(|_| options.costs) {
            push_number(&mut line, "  (cost=", it.startup_cost, 2);
            push_number(&mut line, "..", it.total_cost, 2);
            push_number(&mut line, " rows=", it.rows.max(1.0), 0);
            push_number(&mut line, " width=", self.width as f64, 0);
            line.push(')');
        }
        match self.measured {
            None => {}
            Some(Measured { loops: 0, .. }) => line += " (never executed)",
            Some(it) => {
                line += " (actual";
                if options.timing {
                    let [startup, total] = it.millis();
                    push_number(&mut line, " time=", startup, 3);
                    push_number(&mut line, "..", total, 3);
                }
                push_number(&mut line, " rows=", it.loop_rows() as f64, 0);
                push_number(&mut line, " loops=", it.loops as f64, 0);
                line.push(')');
            }
        }
        lines.push(line);
        if !self.output.is_empty() {
            lines.push(format!("{indent}Output: {}", self.output.join(", ")));
        }
        for (name, value) in &self.details {
            lines.push([indent.as_str(), name, ": ", &plain(value)].concat());
        }
        lines.extend(self.notes.iter().map(|note| format!("{indent}{note}")));
        for input in &self.inputs {
            input.write(depth + 1, options, lines);
        }
    }

    fn json(&self, options: ExplainOptions) -> Value {
        let mut fields: Vec<(&str, Value)> = vec![("Node Type", self.kind.as_str().into())];
        fields.extend(
            self.properties
                .iter()
                .map(|(name, value)| (*name, value.as_str().into())),
        );
        if let Some(it) = self.estimated.filter(|_| options.costs) {
            fields.extend([
                ("Startup Cost", rounded(it.startup_cost)),
                ("Total Cost", rounded(it.total_cost)),
                ("Plan Rows", (it.rows.max(1.0).round() as u64).into()),
                ("Plan Width", self.width.into()),
            ]);
        }
        if let Some(it) = self.measured {
            if options.timing {
                let names = ["Actual Startup Time", "Actual Total Time"];
                fields.extend(names.into_iter().zip(it.millis().map(rounded)));
            }
            fields.extend([
                ("Actual Rows", it.loop_rows().into()),
                ("Actual Loops", it.loops.into()),
            ]);
        }
        if !self.output.is_empty() {
            fields.push(("Output", self.output.clone().into()));
        }
        fields.extend(self.details.iter().cloned());
        if !self.notes.is_empty() {
            fields.push(("Lines", self.notes.clone().into()));
        }
        if !self.inputs.is_empty() {
            fields.push((
                "Plans",
                self.inputs.iter().map(|it| it.json(options)).collect(),
            ));
        }
        object(fields)
    }
}

impl Measured {
    /// One loop that has all its rows before it gives the first.
    pub fn once(rows: usize, nanos: u64) -> Measured {
        Measured {
            loops: 1,
            rows: rows as u64,
            nanos,
            startup_nanos: nanos,
        }
    }

    fn loop_rows(&self) -> u64 {
        (self.rows + self.loops / 2) / self.loops.max(1)
    }

    /// Of one loop: until its first row, and until its end.
    fn millis(&self) -> [f64; 2] {
        let nanos = [self.startup_nanos.min(self.nanos), self.nanos];
        nanos.map(|it| it as f64 / self.loops.max(1) as f64 / 1e6)
    }
}

impl std::ops::AddAssign for Measured {
    fn add_assign(&mut self, other: Measured) {
        self.loops += other.loops;
        self.rows += other.rows;
        self.nanos += other.nanos;
        self.startup_nanos += other.startup_nanos;
    }
}

impl TriggerTime {
    fn line(&self, options: ExplainOptions) -> String {
        let kind = if self.is_constraint {
            "for constraint "
        } else {
            ""
        };
        let mut line = format!("Trigger {kind}{} on {}:", self.name, self.relation);
        if options.timing {
            push_number(&mut line, " time=", self.nanos as f64 / 1e6, 3);
        }
        format!("{line} calls={}", self.calls)
    }

    fn json(&self, options: ExplainOptions) -> Value {
        let name = || Value::from(self.name.as_str());
        let mut fields = vec![("Trigger Name", name())];
        fields.extend(self.is_constraint.then(|| ("Constraint Name", name())));
        fields.push(("Relation", self.relation.as_str().into()));
        fields.extend(
            options
                .timing
                .then(|| ("Time", rounded(self.nanos as f64 / 1e6))),
        );
        fields.push(("Calls", self.calls.into()));
        object(fields)
    }
}

impl Explanation {
    /// FORMAT TEXT.
    pub fn lines(&self, options: ExplainOptions) -> Vec<String> {
        let mut lines = Vec::new();
        self.plan.write(0, options, &mut lines);
        // Plan viewers take an unknown line without an indent for the rest of the one before it.
        lines.extend(
            self.facts
                .iter()
                .map(|(name, value)| format!("  {name}: {value}")),
        );
        lines.extend(self.triggers.iter().map(|it| it.line(options)));
        for (name, millis) in self.millis(options) {
            let mut line = name.to_owned();
            push_number(&mut line, ": ", millis, 3);
            lines.push(line + " ms");
        }
        lines
    }

    /// FORMAT JSON.
    pub fn json(&self, options: ExplainOptions) -> String {
        format!("{:#}", Value::Array(vec![self.tree(options)]))
    }

    /// FORMAT YAML.
    pub fn yaml(&self, options: ExplainOptions) -> String {
        markup::yaml(&self.tree(options))
    }

    /// FORMAT XML.
    pub fn xml(&self, options: ExplainOptions) -> String {
        markup::xml(&self.tree(options))
    }

    fn tree(&self, options: ExplainOptions) -> Value {
        let mut fields = vec![("Plan", self.plan.json(options))];
        fields.extend(
            self.facts
                .iter()
                .map(|(name, value)| (*name, value.as_str().into())),
        );
        if self.times.is_some() {
            fields.push((
                "Triggers",
                self.triggers.iter().map(|it| it.json(options)).collect(),
            ));
        }
        fields.extend(
            self.millis(options)
                .map(|(name, millis)| (name, rounded(millis))),
        );
        object(fields)
    }

    fn millis(&self, options: ExplainOptions) -> impl Iterator<Item = (&'static str, f64)> {
        let times = self.times.filter(|_| options.summary).into_iter();
        times
            .flat_map(|it| {
                [
                    ("Planning Time", it.planning_nanos),
                    ("Execution Time", it.execution_nanos),
                ]
            })
            .map(|(name, nanos)| (name, nanos as f64 / 1e6))
    }
}

/// Through an integer: floats are slow to format, which shows beside a short query.
fn push_number(line: &mut String, before: &str, number: f64, decimals: usize) {
    let scaled = (number * 10_f64.powi(decimals as i32)).round_ties_even() as u128;
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(scaled);
    line.push_str(before);
    line.extend((digits.len()..=decimals).map(|_| '0'));
    line.push_str(digits);
    if decimals > 0 {
        line.insert(line.len() - decimals, '.');
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(plain)).join(", "),
        other => other.to_string(),
    }
}

fn object(fields: Vec<(&str, Value)>) -> Value {
    Value::Object(
        fields
            .into_iter()
            .map(|(name, value)| (name.into(), value))
            .collect::<Map<_, _>>(),
    )
}

fn rounded(number: f64) -> Value {
    ((number * 1e3).round() / 1e3).into()
}
