//! The expressions of pulled nodes. All those of one step are evaluated together, since they may have copies of one call.

use super::Pulling;
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::rows::calls::{has_acting_call, rows_needed};
use crate::rows::plan::{Limit, Output};
use crate::rows::run::sources::Set;
use crate::rows::run::{Draws, Execution, Flow, range_of};
use crate::rows::value::{Asked, Slot, Subquery, Test, Value};
use crate::waiting::settled_in_row;
use std::ops::Range;
use std::sync::Arc;
use types::{Datum, Result, Row};

impl<'p> Pulling<'_, 'p> {
    pub(super) async fn compute(&mut self, values: &'p [(Slot, Arc<Value>)]) -> Flow {
        let ctx = self.begin_row();
        for (slot, value) in values {
            self.carried.slots[*slot] = self.evaluate(value, &ctx, eval).await?;
        }
        self.contexts.push(ctx);
        Ok(())
    }

    pub(super) async fn row_of(&mut self, values: &'p [Value]) -> Flow<Row> {
        let (ctx, mut row) = (self.begin_row(), Row::new());
        for value in values {
            row.push(self.evaluate(value, &ctx, eval).await?);
        }
        self.contexts.push(ctx);
        Ok(row)
    }

    pub(super) async fn sets_of(&mut self, values: &'p [(Slot, Arc<Value>)]) -> Flow<Vec<Set>> {
        let (ctx, mut sets) = (self.begin_row(), Vec::new());
        for (_, value) in values {
            sets.push(self.evaluate(value, &ctx, Set::of).await?);
        }
        self.contexts.push(ctx);
        Ok(sets)
    }

    pub(super) async fn meets(&mut self, conditions: &'p [Arc<Value>]) -> Flow<bool> {
        let (ctx, mut is_met) = (self.begin_row(), true);
        for condition in conditions {
            is_met = is_met && self.evaluate(condition, &ctx, holds).await?;
        }
        self.contexts.push(ctx);
        Ok(is_met)
    }

    pub(super) async fn range(&mut self, limit: &'p Limit) -> Flow<Range<usize>> {
        self.compute(&limit.inputs).await?;
        let (ctx, slots) = (self.begin_row(), &self.carried.slots);
        let range = settled_in_row(&ctx, |ctx| range_of(limit, slots, ctx)).await?;
        self.contexts.push(ctx);
        Ok(range)
    }

    fn begin_row(&mut self) -> Arc<StatementContext> {
        let new = || Arc::new(self.ctx.for_pulled_rows(!self.plan.acts));
        let ctx = self.contexts.pop().unwrap_or_else(new);
        ctx.begin_row();
        ctx.expect_rows(self.rows_left);
        ctx
    }

    async fn evaluate<T>(
        &mut self,
        value: &'p Value,
        ctx: &StatementContext,
        how: How<T>,
    ) -> Flow<T> {
        for subquery in &value.subqueries {
            Box::pin(self.subquery(subquery, ctx)).await?;
        }
        self.carried.work += value.work;
        self.settle(&value.scalar, ctx, how).await
    }

    async fn settle<T>(&mut self, scalar: &Scalar, ctx: &StatementContext, how: How<T>) -> Flow<T> {
        if self.plan.acts && !self.attempts.has_acted() && has_acting_call(scalar) {
            self.attempts.note_act();
        }
        let slots = &self.carried.slots;
        Ok(settled_in_row(ctx, |ctx| how(scalar, slots, ctx)).await?)
    }

    async fn subquery(&mut self, subquery: &'p Subquery, ctx: &StatementContext) -> Flow {
        for (guard, wanted) in &subquery.guards {
            if self.settle(guard, ctx, holds).await? != *wanted {
                return Ok(());
            }
        }
        let operand = match subquery.operand() {
            Some(operand) => self.settle(operand, ctx, eval).await?,
            None => Datum::Null,
        };
        self.carried.slots[subquery.slot] = match &subquery.asked {
            Asked::Draw(_) => operand,
            Asked::Rows(test, output) => self.answer(test, &operand, output).await?,
        };
        Ok(())
    }

    async fn answer(&mut self, test: &Test, operand: &Datum, output: &'p Output) -> Flow<Datum> {
        let node = &output.node;
        if let (Test::Single | Test::Exists, Some(kept)) =
            (test, self.carried.results.get(&node.id))
        {
            return Ok(kept.rows.get(0)[0].clone());
        }
        let is_pulled = !output.reads.is_empty() && self.calls.is_pulled(node);
        if is_pulled {
            self.keep_rows(node, rows_needed(test)).await?;
        }
        let expected = match is_pulled || self.carried.results.contains_key(&node.id) {
            true => 0.0,
            false => node.estimate.until(rows_needed(test) as f64),
        };
        let answer = |it: &mut Execution<'_>| it.answer(test, operand, output);
        let (value, measured) = self
            .complete(expected, &mut Draws::default(), &answer)
            .await?;
        (self.measured.iter_mut().zip(measured)).for_each(|(all, new)| *all += new);
        if is_pulled {
            self.pulled.rows.remove(&node.id);
        }
        Ok(value)
    }
}

/// What is made of an expression, with these slots.
type How<T> = fn(&Scalar, &[Datum], &StatementContext) -> Result<T>;

fn eval(scalar: &Scalar, slots: &[Datum], ctx: &StatementContext) -> Result<Datum> {
    scalar.eval(slots, slots, ctx)
}

fn holds(scalar: &Scalar, slots: &[Datum], ctx: &StatementContext) -> Result<bool> {
    scalar.holds(slots, slots, ctx)
}
