//! Whether the rows that a table has meet a check or a foreign key.

use super::DdlContext;
use super::analysis::RowExpression;
use super::rows::Rows;
use super::taken_keys::taken;
use crate::catalog::descriptor::{Check, ForeignKey, ObjectId, Table};
use crate::context::{ReadView, StatementContext};
use crate::direct::AccessPath;
use crate::dml::periods::Gaps;
use crate::dml::prepared::path_to_key;
use crate::dml::violations::shown;
use crate::jobs::work::MOST_CHECKED_ROWS;
use crate::table_codec::{Access, Places, TableCodec};
use crate::waiting::settled;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{Key, Value};
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// About the most bytes of the rows that are checked together.
const BATCH_BYTES: usize = 8 << 20;
/// Rows whose periods are searched for together: their calls to another node share its round trip.
const SEARCHES_AT_ONCE: usize = 256;
/// About what a lookup at another node costs more than one here.
const REMOTE_LOOKUP: Duration = Duration::from_micros(20);

/// Stored rows that are checked together.
#[derive(Default)]
pub(super) struct Batch {
    rows: Vec<Value>,
    bytes: usize,
}

impl Batch {
    /// Takes a page. Returns how many rows it wants yet, of `rows` in all: none after the table's last, empty page.
    pub fn fill(&mut self, page: Vec<(Key, Value)>, rows: usize) -> usize {
        let is_last = page.is_empty();
        self.bytes += page.iter().map(|(_, row)| row.len()).sum::<usize>();
        self.rows.extend(page.into_iter().map(|(_, row)| row));
        match is_last || self.bytes >= BATCH_BYTES {
            true => 0,
            false => rows.saturating_sub(self.rows.len()),
        }
    }
}

/// What all rows of a table must meet.
pub(super) enum Rule {
    Check(Check, Box<dyn RowExpression>),
    ForeignKey(Box<Reference>),
}

/// A foreign key with the way to the rows that it refers to.
pub(super) struct Reference {
    key: ForeignKey,
    table: Arc<Table>,
    /// One for each table that holds its rows.
    lookups: Vec<Lookup>,
    /// In their place if the key has a period.
    searches: Vec<AccessPath>,
}

/// See [`lookup`].
struct Lookup {
    codec: TableCodec,
    access: Access,
    order: Vec<(usize, usize)>,
}

impl Rule {
    /// The keys of its table, and of those that it refers to.
    pub fn spans(&self, table: &Table) -> Box<[txn::Span]> {
        let mut data_ids = vec![table.data_id];
        if let Rule::ForeignKey(reference) = self {
            data_ids.extend(reference.data_ids());
        }
        crate::table_codec::spans_of_tables(data_ids)
    }

    /// The check or foreign key of this object id.
    pub async fn of(
        d: &mut DdlContext<'_>,
        table: &Arc<Table>,
        constraint: ObjectId,
    ) -> Result<Rule> {
        if let Some(check) = table.checks.iter().find(|known| known.oid == constraint) {
            let (text, target) = (&check.expression, Some(&SqlType::Bool));
            let condition = (d.analyser).kept_expression(d.catalog, Some(table), text, target);
            return Ok(Rule::Check(check.clone(), condition?.expression));
        }
        let mut keys = table.foreign_keys.iter();
        let key = keys.find(|known| known.oid == constraint).ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("a constraint of table \"{}\" was dropped", table.name),
            )
        })?;
        let referenced = d.hold_table(key.referenced_table).await?;
        let mut below = Vec::from_iter(referenced.partitions());
        while let Some(oid) = below.pop() {
            below.extend(d.hold_table(oid).await?.partitions());
        }
        let (mut lookups, mut searches) = (Vec::new(), Vec::new());
        for leaf in d.catalog.leaves(&referenced) {
            let referenced_columns = leaf.positions_of(&referenced, &key.referenced_columns);
            if key.has_period {
                let planner = d.analyser.planner_for(d.catalog)?;
                searches.push(path_to_key(&planner, key, &leaf, &referenced_columns)?);
                continue;
            }
            let (access, order) = lookup(
                &leaf,
                &ForeignKey {
                    referenced_columns,
                    ..key.clone()
                },
            )?;
            lookups.push(Lookup {
                codec: TableCodec::new(leaf)?,
                access,
                order,
            });
        }
        Ok(Rule::ForeignKey(Box::new(Reference {
            key: key.clone(),
            table: referenced,
            lookups,
            searches,
        })))
    }

    /// Checks rows that were read at the view: 23514, 23503.
    pub async fn check(
        &self,
        d: &DdlContext<'_>,
        codec: &TableCodec,
        view: &ReadView,
        batch: &Batch,
    ) -> Result<()> {
        let (check, condition) = match self {
            Rule::Check(check, condition) => (check, condition),
            Rule::ForeignKey(reference) => {
                return reference.check(d, codec, view, &batch.rows).await;
            }
        };
        let (table, mut columns) = (codec.table(), Vec::new());
        condition.collect_columns(&mut columns);
        columns.sort_unstable();
        columns.dedup();
        let mut row = Row::new();
        for stored in &batch.rows {
            d.statement.pace().await?;
            codec.decode_into(&mut row, stored, &columns)?;
            let row = &row;
            if settled(d.statement, |ctx| condition.evaluate(row, ctx)).await? == Datum::Bool(false)
            {
                return Err(Error::new(
                    SqlState::CHECK_VIOLATION,
                    format!(
                        "check constraint \"{}\" of relation \"{}\" is violated by some row",
                        check.name, table.name
                    ),
                )
                .table(&table.name)
                .constraint(&check.name));
            }
        }
        Ok(())
    }
}

impl Reference {
    /// Of the tables that hold the parents.
    fn data_ids(&self) -> impl Iterator<Item = u32> {
        let looked_up = self.lookups.iter().map(|it| &it.codec);
        let searched = self.searches.iter().map(|it| &*it.codec);
        looked_up.chain(searched).map(|it| it.table().data_id)
    }

    /// The error names the first row without a parent.
    async fn check(
        &self,
        d: &DdlContext<'_>,
        codec: &TableCodec,
        view: &ReadView,
        rows: &[Value],
    ) -> Result<()> {
        let (key, table) = (&self.key, &**codec.table());
        let parents = crate::table_codec::spans_of_tables(self.data_ids().collect());
        let saving = REMOTE_LOOKUP * rows.len() as u32;
        view.shards.catch_up(&parents, view.at, saving).await;
        let link = crate::dml::key_types::Link {
            key,
            child: table,
            parent: &self.table,
        };
        // Each with the values that it wants, if a parent can have them.
        let mut orphans = Vec::new();
        for row in rows {
            d.statement.pace().await?;
            let own = codec.decode_row(row, &key.columns)?;
            match own.iter().filter(|value| value.is_null()).count() {
                0 => orphans.push((row, link.in_parent(&own).map(Vec::from))),
                nulls if key.match_full && nulls < own.len() => orphans.push((row, None)),
                _ => {}
            }
        }
        for lookup in &self.lookups {
            let mut places = Vec::with_capacity(orphans.len());
            for (_, wanted) in &orphans {
                d.statement.pace().await?;
                let found = wanted.as_ref().and_then(|wanted| lookup.places(wanted));
                places.push(found.unwrap_or_default());
            }
            let keys = places.iter().flatten().map(Vec::as_slice).collect();
            let taken = taken(d.statement, view, keys).await?;
            let mut of_each = places.iter();
            orphans.retain(|_| {
                !of_each
                    .next()
                    .into_iter()
                    .flatten()
                    .any(|it| taken.binary_search(&&it[..]).is_ok())
            });
        }
        for path in &self.searches {
            let mut are_covered = Vec::with_capacity(orphans.len());
            for orphans in orphans.chunks(SEARCHES_AT_ONCE) {
                d.statement.pause().await?;
                let mut asked = Vec::with_capacity(orphans.len());
                for (_, wanted) in orphans {
                    let ctx = d.statement;
                    asked.push(async move {
                        let Some(wanted) = wanted else {
                            return Ok(false);
                        };
                        Gaps::new(key, &self.table, path, wanted)?
                            .are_filled_in(view, ctx)
                            .await
                    });
                }
                are_covered.extend(futures::future::try_join_all(asked).await?);
            }
            let mut are_covered = are_covered.into_iter();
            orphans.retain(|_| are_covered.next() == Some(false));
        }
        let Some((row, _)) = orphans.first() else {
            return Ok(());
        };
        let row = codec.decode_whole_row(row)?;
        Err(missing_reference(
            table,
            &self.table,
            key,
            &row,
            d.statement,
        ))
    }
}

impl Lookup {
    /// Where a row with these values would be. `None`: the referenced type cannot hold one of them.
    fn places(&self, wanted: &[Datum]) -> Option<Places> {
        let columns = &self.codec.table().columns;
        let value =
            |(from, to): &(usize, usize)| as_key_type(&wanted[*from], &columns[*to].sql_type);
        let values: Vec<Datum> = self.order.iter().map(value).collect::<Option<_>>()?;
        self.codec.places(self.access, &values, 0)
    }
}

/// Checks that all rows of a table meet a check or a foreign key. Its writers are kept out, or know the constraint.
pub(super) async fn check_rows(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    constraint: ObjectId,
) -> Result<()> {
    if super::rows::is_empty(d, table).await? {
        return Ok(());
    }
    let rule = Rule::of(d, table, constraint).await?;
    let spans = rule.spans(table);
    let view = d.newest_view_in(txn::ReadScope::Spans(&spans)).await?;
    let mut rows = Rows::in_view(view, table)?.shown(d.statement, 0);
    loop {
        let mut batch = Batch::default();
        while batch.fill(rows.next_stored(d.statement).await?, MOST_CHECKED_ROWS) > 0 {}
        if batch.rows.is_empty() {
            return Ok(());
        }
        rule.check(d, &rows.codec, &rows.view, &batch).await?;
    }
}

/// The access path that finds referenced rows, and for each of its columns: the place in the
/// foreign key and the column's position.
fn lookup(referenced: &Table, key: &ForeignKey) -> Result<(Access, Vec<(usize, usize)>)> {
    let order_of = |columns: &[usize]| -> Option<Vec<(usize, usize)>> {
        if columns.len() != key.referenced_columns.len() {
            return None;
        }
        columns
            .iter()
            .map(|column| {
                let at = key.referenced_columns.iter().position(|c| c == column)?;
                Some((at, *column))
            })
            .collect()
    };
    if let Some(primary) = &referenced.primary_key
        && let Some(order) = order_of(&primary.columns)
    {
        return Ok((Access::Primary, order));
    }
    for (at, index) in referenced.indexes.iter().enumerate() {
        if index.unique
            && index.valid
            && index.predicate.is_none()
            && let Some(columns) = super::constraints::index_positions(index)
            && let Some(order) = order_of(&columns)
        {
            return Ok((Access::Secondary(at), order));
        }
    }
    Err(Error::internal(
        "a foreign key's referenced columns have no index",
    ))
}

/// An integer in the width of another integer type; other values as they are.
pub(crate) fn as_key_type(value: &Datum, sql_type: &SqlType) -> Option<Datum> {
    let wide = match value {
        Datum::Int2(n) => i64::from(*n),
        Datum::Int4(n) => i64::from(*n),
        Datum::Int8(n) => *n,
        other => return Some(other.clone()),
    };
    match sql_type {
        SqlType::Int2 => i16::try_from(wide).ok().map(Datum::Int2),
        SqlType::Int4 => i32::try_from(wide).ok().map(Datum::Int4),
        _ => Some(Datum::Int8(wide)),
    }
}

fn missing_reference(
    table: &Table,
    referenced: &Table,
    key: &ForeignKey,
    row: &Row,
    ctx: &StatementContext,
) -> Error {
    let names: Vec<&str> = key
        .columns
        .iter()
        .map(|at| table.columns[*at].name.as_str())
        .collect();
    let values: Vec<String> = key
        .columns
        .iter()
        .map(|at| shown(&row[*at], &table.columns[*at].sql_type, ctx))
        .collect();
    Error::new(
        SqlState::FOREIGN_KEY_VIOLATION,
        format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
            table.name, key.name
        ),
    )
    .detail(format!(
        "Key ({})=({}) is not present in table \"{}\".",
        names.join(", "),
        values.join(", "),
        referenced.name
    ))
    .table(&table.name)
    .constraint(&key.name)
}
