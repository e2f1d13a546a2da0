//! What a statement is known to read before it runs.
//!
//! A snapshot is asked of the lease holders of all shards in its scope (decision 6), which is the statement's tables unless
//! less is known: one row, or the rows with the same first columns of the primary key, such as those of a tenant, also in joins (`rows::ahead`). Then the
//! statement's cost does not grow with the number of nodes, and the table's other shards may be without a lease holder.

use super::Session;
use super::prepared::{Plan, Prepared};
use crate::table_codec::Spans;
use txn::kv::{LockMode, Point, ReadScope, Span};
use types::Datum;

/// See the module. Nothing is worked out where it would spare no exchange.
#[derive(Default)]
pub(super) struct Reads {
    /// The key of its only row, or of the first that a query reads, and how it locks that.
    row: Option<(Vec<u8>, Option<LockMode>)>,
    /// See [`Point::has_condition`].
    has_condition: bool,
    /// All that matters to it at its snapshot. `None`: its tables.
    spans: Option<Spans>,
}

impl Reads {
    pub(super) fn scope<'a>(&'a self, prepared: &'a Prepared) -> ReadScope<'a> {
        ReadScope::Spans(self.spans.as_deref().unwrap_or(prepared.spans()))
    }

    pub(super) fn point(&self) -> Option<Point<'_>> {
        let (key, lock) = self.row.as_ref()?;
        Some(Point {
            key,
            lock: *lock,
            has_condition: self.has_condition,
        })
    }
}

impl Session {
    pub(super) fn reads_of(&mut self, prepared: &Prepared, params: &[Datum]) -> Reads {
        let mut reads = Reads::default();
        if prepared.calls.shares_snapshot {
            return reads;
        }
        let shards = self.instance.coordinator.shards();
        let helps = prepared.spans().iter().any(|it| shards.asks_for_points(it));
        let (way, is_all) = match &prepared.plan {
            Plan::Change(plan) if plan.is_insert() => {
                let reads_none = (helps || prepared.is_by_row) && plan.reads_no_other_rows();
                reads.spans = reads_none.then(Spans::new);
                return reads;
            }
            _ if !helps => return reads,
            Plan::Change(plan) if plan.is_direct() => {
                (plan.path_and_lock(), plan.reads_no_other_rows())
            }
            Plan::Query {
                direct: Some(direct),
                ..
            } => {
                let way = direct.path_and_lock();
                // Another executor may read other keys, and with regions those would be asked for far away.
                let has_regions = way.is_some_and(|it| it.0.codec.table().locality.is_some());
                (way, direct.is_best() || !has_regions)
            }
            Plan::Query { analyzed, .. } => {
                let ctx = self.context_without_rows();
                let first = analyzed.row_plans.first_key(params, &ctx);
                reads.row = first.map(|key| (key, None));
                if prepared.only_reads() {
                    reads.spans = analyzed.row_plans.spans_ahead(params, &ctx);
                }
                return reads;
            }
            _ => return reads,
        };
        let Some((path, lock)) = way else {
            return reads;
        };
        let ctx = self.context_without_rows();
        reads.row = path.point_ahead(params, &ctx).map(|key| (key, lock));
        reads.has_condition = path.residual.is_some();
        if is_all {
            reads.spans = match &reads.row {
                Some((key, _)) => Some([Span::of_key(key)].into()),
                None => (path.values_ahead(params, |_| true, &ctx))
                    .and_then(|values| path.spans_ahead(&values)),
            };
        }
        reads
    }
}
