//! The steps in which the rows of a table get another place: under other keys, in other buckets.
//!
//! The table's definition names its *successor*: what it becomes, under a data id of its own. While there is one, writers change
//! each row in both places (`dml::successor`), and the job copies the rows that were there before, each under its lock. With the
//! last step the successor takes the table's place, and the old rows wait for deletion.
//!
//! Keys are unique in the successor because they are in the table: a new primary key begins as a unique index that is complete (but see `bulk`).
//! So whoever changes a row needs no other locks for the second place than he has for the first.
//!
//! Any other definition of the table makes the successor obsolete (`DdlContext::put_table`): then the job begins again.

use super::super::DdlContext;
use super::super::rows::IndexExpressions;
use super::super::{cleanup, locality};
use super::bulk;
use super::index::place_of;
use super::reading::hold;
use crate::catalog::descriptor::{Descriptor, IndexKey, PrimaryKey, Table};
use crate::dml::Successor;
use crate::jobs::work::{Change, LockedRead, TableCopy, TableRead, Work};
use crate::table_codec::TableCodec;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// The table with the change.
pub(in crate::ddl) fn changed(table: &Table, change: &Change) -> Result<Table> {
    let mut next = table.clone();
    match change {
        Change::PrimaryKey { index, constraint } => {
            let index = next.indexes.remove(place_of(table, *index)?);
            let columns = index.columns.iter().map(|column| match column.key {
                IndexKey::Column(position) => Ok(position),
                IndexKey::Expression(..) => Err(Error::internal("a key of expressions")),
            });
            let columns = columns.collect::<Result<Vec<usize>>>()?;
            for position in &columns {
                next.columns[*position].not_null = true;
            }
            next.primary_key = Some(PrimaryKey {
                oid: index.oid,
                constraint_oid: *constraint,
                name: index.name,
                columns,
            });
        }
        Change::Sharding(_) if table.is_by_row() => return Err(locality::sharded_by_row()),
        Change::Sharding(sharding) => next.sharding = sharding.clone(),
    }
    Ok(next)
}

/// An error if the rows of the table are on their way to another place already.
pub(super) fn refuse_second(table: &Table) -> Result<()> {
    match &table.successor {
        Some(_) => Err(Error::new(
            SqlState::OBJECT_IN_USE,
            format!(
                "the rows of table \"{}\" are being moved by another statement",
                table.name
            ),
        )),
        None => Ok(()),
    }
}

/// One step. Returns what is left to do.
pub(super) async fn step(d: &mut DdlContext<'_>, mut copy: TableCopy) -> Result<Option<Work>> {
    let Some(data_id) = copy.data_id else {
        begin(d, &mut copy).await?;
        return Ok(Some(Work::Copy(copy)));
    };
    let copied = copy.copied();
    let table = match copied {
        Some(_) => d.lock_table(copy.table).await?,
        None => hold(d, copy.table).await?,
    };
    let Some(successor) = successor_of(&table, data_id)? else {
        // The table was defined anew meanwhile.
        copy.data_id = None;
        return Ok(Some(Work::Copy(copy)));
    };
    if has_marks(d, &table, &successor).await? {
        return build_index_first(d, &copy).await.map(Some);
    }
    if let Some(copied) = copied {
        switch(d, &table, &copy.change, copied.is_in_place).await?;
        return Ok(None);
    }
    let codec = TableCodec::new(Arc::clone(&table))?;
    if let Some(read) = &mut copy.in_place
        && successor.marks.is_some()
        && bulk::are_in_place(d, &codec, &successor.codec, read).await?
    {
        return Ok(Some(Work::Copy(copy)));
    }
    copy.in_place = None;
    let mut expressions = Vec::with_capacity(table.indexes.len());
    for index in &table.indexes {
        expressions.push(IndexExpressions::new(d, &table, index)?);
    }
    if successor.marks.is_some() {
        return match bulk::copy(d, &codec, &successor, &expressions, &mut copy.rows).await? {
            true => Ok(Some(Work::Copy(copy))),
            false => build_index_first(d, &copy).await.map(Some),
        };
    }
    let xid = d.xid();
    for (_, row) in &copy.rows.rows(d, &codec).await?.unwrap_or_default() {
        d.statement.pace().await?;
        let entries = crate::waiting::settled(d.statement, |ctx| {
            successor.entries(row, xid, |at| {
                expressions[at].values(&table.indexes[at], row, ctx)
            })
        });
        for (key, value) in entries.await? {
            d.txn.put(key, value)?;
        }
    }
    Ok(Some(Work::Copy(copy)))
}

/// Whether the successor of a locked table, to which all rows were copied, can still take its place.
pub(in crate::ddl) async fn is_whole(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    data_id: u32,
) -> Result<bool> {
    match successor_of(table, data_id)? {
        Some(successor) => Ok(!has_marks(d, table, &successor).await?),
        None => Ok(false),
    }
}

/// Puts that successor in its place.
pub(in crate::ddl) async fn switch(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    change: &Change,
    is_in_place: bool,
) -> Result<()> {
    d.lock_referencing(table).await?;
    if is_in_place {
        return keep_rows(d, table, change).await;
    }
    let next = table.successor.as_deref().cloned();
    let mut next = next.ok_or_else(|| Error::internal("the successor is not there"))?;
    next.version = table.version + 1;
    cleanup::mark(d.txn, table.data_id)?;
    d.put(Descriptor::Table(next))
}

/// `None`: the table has none with this data id.
fn successor_of(table: &Arc<Table>, data_id: u32) -> Result<Option<Successor>> {
    match (table.successor.as_ref()).is_some_and(|it| it.data_id == data_id) {
        true => Successor::of(table),
        false => Ok(None),
    }
}

/// Whether a writer has spoilt the quick way to a primary key.
async fn has_marks(d: &DdlContext<'_>, table: &Arc<Table>, successor: &Successor) -> Result<bool> {
    match &successor.marks {
        Some(marks) => Ok(!bulk::is_vacant(&d.newest_view_of(table).await?, marks.clone()).await?),
        None => Ok(false),
    }
}

/// Gives the table its primary key where it is. The successor goes, without any row.
async fn keep_rows(d: &mut DdlContext<'_>, table: &Arc<Table>, change: &Change) -> Result<()> {
    if let Change::PrimaryKey { index, .. } = change {
        // Writers have maintained it until there was a successor.
        super::delete_later(d, table, &table.indexes[place_of(table, *index)?]).await?;
    }
    d.put_table(changed(table, change)?).map(drop)
}

/// Gives the quick way to a primary key up, with its successor.
async fn build_index_first(d: &mut DdlContext<'_>, copy: &TableCopy) -> Result<Work> {
    let Change::PrimaryKey { index, constraint } = copy.change else {
        return Err(Error::internal("rows without a primary key are spread"));
    };
    let table = d.lock_table(copy.table).await?;
    d.put_table((*table).clone())?;
    Ok(super::index_for_key(copy.table, index, constraint))
}

/// Has writers change the rows in both places from now on.
async fn begin(d: &mut DdlContext<'_>, copy: &mut TableCopy) -> Result<()> {
    let table = d.lock_table(copy.table).await?;
    refuse_second(&table)?;
    let mut next = changed(&table, &copy.change)?;
    next.successor = None;
    // All rows are written anew.
    for column in &mut next.columns {
        column.missing = None;
    }
    next.data_id = d.data_id_for(&next).await?;
    copy.data_id = Some(next.data_id);
    copy.in_place = Some(TableRead::default());
    copy.rows = LockedRead::default();
    d.put_successor((*table).clone(), next)
}
