//! Whether the rows that a table has meet a check or a foreign key.

use super::DdlContext;
use super::analysis::RowExpression;
use super::rows::Rows;
use crate::catalog::descriptor::{Check, ForeignKey, ObjectId, Table};
use crate::context::{ReadView, StatementContext};
use crate::direct::AccessPath;
use crate::dml::periods::Gaps;
use crate::dml::prepared::path_to_key;
use crate::dml::violations::shown;
use crate::table_codec::{Access, Places, TableCodec};
use crate::waiting::settled;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::Key;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// Rows whose parents are looked up together: their calls to another node share its round trip.
const PARENTS_AT_ONCE: usize = 256;
/// About what a lookup at another node costs more than one here.
const REMOTE_LOOKUP: Duration = Duration::from_micros(20);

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
        table: &Table,
        view: &ReadView,
        rows: &[(Key, Row)],
    ) -> Result<()> {
        let (check, condition) = match self {
            Rule::Check(check, condition) => (check, condition),
            Rule::ForeignKey(reference) => {
                let parents = crate::table_codec::spans_of_tables(reference.data_ids().collect());
                let saving = REMOTE_LOOKUP * rows.len() as u32;
                view.shards.catch_up(&parents, view.at, saving).await;
                for rows in rows.chunks(PARENTS_AT_ONCE) {
                    reference.check(d, table, view, rows).await?;
                }
                return Ok(());
            }
        };
        for (_, row) in rows {
            d.statement.pace().await?;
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
        table: &Table,
        view: &ReadView,
        rows: &[(Key, Row)],
    ) -> Result<()> {
        let key = &self.key;
        let link = crate::dml::key_types::Link {
            key,
            child: table,
            parent: &self.table,
        };
        // Each with the values that it wants, if a parent can have them.
        let mut orphans = Vec::new();
        for (_, row) in rows {
            d.statement.pace().await?;
            let own = Vec::from_iter(key.columns.iter().map(|at| row[*at].clone()));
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
            let taken = taken(view, places.iter().flatten().collect()).await?;
            let mut of_each = places.iter();
            orphans.retain(|_| {
                !of_each
                    .next()
                    .into_iter()
                    .flatten()
                    .any(|it| taken.contains(it))
            });
        }
        for path in &self.searches {
            let mut asked = Vec::with_capacity(orphans.len());
            for (_, wanted) in &orphans {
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
            let mut are_covered = futures::future::try_join_all(asked).await?.into_iter();
            orphans.retain(|_| are_covered.next() == Some(false));
        }
        match orphans.first() {
            Some((row, _)) => Err(missing_reference(table, &self.table, key, row, d.statement)),
            None => Ok(()),
        }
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

/// Those of the keys that have a value. Other nodes are asked for all at once.
async fn taken<'k>(
    view: &ReadView,
    mut keys: BTreeSet<&'k Vec<u8>>,
) -> Result<BTreeSet<&'k Vec<u8>>> {
    let mut asked = Vec::with_capacity(keys.len());
    for key in &keys {
        asked.push(
            view.get(key)
                .map(|found| found.map(|value| value.is_some())),
        );
    }
    let mut are_taken = futures::future::try_join_all(asked).await?.into_iter();
    keys.retain(|_| are_taken.next() == Some(true));
    Ok(keys)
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
    let mut page = rows.next(d.statement).await?;
    while !page.is_empty() {
        rule.check(d, table, &rows.view, &page).await?;
        page = rows.next(d.statement).await?;
    }
    Ok(())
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
