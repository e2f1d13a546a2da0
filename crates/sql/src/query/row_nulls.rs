//! `t IS NULL` and `count(t.*)` without the record, which takes ten times as long to make as its columns to test.
//!
//! All columns stay in the expression, so it needs the same privileges.

use super::binder::Binder;
use super::expressions::balanced;
use super::functions::FunctionUdf;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, Operator, lit};

/// What [`Binder::whole_row`] has made.
pub(super) struct WholeRow<'a> {
    columns: &'a [Expr],
    presence: Presence<'a>,
}

/// When the row is there, and not NULL behind an outer join.
enum Presence<'a> {
    Always,
    /// If any column is not NULL.
    ByColumns,
    /// If this holds of its witness.
    If(&'a Expr),
}

impl Binder<'_> {
    /// `None` for other values, and in a definition, which depends on the row as a whole.
    pub(super) fn as_whole_row<'a>(&self, value: &'a Expr) -> Option<WholeRow<'a>> {
        let around = &self.planner.surrounding;
        if around.is_definition || around.is_unchecked {
            return None;
        }
        let (witness, row) = match value {
            Expr::Case(Case {
                expr: None,
                when_then_expr,
                else_expr: None,
            }) => match &when_then_expr[..] {
                [(there, row)] if is_test_of_column(there) => (Some(&**there), &**row),
                _ => return None,
            },
            row => (None, row),
        };
        let Expr::ScalarFunction(call) = row else {
            return None;
        };
        FunctionUdf::of(&call.func)?;
        let presence = match (call.name(), witness) {
            ("record of", None) => Presence::Always,
            ("record of", Some(there)) => Presence::If(there),
            ("record or null", None) => Presence::ByColumns,
            _ => return None,
        };
        let (_template, columns) = call.args.split_first()?;
        let is_plain = columns.iter().all(|it| matches!(it, Expr::Column(_)));
        (is_plain && !columns.is_empty()).then_some(WholeRow { columns, presence })
    }
}

impl WholeRow<'_> {
    /// `IS NULL`, or `IS NOT NULL`: of all its fields.
    pub(super) fn null_test(&self, negated: bool) -> Expr {
        let tests = self.columns.iter().cloned().map(|column| match negated {
            true => column.is_not_null(),
            false => column.is_null(),
        });
        let all = balanced(tests.collect(), Operator::And);
        match self.presence {
            Presence::If(there) if negated => there.clone().and(all),
            Presence::If(there) => (!there.clone()).or(all),
            _ => all,
        }
    }

    /// A Boolean that is NULL where the row is.
    pub(super) fn counted(&self) -> Expr {
        let tests = self.columns.iter().cloned().map(Expr::is_not_null);
        let any = balanced(tests.collect(), Operator::Or);
        let (condition, value) = match self.presence {
            Presence::Always => return any,
            Presence::ByColumns => (any, lit(true)),
            Presence::If(there) => (there.clone(), any),
        };
        let branch = (Box::new(condition), Box::new(value));
        Expr::Case(Case::new(None, vec![branch], None))
    }
}

fn is_test_of_column(condition: &Expr) -> bool {
    matches!(condition, Expr::IsNotNull(column) if matches!(**column, Expr::Column(_)))
}
