//! Queries that lock the first rows which meet a condition, as workers of a queue do: see [`DeadHead`].
//!
//! The shards skip rows that are deleted. This skips those that are still there and fail a term of the condition, such as
//! `state = 'new'`, where the rows are read by their primary key and the lease is at this node.

use super::access::{AccessPath, conjuncts};
use super::cursor::Cursor;
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::table_codec::Access;
use parking_lot::Mutex;
use txn::kv::{Key, Span};
use txn::{DeadHead, Transaction};
use types::{Datum, Result, SqlType};

/// What the last execution of a query has found, and the parameters of its lasting terms.
#[derive(Default)]
pub(super) struct QueueHead(Mutex<Option<(Vec<Datum>, DeadHead)>>);

/// One execution's way to the first row that meets the lasting terms.
pub(super) struct Search<'q> {
    known: &'q QueueHead,
    terms: Vec<&'q Scalar>,
    values: Vec<Datum>,
    head: DeadHead,
    /// Rows passed over.
    rows: usize,
}

impl QueueHead {
    /// Moves a new cursor past what is known to be of no use. `None`: nothing can be known for this execution.
    pub(super) fn skip<'q>(
        &'q self,
        path: &'q AccessPath,
        cursor: &mut Cursor,
        transaction: &Transaction,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Option<Search<'q>> {
        if path.access != Access::Primary || path.reverse || transaction.notes_reads() {
            return None;
        }
        let span = cursor.only_span()?;
        let mut values = Vec::new();
        let terms = conjuncts(path.residual.as_ref()?).iter();
        let terms: Vec<&Scalar> = terms.filter(|term| is_lasting(term)).collect();
        if terms.is_empty() || transaction.overlay().is_some_and(|own| own.touches(span)) {
            return None;
        }
        for term in &terms {
            term.any(&mut |node| {
                if let Scalar::Parameter(number) = node {
                    values.extend(params.get(*number).cloned());
                }
                false
            });
        }
        let at = transaction.read_timestamp().ok()?;
        let head = DeadHead {
            span: span.clone(),
            at,
        };
        let known = self.0.lock().clone();
        let known = known.filter(|(of, known)| *of == values && known.span.start == span.start);
        let changes = |span: &Span, after, upto| ctx.view.shards.changes(span, after, upto);
        let mut rows = 0;
        if let Some(dead) = known.and_then(|(_, known)| known.as_of(at, changes)) {
            span.start = dead.span.end.min(span.end.clone());
            rows = DeadHead::LEAST_ROWS;
        }
        Some(Search {
            known: self,
            terms,
            values,
            head,
            rows,
        })
    }
}

impl Search<'_> {
    /// Takes the next row. `None`: the search is over.
    pub(super) fn pass(
        mut self,
        key: &[u8],
        row: &[Datum],
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Option<Self>> {
        for term in &self.terms {
            if !term.holds(row, params, ctx)? {
                self.rows += 1;
                return Ok(Some(self));
            }
        }
        self.head.span.end = Key::copy_from_slice(key);
        self.finish();
        Ok(None)
    }

    /// No row is left.
    pub(super) fn finish(self) {
        if self.rows >= DeadHead::LEAST_ROWS {
            *self.known.0.lock() = Some((self.values, self.head));
        }
    }
}

/// Whether the term depends on the row and the parameters alone: not on the time, nor on a setting.
fn is_lasting(term: &Scalar) -> bool {
    use Scalar::{And, Cast, Column, Compare, Constant, InList, Is, Not, Or, Parameter};
    !term.any(&mut |node| match node {
        Column(_) | Constant(_) | Parameter(_) | Compare { .. } | InList { .. } => false,
        And(_) | Or(_) | Not(_) | Is { .. } => false,
        Cast { cast, .. } => !matches!(
            (&cast.from, &cast.to),
            (SqlType::Varchar(_), SqlType::Text)
                | (SqlType::Int2 | SqlType::Int4, SqlType::Int4 | SqlType::Int8)
        ),
        _ => true,
    })
}
