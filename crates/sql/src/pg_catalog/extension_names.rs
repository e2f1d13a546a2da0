//! The operators and functions of extensions in the texts of definitions, with their schema.
//!
//! Here an operator is told by its operands, whatever the search path. PostgreSQL restores a dump with an empty one, and would take
//! the `=` of `text` for two values of `citext` without a word. So a text that is shown names the schema wherever the path lacks it.
//!
//! The text is planned, which tells the types of its expressions ([`ExpressionTypes`]), and then rewritten (`rewriting`). As in
//! PostgreSQL, the comparisons of `CASE value WHEN`, NULLIF, IS DISTINCT FROM and USING have no place for a schema.

mod rewriting;

use crate::catalog::descriptor::{ObjectId, Table, View};
use crate::catalog::extensions::Extension;
use crate::catalog::routines::Routine;
use crate::catalog::rules::Rule;
use crate::context::StatementContext;
use crate::functions::extensions::Available;
use crate::query::Planner;
use crate::query::returned::Surrounding;
use crate::routines::{Callee, Variables, program};
use parking_lot::Mutex;
use rewriting::Rewriter;
use sqlparser::ast::{Expr, VisitMut};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::Statement;
use types::SqlType;

/// The types that the planner has found for the expressions of a text.
#[derive(Default)]
pub struct ExpressionTypes(Mutex<BTreeMap<(Option<u64>, Expr), SqlType>>);

impl ExpressionTypes {
    pub fn note(&self, expr: &Expr, sql_type: &SqlType) {
        let key = (syntax::place_of(expr), expr.clone());
        self.0.lock().insert(key, sql_type.clone());
    }

    fn of(&self, expr: &Expr) -> Option<SqlType> {
        self.0
            .lock()
            .get(&(syntax::place_of(expr), expr.clone()))
            .cloned()
    }
}

/// Puts schemas into texts. Each method gives `None` if the text will do as it is.
pub struct Qualifier<'a> {
    ctx: &'a StatementContext,
    database: ObjectId,
    /// Those with operators that the search path does not reach.
    extensions: Vec<&'a Extension>,
}

impl<'a> Qualifier<'a> {
    /// `None` if no text needs it.
    pub fn new(ctx: &'a StatementContext) -> Option<Self> {
        let (catalog, database) = (&ctx.catalog, super::relations::database(ctx));
        let extensions = Vec::from_iter(catalog.extensions(database).iter().filter(|it| {
            !catalog.reaches(it, &ctx.settings.search_path, None)
                && Available::named(&it.name).is_ok_and(Available::has_operators)
        }));
        (!extensions.is_empty()).then_some(Qualifier {
            ctx,
            database,
            extensions,
        })
    }

    pub fn view(&self, view: &View) -> Option<String> {
        let query = syntax::query(&view.query).ok()?;
        self.planned(
            |planner| drop(planner.query(&query, &[])),
            None,
            |rewriter| rewriter.text(query.clone()),
        )
    }

    /// An expression over the columns of a table, or over OLD and NEW of it.
    pub fn expression(&self, table: Option<&Table>, text: &str) -> Option<String> {
        let (expr, none) = (syntax::expression(text).ok()?, Table::default());
        let table = table.unwrap_or(&none);
        let schema = Planner::table_schema(table, &table.name).ok()?;
        self.planned(
            |planner| drop(planner.scalar(&expr, &schema, None, &mut Vec::new())),
            Some(table),
            |rewriter| rewriter.text(expr.clone()),
        )
    }

    /// The table with schemas in the texts of one of its constraints or indexes.
    pub fn part(&self, table: &Table, oid: ObjectId) -> Table {
        let mut changed = table.clone();
        let checks = changed.checks.iter_mut().filter(|it| it.oid == oid);
        let indexes = changed.indexes.iter_mut();
        let indexes = indexes.filter(|it| it.oid == oid || it.constraint_oid == Some(oid));
        for text in checks
            .map(|it| &mut it.expression)
            .chain(indexes.flat_map(|it| it.expressions_mut()))
        {
            if let Some(qualified) = self.expression(Some(table), text) {
                *text = qualified;
            }
        }
        changed
    }

    pub fn rule(&self, table: &Arc<Table>, rule: &Rule) -> Option<Rule> {
        self.planned(
            |planner| drop(crate::dml::rules::check(planner, table, rule)),
            Some(table),
            |rewriter| {
                let mut changed = rule.clone();
                if let Some(text) = &mut changed.when {
                    rewriter.replace(syntax::expression(text).ok()?, text);
                }
                for text in &mut changed.body {
                    rewriter.replace(syntax::rule::action(text).ok()?, text);
                }
                Some(changed)
            },
        )
    }

    /// A body that is written as `RETURN …` or between BEGIN ATOMIC and END.
    pub fn body(&self, routine: &Routine) -> Option<String> {
        let catalog = &self.ctx.catalog;
        // As one that returns a set, its last query gets no LIMIT.
        let program = program(&Routine {
            returns_set: true,
            ..routine.clone()
        })
        .ok()?;
        let callee = Callee::new(catalog, catalog.routine(routine.oid)?, None).ok()?;
        let types = callee
            .variable_types(&program, catalog, self.database, &[])
            .ok()?;
        let (mut texts, mut is_changed) = (Vec::new(), false);
        for fragment in &program.fragments {
            let variables = Variables::new(&program, &fragment.references, |at| types[at].clone());
            let plan = |planner: &Planner<'_>| {
                let planner = Planner {
                    surrounding: Surrounding {
                        variables: Some(&variables),
                        ..planner.surrounding
                    },
                    ..*planner
                };
                let declared = variables.declared();
                match &fragment.statement {
                    Statement::Query(query) => drop(planner.query(query, &declared)),
                    Statement::Change(change) => {
                        drop(crate::dml::plan(&planner, change, &declared))
                    }
                    _ => {}
                }
            };
            let value = fragment
                .statement
                .lone_expression()
                .filter(|_| fragment.is_expression);
            let text = self.planned(plan, None, |rewriter| match (&fragment.statement, value) {
                (_, Some(value)) => rewriter.text(value.clone()),
                (Statement::Query(query), _) => rewriter.text(query.clone()),
                (Statement::Change(change), _) => rewriter.text(change.clone()),
                _ => None,
            });
            is_changed |= text.is_some();
            texts.push(match (text, value) {
                (text, Some(value)) => {
                    format!("RETURN {}", text.unwrap_or_else(|| value.to_string()))
                }
                (text, None) => text.unwrap_or_else(|| fragment.text.clone()),
            });
        }
        is_changed.then(|| texts.join(";\n ") + if routine.body.ends_with(';') { ";" } else { "" })
    }

    /// Lets `plan` find the types, and gives them to `rewrite`. OLD and NEW are rows of `table`.
    fn planned<T>(
        &self,
        plan: impl FnOnce(&Planner<'_>),
        table: Option<&Table>,
        rewrite: impl FnOnce(&mut Rewriter<'_>) -> Option<T>,
    ) -> Option<T> {
        let ((instance, _), types) = (self.ctx.effects.session().ok()?, ExpressionTypes::default());
        let planner = Planner {
            catalog: &self.ctx.catalog,
            database: self.database,
            settings: &self.ctx.settings,
            registry: &instance.registry,
            virtual_tables: &instance.virtual_tables,
            surrounding: Surrounding {
                is_stored: true,
                is_unchecked: true,
                expression_types: Some(&types),
                ..Surrounding::default()
            },
        };
        plan(&planner);
        rewrite(&mut Rewriter {
            extensions: &self.extensions,
            planner: &planner,
            types: &types,
            table,
            is_changed: false,
        })
    }
}

impl Rewriter<'_> {
    fn text(&mut self, mut tree: impl VisitMut + ToString) -> Option<String> {
        let _ = syntax::walk::visit_mut(&mut tree, self);
        std::mem::take(&mut self.is_changed).then(|| tree.to_string())
    }

    fn replace(&mut self, tree: impl VisitMut + ToString, text: &mut String) {
        if let Some(qualified) = self.text(tree) {
            *text = qualified;
        }
    }
}
