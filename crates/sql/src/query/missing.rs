//! Names that PostgreSQL has for what is not supported. They are refused as such, and not as if they were misspelt.

use super::provider::ROW_KEY;
use types::{Error, SqlType};

/// A feature, and the functions with which its use begins.
const FUNCTIONS: &[(&str, &str)] = &[
    ("full-text search", "ts_debug"),
    ("the time of a commit by its id", "pg_xact_commit_timestamp"),
    ("a new log file", "pg_rotate_logfile"),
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
        "XML",
        "xmlvalidate cursor_to_xml cursor_to_xmlschema database_to_xml \
         database_to_xmlschema database_to_xml_and_xmlschema query_to_xmlschema query_to_xml_and_xmlschema \
         schema_to_xml schema_to_xmlschema schema_to_xml_and_xmlschema table_to_xmlschema table_to_xml_and_xmlschema",
    ),
];

/// The other functions of PostgreSQL 18 that SQL can call, and that are not here. Most stand behind operators and aggregates.
const OTHER_FUNCTIONS: &str = include_str!("missing_functions.txt");

pub(crate) fn function(name: &str) -> Option<Error> {
    if name == "merge_action" {
        return Some(Error::syntax(
            "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command",
        ));
    }
    let has = |names: &str| names.split_whitespace().any(|known| known == name);
    let others = [("this function of PostgreSQL", OTHER_FUNCTIONS)];
    let mut all = FUNCTIONS.iter().chain(&others);
    let (feature, _) = all.find(|(_, names)| has(names))?;
    Some(Error::unsupported(format!("{feature} ({name})")))
}

/// Calls that PostgreSQL 18 takes and that are not here, of names that are: the number of arguments, and the type of the first
/// where that matters.
const CALLS: &[(&str, usize, Option<&str>)] = &[
    (
        "interval like numeric time timestamp timestamptz timetz xmlexists",
        2,
        None,
    ),
    ("bit bpchar varbit varchar", 3, None),
    ("overlaps", 4, None),
    ("overlay", 3, Some("bit")),
    ("overlay", 4, Some("bit")),
    ("pg_create_logical_replication_slot", 5, None),
    ("pg_lsn", 1, Some("numeric")),
];

/// Of a call that was not found.
pub(super) fn call(name: &str, arguments: &[SqlType]) -> Option<Error> {
    let is_listed = CALLS.iter().any(|(names, count, first)| {
        names.split(' ').any(|known| known == name)
            && *count == arguments.len()
            && first.is_none_or(|first| arguments[0].bare_name().starts_with(first))
    });
    match is_listed {
        true => Some(Error::unsupported(super::overload::call_text(
            name, arguments,
        ))),
        false => function(name),
    }
}

/// Of a cast that was not found.
pub(super) fn cast(from: &SqlType, to: &SqlType) -> Option<Error> {
    let is_by_number = |number: &SqlType, other: &SqlType| {
        matches!(number, SqlType::Int2 | SqlType::Int4 | SqlType::Int8)
            && other.bare_name() == "regconfig"
    };
    (is_by_number(from, to) || is_by_number(to, from))
        .then(|| Error::unsupported("the number of a text search configuration"))
}

pub(super) fn operator(symbol: &str, left: &SqlType, right: &SqlType) -> Option<Error> {
    let is_of = |name: &str| left.bare_name() == name || right.bare_name() == name;
    let feature = match (symbol, left) {
        ("@>" | "<@" | "@@@", _) if is_of("tsquery") => "this operator of tsquery",
        ("@", path) if types::packed::ltree::LTREE.is(path) => "a search of ltree by ltxtquery",
        ("+" | "-", _) if is_of("pg_lsn") => "this arithmetic of pg_lsn",
        _ => return None,
    };
    Some(Error::unsupported(format!("{feature} ({symbol})")))
}

pub(crate) fn column(name: &str) -> Option<Error> {
    if name == ROW_KEY {
        return Some(Error::unsupported(
            "a change of the rows of a parent without columns",
        ));
    }
    matches!(
        name,
        "ctid" | "xmin" | "xmax" | "cmin" | "cmax" | "tableoid"
    )
    .then(|| Error::unsupported(format!("the system column {name} in this place")))
}

/// Of a call that was not found, and one of its arguments.
pub(super) fn argument(function: &str, given: &SqlType) -> Option<Error> {
    (function.contains("multirange") && given.as_made_range().is_some())
        .then(|| multirange(function))
}

pub(super) fn multirange(name: &str) -> Error {
    Error::unsupported(format!("the multirange of a user's range type ({name})"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_function_that_is_here_is_listed_as_missing() {
        let registry = crate::functions::Registry::built_in();
        let listed = super::OTHER_FUNCTIONS.split_whitespace();
        let here = Vec::from_iter(listed.filter(|name| !registry.overloads(name).is_empty()));
        assert_eq!(here, [""; 0]);
    }
}
