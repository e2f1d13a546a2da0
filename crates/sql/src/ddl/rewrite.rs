//! Rewriting a table: all of its rows in another layout, under other keys.

use super::DdlContext;
use super::analysis::RowExpression;
use super::new_rows::NewRows;
use super::rows::{Rows, build_index};
use crate::catalog::descriptor::*;
use crate::catalog::publications::{Rewritten, RowsDigest};
use crate::context::StatementContext;
use crate::dml::violations::duplicate;
use crate::functions::session::next_value;
use crate::table_codec::{Access, TableCodec};
use crate::waiting::settled;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// How a rewrite fills one column.
pub(super) enum NewValue {
    /// An expression over the old row.
    Of(Box<dyn RowExpression>),
    /// The next value of a sequence, for each row.
    Nextval(ObjectId),
}

/// Moves all rows of `old` to `new`'s layout, keys and data id, with some columns replaced, and
/// builds all indexes of `new`, which is in the catalog already. The old rows wait for deletion.
pub(super) async fn rewrite(
    d: &mut DdlContext<'_>,
    old: &Arc<Table>,
    new: &Arc<Table>,
    replaced: &BTreeMap<usize, NewValue>,
) -> Result<()> {
    d.lock_referencing(old).await?;
    let codec = TableCodec::new(Arc::clone(new))?;
    let mut rows = Rows::open(d, old).await?;
    if let (None, Some(key)) = (&old.primary_key, &new.primary_key) {
        rows = rows.shown(d.statement, key.oid);
    }
    let ctx = d.row_context();
    let (xid, mut digest) = (d.xid(), RowsDigest::default());
    loop {
        let page = rows.next(d.statement).await?;
        if page.is_empty() {
            break;
        }
        let mut moved = NewRows::with_capacity(page.len());
        let mut new_rows = Vec::with_capacity(page.len());
        let mut failed = None;
        for (old_key, old_row) in &page {
            d.statement.pace().await?;
            ctx.expect_rows(page.len() - new_rows.len());
            let row = match new_row(&ctx, new, old_row, replaced).await {
                Ok(row) => row,
                Err(error) => {
                    // The rows before it may be wrong, too.
                    failed = Some(error);
                    break;
                }
            };
            let key = if codec.has_primary_key() {
                codec.row_key(&row)
            } else if old.primary_key.is_none() {
                // The hidden row id stays.
                codec.with_row_id_of(&row, old_key)
            } else {
                codec.row_id_key(&row, d.statement.row_ids.take(1).await?)
            };
            moved.add(&key, codec.has_primary_key(), |out| {
                let start = out.len();
                codec.put_row(&row, xid, out)?;
                digest.add(&key, &out[start..]);
                Ok(())
            })?;
            new_rows.push(row);
        }
        if let Some(number) = moved.put(d.txn, &codec, Access::Primary)?
            && let Some(primary) = &new.primary_key
        {
            let key = primary
                .columns
                .iter()
                .map(|at| new_rows[number][*at].clone());
            return Err(duplicate(new, None, &Vec::from_iter(key), d.statement));
        }
        if let Some(error) = failed {
            return Err(error);
        }
    }
    for (at, index) in new.indexes.iter().enumerate() {
        // Others are begun anew by who builds them.
        if index.is_usable() {
            build_index(d, new, at).await?;
        }
    }
    note_rewrite(d, old, digest).await?;
    super::cleanup::mark(d.txn, old.data_id)
}

/// Tells change streams that the table's new rows are its old ones.
async fn note_rewrite(d: &mut DdlContext<'_>, old: &Arc<Table>, digest: RowsDigest) -> Result<()> {
    let id = d.txn.id().0;
    let (by, mut from) = ((id >> 64) as u64 ^ id as u64, old.data_id);
    // Streams do not see the places between two rewrites of one transaction.
    if let Some(earlier) = old.streamed.rewritten
        && (earlier.by, earlier.into) == (by, old.data_id)
    {
        let (view, codec) = (d.newest_view().await?, TableCodec::new(Arc::clone(old))?);
        if crate::streams::digest(&view, &codec).await? == earlier.digest {
            from = earlier.from;
        }
    }
    let mut table = (*super::alter_table::current(d, old.oid)?).clone();
    let into = table.data_id;
    table.streamed.rewritten = Some(Rewritten {
        from,
        into,
        digest,
        by,
    });
    d.put(Descriptor::Table(table))
}

/// A row in the new layout.
async fn new_row(
    ctx: &StatementContext,
    new: &Table,
    old_row: &Row,
    replaced: &BTreeMap<usize, NewValue>,
) -> Result<Row> {
    let mut row = old_row.clone();
    row.resize(new.columns.len(), Datum::Null);
    for (position, value) in replaced {
        row[*position] = match value {
            NewValue::Of(expression) => {
                settled(ctx, |ctx| expression.evaluate(old_row, ctx)).await?
            }
            NewValue::Nextval(sequence) => integer_datum(
                settled(ctx, |ctx| next_value(ctx, *sequence)).await?,
                &new.columns[*position].sql_type,
            ),
        };
    }
    for (position, column) in new.columns.iter().enumerate() {
        if column.dropped {
            row[position] = Datum::Null;
        } else if column.not_null && row[position].is_null() {
            return Err(Error::new(
                SqlState::NOT_NULL_VIOLATION,
                format!(
                    "column \"{}\" of relation \"{}\" contains null values",
                    column.name, new.name
                ),
            )
            .table(&new.name)
            .column(&column.name));
        }
    }
    new.check_region(&row)?;
    Ok(row)
}

fn integer_datum(value: i64, sql_type: &SqlType) -> Datum {
    match sql_type {
        SqlType::Int2 => Datum::Int2(value as i16),
        SqlType::Int4 => Datum::Int4(value as i32),
        _ => Datum::Int8(value),
    }
}
