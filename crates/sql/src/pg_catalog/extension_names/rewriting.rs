//! Which operators and functions of a tree are an extension's, and the forms in which they can have a schema.

use super::ExpressionTypes;
use crate::catalog::descriptor::Table;
use crate::catalog::extensions::Extension;
use crate::ddl::quote_ident;
use crate::functions::extensions::{AGGREGATES, Available, OVERLOADS};
use crate::functions::operator_function;
use crate::query::Planner;
use crate::query::names::{fold, object_name};
use crate::query::operators::operator_symbol;
use crate::query::overload::choose;
use crate::query::predicates::{like_symbol, row_items, symmetric_bound};
use sqlparser::ast::{
    BinaryOperator as Op, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    Query, SelectItem, SetExpr, TableFactor, UnaryOperator, VisitorMut,
};
use std::ops::ControlFlow;
use syntax::operand;
use types::SqlType;

pub(super) struct Rewriter<'a> {
    pub extensions: &'a [&'a Extension],
    pub planner: &'a Planner<'a>,
    pub types: &'a ExpressionTypes,
    /// Of OLD and NEW.
    pub table: Option<&'a Table>,
    pub is_changed: bool,
}

impl VisitorMut for Rewriter<'_> {
    type Break = ();

    /// What is put in an expression's place has the same operands, and those are visited next.
    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        // The statement fails at its next check.
        if crate::cancel::check().is_err() {
            return ControlFlow::Break(());
        }
        if let Expr::Function(call) = expr
            && let FunctionArguments::List(list) = &call.args
        {
            self.qualify_call(&mut call.name, &list.args);
        } else if let Some(other) = self.qualified(expr).or_else(|| self.spelt_out(expr)) {
            *expr = Expr::Nested(Box::new(other));
            self.is_changed = true;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Nested(inner) = expr
            && matches!(**inner, Expr::Nested(_))
        {
            *expr = (**inner).clone();
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table {
                name,
                args: Some(list),
                ..
            } => self.qualify_call(name, &list.args),
            TableFactor::Function { name, args, .. } => self.qualify_call(name, args),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

impl Rewriter<'_> {
    /// An expression whose operator is an extension's, with the schema.
    fn qualified(&self, expr: &Expr) -> Option<Expr> {
        let pattern = |value: &Expr, symbol: &str, pattern: Expr| {
            let op = self.operator(symbol, [self.type_of(value)?, SqlType::Text])?;
            Some(applied(value, op, &pattern))
        };
        let escaped = |function: &str, pattern: &Expr, escape: Option<Expr>| {
            syntax::function_of(
                function,
                [pattern.clone()].into_iter().chain(escape).collect(),
            )
        };
        match expr {
            Expr::BinaryOp {
                op: Op::And | Op::Or,
                ..
            } => None,
            Expr::BinaryOp { left, op, right } => Some(applied(
                left,
                self.between(left, &unqualified(op)?, right)?,
                right,
            )),
            Expr::Like {
                negated,
                expr,
                pattern: like,
                escape_char,
                ..
            } => {
                let like = match escape_char {
                    Some(escape) => escaped("like_escape", like, Some(Expr::Value(escape.clone()))),
                    None => (**like).clone(),
                };
                pattern(expr, like_symbol(*negated, false), like)
            }
            Expr::SimilarTo {
                negated,
                expr,
                pattern: similar,
                escape_char,
            } => {
                let similar = escaped(
                    "similar_to_escape",
                    similar,
                    escape_char.clone().map(Expr::Value),
                );
                pattern(expr, if *negated { "!~" } else { "~" }, similar)
            }
            Expr::AnyOp {
                left,
                compare_op,
                right,
                ..
            } => self.quantified(left, compare_op, right, false),
            Expr::AllOp {
                left,
                compare_op,
                right,
            } => self.quantified(left, compare_op, right, true),
            Expr::InSubquery {
                expr,
                subquery,
                negated,
            } => {
                let op = if *negated { Op::NotEq } else { Op::Eq };
                self.quantified(expr, &op, &Expr::Subquery(subquery.clone()), *negated)
            }
            _ => None,
        }
    }

    /// A form that stands for several comparisons, as those, if one of them is an extension's.
    fn spelt_out(&self, expr: &Expr) -> Option<Expr> {
        let negate = |whole: Expr, negated: bool| match negated {
            true => Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr: Box::new(operand(&whole)),
            },
            false => whole,
        };
        match expr {
            Expr::BinaryOp { left, op, right } => {
                let pairs = Vec::from_iter(items(left)?.into_iter().zip(items(right)?));
                self.compares_own(left, right).then_some(())?;
                rows_compared(&pairs, op, &|_, left, op, right| applied(left, op, right))
            }
            Expr::Between {
                expr,
                negated,
                low,
                high,
            } => {
                let within = |low: &Expr, high: &Expr| {
                    applied(
                        &applied(expr, Op::GtEq, low),
                        Op::And,
                        &applied(expr, Op::LtEq, high),
                    )
                };
                let plain = symmetric_bound(low).unwrap_or(low);
                (self.compares_own(expr, plain) || self.compares_own(expr, high)).then_some(())?;
                let whole = match symmetric_bound(low) {
                    Some(low) => applied(&within(low, high), Op::Or, &within(high, low)),
                    None => within(low, high),
                };
                Some(negate(whole, *negated))
            }
            Expr::InList {
                expr,
                list,
                negated,
            } => {
                list.iter().find(|item| self.compares_own(expr, item))?;
                let each = Vec::from_iter(list.iter().map(|item| applied(expr, Op::Eq, item)));
                Some(negate(joined(&each, &Op::Or)?, *negated))
            }
            _ => None,
        }
    }

    /// `left op ANY | ALL (right)`.
    fn quantified(&self, left: &Expr, op: &Op, right: &Expr, all: bool) -> Option<Expr> {
        let whole = |left: &Expr, compare_op: Op, right: Expr| {
            let (left, right) = (Box::new(operand(left)), Box::new(right));
            match all {
                true => Expr::AllOp {
                    left,
                    compare_op,
                    right,
                },
                false => Expr::AnyOp {
                    left,
                    compare_op,
                    right,
                    is_some: false,
                },
            }
        };
        let symbol = unqualified(op)?;
        let (Some(row), Expr::Subquery(query)) = (items(left), right) else {
            let element = match right {
                Expr::Subquery(query) => self.column_type(query, 0),
                array => self.type_of(array)?.without_array().clone(),
            };
            let op = self.operator(&symbol, [self.type_of(left)?, element])?;
            return Some(whole(left, op, right.clone()));
        };
        // One operator cannot serve columns of several types, so each row of the subquery is compared in a subquery around it.
        let operator = |at: usize, symbol: &str| {
            self.operator(
                symbol,
                [self.type_of(row[at])?, self.column_type(query, at)],
            )
        };
        (0..row.len()).find_map(|at| operator(at, "="))?;
        let names = Vec::from_iter((1..=row.len()).map(|number| format!("compared_{number}")));
        let columns = Vec::from_iter(names.iter().map(|name| Expr::Identifier(Ident::new(name))));
        let pairs = Vec::from_iter(row.iter().copied().zip(&columns));
        let holds = rows_compared(&pairs, op, &|at, left, op, right| {
            applied(left, operator(at, &op.to_string()).unwrap_or(op), right)
        })?;
        let mut around = syntax::query(&format!(
            "SELECT 1 FROM (SELECT 1) AS compared ({})",
            names.join(", ")
        ))
        .ok()?;
        let SetExpr::Select(select) = &mut *around.body else {
            return None;
        };
        select.projection = vec![SelectItem::UnnamedExpr(holds)];
        if let TableFactor::Derived { subquery, .. } = &mut select.from.first_mut()?.relation {
            subquery.clone_from(query);
        }
        let truth = Expr::value(sqlparser::ast::Value::Boolean(true));
        Some(whole(&truth, Op::Eq, Expr::Subquery(around)))
    }

    /// Gives its schema to the name of an extension's function that a built-in one has too.
    fn qualify_call(&mut self, name: &mut ObjectName, arguments: &[FunctionArg]) {
        let ([own], Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(first)))) =
            (&object_name(name)[..], arguments.first())
        else {
            return;
        };
        if (OVERLOADS.contains(&own.as_str()) || AGGREGATES.contains(&own.as_str()))
            && let Some(extension) = self.type_of(first).and_then(|it| self.extension_of(&it))
            && let Ok(available) = Available::named(&extension.name)
            && available.has_member(own)
            && (AGGREGATES.contains(&own.as_str()) || self.takes(available, own, arguments))
            && let Some(schema) = self.schema_of(extension)
        {
            *name = vec![Ident::new(schema), Ident::new(own)].into();
            self.is_changed = true;
        }
    }

    fn takes(&self, extension: &Available, function: &str, arguments: &[FunctionArg]) -> bool {
        let types = arguments.iter().map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) => self.type_of(argument),
            _ => None,
        });
        types.collect::<Option<Vec<_>>>().is_some_and(|types| {
            choose(extension.overloads(function).0, &types, false).is_ok_and(|it| it.is_some())
        })
    }

    /// Whether an extension compares these values, or a pair of the fields of these rows.
    fn compares_own(&self, left: &Expr, right: &Expr) -> bool {
        match (items(left), items(right)) {
            (Some(left), Some(right)) => left
                .iter()
                .zip(right)
                .any(|(left, right)| self.compares_own(left, right)),
            _ => self.between(left, "=", right).is_some(),
        }
    }

    fn between(&self, left: &Expr, symbol: &str, right: &Expr) -> Option<Op> {
        self.operator(symbol, [self.type_of(left)?, self.type_of(right)?])
    }

    /// `None`: it is built in, or the search path finds it.
    fn operator(&self, symbol: &str, types: [SqlType; 2]) -> Option<Op> {
        let (name, of_type) = (
            operator_function(symbol),
            types.iter().find_map(|it| self.extension_of(it)),
        );
        let fits = |overloads| choose(overloads, &types, true).is_ok_and(|it| it.is_some());
        let extension = if matches!(symbol, "=" | "<>" | "<" | ">" | "<=" | ">=") {
            let is_alike =
                |it: &SqlType| *it == SqlType::Unknown || self.extension_of(it).is_some();
            of_type.filter(|_| types.iter().all(is_alike))?
        } else {
            let has = |it: &&Extension| {
                Available::named(&it.name).is_ok_and(|it| fits(it.functions().overloads(&name)))
            };
            // Where no built-in one fits, an extension without a type of its own may have one for built-in types.
            let is_built_in = fits(self.planner.registry.overloads(&name));
            let others = self
                .extensions
                .iter()
                .copied()
                .filter(|it| !is_built_in && it.named_type().is_none());
            of_type.into_iter().chain(others).find(has)?
        };
        Some(Op::PGCustomBinaryOperator(vec![
            self.schema_of(extension)?,
            symbol.into(),
        ]))
    }

    fn extension_of(&self, sql_type: &SqlType) -> Option<&Extension> {
        let SqlType::Packed(own) = sql_type else {
            return None;
        };
        // `earth` has the operators of `cube`.
        let name = Available::named(own.kind().extension?).ok()?;
        let name = name.required().unwrap_or(name.name);
        self.extensions.iter().copied().find(|it| it.name == name)
    }

    fn schema_of(&self, extension: &Extension) -> Option<String> {
        Some(quote_ident(
            &self.planner.catalog.schema(extension.schema)?.name,
        ))
    }

    /// Unknown where the query has `*`: the type is then taken for that of what it is compared with.
    fn column_type(&self, query: &Query, at: usize) -> SqlType {
        let mut body = &*query.body;
        while let SetExpr::SetOperation { left, .. } = body {
            body = left;
        }
        match body.as_select().and_then(|it| it.projection.get(at)) {
            Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) => {
                self.type_of(expr)
            }
            _ => None,
        }
        .unwrap_or(SqlType::Unknown)
    }

    fn type_of(&self, expr: &Expr) -> Option<SqlType> {
        match expr {
            Expr::Nested(inner) => self.type_of(inner),
            _ => self.types.of(expr).or_else(|| self.type_over_table(expr)),
        }
    }

    /// The planner sees OLD and NEW in other forms, so what has them is planned by itself.
    fn type_over_table(&self, expr: &Expr) -> Option<SqlType> {
        let (table, mut expr) = (self.table, expr.clone());
        let _ = syntax::walk::expressions_mut(&mut expr, |part| {
            if let Expr::CompoundIdentifier(path) = part
                && let [row, column] = &path[..]
                && matches!(fold(row).as_str(), "old" | "new")
            {
                *part = Expr::Identifier(column.clone());
            }
            ControlFlow::<()>::Continue(())
        });
        let schema = table.and_then(|it| Planner::table_schema(it, &it.name).ok())?;
        drop(self.planner.scalar(&expr, &schema, None, &mut Vec::new()));
        self.types.of(&expr)
    }
}

/// The symbol of an operator that is written without a schema.
fn unqualified(op: &Op) -> Option<String> {
    match op {
        Op::PGCustomBinaryOperator(parts) if parts.len() > 1 => None,
        _ => operator_symbol(op).ok(),
    }
}

fn items(expr: &Expr) -> Option<Vec<&Expr>> {
    match expr {
        Expr::Nested(inner) => items(inner),
        _ => row_items(expr),
    }
}

fn applied(left: &Expr, op: Op, right: &Expr) -> Expr {
    Expr::BinaryOp {
        left: Box::new(operand(left)),
        op,
        right: Box::new(operand(right)),
    }
}

/// Conditions with AND or OR between them, as a tree of little depth.
fn joined(conditions: &[Expr], op: &Op) -> Option<Expr> {
    match conditions {
        [] | [_] => conditions.first().cloned(),
        _ => {
            let (left, right) = conditions.split_at(conditions.len() / 2);
            Some(applied(&joined(left, op)?, op.clone(), &joined(right, op)?))
        }
    }
}

/// Two rows, compared field by field. `compare` gets the place of each pair.
fn rows_compared(
    pairs: &[(&Expr, &Expr)],
    op: &Op,
    compare: &dyn Fn(usize, &Expr, Op, &Expr) -> Expr,
) -> Option<Expr> {
    let pair = |at: usize, op: &Op| compare(at, pairs[at].0, op.clone(), pairs[at].1);
    let each = || Vec::from_iter((0..pairs.len()).map(|at| pair(at, op)));
    let strict = match op {
        Op::Eq => return joined(&each(), &Op::And),
        Op::NotEq => return joined(&each(), &Op::Or),
        Op::Lt | Op::LtEq => Op::Lt,
        Op::Gt | Op::GtEq => Op::Gt,
        _ => return None,
    };
    // The first pair decides unless it is equal.
    let last = pairs.len().checked_sub(1)?;
    Some((0..last).rev().fold(pair(last, op), |rest, at| {
        applied(
            &pair(at, &strict),
            Op::Or,
            &applied(&pair(at, &Op::Eq), Op::And, &rest),
        )
    }))
}
