//! EXCLUDE constraints: no two rows for which all of the operators hold.
//!
//! The constraint's index is an ordinary one, whose first columns are those that are compared by `=`. Rows that may conflict are
//! thus one span of entries, their *group*. Who adds an entry or removes one locks the key that the group begins with, until the
//! end of the transaction, and then reads what is committed by now, whatever its snapshot. So the second of two writers waits, and
//! sees what the first has done, at any isolation level and through any gateway.
//!
//! Where the one other column is a range or a network with `&&`, a row is compared with its two neighbours only. In the order of
//! their keys, whatever lies between two values that overlap overlaps the first of them. So if any two overlap, two neighbours do,
//! and it is enough that each pair of neighbours was looked at since it became one. With other operators the group is read.

use super::prepared::compile_over;
use super::violations::key_name;
use crate::catalog::descriptor::{IndexKey, Table};
use crate::catalog::exclusion::Exclusion;
use crate::context::{ReadView, StatementContext};
use crate::direct::Scalar;
use crate::query::casts::format_context;
use crate::query::errors::from_datafusion;
use crate::query::planner::Planner;
use crate::table_codec::{Access, KeyColumn, Spans, TableCodec};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;
use txn::kv::{Key, Span};
use types::packed::Value;
use types::packed::inet::{CIDR, INET};
use types::packed::multirange::Multirange;
use types::packed::range::{self, Range};
use types::{Datum, Error, Result, Row, SqlState, SqlType, key};

/// Entries of one page where a group or the index is read.
const PAGE_ENTRIES: usize = 1024;
/// Bytes of such a page.
const PAGE_BYTES: usize = 1 << 20;
const EXCLUSION_VIOLATION: SqlState = SqlState(*b"23P01");

/// A constraint, ready to be checked. Values are those of all columns of its index.
pub struct Excluder {
    codec: Arc<TableCodec>,
    /// The place of the index in its table.
    index: usize,
    exclusion: Exclusion,
    /// The operators of the columns behind the equal ones, each over a row of two values.
    tests: Vec<Scalar>,
    /// See the module's essay.
    by_neighbours: bool,
}

impl Excluder {
    /// `None`: the index has no such constraint. 42883 if a type lacks its operator.
    pub fn of(
        planner: &Planner<'_>,
        codec: &Arc<TableCodec>,
        index: usize,
    ) -> Result<Option<Excluder>> {
        let Some(exclusion) = codec.index_descriptor(index).exclusion() else {
            return Ok(None);
        };
        let equal = exclusion.equal();
        let columns = &codec.key_columns(Access::Secondary(index))[equal..];
        let operators = &exclusion.operators[equal..];
        let tests = columns.iter().zip(operators);
        let tests = tests.map(|(column, operator)| test(planner, operator, &column.sql_type));
        let by_neighbours = match (columns, operators) {
            ([KeyColumn { sql_type, .. }], [operator]) => {
                operator == "&&"
                    && (range::is_range(sql_type) || INET.is(sql_type) || CIDR.is(sql_type))
            }
            _ => false,
        };
        Ok(Some(Excluder {
            codec: Arc::clone(codec),
            index,
            exclusion: exclusion.clone(),
            tests: tests.collect::<Result<_>>()?,
            by_neighbours,
        }))
    }

    pub fn is_deferrable(&self) -> bool {
        self.exclusion.deferred.is_some()
    }

    /// 23514 for an empty period in a key WITHOUT OVERLAPS. It overlaps nothing, so the key would not be unique.
    pub fn refuse_empty_period(&self, values: &[Datum]) -> Result<()> {
        let (table, index) = (self.codec.table(), self.codec.index_descriptor(self.index));
        let key = index
            .columns
            .last()
            .filter(|_| self.exclusion.is_key)
            .map(|it| &it.key);
        let (Some(IndexKey::Column(position)), Some(period)) = (key, values.last()) else {
            return Ok(());
        };
        let column = &table.columns[*position];
        let is_empty = match period {
            Datum::Null => false,
            _ if range::is_range(&column.sql_type) => Range::unpack(period)?.cuts.is_none(),
            _ => Multirange::unpack(period)?.is_empty(),
        };
        if !is_empty {
            return Ok(());
        }
        let message = format!(
            "empty WITHOUT OVERLAPS value found in column \"{}\" in relation \"{}\"",
            column.name, table.name
        );
        Err(Error::new(SqlState::CHECK_VIOLATION, message))
    }

    /// Where the entries are that may conflict with these values. Nowhere if one is NULL.
    pub fn group(&self, values: &[Datum]) -> Spans {
        match values.iter().any(Datum::is_null) {
            true => Spans::new(),
            false => self.beginning_with(&values[..self.exclusion.equal()]),
        }
    }

    fn beginning_with(&self, values: &[Datum]) -> Spans {
        let (access, all) = (Access::Secondary(self.index), Bound::Unbounded);
        self.codec.ranges(access, values, all, all)
    }

    /// The key of a row that conflicts with these values. `own`: that of the row that has them, if it is stored.
    pub async fn conflict(
        &self,
        view: &ReadView,
        values: &[Datum],
        own: Option<&[u8]>,
        ctx: &StatementContext,
    ) -> Result<Option<Key>> {
        let own = own.map(|key| self.codec.row_suffix(key));
        let equal = self.exclusion.equal();
        for (group, same) in self
            .group(values)
            .into_iter()
            .zip(self.beginning_with(values))
        {
            let prefix = group.start.len();
            // A span, whether it is read backwards, and how many of its entries. The row's own may be the first.
            let parts = match self.by_neighbours {
                true => vec![
                    (
                        Span {
                            start: group.start,
                            end: same.start.clone(),
                        },
                        true,
                        1,
                    ),
                    (
                        Span {
                            start: same.start,
                            end: group.end,
                        },
                        false,
                        2,
                    ),
                ],
                false if self.tests.is_empty() => vec![(group, false, 2)],
                false => vec![(group, false, usize::MAX)],
            };
            for (span, reverse, limit) in parts {
                let look = |entry: &[u8], suffix: &[u8]| -> Result<ControlFlow<Key>> {
                    let other = self.decode(&entry[prefix..], equal)?;
                    Ok(
                        match Some(suffix) != own && self.all_hold(&values[equal..], &other, ctx)? {
                            true => ControlFlow::Break(self.codec.row_key_of_suffix(suffix).into()),
                            false => ControlFlow::Continue(()),
                        },
                    )
                };
                if let Some(found) = first(view, span, reverse, limit, ctx, look).await? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// The key of the row that comes next in the group of an entry, if only neighbours are compared.
    pub async fn next_to(
        &self,
        view: &ReadView,
        values: &[Datum],
        entry: &[u8],
        ctx: &StatementContext,
    ) -> Result<Option<Key>> {
        let mut groups = self.group(values).into_iter();
        let Some(group) =
            groups.find(|group| self.by_neighbours && entry.starts_with(&group.start))
        else {
            return Ok(None);
        };
        let behind = Span {
            start: [entry, &[0]].concat().into(),
            end: group.end,
        };
        let row = |_: &[u8], suffix: &[u8]| -> Result<ControlFlow<Key>> {
            Ok(ControlFlow::Break(
                self.codec.row_key_of_suffix(suffix).into(),
            ))
        };
        first(view, behind, false, 1, ctx, row).await
    }

    /// The keys of two rows of the table that conflict.
    pub async fn any_conflict(
        &self,
        view: &ReadView,
        ctx: &StatementContext,
    ) -> Result<Option<(Key, Key)>> {
        let equal = self.exclusion.equal();
        for mut span in self.codec.spans(Access::Secondary(self.index)) {
            let prefix = span.start.len();
            let mut last: Option<(Key, Row)> = None;
            loop {
                ctx.pause().await?;
                let page = view
                    .scan(span.clone(), false, PAGE_ENTRIES, PAGE_BYTES)
                    .await?;
                for (entry, suffix, _) in &page.rows {
                    ctx.pace().await?;
                    let values = self.decode(&entry[prefix..], 0)?;
                    self.refuse_empty_period(&values)?;
                    if values.iter().any(Datum::is_null) {
                        continue;
                    }
                    let key = Key::from(self.codec.row_key_of_suffix(suffix));
                    let same_group = |(_, other): &(Key, Row)| {
                        other[..equal].iter().zip(&values).all(|(a, b)| a.sql_eq(b))
                    };
                    if let Some((before, other)) = last.take().filter(same_group) {
                        let found = match self.by_neighbours {
                            true => self
                                .all_hold(&values[equal..], &other[equal..], ctx)?
                                .then_some(before),
                            false => self.conflict(view, &values, Some(&key), ctx).await?,
                        };
                        if let Some(found) = found {
                            return Ok(Some((found, key)));
                        }
                    }
                    last = Some((key, values));
                }
                match page.resume {
                    Some(resume) => span.start = resume,
                    None => break,
                }
            }
        }
        Ok(None)
    }

    /// The values in an entry, from its nth column on, with which the bytes begin.
    fn decode(&self, mut bytes: &[u8], from: usize) -> Result<Row> {
        let columns = &self.codec.key_columns(Access::Secondary(self.index))[from..];
        let value =
            |column: &KeyColumn| key::decode(&mut bytes, &column.sql_type, column.descending);
        columns.iter().map(value).collect()
    }

    /// Of the values behind the equal ones.
    fn all_hold(&self, own: &[Datum], other: &[Datum], ctx: &StatementContext) -> Result<bool> {
        for ((test, a), b) in self.tests.iter().zip(own).zip(other) {
            if !test.holds(&[a.clone(), b.clone()], &[], ctx)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// 23P01 for a row that is written.
    pub fn violation(&self, new: &[Datum], existing: &[Datum], ctx: &StatementContext) -> Error {
        self.error(
            "conflicting key value violates",
            "existing key",
            [new, existing],
            ctx,
        )
    }

    /// 23P01 for rows that are there when the constraint is made.
    pub fn unmet(&self, one: &[Datum], other: &[Datum], ctx: &StatementContext) -> Error {
        self.error("could not create", "key", [one, other], ctx)
    }

    fn error(&self, what: &str, other: &str, rows: [&[Datum]; 2], ctx: &StatementContext) -> Error {
        let table: &Table = self.codec.table();
        let index = self.codec.index_descriptor(self.index);
        let names: Vec<String> = index
            .columns
            .iter()
            .map(|it| key_name(table, it, ctx))
            .collect();
        let names = self.exclusion.as_written(&names).join(", ");
        let format = format_context(&ctx.settings);
        let [first, second] = rows.map(|values| {
            let columns = self.codec.key_columns(Access::Secondary(self.index));
            let texts = values.iter().zip(columns);
            let texts: Vec<String> = texts
                .map(|(value, it)| value.to_text(&it.sql_type, &format))
                .collect();
            self.exclusion.as_written(&texts).join(", ")
        });
        let detail = match crate::table_codec::may_read_keys(&ctx.rights(), table) {
            true => format!("Key ({names})=({first}) conflicts with {other} ({names})=({second})."),
            false => format!("Key conflicts with {other}."),
        };
        Error::new(
            EXCLUSION_VIOLATION,
            format!("{what} exclusion constraint \"{}\"", index.name),
        )
        .detail(detail)
        .schema(crate::pg_catalog::relations::schema_name(&ctx.catalog, table.schema).to_string())
        .table(&table.name)
        .constraint(&index.name)
    }
}

/// An operator over a row of two values of a type. 42883 if there is none.
pub fn test(planner: &Planner<'_>, operator: &str, sql_type: &SqlType) -> Result<Scalar> {
    let sides = ["a", "b"].map(|name| crate::arrow_bridge::field(name, sql_type, true));
    let schema = DFSchema::try_from(Schema::new(sides.to_vec())).map_err(from_datafusion)?;
    let expr = syntax::expression(&format!("a {operator} b"))?;
    let compiled = compile_over(planner, &expr, &schema, &[0, 1], &mut Vec::new())?;
    let (scalar, _) = compiled.ok_or_else(|| Error::internal("an operator that takes a query"))?;
    Ok(scalar)
}

/// What `look` makes of the first entry that it takes, among so many of a span.
async fn first(
    view: &ReadView,
    mut span: Span,
    reverse: bool,
    mut limit: usize,
    ctx: &StatementContext,
    look: impl Fn(&[u8], &[u8]) -> Result<ControlFlow<Key>>,
) -> Result<Option<Key>> {
    while limit > 0 {
        let page = view
            .scan(span.clone(), reverse, limit.min(PAGE_ENTRIES), PAGE_BYTES)
            .await?;
        for (entry, suffix, _) in &page.rows {
            ctx.pace().await?;
            if let ControlFlow::Break(found) = look(entry, suffix)? {
                return Ok(Some(found));
            }
        }
        limit = limit.saturating_sub(page.rows.len());
        match (page.resume, reverse) {
            (None, _) => break,
            (Some(resume), true) => span.end = resume,
            (Some(resume), false) => span.start = resume,
        }
    }
    Ok(None)
}
