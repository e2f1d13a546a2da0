//! Pages that begin behind a row: `WHERE (a, b) > (x, y) ORDER BY a, b`.
//!
//! An index is bounded by `a >= x`, which the condition implies. Where many rows tie in `a`, such a scan would pass over all of
//! those before `y`. So a path that has the comparison in its residual cuts those keys off when it is opened. A plan that is to know
//! its rows beforehand reads the table twice: by `a = x AND b > y`, and then by `a > x`.

use super::access::{AccessPath, OrderColumn, conjuncts};
use super::bounds::{Ends, evaluate_ends};
use super::choice::{bounds_on, is_bound_value, ordered_column};
use super::implied::is_same_value;
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::functions::comparison::Comparison;
use std::ops::Bound;
use txn::kv::Span;
use types::Datum;

/// To pass over fewer rows is cheaper than a second scan.
pub const MANY_TIES: f64 = 16.0;

/// `beyond OR ties`, of which no row meets both.
pub struct Halves<'s> {
    pub beyond: &'s Scalar,
    pub ties: &'s Scalar,
    ties_first: bool,
}

impl<'s> Halves<'s> {
    /// Of `key > x OR key = x AND …`, and of the same with `<`.
    pub fn of(
        term: &'s Scalar,
        key: OrderColumn,
        is_fixed: &dyn Fn(&Scalar) -> bool,
    ) -> Option<Self> {
        let Scalar::Or(alternatives) = term else {
            return None;
        };
        let [beyond, ties] = &alternatives[..] else {
            return None;
        };
        let on_key = |term: &'s Scalar| match term {
            Scalar::Compare {
                comparison,
                left,
                right,
                blank_padded: false,
            } if is_fixed(right) => {
                let (column, texts) = ordered_column(left)?;
                // Texts of the same bytes tie in any order.
                let fits = texts == key.texts || *comparison == Comparison::Eq && texts.is_bytes();
                (column == key.column && fits).then_some((*comparison, &**right))
            }
            _ => None,
        };
        match (on_key(beyond)?, on_key(conjuncts(ties).first()?)?) {
            ((side @ (Comparison::Gt | Comparison::Lt), value), (Comparison::Eq, other))
                if is_same_value(value, other) =>
            {
                let ties_first = (side == Comparison::Gt) == key.ascending;
                Some(Halves {
                    beyond,
                    ties,
                    ties_first,
                })
            }
            _ => None,
        }
    }

    /// What reads each half, in the order of the key.
    pub fn in_order<T>(&self, ties: T, beyond: T) -> [T; 2] {
        match self.ties_first {
            true => [ties, beyond],
            false => [beyond, ties],
        }
    }
}

impl AccessPath {
    /// Takes keys off the ends of spans that the row comparisons of the residual exclude. All keys begin with `values`.
    pub(super) fn cut_ties(
        &self,
        spans: &mut [Span],
        values: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) {
        let terms = self.residual.iter().flat_map(conjuncts);
        for term in
            terms.filter(|it| matches!(it, Scalar::Or(_)) && self.codec.has_plain_keys(self.access))
        {
            // The comparison may begin with a column that has a value.
            for before in 0..=values.len() {
                for span in &mut *spans {
                    self.cut(span, term, &values[..before], params, ctx);
                }
            }
        }
    }

    /// Cuts by one term, if it compares the key columns behind those that have `values`.
    fn cut(
        &self,
        span: &mut Span,
        term: &Scalar,
        values: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<()> {
        let key = self.codec.key_columns(self.access).get(values.len())?;
        let order = OrderColumn {
            column: key.column?,
            ascending: !key.descending,
            nulls_first: key.nulls_first,
            texts: key.text_order(),
        };
        let halves = Halves::of(term, order, &is_bound_value)?;
        let ends = self.ends_by(halves.beyond, values.len(), params, ctx)?;
        let ([Bound::Excluded(tie), Bound::Unbounded] | [Bound::Unbounded, Bound::Excluded(tie)]) =
            ends
        else {
            return None;
        };
        let tied = [values, &[Some(tie).filter(|it| !it.is_null())?]].concat();
        let later = conjuncts(halves.ties).get(1)?;
        let ends = self.ends_by(later, tied.len(), params, ctx);
        let bounds =
            (ends.as_ref()).map_or([Bound::Unbounded; 2], |it| it.each_ref().map(Bound::as_ref));
        let mut ties = (self.codec).range_beside(&span.start, self.access, &tied, bounds);
        if ends.is_none() {
            self.cut(&mut ties, later, &tied, params, ctx)?;
        }
        match halves.ties_first {
            true => span.start = ties.start.max(span.start.clone()),
            false => span.end = ties.end.min(span.end.clone()),
        }
        Some(())
    }

    /// What a term leaves of the key's nth column. `None` also on errors, which come again if a row needs the value.
    fn ends_by(
        &self,
        term: &Scalar,
        at: usize,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Ends> {
        let key = self.codec.key_columns(self.access).get(at)?;
        let ends = bounds_on(term, (key.column?, key.text_order())).filter(|_| !term.waits())?;
        let bounds = ends.each_ref().map(Option::as_slice);
        evaluate_ends(bounds, Some(key), params, ctx).ok()?
    }
}
