//! Rows that must all be there before the first one is taken, because routines with effects have made them.
//!
//! They are in memory, and counted, while they are few and the budget has room. Then all of them move to a scratch file, which goes
//! with the spool. In a statement without routines, or on a node without a disk, they stay in memory (53200).

use crate::context::StatementContext;
use crate::dml::backlog::{Backlog, bytes_of};
use crate::query::KeptRows;
use crate::response::{RowChunk, RowSet, RowSource};
use futures::StreamExt;
use std::borrow::Cow;
use txn::Transaction;
use types::{Error, Result, Row, SqlState};

/// More go to disk, whatever the budget.
const MAX_MEMORY_BYTES: usize = 16 << 20;
/// So does more than one of so many parts of the budget: the routines and the rest of the query need memory too.
const BUDGET_PARTS: usize = 4;

/// See the module.
pub enum Spool {
    Memory(Vec<Row>, KeptRows),
    /// With a stand-in of the transaction, which owns the file.
    Disk(Backlog<Row>, Box<Transaction>),
}

impl Spool {
    pub fn new(ctx: &StatementContext) -> Spool {
        Spool::Memory(Vec::new(), ctx.large_values.kept_rows())
    }

    /// Runs a query to its end. `memory` counts the rows that are not on disk.
    pub async fn collect(
        set: RowSet,
        memory: KeptRows,
        ctx: &StatementContext,
    ) -> Result<RowSource> {
        let RowSource::Stream(mut stream) = set.rows else {
            return Ok(set.rows);
        };
        let mut spool = Spool::Memory(Vec::new(), memory);
        while let Some(chunk) = stream.next().await {
            for row in chunk?.into_rows(&set.columns)? {
                ctx.pace().await?;
                spool.push(row, ctx)?;
            }
        }
        Ok(spool.into_source())
    }

    /// Whether they are too many for memory.
    pub fn is_large(&self) -> bool {
        !matches!(self, Spool::Memory(_, memory) if fits(memory))
    }

    /// 53100 if the disk is full, 53400 if the file outgrows `temp_file_limit`.
    pub fn push(&mut self, row: Row, ctx: &StatementContext) -> Result<()> {
        let (rows, memory) = match self {
            Spool::Memory(rows, memory) => (rows, memory),
            Spool::Disk(pages, owner) => return write(pages, row, owner, ctx),
        };
        let counted = memory.add_bytes(bytes_of(&row));
        rows.push(row);
        if matches!(counted, Ok(has_grown) if !has_grown || fits(memory)) {
            return Ok(());
        }
        let owner = ctx.queue.as_ref().map(|it| it.lent.lock().stand_in());
        let Some(mut owner) = owner.filter(|it| it.page_bytes() < usize::MAX) else {
            return counted.map(drop);
        };
        let mut pages = Backlog::default();
        rows.drain(..)
            .try_for_each(|it| write(&mut pages, it, &mut owner, ctx))?;
        *self = Spool::Disk(pages, Box::new(owner));
        Ok(())
    }

    /// All rows in their order, some at a time.
    pub fn pages(&self) -> impl Iterator<Item = Result<Cow<'_, [Row]>>> {
        (0..).map_while(move |number| match self {
            Spool::Memory(rows, _) => (number == 0).then(|| Ok(Cow::Borrowed(&rows[..]))),
            Spool::Disk(pages, _) => pages.page(number).transpose(),
        })
    }

    /// Takes the first rows out: none after the last. Those in memory stay counted.
    pub fn pop_page(&mut self) -> Result<Vec<Row>> {
        match self {
            Spool::Memory(rows, _) => Ok(std::mem::take(rows)),
            Spool::Disk(pages, _) => pages.pop_page(),
        }
    }

    pub fn into_source(self) -> RowSource {
        match self {
            Spool::Memory(rows, memory) => RowSource::counted(rows, memory),
            Spool::Disk(mut pages, _) => {
                let next =
                    move || (!pages.is_empty()).then(|| pages.pop_page().map(RowChunk::Rows));
                RowSource::Stream(futures::stream::iter(std::iter::from_fn(next)).boxed())
            }
        }
    }
}

fn write(
    pages: &mut Backlog<Row>,
    row: Row,
    owner: &mut Transaction,
    ctx: &StatementContext,
) -> Result<()> {
    let before = pages.written_bytes();
    pages.push(row, owner)?;
    if pages.written_bytes() > before
        && let Some(limit) = ctx.effects.setting("temp_file_limit")
        && let Ok(kilobytes) = limit.parse::<u64>()
        && pages.written_bytes().div_ceil(1024) > kilobytes
    {
        let message = format!("temporary file size exceeds \"temp_file_limit\" ({kilobytes}kB)");
        return Err(Error::new(SqlState(*b"53400"), message));
    }
    Ok(())
}

fn fits(memory: &KeptRows) -> bool {
    memory.bytes() <= MAX_MEMORY_BYTES.min(memory.budget_bytes() / BUDGET_PARTS)
}
