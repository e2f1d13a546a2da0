//! Gives the calls and operators of a definition's tree the object ids that planning has found for them.
//!
//! Planning tells each call by how it is written. Two that are written alike may still mean different overloads, as `f(v)` does in the
//! branches of a UNION. They are told apart by their columns, if those are numbered ([`number_columns`]), and refused otherwise.

use crate::catalog::descriptor::ObjectId;
use crate::query::type_names::kept_name;
use crate::routines::{PlannedCalls, WrittenOperator};
use sqlparser::ast::{self, Visit, VisitMut, VisitorMut};
use std::ops::ControlFlow;
use types::{Error, Result};

/// Whether an operand or argument of the tree is one that planning has seen.
type IsPlannedAs<'a> = &'a dyn Fn(&ast::Expr, &ast::Expr) -> bool;

/// For a tree that is about to be planned. The numbers stand in the names' spans, which no comparison looks at.
pub(super) fn number_columns(tree: &mut impl VisitMut) {
    let mut count = 0;
    let _ = syntax::walk::expressions_mut(tree, |part| {
        let name = match part {
            ast::Expr::Identifier(name) => Some(name),
            ast::Expr::CompoundIdentifier(names) => names.last_mut(),
            _ => None,
        };
        if let Some(name) = name {
            count += 1;
            name.span.start.line = count;
        }
        ControlFlow::<()>::Continue(())
    });
}

impl PlannedCalls {
    /// Whether a user's routine or operator is among them.
    pub(super) fn has_ids(&self) -> bool {
        self.has_operator_ids() || self.resolved.iter().any(|(.., oid)| oid.is_some())
    }

    /// See the module. 0A000 where calls cannot be told apart.
    pub(in crate::ddl) fn bind(
        &self,
        tree: &mut impl VisitMut,
        is_planned_as: IsPlannedAs<'_>,
    ) -> Result<()> {
        let mut binding = Binding {
            calls: self,
            is_planned_as,
            has_operators: self.has_operator_ids(),
            is_ambiguous: false,
        };
        let _ = syntax::walk::visit_mut(tree, &mut binding);
        match binding.is_ambiguous {
            false => Ok(()),
            true => Err(Error::unsupported(
                "a definition in which calls that are written alike mean different functions or operators",
            )
            .hint("Cast the arguments of one, or write its columns with another alias.")),
        }
    }

    fn has_operator_ids(&self) -> bool {
        self.operators.iter().any(|(_, oid)| oid.is_some())
    }
}

/// The number of the first column in these operands or arguments.
fn place_of<'a, T: Visit + 'a>(parts: impl IntoIterator<Item = &'a T>) -> Option<u64> {
    let look = |part: &ast::Expr| {
        let name = match part {
            ast::Expr::Identifier(name) => Some(name),
            ast::Expr::CompoundIdentifier(names) => names.last(),
            _ => None,
        };
        name.map_or(ControlFlow::Continue(()), |it| {
            ControlFlow::Break(it.span.start.line)
        })
    };
    (parts.into_iter()).find_map(|part| syntax::walk::expressions(part, look).break_value())
}

struct Binding<'a> {
    calls: &'a PlannedCalls,
    is_planned_as: IsPlannedAs<'a>,
    has_operators: bool,
    is_ambiguous: bool,
}

impl Binding<'_> {
    /// What the call at this place means, of the planned ones that are written alike. Planning may have passed it over for its twin.
    fn choose(
        &mut self,
        place: Option<u64>,
        mut alike: Vec<(Option<u64>, Option<ObjectId>)>,
    ) -> Option<ObjectId> {
        if alike.iter().any(|(at, _)| *at == place) {
            alike.retain(|(at, _)| *at == place);
        }
        let (_, first) = *alike.first()?;
        self.is_ambiguous |= alike.iter().any(|(_, oid)| *oid != first);
        first
    }

    /// `a + b` becomes `(a OPERATOR("+ #16400".+) b)`. Such an operator binds as those without a place of their own do.
    fn bind_operator(&mut self, expr: &mut ast::Expr) -> Option<()> {
        use ast::Expr as E;
        let is_prefix = |left: &E| syntax::words_of(left).is_some();
        let (left, op, right) = match &*expr {
            E::UnaryOp { op, expr } => (None, ast::BinaryOperator::Custom(op.to_string()), expr),
            E::BinaryOp { left, op, right } if is_prefix(left) => (None, op.clone(), right),
            E::BinaryOp { left, op, right }
            | E::AnyOp {
                left,
                compare_op: op,
                right,
                ..
            }
            | E::AllOp {
                left,
                compare_op: op,
                right,
            } => (Some(&**left), op.clone(), right),
            _ => return None,
        };
        let is_same = |it: &WrittenOperator| {
            let mut operands = left
                .zip(it.0.as_ref())
                .into_iter()
                .chain([(&**right, &it.2)]);
            (&it.1, it.0.is_some()) == (&op, left.is_some())
                && operands.all(|(written, planned)| (self.is_planned_as)(written, planned))
        };
        let alike = self.calls.operators.iter().filter(|(it, _)| is_same(it));
        let alike = Vec::from_iter(
            alike.map(|((left, _, right), oid)| (place_of(left.iter().chain([right])), *oid)),
        );
        let oid = self.choose(place_of(left.into_iter().chain([&**right])), alike)?;
        let symbol = crate::query::operators::operator_symbol(&op).ok()?;
        let kept =
            ast::BinaryOperator::PGCustomBinaryOperator(vec![kept_name(&symbol, oid), symbol]);
        let mut whole = syntax::prefixed(kept.clone(), syntax::operand(right));
        if let Some(operand) = left.map(syntax::operand) {
            if let E::BinaryOp { left, .. } = &mut whole {
                **left = operand.clone();
            }
            if let E::AnyOp {
                left, compare_op, ..
            }
            | E::AllOp {
                left, compare_op, ..
            } = expr
            {
                (**left, *compare_op) = (operand, kept);
                whole = expr.clone();
            }
        }
        *expr = E::Nested(Box::new(whole));
        Some(())
    }

    fn are_planned_as(&self, written: &[ast::FunctionArg], planned: &[ast::FunctionArg]) -> bool {
        use ast::FunctionArg::{ExprNamed, Named, Unnamed};
        use ast::FunctionArgExpr::Expr;
        let is_same = |pair: (&ast::FunctionArg, &ast::FunctionArg)| {
            let values = match pair {
                (Unnamed(a), Unnamed(b)) => (a, b),
                (
                    Named { name, arg, .. },
                    Named {
                        name: n, arg: b, ..
                    },
                ) if name == n => (arg, b),
                (
                    ExprNamed { name, arg, .. },
                    ExprNamed {
                        name: n, arg: b, ..
                    },
                ) if name == n => (arg, b),
                _ => return false,
            };
            match values {
                (Expr(a), Expr(b)) => (self.is_planned_as)(a, b),
                (a, b) => a == b,
            }
        };
        written.len() == planned.len() && written.iter().zip(planned).all(is_same)
    }

    fn bind(&mut self, name: &mut ast::ObjectName, arguments: &[ast::FunctionArg]) {
        let calls = self.calls;
        let same_name = || calls.resolved.iter().filter(|(known, ..)| known == name);
        let mut alike = Vec::from_iter(
            same_name().filter(|(_, known, _)| self.are_planned_as(arguments, known)),
        );
        // Planning may have seen the arguments in another form.
        if alike.is_empty() && name.0.len() > 1 {
            alike.extend(same_name().find(|(.., oid)| oid.is_some()));
        }
        let alike = alike
            .into_iter()
            .map(|(_, known, oid)| (place_of(known), *oid));
        let Some(oid) = self.choose(place_of(arguments), alike.collect()) else {
            return;
        };
        let last = crate::query::names::function_label(name);
        *name = vec![ast::Ident::with_quote(
            '"',
            kept_name(&last, oid).trim_matches('"'),
        )]
        .into();
    }
}

impl VisitorMut for Binding<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        if self.has_operators {
            self.bind_operator(expr);
        }
        if let ast::Expr::Function(ast::Function {
            name,
            args: ast::FunctionArguments::List(list),
            ..
        }) = expr
        {
            self.bind(name, &list.args);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        // An operator in a dump has its parentheses already.
        if let ast::Expr::Nested(inner) = expr
            && matches!(**inner, ast::Expr::Nested(_))
            && self.has_operators
        {
            *expr = (**inner).clone();
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::Table {
                name,
                args: Some(list),
                ..
            } => self.bind(name, &list.args),
            ast::TableFactor::Function { name, args, .. } => self.bind(name, args),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
