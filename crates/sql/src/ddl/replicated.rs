//! Tables that are replicated between clusters: their beginning and end, their rules, and what other definitions may do to them.

use super::{DdlContext, cleanup, quote_ident};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::replicated::{ChosenRule, Replicated, SharedColumn};
use crate::pg_catalog::relations::schema_name;
use crate::replicated::{States, functions, key_class};
use crate::table_codec::{Access, TableCodec};
use futures::TryStreamExt;
use replication::{Rule, column_id};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// How long tombstones and closed conflicts are kept unless a user says otherwise: a week.
const DEFAULT_RETENTION_MICROS: u64 = 7 * 24 * 3600 * 1_000_000;

/// Has a table replicated, unless it is. All its rows get a state, while it is locked.
pub(crate) async fn begin(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    retention_micros: Option<u64>,
) -> Result<Arc<Table>> {
    let fits = |it: &Replicated| retention_micros.is_none_or(|own| own == it.retention_micros);
    if let Some(table) = (d.catalog.table(oid)).filter(|it| it.replicated().is_some_and(fits)) {
        return Ok(Arc::clone(table));
    }
    let mut table = (*d.lock_table(oid).await?).clone();
    if let Some(replicated) = &mut table.streamed.replicated {
        replicated.retention_micros = retention_micros.unwrap_or(replicated.retention_micros);
        return d.put_table(table);
    }
    let name = shared_name(d.catalog, &table);
    if let Some(other) = d.catalog.replicated_table(d.database, &name) {
        let message = format!("table \"{}\" is replicated as {name} already", other.name);
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message)
            .hint("A table that is renamed keeps its name between clusters."));
    }
    table.streamed.replicated = Some(Box::new(Replicated {
        data_id: d.data_id_for(&table).await?,
        origin: d.statement.env.rng.next_u64().max(1),
        name,
        retention_micros: retention_micros.unwrap_or(DEFAULT_RETENTION_MICROS),
        rule: ChosenRule::default(),
        columns: BTreeMap::new(),
        dropped: Vec::new(),
    }));
    let table = d.put_table(table)?;
    let states = States::of(&table).ok_or_else(|| Error::internal("a table has no states"))?;
    let codec = TableCodec::new(Arc::clone(&table))?;
    let now_micros = u64::try_from(d.statement.settings.transaction_micros).unwrap_or(0);
    let mut pages = d.newest_view().await?.pages(codec.spans(Access::Primary));
    while let Some(page) = pages.try_next().await? {
        for (_, row, at) in page.rows {
            d.statement.pace().await?;
            let micros = at.millis().saturating_mul(1000).min(now_micros);
            states.begin(d.txn, &codec.decode_whole_row(&row)?, micros)?;
        }
    }
    Ok(table)
}

/// Has its states and conflicts deleted. `false`: it was not replicated.
pub(crate) async fn end(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<bool> {
    let mut table = (*d.lock_table(oid).await?).clone();
    let Some(replicated) = table.streamed.replicated.take() else {
        return Ok(false);
    };
    cleanup::mark(d.txn, replicated.data_id)?;
    d.put_table(table).map(|_| true)
}

/// Of the table, or of a column. `None` is the default: for a column, the table's rule.
pub(crate) async fn set_rule(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    column: Option<&str>,
    rule: Option<ChosenRule>,
) -> Result<()> {
    d.lock_table(oid).await?;
    let mut table = (*begin(d, oid, None).await?).clone();
    let position = column.map(|name| {
        (table.column_position(name)).ok_or_else(|| super::names::no_column(&table.name, name))
    });
    let position = position.transpose()?;
    if let Some(function) = rule.and_then(|it| it.function) {
        functions::check(d.statement, d.catalog, function, &table, position)?;
    }
    let mut replicated = table.streamed.replicated.take().expect("it has begun");
    match position {
        None => replicated.rule = rule.unwrap_or_default(),
        Some(position) => {
            let is_key = (table.primary_key.iter()).any(|key| key.columns.contains(&position));
            let column = replicated.columns.get_mut(&position).filter(|_| !is_key);
            let message = "a generated column or one of the primary key has no conflict rule";
            column.ok_or_else(|| invalid(message.into()))?.rule = rule;
        }
    }
    table.streamed.replicated = Some(replicated);
    d.put_table(table).map(drop)
}

/// The name by which clusters know a table, or would know it.
pub(crate) fn shared_name(catalog: &Catalog, table: &Table) -> String {
    let schema = schema_name(catalog, table.schema);
    match table.replicated() {
        Some(replicated) => replicated.name.clone(),
        None => format!("{}.{}", quote_ident(&schema), quote_ident(&table.name)),
    }
}

/// 0A000 for a table that cannot be replicated.
pub(crate) fn check(catalog: &Catalog, table: &Table) -> Result<()> {
    let key = table.primary_key.iter().flat_map(|key| &key.columns);
    let (what, hint) = if table.partitioning.is_some() {
        ("is partitioned", "Name its partitions.")
    } else if table.materialized.is_some() || catalog.is_temporary_schema(table.schema) {
        (
            "is temporary or a materialized view",
            "Name tables that last.",
        )
    } else if table.is_by_row() {
        ("is regional by row", "Make it regional or global.")
    } else if table.primary_key.is_none() {
        ("has no primary key", "Clusters know a row by that key.")
    } else if key
        .into_iter()
        .any(|it| table.columns[*it].generated.is_some())
    {
        (
            "has a generated column in its primary key",
            "Give the column a default.",
        )
    } else if table.indexes.iter().any(|it| it.deferred_unique.is_some()) {
        (
            "has a deferrable unique constraint",
            "Make it NOT DEFERRABLE.",
        )
    } else if table.indexes.iter().any(|it| it.exclusion().is_some()) {
        (
            "has an exclusion constraint",
            "Clusters could take rows that conflict.",
        )
    } else if table.foreign_keys.iter().any(|it| it.has_period) {
        (
            "has a foreign key with PERIOD",
            "The table that it refers to cannot be replicated.",
        )
    } else {
        return Ok(());
    };
    let what = format!(
        "replication between clusters of table \"{}\", which {what},",
        table.name
    );
    Err(Error::unsupported(what).hint(hint))
}

/// 0A000 for a definition that computes values for the rows of a replicated table: other clusters would not hear of them.
pub(super) fn refuse_computed(table: &Table, what: &str) -> Result<()> {
    if table.replicated().is_none() {
        return Ok(());
    }
    let what = format!("{what} in table \"{}\", which is replicated,", table.name);
    Err(Error::unsupported(what).hint(
        "Change the definition without it in each cluster, and set the values by UPDATE in one.",
    ))
}

/// 0A000 for a change of a type after which the texts that states have of its values would mean something else.
pub(super) fn refuse_other_texts(d: &DdlContext<'_>, type_oid: ObjectId, what: &str) -> Result<()> {
    let has_it = |table: &&Arc<Table>| {
        table
            .live_columns()
            .any(|(_, it)| it.sql_type.contains(type_oid))
    };
    let mut tables = d
        .catalog
        .replicated_tables(d.database)
        .map(|(table, _)| table);
    let Some(table) = tables.find(has_it) else {
        return Ok(());
    };
    let what = format!(
        "{what} of a type in table \"{}\", which is replicated,",
        table.name
    );
    Err(Error::unsupported(what)
        .hint("Call phantom.stop_replicating() in all clusters first, or use a new type."))
}

/// Before any table's descriptor is written: gives new columns their shared names, and refuses what replication cannot follow.
pub(super) fn follow(catalog: &Catalog, table: &mut Table) -> Result<()> {
    let Some(mut replicated) = table.streamed.replicated.take() else {
        return Ok(());
    };
    let key = |table: &Table| {
        let columns = table.primary_key.iter().flat_map(|key| &key.columns);
        Vec::from_iter(columns.map(|it| (*it, key_class(&table.columns[*it].sql_type))))
    };
    let before = catalog
        .table(table.oid)
        .filter(|it| it.replicated().is_some());
    if before.is_some_and(|before| key(before) != key(table) || moves_keys(before, table)) {
        let what = format!(
            "another primary key in table \"{}\", which is replicated,",
            table.name
        );
        return Err(Error::unsupported(what).hint("Call phantom.stop_replicating() first."));
    }
    let earlier = before.into_iter().flat_map(|it| &it.columns);
    let mut pairs = earlier.zip(&table.columns).filter(|(_, new)| !new.dropped);
    if let Some((old, new)) = pairs.find(|(old, new)| !casts_by_text(&old.sql_type, &new.sql_type))
    {
        let (from, to) = (old.sql_type.name(), new.sql_type.name());
        let what = format!(
            "a change from {from} to {to} in table \"{}\", which is replicated,",
            table.name
        );
        return Err(Error::unsupported(what)
            .hint("Add a column in all clusters, and fill it by UPDATE in one."));
    }
    check(catalog, table)?;
    let stored = || {
        table
            .live_columns()
            .filter(|(_, it)| it.generated.is_none())
    };
    let positions: BTreeSet<usize> = stored().map(|(position, _)| position).collect();
    let columns = &mut replicated.columns;
    let gone = columns.extract_if(.., |position, _| !positions.contains(position));
    replicated
        .dropped
        .extend(gone.map(|(_, it)| column_id(&it.name)));
    let mut ids: BTreeSet<_> = columns.values().map(|it| column_id(&it.name)).collect();
    ids.extend(&replicated.dropped);
    for (position, column) in stored() {
        let shared = columns.entry(position).or_insert_with(|| {
            // A column that was renamed or dropped may still be known by this name.
            let mut name = column.name.clone();
            while !ids.insert(column_id(&name)) {
                name.push('\'');
            }
            SharedColumn {
                name,
                rule: None,
                added_with: column.missing.clone().filter(|_| before.is_some()),
            }
        });
        let sql_type = &column.sql_type;
        let wanted = match shared.rule.map(|it| it.rule) {
            Some(Rule::Delta)
                if !sql_type.is_integer() && !matches!(sql_type, SqlType::Numeric(_)) =>
            {
                "\"delta\", which needs an integer or numeric"
            }
            Some(Rule::Set) if !matches!(sql_type, SqlType::Array(_)) => {
                "\"set\", which needs an array"
            }
            _ => continue,
        };
        let message = format!(
            "column \"{}\" cannot have the conflict rule {wanted}",
            column.name
        );
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if replicated.rule.rule.merges() {
        let message = format!(
            "the conflict rule \"{}\" is for columns",
            replicated.rule.rule.name()
        );
        return Err(invalid(message).hint("Name one with column_name => '…'."));
    }
    table.streamed.replicated = Some(replicated);
    Ok(())
}

/// Whether a value's text, read as the new type, is what its cast gives. States keep their texts when a column's type changes.
fn casts_by_text(old: &SqlType, new: &SqlType) -> bool {
    use SqlType::{Enum, Json, Jsonb, Numeric, Text, Uuid, Varchar};
    match (old.without_array(), new.without_array()) {
        (old, new) if old.oid() == new.oid() => true,
        (old, new) if old.is_integer() => new.is_numeric() || new.is_string(),
        // The session's time zone and date style count there.
        (Text | Varchar(_), new) => !new.is_datetime(),
        (Json | Jsonb, Json | Jsonb) => true,
        (Numeric(_) | Uuid | Enum(_) | Json | Jsonb, new) => new.is_string(),
        _ => false,
    }
}

/// Whether rows may get other keys than their states have, though the key's columns and their classes stay: by a collation, or by rounding.
fn moves_keys(before: &Table, table: &Table) -> bool {
    /// The bits of a `numeric`'s modifier that have its scale.
    const SCALE_BITS: i32 = 0xffff;
    let collation = |sql_type: &SqlType| sql_type.collation().map(|it| it.oid);
    let mut key = table.primary_key.iter().flat_map(|key| &key.columns);
    key.any(|at| {
        let (old, new) = (&before.columns[*at].sql_type, &table.columns[*at].sql_type);
        let (then, now) = (old.typmod(), new.typmod());
        match new {
            _ if new.is_collatable() => collation(old) != collation(new),
            _ if now == -1 => false,
            SqlType::Numeric(_) => (then & SCALE_BITS) != (now & SCALE_BITS),
            _ if new.is_datetime() => !(0..=now).contains(&then),
            _ => then != now,
        }
    })
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
