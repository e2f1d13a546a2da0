//! What `@?` and `@@` ask of the terms of a `jsonb`: the scalars that a path must find equal to a literal, at the end of known keys.
//!
//! A path may pass through arrays that it does not name, so these are prefixes of terms.

use super::Operator;
use super::json::Way;
use super::query::{Builder, Query};
use types::packed::jsonpath::{Comparison, Expr, JsonPath, Predicate, Step};

pub(super) fn query(operator: Operator, path: &JsonPath, builder: &mut Builder) -> Query {
    builder.is_exact = false;
    match (operator, &path.expr) {
        (Operator::Matches, Expr::Predicate(predicate)) => when_true(predicate, None, builder),
        (_, expr) => {
            let mut required = Vec::new();
            follow(expr, None, &mut required, builder);
            builder.all(required)
        }
    }
}

/// `current`: the keys that lead to `@`, if they are known. Paths have a bounded height.
fn when_true(predicate: &Predicate, current: Option<&Way>, builder: &mut Builder) -> Query {
    let mut required = Vec::new();
    match predicate {
        Predicate::And(a, b) => required.extend([a, b].map(|it| when_true(it, current, builder))),
        Predicate::Or(a, b) => {
            let parts = [a, b].map(|it| when_true(it, current, builder));
            return builder.any(parts.into());
        }
        Predicate::Compare(Comparison::Equal, expr, Expr::Literal(scalar))
        | Predicate::Compare(Comparison::Equal, Expr::Literal(scalar), expr) => {
            if let Some(way) = follow(expr, current, &mut required, builder) {
                let mut start = Vec::new();
                way.term(scalar, &mut start);
                required.push(builder.prefix(&start));
            }
        }
        Predicate::Exists(expr) => {
            follow(expr, current, &mut required, builder);
        }
        _ => {}
    }
    builder.all(required)
}

/// Adds what must hold if the expression has any item. Returns the keys that lead to its items, if they are known.
fn follow(
    expr: &Expr,
    current: Option<&Way>,
    required: &mut Vec<Query>,
    builder: &mut Builder,
) -> Option<Way> {
    let (start, steps) = match expr {
        Expr::Root => return Some(Way::default()),
        Expr::Current => return current.cloned(),
        Expr::Access(start, steps) => (start, steps),
        _ => return None,
    };
    let mut way = follow(start, current, required, builder);
    for step in steps {
        match step {
            Step::Member(key) => way.iter_mut().for_each(|way| way.enter(key)),
            Step::AllElements | Step::Elements(_) => {}
            Step::Filter(predicate) => required.push(when_true(predicate, way.as_ref(), builder)),
            Step::AllMembers | Step::Descendants(..) | Step::Method(..) => way = None,
        }
    }
    way
}
