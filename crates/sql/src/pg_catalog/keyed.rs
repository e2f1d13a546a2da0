//! Catalogs whose rows can be made for single objects, as if they had indexes.
//!
//! A migration alters a table, asks the catalogs about the next one, and so on. To make all rows again after each definition
//! would take time in proportion to the square of the number of tables. So the functions that make these catalogs' rows take
//! a [`Listing`], which names either a [`Section`] of the objects or those that some values of a [`Key`] lead to.
//!
//! **Guarantee:** a listing for some values gives all rows that have them, those of one object in their order. It may give more.

use super::definitions::definitions;
use super::listing::{Listing, Scope, Section};
use super::relations::database;
use super::{VirtualTable, attributes, constraints, dependencies, indexes, information_schema};
use super::{grants, relations, routines, server, user_types};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::row_types::DERIVED_ID_STEP;
use crate::context::StatementContext;
use std::collections::BTreeSet;
use types::{Datum, Result, Row};

/// How a column's values lead to objects.
#[derive(Clone, Copy)]
enum Key {
    /// The object id of a relation, index, constraint or type.
    Id,
    /// That of a table to which foreign keys refer.
    ReferencedId,
    /// Of a relation or index.
    RelationName,
    ConstraintName,
    TypeName,
}

/// A catalog whose rows can be made for single objects.
pub struct Keyed {
    name: &'static str,
    rows: fn(&Listing<'_>) -> Result<Vec<Row>>,
    keys: &'static [(&'static str, Key)],
}

const OF_CONSTRAINTS: &[(&str, Key)] = &[
    ("table_name", Key::RelationName),
    ("constraint_name", Key::ConstraintName),
];

const KEYED: &[Keyed] = &[
    Keyed {
        name: "pg_class",
        rows: relations::pg_class,
        keys: &[("oid", Key::Id), ("relname", Key::RelationName)],
    },
    Keyed {
        name: "pg_attribute",
        rows: attributes::pg_attribute,
        keys: &[("attrelid", Key::Id)],
    },
    Keyed {
        name: "pg_attrdef",
        rows: attributes::pg_attrdef,
        keys: &[("adrelid", Key::Id)],
    },
    Keyed {
        name: "pg_index",
        rows: indexes::pg_index,
        keys: &[("indrelid", Key::Id), ("indexrelid", Key::Id)],
    },
    Keyed {
        name: "pg_constraint",
        rows: constraints::pg_constraint,
        keys: &[
            ("conrelid", Key::Id),
            ("conname", Key::ConstraintName),
            ("confrelid", Key::ReferencedId),
        ],
    },
    Keyed {
        name: "pg_type",
        rows: user_types::pg_type,
        keys: &[("oid", Key::Id), ("typname", Key::TypeName)],
    },
    Keyed {
        name: "pg_description",
        rows: dependencies::pg_description,
        keys: &[("objoid", Key::Id)],
    },
    Keyed {
        name: "pg_tables",
        rows: server::pg_tables,
        keys: &[("tablename", Key::RelationName)],
    },
    Keyed {
        name: "pg_indexes",
        rows: server::pg_indexes,
        keys: &[
            ("tablename", Key::RelationName),
            ("indexname", Key::RelationName),
        ],
    },
    Keyed {
        name: "pg_views",
        rows: server::pg_views,
        keys: &[("viewname", Key::RelationName)],
    },
    Keyed {
        name: "views",
        rows: information_schema::views,
        keys: &[("table_name", Key::RelationName)],
    },
    Keyed {
        name: "tables",
        rows: information_schema::tables,
        keys: &[("table_name", Key::RelationName)],
    },
    Keyed {
        name: "columns",
        rows: information_schema::columns,
        keys: &[("table_name", Key::RelationName)],
    },
    Keyed {
        name: "table_constraints",
        rows: information_schema::table_constraints,
        keys: OF_CONSTRAINTS,
    },
    Keyed {
        name: "key_column_usage",
        rows: information_schema::key_column_usage,
        keys: OF_CONSTRAINTS,
    },
    Keyed {
        name: "constraint_column_usage",
        rows: information_schema::constraint_column_usage,
        keys: &[("constraint_name", Key::ConstraintName)],
    },
    Keyed {
        name: "referential_constraints",
        rows: information_schema::referential_constraints,
        keys: &[("constraint_name", Key::ConstraintName)],
    },
    Keyed {
        name: "pg_depend",
        rows: dependencies::pg_depend,
        keys: &[],
    },
    Keyed {
        name: "pg_proc",
        rows: routines::pg_proc,
        keys: &[],
    },
    Keyed {
        name: "pg_trigger",
        rows: routines::pg_trigger,
        keys: &[("tgrelid", Key::Id)],
    },
    Keyed {
        name: "pg_sequence",
        rows: relations::pg_sequence,
        keys: &[("seqrelid", Key::Id)],
    },
    Keyed {
        name: "sequences",
        rows: information_schema::sequences,
        keys: &[("sequence_name", Key::RelationName)],
    },
    Keyed {
        name: "triggers",
        rows: routines::triggers,
        keys: &[("event_object_table", Key::RelationName)],
    },
    Keyed {
        name: "routines",
        rows: routines::routines,
        keys: &[],
    },
    Keyed {
        name: "parameters",
        rows: routines::parameters,
        keys: &[],
    },
];

/// These list [`Section::Rest`] first, the others last.
const REST_FIRST: &[&str] = &["pg_constraint", "pg_proc", "pg_type"];

impl Keyed {
    /// By its name in `pg_catalog` or `information_schema`, which have none in common.
    pub(super) fn named(name: &str) -> Option<&'static Keyed> {
        KEYED.iter().find(|it| it.name == name)
    }

    pub(super) fn all_rows(&self, ctx: &StatementContext) -> Result<Vec<Row>> {
        (self.rows)(&Listing::all(ctx))
    }
}

impl VirtualTable {
    fn key(&self, column: usize) -> Option<(&'static Keyed, Key)> {
        let keyed = self.keyed()?;
        let name = self.columns[column].0;
        let (_, key) = keyed.keys.iter().find(|(own, _)| *own == name)?;
        Some((keyed, *key))
    }

    /// In the order of their rows. A catalog that cannot list single objects has only the rest.
    pub(crate) fn sections(&self, ctx: &StatementContext) -> Vec<Section> {
        let mut sections = self
            .keyed()
            .map_or_else(Vec::new, |_| Section::of_objects(ctx));
        match REST_FIRST.contains(&self.name) {
            true => sections.insert(0, Section::Rest),
            false => sections.push(Section::Rest),
        }
        sections
    }

    /// Without what `statistics` adds to them.
    pub(crate) fn rows_in(&self, section: &Section, ctx: &StatementContext) -> Result<Vec<Row>> {
        let scope = Scope::Section(section);
        let rows = match self.keyed() {
            Some(keyed) => (keyed.rows)(&Listing { ctx, scope })?,
            None => (self.rows)(ctx)?,
        };
        Ok(grants::complete(self, ctx, rows))
    }

    /// Whether any column [is a key](VirtualTable::is_key).
    pub fn has_keys(&self) -> bool {
        self.keyed().is_some_and(|it| !it.keys.is_empty())
    }

    /// Whether [`VirtualTable::rows_with`] can look this column up.
    pub fn is_key(&self, column: usize) -> bool {
        self.key(column).is_some()
    }

    /// At least the rows that have one of these values in the column, without what `statistics` adds to them.
    /// `None`: only all rows can tell.
    pub fn rows_with(
        &self,
        column: usize,
        values: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<Vec<Row>>> {
        let Some((keyed, key)) = self.key(column) else {
            return Ok(None);
        };
        let mut only = BTreeSet::new();
        for value in values.iter().filter(|it| !it.is_null()) {
            match (key, value) {
                (Key::Id, Datum::Oid(id)) => only.extend(with_owner(ctx, *id)),
                // Other constraints have 0 there.
                (Key::ReferencedId, Datum::Oid(id @ 1..)) => {
                    only.extend(ctx.catalog.referencing_tables(*id).map(|it| it.oid))
                }
                (Key::RelationName, Datum::Text(name)) => only.extend(relations_named(ctx, name)),
                (Key::ConstraintName, Datum::Text(name)) => {
                    let tables = ctx.catalog.tables(database(ctx));
                    only.extend(tables.filter(|it| it.has_constraint(name)).map(|it| it.oid))
                }
                (Key::TypeName, Datum::Text(name)) => only.extend(types_named(ctx, name)?),
                _ => return Ok(None),
            }
        }
        let only = Vec::from_iter(only);
        let scope = Scope::Found(&only);
        let rows = (keyed.rows)(&Listing { ctx, scope })?;
        Ok(Some(grants::complete(self, ctx, rows)))
    }
}

/// The object, and the relation of which it is a part or a type.
fn with_owner(ctx: &StatementContext, id: ObjectId) -> [ObjectId; 2] {
    let table = ctx.catalog.table_of_index(id);
    let table = table.or_else(|| ctx.catalog.table_of_constraint(id));
    [id, table.map_or(id % DERIVED_ID_STEP, |it| it.oid)]
}

/// In any schema. A composite type is a relation too.
fn relations_named(ctx: &StatementContext, name: &str) -> Vec<ObjectId> {
    let (catalog, database) = (&ctx.catalog, database(ctx));
    let stored = catalog
        .schemas(database)
        .filter_map(|schema| catalog.relation_in(schema.oid, name))
        .flat_map(|relation| with_owner(ctx, relation.oid()));
    let types = catalog.named_types(database).filter(|it| it.name == name);
    let built_in = definitions().iter().filter(|it| it.name == name);
    stored
        .chain(types.map(|it| it.oid))
        .chain(built_in.map(|it| it.oid))
        .collect()
}

fn types_named(ctx: &StatementContext, name: &str) -> Result<Vec<ObjectId>> {
    let mut found = relations_named(ctx, name);
    if let Some(element) = name.strip_prefix('_') {
        found.extend(relations_named(ctx, element));
    }
    let built_in = user_types::built_in_types()?.filter(|(_, own, _)| *own == name);
    found.extend(built_in.map(|(id, ..)| id));
    Ok(found)
}
