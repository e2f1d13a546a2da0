//! From a bound query to a [`Plan`]: `bind` makes relations of it, `rewrite` simplifies those, and `optimize` makes nodes.

use super::calls::{Calls, Sites};
use super::plan::Output;
use super::tables::Common;
use super::value::Slot;
use super::{cost, optimize::Demand};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::direct::implication::{Assumption, Judge};
use crate::query::catalog_cache::{CatalogRows, CatalogSource};
use crate::statistics::TableStatistics;
use datafusion::common::DFSchemaRef;
use datafusion::logical_expr::LogicalPlan;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, SqlType};

/// Why a query is left to DataFusion: completes "the query has …".
pub type Planned<T> = Result<T, &'static str>;

pub const TOO_LARGE: &str = "too many parts";

/// Good for any number of executions, with any parameters that it [fits](Plan::fits).
pub struct Plan {
    pub output: Output,
    /// Of each slot.
    pub types: Vec<SqlType>,
    pub parameters: usize,
    pub nodes: usize,
    /// Expressions whose parameters may ask for a large value.
    pub growing: Vec<Scalar>,
    /// Some that may need the session.
    pub calls_routines: bool,
    /// It has calls after which an execution cannot change its plan or its executor. Its rows must be pulled.
    pub acts: bool,
    /// Its routines may change settings that it reads.
    pub follows_settings: bool,
    /// `None`: its rows need not be pulled, or cannot.
    pub calls: Option<Calls>,
    /// What it is expected to take, and what DataFusion would.
    pub work: f64,
    pub batch_work: f64,
    /// See [`Made::work_for_loops`].
    pub work_for_loops: f64,
    assumed: Vec<Assumption>,
}

impl Plan {
    /// Whether DataFusion is the way out if it needs much memory: not where that would take many times as long.
    pub fn may_move(&self) -> bool {
        const FAR_LONGER: f64 = 10.0;
        self.batch_work.is_finite() && self.output.pair_work <= FAR_LONGER * self.work
    }

    /// Whether these parameters allow just the indexes that those did which it was made for.
    pub fn fits(&self, params: &[Datum], ctx: &StatementContext) -> bool {
        let mut assumed = self.assumed.iter();
        assumed.all(|it| it.holds(params.get(..self.parameters).unwrap_or_default(), ctx))
    }
}

/// Where a slot's values come from, for estimates.
#[derive(Clone)]
pub enum Origin {
    Computed,
    Table(Arc<TableStatistics>, usize),
    Catalog(Arc<CatalogRows>, usize),
    /// The number of a row in a window's partition of about so many.
    Number(f64),
}

/// The columns of a bound plan, and their slots.
pub type Scope = (DFSchemaRef, Vec<Slot>);

pub struct Planner<'a> {
    pub ctx: &'a StatementContext,
    /// Those of one execution, for estimates and for what is [`Made::assumed`].
    pub params: &'a [Datum],
    /// By data id.
    pub statistics: &'a [(u32, Arc<TableStatistics>)],
    pub catalogs: &'a [CatalogSource],
    pub common: &'a [Common],
    /// The bodies of SQL functions take the place of their calls.
    pub runs_bodies: bool,
    /// Sets of volatile routines in FROM are values that are made once: see `bind::volatile`.
    pub keeps_sets: bool,
    /// Subqueries are planned for few outer rows.
    pub has_few_loops: bool,
    pub made: Made,
}

/// What planning has come to so far.
#[derive(Default)]
pub struct Made {
    pub types: Vec<SqlType>,
    pub origins: Vec<Origin>,
    pub nodes: usize,
    pub growing: Vec<Scalar>,
    /// See [`Scalar::large_bytes`].
    pub large_bytes: usize,
    /// See [`Scalar::repeats_large_value`].
    pub repeats_large_value: bool,
    pub calls_routines: bool,
    /// The queries around the one that is being bound, the innermost last.
    pub scopes: Vec<Scope>,
    /// WITH queries, by their names in the bound plan.
    pub common: BTreeMap<String, Arc<Output>>,
    pub repeated: Vec<super::bind::Repeated>,
    /// The recursions around the step that is being planned, the innermost last.
    pub rounds: Vec<super::bind::Round>,
    /// Within the body of a function: what its parameters stand for.
    pub arguments: Option<Vec<Scalar>>,
    /// The slot of the last body's rows as records, and those of their fields.
    pub fields: Option<(Slot, Vec<Slot>)>,
    /// A body runs for each row of something.
    pub repeats_bodies: bool,
    /// What subqueries do once for all outer rows, as if those were many.
    pub work_for_loops: f64,
    /// Steps of the bound plan, and alternatives that were looked at.
    pub steps: usize,
    pub alternatives: usize,
    /// How many limits lie above the step that is being bound, and how many sorts.
    pub limits: usize,
    pub sorts: usize,
    /// Subqueries that run for each row.
    pub correlated: usize,
    /// One is in a select list over a series, an array or the like, whose order clients expect without ORDER BY. DataFusion would
    /// make a join of it, which loses that.
    pub shows_order: bool,
    /// How many barriers lie above the relation that is being planned.
    pub barriers: usize,
    /// The slots of draws, but for those in what is sure to run only once.
    pub volatile: Vec<Slot>,
    /// The calls of functions of one expression that are draws.
    pub drawn: Sites,
    /// The calls that [act](super::calls::acts), and the slots that are computed with them.
    pub sites: Sites,
    pub acting: Vec<Slot>,
    pub reads_settings: bool,
    /// The slots of all draws that lock rows.
    pub locking: Vec<Slot>,
    /// Rows that DataFusion would read of each table, by its first slot.
    pub batch_rows: BTreeMap<Slot, f64>,
    /// Its work for each row of a table in conditions that an index would spare, by the table's first slot.
    pub batch_tests: BTreeMap<Slot, f64>,
    /// Its work for collations in a sort, by the slot of the first key.
    pub batch_sorts: BTreeMap<Slot, f64>,
    /// The expressions that rows are sorted by, by their slots.
    pub sorted: BTreeMap<Slot, Scalar>,
    /// What the choice of indexes has found of the parameters.
    pub assumed: Vec<Assumption>,
}

impl Planner<'_> {
    /// `rows`: how many of the first rows will be taken; `usize::MAX` for all.
    pub fn plan(
        mut self,
        query: &LogicalPlan,
        parameters: &[SqlType],
        rows: usize,
    ) -> Planned<Plan> {
        for parameter in parameters {
            self.slot(parameter.clone(), Origin::Computed);
        }
        self.made.limits = usize::from(rows < usize::MAX);
        let bound = self.relation(query)?;
        let rows = if rows == usize::MAX {
            f64::INFINITY
        } else {
            rows as f64
        };
        let output = self.output(
            bound,
            Demand {
                rows,
                ..Demand::ALL
            },
        )?;
        let sites = std::mem::take(&mut self.made.sites);
        let acts = !sites.is_empty();
        let calls = (acts || self.made.calls_routines)
            .then(|| Calls::of(&output.node, self.made.nodes, sites, rows.is_finite()))
            .flatten();
        if acts && calls.is_none() {
            return Err(super::bind::REPEATED);
        }
        let estimate = output.node.estimate;
        let Made {
            types,
            nodes,
            growing,
            calls_routines,
            reads_settings,
            repeats_bodies,
            large_bytes,
            repeats_large_value,
            steps,
            batch_rows,
            batch_tests,
            batch_sorts,
            assumed,
            work_for_loops,
            shows_order,
            ..
        } = self.made;
        let tested = |(table, work): (&Slot, &f64)| Some(batch_rows.get(table)? * work);
        let work = estimate.once + estimate.until(rows);
        let batch_work = steps as f64 * cost::BATCH_STEP
            + large_bytes as f64 * cost::BATCH_BYTE
            + f64::from(u8::from(repeats_large_value)) * work * cost::BATCH_COPIES
            + f64::from(repeats_bodies) * cost::BATCH_CALLS
            + batch_rows.values().sum::<f64>() * cost::BATCH_ROW
            + batch_tests.iter().filter_map(tested).sum::<f64>()
            + batch_sorts.values().sum::<f64>()
            + calls.as_ref().map_or(0.0, |_| output.node.call_work(1.0))
            + f64::from(u8::from(shows_order)) * cost::BATCH_DISORDER
            + output.pair_work;
        Ok(Plan {
            output,
            types,
            parameters: parameters.len(),
            nodes,
            growing,
            calls_routines,
            acts,
            follows_settings: acts && calls_routines && reads_settings,
            calls,
            work,
            batch_work,
            work_for_loops,
            assumed,
        })
    }

    pub fn judge(&mut self) -> Judge<'_> {
        Judge {
            params: self.params,
            ctx: Some(self.ctx),
            assumed: &mut self.made.assumed,
        }
    }

    pub fn slot(&mut self, sql_type: SqlType, origin: Origin) -> Slot {
        self.made.types.push(sql_type);
        self.made.origins.push(origin);
        self.made.types.len() - 1
    }

    pub fn next_slot(&self) -> Slot {
        self.made.types.len()
    }

    pub fn output(
        &mut self,
        (relation, columns): super::bind::Bound,
        demand: Demand<'_>,
    ) -> Planned<Output> {
        let relation = self.rewritten(relation, &columns);
        let mut node = self.best(&relation, &[], demand).ok_or(TOO_LARGE)?;
        node.finish(&mut columns.clone(), &mut self.made.nodes);
        self.note_tables_of_rounds(&node);
        Ok(Output {
            kept_for: relation.reads.is_empty().then(Vec::new),
            pair_work: node.all_pair_work(1.0),
            node,
            columns,
            reads: relation.reads,
            acts: relation.acts,
        })
    }
}
