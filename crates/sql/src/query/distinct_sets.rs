//! `GROUP BY DISTINCT`: each grouping set once (manual, section 7.2.4).

use datafusion::logical_expr::{Expr, GroupingSet};
use std::collections::BTreeSet;
use types::{Error, Result, SqlState};

/// PostgreSQL's bound, which holds before equal sets are left out.
const MAX_GROUPING_SETS: usize = 4096;

/// The plain keys of `groups`, and one list of the sets that the others give together, without those that group alike.
pub(super) fn each_once(groups: Vec<Expr>) -> Result<Vec<Expr>> {
    let is_set = |group: &Expr| matches!(group, Expr::GroupingSet(_));
    let (factors, mut plain): (Vec<_>, Vec<_>) = groups.into_iter().partition(is_set);
    // A set is the places of its keys in `keys`.
    let mut keys: Vec<&Expr> = Vec::new();
    let mut sets = vec![BTreeSet::new()];
    for factor in &factors {
        let own = sets_of(factor);
        if sets.len() * own.len() > MAX_GROUPING_SETS {
            return Err(Error::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                format!("too many grouping sets present (maximum {MAX_GROUPING_SETS})"),
            ));
        }
        let mut product = Vec::new();
        for set in own {
            let mut places = BTreeSet::new();
            for key in set.into_iter().filter(|key| !plain.contains(key)) {
                let known = keys.iter().position(|known| *known == key);
                places.insert(known.unwrap_or(keys.len()));
                keys.extend(known.is_none().then_some(key));
            }
            product.extend(sets.iter().map(|before| before | &places));
        }
        sets = product;
    }
    let sets = BTreeSet::from_iter(sets).into_iter().rev();
    let sets = sets.map(|set| set.into_iter().map(|at| keys[at].clone()).collect());
    if !keys.is_empty() {
        plain.push(Expr::GroupingSet(GroupingSet::GroupingSets(sets.collect())));
    } else if plain.is_empty() {
        plain.push(Expr::GroupingSet(GroupingSet::GroupingSets(vec![vec![]])));
    }
    Ok(plain)
}

fn sets_of(group: &Expr) -> Vec<Vec<&Expr>> {
    match group {
        Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => {
            sets.iter().map(Vec::from_iter).collect()
        }
        Expr::GroupingSet(GroupingSet::Rollup(keys)) => (0..=keys.len())
            .map(|count| Vec::from_iter(&keys[..count]))
            .collect(),
        Expr::GroupingSet(GroupingSet::Cube(keys)) => {
            let subset = |members: usize| {
                let chosen = (0..keys.len()).filter(|at| members >> at & 1 == 1);
                chosen.map(|at| &keys[at]).collect()
            };
            (0..1 << keys.len()).map(subset).collect()
        }
        key => vec![vec![key]],
    }
}
