//! Columns whose type is the row type of a table.
//!
//! They have a copy of that type, which the catalog renews, and their values name fields by attribute number. So the table can
//! gain, lose and rename columns as a composite type can its attributes ([`super::composite`]). Such columns do not nest, which
//! bounds the copies and keeps a table from holding itself.

use super::composite::has_fields_by_position;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Table};
use crate::catalog::row_types::{relation_of_rows, row_type_oid};
use types::{Error, Result, SqlState};

/// Of a table that is about to be written.
pub(super) fn check(catalog: &Catalog, table: &Table) -> Result<()> {
    let has_rows = |table: &Table| {
        table
            .live_columns()
            .any(|(_, it)| relation_of_rows(&it.sql_type).is_some())
    };
    let nested =
        || Error::unsupported("a column of the row type of a table that has such a column");
    for held in table
        .live_columns()
        .filter_map(|(_, it)| relation_of_rows(&it.sql_type))
    {
        if held == table.oid {
            let message = format!(
                "composite type {} cannot be made a member of itself",
                table.name
            );
            return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if catalog.view(held).is_some() {
            return Err(Error::unsupported("a column of a view's row type"));
        }
        if catalog.table(held).is_some_and(|it| has_rows(it)) {
            return Err(nested());
        }
    }
    let Some(before) = catalog
        .table(table.oid)
        .filter(|_| catalog.may_be_column_type(table.oid))
    else {
        return Ok(());
    };
    let kept = || {
        before
            .columns
            .iter()
            .zip(&table.columns)
            .filter(|(_, now)| !now.dropped)
    };
    let mut added = table.columns.iter().skip(before.columns.len());
    let has_value =
        |it: &Column| it.default.is_some() || it.generated.is_some() || it.identity.is_some();
    let changes_values =
        kept().any(|(then, now)| then.sql_type != now.sql_type) || added.any(has_value);
    let moves_fields = before.row_type().numbers() != table.row_type().numbers();
    let oid = row_type_oid(table.oid);
    for (holder, position) in catalog.columns_of_rows(table) {
        if has_rows(table) {
            return Err(nested());
        }
        if changes_values || moves_fields && has_fields_by_position(holder, position, oid) {
            let message = format!(
                "cannot alter table \"{}\" because column \"{}.{}\" uses its row type",
                table.name, holder.name, holder.columns[position].name
            );
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(())
}
