//! New names for columns and relations.

use super::alter_column;
use super::context::DdlContext;
use super::view_text;
use crate::catalog::descriptor::*;
use std::sync::Arc;
use types::{Error, Result, SqlState};

pub(super) async fn rename_column(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    old: &str,
    new: String,
) -> Result<()> {
    d.renames = true;
    let position = table.column_position(old).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{old}\" does not exist"),
        )
    })?;
    crate::catalog::xmin::refuse_system_name(&new)?;
    if table.column_position(&new).is_some() {
        return Err(Error::new(
            SqlState::DUPLICATE_COLUMN,
            format!(
                "column \"{new}\" of relation \"{}\" already exists",
                table.name
            ),
        ));
    }

    let mut changed = (**table).clone();
    changed.columns[position].name.clone_from(&new);
    let rename = |text: &str| alter_column::rename_in(table, text, old, &new);
    for column in &mut changed.columns {
        if let Some(text) = &mut column.generated {
            *text = rename(text)?;
        }
    }
    for text in changed.triggers.iter_mut().flat_map(|it| &mut it.when) {
        *text = rename(text)?;
    }
    for key in changed.partitioning.iter_mut().flat_map(|it| &mut it.keys) {
        if let IndexKey::Expression(text, _) = key {
            *text = rename(text)?;
        }
    }
    for check in &mut changed.checks {
        check.expression = rename(&check.expression)?;
    }
    for index in &mut changed.indexes {
        if let Some(text) = &mut index.predicate {
            *text = rename(text)?;
        }
        for column in &mut index.columns {
            if let IndexKey::Expression(text, _) = &mut column.key {
                *text = rename(text)?;
            }
        }
    }
    if let Some(materialized) = &mut changed.materialized {
        rename_output(&mut materialized.view, position, &new)?;
    }
    super::lesser::statistics::rename_column(d, table, position, &new).await?;
    view_text::rename_column(d, table, position, &new, |d| d.put_table(changed).map(drop)).await
}

fn rename_output(view: &mut View, position: usize, new: &str) -> Result<()> {
    let names = |view: &View| -> Vec<String> {
        view.columns.iter().map(|(name, _)| name.clone()).collect()
    };
    let (old, mut query) = (names(view), syntax::query(&view.query)?);
    view.columns[position].0 = new.to_string();
    view_text::name_columns(&mut query, &old, &names(view))?;
    view.query = query.to_string();
    view.version += 1;
    Ok(())
}

pub(super) async fn rename_view_column(
    d: &mut DdlContext<'_>,
    view: ObjectId,
    old: &str,
    new: &str,
) -> Result<()> {
    d.renames = true;
    let mut view = (*d.lock_view(view).await?).clone();
    d.must_own(view.owner, "view", &view.name)?;
    let place_of = |wanted: &str| view.columns.iter().position(|(name, _)| name == wanted);
    let position = place_of(old).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{old}\" does not exist"),
        )
    })?;
    if place_of(new).is_some() {
        return Err(Error::new(
            SqlState::DUPLICATE_COLUMN,
            format!(
                "column \"{new}\" of relation \"{}\" already exists",
                view.name
            ),
        ));
    }
    let table = view.as_target();
    rename_output(&mut view, position, new)?;
    view_text::rename_column(d, &table, position, new, |d| d.put(Descriptor::View(view))).await
}

/// Whether a view may use a column of a table.
pub(super) fn uses_column(view: &View, table: &Table, name: &str) -> bool {
    let is_known = |position| position < view.known_columns_of(table.oid);
    view.known_relations().contains(&table.oid)
        && table.column_position(name).is_some_and(is_known)
        && mentions(&view.query, name)
}

/// Whether a view's text has the word in it. Errs on the safe side.
fn mentions(text: &str, word: &str) -> bool {
    text.split(|c: char| !(c.is_alphanumeric() || c == '_'))
        .any(|part| part.eq_ignore_ascii_case(word))
        // A name with other characters, or the star of a select list; `count(*)` and `a * b` name no column.
        || text.contains(&format!("\"{}\"", word.replace('"', "\"\"")))
        || ["*,", "* FROM", ".*", " NATURAL "].iter().any(|all| text.contains(all))
}
