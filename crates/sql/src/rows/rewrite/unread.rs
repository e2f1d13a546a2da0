//! Takes out the values, aggregates and windows that are not read, and the left joins that neither add a column nor repeat a row.

use super::Slots;
use crate::rows::optimize::has_one_row;
use crate::rows::plan::Step;
use crate::rows::relation::{Join, Kind, Member, Relation};
use crate::rows::value::Slot;
use crate::rows::with_stack;

/// `read`: the slots that are read above the relation. Those that it reads itself are added.
pub(super) fn removed(relation: Relation, read: &mut Slots) -> Relation {
    let below = |input: Relation, read: &mut Slots| with_stack(|| removed(input, read));
    let mut own = Vec::new();
    let kind = match relation.kind {
        Kind::Step(step, input) => {
            let Some(step) = read_part(step, read) else {
                return below(*input, read);
            };
            step.collect_reads(&mut own);
            read.extend(own);
            Kind::Step(step, Box::new(below(*input, read)))
        }
        Kind::Ordered(order, input) => {
            read.extend(order.iter().map(|key| key.slot));
            Kind::Ordered(order, Box::new(below(*input, read)))
        }
        Kind::Barrier(input) => Kind::Barrier(Box::new(below(*input, read))),
        Kind::Join(join) => Kind::Join(with_stack(|| read_members(join, read))),
        Kind::Union(parts, columns) => {
            let places = (0..columns.len()).filter(|at| read.contains(&columns[*at]));
            let places = Vec::from_iter(places);
            let kept = |all: &[Slot]| Vec::from_iter(places.iter().map(|at| all[*at]));
            let parts = parts.into_iter().map(|(part, columns)| {
                let columns = kept(&columns);
                read.extend(&columns);
                (below(part, read), columns)
            });
            Kind::Union(parts.collect(), kept(&columns))
        }
        Kind::Table { .. } | Kind::Catalog(_) | Kind::Source(..) => {
            read.extend(&relation.reads);
            return relation;
        }
    };
    Relation::new(kind, relation.slots)
}

/// `None`: its input will do.
fn read_part(mut step: Step, read: &Slots) -> Option<Step> {
    match &mut step {
        Step::Compute(values) => {
            values.retain(|(slot, _)| read.contains(slot));
            if values.is_empty() {
                return None;
            }
        }
        Step::Window { window, .. } if !read.contains(&window.slot) => return None,
        Step::Group { aggregates, .. } if aggregates.iter().any(|it| !read.contains(&it.slot)) => {
            let kept = aggregates.iter().filter(|it| read.contains(&it.slot));
            *aggregates = kept.cloned().collect();
        }
        _ => {}
    }
    Some(step)
}

/// A member reads only those before it, so the last one is judged first.
fn read_members(mut join: Join, read: &mut Slots) -> Join {
    read.extend(join.conditions.iter().flat_map(|it| &it.reads));
    for member in std::mem::take(&mut join.members).into_iter().rev() {
        let relation = member.relation;
        if let Some(on) = &member.optional {
            let is_read = read.range(relation.slots.clone()).next().is_some();
            if !is_read && has_one_row(&relation, on.clone()) {
                continue;
            }
            read.extend(on.iter().flat_map(|it| &it.reads));
        }
        let relation = removed(relation, read);
        join.members.push(Member { relation, ..member });
    }
    join.members.reverse();
    join
}
