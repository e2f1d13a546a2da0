//! Expressions, and the subqueries in them.

use super::guards::guarded;
use super::joins::for_existence;
use super::volatile::{is_draw, only_reads_settings};
use super::{Bound, Computed};
use crate::arrow_bridge::sql_type_of;
use crate::direct::{Scalar, comparison_of};
use crate::functions::Volatility;
use crate::functions::comparison::Comparison;
use crate::query::in_order::{ONCE, is_repeatable, reads_settings};
use crate::query::routine_bodies::BodyCall;
use crate::query::term_order::Risk;
use crate::query::{FunctionUdf, grouping, series};
use crate::rows::calls::{acts, has_acting_call};
use crate::rows::optimize::Demand;
use crate::rows::planner::{Origin, Planned, Planner, Scope};
use crate::rows::value::{Asked, Slot, Subquery, Test, Value};
use datafusion::logical_expr::expr::SetQuantifier;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator};
use std::sync::Arc;
use types::SqlType;

/// Functions that only change how Arrow holds or compares a value.
const FOR_ARROW: [&str; 2] = ["float_order", "maybe_null"];

/// How often a correlated subquery is taken to run.
const SUBQUERY_LOOPS: f64 = 20.0;
/// The same in a second try. A table without an index is still worth hashing for so many.
const FEW_SUBQUERY_LOOPS: f64 = 2.0;

const UNKNOWN: &str = "an expression of another kind";

/// What has been met within one expression.
#[derive(Default)]
struct Parts {
    subqueries: Vec<Subquery>,
    /// The parts that have brought them, and what stands for each.
    compiled: Vec<(Expr, Scalar)>,
}

impl Planner<'_> {
    pub(super) fn slots_of(
        &mut self,
        exprs: &[Expr],
        scope: &Scope,
        computed: &mut Computed,
    ) -> Planned<Vec<Slot>> {
        exprs
            .iter()
            .map(|expr| self.slot_of(expr, scope, computed))
            .collect()
    }

    /// The slot of a column, or a new one for what is to be computed. An outer column is copied: a left join may clear it.
    pub(super) fn slot_of(
        &mut self,
        expr: &Expr,
        scope: &Scope,
        computed: &mut Computed,
    ) -> Planned<Slot> {
        let mut value = self.value(expr, scope)?;
        if let Scalar::Column(slot) = value.scalar
            && scope.1.contains(&slot)
        {
            return Ok(slot);
        }
        let slot = self.slot(type_of(expr, scope)?, Origin::Computed);
        // It is computed even if nothing reads it, also where only a subquery that runs once has the call.
        value.acts = value.acts || value.queries().any(|(_, query)| query.acts);
        self.made.acting.extend(value.acts.then_some(slot));
        computed.push((slot, Arc::new(value)));
        Ok(slot)
    }

    /// An expression without subqueries.
    pub(super) fn scalar(&mut self, expr: &Expr, scope: &Scope) -> Planned<Scalar> {
        let value = self.value(expr, scope)?;
        value
            .subqueries
            .is_empty()
            .then_some(value.scalar)
            .ok_or(UNKNOWN)
    }

    pub(super) fn value(&mut self, expr: &Expr, scope: &Scope) -> Planned<Value> {
        let mut parts = Parts::default();
        let scalar = self.compile(expr, scope, &mut parts)?;
        let is_hashable = match expr {
            Expr::BinaryExpr(it) if matches!(it.op, Operator::Eq | Operator::IsNotDistinctFrom) => {
                hash_alike(&type_of(&it.left, scope)?, &type_of(&it.right, scope)?)
            }
            _ => false,
        };
        Ok(Value {
            is_hashable,
            risk: Risk::of(expr),
            ..guarded(scalar, &parts.subqueries)
        })
    }

    fn compile(&mut self, expr: &Expr, scope: &Scope, parts: &mut Parts) -> Planned<Scalar> {
        let mut refusal = UNKNOWN;
        let scalar = Scalar::compile_with(expr, &scope.0, &mut |part| {
            self.shared_part(part, scope, parts)
                .map_err(|why| refusal = why)
                .transpose()
                .map(Result::ok)
        });
        let scalar = scalar.ok_or(refusal)?;
        let is_unfit = scalar.any(&mut |part| match part {
            // It only counts as volatile so that no array is made of it. Only by itself is it made element by element.
            Scalar::Call { function, .. } if function.name == series::NAME => {
                !std::ptr::eq(part, &scalar)
            }
            Scalar::Call { function, .. } if acts(function) => {
                self.made.calls_routines |= function.callee.is_some();
                self.made.sites.insert(Arc::as_ptr(function).addr());
                false
            }
            // A pulled row keeps its value for all copies.
            Scalar::Call { function, .. } if function.name == ONCE && function.callee.is_none() => {
                !has_acting_call(part)
            }
            Scalar::Call { function, .. }
                if function.volatility == Volatility::Volatile
                    && !only_reads_settings(function) =>
            {
                true
            }
            Scalar::Call { function, .. } if function.waits() => {
                self.made.calls_routines = true;
                !(function.callee.as_ref()).is_some_and(|it| it.can_be_replayed())
            }
            Scalar::Call { function, .. } => {
                self.made.reads_settings |= reads_settings(function);
                false
            }
            Scalar::Cast { cast, .. } => cast.rules.as_ref().is_some_and(|it| it.waits()),
            other => matches!(other, Scalar::Physical(_)),
        });
        if is_unfit {
            return Err("a function that waits, has effects, or works on batches");
        }
        self.made.large_bytes += scalar.large_bytes(self.params);
        self.made.repeats_large_value |= scalar.repeats_large_value(self.params);
        if scalar.may_take_long() {
            self.made.growing.push(scalar.clone());
        }
        Ok(scalar)
    }

    /// The binder copies the operands of NULLIF, BETWEEN, CASE and the like. A subquery and its copies have one plan and one slot.
    fn shared_part(
        &mut self,
        expr: &Expr,
        scope: &Scope,
        parts: &mut Parts,
    ) -> Planned<Option<Scalar>> {
        let met = parts.compiled.iter().find(|(earlier, _)| earlier == expr);
        if let Some((_, scalar)) = met.filter(|_| is_repeatable(expr)) {
            return Ok(Some(scalar.clone()));
        }
        let before = parts.subqueries.len();
        let own = self.own_part(expr, scope, parts)?;
        if let Some(scalar) = own.as_ref().filter(|_| parts.subqueries.len() > before) {
            parts.compiled.push((expr.clone(), scalar.clone()));
        }
        Ok(own)
    }

    /// The parts that mean something else here than in an expression over one row.
    fn own_part(
        &mut self,
        expr: &Expr,
        scope: &Scope,
        parts: &mut Parts,
    ) -> Planned<Option<Scalar>> {
        if let Some(call) =
            BodyCall::of(expr).filter(|it| self.runs_bodies && !it.routine.returns_set)
        {
            let (rows, columns) = self.body(&call, scope)?;
            let subquery = self.subquery((rows, vec![columns[0]]), Test::Single)?;
            let value = Scalar::Column(subquery.slot);
            parts.subqueries.push(subquery);
            return Ok(Some(value));
        }
        if let Some(set) = self.kept_set(expr, scope)? {
            let value = Scalar::Column(set.slot);
            parts.subqueries.push(set);
            return Ok(Some(value));
        }
        let (query, test, negated) = match expr {
            Expr::Placeholder(parameter) => return self.argument(&parameter.id),
            Expr::Column(column) => {
                return Ok(Some(Scalar::Column(
                    scope.1[scope.0.maybe_index_of_column(column).ok_or(UNKNOWN)?],
                )));
            }
            Expr::OuterReferenceColumn(_, column) => {
                let slot = self.made.scopes.iter().rev().find_map(|(schema, slots)| {
                    let at = schema.iter().position(|(of, field)| {
                        of == column.relation.as_ref() && *field.name() == column.name
                    });
                    at.map(|at| slots[at])
                });
                return Ok(Some(Scalar::Column(slot.ok_or(UNKNOWN)?)));
            }
            Expr::ScalarFunction(call) => {
                let is_identity = match FunctionUdf::of(&call.func).map(|it| &it.function) {
                    Some(function) if is_draw(function) => {
                        let arguments = call.args.iter().map(|it| self.compile(it, scope, parts));
                        let arguments = arguments.collect::<Planned<_>>()?;
                        let draw = self.draw(function, arguments, type_of(expr, scope)?)?;
                        let value = Scalar::Column(draw.slot);
                        parts.subqueries.push(draw);
                        return Ok(Some(value));
                    }
                    Some(function) => function.callee.is_none() && function.name == grouping::ITEM,
                    None => FOR_ARROW.contains(&call.name()),
                };
                return is_identity
                    .then(|| self.compile(&call.args[0], scope, parts))
                    .transpose();
            }
            Expr::ScalarSubquery(query) => (query, Test::Single, false),
            Expr::Exists(it) => (&it.subquery, Test::Exists, it.negated),
            Expr::InSubquery(it) => {
                let operand = self.compile(&it.expr, scope, parts)?;
                (
                    &it.subquery,
                    Test::Quantified {
                        operand,
                        comparison: Comparison::Eq,
                        all: false,
                    },
                    it.negated,
                )
            }
            Expr::SetComparison(it) => {
                let (operand, all) = (
                    self.compile(&it.expr, scope, parts)?,
                    matches!(it.quantifier, SetQuantifier::All),
                );
                (
                    &it.subquery,
                    Test::Quantified {
                        operand,
                        comparison: comparison_of(it.op).ok_or(UNKNOWN)?,
                        all,
                    },
                    false,
                )
            }
            _ => return Ok(None),
        };
        let bound = self.inside(&query.subquery, scope)?;
        let subquery = self.subquery(bound, test)?;
        let result = negate(Scalar::Column(subquery.slot), negated);
        parts.subqueries.push(subquery);
        Ok(Some(result))
    }

    pub(super) fn subquery(&mut self, bound: Bound, test: Test) -> Planned<Subquery> {
        let (mut relation, mut columns) = bound;
        let is_of_round = self.is_of_round(&relation);
        let mut demand = Demand {
            loops: if relation.reads.is_empty() || is_of_round {
                1.0
            } else if self.has_few_loops {
                FEW_SUBQUERY_LOOPS
            } else {
                SUBQUERY_LOOPS
            },
            ..Demand::ALL
        };
        if let Test::Exists = test {
            demand.rows = 1.0;
            columns.clear();
            if relation.acts {
                relation = for_existence(relation);
            }
        }
        let sql_type = match test {
            Test::Single => self.made.types[columns[0]].clone(),
            _ => SqlType::Bool,
        };
        let output = match relation.reads.is_empty() {
            true => self.run_once((relation, columns), demand)?,
            false if is_of_round => self.run_again((relation, columns), demand)?,
            false => {
                let output = self.output((relation, columns), demand)?;
                self.made.correlated += 1;
                self.made.work_for_loops += output.node.estimate.once;
                Arc::new(output)
            }
        };
        Ok(Subquery {
            slot: self.slot(sql_type, Origin::Computed),
            pair_work: self.pair_work_beside(&test, &output),
            asked: Asked::Rows(test, output),
            guards: Vec::new(),
        })
    }

    /// `[NOT] EXISTS` of a relation.
    pub(super) fn exists(&mut self, bound: Bound, negated: bool) -> Planned<Arc<Value>> {
        let subquery = self.subquery(bound, Test::Exists)?;
        Ok(Arc::new(Value::new(
            negate(Scalar::Column(subquery.slot), negated),
            vec![subquery],
        )))
    }
}

pub(super) fn type_of(expr: &Expr, scope: &Scope) -> Planned<SqlType> {
    expr.to_field(scope.0.as_ref())
        .map(|(_, field)| sql_type_of(&field))
        .map_err(|_| UNKNOWN)
}

/// Whether values of the two types that are equal have the same hash.
pub(super) fn hash_alike(left: &SqlType, right: &SqlType) -> bool {
    let both = |test: fn(&SqlType) -> bool| test(left) && test(right);
    both(|it| it.is_integer() || it.is_oid())
        || both(SqlType::is_string)
        || left.same_base(right) && !left.without_array().is_record()
}

fn negate(scalar: Scalar, negated: bool) -> Scalar {
    if negated {
        Scalar::Not(Box::new(scalar))
    } else {
        scalar
    }
}
