//! `WITH (sharding = …, replication_factor = …)`: reading the options, and what a sharded table must keep to.
//!
//! | option | with | says |
//! | --- | --- | --- |
//! | `sharding` | | `range` (default), `hash`, `consistent` or `directory` |
//! | `shards` | hash, consistent | how many buckets, each a shard; 16 if not given |
//! | `shard_by` | all but range | columns of the primary key that decide the bucket: all of them if not given; one for a directory |
//! | `shard_groups` | directory | JSON: `{"eu": ["de", "fr"], "us": ["us"]}` |
//! | `split_at` | range | JSON: values of the first key column before which shards begin, `[1000, 2000]` |
//! | `replication_factor` | | copies of each shard: 1, 3, 5 or 7; also by ALTER TABLE and ALTER DATABASE |
//!
//! Rows are spread by their primary key, which `pg_dump` adds after them and `--clean` drops first. So while a table has none, the
//! first five *wait* among its other options.

use super::DdlContext;
use crate::catalog::descriptor::Table;
use crate::catalog::sharding::{ShardGroup, Sharding};
use serde_json::Value;
use sharding::strategy::MAX_BUCKETS;
use types::{Error, Result, SqlState};

/// Buckets of a table that does not say how many: some for each node of a usual cluster.
const DEFAULT_BUCKETS: u16 = 16;
/// What replication factors may be: with an even one a shard survives no more failures than with one less.
const REPLICATION_FACTORS: [u8; 4] = [1, 3, 5, 7];

const SHARDING: &str = "sharding";
const SHARDS: &str = "shards";
const SHARD_BY: &str = "shard_by";
const SHARD_GROUPS: &str = "shard_groups";
const SPLIT_AT: &str = "split_at";
pub(super) const REPLICATION_FACTOR: &str = "replication_factor";

/// Options that say how rows are spread over shards.
const SPREADING: [&str; 5] = [SHARDING, SHARDS, SHARD_BY, SHARD_GROUPS, SPLIT_AT];

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Moves the options about shards out of a new table's options to its fields. Its columns and keys are there.
pub(super) fn of_new_table(d: &mut DdlContext<'_>, table: &mut Table) -> Result<()> {
    let given = table.options.clone();
    take_options(table)?;
    if table.primary_key.is_none() {
        wait_for_key(d, table, given);
    }
    Ok(())
}

/// Whether its options ask for a sharding that needs a primary key.
pub(super) fn waits_for_key(table: &Table) -> bool {
    table.options.iter().any(is_spreading)
}

/// Of a table that has got a primary key. Returns whether its rows are spread in another way now.
pub(super) fn after_new_key(table: &mut Table) -> Result<bool> {
    if !waits_for_key(table) {
        return Ok(false);
    }
    if table.is_by_row() {
        return Err(super::locality::sharded_by_row());
    }
    take_options(table).map(|()| true)
}

/// Turns the sharding of a table without a primary key back into those of the `options` that ask for it.
pub(super) fn wait_for_key(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    options: Vec<(String, String)>,
) {
    if table.sharding.is_default() || table.is_by_row() {
        return;
    }
    let strategy = std::mem::take(&mut table.sharding).name();
    table
        .options
        .extend(options.into_iter().filter(is_spreading));
    d.notice(format!(
        "sharding = '{strategy}' takes effect when table \"{}\" gets a primary key",
        table.name
    ));
}

fn is_spreading((name, _): &(String, String)) -> bool {
    SPREADING.contains(&name.as_str())
}

fn take_options(table: &mut Table) -> Result<()> {
    for (name, value) in &table.options {
        check_option(name, value)?;
    }
    let mut take = |name: &str| -> Option<String> {
        let at = table.options.iter().position(|(key, _)| key == name)?;
        Some(table.options.remove(at).1)
    };
    let strategy = take(SHARDING);
    let given = [SHARDS, SHARD_BY, SHARD_GROUPS, SPLIT_AT].map(&mut take);
    if let Some(factor) = take(REPLICATION_FACTOR) {
        table.replication_factor = replication_factor(&factor)?;
    }
    let [shards, by, groups, split_at] = given;
    let strategy = strategy
        .unwrap_or_else(|| "range".into())
        .to_ascii_lowercase();
    let refused: &[(&str, bool)] = match strategy.as_str() {
        "range" => &[
            (SHARDS, shards.is_some()),
            (SHARD_BY, by.is_some()),
            (SHARD_GROUPS, groups.is_some()),
        ],
        "hash" | "consistent" => &[
            (SHARD_GROUPS, groups.is_some()),
            (SPLIT_AT, split_at.is_some()),
        ],
        "directory" => &[(SHARDS, shards.is_some()), (SPLIT_AT, split_at.is_some())],
        _ => {
            return Err(invalid(format!(
                "invalid value for option \"{SHARDING}\": \"{strategy}\""
            ))
            .hint("Valid values are \"range\", \"hash\", \"consistent\" and \"directory\"."));
        }
    };
    if let Some((option, _)) = refused.iter().find(|(_, given)| *given) {
        return Err(invalid(format!(
            "option \"{option}\" does not go with {SHARDING} = '{strategy}'"
        ))
        .hint(match *option {
            SHARDS => "It goes with sharding = 'hash' and 'consistent'.",
            SHARD_BY => "It goes with sharding = 'hash', 'consistent' and 'directory'.",
            SHARD_GROUPS => "It goes with sharding = 'directory'.",
            _ => "It goes with sharding = 'range'.",
        }));
    }
    table.sharding = match strategy.as_str() {
        "hash" => Sharding::Hash {
            columns: shard_columns(table, by.as_deref())?,
            buckets: buckets(shards.as_deref())?,
        },
        "consistent" => Sharding::Consistent {
            columns: shard_columns(table, by.as_deref())?,
            buckets: buckets(shards.as_deref())?,
        },
        "directory" => directory(table, by.as_deref(), groups.as_deref())?,
        _ => Sharding::Range {
            split_at: split_values(split_at.as_deref())?,
        },
    };
    Ok(())
}

/// Whether it is an option of PostgreSQL's tables, which means nothing here.
pub(super) fn is_only_recorded(name: &str) -> bool {
    const OF_POSTGRES: [&str; 8] = [
        "fillfactor",
        "log_autovacuum_min_duration",
        "parallel_workers",
        "toast_tuple_target",
        "user_catalog_table",
        "vacuum_index_cleanup",
        "vacuum_max_eager_freeze_failure_rate",
        "vacuum_truncate",
    ];
    name.starts_with("autovacuum_") || OF_POSTGRES.contains(&name)
}

/// 22023 for an option that neither PostgreSQL's tables nor these have.
fn check_option(name: &str, value: &str) -> Result<()> {
    use crate::catalog::locality::{LOCALITY, REGION_COLUMN};
    let own = [
        REPLICATION_FACTOR,
        LOCALITY,
        REGION_COLUMN,
        crate::monitor::log::AUDIT_OPTION,
    ];
    if !is_only_recorded(name) && !own.contains(&name) && !SPREADING.contains(&name) {
        return Err(invalid(format!("unrecognized parameter \"{name}\"")));
    }
    crate::monitor::log::check_option(name, value)
}

/// Changes options of a table that exists. Returns how its rows are to be spread from now on, if that was among them: it is in
/// every key.
pub(super) fn change(table: &mut Table, options: &[(String, String)]) -> Result<Option<Sharding>> {
    let mut spread = Vec::new();
    for (name, value) in options {
        if SPREADING.contains(&name.as_str()) {
            spread.push((name.clone(), value.clone()));
        } else if name == REPLICATION_FACTOR {
            table.replication_factor = replication_factor(value)?;
        } else {
            check_option(name, value)?;
            table.options.retain(|(known, _)| known != name);
            table.options.push((name.clone(), value.clone()));
        }
    }
    if spread.is_empty() {
        return Ok(None);
    }
    if table.is_by_row() {
        return Err(super::locality::sharded_by_row());
    }
    // What is not said stays, if it goes with the strategy.
    let another = spread.iter().any(|(name, _)| name == SHARDING);
    for (name, value) in table.shown_options() {
        let stays = name == SHARDING || !another && SPREADING.contains(&name.as_str());
        if stays && spread.iter().all(|(given, _)| *given != name) {
            spread.push((name, value));
        }
    }
    let mut changed = table.clone();
    changed.options = spread;
    take_options(&mut changed)?;
    Ok(Some(changed.sharding))
}

/// `default`: `None`.
pub(super) fn replication_factor(text: &str) -> Result<Option<u8>> {
    if text.eq_ignore_ascii_case("default") {
        return Ok(None);
    }
    let factor = text.trim().parse().ok();
    match factor.filter(|factor| REPLICATION_FACTORS.contains(factor)) {
        Some(factor) => Ok(Some(factor)),
        None => Err(invalid(format!(
            "invalid value for option \"{REPLICATION_FACTOR}\": \"{text}\""
        ))
        .hint("Valid values are 1, 3, 5, 7, and default.")),
    }
}

fn buckets(text: Option<&str>) -> Result<u16> {
    let Some(text) = text else {
        return Ok(DEFAULT_BUCKETS);
    };
    let count = text.trim().parse().ok();
    count
        .filter(|count| (1..=MAX_BUCKETS).contains(count))
        .ok_or_else(|| {
            invalid(format!("invalid value for option \"{SHARDS}\": \"{text}\""))
                .hint(format!("Valid values are between 1 and {MAX_BUCKETS}."))
        })
}

/// The columns named, or all of the primary key. Without one, the first stands in while the other options are checked.
fn shard_columns(table: &Table, by: Option<&str>) -> Result<Vec<usize>> {
    let Some(by) = by else {
        let primary = table.primary_key.as_ref();
        return Ok(primary.map_or_else(|| vec![0], |key| key.columns.clone()));
    };
    let mut columns = Vec::new();
    for name in by.split(',') {
        let position = named_column(table, name, SHARD_BY)?;
        if columns.contains(&position) {
            let name = &table.columns[position].name;
            return Err(invalid(format!(
                "column \"{name}\" is twice in \"{SHARD_BY}\""
            )));
        }
        columns.push(position);
    }
    Ok(columns)
}

/// The position of a column that the value of an option names.
pub(super) fn named_column(table: &Table, name: &str, option: &str) -> Result<usize> {
    let name = name.trim();
    let name = match name.strip_prefix('"').and_then(|n| n.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => name.to_ascii_lowercase(),
    };
    table.column_position(&name).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" named in \"{option}\" does not exist"),
        )
    })
}

fn directory(table: &Table, by: Option<&str>, groups: Option<&str>) -> Result<Sharding> {
    let columns = shard_columns(table, by)?;
    let [column] = columns[..] else {
        return Err(
            invalid(format!("{SHARDING} = 'directory' goes by one column"))
                .hint("Name it: shard_by = 'region'."),
        );
    };
    let groups = groups.ok_or_else(|| {
        invalid(format!("{SHARDING} = 'directory' needs \"{SHARD_GROUPS}\"")).hint(GROUPS_HINT)
    })?;
    let malformed =
        || invalid(format!("invalid value for option \"{SHARD_GROUPS}\"")).hint(GROUPS_HINT);
    let Ok(Value::Object(groups)) = serde_json::from_str(groups) else {
        return Err(malformed());
    };
    if groups.is_empty() || groups.len() >= usize::from(MAX_BUCKETS) {
        return Err(invalid(format!(
            "\"{SHARD_GROUPS}\" needs at least one group, and less than {MAX_BUCKETS}"
        )));
    }
    let mut list = Vec::with_capacity(groups.len());
    for (name, values) in groups {
        let values = texts(&values).ok_or_else(malformed)?;
        list.push(ShardGroup { name, values });
    }
    Ok(Sharding::Directory {
        column,
        groups: list,
    })
}

const GROUPS_HINT: &str = "Say which values belong together: shard_groups = '{\"eu\": [\"de\", \"fr\"], \"us\": [\"us\"]}'.";

fn split_values(text: Option<&str>) -> Result<Vec<String>> {
    let Some(text) = text else {
        return Ok(Vec::new());
    };
    let values: Option<Vec<String>> = serde_json::from_str(text).ok().as_ref().and_then(texts);
    values
        .filter(|values| values.len() < usize::from(MAX_BUCKETS))
        .ok_or_else(|| {
            invalid(format!("invalid value for option \"{SPLIT_AT}\"")).hint(
                "List values of the first column of the primary key: split_at = '[1000, 2000]'.",
            )
        })
}

/// The members of a JSON array as text; `None` if it is none, or one is no scalar.
fn texts(array: &Value) -> Option<Vec<String>> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    };
    array.as_array()?.iter().map(text).collect()
}

/// What every definition of a table keeps to: the columns that decide a row's bucket are in the primary key, so
/// that a row is found by it.
pub(super) fn check(table: &Table) -> Result<()> {
    if table.sharding.is_default() {
        return Ok(());
    }
    if let Some(column) = table.region_column() {
        return super::locality::check(table, column);
    }
    let strategy = table.sharding.name();
    let Some(primary) = &table.primary_key else {
        return Err(Error::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!(
                "table \"{}\" with sharding = '{strategy}' needs a primary key",
                table.name
            ),
        )
        .hint("Rows are put in shards by columns of the primary key."));
    };
    let columns = table.sharding.columns();
    let outside = |key: &[usize]| columns.iter().find(|column| !key.contains(column)).copied();
    let name = |column: usize| table.columns[column].name.as_str();
    if let Some(column) = outside(&primary.columns) {
        return Err(Error::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!(
                "column \"{}\" decides the shard of a row, so it must be part of the primary key",
                name(column)
            ),
        )
        .hint(format!(
            "Add it to the primary key: PRIMARY KEY ({}, …).",
            name(column)
        )));
    }
    table.bucket_strategy()?;
    table.split_keys().map(drop)
}
