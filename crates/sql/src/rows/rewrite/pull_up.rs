//! Computes the select list of a view or subquery after the joins, conditions and sorts around it, as PostgreSQL does.
//!
//! ```text
//!   Limit                         Limit
//!     Sort                          Compute: total
//!       Join                ──►       Sort
//!         customers                     Join
//!         Compute: total                  customers, orders, shops
//!           Join: orders, shops
//! ```
//!
//! So a cast fails only for a row of the result, a subquery runs only for those, and the view's tables are ordered together with the
//! query's. A value that a condition, a sort or a LATERAL query reads stays in its place.

use super::Slots;
use super::alternatives::with_restrictions;
use crate::rows::plan::Step;
use crate::rows::planner::Planner;
use crate::rows::relation::{Join, Kind, Member, Relation};
use crate::rows::value::{Computed, Slot, Value};
use crate::rows::with_stack;

/// A join takes in the members of another only up to so many: the search for their order grows with the square of their number.
const MAX_MEMBERS: usize = 10;

/// What a value would have to pass on its way up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Above {
    /// Only conditions and sorts.
    NoJoin,
    /// It may repeat the row.
    Join,
    /// It may also put NULLs in the row's place.
    LeftJoin,
}

struct Walk<'p, 'a> {
    planner: &'p mut Planner<'a>,
    /// The slots whose values stay in their places.
    pinned: Slots,
    /// Those of them that rows are sorted by.
    keys: Slots,
}

impl Planner<'_> {
    pub(super) fn pulled_up(&mut self, relation: Relation) -> Relation {
        let mut walk = Walk {
            planner: self,
            pinned: Slots::new(),
            keys: Slots::new(),
        };
        walk.whole(relation)
    }
}

impl Walk<'_, '_> {
    /// A relation that no value leaves.
    fn whole(&mut self, relation: Relation) -> Relation {
        let (slots, mut lists) = (relation.slots.clone(), Vec::new());
        let rest = self.part(relation, Above::NoJoin, &mut lists);
        lists.into_iter().fold(rest, |input, values| {
            let kind = Kind::Step(Step::Compute(values), Box::new(input));
            Relation::new(kind, slots.clone())
        })
    }

    /// The relation without the values that it adds to `lists`. A list may read earlier ones.
    fn part(&mut self, relation: Relation, above: Above, lists: &mut Vec<Computed>) -> Relation {
        with_stack(|| {
            let kind = match relation.kind {
                Kind::Step(Step::Compute(values), input) => {
                    let (moved, kept) = self.divided(values, &input, above);
                    let input = self.part(*input, above, lists);
                    lists.extend(Some(moved).filter(|it| !it.is_empty()));
                    if kept.is_empty() {
                        return input;
                    }
                    Kind::Step(Step::Compute(kept), Box::new(input))
                }
                Kind::Ordered(order, input) => {
                    self.pinned.extend(order.iter().map(|key| key.slot));
                    self.keys.extend(order.iter().map(|key| key.slot));
                    Kind::Ordered(order, Box::new(self.part(*input, above, lists)))
                }
                Kind::Barrier(input) => Kind::Barrier(Box::new(self.part(*input, above, lists))),
                Kind::Join(join) => Kind::Join(self.join(join, above, lists)),
                Kind::Step(step, input) => Kind::Step(step, Box::new(self.whole(*input))),
                Kind::Union(parts, columns) => {
                    let parts = parts.into_iter().map(|(part, own)| {
                        self.pin_alike(&columns, &own);
                        (self.whole(part), own)
                    });
                    Kind::Union(parts.collect(), columns)
                }
                Kind::Table { .. } | Kind::Catalog(_) | Kind::Source(..) => return relation,
            };
            Relation::new(kind, relation.slots)
        })
    }

    /// The values that move up, and those that stay.
    fn divided(
        &mut self,
        values: Computed,
        input: &Relation,
        above: Above,
    ) -> (Computed, Computed) {
        let (moved, kept): (Computed, Computed) = values
            .into_iter()
            .partition(|(slot, it)| !self.pinned.contains(slot) && may_pass(it, input, above));
        for (slot, value) in &kept {
            self.pinned.extend(&value.reads);
            if self.keys.contains(slot) && value.subqueries.is_empty() {
                let sorted = self.planner.made.sorted.entry(*slot);
                sorted.or_insert_with(|| value.scalar.clone());
            }
        }
        (moved, kept)
    }

    fn join(&mut self, mut join: Join, above: Above, lists: &mut Vec<Computed>) -> Join {
        let members = std::mem::take(&mut join.members);
        let on = members.iter().flat_map(|it| it.optional.iter().flatten());
        (self.pinned).extend(on.chain(&join.conditions).flat_map(|it| &it.reads));
        (self.pinned).extend(members.iter().flat_map(|it| &it.relation.reads));
        let is_single = members.len() == 1;
        for member in members {
            let here = match member.optional {
                Some(_) => Above::LeftJoin,
                None if is_single => Above::NoJoin,
                None => Above::Join,
            };
            let relation = self.part(member.relation, above.max(here), lists);
            join.members.push(Member { relation, ..member });
        }
        if is_single {
            join
        } else {
            with_restrictions(flattened(join))
        }
    }

    /// Conditions on the `columns` of a union reach those of a `part`.
    fn pin_alike(&mut self, columns: &[Slot], part: &[Slot]) {
        for (column, own) in columns.iter().zip(part) {
            if self.pinned.contains(column) {
                self.pinned.insert(*own);
            }
        }
    }
}

fn may_pass(value: &Value, input: &Relation, above: Above) -> bool {
    // A function in FROM is bound as such a value. It is not to be called again for each row that joins its own.
    let may_repeat = || value.reads_any(&input.slots) && !value.scalar.waits();
    match above {
        Above::NoJoin => true,
        Above::Join => may_repeat(),
        Above::LeftJoin => may_repeat() && value.only_passes_nulls(&input.slots),
    }
}

/// With the members of the joins among its own. Their conditions come first, as they may guard the others.
fn flattened(mut join: Join) -> Join {
    let mut count = join.members.len();
    let mut open = Vec::from_iter(join.members.drain(..).rev());
    while let Some(member) = open.pop() {
        match member.relation.kind {
            Kind::Join(inner)
                if !member.stays_whole && count + inner.members.len() - 1 <= MAX_MEMBERS =>
            {
                count = count + inner.members.len() - 1;
                open.extend(inner.members.into_iter().rev());
                join.conditions.splice(0..0, inner.conditions);
            }
            _ => join.members.push(member),
        }
    }
    join
}
