//! `pg_catalog` and `information_schema` as virtual tables: rows made from the catalog on demand.

pub(crate) mod activity;
pub(crate) mod attributes;
pub(crate) mod belonging;
mod block_counts;
pub(crate) mod collations;
mod constraints;
pub mod definitions;
pub mod deparse;
mod dependencies;
pub mod domains;
pub mod expression_text;
pub(crate) mod extension_functions;
pub mod extension_names;
pub mod extensions;
mod foreign;
pub(crate) mod function_names;
pub(crate) mod grants;
pub mod indexes;
pub(crate) mod information_schema;
mod keyed;
pub mod keywords;
pub(crate) mod lesser;
pub(crate) mod listing;
pub mod names;
pub mod operator_classes;
pub(crate) mod partition_constraints;
pub mod partitions;
pub(crate) mod policies;
pub(crate) mod prepared_transactions;
mod progress;
mod references;
pub mod relations;
mod roles;
pub mod routine_text;
pub mod routines;
pub(crate) mod rules;
pub(crate) mod search;
pub(crate) mod server;
mod session;
mod shard_views;
mod shared_dependencies;
pub mod type_names;
mod type_usage;
mod usage;
mod user_types;
pub mod value;
mod view_query;

use crate::context::StatementContext;
use crate::streams::views as streams;
use information_schema::SCHEMA;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use types::{Result, Row, SqlType};

/// The text of a definition with the names of types that users made, as this session has to write them.
pub fn with_types(ctx: &StatementContext, text: &str) -> String {
    crate::query::type_names::shown(
        text,
        &ctx.catalog,
        relations::database(ctx),
        &ctx.settings.search_path,
    )
}

/// A relation whose rows are computed, not stored.
pub struct VirtualTable {
    pub oid: u32,
    /// `pg_catalog`, `information_schema` or `phantom`.
    pub schema: &'static str,
    pub name: &'static str,
    pub columns: Vec<(&'static str, SqlType)>,
    pub rows: fn(&StatementContext) -> Result<Vec<Row>>,
}

impl VirtualTable {
    /// All its rows, as far as the catalog and the session have them.
    pub fn all_rows(&self, ctx: &StatementContext) -> Result<Vec<Row>> {
        match self.keyed() {
            Some(keyed) => keyed.all_rows(ctx),
            None => (self.rows)(ctx),
        }
    }

    fn keyed(&self) -> Option<&'static keyed::Keyed> {
        keyed::Keyed::named(self.name).filter(|_| self.schema != "phantom")
    }
}

/// The virtual tables by schema and name.
#[derive(Default)]
pub struct VirtualTables {
    by_name: BTreeMap<&'static str, BTreeMap<&'static str, Arc<VirtualTable>>>,
}

impl VirtualTables {
    pub fn add(&mut self, table: VirtualTable) {
        self.by_name
            .entry(table.schema)
            .or_default()
            .insert(table.name, Arc::new(table));
    }

    pub fn lookup(&self, schema: &str, name: &str) -> Option<&Arc<VirtualTable>> {
        self.by_name.get(schema)?.get(name)
    }

    pub fn by_oid(&self, oid: u32) -> Option<&Arc<VirtualTable>> {
        self.iter().find(|table| table.oid == oid)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<VirtualTable>> {
        self.by_name.values().flat_map(BTreeMap::values)
    }
}

/// All virtual tables; made once.
pub fn virtual_tables() -> Arc<VirtualTables> {
    static ALL: OnceLock<Arc<VirtualTables>> = OnceLock::new();
    ALL.get_or_init(|| {
        let mut tables = definitions::build(&[COMPUTED, foreign::COMPUTED].concat());
        crate::cluster::tables().for_each(|table| tables.add(table));
        shard_views::tables().for_each(|table| tables.add(table));
        crate::backup::views::tables().for_each(|table| tables.add(table));
        crate::jobs::tables().for_each(|table| tables.add(table));
        tables.add(crate::admission::view::table());
        tables.add(crate::subscriptions::views::table());
        tables.add(crate::monitor::views::table());
        crate::sagas::views::tables().for_each(|table| tables.add(table));
        crate::replicated::views::tables().for_each(|table| tables.add(table));
        Arc::new(tables)
    })
    .clone()
}

/// The relations whose rows come from the catalog, the session or the instance. More are in [`keyed`].
const COMPUTED: &[(&str, &str, definitions::RowsFunction)] = &[
    ("pg_catalog", "pg_am", extensions::pg_am),
    ("pg_catalog", "pg_opclass", extensions::pg_opclass),
    ("pg_catalog", "pg_inherits", partitions::pg_inherits),
    (
        "pg_catalog",
        "pg_partitioned_table",
        partitions::pg_partitioned_table,
    ),
    ("pg_catalog", "pg_enum", user_types::pg_enum),
    ("pg_catalog", "pg_range", user_types::pg_range),
    ("pg_catalog", "pg_aggregate", routines::pg_aggregate),
    (
        "pg_catalog",
        "pg_shdepend",
        shared_dependencies::pg_shdepend,
    ),
    ("pg_catalog", "pg_rewrite", rules::pg_rewrite),
    ("pg_catalog", "pg_rules", rules::pg_rules),
    ("pg_catalog", "pg_namespace", server::pg_namespace),
    ("pg_catalog", "pg_database", server::pg_database),
    ("pg_catalog", "pg_roles", roles::pg_roles),
    ("pg_catalog", "pg_authid", roles::pg_authid),
    ("pg_catalog", "pg_user", roles::pg_user),
    ("pg_catalog", "pg_shadow", roles::pg_shadow),
    ("pg_catalog", "pg_group", roles::pg_group),
    ("pg_catalog", "pg_auth_members", roles::pg_auth_members),
    (
        "pg_catalog",
        "pg_db_role_setting",
        roles::pg_db_role_setting,
    ),
    ("pg_catalog", "pg_default_acl", grants::pg_default_acl),
    ("pg_catalog", "pg_publication", streams::pg_publication),
    (
        "pg_catalog",
        "pg_publication_namespace",
        streams::pg_publication_namespace,
    ),
    (
        "pg_catalog",
        "pg_publication_rel",
        streams::pg_publication_rel,
    ),
    (
        "pg_catalog",
        "pg_publication_tables",
        streams::pg_publication_tables,
    ),
    ("pg_catalog", "pg_policy", policies::pg_policy),
    ("pg_catalog", "pg_policies", policies::pg_policies),
    (SCHEMA, "enabled_roles", roles::enabled_roles),
    (SCHEMA, "applicable_roles", roles::applicable_roles),
    (
        SCHEMA,
        "administrable_role_authorizations",
        roles::administrable_role_authorizations,
    ),
    (SCHEMA, "table_privileges", grants::tables::<true>),
    (SCHEMA, "role_table_grants", grants::tables::<false>),
    (SCHEMA, "column_privileges", grants::columns::<true>),
    (SCHEMA, "role_column_grants", grants::columns::<false>),
    (SCHEMA, "usage_privileges", grants::usage::<true>),
    (SCHEMA, "role_usage_grants", grants::usage::<false>),
    (SCHEMA, "routine_privileges", grants::routines::<true>),
    (SCHEMA, "role_routine_grants", grants::routines::<false>),
    ("pg_catalog", "pg_shdescription", server::pg_shdescription),
    ("pg_catalog", "pg_collation", collations::pg_collation),
    ("pg_catalog", "pg_operator", lesser::pg_operator),
    ("pg_catalog", "pg_cast", lesser::pg_cast),
    ("pg_catalog", "pg_event_trigger", lesser::pg_event_trigger),
    ("pg_catalog", "pg_statistic_ext", lesser::pg_statistic_ext),
    (
        "pg_catalog",
        "pg_statio_all_tables",
        block_counts::of_tables,
    ),
    (
        "pg_catalog",
        "pg_statio_user_tables",
        block_counts::of_tables,
    ),
    (
        "pg_catalog",
        "pg_statio_all_indexes",
        block_counts::of_indexes,
    ),
    (
        "pg_catalog",
        "pg_statio_user_indexes",
        block_counts::of_indexes,
    ),
    (
        "pg_catalog",
        "pg_statio_all_sequences",
        block_counts::of_sequences,
    ),
    (
        "pg_catalog",
        "pg_statio_user_sequences",
        block_counts::of_sequences,
    ),
    ("pg_catalog", "pg_ts_config", search::pg_ts_config),
    ("pg_catalog", "pg_ts_config_map", search::pg_ts_config_map),
    ("pg_catalog", "pg_ts_dict", search::pg_ts_dict),
    ("pg_catalog", "pg_ts_parser", search::pg_ts_parser),
    ("pg_catalog", "pg_ts_template", search::pg_ts_template),
    ("pg_catalog", "pg_extension", extensions::pg_extension),
    ("pg_catalog", "pg_init_privs", extensions::pg_init_privs),
    (
        "pg_catalog",
        "pg_available_extensions",
        extensions::available,
    ),
    (
        "pg_catalog",
        "pg_available_extension_versions",
        extensions::versions,
    ),
    ("pg_catalog", "pg_settings", server::pg_settings),
    ("pg_catalog", "pg_file_settings", server::pg_file_settings),
    (
        "pg_catalog",
        "pg_hba_file_rules",
        crate::access::logins::pg_hba_file_rules,
    ),
    (
        "pg_catalog",
        "pg_ident_file_mappings",
        crate::access::logins::pg_ident_file_mappings,
    ),
    (
        "pg_catalog",
        "pg_prepared_statements",
        session::pg_prepared_statements,
    ),
    ("pg_catalog", "pg_cursors", session::pg_cursors),
    ("pg_catalog", "pg_matviews", relations::pg_matviews),
    ("pg_catalog", "pg_sequences", server::pg_sequences),
    (
        "pg_catalog",
        "pg_timezone_abbrevs",
        server::pg_timezone_abbrevs,
    ),
    ("pg_catalog", "pg_timezone_names", server::pg_timezone_names),
    (
        SCHEMA,
        "information_schema_catalog_name",
        information_schema::catalog_name_rows,
    ),
    (SCHEMA, "schemata", information_schema::schemata),
    (
        SCHEMA,
        "constraint_table_usage",
        information_schema::constraint_table_usage,
    ),
    (
        SCHEMA,
        "check_constraints",
        information_schema::check_constraints,
    ),
    (SCHEMA, "domains", domains::domains),
    (SCHEMA, "domain_constraints", domains::domain_constraints),
    (SCHEMA, "attributes", domains::attributes),
    (SCHEMA, "view_table_usage", usage::view_tables),
    (SCHEMA, "view_column_usage", usage::view_columns),
    (SCHEMA, "triggered_update_columns", usage::trigger_columns),
    (SCHEMA, "column_column_usage", usage::generated_columns),
    (SCHEMA, "view_routine_usage", usage::view_routines),
    (
        SCHEMA,
        "check_constraint_routine_usage",
        usage::check_routines,
    ),
    (SCHEMA, "routine_routine_usage", usage::routine_routines),
    (SCHEMA, "routine_table_usage", usage::routine_tables),
    (SCHEMA, "routine_sequence_usage", usage::routine_sequences),
    (SCHEMA, "element_types", type_usage::element_types),
    (SCHEMA, "user_defined_types", type_usage::user_defined_types),
    (SCHEMA, "column_udt_usage", type_usage::column_types),
    (SCHEMA, "column_domain_usage", type_usage::column_domains),
    (SCHEMA, "domain_udt_usage", type_usage::domain_types),
    (SCHEMA, "collations", collations::collations),
    (
        SCHEMA,
        "collation_character_set_applicability",
        collations::applicability,
    ),
    (SCHEMA, "character_sets", collations::character_sets),
];
