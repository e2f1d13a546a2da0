//! Which rows can matter to an execution, as its plan shows before it runs.
//!
//! A plan gives the right answer from the rows that its scans reach. So a snapshot that has all commits to those is new enough, by
//! whichever plan or executor the statement then runs.

use super::plan::{Node, Operator, Scan};
use super::planner::Plan;
use super::value::is_same_if_equal;
use crate::context::StatementContext;
use crate::table_codec::Spans;
use types::Datum;

impl Plan {
    /// `None` unless it consists of scans of ordinary tables, joins, unions and steps, without subqueries.
    pub(super) fn spans_ahead(&self, params: &[Datum], ctx: &StatementContext) -> Option<Spans> {
        let params = params.get(..self.parameters)?;
        let mut scans = Vec::new();
        // The nodes of subqueries are numbered, too.
        if self.output.node.collect_scans(false, &mut scans)? != self.nodes
            || !self.fits(params, ctx)
        {
            return None;
        }
        let (mut slots, mut spans) = (params.to_vec(), Spans::new());
        slots.resize(self.types.len(), Datum::Null);
        for (Scan { path, first, .. }, may_be_null) in scans {
            if path.partitions.is_some() || path.codec.table().locality.is_some() {
                return None;
            }
            let is_known = |slot: usize| slot < params.len() || !slots[slot].is_null();
            let values = path.values_ahead(&slots, is_known, ctx).unwrap_or_default();
            match path.spans_ahead(&values) {
                Some(narrow) => spans.extend(narrow),
                None => spans.push(path.codec.whole_span()),
            }
            if may_be_null {
                continue;
            }
            // All its rows have these values, by which later scans may look for theirs.
            for (key, value) in path.codec.key_columns(path.access).iter().zip(values) {
                if let Some(column) = key.column.filter(|_| is_same_if_equal(&key.plain_type())) {
                    slots[first + column] = value;
                }
            }
        }
        Some(spans)
    }
}

impl Node {
    /// The outer ones first, each with whether a left join or a union may put other rows in place of its own. Returns the number of nodes. `None`: one has another source of rows.
    fn collect_scans<'p>(
        &'p self,
        may_be_null: bool,
        scans: &mut Vec<(&'p Scan, bool)>,
    ) -> Option<usize> {
        let below = match &self.operator {
            Operator::Scan(scan) => {
                scans.push((scan, may_be_null));
                0
            }
            Operator::Step(_, input) => input.collect_scans(may_be_null, scans)?,
            Operator::Loop {
                outer,
                inner,
                is_left,
            } => {
                outer.collect_scans(may_be_null, scans)?
                    + inner.collect_scans(may_be_null || *is_left, scans)?
            }
            // What all rows of one part have, those of another may not.
            Operator::Union(parts, _) => {
                let nodes = parts
                    .iter()
                    .map(|(part, _)| part.collect_scans(true, scans));
                nodes.sum::<Option<usize>>()?
            }
            _ => return None,
        };
        Some(1 + below)
    }
}
