//! `WITH (locality = …, region_column = …)`, and the same in `ALTER TABLE … SET`.
//!
//! | `locality` | the table is at home |
//! | --- | --- |
//! | `regional` (default) | in the primary region |
//! | `regional in us` | in that region |
//! | `regional by row` | row by row, in the region that `region_column` names; without that option a hidden column does |
//! | `global` | in the primary region, and is read in all |
//!
//! The region of a row is in its key. So a change to or from `regional by row` rewrites the table; the others change its rule only.

use super::{DdlContext, create_table, drop_column, index, partition, regions, rewrite, sharding};
use crate::catalog::descriptor::{Column, Table};
use crate::catalog::locality::{
    HIDDEN_REGION_COLUMN, LOCALITY, LocalityKind, REGION_COLUMN, Regions, TableLocality,
};
use crate::catalog::sharding::Sharding;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, Error, FormatContext, Result, SqlState, SqlType};

/// What a statement says of a table's locality.
#[derive(Default)]
pub(super) struct Request {
    kind: Option<LocalityKind>,
    column: Option<String>,
}

impl Request {
    /// Takes its options out of a list. `None`: there are none.
    pub(super) fn take(options: &mut Vec<(String, String)>) -> Result<Option<Request>> {
        let mut request = None;
        let is_own = |it: &mut (String, String)| it.0 == LOCALITY || it.0 == REGION_COLUMN;
        for (name, value) in options.extract_if(.., is_own) {
            let request: &mut Request = request.get_or_insert_default();
            match name.as_str() {
                LOCALITY => request.kind = Some(kind_of(&value)?),
                _ => request.column = Some(value),
            }
        }
        Ok(request)
    }

    /// `RESET (locality)`.
    pub(super) fn reset() -> Request {
        Request {
            kind: Some(LocalityKind::Regional),
            column: None,
        }
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn kind_of(text: &str) -> Result<LocalityKind> {
    let lower = text.to_ascii_lowercase();
    let words: Vec<&str> = lower.split_whitespace().collect();
    Ok(match (&words[..], text.split_whitespace().next_back()) {
        (["regional"], _) => LocalityKind::Regional,
        (["regional", "by", "row"], _) => LocalityKind::RegionalByRow,
        (["regional", "in", _], Some(region)) => LocalityKind::RegionalIn(region.to_owned()),
        (["global"], _) => LocalityKind::Global,
        _ => {
            return Err(invalid(format!(
                "invalid value for option \"{LOCALITY}\": \"{text}\""
            ))
            .hint("Valid values are \"regional\", \"regional in\" with a region, \"regional by row\" and \"global\"."));
        }
    })
}

/// Gives a new table the hidden column, if its options ask for one: before its constraints, which may name it.
pub(super) fn add_hidden_column(table: &mut Table) -> Result<()> {
    match Request::take(&mut table.options.clone())? {
        Some(Request {
            kind: Some(LocalityKind::RegionalByRow),
            column: None,
        }) => hidden_column(table).map(drop),
        _ => Ok(()),
    }
}

/// A dump declares the column itself.
fn hidden_column(table: &mut Table) -> Result<usize> {
    match table.column_position(HIDDEN_REGION_COLUMN) {
        Some(position) => Ok(position),
        None => create_table::push_column(table, Column::new(HIDDEN_REGION_COLUMN, SqlType::Text)),
    }
}

/// Places a new table, whose database is held. Without options a partition lies where its parent does.
pub(super) async fn settle(
    d: &DdlContext<'_>,
    table: &mut Table,
    parent: Option<&Table>,
) -> Result<()> {
    let database = d.catalog.database(table.database);
    let regions = database.map(|it| it.regions.clone()).unwrap_or_default();
    if !regions.names.is_empty() {
        let kind = parent.and_then(Table::locality_kind);
        let kind = kind.cloned().unwrap_or_default();
        table.locality = Some(Box::new(TableLocality { kind, regions }));
    }
    match Request::take(&mut table.options)? {
        Some(request) => place(d, table, &request).await,
        None => Ok(()),
    }
}

/// Changes the locality of a locked table, and of its partitions.
pub(super) async fn change(d: &mut DdlContext<'_>, table: &Table, request: &Request) -> Result<()> {
    let mut tree = partition::lock_tree(d, table.oid).await?;
    tree.retain(|it| it.oid == table.oid || it.partition.is_some());
    for member in tree {
        let mut changed = (*member).clone();
        place(d, &mut changed, request).await?;
        match changed.region_column() == member.region_column() {
            true => d.put_table(changed).map(drop)?,
            false => move_rows(d, &member, changed).await?,
        }
    }
    Ok(())
}

/// Changes the descriptor only.
async fn place(d: &DdlContext<'_>, table: &mut Table, request: &Request) -> Result<()> {
    let kind = request.kind.as_ref().or(table.locality_kind());
    let kind = kind.cloned().unwrap_or_default();
    if request.column.is_some() && kind != LocalityKind::RegionalByRow {
        return Err(invalid(format!(
            "option \"{REGION_COLUMN}\" does not go with {LOCALITY} = '{kind}'"
        ))
        .hint("It goes with locality = 'regional by row'."));
    }
    let Some(locality) = &mut table.locality else {
        return match kind {
            LocalityKind::Regional => Ok(()),
            _ => Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("{LOCALITY} = '{kind}' needs a database with regions"),
            )
            .hint("First: ALTER DATABASE … SET (phantom.regions = 'eu, us, asia').")),
        };
    };
    locality.kind = kind.clone();
    let regions = locality.regions.clone();
    match kind {
        LocalityKind::RegionalByRow => place_by_row(table, &regions, request.column.as_deref())?,
        LocalityKind::RegionalIn(region) if !regions.has(&region) => {
            let message = format!("region \"{region}\" is not a region of the database");
            return Err(invalid(message).hint(regions.listed()));
        }
        _ if table.is_by_row() => table.sharding = Sharding::default(),
        _ => {}
    }
    match table.region_rule().filter(|_| table.has_own_locality()) {
        Some(rule) => regions::check_nodes(d, &rule).await,
        None => Ok(()),
    }
}

fn place_by_row(table: &mut Table, regions: &Regions, column: Option<&str>) -> Result<()> {
    if !table.sharding.is_default() && !table.is_by_row() {
        return Err(sharded_by_row());
    }
    let column = match (column, table.region_column()) {
        (Some(name), _) => sharding::named_column(table, name, REGION_COLUMN)?,
        (None, Some(column)) => column,
        (None, None) => hidden_column(table)?,
    };
    if table.region_column() != Some(column) {
        table.columns[column].not_null = true;
        let homes = regions.names.iter().cloned().map(Some).collect();
        table.sharding = Sharding::Regions { column, homes };
    }
    Ok(())
}

pub(super) fn sharded_by_row() -> Error {
    Error::unsupported("a sharding strategy for a table that is regional by row")
        .hint("Its rows are put in shards by their regions.")
}

/// Gives the rows other keys. A new hidden column has the region in which the table was at home; one that places no rows any
/// more is dropped.
async fn move_rows(d: &mut DdlContext<'_>, old: &Arc<Table>, mut changed: Table) -> Result<()> {
    if let Some(hidden) = old.hidden_column() {
        refuse_if_used(old, hidden)?;
    }
    let mut before = (**old).clone();
    if let Some(added) = changed.columns.get(old.columns.len()) {
        before.columns.push(Column {
            missing: old.region_rule().map(|rule| rule.primary),
            ..added.clone()
        });
    }
    changed.data_id = d.data_id_for(&changed).await?;
    for column in &mut changed.columns {
        column.missing = None;
    }
    let new = d.put_table(changed)?;
    rewrite::rewrite(d, &Arc::new(before), &new, &BTreeMap::new()).await?;
    if old.hidden_column().is_some() {
        drop_column::drop_column(d, old.oid, HIDDEN_REGION_COLUMN, false, false).await?;
    }
    Ok(())
}

/// Keys and indexes would go with the column, and nothing would say so.
fn refuse_if_used(table: &Table, column: usize) -> Result<()> {
    let primary = table.primary_key.iter().map(|it| (&it.name, &it.columns));
    let foreign = table.foreign_keys.iter().map(|it| (&it.name, &it.columns));
    let mut keys = primary.chain(foreign);
    let mut user = keys.find(|it| it.1.contains(&column)).map(|it| it.0);
    for index in &table.indexes {
        if index::columns_needed(table, index)?.contains(&column) {
            user = Some(&index.name);
        }
    }
    let Some(user) = user else {
        return Ok(());
    };
    Err(Error::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        format!(
            "cannot drop column {HIDDEN_REGION_COLUMN} of table {} because \"{user}\" depends on it",
            table.name
        ),
    )
    .hint("To keep the column as an ordinary one, rename it first."))
}

/// What every definition of a table that is regional by row keeps to.
pub(super) fn check(table: &Table, position: usize) -> Result<()> {
    if table.partitioning.is_some() || table.partition.is_some() || table.materialized.is_some() {
        return Err(Error::unsupported(
            "locality = 'regional by row' for partitioned tables, partitions and materialized views",
        )
        .hint("Each of them can be 'regional in' a region."));
    }
    let column = &table.columns[position];
    let refused = |message: String| Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    if column.dropped {
        return refused(format!(
            "cannot drop the region column of table \"{}\"",
            table.name
        ))
        .map_err(|error| error.hint("Give the table another locality first."));
    }
    let name = &column.name;
    if !column.not_null {
        return refused(format!("region column \"{name}\" must be NOT NULL"));
    }
    let sql_type = &column.sql_type;
    if !matches!(
        sql_type,
        SqlType::Text | SqlType::Varchar(_) | SqlType::Enum(_)
    ) {
        return refused(format!(
            "region column \"{name}\" must be of type text or of an enum type, not {sql_type}"
        ));
    }
    for region in table.bucket_regions().iter().flatten() {
        if Datum::parse_text(region, sql_type, &FormatContext::default()).is_err() {
            return refused(format!(
                "region column \"{name}\" of table \"{}\" cannot hold region \"{region}\"",
                table.name
            ))
            .map_err(|error| {
                error.hint(format!("Type {sql_type} needs a value for each region."))
            });
        }
    }
    Ok(())
}
