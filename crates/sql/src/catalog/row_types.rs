//! The composite type that each table and view has under its own name.
//!
//! It has no descriptor. Its fields are the relation's columns, and its object ids follow from the relation's.

use super::descriptor::{Column, NamedType, ObjectId, Table, View};
use super::reads::{Read, note};
use super::{Catalog, Relation};
use std::borrow::Cow;
use std::sync::Arc;
use types::{CompositeType, SqlType};

/// All object ids that are handed out are below this. A row type's is one such step above its relation's, and that of its
/// array two. They stay below 2³¹, as some drivers want.
pub const DERIVED_ID_STEP: ObjectId = 500_000_000;

/// The object id of a relation's row type.
pub fn row_type_oid(relation: ObjectId) -> ObjectId {
    relation + DERIVED_ID_STEP
}

/// The relation whose rows, or arrays of them, a type has as its values.
pub fn relation_of_rows(sql_type: &SqlType) -> Option<ObjectId> {
    sql_type.user_type()?.checked_sub(DERIVED_ID_STEP)
}

/// The same for it and for its fields, at any depth.
pub fn relations_within(sql_type: &SqlType) -> Vec<ObjectId> {
    let mut found = Vec::from_iter(relation_of_rows(sql_type));
    if let SqlType::Composite(row) = sql_type.without_array() {
        found.extend(row.field_types().flat_map(relations_within));
    }
    found
}

/// Whether it is or holds the row type of a table or view.
pub fn holds_rows(sql_type: &SqlType) -> bool {
    !relations_within(sql_type).is_empty()
}

/// The type whose fields are the live ones of these columns.
pub(crate) fn of_columns(
    oid: ObjectId,
    array_oid: ObjectId,
    name: &str,
    columns: &[Column],
) -> CompositeType {
    let live = (1..).zip(columns).filter(|(_, column)| !column.dropped);
    let domains = live
        .clone()
        .filter_map(|(number, column)| Some((number, column.domain?.type_oid())));
    let fields =
        live.map(|(number, column)| (number, (column.name.clone(), column.sql_type.clone())));
    CompositeType::named(oid, array_oid, name, fields).with_domains(domains.collect())
}

impl Table {
    /// The type of its rows, without dropped columns and hidden ones.
    pub fn row_type(&self) -> CompositeType {
        let oid = row_type_oid(self.oid);
        let mut columns = Cow::from(&self.columns);
        for hidden in self.hidden_column().into_iter().chain(self.xmin_column()) {
            columns.to_mut()[hidden].dropped = true;
        }
        of_columns(oid, oid + DERIVED_ID_STEP, &self.name, &columns)
    }
}

impl View {
    /// The type of its rows.
    pub fn row_type(&self) -> CompositeType {
        let (oid, fields) = (row_type_oid(self.oid), self.columns.iter().cloned());
        CompositeType::named(oid, oid + DERIVED_ID_STEP, &self.name, (1..).zip(fields))
    }
}

/// The row type of a system catalog or view, or its array, by its object id. No table can hold one.
pub fn built_in_row_type(oid: ObjectId) -> Option<SqlType> {
    if oid / DERIVED_ID_STEP == 2 {
        return built_in_row_type(oid - DERIVED_ID_STEP).map(SqlType::array_of);
    }
    let tables = crate::pg_catalog::virtual_tables();
    let relation = tables.by_oid(oid.checked_sub(DERIVED_ID_STEP)?)?;
    let fields = relation
        .columns
        .iter()
        .map(|(name, of)| (name.to_string(), of.clone()));
    Some(SqlType::Composite(CompositeType::named(
        oid,
        oid + DERIVED_ID_STEP,
        relation.name,
        (1..).zip(fields),
    )))
}

/// The same by its name.
pub fn row_type_of_catalog(schema: Option<&str>, name: &str) -> Option<SqlType> {
    let tables = crate::pg_catalog::virtual_tables();
    let relation = tables.lookup(schema.unwrap_or("pg_catalog"), name)?;
    built_in_row_type(row_type_oid(relation.oid))
}

impl Relation {
    /// The row type of a table or view, as if it had a descriptor.
    pub fn named_type(&self) -> Option<Arc<NamedType>> {
        let (database, schema, owner, own) = match self {
            Relation::Table(t) => (t.database, t.schema, t.owner, t.row_type()),
            Relation::View(v) => (v.database, v.schema, v.owner, v.row_type()),
            _ => return None,
        };
        Some(Arc::new(NamedType {
            oid: own.oid(),
            database,
            schema,
            name: own.name().to_string(),
            owner,
            grants: Default::default(),
            comment: None,
            attributes: Vec::new(),
            domain: None,
            sql_type: SqlType::Composite(own),
        }))
    }
}

impl Catalog {
    /// That of a table or view.
    pub fn row_type(&self, relation: ObjectId) -> Option<CompositeType> {
        let of_table = self.table(relation).map(|it| it.row_type());
        of_table.or_else(|| Some(self.view(relation)?.row_type()))
    }

    /// `false`: no column of a table, and no other type, has this relation's row type.
    pub fn may_be_column_type(&self, relation: ObjectId) -> bool {
        note(|| Read::Object(relation));
        self.column_types.contains(&relation)
    }

    /// The columns that have a relation's row type, or a type with it within, each as its table and its position.
    pub fn columns_of_rows(
        &self,
        database: ObjectId,
        oid: ObjectId,
    ) -> impl Iterator<Item = (&Arc<Table>, usize)> {
        self.tables(database).flat_map(move |holder| {
            let own = holder
                .live_columns()
                .filter(move |(_, it)| it.sql_type.contains(row_type_oid(oid)));
            own.map(move |(position, _)| (holder, position))
        })
    }

    /// The composite type that has this object id in `pg_class`.
    pub fn composite_of_class(&self, oid: ObjectId) -> Option<&Arc<NamedType>> {
        self.named_type(oid.checked_sub(DERIVED_ID_STEP)?)
    }

    /// A type that a user made, that of an extension, or the row type of a table or view.
    pub fn any_type(&self, oid: ObjectId) -> Option<Arc<NamedType>> {
        match oid.checked_sub(DERIVED_ID_STEP) {
            Some(relation) => self.relation(relation)?.named_type(),
            None => self
                .named_type(oid)
                .cloned()
                .or_else(|| self.extension(oid)?.named_type()),
        }
    }
}
