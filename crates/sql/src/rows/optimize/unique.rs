//! Which relations have one row at most, by their keys and not by estimates.

use super::scans::{as_term, is_single};
use crate::direct::choice::matching;
use crate::direct::{AccessPath, Scalar};
use crate::rows::plan::{Limit, Step};
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::{Conditions, Value};
use std::sync::Arc;
use types::Datum;

/// Whether at most one of its rows can meet the conditions.
pub fn has_one_row(mut relation: &Relation, mut conditions: Conditions) -> bool {
    loop {
        relation = match &relation.kind {
            Kind::Table { .. } => return names_one_row(relation, &conditions),
            Kind::Step(Step::Distinct(keys) | Step::Group { keys, .. }, _) => {
                let fixed = conditions.iter().filter_map(|it| it.fixes(&relation.slots));
                let fixed = Vec::from_iter(fixed.map(|(slot, _)| slot));
                return keys.iter().all(|key| fixed.contains(key));
            }
            Kind::Step(
                Step::Limit(Limit {
                    fetch: Some(Scalar::Constant(Datum::Int8(1))),
                    ties: None,
                    gives_skipped: false,
                    ..
                }),
                _,
            ) => return true,
            Kind::Step(Step::Compute(values), input) => {
                // Below this step its values would be taken for those of an outer row.
                conditions.retain(|it| !it.reads_one_of(values));
                input
            }
            Kind::Ordered(_, input) | Kind::Barrier(input) => input,
            Kind::Join(join) => match &join.members[..] {
                [] => return true,
                [only] if only.optional.is_none() => {
                    conditions.extend(join.conditions.iter().cloned());
                    &only.relation
                }
                _ => return false,
            },
            _ => return false,
        };
    }
}

/// Whether the conditions give a value for each column of a unique key of the table.
fn names_one_row(table: &Relation, conditions: &[Arc<Value>]) -> bool {
    let Kind::Table { codec, family, .. } = &table.kind else {
        return false;
    };
    let terms = Vec::from_iter(conditions.iter().map(|it| as_term(it, table)));
    let pruned = |family| super::partitions::pruned(family, table, conditions, &[]);
    let mut paths = codec.usable_accesses().filter_map(|access| {
        Some(AccessPath {
            access,
            locator: matching(codec, access, &terms, &[])?.locator,
            partitions: family.as_ref().map(pruned),
            ..AccessPath::whole(Arc::clone(codec), None)
        })
    });
    paths.any(|path| is_single(&path))
}
