//! What an OR over several members of a join says of each one.
//!
//! `a.x = 1 AND b.y = 2 OR a.x = 3 AND b.y = 4` can be tested only once both have a row. But `a.x = 1 OR a.x = 3` follows from it, and
//! can take an index.

use crate::direct::Scalar;
use crate::direct::access::conjuncts;
use crate::query::term_order::Risk;
use crate::rows::relation::{Join, Member};
use crate::rows::value::{Conditions, Value, reads_any};
use std::sync::Arc;

/// The join with such conditions, each before the OR that it follows from.
pub(super) fn with_restrictions(mut join: Join) -> Join {
    for condition in std::mem::take(&mut join.conditions) {
        let derived = restrictions(&condition, &join.members);
        if derived.is_empty() {
            join.conditions.push(condition);
            continue;
        }
        join.conditions.extend(derived);
        join.conditions.push(Arc::new(Value {
            is_counted: true,
            ..Arc::unwrap_or_clone(condition)
        }));
    }
    join
}

fn restrictions(condition: &Value, members: &[Member]) -> Conditions {
    let Scalar::Or(alternatives) = &condition.scalar else {
        return Vec::new();
    };
    let ranges = members.iter().map(|it| &it.relation.slots);
    let joins = |term: &Scalar| ranges.clone().filter(|it| reads_any(term, it)).count() > 1;
    // The estimate of a join would be lost if its condition were among the terms.
    if !condition.subqueries.is_empty()
        || !joins(&condition.scalar)
        || alternatives.iter().flat_map(conjuncts).any(joins)
    {
        return Vec::new();
    }
    // Its first terms have given a condition already.
    let first = alternatives.first().and_then(|it| conjuncts(it).first());
    let first = first.filter(|_| condition.is_counted);
    let open = ranges.filter(|own| first.is_none_or(|it| !reads_any(it, own)));
    let derived = open.filter_map(|own| {
        let is_own = |it: &&Scalar| {
            reads_any(it, own) && (condition.risk < Risk::Any || it.only_compares(own))
        };
        let own_part = |alternative: &Scalar| {
            let mut terms = Vec::from_iter(conjuncts(alternative).iter().filter(is_own).cloned());
            match terms.len() {
                0 | 1 => terms.pop(),
                _ => Some(Scalar::And(terms)),
            }
        };
        let any = Scalar::Or(alternatives.iter().map(own_part).collect::<Option<_>>()?);
        Some(
            condition
                .restated(any, Vec::new())
                .with_implied(&|it| !reads_any(it, own)),
        )
    });
    derived.flatten().collect()
}
