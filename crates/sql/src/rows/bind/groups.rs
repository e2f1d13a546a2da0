//! Groupings and their aggregates.

use super::expressions::type_of;
use super::{Bound, Computed};
use crate::direct::Scalar;
use crate::functions::aggregates::{self, RowAggregate};
use crate::rows::plan::{Aggregate, GroupingSets, Step};
use crate::rows::planner::{Origin, Planned, Planner, Scope};
use crate::rows::relation::Relation;
use crate::rows::value::Value;
use datafusion::logical_expr::{self as logical, Expr, GroupingSet};
use std::sync::Arc;
use types::SqlType;

const AGGREGATE: &str = "an aggregate of another kind";

impl Planner<'_> {
    pub(super) fn group(&mut self, group: &logical::Aggregate) -> Planned<Bound> {
        if let [Expr::GroupingSet(sets)] = &group.group_expr[..] {
            return self.grouping_sets(group, sets);
        }
        let (input, scope) = self.scoped(&group.input)?;
        let (input, keys) = self.project(input, &group.group_expr, &scope)?;
        let mut aggregates: Vec<Aggregate> = group
            .aggr_expr
            .iter()
            .map(|it| self.aggregate(it, &scope))
            .collect::<Planned<_>>()?;
        let mut input = self.with_calls_apart(input, &mut aggregates);
        if let ([], [only]) = (&keys[..], &aggregates[..]) {
            input = self.with_extreme_parts(input, only);
        }
        let columns = keys
            .iter()
            .copied()
            .chain(aggregates.iter().map(|it| it.slot))
            .collect();
        Ok((
            self.over(
                input,
                Step::Group {
                    keys,
                    aggregates: aggregates.into(),
                    sorted_by: None,
                },
            ),
            columns,
        ))
    }

    fn grouping_sets(
        &mut self,
        group: &logical::Aggregate,
        written: &GroupingSet,
    ) -> Planned<Bound> {
        let exprs: Vec<Expr> = written.distinct_expr().into_iter().cloned().collect();
        let (input, scope) = self.scoped(&group.input)?;
        let (input, keys) = self.project(input, &exprs, &scope)?;
        let mut columns = self.slots_like(&keys);
        let mut all = GroupingSets {
            keys: keys.into_iter().zip(columns.iter().copied()).collect(),
            sets: sets_of(written, &exprs)?,
            aggregates: Vec::new(),
            masks: Vec::new(),
        };
        // DataFusion's number of the set, which no bound plan reads.
        columns.push(self.slot(SqlType::Int8, Origin::Computed));
        for expr in &group.aggr_expr {
            match expr.clone().unalias() {
                Expr::AggregateFunction(call) if call.func.name() == "grouping" => {
                    let slot = self.slot(SqlType::Int4, Origin::Computed);
                    all.masks.push((slot, places(&call.params.args, &exprs)?));
                    columns.push(slot);
                }
                _ => {
                    let aggregate = self.aggregate(expr, &scope)?;
                    columns.push(aggregate.slot);
                    all.aggregates.push(aggregate);
                }
            }
        }
        let input = self.with_calls_apart(input, &mut all.aggregates);
        Ok((self.over(input, Step::GroupingSets(Arc::new(all))), columns))
    }

    /// Calls get steps of their own below a grouping, which can be pulled: first those of filters, then those of arguments.
    fn with_calls_apart(&mut self, input: Relation, aggregates: &mut [Aggregate]) -> Relation {
        let calls_routines = self.made.calls_routines;
        let has_calls = |it: &Value| {
            it.acts || it.scalar.waits() || calls_routines && !it.subqueries.is_empty()
        };
        let (mut filters, mut arguments) = (Vec::new(), Vec::new());
        for aggregate in aggregates {
            let own: Computed = (aggregate.inputs)
                .extract_if(.., |(_, it)| has_calls(it))
                .collect();
            let filter = (aggregate.filter).take_if(|it| has_calls(it) || !own.is_empty());
            let Some(filter) = filter else {
                arguments.extend(own);
                continue;
            };
            let is_taken = self.slot(SqlType::Bool, Origin::Computed);
            filters.push((is_taken, Arc::new(filter)));
            aggregate.filter = Some(Value::new(Scalar::Column(is_taken), Vec::new()));
            arguments.extend(own.into_iter().map(|(slot, value)| {
                let taken = Scalar::Case {
                    operand: None,
                    blank_padded: false,
                    branches: vec![(Scalar::Column(is_taken), value.scalar.clone())],
                    otherwise: None,
                };
                (slot, Arc::new(super::guarded(taken, &value.subqueries)))
            }));
        }
        let filtered = self.over(input, Step::Compute(filters));
        self.over(filtered, Step::Compute(arguments))
    }

    fn aggregate(&mut self, expr: &Expr, scope: &Scope) -> Planned<Aggregate> {
        let call = match expr {
            Expr::Alias(alias) => return self.aggregate(&alias.expr, scope),
            Expr::AggregateFunction(call) if call.params.null_treatment.is_none() => call,
            _ => return Err(AGGREGATE),
        };
        let (returns, mut inputs) = (type_of(expr, scope)?, Vec::new());
        let is_distinct = call.params.distinct || aggregates::is_distinct(&call.func);
        // `json` has no order. It is told apart by the value that it was made of, which is the key of ORDER BY.
        if is_distinct
            && returns == SqlType::Json
            && (call.params.args.len() > 1 || call.params.order_by.is_empty())
        {
            return Err(AGGREGATE);
        }
        let filter = call.params.filter.as_ref();
        let filter = filter.map(|it| self.value(it, scope)).transpose()?;
        let arguments = self.slots_of(&call.params.args, scope, &mut inputs)?;
        // A key that repeats an argument has its value, also if that is volatile.
        let known = Vec::from_iter(call.params.args.iter().zip(arguments.iter().copied()));
        Ok(Aggregate {
            name: call.func.name().into(),
            function: RowAggregate::of(&call.func, returns.clone()).ok_or(AGGREGATE)?,
            filter,
            order: self.order_of(&call.params.order_by, &known, scope, &mut inputs)?,
            arguments,
            is_distinct,
            slot: self.slot(returns, Origin::Computed),
            inputs,
        })
    }
}

/// Each set as the places of its keys among all `keys`.
fn sets_of(written: &GroupingSet, keys: &[Expr]) -> Planned<Vec<Vec<usize>>> {
    let count = keys.len();
    let subset = |members: usize| {
        (0..count)
            .filter(|at| members >> (count - 1 - at) & 1 == 1)
            .collect()
    };
    match written {
        GroupingSet::Rollup(_) => Ok((0..=count).rev().map(|end| (0..end).collect()).collect()),
        GroupingSet::Cube(_) => Ok((0..1 << count).rev().map(subset).collect()),
        GroupingSet::GroupingSets(sets) => sets.iter().map(|set| places(set, keys)).collect(),
    }
}

fn places(some: &[Expr], keys: &[Expr]) -> Planned<Vec<usize>> {
    let place = |expr| keys.iter().position(|key| key == expr).ok_or(AGGREGATE);
    some.iter().map(place).collect()
}
