//! Primary keys and unique constraints.

use super::{Added, Pending, key_position, positions, refuse_duplicate, take_index_id};
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::catalog::store::NameKind;
use crate::ddl::DdlContext;
use crate::ddl::names::{choose_relation_name, ident, join_columns};
use sqlparser::ast::Ident;
use types::{Error, Result, SqlState};

pub(in crate::ddl) async fn add_primary_key(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    name: Option<&Ident>,
    columns: &[String],
    pending: &mut Pending,
) -> Result<Added> {
    let columns = primary_columns(table, columns)?;
    let (name, oid) = name_index(d, table, name, None, "pkey", pending).await?;
    table.primary_key = Some(PrimaryKey {
        oid,
        constraint_oid: d.object_id_in(table.schema).await?,
        name,
        columns,
    });
    Ok(Added::PrimaryKey)
}

/// The positions of the columns of a new primary key, which become NOT NULL. 42P16 if the table has one.
pub(in crate::ddl) fn primary_columns(table: &mut Table, columns: &[String]) -> Result<Vec<usize>> {
    let is_primary = |index: &Index| index.becomes_primary || index.tuning.is_primary;
    if table.primary_key.is_some() || table.indexes.iter().any(is_primary) {
        return Err(Error::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!(
                "multiple primary keys for table \"{}\" are not allowed",
                table.name
            ),
        ));
    }
    let columns = positions(table, columns, "primary key")?;
    for column in &columns {
        table.columns[*column].not_null = true;
        table.inheritance.given.remove(&Part::NotNull(*column));
    }
    Ok(columns)
}

/// Claims the name of a constraint's index, and gives it an object id. Unless one is `given`, the name is `table_keys_label`.
pub(in crate::ddl) async fn name_index(
    d: &mut DdlContext<'_>,
    table: &Table,
    given: Option<&Ident>,
    keys: Option<&str>,
    label: &str,
    pending: &mut Pending,
) -> Result<(String, ObjectId)> {
    let name = match given {
        Some(name) => ident(name),
        None => choose_relation_name(d, table.schema, &table.name, keys, label, &pending.names),
    };
    let oid = d.object_id_in(table.schema).await?;
    d.claim_name(NameKind::Relation, table.schema, &name, oid)
        .await?;
    refuse_duplicate(table, &name)?;
    pending.names.insert(name.clone());
    Ok((name, oid))
}

/// What a UNIQUE constraint or a DEFERRABLE primary key says beside its columns.
pub(super) struct Unique {
    pub included: Vec<String>,
    pub nulls_not_distinct: bool,
    /// Of a DEFERRABLE one: whether it is INITIALLY DEFERRED.
    pub deferred: Option<bool>,
    pub is_primary: bool,
}

impl Unique {
    pub fn primary(included: Vec<String>, deferred: bool) -> Unique {
        Unique {
            included,
            nulls_not_distinct: false,
            deferred: Some(deferred),
            is_primary: true,
        }
    }
}

pub(super) async fn add_unique(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    name: Option<&Ident>,
    columns: &[String],
    added: Unique,
    pending: &mut Pending,
) -> Result<Added> {
    let keys = join_columns(columns.iter().chain(&added.included).map(String::as_str));
    let (positions, keys, label) = match added.is_primary {
        true => (primary_columns(table, columns)?, None, "pkey"),
        false => (positions(table, columns, "unique")?, Some(&*keys), "key"),
    };
    let include = added.included.iter().map(|name| key_position(table, name));
    let include = include.collect::<Result<_>>()?;
    let (name, oid) = name_index(d, table, name, keys, label, pending).await?;
    let id = take_index_id(table)?;
    table.indexes.push(Index {
        oid,
        id,
        name,
        columns: positions
            .into_iter()
            .map(|position| IndexColumn {
                key: IndexKey::Column(position),
                descending: false,
                nulls_first: false,
            })
            .collect(),
        unique: added.deferred.is_none(),
        nulls_not_distinct: added.nulls_not_distinct,
        deferred_unique: added.deferred,
        constraint_oid: Some(d.object_id_in(table.schema).await?),
        valid: true,
        ready: true,
        becomes_primary: false,
        predicate: None,
        method: "btree".into(),
        kind: Default::default(),
        tuning: IndexTuning {
            is_primary: added.is_primary,
            ..Default::default()
        },
        include,
        comment: None,
    });
    Ok(Added::Index(table.indexes.len() - 1))
}
