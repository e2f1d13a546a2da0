//! The RETURNING of a MERGE. What it needs of the source is added to the join's columns.

use super::{Join, alone, one_row};
use crate::dml::highest_parameter;
use crate::dml::images::{Images, relation_names};
use crate::dml::permission::{returns_target, target_item};
use crate::dml::prepared::Prepared;
use crate::dml::returning::{Clause, Returning, select};
use crate::dml::updatable::{BASE, quoted};
use crate::query::names::{fold, object_name, output_name};
use sqlparser::ast::{self, Expr, SelectItem};
use std::ops::ControlFlow;
use types::{Error, Result, SqlType};

/// The relation beside the source, and its column, which stands for `merge_action()`.
const ACTION: &str = "\u{1}action";

pub(super) struct Returned {
    pub returning: Returning,
    /// The column of the join that is to be given the action.
    pub action_column: Option<usize>,
    /// Policies for SELECT apply to new rows.
    pub reads_target: bool,
}

fn column(relation: &str, name: &str) -> Expr {
    Expr::CompoundIdentifier(vec![quoted(relation), quoted(name)])
}

fn is_action(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else {
        return false;
    };
    matches!(&call.args, ast::FunctionArguments::List(list) if list.args.is_empty())
        && object_name(&call.name) == ["merge_action"]
}

impl Join<'_> {
    pub(super) fn returning(
        &mut self,
        target: &Prepared,
        output: Option<&ast::OutputClause>,
        declared: &mut [Option<SqlType>],
    ) -> Result<Option<Returned>> {
        let Some(ast::OutputClause::Returning { select_items, .. }) = output else {
            return Ok(None);
        };
        let planner = self.planner;
        let (_, alias) = crate::dml::change::target_relation(&self.from[0])?;
        let alias = alias.map(fold).unwrap_or_default();
        let items = self.spelled_out(select_items, &alias)?;
        let from = [
            self.from[1].clone(),
            alone(&one_row("''::text", ACTION, ACTION)?),
        ];
        let (items, alias) = match self.view {
            Some(view) => (
                view.returning(items, alias, &from, declared)?,
                BASE.to_owned(),
            ),
            None => (items, alias),
        };
        let relation = &target_item(planner.catalog, self.table, &alias).relation;
        let relations = || relation_names(planner, &alias, &from, declared);
        let (images, own) = Images::of(&items, relations)?;
        let clause = Clause {
            items: own,
            target,
            relation,
            from: &from,
            first: self.items.len(),
        };
        let (mut types, found) = (declared.to_vec(), &mut self.items);
        let returning = Returning::over_all(planner, &clause, &images, found, &mut types)?;
        let reads_target = returns_target(planner, self.table, &alias, &from, &items, &types)?;
        // The other parameters get their types where they stand.
        let _ = syntax::walk::expressions(&items, |part| {
            if let Expr::Value(_) = part
                && let Some(at) = highest_parameter(part).checked_sub(1)
                && let Some(known) = declared.get_mut(at)
            {
                known.clone_from(&types[at]);
            }
            ControlFlow::<()>::Continue(())
        });
        let action = SelectItem::UnnamedExpr(column(ACTION, ACTION));
        let action_column = self.items.iter().position(|item| *item == action);
        if let Some(at) = action_column {
            self.items[at] = SelectItem::UnnamedExpr(syntax::expression("''::text")?);
        }
        Ok(Some(Returned {
            returning,
            action_column,
            reads_target,
        }))
    }

    /// The items with a column in the place of `merge_action()`, and with `*` as the source's columns before the target's.
    fn spelled_out(&self, given: &[SelectItem], alias: &str) -> Result<Vec<SelectItem>> {
        let mut items = Vec::new();
        for item in given {
            match item {
                SelectItem::Wildcard(options) => {
                    let source = self
                        .planner
                        .columns_of(&self.from[1..], false, &self.declared)?;
                    let all = select(vec![item.clone()], self.from[1..].to_vec(), None)?;
                    if self.planner.query(&all, &self.declared)?.columns.len() != source.len() {
                        return Err(Error::unsupported(
                            "RETURNING * of a MERGE whose source has merged columns",
                        ));
                    }
                    let source = source.iter().map(|(relation, name)| column(relation, name));
                    items.extend(source.map(SelectItem::UnnamedExpr));
                    let target = vec![quoted(alias)].into();
                    let target = ast::SelectItemQualifiedWildcardKind::ObjectName(target);
                    items.push(SelectItem::QualifiedWildcard(target, options.clone()));
                }
                SelectItem::UnnamedExpr(expr) if names_action(expr) => {
                    items.push(SelectItem::ExprWithAlias {
                        alias: quoted(&output_name(expr)),
                        expr: expr.clone(),
                    });
                }
                other => items.push(other.clone()),
            }
        }
        let _ = syntax::walk::expressions_mut(&mut items, |expr| {
            if is_action(expr) {
                *expr = column(ACTION, ACTION);
            }
            ControlFlow::<()>::Continue(())
        });
        Ok(items)
    }
}

fn names_action(expr: &Expr) -> bool {
    let found = syntax::walk::expressions(expr, |part| match is_action(part) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    });
    found.is_break()
}
