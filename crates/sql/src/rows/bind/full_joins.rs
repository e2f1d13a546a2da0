//! FULL JOIN: a left join, and then the right side's rows that have no partner.
//!
//! Each side runs once, once in each round of a recursion, or once for each row of a query around it that it reads. Its rows are kept for both halves.

use super::Bound;
use super::joins::restricted;
use crate::direct::Scalar;
use crate::rows::optimize::Demand;
use crate::rows::plan::{Output, Step};
use crate::rows::planner::{Planned, Planner};
use crate::rows::relation::{Join, Kind};
use crate::rows::value::{Conditions, Slot, Value};
use datafusion::logical_expr as logical;
use std::sync::Arc;
use types::Datum;

impl Planner<'_> {
    /// `first`: the first slot that was made for the sides.
    pub(super) fn full_join(
        &mut self,
        first: Slot,
        join: &logical::Join,
        sides: [Bound; 2],
    ) -> Planned<Bound> {
        let may_be_kept =
            |(side, _): &Bound| side.reads.is_empty() || !side.acts && !self.is_volatile(side);
        if !sides.iter().all(may_be_kept) {
            return Err("a full join whose side is volatile and reads an outer row");
        }
        // No condition reaches the sides, so they would make too many calls.
        if sides.iter().any(|(side, _)| side.acts_itself()) {
            return Err(super::REPEATED);
        }
        let [left, right] = sides.map(|side| match side.0.reads.is_empty() {
            true => self.run_once(side, Demand::ALL),
            false => self.run_again(side, Demand::ALL),
        });
        let sides = [left?, right?];
        let halves = vec![
            self.left_half(join, &sides)?,
            self.without_partners(join, &sides)?,
        ];
        let columns = self.slots_like(&halves[0].1);
        Ok((
            self.since(first, Kind::Union(halves, columns.clone())),
            columns,
        ))
    }

    fn left_half(
        &mut self,
        join: &logical::Join,
        [left, right]: &[Arc<Output>; 2],
    ) -> Planned<Bound> {
        let first = self.next_slot();
        let (left, right) = (self.reader(left, true), self.reader(right, true));
        let on = self.on(join, &left, &right)?;
        let both = self.joined(left.0, right.0, on, true);
        Ok((
            self.since(first, Kind::Join(both)),
            [left.1, right.1].concat(),
        ))
    }

    fn without_partners(
        &mut self,
        join: &logical::Join,
        [left, right]: &[Arc<Output>; 2],
    ) -> Planned<Bound> {
        let first = self.next_slot();
        let (left, right) = (self.reader(left, false), self.reader(right, false));
        let on = self.on(join, &left, &right)?;
        let mut alone = Join::of(right.0);
        alone
            .conditions
            .push(self.exists(restricted(left.0, on), true)?);
        let alone = self.since(first, Kind::Join(alone));
        let missing = self.slots_like(&left.1);
        let null = Arc::new(Value::new(Scalar::Constant(Datum::Null), Vec::new()));
        let nulls = missing.iter().map(|slot| (*slot, Arc::clone(&null)));
        Ok((
            self.over(alone, Step::Compute(nulls.collect())),
            [missing, right.1].concat(),
        ))
    }

    fn on(&mut self, join: &logical::Join, left: &Bound, right: &Bound) -> Planned<Conditions> {
        let scope = (Arc::clone(&join.schema), [&left.1[..], &right.1].concat());
        // Each half has its own copy of the condition, and they must agree.
        self.repeatable(|planner| planner.conditions(join.filter.as_ref(), &scope, &mut Vec::new()))
    }
}
