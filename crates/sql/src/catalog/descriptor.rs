//! Descriptors: the durable definition of each catalog object.
//!
//! A descriptor is one MVCC row of the system table, keyed by object id and stored as JSON, so DDL
//! is as transactional as any other write. Each has its own version: changing one object does not
//! disturb plans over another.

mod constraints;
mod indexes;
mod views;

pub use constraints::{Check, ForeignKey, PrimaryKey, ReferentialAction};
pub use indexes::{Index, IndexColumn, IndexKey, IndexKind, IndexTuning};
pub use views::{Materialized, View};

use super::domains::{Domain, DomainUse};
use super::inheritance::Inheritance;
use super::locale::{Locale, TextOrder};
use super::locality::{Regions, TableLocality};
use super::partitions::{Partition, Partitioning};
use super::routines::{Routine, Trigger};
use super::rules::Rule;
use super::sharding::Sharding;
use crate::access::Grants;
use crate::access::policy::RowSecurity;
use crate::access::roles::{DefaultAcl, Membership, StoredSetting};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::SqlType;

/// An object's id in the catalog, PostgreSQL's `oid`.
pub type ObjectId = u32;

/// Object ids below this belong to built-in objects, as in PostgreSQL.
pub const FIRST_USER_OBJECT_ID: ObjectId = 16384;

pub const DEFAULT_DATABASE: &str = "phantom";
pub const SUPERUSER: &str = "phantom";

/// Built-in schemas; `public` is an ordinary row of each database.
pub const PG_CATALOG_OID: ObjectId = 11;
pub const INFORMATION_SCHEMA_OID: ObjectId = 13_200;

/// Tables keep their rows under the key prefix of this index; secondary indexes count up from it.
pub const PRIMARY_INDEX_ID: u16 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "most are tables, and the catalog keeps each kind apart"
)]
pub enum Descriptor {
    Role(Role),
    Database(Database),
    Schema(Schema),
    Table(Table),
    View(View),
    Sequence(Sequence),
    Type(NamedType),
    Routine(Routine),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Role {
    pub oid: ObjectId,
    pub name: String,
    pub superuser: bool,
    pub can_login: bool,
    /// SCRAM-SHA-256 verifier, in PostgreSQL's text form; none: no password login.
    pub password: Option<String>,
    #[serde(default)]
    pub create_database: bool,
    #[serde(default)]
    pub create_role: bool,
    /// NOINHERIT: the default for its new memberships.
    #[serde(default)]
    pub no_inherit: bool,
    #[serde(default)]
    pub replication: bool,
    #[serde(default)]
    pub bypass_row_security: bool,
    /// Sessions at each node.
    #[serde(default)]
    pub connection_limit: Option<i32>,
    /// Of its password, in Unix microseconds.
    #[serde(default)]
    pub valid_until: Option<i64>,
    #[serde(default)]
    pub member_of: Vec<Membership>,
    #[serde(default)]
    pub default_acls: Vec<DefaultAcl>,
    #[serde(default)]
    pub settings: Vec<StoredSetting>,
    /// Of ALTER SYSTEM, by lower-case names. Only the bootstrap role has any.
    #[serde(default)]
    pub system_settings: std::collections::BTreeMap<String, String>,
    #[serde(default)]
    pub comment: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Default, Serialize, Deserialize)]
pub struct Database {
    pub oid: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    pub comment: Option<String>,
    /// IS_TEMPLATE: all roles that make databases may copy it, and it cannot be dropped.
    #[serde(default)]
    pub template: bool,
    #[serde(default)]
    pub extensions: super::extensions::Extensions,
    #[serde(default)]
    pub collations: Vec<super::collations::NamedCollation>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lesser: Vec<super::lesser::Lesser>,
    #[serde(default)]
    pub publications: Vec<super::publications::Publication>,
    /// Copies of the shards of its tables; `None`: as the cluster says.
    #[serde(default)]
    pub replication_factor: Option<u8>,
    #[serde(default)]
    pub regions: Regions,
    /// Sessions at each node.
    #[serde(default)]
    pub connection_limit: Option<i32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refuses_connections: bool,
    #[serde(default, skip_serializing_if = "Locale::is_default")]
    pub locale: Locale,
}

impl Database {
    pub fn allows_connections(&self) -> bool {
        !self.refuses_connections && self.oid != super::store::TEMPLATE0_OID
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Schema {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    pub comment: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Table {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    /// Counts changes of this descriptor; cached plans remember it.
    pub version: u64,
    /// Key prefix of its rows. A new one is given by TRUNCATE.
    pub data_id: u32,
    /// In PostgreSQL's attribute order, dropped ones included: position + 1 = `attnum`, and position =
    /// place in the stored row.
    pub columns: Vec<Column>,
    /// Columns of the primary key as positions, in key order. Without one, rows are keyed by a
    /// hidden 8-byte row id which no column shows.
    pub primary_key: Option<PrimaryKey>,
    pub indexes: Vec<Index>,
    pub checks: Vec<Check>,
    /// Foreign keys of which this table is the referencing side.
    pub foreign_keys: Vec<ForeignKey>,
    pub next_index_id: u16,
    /// That of its database: of plain texts in its keys and bounds.
    #[serde(default, skip_serializing_if = "TextOrder::is_bytes")]
    pub text_order: TextOrder,
    /// Of a restored table: hidden row ids below this may be those that another cluster has given to its rows.
    #[serde(default)]
    pub first_row_id: i64,
    #[serde(default)]
    pub row_security: RowSecurity,
    pub comment: Option<String>,
    /// `WITH (…)` options as given, but for those that have a field here.
    pub options: Vec<(String, String)>,
    /// How its rows are spread over shards. Given once and for all: it is in every key.
    #[serde(default)]
    pub sharding: Sharding,
    /// Copies of its shards; `None`: as the database says.
    #[serde(default)]
    pub replication_factor: Option<u8>,
    /// `None`: its database has no regions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<TableLocality>>,
    /// UNLOGGED, as given; such tables are as durable as others.
    #[serde(default)]
    pub unlogged: bool,
    /// Of a temporary table.
    #[serde(default)]
    pub on_commit: Option<OnCommit>,
    /// The index of CLUSTER ON, to be shown; rows are always in the order of their primary key.
    #[serde(default)]
    pub clustered_on: Option<ObjectId>,
    /// It is a materialized view: only REFRESH writes its rows.
    #[serde(default)]
    pub materialized: Option<Box<Materialized>>,
    /// It is a foreign table: its rows are at another server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign: Option<Box<super::foreign::ForeignTable>>,
    /// DISABLE TRIGGER ALL: changes of its rows look at no foreign key, neither its own nor those that refer to it.
    #[serde(default)]
    pub triggers_disabled: bool,
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// In the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<Rule>,
    /// What the table becomes once all of its rows are in another place, under another data id. Until then writers change
    /// them in both.
    #[serde(default)]
    pub successor: Option<Box<Table>>,
    /// It is partitioned, and has no rows of its own.
    #[serde(default)]
    pub partitioning: Option<Partitioning>,
    /// It is a partition of another table.
    #[serde(default)]
    pub partition: Option<Partition>,
    #[serde(default, skip_serializing_if = "Inheritance::is_empty")]
    pub inheritance: Inheritance,
    /// The composite type that decides its columns: see `ddl/typed_table.rs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of_type: Option<ObjectId>,
    /// Comments on constraints, on the primary key's index and on the type of its rows, by object id.
    #[serde(default)]
    pub part_comments: BTreeMap<ObjectId, String>,
    #[serde(default)]
    pub streamed: super::publications::Streamed,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    pub sql_type: SqlType,
    /// The domain that it was declared with; `sql_type` is then the base type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<DomainUse>,
    #[serde(default, skip_serializing_if = "Written::is_plain")]
    pub written: Written,
    pub not_null: bool,
    /// What statements may call its NOT NULL: see `ddl/not_null.rs`. An earlier release leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_null_name: Option<String>,
    /// SQL text of the DEFAULT expression.
    pub default: Option<String>,
    pub identity: Option<Identity>,
    /// SQL text of `GENERATED ALWAYS AS (…) STORED`.
    pub generated: Option<String>,
    /// It says VIRTUAL. Its values are stored all the same: they are those that a reader would compute.
    #[serde(default)]
    pub is_virtual: bool,
    /// It is the system column, which only the descriptors of plans have: see [`super::xmin`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_xmin: bool,
    /// For rows stored before the column was added: its value in text format.
    pub missing: Option<String>,
    pub dropped: bool,
    /// The sequence that SERIAL or IDENTITY made for it.
    pub owned_sequence: Option<ObjectId>,
    pub comment: Option<String>,
}

/// What was written with a column's type and changes nothing about its values. Catalogs show it, for programs that compare schemas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// Of an array, if more than one: `int[][]`.
    pub dimensions: Option<usize>,
    /// A built-in collation that orders bytes, as the default does: "C".
    pub collation: Option<ObjectId>,
}

impl Written {
    fn is_plain(&self) -> bool {
        *self == Written::default()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    Always,
    ByDefault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnCommit {
    DeleteRows,
    Drop,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sequence {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    pub version: u64,
    pub sql_type: SqlType,
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cache: i64,
    pub cycle: bool,
    /// Table and column position that own it: dropped with them.
    pub owned_by: Option<(ObjectId, usize)>,
    #[serde(default)]
    pub comment: Option<String>,
    /// Tells restarts apart: each has its own state row, so a restart is as transactional as the
    /// descriptor.
    #[serde(default)]
    pub generation: u32,
    /// First value of this generation, when it is not `start`.
    #[serde(default)]
    pub restart: Option<i64>,
}

/// A type that a user made. Columns and views of the type have a copy of it, which the catalog renews from here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NamedType {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    pub comment: Option<String>,
    /// The type that its values have: the type itself, or the base type of a domain.
    pub sql_type: SqlType,
    /// Of a composite type, dropped ones included: position + 1 = `attnum`.
    #[serde(default)]
    pub attributes: Vec<Column>,
    #[serde(default)]
    pub domain: Option<Domain>,
}

impl NamedType {
    /// The name under which arrays of it are found.
    pub fn array_name(&self) -> String {
        format!("_{}", self.name)
    }

    /// Its object id in `pg_type`, and that of its arrays.
    pub fn type_oids(&self) -> (ObjectId, ObjectId) {
        match self.domain {
            Some(_) => (
                self.oid,
                DomainUse {
                    oid: self.oid,
                    array: true,
                }
                .type_oid(),
            ),
            None => (self.sql_type.oid(), self.sql_type.array_oid()),
        }
    }

    /// The object id that a composite type has in `pg_class`.
    pub fn class_oid(&self) -> Option<ObjectId> {
        use super::row_types::DERIVED_ID_STEP as STEP;
        let composite = self.domain.is_none() && self.sql_type.is_record();
        composite.then(|| self.oid.checked_sub(STEP).unwrap_or(self.oid + STEP))
    }
}

/// The sequences that a definition's text names in `nextval`, `currval` or `setval`. They stand there as their object ids.
pub fn sequences_in(text: &str) -> Vec<ObjectId> {
    if !text.contains('(') {
        return Vec::new();
    }
    let text = text.to_ascii_lowercase();
    let calls = ["nextval('", "currval('", "setval('"]
        .into_iter()
        .flat_map(|call| text.split(call).skip(1));
    let ids = calls.filter_map(|call| call.split_once("'::regclass"));
    ids.filter_map(|(id, _)| id.parse().ok()).collect()
}

impl Column {
    pub fn default_sequences(&self) -> Vec<ObjectId> {
        self.default.as_deref().map_or_else(Vec::new, sequences_in)
    }

    /// A nullable column with no default.
    pub fn new(name: impl Into<String>, sql_type: SqlType) -> Self {
        Column {
            name: name.into(),
            sql_type,
            domain: None,
            written: Written::default(),
            not_null: false,
            not_null_name: None,
            default: None,
            identity: None,
            generated: None,
            is_virtual: false,
            is_xmin: false,
            missing: None,
            dropped: false,
            owned_sequence: None,
            comment: None,
        }
    }
}
