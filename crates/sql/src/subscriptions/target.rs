//! The table here that a published one goes to, and the statements that apply its changes. Tables and columns meet by their names.

use super::publisher::unexpected;
use crate::catalog::descriptor::{Column, ObjectId, Table};
use crate::catalog::{Catalog, Relation};
use logical::{Change, Field, PublishedTable};
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// See the module.
pub(super) struct Target {
    pub table: Arc<Table>,
    /// With its schema, and quoted.
    pub name: String,
    /// For each field of the publisher's rows, the position of its column.
    positions: Vec<usize>,
    /// The fields whose columns are not generated here.
    written: Vec<usize>,
    /// The fields by which a row is found.
    key: Vec<usize>,
    is_key_unique: bool,
}

/// All that a statement's text depends on. Its parameters are the fields that it sets, and then those that it compares.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    Insert {
        rows: usize,
    },
    /// Fields of the key that are not compared are NULL.
    Update {
        set: Vec<usize>,
        compared: Vec<usize>,
    },
    Delete {
        compared: Vec<usize>,
    },
}

impl Target {
    pub fn new(table: Arc<Table>, published: &PublishedTable) -> Result<Target> {
        let name = qualified(&published.schema, &published.name);
        let position = |(column, _): &(String, bool)| {
            table.column_position(column).ok_or_else(|| {
                let message = format!(
                    "logical replication target relation \"{}.{}\" is missing replicated column: \"{column}\"",
                    published.schema, published.name
                );
                Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .hint("Definitions are not replicated. Add the column, and the subscription goes on.")
            })
        };
        let positions: Vec<usize> = published
            .columns
            .iter()
            .map(position)
            .collect::<Result<_>>()?;
        let fields = 0..positions.len();
        let identity = Vec::from_iter(fields.clone().filter(|it| published.columns[*it].1));
        let primary: Option<Vec<usize>> = table.primary_key.as_ref().and_then(|key| {
            let field = |column| identity.iter().copied().find(|it| positions[*it] == column);
            key.columns.iter().copied().map(field).collect()
        });
        let is_written = |field: &usize| table.columns[positions[*field]].generated.is_none();
        Ok(Target {
            written: fields.filter(is_written).collect(),
            is_key_unique: primary.is_some() || !published.is_full && !identity.is_empty(),
            key: primary.unwrap_or(identity),
            name,
            positions,
            table,
        })
    }

    /// The form of a change's statement, and the values of its parameters, each with its field.
    pub fn statement<'m>(&self, change: &Change<'m>) -> Result<(Form, Vec<(usize, Field<'m>)>)> {
        let mut rows = change.old.iter().chain(&change.new);
        if rows.any(|row| row.len() != self.positions.len()) {
            return Err(unexpected());
        }
        let new = change.new.as_deref().unwrap_or_default();
        let Some(old) = &change.old else {
            let values = self.written.iter().map(|it| (*it, new[*it]));
            return Ok((Form::Insert { rows: 1 }, values.collect()));
        };
        if self.key.is_empty() {
            let message = format!(
                "publisher did not send a replica identity for table {}",
                self.name
            );
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(
                "With publish_via_partition_root, a partitioned table needs the replica identity that its partitions have.",
            ));
        }
        let compared = Vec::from_iter(
            self.key
                .iter()
                .copied()
                .filter(|it| old[*it] != Field::Null),
        );
        let key = Vec::from_iter(compared.iter().map(|it| (*it, old[*it])));
        if change.new.is_none() {
            return Ok((Form::Delete { compared }, key));
        }
        // A key that stays is not set: that would take stronger locks.
        let is_set = |it: &usize| {
            new[*it] != Field::Unchanged
                && !(self.is_key_unique && self.key.contains(it) && old[*it] == new[*it])
        };
        let set = Vec::from_iter(self.written.iter().copied().filter(is_set));
        let values = set.iter().map(|it| (*it, new[*it])).chain(key).collect();
        Ok((Form::Update { set, compared }, values))
    }

    /// The statement, and the types of its parameters.
    pub fn text(&self, form: &Form) -> (String, Vec<Option<SqlType>>) {
        let mut types = Vec::new();
        let mut parameter = |field: usize| {
            types.push(Some(self.column(field).sql_type.clone()));
            format!("${}", types.len())
        };
        let (name, alone) = (&self.name, self.alone());
        let text = match form {
            Form::Insert { rows } if self.written.is_empty() => {
                format!("INSERT INTO {name} SELECT FROM generate_series(1, {rows})")
            }
            Form::Insert { rows } => {
                let row = |_| format!("({})", list(self.written.iter().map(|it| parameter(*it))));
                let (columns, rows) = (self.written_columns(), list((0..*rows).map(row)));
                format!("INSERT INTO {name} ({columns}) OVERRIDING SYSTEM VALUE VALUES {rows}")
            }
            Form::Update { set, compared } => {
                let assign = |it: &usize| format!("{} = {}", self.column_name(*it), parameter(*it));
                let set = list(set.iter().map(assign));
                let condition = self.condition(compared, parameter);
                format!("UPDATE {alone} SET {set} WHERE {condition}")
            }
            Form::Delete { compared } => {
                format!(
                    "DELETE FROM {alone} WHERE {}",
                    self.condition(compared, parameter)
                )
            }
        };
        (text, types)
    }

    fn condition(&self, compared: &[usize], mut parameter: impl FnMut(usize) -> String) -> String {
        let term = |field: &usize| {
            let column = self.column_name(*field);
            if !compared.contains(field) {
                // IS NULL also holds for a record of NULLs.
                return format!("{column}::text IS NULL");
            }
            let value = parameter(*field);
            match self.is_key_unique || equals_exactly(&self.column(*field).sql_type) {
                true => format!("{column} = {value}"),
                false => format!("{column}::text COLLATE \"C\" = {value}::text COLLATE \"C\""),
            }
        };
        let terms = Vec::from_iter(self.key.iter().map(term)).join(" AND ");
        match self.is_key_unique {
            true => terms,
            false => format!(
                "ctid = (SELECT ctid FROM {} WHERE {terms} LIMIT 1)",
                self.alone()
            ),
        }
    }

    /// Its name for a statement that is to reach its partitions, and no tables that inherit from it.
    pub fn alone(&self) -> String {
        match self.table.partitioning {
            Some(_) => self.name.clone(),
            None => format!("ONLY {}", self.name),
        }
    }

    /// Quoted, with commas.
    pub fn written_columns(&self) -> String {
        list(self.written.iter().map(|it| self.column_name(*it)))
    }

    pub fn column(&self, field: usize) -> &Column {
        &self.table.columns[self.positions[field]]
    }

    fn column_name(&self, field: usize) -> String {
        quoted(&self.column(field).name)
    }
}

/// Other types may have no `=`, as `json`, or one that takes different values for equal, as `numeric` and `box`.
fn equals_exactly(sql_type: &SqlType) -> bool {
    use SqlType::*;
    matches!(
        sql_type,
        Bool | Int2
            | Int4
            | Int8
            | Text
            | Varchar(_)
            | Bytea
            | Uuid
            | Date
            | Timestamp(_)
            | TimestampTz(_)
    )
}

pub(crate) fn relation_named(
    catalog: &Catalog,
    database: ObjectId,
    schema: &str,
    name: &str,
) -> Option<Relation> {
    catalog.relation_in(catalog.schema_by_name(database, schema)?.oid, name)
}

/// 42P01 if there is none, and 42809 for another kind of relation.
pub(crate) fn table_named(
    catalog: &Catalog,
    database: ObjectId,
    schema: &str,
    name: &str,
) -> Result<Arc<Table>> {
    match relation_named(catalog, database, schema, name) {
        Some(Relation::Table(table)) if table.is_ordinary() => Ok(table),
        Some(_) => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot use relation \"{schema}.{name}\" as logical replication target"),
        )),
        None => Err(Error::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation \"{schema}.{name}\" does not exist"),
        )
        .hint("Definitions are not replicated. Create the published tables here, as from pg_dump --schema-only.")),
    }
}

pub(crate) fn qualified(schema: &str, name: &str) -> String {
    format!("{}.{}", quoted(schema), quoted(name))
}

/// Always: the publisher may have other keywords.
pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(super) fn list(items: impl Iterator<Item = String>) -> String {
    Vec::from_iter(items).join(", ")
}
