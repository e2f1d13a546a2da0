//! `phantom.split_shard('t', …)`: which key a split of a table's shard is at; and `phantom.merge_shards('t')`.

use super::actions::Call;
use crate::catalog::Relation;
use crate::catalog::descriptor::Table;
use crate::pg_catalog::names::split_qualified;
use crate::table_codec::{Access, TableCodec};
use std::ops::Bound;
use std::sync::Arc;
use txn::kv::Key;
use types::{Datum, Error, FormatContext, Result, SqlState, SqlType};

/// Splits the shard that holds the row with these primary key values, before it; the values may be the first ones of the
/// key only. Without values: the shard of the table's middle, in the middle. The same for an index and its entries. Returns the new shard's number.
pub(super) async fn split_shard(call: Call) -> Result<Datum> {
    let Some((Datum::Text(name), values)) = call.arguments.split_first() else {
        return Err(invalid(
            "the first argument is the name of a table or index",
        ));
    };
    let (table, access) = access(relation(&call, name)?, name)?;
    let codec = TableCodec::new(table)?;
    let cluster = call.cluster()?;
    let shard = if values.is_empty() {
        let span = match (access, &codec.spans(access)[..]) {
            (Access::Primary, _) => codec.whole_span(),
            (_, [span]) => span.clone(),
            _ => {
                return Err(invalid(format!(
                    "index \"{name}\" lies in its table's buckets"
                )));
            }
        };
        cluster.split_middle(span).await?
    } else {
        let types = call.types.get(1..).unwrap_or_default();
        let at = key(&codec, access, values, types)?;
        cluster.split_at(at).await?
    };
    let shard = i64::try_from(shard).map_err(|_| Error::internal("too many shards"))?;
    Ok(Datum::Int8(shard))
}

/// Makes one shard of all that hold the table's rows. Returns how many have become parts of others.
pub(super) async fn merge_shards(call: Call) -> Result<Datum> {
    let Some(Datum::Text(name)) = call.arguments.first() else {
        return Err(invalid("the argument is a table's name"));
    };
    let codec = TableCodec::new(table(relation(&call, name)?, name)?)?;
    let merged = call.cluster()?.merge_span(codec.whole_span()).await?;
    let merged = i64::try_from(merged).map_err(|_| Error::internal("too many shards"))?;
    Ok(Datum::Int8(merged))
}

fn relation(call: &Call, name: &str) -> Result<Relation> {
    let (schema, name) = split_qualified(name)?;
    let context = &call.context;
    let user = context.settings.user.to_string();
    let path = context.settings.search_path.iter();
    let path: Vec<String> = path
        .map(|schema| match schema.as_str() {
            "$user" => user.clone(),
            other => other.to_owned(),
        })
        .collect();
    let database = context.catalog.database_by_name(&context.settings.database);
    let database = database.ok_or_else(|| Error::internal("the session's database is gone"))?;
    (context.catalog).require(database.oid, &path, schema.as_deref(), &name)
}

fn table(relation: Relation, name: &str) -> Result<Arc<Table>> {
    match relation {
        Relation::Table(table) => Ok(table),
        _ => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is not a table"),
        )),
    }
}

/// Where a relation's keys are in order.
fn access(relation: Relation, name: &str) -> Result<(Arc<Table>, Access)> {
    let Relation::Index(table, oid) = relation else {
        return Ok((table(relation, name)?, Access::Primary));
    };
    match table.indexes.iter().position(|index| index.oid == oid) {
        Some(at) if table.indexes[at].is_ordered() => Ok((table, Access::Secondary(at))),
        Some(_) => Err(invalid(format!(
            "index \"{name}\" has no order of its values"
        ))),
        None => Ok((table, Access::Primary)),
    }
}

fn key(codec: &TableCodec, access: Access, values: &[Datum], types: &[SqlType]) -> Result<Key> {
    let (table, columns) = (codec.table(), codec.key_columns(access));
    if columns.is_empty() {
        return Err(
            invalid(format!("table \"{}\" has no primary key", table.name))
                .hint("Without values the table is split in its middle."),
        );
    }
    let whose = match access {
        Access::Primary => format!("the primary key of table \"{}\"", table.name),
        Access::Secondary(at) => format!("index \"{}\"", table.indexes[at].name),
    };
    if values.len() > columns.len() {
        let (has, given) = (columns.len(), values.len());
        return Err(invalid(format!("{whose} has {has} columns, not {given}")));
    }
    let context = FormatContext::default();
    let mut wanted = Vec::with_capacity(values.len());
    for ((value, given), column) in values.iter().zip(types).zip(columns) {
        let text = value.to_text(given, &context);
        wanted.push(Datum::parse_text(&text, &column.sql_type, &context)?);
    }
    let unbounded = Bound::Unbounded;
    let spans = codec.ranges(access, &wanted, unbounded, unbounded);
    match spans.as_slice() {
        [span] => Ok(span.start.clone()),
        _ => Err(
            invalid("these values do not say in which bucket the rows are")
                .hint(format!("Give all columns of {whose}.")),
        ),
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
