//! Binding of expressions whose branches share a type: CASE, COALESCE and their like.

use super::binder::{Binder, constant, literal};
use super::coerce::common_type;
use super::expressions::Site;
use super::scope::Typed;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, Operator, lit};
use sqlparser::ast;
use types::{Datum, Result, SqlType};

impl Binder<'_> {
    pub fn case(
        &mut self,
        operand: Option<&ast::Expr>,
        conditions: &[ast::CaseWhen],
        otherwise: Option<&ast::Expr>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let operand = operand
            .map(|o| self.expr(o, site))
            .transpose()?
            .map(super::in_order::for_copies);
        let large = operand.as_ref().filter(|it| super::formulas::is_large(it));
        let (mut tests, mut values, mut results) = (Vec::new(), Vec::new(), Vec::new());
        for when in conditions {
            match &operand {
                Some(_) if large.is_some() => values.push(self.expr(&when.condition, site)?),
                Some(operand) => {
                    let value = self.expr(&when.condition, site)?;
                    tests.push(self.compare(operand.clone(), Operator::Eq, value)?.expr);
                }
                None => tests.push(self.condition(&when.condition, site, "CASE/WHEN")?),
            }
            results.push(self.expr(&when.result, site)?);
        }
        let mut taken = None;
        if let Some(operand) = large {
            tests.extend((0_i32..).take(values.len()).map(lit));
            taken = Some(self.first_equal(operand.clone(), values)?.expr);
        }
        let otherwise = otherwise.map(|o| self.expr(o, site)).transpose()?;
        // PostgreSQL lets the ELSE branch speak first.
        let types = otherwise.iter().chain(results.iter()).map(|r| &r.ty);
        let common = common_type(types, "CASE")?;
        let mut branches = Vec::with_capacity(tests.len());
        for (test, result) in tests.into_iter().zip(results) {
            let result = self.coerce_exactly(result, &common)?;
            branches.push((Box::new(test), Box::new(result)));
        }
        let otherwise = match otherwise {
            Some(otherwise) => Some(Box::new(self.coerce_exactly(otherwise, &common)?)),
            None => None,
        };
        // DataFusion makes ANDs and ORs of a boolean CASE, and these evaluate its branches for all rows. It leaves
        // `CASE true WHEN …` alone, which means the same.
        let guarded = branches
            .iter()
            .flat_map(|(test, result)| [test, result])
            .skip(1)
            .chain(&otherwise);
        let may_fail = guarded.filter(|part| !super::barrier::is_harmless(part));
        let guards = may_fail.count() > 0 && common == types::SqlType::Bool;
        let operand = taken.or(guards.then(|| lit(true))).map(Box::new);
        let expr = Expr::Case(Case::new(operand, branches, otherwise));
        Ok(Typed::new(
            super::casts::one_of_several(expr, &common),
            common,
        ))
    }

    /// The number of the first value that equals the operand.
    fn first_equal(&mut self, operand: Typed, mut values: Vec<Typed>) -> Result<Typed> {
        let build = |binder: &mut Self, mut values: Vec<Typed>| {
            let (operand, mut branches) = (values.remove(0), Vec::new());
            for (number, value) in (0_i32..).zip(values) {
                let test = binder.compare(operand.clone(), Operator::Eq, value)?.expr;
                branches.push((Box::new(test), Box::new(lit(number))));
            }
            Ok(Typed::new(
                Expr::Case(Case::new(None, branches, None)),
                SqlType::Int4,
            ))
        };
        values.insert(0, operand);
        if values
            .iter()
            .skip(2)
            .all(|it| super::barrier::is_harmless(&it.expr))
        {
            return self.repeating("case", values, 1, &build);
        }
        super::subexpressions::check_repeatable(&values[0].expr)?;
        build(self, values)
    }

    pub fn coalesce(&mut self, mut arguments: Vec<Typed>, name: &str) -> Result<Vec<Typed>> {
        self.collate_alike(&mut arguments)?;
        let common = common_type(arguments.iter().map(|a| &a.ty), name)?;
        let mut bound = Vec::with_capacity(arguments.len());
        for argument in arguments {
            let expr = self.coerce_exactly(argument, &common)?;
            bound.push(Typed::new(expr, common.clone()));
        }
        Ok(bound)
    }

    /// Like `coerce`, but the result has the very Arrow type of `to`.
    pub fn coerce_exactly(&mut self, item: Typed, to: &SqlType) -> Result<Expr> {
        let item = self.coerce(item, to, false)?;
        if item.ty != *to
            && let Some(value @ Datum::Numeric(_)) = constant(&item)
            && *to == SqlType::Numeric(None)
        {
            return literal(&value, to);
        }
        Ok(super::casts::cast_expr(item.expr, &item.ty, to, false))
    }
}
