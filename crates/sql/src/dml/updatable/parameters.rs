//! The expressions of a change through a view are bound one by one, to find the view's columns in them. Each has to know the types
//! that those before it give to parameters: see [`crate::dml::shared_parameters`].

use super::columns::EXCLUDED;
use crate::catalog::descriptor::View;
use crate::dml::permission::target_item;
use crate::dml::shared_parameters::{assigned_values, declare_by, item_value, repeated};
use crate::query::planner::Planner;
use sqlparser::ast;
use types::SqlType;

/// `declared`, and the types of the parameters that a statement on `view` names more than once.
pub(super) fn with_shared(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    view: &View,
    alias: &str,
    declared: &[Option<SqlType>],
) -> Vec<Option<SqlType>> {
    let mut known = declared.to_vec();
    let shared = repeated(statement, declared);
    if shared.is_empty() {
        return known;
    }
    let item = |alias| target_item(planner.catalog, &view.as_target(), alias);
    let mut from = vec![item(alias)];
    let mut values = Vec::new();
    match statement {
        ast::Statement::Insert(insert) if insert.on.is_some() || insert.returning.is_some() => {
            let rows = ast::Statement::Insert(ast::Insert {
                on: None,
                returning: None,
                ..insert.clone()
            });
            let _ = super::plan(planner, &rows, &mut known);
            if let Some(ast::OnInsert::OnConflict(on)) = &insert.on
                && let ast::OnConflictAction::DoUpdate(update) = &on.action
            {
                let both = [item(alias), item(EXCLUDED)];
                let values = assigned_values(&update.assignments).chain(&update.selection);
                declare_by(planner, &both, values, &shared, &mut known);
            }
            values.extend(insert.returning.iter().flatten().filter_map(item_value));
        }
        ast::Statement::Update(update) => {
            if let Some(
                ast::UpdateTableFromKind::BeforeSet(others)
                | ast::UpdateTableFromKind::AfterSet(others),
            ) = &update.from
            {
                from.extend(others.iter().cloned());
            }
            values.extend(&update.selection);
            values.extend(update.returning.iter().flatten().filter_map(item_value));
            values.extend(assigned_values(&update.assignments));
        }
        ast::Statement::Delete(delete) => {
            from.extend(delete.using.iter().flatten().cloned());
            values.extend(&delete.selection);
            values.extend(delete.returning.iter().flatten().filter_map(item_value));
        }
        _ => {}
    }
    declare_by(planner, &from, values, &shared, &mut known);
    known
}
