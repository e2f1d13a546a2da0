//! The operators of extensions in the text of a view, with their schema.
//!
//! Here an operator is told by its operands, whatever the search path. PostgreSQL restores a dump with an empty one, and would take
//! the `=` of `text` for two values of `citext` without a word. So the text that is shown names the schema wherever the path lacks it.

use crate::catalog::descriptor::View;
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::query::Planner;
use crate::query::operators::operator_symbol;
use crate::query::returned::Surrounding;
use parking_lot::Mutex;
use sqlparser::ast::{BinaryOperator, Expr};
use std::ops::ControlFlow;
use types::SqlType;

/// The view's query; `None` if its own text will do.
pub fn qualified_query(ctx: &StatementContext, view: &View) -> Option<String> {
    let (catalog, path) = (&ctx.catalog, &ctx.settings.search_path);
    let mut installed = catalog.extensions(view.database).iter();
    installed.find(|it| {
        types::packed::Kind::by_name(&it.name).is_some() && !catalog.reaches(it, path, None)
    })?;
    let (instance, _) = ctx.effects.session().ok()?;
    let (mut query, operands) = (syntax::query(&view.query).ok()?, Mutex::default());
    let planner = Planner {
        catalog,
        database: view.database,
        settings: &ctx.settings,
        registry: &instance.registry,
        virtual_tables: &instance.virtual_tables,
        surrounding: Surrounding {
            is_stored: true,
            is_unchecked: true,
            operands: Some(&operands),
            ..Surrounding::default()
        },
    };
    planner.query(&query, &[]).ok()?;
    let operands = operands.into_inner();
    operands.iter().find(|(_, it)| is_of_extension(it))?;
    let text = Text {
        ctx,
        view,
        operands,
    };
    let _ = syntax::walk::expressions_mut(&mut query, |expr| {
        if let Some(qualified) = text.qualified(expr) {
            *expr = qualified;
        }
        ControlFlow::<()>::Continue(())
    });
    Some(query.to_string())
}

/// Whether values of this type, or the elements of its arrays, are of an extension.
pub fn is_of_extension(sql_type: &SqlType) -> bool {
    matches!(sql_type.without_array(), SqlType::Packed(own) if own.kind().of_extension)
}

struct Text<'a> {
    ctx: &'a StatementContext,
    view: &'a View,
    /// See [`Surrounding::operands`].
    operands: Vec<(Expr, SqlType)>,
}

impl Text<'_> {
    fn qualified(&self, expr: &Expr) -> Option<Expr> {
        let pattern =
            |negated: bool, symbol: &str| format!("{}{symbol}", if negated { "!" } else { "" });
        let text = match expr {
            Expr::BinaryOp { left, op, right } if !matches!(op, BinaryOperator::PGCustomBinaryOperator(parts) if parts.len() > 1) => {
                self.applied(left, &operator_symbol(op).ok()?, right)?
            }
            Expr::Like {
                negated,
                any: false,
                expr,
                pattern: right,
                escape_char: None,
            } => self.applied(expr, &pattern(*negated, "~~"), right)?,
            Expr::ILike {
                negated,
                any: false,
                expr,
                pattern: right,
                escape_char: None,
            } => self.applied(expr, &pattern(*negated, "~~*"), right)?,
            Expr::AnyOp {
                left,
                compare_op,
                right,
                ..
            } => format!(
                "({left}) {} ANY ({right})",
                self.operator(left, &operator_symbol(compare_op).ok()?, right)?
            ),
            Expr::AllOp {
                left,
                compare_op,
                right,
            } => format!(
                "({left}) {} ALL ({right})",
                self.operator(left, &operator_symbol(compare_op).ok()?, right)?
            ),
            Expr::InList {
                expr,
                list,
                negated,
            } => {
                let (symbol, word) = if *negated {
                    ("<>", " AND ")
                } else {
                    ("=", " OR ")
                };
                let each = list.iter().map(|item| self.applied(expr, symbol, item));
                each.collect::<Option<Vec<_>>>()?.join(word)
            }
            _ => return None,
        };
        syntax::expression(&format!("({text})")).ok()
    }

    fn applied(&self, left: &Expr, symbol: &str, right: &Expr) -> Option<String> {
        let held = |operand: &Expr| match operand {
            Expr::Identifier(_)
            | Expr::CompoundIdentifier(_)
            | Expr::Value(_)
            | Expr::Function(_)
            | Expr::Cast { .. }
            | Expr::Nested(_) => operand.to_string(),
            _ => format!("({operand})"),
        };
        let operator = self.operator(left, symbol, right)?;
        Some(format!("{} {operator} {}", held(left), held(right)))
    }

    /// `None`: it is built in, or the search path finds it.
    fn operator(&self, left: &Expr, symbol: &str, right: &Expr) -> Option<String> {
        let is_literal = |operand: &Expr| matches!(operand, Expr::Value(_));
        let (own, other) = match is_literal(left) {
            // With ANY and ALL it is an array.
            true => (self.type_of(right)?.without_array(), left),
            false => (self.type_of(left)?, right),
        };
        let fits = match own {
            // All else that `citext` has is that of `text`.
            SqlType::Packed(own) if own.kind().category == 'S' => match symbol {
                "=" | "<>" | "<" | ">" | "<=" | ">=" => {
                    is_literal(other) || self.type_of(other).is_some_and(is_of_extension)
                }
                _ => symbol.trim_start_matches('!').starts_with('~'),
            },
            SqlType::Packed(_) => true,
            _ => false,
        };
        let (catalog, path) = (&self.ctx.catalog, &self.ctx.settings.search_path);
        let extension = catalog.extension_of_type(self.view.database, own.oid())?;
        let schema = catalog.schema(extension.schema)?;
        (fits && !path.contains(&schema.name))
            .then(|| format!("OPERATOR({}.{symbol})", quote_ident(&schema.name)))
    }

    /// `None` also if the same text has different types in different parts of the query.
    fn type_of(&self, operand: &Expr) -> Option<&SqlType> {
        let mut same = self.operands.iter().filter(|(it, _)| it == operand);
        let (_, first) = same.next()?;
        same.all(|(_, other)| other == first).then_some(first)
    }
}
