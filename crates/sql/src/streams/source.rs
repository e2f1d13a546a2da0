//! Which tables a stream follows, and how it reads their rows.

use super::swaps::UniqueColumns;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, FIRST_USER_OBJECT_ID, ObjectId, Table};
use crate::catalog::publications::Actions;
use crate::ddl::quote_ident;
use crate::pg_catalog::relations::schema_name;
use crate::table_codec::TableCodec;
use logical::{Relation, UserType};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Result, Row};

/// What a stream is about.
#[derive(Clone, Debug)]
pub enum Selection {
    /// The tables of these publications, as they were at each moment; without generated columns, as in PostgreSQL.
    Publications(Vec<String>),
    /// All tables that could be published.
    Database,
    /// One table, with its partitions.
    Table(ObjectId),
}

/// A table with rows, under one of its definitions.
pub struct Source {
    pub codec: TableCodec,
    /// What clients are told of it, or of the partitioned table as which it is shown.
    pub relation: Arc<Relation>,
    pub actions: Actions,
    /// Empty unless its updates may be told as deletions and insertions: see [`super::swaps`].
    pub(super) uniques: Vec<UniqueColumns>,
    shown: Arc<Table>,
    /// Where its rows have the relation's columns.
    positions: Vec<usize>,
}

/// By the object ids of their tables.
pub(super) type Sources = BTreeMap<ObjectId, Arc<Source>>;

impl Source {
    pub fn table(&self) -> &Arc<Table> {
        self.codec.table()
    }

    /// The values of the relation's columns in a stored row.
    pub fn row(&self, stored: &[u8]) -> Result<Row> {
        self.codec.decode_row(stored, &self.positions)
    }
}

impl Selection {
    /// What it stands for in a catalog. Sources of `before` that are still right are kept.
    pub(super) fn sources(
        &self,
        catalog: &Catalog,
        database: ObjectId,
        before: &Sources,
    ) -> Result<Sources> {
        let is_published = matches!(self, Selection::Publications(_));
        let mut sources = Sources::new();
        for (leaf, shown, actions) in self.tables(catalog, database) {
            let kept = before.get(&leaf.oid).filter(|it| {
                Arc::ptr_eq(it.table(), &leaf)
                    && Arc::ptr_eq(&it.shown, &shown)
                    && it.actions == actions
                    && *it.relation.schema == *schema_name(catalog, shown.schema)
            });
            if let Some(kept) = kept {
                sources.insert(leaf.oid, Arc::clone(kept));
                continue;
            }
            let columns = shown.live_columns();
            let columns = columns.filter(|(_, it)| !is_published || it.generated.is_none());
            let columns: Vec<usize> = columns.map(|(position, _)| position).collect();
            let source = Source {
                relation: Arc::new(relation(catalog, &shown, &columns)),
                positions: leaf.positions_of(&shown, &columns),
                codec: TableCodec::new(Arc::clone(&leaf))?,
                uniques: match is_published && actions.delete && actions.insert {
                    true => UniqueColumns::of(&leaf)?,
                    false => Vec::new(),
                },
                actions,
                shown,
            };
            sources.insert(leaf.oid, Arc::new(source));
        }
        Ok(sources)
    }

    /// Tables with rows, each with the table as which it is shown.
    fn tables(
        &self,
        catalog: &Catalog,
        database: ObjectId,
    ) -> Vec<(Arc<Table>, Arc<Table>, Actions)> {
        let itself = |leaf: &Arc<Table>| (Arc::clone(leaf), Arc::clone(leaf), Actions::ALL);
        let names = match self {
            Selection::Database => return catalog.logged_leaves(database).map(itself).collect(),
            Selection::Table(oid) => {
                let leaves = catalog.table(*oid).map(|table| catalog.leaves(table));
                return leaves.iter().flatten().map(itself).collect();
            }
            Selection::Publications(names) => names,
        };
        let all = catalog.publications(database).iter();
        let publications: Vec<_> = all.filter(|it| names.contains(&it.name)).collect();
        let published = catalog.logged_leaves(database).filter_map(|leaf| {
            let ways = publications.iter();
            let ways = ways.filter_map(|it| Some((it.shown_as(catalog, leaf)?, it.actions)));
            let actions = ways.clone().map(|(_, it)| it).reduce(Actions::or)?;
            let (topmost, _) = ways.min_by_key(|(it, _)| catalog.with_ancestors(it).count())?;
            Some((Arc::clone(leaf), Arc::clone(topmost), actions))
        });
        published.collect()
    }
}

/// A table without a replica identity is shown as if that were FULL: its old rows are known all the same.
fn relation(catalog: &Catalog, table: &Table, positions: &[usize]) -> Relation {
    let keys = table.identity_index().map(|(_, keys)| keys);
    let columns = positions.iter().map(|position| {
        let column = &table.columns[*position];
        logical::Column {
            name: column.name.clone(),
            quoted_name: quote_ident(&column.name).to_string(),
            sql_type: column.sql_type.clone(),
            type_oid: column.type_oid(),
            type_name: match column
                .domain
                .and_then(|it| Some((catalog.named_type(it.oid)?, it.array)))
            {
                Some((domain, false)) => quote_ident(&domain.name).to_string(),
                Some((domain, true)) => format!("{}[]", quote_ident(&domain.name)),
                None => column.sql_type.bare_name(),
            },
            user_type: user_type(catalog, table.database, column),
            is_key: keys.as_ref().is_none_or(|keys| keys.contains(position)),
        }
    });
    let schema = schema_name(catalog, table.schema);
    Relation {
        oid: table.oid,
        columns: columns.collect(),
        identity: keys
            .as_ref()
            .map_or(b'f', |_| table.streamed.identity.letter()),
        quoted_name: format!("{}.{}", quote_ident(&schema), quote_ident(&table.name)),
        schema: schema.to_string(),
        name: table.name.clone(),
    }
}

/// Of a domain it is the base type, as in PostgreSQL.
fn user_type(catalog: &Catalog, database: ObjectId, column: &Column) -> Option<UserType> {
    let sql_type = &column.sql_type;
    let schema = match sql_type.user_type() {
        Some(oid) => {
            let of_rows = || catalog.relation(oid % crate::catalog::row_types::DERIVED_ID_STEP);
            let named = catalog.named_type(oid).map(|it| it.schema);
            named.or_else(|| Some(of_rows()?.schema()))
        }
        None => (catalog.extension_of_type(database, sql_type.oid())).map(|it| it.schema),
    };
    (schema.is_some() || column.type_oid() >= FIRST_USER_OBJECT_ID).then(|| UserType {
        schema: schema.map_or_else(String::new, |it| schema_name(catalog, it).to_string()),
        name: sql_type.internal_name(),
    })
}
