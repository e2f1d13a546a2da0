//! The actions of ALTER TABLE that `sqlparser`'s tree cannot say: identities, generation expressions, options.

use super::create_table::{settle_generated, table_options};
use super::foreign::table::change_options;
use super::names::{ident, no_column, object_name};
use super::rewrite::{self, NewValue};
use super::view::quoted_ident;
use super::{
    DdlContext, alter_column, alter_constraint, alter_sequence, alter_table, locality, revalidation,
};
use crate::catalog::descriptor::*;
use crate::catalog::locality::LOCALITY;
use crate::catalog::{Relation, table_index_names};
use crate::pg_catalog::relations::schema_name;
use sqlparser::ast::{AlterTableOperation, CreateTableOptions, Expr, GeneratedAs};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::{AlterSequence, ColumnChange, TableChange};
use types::{Error, Result, SqlState};

/// Changes a table that is locked.
pub(super) async fn apply(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    change: &TableChange,
) -> Result<()> {
    let mut changed = (**table).clone();
    match change {
        TableChange::Known(operation) => return alter_table::apply(d, table.oid, operation).await,
        TableChange::Column(name, change) => {
            let name = ident(name);
            let position = table
                .column_position(&name)
                .ok_or_else(|| no_column(&table.name, &name))?;
            return change_column(d, table, position, change).await;
        }
        TableChange::Storage => return Ok(()),
        TableChange::ForeignOptions(options) => change_options(&mut changed, None, options)?,
        TableChange::Attach(name, bound) => {
            return Box::pin(super::partition::attach_named(d, table, name, bound)).await;
        }
        TableChange::Detach { name, .. } => {
            return Box::pin(super::partition::detach(d, table, name)).await;
        }
        TableChange::Inherit(parent) => {
            return Box::pin(super::inheritance::inherit(d, table, parent)).await;
        }
        TableChange::NoInherit(parent) => {
            return Box::pin(super::inheritance::disinherit(d, table, parent)).await;
        }
        TableChange::AttachIndex(_) => {
            return Err(super::context::wrong_kind(&table.name, "an index"));
        }
        TableChange::AlterConstraint(name, given) => {
            let (name, given) = (ident(name), given.unwrap_or_default());
            return Box::pin(alter_constraint::alter_foreign_key(d, table, &name, given)).await;
        }
        TableChange::OfType(name) => super::typed_table::set_type(d, &mut changed, name.as_ref())?,
        TableChange::Logged(_) if d.catalog.is_temporary_schema(table.schema) => {
            return Err(Error::new(
                SqlState::INVALID_TABLE_DEFINITION,
                format!(
                    "cannot change logged status of table \"{}\" because it is temporary",
                    table.name
                ),
            ));
        }
        TableChange::Logged(logged) => {
            if !logged {
                super::publication::refuse_unlogged(d.catalog, table)?;
            }
            changed.unlogged = !logged;
        }
        TableChange::ClusterOn(None) => changed.clustered_on = None,
        TableChange::ClusterOn(Some(name)) => {
            let name = ident(name);
            let (_, oid) = table_index_names(table)
                .find(|(own, _)| *own == name)
                .ok_or_else(|| {
                    Error::new(
                        SqlState::UNDEFINED_OBJECT,
                        format!(
                            "index \"{name}\" for table \"{}\" does not exist",
                            table.name
                        ),
                    )
                })?;
            changed.clustered_on = Some(oid);
        }
        TableChange::ResetOptions(options) => {
            let options = table_options(&CreateTableOptions::With(options.clone()))?;
            if options.iter().any(|(name, _)| name == LOCALITY) {
                Box::pin(locality::change(d, table, &locality::Request::reset())).await?;
                changed = (*alter_table::current(d, table.oid)?).clone();
            }
            for (name, _) in options {
                changed.options.retain(|(own, _)| *own != name);
                if changed.shown_options().iter().any(|(own, _)| *own == name) {
                    return Err(Error::unsupported(format!("RESET ({name})")).hint("Use SET."));
                }
            }
        }
    }
    d.put_table(changed).map(drop)
}

/// `SET (…)` and `RESET (…)` of an index or a view. `false`: the change is another one.
pub(super) async fn set_options(
    d: &mut DdlContext<'_>,
    relation: &Relation,
    change: &TableChange,
) -> Result<bool> {
    let (given, sets) = match change {
        TableChange::Known(AlterTableOperation::SetOptionsParens { options }) => (options, true),
        TableChange::ResetOptions(options) => (options, false),
        TableChange::Storage => return Ok(matches!(relation, Relation::Index(..))),
        _ => return Ok(false),
    };
    let given = table_options(&CreateTableOptions::With(given.clone()))?;
    let merge = |options: &mut Vec<(String, String)>| {
        options.retain(|(own, _)| given.iter().all(|(name, _)| name != own));
        if sets {
            options.extend_from_slice(&given);
        }
    };
    match relation {
        Relation::Index(table, oid) => {
            d.must_own(table.owner, "table", &table.name)?;
            let mut changed = (*d.lock_beside_writers(table.oid).await?).clone();
            if let Some(index) = changed.indexes.iter_mut().find(|index| index.oid == *oid) {
                merge(&mut index.tuning.options);
            } else if sets {
                d.notice("WITH (…) of a primary key is not kept");
            }
            d.put_table(changed)?;
        }
        Relation::View(view) => {
            let mut changed = (*d.lock_view(view.oid).await?).clone();
            merge(&mut changed.options);
            super::view::check_options(d, &changed)?;
            d.put(Descriptor::View(changed))?;
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn identity(kind: GeneratedAs) -> Identity {
    match kind {
        GeneratedAs::ByDefault => Identity::ByDefault,
        _ => Identity::Always,
    }
}

async fn change_column(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    position: usize,
    change: &ColumnChange,
) -> Result<()> {
    let mut changed = (**table).clone();
    let column = &table.columns[position];
    let is_not = |what: &str| {
        Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!(
                "column \"{}\" of relation \"{}\" is not {what} column",
                column.name, table.name
            ),
        )
    };
    let schema = schema_name(d.catalog, table.schema);
    match change {
        ColumnChange::Tuning => Ok(()),
        ColumnChange::ForeignOptions(options) => {
            change_options(&mut changed, Some(position), options)?;
            d.put_table(changed).map(drop)
        }
        ColumnChange::NameNotNull(name) => {
            super::not_null::rename(d, table, position, &ident(name)).await
        }
        ColumnChange::AddIdentity {
            kind,
            options,
            sequence_name,
        } => {
            let named = sequence_name
                .as_ref()
                .map(|name| object_name(d, name))
                .transpose()?;
            if let Some((Some(given), _)) = &named
                && **given != *schema
            {
                return Err(Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "sequence must be in same schema as table it is linked to",
                ));
            }
            alter_column::add_identity(
                d,
                table,
                position,
                identity(*kind),
                options,
                named.map(|(_, name)| name),
            )
            .await
        }
        ColumnChange::DropIdentity { if_exists } => {
            alter_column::drop_identity(d, table, position, *if_exists).await
        }
        ColumnChange::SetIdentity {
            kind,
            options,
            restart,
        } => {
            let sequence = column
                .identity
                .and(column.owned_sequence)
                .ok_or_else(|| is_not("an identity"))?;
            let sequence = d.lock_sequence(sequence).await?;
            changed.columns[position].identity = kind.map(identity).or(column.identity);
            d.put_table(changed)?;
            let alter = AlterSequence {
                name: vec![quoted_ident(&schema), quoted_ident(&sequence.name)].into(),
                if_exists: false,
                data_type: None,
                options: options.clone(),
                restart: *restart,
                owned_by: None,
                owner: None,
                rename: None,
                schema: None,
            };
            alter_sequence::alter_sequence(d, &alter).await.map(drop)
        }
        ColumnChange::DropExpression { if_exists: true } if column.generated.is_none() => {
            d.notice(format!("{}, skipping", is_not("a generated").message));
            Ok(())
        }
        _ if column.generated.is_none() => Err(is_not("a generated")),
        ColumnChange::DropExpression { .. } => {
            changed.columns[position].generated = None;
            d.put_table(changed).map(drop)
        }
        ColumnChange::SetExpression(expression) => {
            set_expression(d, table, position, expression).await
        }
    }
}

/// Computes a generated column anew in all rows.
async fn set_expression(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    position: usize,
    expression: &Expr,
) -> Result<()> {
    let mut changed = (**table).clone();
    changed.columns[position].generated = Some(expression.to_string());
    settle_generated(d, &mut changed)?;
    let value = d.analyser.expression(
        d.catalog,
        Some(table),
        expression,
        Some(&table.columns[position].sql_type),
    )?;
    changed.data_id = d.data_id_for(&changed).await?;
    for column in &mut changed.columns {
        column.missing = None;
    }
    let new = d.put_table(changed)?;
    rewrite::rewrite(
        d,
        table,
        &new,
        &BTreeMap::from([(position, NewValue::Of(value.expression))]),
    )
    .await?;
    super::domain::check_column(d, table.oid, position).await?;
    let column = revalidation::Replaced {
        table: table.oid,
        position,
        has_other_values: true,
    };
    revalidation::check(d, &[column]).await
}
