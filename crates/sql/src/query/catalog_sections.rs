//! All rows of a system catalog, of which a definition has only some made again.
//!
//! Rows are made [`Section`] by section, and what each reads of the descriptors is recorded, as for a plan (`catalog::reads`). In
//! another picture, be it newer, older or that of a transaction, a section keeps its rows if it has the same objects and its reads
//! have the same answers. So nobody has to know which definition concerns which rows.

use super::errors::from_datafusion;
use super::virtual_table::VirtualData;
use crate::catalog::Catalog;
use crate::catalog::reads::{CatalogReads, Difference, Recording};
use crate::context::StatementContext;
use crate::pg_catalog::listing::Section;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use rustc_hash::FxHashMap;
use std::ops::Range;
use std::sync::Arc;
use types::Result;

pub(super) struct CatalogSections {
    pub batch: RecordBatch,
    /// What the rows show. It keeps the addresses of its descriptors from being used again.
    pub picture: Catalog,
    sections: FxHashMap<Section, Made>,
}

struct Made {
    /// In the batch.
    rows: Range<usize>,
    reads: Arc<CatalogReads>,
}

/// Consecutive rows of the next batch.
enum Piece {
    Kept(Range<usize>),
    New(RecordBatch),
}

impl std::fmt::Debug for CatalogSections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CatalogSections")
    }
}

impl CatalogSections {
    pub fn empty(data: &VirtualData, ctx: &StatementContext) -> CatalogSections {
        CatalogSections {
            batch: RecordBatch::new_empty(Arc::clone(&data.schema)),
            picture: Catalog::clone(&ctx.catalog),
            sections: FxHashMap::default(),
        }
    }

    /// For the statement's picture. Its settings must be those with which these were made.
    pub fn renewed(&self, data: &VirtualData, ctx: &StatementContext) -> Result<CatalogSections> {
        let difference = Difference::between(&self.picture, &ctx.catalog);
        let (mut sections, mut pieces, mut end) = (FxHashMap::default(), Vec::new(), 0);
        for section in data.table.sections(ctx) {
            let (piece, reads) = match self.sections.get(&section) {
                Some(old) if !difference.concerns(&old.reads) => {
                    (Piece::Kept(old.rows.clone()), Arc::clone(&old.reads))
                }
                _ => {
                    let database = ctx.settings.authority.database;
                    let recording = Recording::begin(database, std::iter::empty());
                    (
                        self.made(&section, data, ctx)?,
                        Arc::new(recording.finish()),
                    )
                }
            };
            let rows = end..end + piece.row_count();
            end = rows.end;
            match (pieces.last_mut(), piece) {
                _ if rows.is_empty() => {}
                (Some(Piece::Kept(last)), Piece::Kept(next)) if last.end == next.start => {
                    last.end = next.end
                }
                (_, piece) => pieces.push(piece),
            }
            sections.insert(section, Made { rows, reads });
        }
        Ok(CatalogSections {
            batch: self.joined(pieces)?,
            picture: Catalog::clone(&ctx.catalog),
            sections,
        })
    }

    /// Most definitions leave the rows of most catalogs as they were.
    fn made(&self, section: &Section, data: &VirtualData, ctx: &StatementContext) -> Result<Piece> {
        let rows = data.table.rows_in(section, ctx)?;
        if rows.is_empty() {
            return Ok(Piece::Kept(0..0));
        }
        let batch = data
            .batch_of(&rows, &data.all_columns())
            .map_err(from_datafusion)?;
        Ok(match self.sections.get(section) {
            Some(old) if self.slice(&old.rows) == batch => Piece::Kept(old.rows.clone()),
            _ => Piece::New(batch),
        })
    }

    fn joined(&self, pieces: Vec<Piece>) -> Result<RecordBatch> {
        if matches!(&pieces[..], [Piece::Kept(rows)] if rows.len() == self.batch.num_rows()) {
            return Ok(self.batch.clone());
        }
        let batches = Vec::from_iter(pieces.into_iter().map(|piece| match piece {
            Piece::Kept(rows) => self.slice(&rows),
            Piece::New(batch) => batch,
        }));
        concat_batches(self.batch.schema_ref(), &batches).map_err(|it| from_datafusion(it.into()))
    }

    fn slice(&self, rows: &Range<usize>) -> RecordBatch {
        self.batch.slice(rows.start, rows.len())
    }
}

impl Piece {
    fn row_count(&self) -> usize {
        match self {
            Piece::Kept(rows) => rows.len(),
            Piece::New(batch) => batch.num_rows(),
        }
    }
}
