//! The rows of the large system catalogs, kept between queries.
//!
//! Tools ask about one table after the other. To make all of `pg_attribute` for each of their queries would take time in
//! proportion to the square of the number of tables. So the last rows of each catalog stay, for as long as the same role with
//! the same search path asks about the same definitions.

use crate::catalog::Catalog;
use crate::context::{ExprSettings, StatementContext};
use crate::pg_catalog::VirtualTable;
use datafusion::arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// Those that grow with the number of tables, and show nothing but definitions.
const KEPT: &[&str] = &[
    "pg_attrdef",
    "pg_attribute",
    "pg_class",
    "pg_constraint",
    "pg_depend",
    "pg_description",
    "pg_index",
    "pg_indexes",
    "pg_proc",
    "pg_sequence",
    "pg_tables",
    "pg_trigger",
    "pg_type",
];
/// Of all kept rows: enough for some ten thousand tables.
const MAX_BYTES: usize = 64 << 20;

#[derive(Debug, Default)]
pub(super) struct CatalogCache {
    /// By the catalog's object id.
    entries: Mutex<BTreeMap<u32, Entry>>,
}

#[derive(Debug)]
struct Entry {
    /// A catalog that is changed moves away from its weak pointers.
    catalog: Weak<Catalog>,
    settings: Arc<ExprSettings>,
    rows: RecordBatch,
}

impl CatalogCache {
    pub fn keeps(table: &VirtualTable) -> bool {
        table.schema == "information_schema" || KEPT.contains(&table.name)
    }

    pub fn get(&self, table: &VirtualTable, ctx: &StatementContext) -> Option<RecordBatch> {
        let entries = self.entries.lock();
        let entry = entries.get(&table.oid)?;
        let (then, now) = (&entry.settings, &ctx.settings);
        let is_same = entry.catalog.as_ptr() == Arc::as_ptr(&ctx.catalog)
            && then.database == now.database
            && then.user == now.user
            && then.search_path == now.search_path;
        is_same.then(|| entry.rows.clone())
    }

    pub fn put(&self, table: &VirtualTable, ctx: &StatementContext, rows: RecordBatch) {
        let mut entries = self.entries.lock();
        entries.retain(|oid, entry| {
            *oid != table.oid && entry.catalog.as_ptr() == Arc::as_ptr(&ctx.catalog)
        });
        let all = entries.values().map(|entry| &entry.rows).chain([&rows]);
        if all.map(RecordBatch::get_array_memory_size).sum::<usize>() <= MAX_BYTES {
            entries.insert(
                table.oid,
                Entry {
                    catalog: Arc::downgrade(&ctx.catalog),
                    settings: Arc::clone(&ctx.settings),
                    rows,
                },
            );
        }
    }
}
