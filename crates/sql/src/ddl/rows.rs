//! Going through a table's rows within the DDL transaction: to build an index, to check a
//! constraint (`validation`), to rewrite (`rewrite`).

use super::DdlContext;
use super::analysis::{Analysed, Analyser, RowExpression};
use super::new_rows::NewRows;
use crate::access::Actor;
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::catalog::store::span_of;
use crate::context::{ReadView, StatementContext};
use crate::dml::violations::duplicate;
use crate::jobs::work::TableRead;
use crate::session::progress::{Meter, Progress, Task};
use crate::table_codec::{Access, TableCodec};
use crate::waiting::settled;
use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;
use txn::kv::{Key, ReadScope, Span, Value};
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// Rows of one page: enough to hide a page's fixed cost, which is a round trip at a node that does not hold the
/// lease, few enough to notice a cancel soon.
pub(super) const PAGE_ROWS: usize = 4096;
pub(super) const PAGE_BYTES: usize = 4 << 20;

/// A cursor over the rows of a locked table as they are now, own writes included: whoever held the lock
/// before may have written some after the transaction's snapshot.
pub(super) struct Rows {
    pub codec: TableCodec,
    /// What is not read yet.
    spans: VecDeque<Span>,
    pub view: ReadView,
    meter: Option<Meter>,
}

impl Rows {
    pub async fn open(d: &DdlContext<'_>, table: &Arc<Table>) -> Result<Self> {
        Rows::in_view(d.newest_view_of(table).await?, table)
    }

    pub fn in_view(view: ReadView, table: &Arc<Table>) -> Result<Self> {
        let codec = TableCodec::new(Arc::clone(table))?;
        let spans = codec.spans(Access::Primary).into_iter().collect();
        Ok(Rows {
            codec,
            spans,
            view,
            meter: None,
        })
    }

    /// Shows in `pg_stat_progress_create_index` how far it is. `index`: 0 for a constraint.
    pub fn shown(mut self, ctx: &StatementContext, index: ObjectId) -> Self {
        let table = self.codec.table();
        let data_id = table.data_id;
        self.meter = Some(Meter::of(ctx, table.oid, Task::Build { index, data_id }));
        self
    }

    fn show(&mut self, change: impl FnOnce(&mut Progress)) {
        if let Some(meter) = &mut self.meter {
            meter.update(change);
        }
    }

    /// The next page; empty at the end.
    pub async fn next(&mut self, ctx: &StatementContext) -> Result<Vec<(Key, Row)>> {
        let stored = self.next_stored(ctx).await?;
        let mut out = Vec::with_capacity(stored.len());
        for (key, value) in stored {
            ctx.pace().await?;
            out.push((key, self.codec.decode_whole_row(&value)?));
        }
        Ok(out)
    }

    /// The same, not decoded.
    pub async fn next_stored(&mut self, ctx: &StatementContext) -> Result<Vec<(Key, Value)>> {
        let mut out = Vec::new();
        while out.is_empty() {
            let Some(span) = self.spans.pop_front() else {
                break;
            };
            ctx.pause().await?;
            let page = self
                .view
                .scan(span.clone(), false, PAGE_ROWS, PAGE_BYTES)
                .await?;
            self.show(|it| {
                it.rows += page.rows.len() as u64;
                it.bytes += page.rows.iter().map(|it| it.1.len() as u64).sum::<u64>();
            });
            out.extend(page.rows.into_iter().map(|(key, value, _)| (key, value)));
            if let Some(start) = page.resume {
                self.spans.push_front(Span {
                    start,
                    end: span.end,
                });
            }
        }
        Ok(out)
    }
}

/// Whether a locked table has any row.
pub(super) async fn is_empty(d: &DdlContext<'_>, table: &Arc<Table>) -> Result<bool> {
    is_empty_in(&d.newest_view_of(table).await?, table).await
}

/// Whether it had none before this transaction either. Only then can it get other types or keys where it is: change streams
/// read deleted rows by the definition that their place has at the commit.
pub(super) async fn has_stayed_empty(d: &DdlContext<'_>, table: &Arc<Table>) -> Result<bool> {
    let mut view = d.newest_view_of(table).await?;
    Ok(is_empty_in(&view, table).await?
        && (view.overlay.take().is_none() || is_empty_in(&view, table).await?))
}

pub(crate) async fn is_empty_in(view: &ReadView, table: &Arc<Table>) -> Result<bool> {
    for span in TableCodec::new(Arc::clone(table))?.spans(Access::Primary) {
        let page = view.scan(span, false, 1, PAGE_BYTES).await?;
        if !page.rows.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a bucket of a locked table has no row.
pub(super) async fn is_bucket_empty(
    d: &DdlContext<'_>,
    table: &Table,
    bucket: u16,
) -> Result<bool> {
    let rows = types::key::bucket_index_prefix(table.data_id, bucket, PRIMARY_INDEX_ID);
    let view = d.newest_view_of(table).await?;
    let page = view.scan(span_of(&rows), false, 1, PAGE_BYTES).await?;
    Ok(page.rows.is_empty())
}

/// Whether a locked table has so many rows that a job looks at them: those of one page take milliseconds. A page also ends at a
/// shard's border, so a small table of several shards may count as large.
pub(super) async fn is_large(d: &DdlContext<'_>, table: &Arc<Table>) -> Result<bool> {
    let spans = TableCodec::new(Arc::clone(table))?.spans(Access::Primary);
    let view = d.newest_view_of(table).await?;
    let mut left = PAGE_ROWS;
    for span in spans {
        let page = view.scan(span, false, left, PAGE_BYTES).await?;
        left = left.saturating_sub(page.rows.len());
        if left == 0 || page.resume.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The expressions of one index, ready to be evaluated.
pub(crate) struct IndexExpressions {
    /// For each of the index's columns; none for plain columns.
    keys: Vec<Option<Box<dyn RowExpression>>>,
    predicate: Option<Box<dyn RowExpression>>,
}

impl IndexExpressions {
    pub fn new(d: &DdlContext<'_>, table: &Arc<Table>, index: &Index) -> Result<Self> {
        Self::compile(d.analyser, d.catalog, table, index)
    }

    pub fn compile(
        analyser: &dyn Analyser,
        catalog: &Arc<Catalog>,
        table: &Arc<Table>,
        index: &Index,
    ) -> Result<Self> {
        let analyse = |text: &str, target: Option<&SqlType>| -> Result<Analysed> {
            analyser.index_expression(catalog, table, text, target)
        };
        let mut keys = Vec::with_capacity(index.columns.len());
        for column in &index.columns {
            keys.push(match &column.key {
                IndexKey::Column(_) => None,
                IndexKey::Expression(text, sql_type) => {
                    Some(analyse(text, Some(sql_type))?.expression)
                }
            });
        }
        let predicate = match &index.predicate {
            Some(text) => Some(analyse(text, Some(&SqlType::Bool))?.expression),
            None => None,
        };
        Ok(IndexExpressions { keys, predicate })
    }

    /// The positions of the columns that [`IndexExpressions::values`] may read.
    pub fn columns(&self, index: &Index) -> Vec<usize> {
        let mut positions = index.stored_includes().to_vec();
        positions.extend(index.columns.iter().filter_map(|column| match column.key {
            IndexKey::Column(position) => Some(position),
            IndexKey::Expression(..) => None,
        }));
        for expression in self.keys.iter().flatten().chain(&self.predicate) {
            expression.collect_columns(&mut positions);
        }
        positions.sort_unstable();
        positions.dedup();
        positions
    }

    /// Whether they call routines.
    pub fn waits(&self) -> bool {
        let mut all = self.keys.iter().flatten().chain(&self.predicate);
        all.any(|it| it.waits())
    }

    /// The same as [`IndexExpressions::values`], with the calls of routines that they need.
    pub async fn settled_values(
        &self,
        index: &Index,
        row: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<Row>> {
        match self.waits() {
            true => settled(ctx, |ctx| self.values(index, row, ctx)).await,
            false => self.values(index, row, ctx),
        }
    }

    /// The row's key values; `None` if the predicate leaves it out.
    pub fn values(
        &self,
        index: &Index,
        row: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<Row>> {
        if let Some(predicate) = &self.predicate
            && predicate.evaluate(row, ctx)? != Datum::Bool(true)
        {
            return Ok(None);
        }
        let mut values = Vec::with_capacity(self.keys.len());
        for (column, expression) in index.columns.iter().zip(&self.keys) {
            values.push(match (&column.key, expression) {
                (_, Some(expression)) => expression.evaluate(row, ctx)?,
                (IndexKey::Column(position), None) => row[*position].clone(),
                (IndexKey::Expression(..), None) => Datum::Null,
            });
        }
        values.extend(index.stored_includes().iter().map(|at| row[*at].clone()));
        Ok(Some(values))
    }
}

/// Writes the entries of an index for all rows of a table that is in the catalog with it.
pub(super) async fn build_index(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    at: usize,
) -> Result<()> {
    let rows = Rows::open(d, table).await?;
    let mut rows = rows.shown(d.statement, table.indexes[at].oid);
    let mut page = rows.next_stored(d.statement).await?;
    if page.is_empty() {
        return Ok(());
    }
    let codec = TableCodec::new(Arc::clone(table))?;
    let index = &table.indexes[at];
    let expressions = IndexExpressions::new(d, table, index)?;
    if index.kind == IndexKind::Inverted {
        let mut read = TableRead::default();
        while !read.is_over {
            super::inverted::add_segment(d, &codec, at, &expressions, &mut read).await?;
            rows.show(|it| (it.rows, it.bytes) = (read.rows, read.bytes));
        }
        return Ok(());
    }
    let (columns, mut row) = (expressions.columns(index), Row::new());
    while !page.is_empty() {
        let mut entries = NewRows::with_capacity(page.len());
        let mut indexed = Vec::with_capacity(page.len());
        for (row_key, stored) in &page {
            d.statement.pace().await?;
            codec.decode_into(&mut row, stored, &columns)?;
            let _actor = d.statement.call_as(Actor::Owner(table.owner));
            let Some(values) = expressions.settled_values(index, &row, d.statement).await? else {
                continue;
            };
            if !index.is_ordered() {
                for (key, value) in codec.index_entries(at, &values, row_key)? {
                    d.txn.put(key, value)?;
                }
                continue;
            }
            let entry = codec.index_key(at, &values, row_key);
            entries.add(&entry.key, entry.unique, |out| {
                out.extend_from_slice(codec.row_suffix(row_key));
                Ok(())
            })?;
            indexed.push(values);
        }
        if let Some(number) = entries.put(d.txn, &codec, Access::Secondary(at))? {
            return Err(duplicate(table, Some(index), &indexed[number], d.statement));
        }
        page = rows.next_stored(d.statement).await?;
    }
    if index.is_searched() {
        refuse_same_keys(d, table, at).await?;
    }
    Ok(())
}

/// An error if two entries of an index that is to be unique have the same key, or break its EXCLUDE constraint.
pub(super) async fn refuse_same_keys(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    at: usize,
) -> Result<()> {
    if let Some(excluder) = super::exclusion::excluder(d, table, at)? {
        return super::exclusion::check_rows(d, table, at, &excluder).await;
    }
    let index = &table.indexes[at];
    let codec = TableCodec::new(Arc::clone(table))?;
    let expressions = IndexExpressions::new(d, table, index)?;
    let (all, view) = (Bound::Unbounded, d.newest_view_of(table).await?);
    for mut span in codec.ranges(Access::Secondary(at), &[], all, all) {
        let mut last = Vec::new();
        loop {
            let page = view
                .scan(span.clone(), false, PAGE_ROWS, PAGE_BYTES)
                .await?;
            for (entry, suffix, _) in &page.rows {
                d.statement.pace().await?;
                let key = &entry[..entry.len() - suffix.len()];
                if last != key {
                    last = key.to_vec();
                    continue;
                }
                let row = view.get(&codec.row_key_of_suffix(suffix)).await?;
                let Some(row) = row else { continue };
                let row = codec.decode_whole_row(&row)?;
                let _actor = d.statement.call_as(Actor::Owner(table.owner));
                let values = expressions.settled_values(index, &row, d.statement).await?;
                let values = values.unwrap_or_default();
                if index.nulls_not_distinct || !values.iter().any(Datum::is_null) {
                    return Err(duplicate(table, Some(index), &values, d.statement));
                }
            }
            match page.resume {
                Some(resume) => span.start = resume,
                None => break,
            }
        }
    }
    Ok(())
}

/// Marks the index's entries as gone: they are deleted in this transaction.
pub(super) async fn delete_index_entries(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    index: &Index,
) -> Result<()> {
    let Some(at) = table
        .indexes
        .iter()
        .position(|known| known.oid == index.oid)
    else {
        return Ok(());
    };
    if is_large(d, table).await? {
        return super::online::delete_later(d, table, index).await;
    }
    let spans = TableCodec::new(Arc::clone(table))?.spans(Access::Secondary(at));
    delete_spans(d, spans).await
}

/// Deletes the rows and index entries of a table that no other transaction writes. Older snapshots still see them.
pub(super) async fn delete_all(d: &mut DdlContext<'_>, table: &Table) -> Result<()> {
    delete_spans(d, [span_of(&types::key::table_prefix(table.data_id))]).await
}

async fn delete_spans(d: &mut DdlContext<'_>, spans: impl IntoIterator<Item = Span>) -> Result<()> {
    let spans = Vec::from_iter(spans);
    let view = d.newest_view_in(ReadScope::Spans(&spans)).await?;
    for mut span in spans {
        loop {
            d.statement.pause().await?;
            let page = view
                .scan(span.clone(), false, PAGE_ROWS, PAGE_BYTES)
                .await?;
            for (key, _, _) in page.rows {
                d.txn.delete(key)?;
            }
            match page.resume {
                Some(resume) => span.start = resume,
                None => break,
            }
        }
    }
    Ok(())
}

pub(super) fn contains_nulls(table: &Table, position: usize) -> Error {
    let column = &table.columns[position].name;
    Error::new(
        SqlState::NOT_NULL_VIOLATION,
        format!(
            "column \"{column}\" of relation \"{}\" contains null values",
            table.name
        ),
    )
    .table(&table.name)
    .column(column)
}

/// Checks that no row has NULL in the column (23502).
pub(super) async fn check_not_null(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    columns: &[usize],
) -> Result<()> {
    if columns
        .iter()
        .all(|it| super::not_null::follows_from_check(table, *it))
    {
        return Ok(());
    }
    let mut rows = Rows::open(d, table).await?;
    loop {
        let page = rows.next(d.statement).await?;
        if page.is_empty() {
            return Ok(());
        }
        for (_, row) in &page {
            d.statement.pace().await?;
            for position in columns {
                if row[*position].is_null() {
                    return Err(contains_nulls(table, *position));
                }
            }
        }
    }
}
