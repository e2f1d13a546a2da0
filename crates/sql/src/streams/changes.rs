//! `phantom.changes(table, since [, limit])`: the changes of one table as rows, up to the statement's snapshot.

use super::{Event, Feed, Selection, Source};
use crate::access::{Privileges, denied};
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::functions::to_jsonb;
use crate::pg_catalog::value::{array, text};
use crate::query::casts::format_with_names;
use crate::query::object_names;
use logical::position;
use std::sync::{Arc, LazyLock};
use types::packed::Value;
use types::packed::lsn::{Lsn, PG_LSN};
use types::{
    CompositeType, Datum, Error, FormatContext, Jsonb, Result, SqlState, SqlType, Timestamp,
};

/// Memory of one answer, in bytes: it is made whole before its first row is given.
pub(super) const MAX_BYTES: usize = 128 << 20;
/// What a row takes beside its documents, in bytes.
pub(super) const ROW_BYTES: usize = 384;

/// The function's columns.
pub(crate) static COLUMNS: LazyLock<CompositeType> = LazyLock::new(|| {
    let columns = [
        ("lsn", PG_LSN.sql_type()),
        ("committed", SqlType::TimestampTz(None)),
        ("relation", SqlType::Regclass),
        ("operation", SqlType::Text),
        ("key", SqlType::Jsonb),
        ("old", SqlType::Jsonb),
        ("new", SqlType::Jsonb),
    ];
    CompositeType::anonymous(columns.map(|(name, it)| (name.to_string(), it)).into())
});

/// The rows as an array. It ends with the transaction that reaches `limit` rows.
pub(crate) async fn read(
    ctx: StatementContext,
    table: ObjectId,
    since: Lsn,
    limit: usize,
) -> Result<Datum> {
    let database = may_read(&ctx, table)?;
    let (after, upto) = (position::passed(since), ctx.view.at);
    let mut answer = Answer {
        rows: Vec::new(),
        bytes: 0,
        style: format_with_names(&ctx),
    };
    if after < upto {
        let (instance, _) = ctx.effects.session()?;
        let mut feed = Feed::open(instance, database, Selection::Table(table), after).await?;
        let mut last = after;
        'events: while let Some(events) = feed.next(upto).await? {
            ctx.pause().await?;
            for event in events {
                let at = event.at();
                if std::mem::replace(&mut last, at) < at && answer.rows.len() >= limit {
                    break 'events;
                }
                answer.add(event)?;
            }
        }
    }
    Ok(array(SqlType::Composite(COLUMNS.clone()), answer.rows))
}

/// Old rows are shown too, on which no policy of today can be judged. Returns the table's database.
fn may_read(ctx: &StatementContext, oid: ObjectId) -> Result<ObjectId> {
    let database = ctx.settings.authority.database;
    let table = ctx.catalog.table(oid);
    let table = table.filter(|it| it.materialized.is_none() && it.database == database);
    let table = table.ok_or_else(|| {
        let name = object_names::show(oid, &SqlType::Regclass, &ctx.catalog, &ctx.settings);
        Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is not a table"),
        )
    })?;
    if crate::pg_catalog::relations::is_of_other_session(ctx, table.schema) {
        return Err(Error::unsupported(
            "reading temporary tables of other sessions",
        ));
    }
    let rights = ctx.rights();
    rights.require(table.object(), Privileges::SELECT)?;
    if rights.is_restricted(table) {
        return Err(denied(format!(
            "the changes of table \"{}\" cannot be read under row-level security",
            table.name
        ))
        .hint("Read them as the table's owner, or as a role with BYPASSRLS."));
    }
    Ok(database)
}

struct Answer {
    rows: Vec<Datum>,
    bytes: usize,
    style: FormatContext,
}

impl Answer {
    fn add(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Passed(_) | Event::Message(..) => Ok(()),
            Event::Truncate { at, sources } => (sources.iter())
                .try_for_each(|source| self.push(at, source, "truncate", [None, None, None])),
            Event::Row {
                at,
                source,
                before,
                after,
            } => {
                let operation = match (&before, &after) {
                    (None, _) => "insert",
                    (_, None) => "delete",
                    _ => "update",
                };
                let [old, new] = source.images(before.as_deref(), after.as_deref())?;
                let old = old.map(|it| self.document(&source, it)).transpose()?;
                let new = new.map(|it| self.document(&source, it)).transpose()?;
                let table = source.table();
                let key = table
                    .primary_key
                    .as_ref()
                    .zip(new.as_ref().or(old.as_ref()));
                let key = key.map(|(key, pairs)| {
                    let is_key =
                        |name: &str| key.columns.iter().any(|it| table.columns[*it].name == name);
                    pairs
                        .iter()
                        .filter(|(name, _)| is_key(name))
                        .cloned()
                        .collect()
                });
                self.push(at, &source, operation, [key, old, new])
            }
        }
    }

    fn document(&self, source: &Source, row: Vec<Datum>) -> Result<Pairs> {
        let columns = source.relation.columns.iter().zip(row);
        let pairs = columns
            .map(|(column, value)| Ok((Arc::from(&*column.name), to_jsonb(&value, &self.style)?)));
        pairs.collect()
    }

    fn push(
        &mut self,
        at: Timestamp,
        source: &Source,
        operation: &str,
        documents: [Option<Pairs>; 3],
    ) -> Result<()> {
        let documents = documents.map(|pairs| pairs.map(Jsonb::object));
        let sizes = documents.iter().flatten().map(Jsonb::memory_size);
        self.bytes += ROW_BYTES + sizes.sum::<usize>();
        if self.bytes > MAX_BYTES {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("the changes take more than {} MiB", MAX_BYTES >> 20),
            )
            .hint("Give a number of rows as the third argument, or read them from a replication slot."));
        }
        let mut values = vec![
            position::after(at).pack(),
            Datum::TimestampTz(at.millis() as i64 * 1000),
            Datum::Oid(source.table().oid),
            text(operation),
        ];
        values.extend(documents.map(|it| it.map_or(Datum::Null, Datum::Jsonb)));
        self.rows.push(COLUMNS.record(values));
        Ok(())
    }
}

/// A row's columns with their values.
type Pairs = Vec<(Arc<str>, Jsonb)>;
