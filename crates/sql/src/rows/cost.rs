//! What work costs. The unit is about a microsecond with all data in memory; estimates and running plans count alike.

use crate::direct::Scalar;

/// Finding one key.
pub const GET: f64 = 1.5;
/// In addition if the row cache does not have it, so that the tree is asked and a block decoded (decision 20).
const TREE_GET: f64 = 4.5;
/// So many rows of one table are taken to be in the row cache.
const CACHED_ROWS: f64 = 1_000_000.0;
/// A key or a page that another node is asked for, among many in one exchange: the work of both.
pub const FAR_READ: f64 = 10.0;
/// Beginning a page of a scan, and each entry in it.
pub const SEEK: f64 = 3.0;
pub const ENTRY: f64 = 0.3;
/// An entry of a vector index, with the estimate of its distance.
pub const CODE: f64 = 0.25;
/// Each byte of a stored or kept value.
pub const BYTE: f64 = 0.0005;
/// Putting a row into a hash table, a group or a sort.
pub const KEEP: f64 = 0.15;
/// The same for a text with a collation, in addition and in either executor: if all rows are sorted, and if the first are picked.
pub const TEXT_KEY: f64 = 0.5;
pub const TEXT_COMPARISON: f64 = 0.07;
/// Handing on a row that is in memory.
pub const PASS: f64 = 0.05;
/// Testing a document, an array or a text for what an inverted index would know.
pub const SEARCH_TEST: f64 = 1.0;
/// The same for a range, a network, a path or a shape.
pub const PROBE_TEST: f64 = 0.2;
/// A call of a routine that only computes.
pub const ROUTINE: f64 = 2.0;
/// Making a row of a system catalog.
pub const CATALOG_ROW: f64 = 3.0;
/// DataFusion: planning for each step of a query, and reading a row that is likely to be in the column cache.
pub const BATCH_STEP: f64 = 200.0;
pub const BATCH_ROW: f64 = 0.03;
/// DataFusion: having the session call a function for each row, of which there are taken to be a thousand.
pub const BATCH_CALLS: f64 = 20_000.0;
/// DataFusion: giving rows in another order than PostgreSQL always has for them. That is worth two seconds.
pub const BATCH_DISORDER: f64 = 2_000_000.0;
/// DataFusion: planning with a byte of a large constant, which it prints into the names of expressions.
pub const BATCH_BYTE: f64 = 0.15;
/// DataFusion: copying a large constant for every few rows, as a multiple of all work by rows.
pub const BATCH_COPIES: f64 = 10.0;
/// DataFusion: each pair of rows in a join without an equality. That is four times what it takes: the rows that an index finds for such a
/// join are guessed, mostly far too many.
pub const BATCH_PAIR: f64 = 0.012;
/// The same if a function tests the pair, as for `= ANY` or `@>`.
pub const BATCH_PAIR_CALL: f64 = 0.25;
/// DataFusion: copying and decoding a byte of a value that many rows have in common.
pub const BATCH_COPIED_BYTE: f64 = 0.002;

/// Finding the row of an index entry, in a table of so many. Rows that lie in the order of the index are in blocks that were just read.
pub fn of_fetch(table_rows: f64, correlation: f64) -> f64 {
    let missed = (1.0 - CACHED_ROWS / table_rows).max(0.0) * (1.0 - correlation.abs());
    GET * (1.0 - correlation.abs() / 4.0) + missed * TREE_GET
}

/// One evaluation of an expression. The values of a list are free if they are the same for all rows: long lists are looked up.
pub fn of_expression(scalar: &Scalar) -> f64 {
    let mut work = 0.0;
    scalar.any(&mut |part| {
        work += match part {
            Scalar::Column(_) | Scalar::Constant(_) | Scalar::Parameter(_) => 0.0,
            Scalar::Call { function, .. } if function.waits() => ROUTINE,
            Scalar::Call { integers: None, .. } | Scalar::Like { .. } => 0.15,
            Scalar::InList { list, .. } if list.iter().all(Scalar::is_row_independent) => {
                0.02 - list.iter().map(of_expression).sum::<f64>()
            }
            _ => 0.02,
        };
        false
    });
    f64::max(work, 0.0)
}

/// What a step and its inputs are expected to give and to take.
#[derive(Clone, Copy, Debug, Default)]
pub struct Estimate {
    /// Of each loop.
    pub rows: f64,
    /// Work that is done once for all loops.
    pub once: f64,
    /// Work of each loop before its first row, and from there to its last.
    pub start: f64,
    pub rest: f64,
}

impl Estimate {
    /// Of one loop that ends after so many rows.
    pub fn until(&self, rows: f64) -> f64 {
        self.start + self.rest * (rows / self.rows).min(1.0)
    }

    pub fn total(&self) -> f64 {
        self.once + self.start + self.rest
    }

    /// With more work for each row.
    pub fn each(self, work: f64) -> Estimate {
        Estimate {
            rest: self.rest + self.rows * work,
            ..self
        }
    }

    /// Of a step that takes in all these rows before it gives its own.
    pub fn blocking(self, rows: f64) -> Estimate {
        Estimate {
            rows,
            once: self.once,
            start: self.start + self.rest + self.rows * KEEP,
            rest: rows * PASS,
        }
    }
}

/// Of steps that run one after the other.
impl std::iter::Sum for Estimate {
    fn sum<I: Iterator<Item = Estimate>>(all: I) -> Estimate {
        all.fold(Estimate::default(), |sum, it| Estimate {
            rows: sum.rows + it.rows,
            once: sum.once + it.once,
            start: sum.start + it.start,
            rest: sum.rest + it.rest,
        })
    }
}
