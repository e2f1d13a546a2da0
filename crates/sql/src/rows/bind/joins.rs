//! Joins and conditions.
//!
//! `x IN (SELECT y …)` and `EXISTS (… WHERE y = x)` become joins with the distinct values of `y`. The optimiser can then
//! begin with either side; where it begins with `x`, it looks for one row only.

use super::Bound;
use super::expressions::{hash_alike, part_of};
use crate::direct::folding::may_fold;
use crate::direct::{Scalar, implied};
use crate::query::nested::contains_subquery;
use crate::rows::plan::Step;
use crate::rows::planner::{Planned, Planner, Scope};
use crate::rows::relation::{Join, Kind, Member, Relation};
use crate::rows::value::{Conditions, Slot, Value};
use datafusion::common::NullEquality;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{self as logical, Expr, JoinType, LogicalPlan};
use std::sync::Arc;
use types::{Datum, SqlType};

impl Planner<'_> {
    pub(super) fn filter(&mut self, filter: &logical::Filter) -> Planned<Bound> {
        let (first, volatile) = (self.next_slot(), self.made.volatile);
        let (input, scope) = self.scoped(&filter.input)?;
        let (mut join, may_repeat) = (Join::of(input), volatile == self.made.volatile);
        for term in split_conjunction(&filter.predicate) {
            match term {
                Expr::Exists(it) if may_repeat && !it.negated => {
                    let (rows, _) = self.inside(&it.subquery.subquery, &scope)?;
                    self.semi_join(&mut join, rows)?;
                }
                Expr::InSubquery(it)
                    if may_repeat
                        && !it.negated
                        && !contains_subquery(&it.expr)
                        && has_plain_equality(&it.subquery.subquery) =>
                {
                    let operand = self.scalar(&it.expr, &scope)?;
                    let (rows, columns) = self.inside(&it.subquery.subquery, &scope)?;
                    join.conditions.push(Value::equality(columns[0], operand));
                    join.members.push(Member {
                        relation: self.over(rows, Step::Distinct(columns)),
                        optional: None,
                    });
                }
                _ => join.conditions.extend(self.conditions(term, &scope)?),
            }
        }
        Ok((self.since(first, Kind::Join(join)), scope.1))
    }

    /// Adds the condition that there is such a row.
    fn semi_join(&mut self, join: &mut Join, rows: Relation) -> Planned<()> {
        let rows = for_existence(rows);
        let own = rows.slots.clone();
        let mut inner = Join::of(rows);
        let is_link = |it: &mut Arc<Value>| {
            it.fixes(&own)
                .is_some_and(|(_, outer)| !outer.is_row_independent())
        };
        let links: Conditions = inner.conditions.extract_if(.., is_link).collect();
        let rest = Relation::new(Kind::Join(inner), own.clone());
        if rest.reads.is_empty() && !links.is_empty() {
            let keys = links
                .iter()
                .filter_map(|it| Some(it.fixes(&own)?.0))
                .collect();
            join.members.push(Member {
                relation: self.over(rest, Step::Distinct(keys)),
                optional: None,
            });
            join.conditions.extend(links);
        } else {
            join.conditions
                .push(self.exists(restricted(rest, links), false)?);
        }
        Ok(())
    }

    fn conditions(&mut self, condition: &Expr, scope: &Scope) -> Planned<Conditions> {
        let is_fixed = |value: &Scalar| {
            !value.any(&mut |it| matches!(it, Scalar::Column(slot) if scope.1.contains(slot)))
        };
        let mut all = Vec::new();
        for term in split_conjunction(condition) {
            let written = self.repeatable(|planner| planner.value(term, scope))?;
            for mut value in self.folded(written) {
                if value.subqueries.is_empty() {
                    let implied = implied::terms(&value.scalar, &is_fixed);
                    value.is_counted = !implied.is_empty();
                    all.extend(
                        implied
                            .into_iter()
                            .map(|it| Arc::new(Value::new(it, Vec::new()))),
                    );
                }
                all.push(Arc::new(value));
            }
        }
        Ok(all)
    }

    /// See [`crate::direct::folding`].
    fn folded(&mut self, condition: Value) -> Vec<Value> {
        if !may_fold(&condition.scalar) {
            return vec![condition];
        }
        let terms = self.judge().condition(&condition.scalar);
        let terms = terms.unwrap_or_else(|| vec![Scalar::Constant(Datum::Bool(false))]);
        // The sides of an equality keep their types.
        let value = |term| Value {
            is_hashable: condition.is_hashable,
            ..part_of(&condition, term)
        };
        terms.into_iter().map(value).collect()
    }

    pub(super) fn join(&mut self, join: &logical::Join) -> Planned<Bound> {
        let first = self.next_slot();
        let (left, left_scope) = self.repeatable(|planner| planner.scoped(&join.left))?;
        let (right, right_columns) = self.inside(&join.right, &left_scope)?;
        if let JoinType::LeftSemi | JoinType::LeftAnti = join.join_type {
            let right_scope = (Arc::clone(join.right.schema()), right_columns);
            let same = self.same_rows(join, &left_scope, &right_scope)?;
            let mut all = Join::of(left);
            all.conditions.push(self.exists(
                restricted(right, same),
                join.join_type == JoinType::LeftAnti,
            )?);
            return Ok((self.since(first, Kind::Join(all)), left_scope.1));
        }
        let scope = (
            Arc::clone(&join.schema),
            [left_scope.1, right_columns].concat(),
        );
        let conditions = join
            .filter
            .as_ref()
            .map(|it| self.conditions(it, &scope))
            .transpose()?
            .unwrap_or_default();
        let all = match (join.join_type, &join.on[..]) {
            (JoinType::Inner, []) => joined(left, right, conditions, false),
            (JoinType::Left, []) => joined(left, right, conditions, true),
            (JoinType::Right, []) => joined(right, left, conditions, true),
            _ => return Err("a full join"),
        };
        Ok((self.since(first, Kind::Join(all)), scope.1))
    }

    /// The conditions of INTERSECT and EXCEPT.
    fn same_rows(
        &mut self,
        join: &logical::Join,
        left: &Scope,
        right: &Scope,
    ) -> Planned<Conditions> {
        if join.filter.is_some() || join.null_equality != NullEquality::NullEqualsNull {
            return Err("a join of another kind");
        }
        let same = |(one, other): &(Expr, Expr)| {
            let sql_type = super::expressions::type_of(one, left)?;
            let (left, right) = (
                Box::new(self.scalar(one, left)?),
                Box::new(self.scalar(other, right)?),
            );
            let same = Scalar::Distinct {
                distinct: false,
                blank_padded: matches!(sql_type, SqlType::Char(_)),
                left,
                right,
            };
            Ok(Arc::new(Value {
                is_hashable: hash_alike(&sql_type, &sql_type),
                ..Value::new(same, Vec::new())
            }))
        };
        join.on.iter().map(same).collect()
    }

    pub(super) fn lateral_join(
        &mut self,
        left: &LogicalPlan,
        right: &LogicalPlan,
        is_left: bool,
    ) -> Planned<Bound> {
        let first = self.next_slot();
        let (left, scope) = self.repeatable(|planner| planner.scoped(left))?;
        let (right, columns) = self.inside(right, &scope)?;
        Ok((
            self.since(first, Kind::Join(joined(left, right, Vec::new(), is_left))),
            [scope.1, columns].concat(),
        ))
    }
}

fn joined(left: Relation, right: Relation, conditions: Conditions, is_left: bool) -> Join {
    let mut all = Join::of(left);
    if is_left {
        all.members.push(Member {
            relation: right,
            optional: Some(conditions),
        });
    } else {
        let right = Join::of(right);
        all.members.extend(right.members);
        all.conditions
            .extend(right.conditions.into_iter().chain(conditions));
    }
    all
}

fn restricted(relation: Relation, conditions: Conditions) -> (Relation, Vec<Slot>) {
    let slots = relation.slots.clone();
    let mut join = Join::of(relation);
    join.conditions.extend(conditions);
    (Relation::new(Kind::Join(join), slots), Vec::new())
}

/// Without the last steps that make no difference to whether there is a row.
fn for_existence(relation: Relation) -> Relation {
    match relation.kind {
        Kind::Step(Step::Compute(_) | Step::Distinct(_), input) | Kind::Ordered(_, input) => {
            for_existence(*input)
        }
        Kind::Step(Step::Limit(limit), input)
            if matches!(
                (&limit.skip, &limit.fetch),
                (None, Some(Scalar::Constant(Datum::Int8(1..))))
            ) =>
        {
            for_existence(*input)
        }
        _ => relation,
    }
}

fn has_plain_equality(query: &LogicalPlan) -> bool {
    let sql_type = crate::arrow_bridge::sql_type_of(query.schema().field(0));
    hash_alike(&sql_type, &sql_type) && !matches!(sql_type, SqlType::Char(_))
}
