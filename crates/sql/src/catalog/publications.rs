//! What the catalog says of change streams: publications, replica identities, rewrites. See [`crate::streams`].

use super::Catalog;
use super::descriptor::{IndexKey, ObjectId, Table};
use serde::{Deserialize, Serialize};
use sqlparser::ast::{Expr, Ident};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// A set of tables whose changes are sent together. It stands in the descriptor of its database.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Publication {
    pub oid: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    pub all_tables: bool,
    /// Tables and schemas. Those that were dropped stay until the publication is changed; object ids are not given again.
    pub members: Vec<Member>,
    pub actions: Actions,
    /// Changes of partitions are shown as those of the topmost table above them that is published.
    pub via_root: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Of its row in `pg_publication_rel` or `pg_publication_namespace`.
    pub oid: ObjectId,
    /// The table or the schema.
    pub object: ObjectId,
    /// The positions of the table's columns that are sent, ascending. Empty: it has no column list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<RowFilter>,
}

/// The condition under which a row is sent. It has nothing that a user made but the columns of its table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowFilter {
    /// With the names that the columns had when it was written.
    pub condition: String,
    /// Their positions, and those names.
    pub named: Vec<(usize, String)>,
}

/// The kinds of changes that are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actions {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
}

/// What streams need to know of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Streamed {
    pub identity: ReplicaIdentity,
    pub rewritten: Option<Rewritten>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicated: Option<Box<super::replicated::Replicated>>,
}

/// The columns by which a stream names the row that is updated or deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaIdentity {
    /// The primary key.
    #[default]
    Default,
    Nothing,
    Full,
    Index(ObjectId),
}

/// The last time that a transaction gave all rows of a table a new place. That is no change of the rows, unlike TRUNCATE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewritten {
    /// The data id that had the same rows.
    pub from: u32,
    pub into: u32,
    /// Of the rows as they were rewritten: it tells whether the transaction changed some afterwards.
    pub digest: RowsDigest,
    /// The id of the transaction, folded.
    pub by: u64,
}

/// A sum over stored rows that does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsDigest(u64);

impl RowsDigest {
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};
        self.0 = self.0.wrapping_add(xxh3_64_with_seed(value, xxh3_64(key)));
    }
}

impl Actions {
    pub const ALL: Actions = Actions {
        insert: true,
        update: true,
        delete: true,
        truncate: true,
    };

    pub fn or(self, other: Actions) -> Actions {
        Actions {
            insert: self.insert || other.insert,
            update: self.update || other.update,
            delete: self.delete || other.delete,
            truncate: self.truncate || other.truncate,
        }
    }
}

impl ReplicaIdentity {
    /// As `pg_class.relreplident`.
    pub fn letter(self) -> u8 {
        match self {
            ReplicaIdentity::Default => b'd',
            ReplicaIdentity::Nothing => b'n',
            ReplicaIdentity::Full => b'f',
            ReplicaIdentity::Index(_) => b'i',
        }
    }
}

impl Member {
    /// Whether it leaves out some columns or rows.
    pub fn is_partial(&self) -> bool {
        !self.columns.is_empty() || self.filter.is_some()
    }

    /// The positions of the columns in its list and in its filter.
    pub fn columns_used(&self) -> BTreeSet<usize> {
        let named = self.filter.iter().flat_map(|it| &it.named);
        named
            .map(|(at, _)| at)
            .chain(&self.columns)
            .copied()
            .collect()
    }
}

impl RowFilter {
    /// With the names that the columns have now.
    pub fn condition_on(&self, table: &Table) -> Result<Expr> {
        let mut condition = syntax::expression(&self.condition)?;
        let _ = syntax::walk::expressions_mut(&mut condition, |part| {
            if let Expr::Identifier(name) = part
                && let Some((at, _)) = self
                    .named
                    .iter()
                    .find(|(_, own)| *own == syntax::folded(name))
                && let Some(column) = table.columns.get(*at)
            {
                *name = Ident::with_quote('"', &column.name);
            }
            ControlFlow::<()>::Continue(())
        });
        Ok(condition)
    }
}

impl Publication {
    /// What it says of the columns and rows of a table as which changes are shown. `None`: nothing, or it has the whole schema too.
    pub fn part_of(&self, shown: &Table) -> Option<&Member> {
        let member = self.members.iter().find(|it| it.object == shown.oid);
        member.filter(|_| !self.names(shown.schema))
    }

    pub fn names(&self, object: ObjectId) -> bool {
        self.members.iter().any(|member| member.object == object)
    }

    /// The table as whose changes those of a table with rows are shown; `None`: it is not published.
    pub fn shown_as<'c>(
        &self,
        catalog: &'c Catalog,
        leaf: &'c Arc<Table>,
    ) -> Option<&'c Arc<Table>> {
        let published = catalog
            .with_ancestors(leaf)
            .filter(|it| self.all_tables || self.names(it.oid) || self.names(it.schema));
        let topmost = published.last()?;
        Some(if self.via_root { topmost } else { leaf })
    }
}

impl Table {
    /// The index of its replica identity, and the positions of its columns.
    pub fn identity_index(&self) -> Option<(ObjectId, Vec<usize>)> {
        let oid = match (&self.streamed.identity, &self.primary_key) {
            (ReplicaIdentity::Nothing | ReplicaIdentity::Full, _) => return None,
            (ReplicaIdentity::Index(oid), _) => *oid,
            (ReplicaIdentity::Default, Some(key)) => key.oid,
            (ReplicaIdentity::Default, None) => {
                self.searched_key()
                    .filter(|it| it.deferral().is_none())?
                    .oid
            }
        };
        if let Some(key) = self.primary_key.as_ref().filter(|key| key.oid == oid) {
            return Some((oid, key.columns.clone()));
        }
        let index = self.indexes.iter().find(|index| index.oid == oid)?;
        let positions = index.columns.iter().map(|column| match column.key {
            IndexKey::Column(position) => Some(position),
            IndexKey::Expression(..) => None,
        });
        Some((oid, positions.collect::<Option<_>>()?))
    }
}

impl Catalog {
    pub fn publications(&self, database: ObjectId) -> &[Publication] {
        self.database(database).map_or(&[], |it| &it.publications)
    }

    /// 42704 if there is none of that name.
    pub fn publication(&self, database: ObjectId, name: &str) -> Result<&Publication> {
        let mut all = self.publications(database).iter();
        all.find(|it| it.name == name).ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("publication \"{name}\" does not exist"),
            )
        })
    }

    /// The tables with rows whose changes PostgreSQL would have in its log.
    pub fn logged_leaves(&self, database: ObjectId) -> impl Iterator<Item = &Arc<Table>> {
        self.plain_tables(database).filter(|table| {
            table.partitioning.is_none()
                && !table.unlogged
                && !self.is_temporary_schema(table.schema)
        })
    }
}
