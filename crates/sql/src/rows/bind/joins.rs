//! Joins and conditions.
//!
//! `x IN (SELECT y …)` and `EXISTS (… WHERE y = x)` become joins with the distinct values of `y`. The optimiser can then
//! begin with either side; where it begins with `x`, it looks for one row only.

use super::Bound;
use super::expressions::hash_alike;
use super::guards::guarded;
use super::volatile::REPEATED;
use crate::direct::Scalar;
use crate::direct::folding::may_fold;
use crate::query::nested::contains_subquery;
use crate::query::term_order::Risk;
use crate::query::term_order::factored;
use crate::rows::optimize::Demand;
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
        let first = self.next_slot();
        let (input, scope) = self.scoped(&filter.input)?;
        self.meeting(first, input, &filter.predicate, scope)
    }

    /// The rows of an input that meet a condition. `first`: the first slot that was made for it.
    fn meeting(
        &mut self,
        first: Slot,
        input: Relation,
        condition: &Expr,
        scope: Scope,
    ) -> Planned<Bound> {
        if input.acts && self.only_keeps_calls(condition, &scope) {
            return Ok((restricted(input, Vec::new()).0, scope.1));
        }
        let (may_repeat, is_closed) = (
            !self.is_volatile(&input) && !input.acts_itself(),
            input.reads.is_empty(),
        );
        let terms = split_conjunction(condition);
        let mut join = match terms.iter().any(|it| is_unknown_comparison(it)) {
            true => Join::around(input),
            false => Join::of(input),
        };
        let mut volatile = Vec::new();
        for term in terms {
            match term {
                Expr::Exists(it) if may_repeat && !it.negated => {
                    let bound = self.inside(&it.subquery.subquery, &scope)?;
                    match self.is_volatile(&bound.0) || bound.0.acts {
                        true => volatile.push(self.exists(bound, false)?),
                        false => self.semi_join(&mut join, bound.0)?,
                    }
                }
                Expr::InSubquery(it)
                    if may_repeat
                        && !it.negated
                        && !contains_subquery(&it.expr)
                        && !it.expr.is_volatile()
                        && has_plain_equality(&it.subquery.subquery) =>
                {
                    let operand = self.scalar(&it.expr, &scope)?;
                    let bound = self.inside(&it.subquery.subquery, &scope)?;
                    self.join_values(&mut join, operand, bound)?;
                }
                _ => join
                    .conditions
                    .extend(self.conditions(Some(term), &scope, &mut volatile)?),
            }
        }
        let rows = self.over(self.since(first, Kind::Join(join)), Step::Filter(volatile));
        // This may be the condition of a join, whose side must not draw again for each outer row.
        if !may_repeat && is_closed && !rows.reads.is_empty() {
            return Err(REPEATED);
        }
        Ok((rows, scope.1))
    }

    /// Adds the condition that the operand is among these values.
    fn join_values(&mut self, join: &mut Join, operand: Scalar, mut values: Bound) -> Planned<()> {
        if self.is_volatile(&values.0) || values.0.acts {
            if !values.0.reads.is_empty() {
                return Err(REPEATED);
            }
            let output = self.run_once(values, Demand::ALL)?;
            values = self.reader(&output, true);
        }
        let (rows, columns) = values;
        join.conditions.push(Value::equality(columns[0], operand));
        join.members
            .push(Member::new(self.over(rows, Step::Distinct(columns)), None));
        Ok(())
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
            join.members
                .push(Member::new(self.over(rest, Step::Distinct(keys)), None));
            join.conditions.extend(links);
        } else {
            join.conditions
                .push(self.exists(restricted(rest, links), false)?);
        }
        Ok(())
    }

    /// The terms that the optimiser may move. The others are added to `volatile`.
    pub(super) fn conditions(
        &mut self,
        condition: Option<&Expr>,
        scope: &Scope,
        volatile: &mut Conditions,
    ) -> Planned<Conditions> {
        let is_fixed = |value: &Scalar| {
            !value.any(&mut |it| matches!(it, Scalar::Column(slot) if scope.1.contains(slot)))
        };
        let mut all = Vec::new();
        for term in condition
            .into_iter()
            .flat_map(split_conjunction)
            .flat_map(factored)
        {
            let first = self.next_slot();
            let written = self.value(&term, scope)?;
            if written.acts || self.draws_since(first) {
                volatile.push(Arc::new(written));
                continue;
            }
            for value in self.folded(written) {
                all.extend(value.with_implied(&is_fixed));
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
            risk: condition.risk,
            ..guarded(term, &condition.subqueries)
        };
        terms.into_iter().map(value).collect()
    }

    /// Both sides of a join. The right one is volatile only if it reads the left one.
    fn sides(
        &mut self,
        left: &LogicalPlan,
        right: &LogicalPlan,
    ) -> Planned<(Relation, Scope, Bound)> {
        let (left, (schema, columns)) = self.scoped(left)?;
        let (left, columns) = self.steady((left, columns))?;
        let scope = (schema, columns);
        let mut right = self.inside(right, &scope)?;
        if !right.0.reads.iter().any(|slot| left.slots.contains(slot)) {
            right = self.steady(right)?;
        }
        Ok((left, scope, right))
    }

    pub(super) fn join(&mut self, join: &logical::Join) -> Planned<Bound> {
        let first = self.next_slot();
        let (left, left_scope, (right, right_columns)) = self.sides(&join.left, &join.right)?;
        if join.join_type == JoinType::Full && join.on.is_empty() {
            return self.full_join(first, join, [(left, left_scope.1), (right, right_columns)]);
        }
        if let JoinType::LeftSemi | JoinType::LeftAnti = join.join_type {
            if right.acts {
                return Err(REPEATED);
            }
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
        if let (JoinType::Inner, [], Some(on)) = (join.join_type, &join.on[..], &join.filter)
            && split_conjunction(on)
                .iter()
                .any(|it| matches!(it, Expr::Exists(_) | Expr::InSubquery(_)))
        {
            let pairs = self.since(
                first,
                Kind::Join(self.joined(left, right, Vec::new(), false)),
            );
            return self.meeting(first, pairs, on, scope);
        }
        let mut volatile = Vec::new();
        let conditions = self.conditions(join.filter.as_ref(), &scope, &mut volatile)?;
        let all = match (join.join_type, &join.on[..]) {
            (JoinType::Inner, []) => self.joined(left, right, conditions, false),
            _ if !volatile.is_empty() => return Err(REPEATED),
            // What WHERE says of the other side's keys would not spare it any calls.
            (JoinType::Left, _)
                if right.acts_itself() && right.reads.is_empty() && !conditions.is_empty() =>
            {
                return Err(REPEATED);
            }
            (JoinType::Right, _) if left.acts_itself() => return Err(REPEATED),
            (JoinType::Left, []) => self.joined(left, right, conditions, true),
            (JoinType::Right, []) => self.joined(right, left, conditions, true),
            _ => return Err("a join of another kind"),
        };
        let all = self.since(first, Kind::Join(all));
        Ok((self.over(all, Step::Filter(volatile)), scope.1))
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
                risk: Risk::of(one).max(Risk::of(other)),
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
        let (left, scope, (right, columns)) = self.sides(left, right)?;
        Ok((
            self.since(
                first,
                Kind::Join(self.joined(left, right, Vec::new(), is_left)),
            ),
            [scope.1, columns].concat(),
        ))
    }

    pub(super) fn joined(
        &self,
        left: Relation,
        right: Relation,
        conditions: Conditions,
        is_left: bool,
    ) -> Join {
        let members = if self.is_volatile(&right) || right.acts && !right.reads.is_empty() {
            Join::around
        } else {
            Join::of
        };
        let mut all = members(left);
        if is_left {
            all.members.push(Member::new(right, Some(conditions)));
        } else {
            let right = members(right);
            all.members.extend(right.members);
            all.conditions
                .extend(right.conditions.into_iter().chain(conditions));
        }
        all
    }
}

/// Whether it asks if a comparison is NULL, as NOT IN of a row does. No index helps with that, so a join below it stays whole and
/// its rows can be kept for all outer rows.
fn is_unknown_comparison(term: &Expr) -> bool {
    matches!(term, Expr::IsNull(operand) if matches!(**operand, Expr::BinaryExpr(_)))
}

pub(super) fn restricted(relation: Relation, conditions: Conditions) -> (Relation, Vec<Slot>) {
    let slots = relation.slots.clone();
    let mut join = Join::of(relation);
    join.conditions.extend(conditions);
    (Relation::new(Kind::Join(join), slots), Vec::new())
}

/// Without the last steps that make no difference to whether there is a row.
pub(super) fn for_existence(relation: Relation) -> Relation {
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
