//! OFFSET, LIMIT and WITH TIES.

use super::kept::are_same;
use super::{Consumer, Execution, Flow};
use crate::context::StatementContext;
use crate::direct::{Scalar, limits};
use crate::rows::plan::{Limit, Node};
use std::ops::Range;
use types::{Datum, Result, Row, SqlType};

/// How far a LIMIT has come.
pub(super) struct Counter {
    /// The numbers of the rows that it lets through.
    wanted: Range<usize>,
    seen: usize,
    /// Under WITH TIES, of the last of those.
    last: Row,
}

impl Counter {
    pub fn new(wanted: Range<usize>) -> Counter {
        let (seen, last) = (0, Row::new());
        Counter { wanted, seen, last }
    }

    pub fn wants_more(&self, limit: &Limit) -> bool {
        !self.wanted.is_empty() && (self.seen < self.wanted.end || limit.ties.is_some())
    }

    /// Whether the present row goes on. `None`: nor does a later one.
    #[inline]
    pub fn passes(&mut self, limit: &Limit, slots: &[Datum], types: &[SqlType]) -> Option<bool> {
        self.seen += 1;
        if let Some(ties) = &limit.ties {
            if self.seen == self.wanted.end {
                self.last.extend(ties.iter().map(|it| slots[*it].clone()));
            } else if !are_same(ties, &self.last, slots, types) {
                return None;
            }
        }
        Some(self.seen > self.wanted.start)
    }
}

/// The numbers of the rows that it lets through.
pub(super) fn range_of(
    limit: &Limit,
    slots: &[Datum],
    ctx: &StatementContext,
) -> Result<Range<usize>> {
    let [skip, fetch] = [&limit.skip, &limit.fetch].map(|it| {
        it.as_ref()
            .map(|it| it.eval(slots, slots, ctx).map(Scalar::Constant))
            .transpose()
    });
    let (skip, fetch) = limits(skip?.as_ref(), fetch?.as_ref(), &[], ctx)?;
    let first = if limit.gives_skipped { 0 } else { skip };
    Ok(first..skip.saturating_add(fetch.unwrap_or(usize::MAX)))
}

impl<'e> Execution<'e> {
    pub(super) fn limit(
        &mut self,
        limit: &Limit,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        self.compute(&limit.inputs)?;
        let mut counter = Counter::new(range_of(limit, &self.slots, self.ctx)?);
        if !counter.wants_more(limit) {
            return Ok(());
        }
        self.run_while(input, &mut |it| {
            match counter.passes(limit, &it.slots, it.types) {
                Some(true) => consumer(it)?,
                Some(false) => {}
                None => return Ok(false),
            }
            Ok(counter.wants_more(limit))
        })
    }
}
