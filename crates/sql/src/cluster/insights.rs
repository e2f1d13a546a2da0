//! `phantom.insights`: what the cluster has noticed and cannot mend by itself, and the statement that does.
//!
//! Stores know keys; here they become tables and rows of the database that asks. What follows from statements and sessions
//! is in [`crate::monitor::advice`].
//!
//! Keys are data. Like the other views of the cluster this one is for `pg_read_all_stats`; the values of a key are shown only to a role that may
//! read all rows of its table. Entries of other indexes than the primary key are never spelled out.

use super::ClusterStatus;
use crate::catalog::descriptor::{Index, PRIMARY_INDEX_ID, Table};
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::functions::text_format::quote_literal;
use crate::pg_catalog::relations::{database, schema_name};
use crate::table_codec::{index_of_key, key_values, may_read_keys};
use sharding::key_load::{Finding, HotspotKind};
use types::{Datum, Result, Row, SqlType, key};

/// A row of the view.
struct Insight {
    kind: &'static str,
    /// A sentence or two.
    finding: String,
    /// `None`: the application has to change.
    statement: Option<String>,
}

/// Where a finding's key lies.
struct Place<'a> {
    table: &'a Table,
    /// With its schema, as it stands in a statement.
    name: String,
    /// `None`: the primary key.
    index: Option<&'a Index>,
    /// Columns and values of the primary key, if they may be shown.
    row: Option<Vec<(&'a str, String)>>,
}

pub(super) fn columns() -> Vec<(&'static str, SqlType)> {
    use SqlType::{Float8, Int8, Text};
    vec![
        ("kind", Text),
        ("object", Text),
        ("shard", Int8),
        ("load", Float8),
        ("finding", Text),
        ("statement", Text),
    ]
}

pub(super) async fn rows(cluster: &dyn ClusterStatus, ctx: &StatementContext) -> Result<Vec<Row>> {
    let of_nodes = cluster.rows(super::View::Insights).await?;
    let findings = cluster.findings().await?;
    let rows = findings.iter().filter_map(|finding| {
        let place = place(ctx, &finding.hotspot.key)?;
        let insight = match finding.hotspot.kind {
            HotspotKind::ReadKey | HotspotKind::WrittenKey => hot_key(&place, finding),
            HotspotKind::GrowingEnd => growing_end(&place),
        };
        let text = |text: &str| Datum::Text(text.into());
        Some(vec![
            text(insight.kind),
            text(&place.name),
            Datum::Int8(i64::try_from(finding.shard.id.0).ok()?),
            Datum::Float8((finding.cores * 1e6).round() / 1e6),
            text(&insight.finding),
            insight.statement.as_deref().map_or(Datum::Null, text),
        ])
    });
    Ok(rows.chain(of_nodes).collect())
}

/// `None`: it is of no table of this database.
fn place<'a>(ctx: &'a StatementContext, at: &[u8]) -> Option<Place<'a>> {
    let (data_id, ..) = key::split_index_prefix(at)?;
    let mut tables = ctx.catalog.tables(database(ctx));
    let table: &Table = tables.find(|table| table.data_id == data_id)?;
    let (index, rest) = index_of_key(at)?;
    let index = match index {
        PRIMARY_INDEX_ID => None,
        id => Some(table.indexes.iter().find(|index| index.id == id)?),
    };
    let is_shown = index.is_none() && may_read_keys(&ctx.rights(), table);
    let schema = schema_name(&ctx.catalog, table.schema);
    Some(Place {
        table,
        name: format!("{}.{}", quote_ident(&schema), quote_ident(&table.name)),
        index,
        row: is_shown.then(|| key_values(table, rest)).flatten(),
    })
}

fn hot_key(place: &Place<'_>, finding: &Finding) -> Insight {
    let what = match (&place.row, place.index) {
        (Some(row), _) => {
            let (columns, values): (Vec<&str>, Vec<&str>) =
                row.iter().map(|(column, it)| (*column, &**it)).unzip();
            format!("Row ({})=({})", columns.join(", "), values.join(", "))
        }
        (None, None) => "One row".to_owned(),
        (None, Some(index)) => format!("One entry of index \"{}\"", index.name),
    };
    let percent = (finding.hotspot.share * 100.0).round();
    let begins_shard = finding.shard.start == finding.hotspot.key;
    let (remedy, statement) = match (finding.hotspot.kind, &place.row) {
        (HotspotKind::ReadKey, _) => (
            "It is mostly read: sessions that can do with data of half a second ago can read it at any replica.",
            Some("SET phantom.read_from = 'nearest'".to_owned()),
        ),
        (_, Some(row)) if !begins_shard && !place.table.is_by_row() => (
            "Its writes take turns: only spreading them over several rows ends that. A split before it spares the rows that precede it.",
            Some(split_before(place, row)),
        ),
        _ => (
            "Its writes take turns: only spreading them over several rows ends that.",
            None,
        ),
    };
    Insight {
        kind: "hot key",
        finding: format!("{what} takes {percent} % of its shard's load. {remedy}"),
        statement,
    }
}

fn split_before(place: &Place<'_>, row: &[(&str, String)]) -> String {
    let values = row.iter().map(|(_, value)| value);
    let arguments = [&place.name].into_iter().chain(values);
    let arguments: Vec<String> = arguments.map(|text| quote_literal(text)).collect();
    format!("SELECT phantom.split_shard({})", arguments.join(", "))
}

fn growing_end(place: &Place<'_>) -> Insight {
    let what = match place.index {
        None => "The table".to_owned(),
        Some(index) => format!("Index \"{}\"", index.name),
    };
    let table = place.table;
    // Equal keys must meet, so a unique index stays beside the buckets.
    let is_unique = |index: &Index| index.unique || index.deferred_unique.is_some();
    let obstacle = if place.index.is_some_and(is_unique) {
        Some("A unique index is not put into buckets: give it values that do not ascend.")
    } else if table.primary_key.is_none() {
        Some("With a primary key the table could be put into hash buckets.")
    } else if table.is_by_row() || table.materialized.is_some() {
        Some("It cannot be put into hash buckets.")
    } else {
        None
    };
    let remedy = obstacle.unwrap_or("In hash buckets it has an end in each of several shards.");
    let statement = format!("ALTER TABLE {} SET (sharding = 'hash')", place.name);
    Insight {
        kind: "growing end",
        finding: format!("{what} grows at its end, so one shard takes all new rows. {remedy}"),
        statement: obstacle.is_none().then_some(statement),
    }
}
