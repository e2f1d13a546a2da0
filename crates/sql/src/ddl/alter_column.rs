//! ALTER TABLE … ALTER COLUMN.

use super::constraints::{Pending, parse_expression};
use super::context::DdlContext;
use super::create_table::default_text;
use super::drop::remove_sequence;
use super::names::{ident, quote_ident};
use super::rows;
use super::sequence::owned_sequence;
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::ddl::routine::kept_calls::bound_default;
use sqlparser::ast::{self, AlterColumnOperation, Expr, GeneratedAs, Ident};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Error, Result, SqlState};

pub(super) async fn alter_column(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    position: usize,
    operation: &AlterColumnOperation,
) -> Result<()> {
    let mut changed = (**table).clone();
    let column = &mut changed.columns[position];
    match operation {
        AlterColumnOperation::SetNotNull => {
            let was_given = changed.inheritance.given.remove(&Part::NotNull(position));
            if !column.not_null {
                column.not_null = true;
                rows::check_not_null(d, table, &[position]).await?;
            } else if !was_given {
                return Ok(());
            }
        }
        AlterColumnOperation::DropNotNull => {
            let searched = table
                .searched_key()
                .and_then(super::constraints::index_positions);
            let key = table.primary_key.as_ref().map(|key| &key.columns);
            if key
                .or(searched.as_ref())
                .is_some_and(|key| key.contains(&position))
            {
                return Err(Error::new(
                    SqlState::INVALID_TABLE_DEFINITION,
                    format!("column \"{}\" is in a primary key", column.name),
                ));
            }
            if column.identity.is_some() {
                return Err(Error::syntax(format!(
                    "column \"{}\" of relation \"{}\" is an identity column",
                    column.name, table.name
                )));
            }
            column.not_null = false;
        }
        AlterColumnOperation::SetDefault { value } => {
            refuse_generated(table, column)?;
            let default = default_text(d, column, value)?;
            column.default = default.map(|it| bound_default(d, it)).transpose()?;
        }
        AlterColumnOperation::DropDefault => {
            refuse_generated(table, column)?;
            column.default = None;
        }
        // It was not refused on its way here. `retype` does it together with the others of its statement.
        AlterColumnOperation::SetDataType { .. } => return Ok(()),
        AlterColumnOperation::AddGenerated {
            generated_as,
            sequence_options,
        } => {
            let kind = match generated_as {
                Some(GeneratedAs::ByDefault) => Identity::ByDefault,
                _ => Identity::Always,
            };
            let options = sequence_options.clone().unwrap_or_default();
            return add_identity(d, table, position, kind, &options, None).await;
        }
    }
    d.put_table(changed)?;
    Ok(())
}

fn refuse_generated(table: &Table, column: &Column) -> Result<()> {
    let what = if column.identity.is_some() {
        "an identity"
    } else if column.generated.is_some() {
        "a generated"
    } else {
        return Ok(());
    };
    Err(Error::syntax(format!(
        "column \"{}\" of relation \"{}\" is {what} column",
        column.name, table.name
    )))
}

/// `ALTER COLUMN … DROP IDENTITY`.
pub(super) async fn drop_identity(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    position: usize,
    if_exists: bool,
) -> Result<()> {
    let mut changed = (**table).clone();
    let column = &mut changed.columns[position];
    if column.identity.take().is_none() {
        let text = format!(
            "column \"{}\" of relation \"{}\" is not an identity column",
            column.name, table.name
        );
        if !if_exists {
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
        }
        d.notice(format!("{text}, skipping"));
        return Ok(());
    }
    let sequence = column.owned_sequence.take();
    d.put_table(changed)?;
    if let Some(sequence) = sequence {
        let sequence = d.lock_sequence(sequence).await?;
        remove_sequence(d, &sequence).await?;
    }
    Ok(())
}

/// The expression's text with one column of `table` renamed.
pub(super) fn rename_in(table: &Table, text: &str, old: &str, new: &str) -> Result<String> {
    let mut expression = parse_expression(text)?;
    let fields = super::kept_expression::field_names(table, &expression);
    let renamed = |name: &mut Ident| {
        if ident(name) == old {
            *name = if quote_ident(new) == new {
                Ident::new(new)
            } else {
                Ident::with_quote('"', new)
            };
        }
    };
    let _ = syntax::walk::expressions_mut(&mut expression, |part| {
        let is_field = fields.contains(&std::ptr::from_ref(&*part));
        match part {
            _ if is_field => {}
            Expr::Identifier(name) => renamed(name),
            Expr::CompoundIdentifier(parts) => {
                if let Some(name) = parts.last_mut() {
                    renamed(name);
                }
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(expression.to_string())
}

/// Makes a column an IDENTITY column.
/// `ADD GENERATED … AS IDENTITY`, with a name for the sequence if one is given.
pub(super) async fn add_identity(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    position: usize,
    kind: Identity,
    options: &[ast::SequenceOptions],
    sequence_name: Option<String>,
) -> Result<()> {
    let column = &table.columns[position];
    let refuse = |message: String| {
        Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ))
    };
    if column.identity.is_some() {
        return refuse(format!(
            "column \"{}\" of relation \"{}\" is already an identity column",
            column.name, table.name
        ));
    }
    if column.default.is_some() {
        return refuse(format!(
            "column \"{}\" of relation \"{}\" already has a default value",
            column.name, table.name
        ));
    }
    if !column.not_null {
        return refuse(format!(
            "column \"{}\" of relation \"{}\" must be declared NOT NULL before identity can be added",
            column.name, table.name
        ));
    }
    if !column.sql_type.is_integer() {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "identity column type must be smallint, integer, or bigint",
        ));
    }
    let mut changed = (**table).clone();
    let mut pending = Pending {
        sequence_name,
        ..Pending::default()
    };
    let sql_type = column.sql_type.clone();
    let oid = owned_sequence(d, &changed, position, sql_type, options, &mut pending).await?;
    changed.columns[position].identity = Some(kind);
    changed.columns[position].owned_sequence = Some(oid);
    for created in pending.sequences {
        d.put(Descriptor::Sequence(created))?;
    }
    d.put_table(changed)?;
    Ok(())
}
