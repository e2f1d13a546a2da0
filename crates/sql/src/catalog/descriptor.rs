//! Descriptors: the durable definition of each catalog object.
//!
//! A descriptor is one MVCC row of the system table, keyed by object id and stored as JSON, so DDL
//! is as transactional as any other write. Each has its own version: changing one object does not
//! disturb plans over another.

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
pub const INFORMATION_SCHEMA_OID: ObjectId = 13;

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

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PrimaryKey {
    /// Object id of the index `\d` shows.
    pub oid: ObjectId,
    /// Object id of the constraint.
    pub constraint_oid: ObjectId,
    pub name: String,
    pub columns: Vec<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Index {
    pub oid: ObjectId,
    pub id: u16,
    pub name: String,
    pub columns: Vec<IndexColumn>,
    pub unique: bool,
    pub nulls_not_distinct: bool,
    /// Of UNIQUE … DEFERRABLE, and whether it is INITIALLY DEFERRED. Such an index is not `unique`: it may have several
    /// rows for a key until the constraint is checked.
    #[serde(default)]
    pub deferred_unique: Option<bool>,
    /// Set when made by a UNIQUE constraint rather than CREATE UNIQUE INDEX.
    pub constraint_oid: Option<ObjectId>,
    /// Has an entry for every row. Until then nobody looks for rows in it: it is being built (`ddl::online`), or that has
    /// failed.
    #[serde(default = "yes")]
    pub valid: bool,
    /// Is maintained by writers; not any more once its build has failed, and never if its method has no entries here.
    #[serde(default = "yes")]
    pub ready: bool,
    /// ADD PRIMARY KEY is under way: writers put no NULL into its columns.
    #[serde(default)]
    pub becomes_primary: bool,
    /// SQL text of a partial index's predicate.
    pub predicate: Option<String>,
    /// The access method, as given: see `ddl/index_method.rs`.
    pub method: String,
    #[serde(default)]
    pub kind: IndexKind,
    #[serde(default)]
    pub tuning: IndexTuning,
    /// Positions of INCLUDE columns; see [`Index::stored_includes`].
    #[serde(default)]
    pub include: Vec<usize>,
    #[serde(default)]
    pub comment: Option<String>,
}

impl Index {
    /// Has an entry for every row, so that rows can be looked for in it.
    pub fn is_usable(&self) -> bool {
        self.valid && self.ready
    }

    /// Its entries are in the order of its columns' values, one for each row.
    pub fn is_ordered(&self) -> bool {
        matches!(self.kind, IndexKind::Ordered | IndexKind::Covering)
    }

    /// That of plain texts in its nth column. Only a B-tree follows the locale, unless its class is one for patterns.
    pub fn text_order(&self, column: usize, table: &Table) -> TextOrder {
        let class = self.tuning.classes.get(&column);
        let has_bytes = self.method != "btree"
            || self.tuning.exclusion.is_some()
            || class.is_some_and(|it| it.ends_with("_pattern_ops"));
        if has_bytes {
            TextOrder::default()
        } else {
            table.text_order
        }
    }

    /// The texts of its predicate and of its keys that are no columns.
    pub fn expressions_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let keys = self.columns.iter_mut().filter_map(|it| match &mut it.key {
            IndexKey::Expression(text, _) => Some(text),
            IndexKey::Column(_) => None,
        });
        self.predicate.iter_mut().chain(keys)
    }

    /// The positions of the columns that its entries have behind its own.
    pub fn stored_includes(&self) -> &[usize] {
        match self.kind {
            IndexKind::Covering => &self.include,
            _ => &[],
        }
    }
}

/// Which entries a row has in an index: see `table_codec/entries.rs`. It is stored, and not derived from the method, because
/// an index that an earlier build has only recorded must not be taken for one with entries.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum IndexKind {
    /// One, under the values of the index's columns. Only these can be unique.
    #[default]
    Ordered,
    /// The same with the INCLUDE columns behind those.
    Covering,
    /// One for each term of its values: see [`crate::inverted`].
    Inverted,
    /// One, under the values of its first columns and the extent of the next: see [`crate::overlap`].
    Extents,
    /// One, in the list of the vectors that are near its own.
    Vector(crate::vectors::VectorIndex),
}

/// What is kept and shown of an index, and does not change its entries but by [`Index::text_order`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct IndexTuning {
    /// Operator classes other than the default ones, as SQL, by the place of their column in the index.
    pub classes: BTreeMap<usize, String>,
    /// The index is that of an EXCLUDE constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusion: Option<super::exclusion::Exclusion>,
    /// The index is that of a primary key: see [`Table::searched_key`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_primary: bool,
    /// `WITH (…)`.
    pub options: Vec<(String, String)>,
}

fn yes() -> bool {
    true
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexColumn {
    pub key: IndexKey,
    pub descending: bool,
    pub nulls_first: bool,
}

impl IndexColumn {
    pub fn sql_type<'t>(&'t self, table: &'t Table) -> &'t SqlType {
        match &self.key {
            IndexKey::Column(position) => &table.columns[*position].sql_type,
            IndexKey::Expression(_, sql_type) => sql_type,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum IndexKey {
    /// A column's position.
    Column(usize),
    /// SQL text of an expression and its type.
    Expression(String, SqlType),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    pub oid: ObjectId,
    pub name: String,
    /// SQL text of the condition.
    pub expression: String,
    /// Added NOT VALID: older rows may break it.
    #[serde(default)]
    pub not_valid: bool,
    /// NOT ENFORCED: writers ignore it. It is then `not_valid` too, so nothing relies on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_enforced: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForeignKey {
    pub oid: ObjectId,
    pub name: String,
    /// Positions in this table.
    pub columns: Vec<usize>,
    pub referenced_table: ObjectId,
    /// Positions in the referenced table.
    pub referenced_columns: Vec<usize>,
    /// The last column is a PERIOD, which the referenced rows must cover together.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_period: bool,
    pub on_delete: ReferentialAction,
    /// Of ON DELETE SET … with a list: places in `columns`. Empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_on_delete: Vec<usize>,
    pub on_update: ReferentialAction,
    /// DEFERRABLE constraints are checked at commit when INITIALLY DEFERRED.
    pub deferrable: bool,
    pub initially_deferred: bool,
    /// MATCH FULL; else MATCH SIMPLE.
    #[serde(default)]
    pub match_full: bool,
    /// Added NOT VALID: older rows may break it.
    #[serde(default)]
    pub not_valid: bool,
    /// NOT ENFORCED: writers ignore it. It is then `not_valid` too, so nothing relies on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_enforced: bool,
}

impl ForeignKey {
    /// The positions that ON DELETE SET NULL or SET DEFAULT sets.
    pub fn columns_set_on_delete(&self) -> Vec<usize> {
        match self.set_on_delete.is_empty() {
            true => self.columns.clone(),
            false => Vec::from_iter(self.set_on_delete.iter().map(|at| self.columns[*at])),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReferentialAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct View {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    pub version: u64,
    /// Name and type of each output column.
    pub columns: Vec<(String, SqlType)>,
    /// The domains of columns, by position.
    #[serde(default)]
    pub domains: BTreeMap<usize, DomainUse>,
    /// SQL text of the defaults of columns, by position.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub defaults: BTreeMap<usize, String>,
    /// The table and `attnum` of the columns that show a table's, by position.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub origins: BTreeMap<usize, (ObjectId, i16)>,
    /// SQL text of the query, relations qualified by their schemas.
    pub query: String,
    /// Tables and views that the query names.
    #[serde(default)]
    pub depends_on: Vec<ObjectId>,
    /// Those of them whose columns it selects because their primary key is in a GROUP BY.
    #[serde(default)]
    pub grouped_by_keys: Vec<ObjectId>,
    /// The columns of those relations that it uses, by position. Only catalogs show them: an earlier release leaves them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_columns: Vec<(ObjectId, usize)>,
    /// How many columns each of them had when the query was written, dropped ones included. It sees no later ones.
    #[serde(default)]
    pub known_columns: Vec<(ObjectId, usize)>,
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// In the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<Rule>,
    pub comment: Option<String>,
    /// On its rule `_RETURN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_comment: Option<String>,
    /// By position.
    #[serde(default)]
    pub column_comments: BTreeMap<usize, String>,
    /// `WITH (…)` options as given.
    #[serde(default)]
    pub options: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnCommit {
    DeleteRows,
    Drop,
}

/// What a materialized view has beside its table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Materialized {
    /// Its query. Names and owner are those of the table: [`Table::defining_view`].
    pub view: View,
    /// `false` after WITH NO DATA: it cannot be read.
    pub populated: bool,
}

impl Table {
    /// The view whose rows a materialized view stores.
    pub fn defining_view(&self) -> Option<View> {
        let columns = self
            .columns
            .iter()
            .map(|column| (column.name.clone(), column.sql_type.clone()));
        Some(View {
            schema: self.schema,
            name: self.name.clone(),
            owner: self.owner,
            columns: columns.collect(),
            ..self.materialized.as_ref()?.view.clone()
        })
    }

    pub fn is_populated(&self) -> bool {
        self.materialized.as_ref().is_none_or(|it| it.populated)
    }
}

impl View {
    /// The column at a position, as if it were a table's.
    pub fn column(&self, position: usize) -> Column {
        let (name, sql_type) = self.columns[position].clone();
        Column {
            domain: self.domains.get(&position).copied(),
            default: self.defaults.get(&position).cloned(),
            ..Column::new(name, sql_type)
        }
    }

    /// The columns that have a default, with their positions.
    pub fn columns_with_defaults(&self) -> impl Iterator<Item = (usize, Column)> {
        self.defaults.keys().map(|at| (*at, self.column(*at)))
    }

    /// Whether a Boolean option is on.
    pub fn has_option(&self, name: &str) -> bool {
        self.options.iter().any(|(key, value)| {
            key == name
                && crate::session::settings_units::boolean(&value.to_lowercase()) == Some(true)
        })
    }

    /// `LOCAL` or `CASCADED`.
    pub fn check_option(&self) -> Option<String> {
        let (_, value) = self
            .options
            .iter()
            .find(|(name, _)| name == "check_option")?;
        Some(value.to_uppercase())
    }

    /// The query sees a relation's columns below this position.
    pub fn known_columns_of(&self, relation: ObjectId) -> usize {
        let known = self.known_columns.iter().find(|(oid, _)| *oid == relation);
        known.map_or(usize::MAX, |(_, count)| *count)
    }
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

impl Column {
    /// The sequences that the default names in `nextval`, `currval` or `setval`. They stand there as their object ids.
    pub fn default_sequences(&self) -> Vec<ObjectId> {
        let Some(default) = self.default.as_deref().filter(|it| it.contains('(')) else {
            return Vec::new();
        };
        let default = default.to_ascii_lowercase();
        let calls = ["nextval('", "currval('", "setval('"]
            .into_iter()
            .flat_map(|call| default.split(call).skip(1));
        let ids = calls.filter_map(|call| call.split_once("'::regclass"));
        ids.filter_map(|(id, _)| id.parse().ok()).collect()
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
