//! Foreign tables. They are defined and altered as other tables are; here is what they have more, and what they cannot have.

use crate::catalog::Catalog;
use crate::catalog::descriptor::Table;
use crate::catalog::foreign::ForeignTable;
use crate::catalog::lesser::LesserKind;
use crate::ddl::context::wrong_kind;
use crate::ddl::create_table::{create_with, table_options};
use crate::ddl::{DdlContext, definition_types};
use crate::foreign::options::{self, Place};
use sqlparser::ast::{
    AlterTableOperation as Operation, CreateTable, CreateTableOptions, Ident, SqlOption,
};
use syntax::TableChange;
use syntax::foreign_data::OptionChange;
use types::{Error, Result, SqlState};

const NOT_FOR_THEM: &str = "This operation is not supported for foreign tables.";

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    create: &CreateTable,
    server: &Ident,
    given: &[OptionChange],
) -> Result<()> {
    let foreign = ForeignTable {
        server: super::usable(d, LesserKind::Server, server)?.oid,
        options: options::new(given, Place::Table, false)?,
        column_options: Default::default(),
    };
    let mut create = create.clone();
    definition_types::bind_expression(d, &mut create);
    Box::pin(create_with(d, &create, None, Some(foreign)))
        .await
        .map(drop)
}

/// `OPTIONS (…)` of the table, or of the column at a position.
pub(in crate::ddl) fn change_options(
    table: &mut Table,
    column: Option<usize>,
    changes: &[OptionChange],
) -> Result<()> {
    let Some(foreign) = &mut table.foreign else {
        return Err(wrong_kind(&table.name, "a foreign table"));
    };
    match column {
        Some(at) => options::change(
            foreign.column_options.entry(at).or_default(),
            changes,
            Place::Column,
            false,
        ),
        None => options::change(&mut foreign.options, changes, Place::Table, false),
    }
}

/// The same in the definition of a column.
pub(in crate::ddl) fn add_column_options(
    table: &mut Table,
    position: usize,
    given: &[SqlOption],
) -> Result<()> {
    let given = table_options(&CreateTableOptions::Options(given.to_vec()))?.into_iter();
    let changes = Vec::from_iter(given.map(|(name, value)| OptionChange::Add(name, value)));
    change_options(table, Some(position), &changes)
}

/// Refuses the actions of ALTER TABLE that are about stored rows.
pub(in crate::ddl) fn check_change(table: &Table, change: &TableChange) -> Result<()> {
    let action = match change {
        _ if table.foreign.is_none() => return Ok(()),
        TableChange::Known(Operation::SetOptionsParens { .. }) => "SET",
        TableChange::Known(Operation::ReplicaIdentity { .. }) => "REPLICA IDENTITY",
        TableChange::Known(Operation::EnableRowLevelSecurity) => "ENABLE ROW SECURITY",
        TableChange::Known(Operation::ForceRowLevelSecurity) => "FORCE ROW SECURITY",
        TableChange::ResetOptions(_) => "RESET",
        TableChange::Logged(true) => "SET LOGGED",
        TableChange::Logged(false) => "SET UNLOGGED",
        TableChange::OfType(_) => "OF",
        _ => return Ok(()),
    };
    let message = format!(
        "ALTER action {action} cannot be performed on relation \"{}\"",
        table.name
    );
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message).detail(NOT_FOR_THEM))
}

/// Before the descriptor of any table is written.
pub(in crate::ddl) fn check(catalog: &Catalog, table: &Table) -> Result<()> {
    if table.foreign.is_none() {
        return Ok(());
    }
    let (name, indexes) = (&table.name, &table.indexes);
    let constraints = [
        (table.primary_key.is_some(), "primary key"),
        (
            indexes.iter().any(|it| it.exclusion().is_some()),
            "exclusion",
        ),
        (
            indexes.iter().any(|it| it.constraint_oid.is_some()),
            "unique",
        ),
        (!table.foreign_keys.is_empty(), "foreign key"),
    ];
    let wrong = |message: String, detail: &str| {
        Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message).detail(detail))
    };
    let is_foreign = || format!("\"{name}\" is a foreign table");
    if let Some((_, kind)) = constraints.iter().find(|(is_there, _)| *is_there) {
        let message = format!("{kind} constraints are not supported on foreign tables");
        Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    } else if !indexes.is_empty() {
        wrong(
            format!("cannot create index on relation \"{name}\""),
            NOT_FOR_THEM,
        )
    } else if !table.rules.is_empty() {
        wrong(
            format!("relation \"{name}\" cannot have rules"),
            NOT_FOR_THEM,
        )
    } else if table.triggers.iter().any(|it| it.is_constraint) {
        wrong(
            is_foreign(),
            "Foreign tables cannot have constraint triggers.",
        )
    } else if table
        .triggers
        .iter()
        .any(|it| it.old_table.is_some() || it.new_table.is_some())
    {
        wrong(
            is_foreign(),
            "Triggers on foreign tables cannot have transition tables.",
        )
    } else if table.partition.is_some() {
        Err(Error::unsupported("a foreign table as a partition"))
    } else if !table.inheritance.parents.is_empty() || table.is_inherited() {
        Err(Error::unsupported("inheritance with a foreign table"))
    } else if catalog.is_temporary_schema(table.schema) {
        Err(Error::unsupported("a foreign table in a temporary schema"))
    } else {
        Ok(())
    }
}
