//! The rows of the large system catalogs, kept between queries.
//!
//! Tools ask about one table after the other. To make all of `pg_attribute` for each of their queries would take time in
//! proportion to the square of the number of tables. So the last rows of each catalog stay, for the same role with
//! the same settings.
//!
//! After a definition they are *outdated*. The row executor then still takes its estimates from them, and has the rows that it
//! looks up made one object at a time (`pg_catalog::keyed`), until that has cost as much as to make all.
//! Any other query has them renewed where the definitions concern them (`catalog_sections`).

use super::catalog_sections::CatalogSections;
use super::virtual_table::VirtualData;
use crate::arrow_bridge::datum_at;
use crate::catalog::Catalog;
use crate::context::{ExprSettings, StatementContext};
use crate::direct::copy;
use crate::pg_catalog::VirtualTable;
use crate::rows::{HashIndex, hash_of};
use crate::statistics::views::{COUNTED_COLUMNS, with_row_counts};
use datafusion::arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use types::{Datum, Row};

/// Those that tools read often, and that show nothing but definitions.
const KEPT: &[&str] = &[
    "pg_am",
    "pg_collation",
    "pg_enum",
    "pg_namespace",
    "pg_opclass",
    "pg_attrdef",
    "pg_attribute",
    "pg_class",
    "pg_constraint",
    "pg_depend",
    "pg_description",
    "pg_index",
    "pg_indexes",
    "pg_matviews",
    "pg_proc",
    "pg_sequence",
    "pg_tables",
    "pg_trigger",
    "pg_type",
    "pg_views",
];
/// Of all kept rows: enough for some ten thousand tables.
const MAX_BYTES: usize = 64 << 20;
/// Of one catalog: a session takes turns with routines that have their own role or search path.
const MAX_ENTRIES: usize = 4;

/// `pg_class` has the row counts of statistics, which other nodes may change.
const WITH_ROW_COUNTS: &str = "pg_class";

/// So many rows may be made singly however few all were: an empty database does not stay so.
const MIN_MADE_SINGLY: usize = 1000;

/// The rows of a virtual table, with hash indexes that are made when they are first used.
pub(crate) struct CatalogRows {
    pub table: Arc<VirtualTable>,
    pub batch: RecordBatch,
    indexes: Vec<OnceLock<HashIndex>>,
    /// Of the columns that were read: a datum is copied much faster than it is made. None unless the rows are kept.
    datums: Vec<OnceLock<Vec<Datum>>>,
    /// Values that were read without those. A few do not pay for whole columns.
    read_singly: AtomicUsize,
    /// Lookups and their rows, since these are outdated.
    made_singly: AtomicUsize,
}

/// A virtual table as the row executor reads it.
#[derive(Clone)]
pub(crate) struct CatalogSource {
    pub rows: Arc<CatalogRows>,
    /// They are good only for estimates.
    pub is_outdated: bool,
}

impl std::fmt::Debug for CatalogRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.table.name)
    }
}

impl CatalogRows {
    pub fn new(table: Arc<VirtualTable>, batch: RecordBatch) -> CatalogRows {
        let kept_columns = match CatalogCache::keeps(&table) {
            true => batch.num_columns(),
            false => 0,
        };
        CatalogRows {
            indexes: vec![OnceLock::new(); batch.num_columns()],
            datums: vec![OnceLock::new(); kept_columns],
            read_singly: AtomicUsize::new(0),
            made_singly: AtomicUsize::new(0),
            table,
            batch,
        }
    }

    /// The same rows keep their indexes.
    fn renewed(self: Arc<Self>, batch: RecordBatch) -> Arc<CatalogRows> {
        let mut columns = self.batch.columns().iter().zip(batch.columns());
        if columns.all(|(old, new)| Arc::ptr_eq(old, new) || old == new) {
            self.made_singly.store(0, Relaxed);
            return self;
        }
        Arc::new(CatalogRows::new(Arc::clone(&self.table), batch))
    }

    fn made(&self, column: usize, row: usize) -> Datum {
        let of = &self.table.columns[column].1;
        datum_at(self.batch.column(column), row, of).expect("the column was made of datums")
    }

    /// Puts a value in its place.
    pub fn read(&self, column: usize, row: usize, place: &mut Datum) {
        let pays = || self.read_singly.fetch_add(1, Relaxed) >= self.batch.num_rows();
        match self
            .datums
            .get(column)
            .filter(|it| it.get().is_some() || pays())
        {
            Some(kept) => copy(place, &kept.get_or_init(|| self.all_made(column))[row]),
            None => *place = self.made(column, row),
        }
    }

    /// Equal texts share their memory, which is then in the processor's cache: most columns have few different ones.
    fn all_made(&self, column: usize) -> Vec<Datum> {
        let mut texts = FxHashSet::<Arc<str>>::default();
        let shared = |row| match self.made(column, row) {
            Datum::Text(text) => Datum::Text(texts.get(&text).cloned().unwrap_or_else(|| {
                texts.insert(Arc::clone(&text));
                text
            })),
            other => other,
        };
        (0..self.batch.num_rows()).map(shared).collect()
    }

    pub fn index(&self, column: usize) -> &HashIndex {
        self.indexes[column].get_or_init(|| {
            let mut index = HashIndex::default();
            for row in 0..self.batch.num_rows() {
                let value = self.made(column, row);
                index.entry(hash_of([&value])).or_default().push(row as u32);
            }
            index
        })
    }

    /// In place of outdated rows: at least those that now have one of the values in the column, good for the columns that are
    /// `read`. `None`: all must be made.
    pub fn made_anew(
        &self,
        (column, values): (usize, &[Datum]),
        mut read: impl Iterator<Item = usize>,
        ctx: &StatementContext,
    ) -> types::Result<Option<Vec<Row>>> {
        if self.made_singly.load(Relaxed) + values.len()
            > self.batch.num_rows().max(MIN_MADE_SINGLY)
            || read.any(|column| {
                COUNTED_COLUMNS
                    .iter()
                    .any(|it| self.table.columns[column].0 == *it)
            })
        {
            return Ok(None);
        }
        let rows = self.table.rows_with(column, values, ctx)?;
        let count = rows.as_ref().map_or(0, Vec::len);
        self.made_singly.fetch_add(values.len() + count, Relaxed);
        Ok(rows)
    }

    /// The rows whose column has the hash of this value.
    pub fn like(&self, column: usize, value: &Datum) -> &[u32] {
        self.index(column)
            .get(&hash_of([value]))
            .map_or(&[], |rows| rows)
    }
}

#[derive(Debug, Default)]
pub(crate) struct CatalogCache {
    /// The last renewed comes first.
    entries: Mutex<Vec<Entry>>,
}

#[derive(Debug)]
struct Entry {
    /// A catalog that is changed moves away from its weak pointers.
    catalog: Weak<Catalog>,
    settings: Arc<ExprSettings>,
    rows: Arc<CatalogRows>,
    /// They share their columns with the rows, except for row counts.
    sections: Arc<CatalogSections>,
    bytes: usize,
}

impl Entry {
    fn is_for(&self, table: &VirtualTable, now: &ExprSettings) -> bool {
        let then = &self.settings;
        self.rows.table.oid == table.oid
            && then.authority == now.authority
            && then.database == now.database
            && then.user == now.user
            && then.search_path == now.search_path
            && then.style == now.style
            && then.time_zone.name == now.time_zone.name
    }

    fn is_current(&self, ctx: &StatementContext) -> bool {
        let age_micros = ctx.settings.statement_micros - self.settings.statement_micros;
        self.catalog.as_ptr() == Arc::as_ptr(&ctx.catalog)
            && (self.rows.table.name != WITH_ROW_COUNTS
                || age_micros < crate::statistics::RELOAD_MICROS)
    }
}

impl CatalogCache {
    pub fn keeps(table: &VirtualTable) -> bool {
        table.schema == "information_schema" || KEPT.contains(&table.name)
    }

    /// The rows that were last made of it.
    pub fn last(&self, table: &VirtualTable, ctx: &StatementContext) -> Option<CatalogSource> {
        let entries = self.entries.lock();
        let own = entries.iter().find(|it| it.is_for(table, &ctx.settings));
        let entry = own.or_else(|| entries.iter().find(|it| it.rows.table.oid == table.oid))?;
        Some(CatalogSource {
            rows: Arc::clone(&entry.rows),
            is_outdated: !own.is_some_and(|it| it.is_current(ctx)),
        })
    }

    pub fn forget_row_counts(&self) {
        for entry in self.entries.lock().iter_mut() {
            if entry.rows.table.name == WITH_ROW_COUNTS {
                entry.catalog = Weak::new();
            }
        }
    }

    /// All rows of a catalog that is kept.
    pub(super) async fn current(
        &self,
        data: &VirtualData,
        ctx: &StatementContext,
    ) -> types::Result<Arc<CatalogRows>> {
        let table = &data.table;
        let (sections, rows) = match self
            .entries
            .lock()
            .iter()
            .find(|it| it.is_for(table, &ctx.settings))
        {
            Some(last) if last.is_current(ctx) => return Ok(Arc::clone(&last.rows)),
            Some(last) => (Arc::clone(&last.sections), Some(Arc::clone(&last.rows))),
            None => (Arc::new(CatalogSections::empty(data, ctx)), None),
        };
        ctx.pause().await?;
        let sections = Arc::new(sections.renewed(data, ctx)?);
        let batch = match table.name {
            WITH_ROW_COUNTS => Box::pin(with_row_counts(&sections.batch, ctx)).await?,
            _ => sections.batch.clone(),
        };
        let bytes = batch.get_array_memory_size() + sections.picture.copy_bytes();
        let rows = match rows {
            Some(last) => last.renewed(batch),
            None => Arc::new(CatalogRows::new(Arc::clone(table), batch)),
        };
        self.put(Entry {
            catalog: Arc::downgrade(&ctx.catalog),
            settings: Arc::clone(&ctx.settings),
            rows: Arc::clone(&rows),
            sections,
            bytes,
        });
        Ok(rows)
    }

    fn put(&self, entry: Entry) {
        let (mut entries, id) = (self.entries.lock(), entry.rows.table.oid);
        entries.retain(|it| !it.is_for(&entry.rows.table, &entry.settings));
        entries.insert(0, entry);
        let (mut room, mut of_table) = (MAX_BYTES, 0);
        entries.retain(|it| {
            let is_of_table = it.rows.table.oid == id;
            of_table += usize::from(is_of_table);
            let stays = it.bytes <= room && (!is_of_table || of_table <= MAX_ENTRIES);
            if stays {
                room -= it.bytes;
            }
            stays
        });
    }
}
