//! Counted rows take the place of estimates that were far off, when their query is planned the next time (decision 78).
//!
//! A *side* is an input of a join. It is known by its query and by the scans below it, which are the same in every order of the
//! joins. Each scan carries a [`Mark`] through DataFusion's rules, by which [`super::counting`] finds the sides again.

use super::estimate::{columns_of, scanned};
use super::{Plan, Term};
use crate::statistics::{Statistics, WRONG_BY};
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};
use datafusion::physical_plan::joins::HashJoinExec;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// A count is replaced by one that is greater by this factor. The first may be from a query that was canceled.
const RECOUNTED_BY: f64 = 2.0;
/// Counts that a node keeps; with one more, all are forgotten.
const MAX_COUNTS: usize = 16_384;

/// A set of a query's scans: the exclusive or of a hash for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Scans(u64);

/// Of a scan.
pub(crate) struct Mark {
    pub(super) scan: Scans,
    pub(super) feedback: Arc<Feedback>,
}

/// What a node has counted, by the hash of a query and by side.
#[derive(Default)]
pub(crate) struct CountedRows(Mutex<FxHashMap<(u64, Scans), Counted>>);

#[derive(Default)]
struct Counted {
    rows: f64,
    /// It does so only once. A side with few and many rows in turn would otherwise always get the plan for the other.
    has_fallen: bool,
}

/// Of one execution.
pub(super) struct Feedback {
    statistics: Arc<Statistics>,
    /// A hash of the role, the steps, and the tables with their statistics.
    shape: u64,
    /// The same with all constants.
    query: u64,
    /// The rows for which the joins were chosen.
    expected: Mutex<FxHashMap<Scans, f64>>,
}

impl Scans {
    /// The two have no scan in common.
    pub fn and(self, others: Scans) -> Scans {
        Scans(self.0 ^ others.0)
    }
}

impl Feedback {
    /// Marks the scans of a plan whose joins are still as they were written. No role learns of another's rows.
    pub fn new(plan: &Plan, role: &str, statistics: &Arc<Statistics>) -> Result<Arc<Feedback>> {
        let (mut shape, mut query) = (DefaultHasher::new(), DefaultHasher::new());
        let mut marks = Vec::new();
        role.hash(&mut shape);
        plan.apply(|step| {
            if let Some(scan) = scanned(step) {
                // Those of small tables are read again and again.
                let analysis = statistics.at_hand(scan.table).filter(|it| !it.is_exact);
                let analysis = analysis.map(|it| it.fingerprint());
                (scan.table.data_id, scan.positions, analysis).hash(&mut shape);
                marks.push((scan.mark, Scans(shape.finish())));
                return Ok(TreeNodeRecursion::Continue);
            }
            let kind = step.downcast_ref().map(HashJoinExec::join_type);
            (step.name(), kind).hash(&mut shape);
            step.apply_expressions(&mut |term| hash_term(term, &mut shape, &mut query))
        })?;
        shape.finish().hash(&mut query);
        let feedback = Arc::new(Feedback {
            statistics: Arc::clone(statistics),
            shape: shape.finish(),
            query: query.finish(),
            expected: Mutex::default(),
        });
        for (mark, scan) in marks {
            let feedback = Arc::clone(&feedback);
            mark.get_or_init(|| Mark { scan, feedback });
        }
        Ok(feedback)
    }

    /// The rows of a side. Too few do far more harm than too many, so a count for other constants only raises an estimate.
    pub fn corrected(&self, side: Scans, estimated: f64) -> f64 {
        let counts = self.statistics.counted.0.lock();
        let count = |hash| counts.get(&(hash, side)).map(|it| it.rows);
        count(self.query).unwrap_or_else(|| estimated.max(count(self.shape).unwrap_or(0.0)))
    }

    pub fn expect(&self, side: Scans, rows: f64) {
        self.expected.lock().insert(side, rows.max(1.0));
    }

    pub fn expected(&self, side: Scans) -> Option<f64> {
        self.expected.lock().get(&side).copied()
    }

    /// A side has given so many rows. Unless they are all, they can only show that too few were expected.
    pub fn note(&self, side: Scans, expected: f64, rows: f64, are_all: bool) {
        let rows = rows.max(1.0);
        let are_few = are_all && rows * WRONG_BY <= expected;
        if !are_few && rows < expected * RECOUNTED_BY {
            return;
        }
        let mut counts = self.statistics.counted.0.lock();
        if !are_few && rows < expected * WRONG_BY && !counts.contains_key(&(self.query, side)) {
            return;
        }
        if counts.len() >= MAX_COUNTS {
            counts.clear();
        }
        let own = counts.entry((self.query, side)).or_default();
        if are_few && !own.has_fallen {
            (own.rows, own.has_fallen) = (rows, true);
        }
        // Another execution may have counted further.
        own.rows = own.rows.max(rows);
        // After a fall it is the count that was too low, which says nothing of other constants.
        if !own.has_fallen {
            let shared = counts.entry((self.shape, side)).or_default();
            shared.rows = shared.rows.max(rows);
        }
    }
}

fn hash_term(
    term: &Term,
    shape: &mut DefaultHasher,
    query: &mut DefaultHasher,
) -> Result<TreeNodeRecursion> {
    columns_of(term).hash(shape);
    term.to_string().hash(query);
    term.apply(|part| {
        if let Some(literal) = part.downcast_ref::<Literal>() {
            // The text has only the first bytes of a binary value, such as a UUID.
            literal.value().hash(query);
        } else if let Some(binary) = part.downcast_ref::<BinaryExpr>() {
            binary.op().hash(shape);
        } else if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() {
            call.name().hash(shape);
        }
        Ok(TreeNodeRecursion::Continue)
    })
}
