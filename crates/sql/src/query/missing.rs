//! Names that PostgreSQL has for what is not supported. They are refused as such, and not as if they were misspelt.

use types::{Error, SqlType};

/// A feature, and the functions with which its use begins.
const FUNCTIONS: &[(&str, &str)] = &[
    ("full-text search", "ts_stat ts_debug ts_parse"),
    (
        "a snapshot of transaction ids",
        "pg_current_snapshot pg_snapshot_xmin pg_snapshot_xmax pg_snapshot_xip pg_visible_in_snapshot txid_current_snapshot \
         txid_snapshot_xmin txid_snapshot_xmax txid_snapshot_xip txid_visible_in_snapshot",
    ),
    (
        "asking for a transaction by its id",
        "pg_xact_status txid_status pg_xact_commit_timestamp",
    ),
    (
        "a file on the server",
        "lo_import lo_export pg_ls_dir pg_read_binary_file pg_read_file pg_stat_file pg_rotate_logfile",
    ),
    (
        "PostgreSQL's write-ahead log",
        "pg_backup_start pg_backup_stop pg_create_restore_point pg_log_standby_snapshot pg_promote pg_split_walfile_name pg_switch_wal \
         pg_wal_replay_pause pg_wal_replay_resume pg_walfile_name pg_walfile_name_offset pg_create_physical_replication_slot",
    ),
    (
        "a replication origin",
        "pg_replication_origin_advance pg_replication_origin_create pg_replication_origin_drop pg_replication_origin_oid \
         pg_replication_origin_session_setup pg_replication_origin_xact_setup",
    ),
    (
        "upkeep of an index's pages",
        "brin_desummarize_range brin_summarize_new_values brin_summarize_range gin_clean_pending_list",
    ),
    (
        "this function of PostgreSQL's",
        "cash_words convert crc32 crc32c erf erfc gamma lgamma has_largeobject_privilege has_parameter_privilege makeaclitem mxid_age \
         pg_basetype pg_column_compression pg_encoding_max_length pg_export_snapshot pg_get_acl pg_get_object_address \
         pg_identify_object_as_address pg_reload_conf pg_sequence_parameters to_ascii unicode_assigned unicode_version",
    ),
    (
        "XML",
        "xmlvalidate cursor_to_xml cursor_to_xmlschema database_to_xml \
         database_to_xmlschema database_to_xml_and_xmlschema query_to_xml query_to_xmlschema query_to_xml_and_xmlschema \
         schema_to_xml schema_to_xmlschema schema_to_xml_and_xmlschema table_to_xml table_to_xmlschema table_to_xml_and_xmlschema",
    ),
];

pub(super) fn function(name: &str) -> Option<Error> {
    if name == "merge_action" {
        return Some(Error::syntax(
            "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command",
        ));
    }
    let has = |names: &str| names.split(' ').any(|known| known == name);
    let (feature, _) = FUNCTIONS.iter().find(|(_, names)| has(names))?;
    Some(Error::unsupported(format!("{feature} ({name})")))
}

pub(super) fn operator(symbol: &str, left: &SqlType) -> Option<Error> {
    let feature = match (symbol, left) {
        ("~" | "?" | "@", path) if types::packed::ltree::LTREE.is(path) => "a pattern of ltree",
        _ => return None,
    };
    Some(Error::unsupported(format!("{feature} ({symbol})")))
}

pub(super) fn column(name: &str) -> Option<Error> {
    matches!(name, "ctid" | "xmin" | "xmax" | "cmin" | "cmax")
        .then(|| Error::unsupported(format!("the system column {name}")))
}
