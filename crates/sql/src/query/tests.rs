//! Queries end to end over a store in memory.

#![allow(
    clippy::disallowed_methods,
    reason = "a test's thread is its own, and may wait"
)]

mod clauses;
mod errors;
mod expressions;
mod subqueries;

use super::{AnalyzedQuery, Planner, Runtime};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{
    Column, Database, Descriptor, FIRST_USER_OBJECT_ID, PRIMARY_INDEX_ID, PrimaryKey, Schema, Table,
};
use crate::context::{CancelToken, ExprSettings, ReadView, SessionContext, StatementContext};
use crate::functions::Registry;
use crate::response::{RowChunk, RowSource};
use crate::test_effects::FixedEffects;
use bytes::Bytes;
use futures::StreamExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::{Key, Value};
use txn::testing::{MapShards, still_env};
use types::{Datum, Error, Result, RowLayout, SqlType, Timestamp};

const DATABASE: u32 = 5;
const PUBLIC: u32 = 2200;
/// 2024-05-06 07:08:09 UTC.
const NOW: i64 = 1_714_979_289_000_000;

/// A database with a few tables.
pub(super) struct World {
    catalog: Arc<Catalog>,
    registry: Arc<Registry>,
    settings: Arc<ExprSettings>,
    memory: Arc<MapShards>,
    runtime: Runtime,
    tokio: tokio::runtime::Runtime,
    /// What did not hold; told together at the end.
    failures: parking_lot::Mutex<Vec<String>>,
}

impl Drop for World {
    fn drop(&mut self) {
        let failures = self.failures.lock();
        if !failures.is_empty() && !std::thread::panicking() {
            panic!("{}", failures.join("\n"));
        }
    }
}

/// Name, columns as name and type, rows in text form.
pub type TestTable<'a> = (
    &'a str,
    &'a [(&'a str, &'a str)],
    &'a [&'a [Option<&'a str>]],
);

impl World {
    /// `tables`: name, columns with the primary key's first if `keyed`, rows in text form.
    pub fn new(tables: &[TestTable]) -> World {
        let mut catalog = Catalog::default();
        catalog.put(Descriptor::Database(Database {
            locale: Default::default(),
            oid: DATABASE,
            name: "phantom".into(),
            owner: 10,
            grants: Default::default(),
            comment: None,
            template: false,
            extensions: Default::default(),
            collations: Vec::new(),
            lesser: Vec::new(),
            publications: Vec::new(),
            replication_factor: None,
            regions: Default::default(),
            connection_limit: None,
            refuses_connections: false,
        }));
        catalog.put(Descriptor::Schema(Schema {
            oid: PUBLIC,
            database: DATABASE,
            name: "public".into(),
            owner: 10,
            grants: Default::default(),
            comment: None,
        }));
        let mut stored: BTreeMap<Key, Value> = BTreeMap::new();
        for (index, (name, columns, rows)) in tables.iter().enumerate() {
            let oid = FIRST_USER_OBJECT_ID + index as u32 * 10;
            let columns: Vec<Column> = columns
                .iter()
                .map(|(name, ty)| Column::new(*name, SqlType::parse(ty).expect("type")))
                .collect();
            let types: Vec<SqlType> = columns.iter().map(|c| c.sql_type.clone()).collect();
            let layout = RowLayout::new(&types);
            let prefix = types::key::index_prefix(oid, PRIMARY_INDEX_ID);
            for row in rows.iter() {
                let row: Vec<Datum> = row
                    .iter()
                    .zip(&types)
                    .map(|(text, ty)| match text {
                        Some(text) => {
                            Datum::parse_text(text, ty, &Default::default()).expect("value")
                        }
                        None => Datum::Null,
                    })
                    .collect();
                let mut key = prefix.to_vec();
                types::key::encode(&mut key, &row[0], false, false);
                let mut value = Vec::new();
                layout.encode(&row, &mut value).expect("row");
                stored.insert(key.into(), Bytes::from(value));
            }
            let mut table = Table {
                oid,
                database: DATABASE,
                schema: PUBLIC,
                name: (*name).into(),
                data_id: oid,
                columns,
                owner: 10,
                version: 1,
                next_index_id: 2,
                ..Table::default()
            };
            table.primary_key = Some(PrimaryKey {
                oid: oid + 1,
                constraint_oid: oid + 2,
                name: format!("{name}_pkey"),
                columns: vec![0],
            });
            catalog.put(Descriptor::Table(table));
        }
        World {
            catalog: Arc::new(catalog),
            registry: Arc::clone(Registry::built_in()),
            settings: Arc::new(ExprSettings {
                is_replica: false,
                region: None,
                executor: crate::rows::Executor::DataFusion,
                time_zone: "UTC".into(),
                style: Default::default(),
                user: "phantom".into(),
                session_user: "phantom".into(),
                authority: crate::access::Authority::SYSTEM,
                database: "phantom".into(),
                search_path: vec!["public".to_string()].into(),
                application_name: "".into(),
                backend_pid: 1,
                transaction_micros: NOW,
                statement_micros: NOW,
            }),
            memory: Arc::new(MapShards::with_rows(stored, Timestamp::from_millis(1))),
            runtime: Runtime::new(256 << 20, 64 << 20, 2).expect("runtime"),
            tokio: tokio::runtime::Builder::new_current_thread()
                .build()
                .expect("tokio"),
            failures: Default::default(),
        }
    }

    pub fn analyze(&self, sql: &str) -> Result<AnalyzedQuery> {
        let virtual_tables = crate::pg_catalog::virtual_tables();
        let planner = Planner {
            catalog: &self.catalog,
            database: DATABASE,
            settings: &self.settings,
            registry: &self.registry,
            virtual_tables: &virtual_tables,
            surrounding: Default::default(),
        };
        planner.query(&super::select::parse_query(sql)?, &[])
    }

    pub fn context(&self) -> StatementContext {
        StatementContext {
            view: ReadView::committed(self.memory.clone(), Timestamp::from_millis(2)),
            settings: self.settings.clone(),
            session: Arc::new(SessionContext {
                catalog: self.catalog.clone(),
                cancel: CancelToken::default(),
                env: still_env(NOW, 4),
                effects: Arc::new(FixedEffects),
                lock_timeout_nanos: None,
                row_ids: Arc::default(),
                large_values: Default::default(),
            }),
            read_only: false,
            parts: None,
            constraints: None,
            calls: None,
            queue: None,
            profile: None,
        }
    }

    /// Column names and rows in text form, columns separated by `|`, NULL as nothing.
    pub fn rows_with(&self, sql: &str, params: &[Datum]) -> Result<Vec<String>> {
        let query = self.analyze(sql)?;
        self.tokio.block_on(async {
            let set = self.runtime.execute(&query, params, self.context()).await?;
            let RowSource::Stream(mut stream) = set.rows else {
                return Err(Error::internal("rows at once"));
            };
            let mut lines = Vec::new();
            while let Some(chunk) = stream.next().await {
                let RowChunk::Batch(batch) = chunk? else {
                    continue;
                };
                for row in 0..batch.num_rows() {
                    let mut cells = Vec::new();
                    for (array, column) in batch.columns().iter().zip(set.columns.iter()) {
                        let datum = crate::arrow_bridge::datum_at(array, row, &column.sql_type)?;
                        cells.push(datum.to_text(&column.sql_type, &Default::default()));
                    }
                    lines.push(cells.join("|"));
                }
            }
            Ok(lines)
        })
    }

    pub fn rows(&self, sql: &str) -> Result<Vec<String>> {
        self.rows_with(sql, &[])
    }

    pub fn names(&self, sql: &str) -> Vec<String> {
        let query = self.analyze(sql).unwrap_or_else(|e| panic!("{sql}: {e}"));
        query.columns.iter().map(|c| c.name.clone()).collect()
    }

    pub fn types(&self, sql: &str) -> Vec<String> {
        let query = self.analyze(sql).unwrap_or_else(|e| panic!("{sql}: {e}"));
        query.columns.iter().map(|c| c.sql_type.name()).collect()
    }
}

fn shop() -> World {
    World::new(&[
        (
            "t",
            &[
                ("id", "int4"),
                ("a", "int4"),
                ("b", "text"),
                ("n", "numeric(10,2)"),
                ("d", "date"),
            ],
            &[
                &[
                    Some("1"),
                    Some("10"),
                    Some("one"),
                    Some("1.50"),
                    Some("2024-01-01"),
                ],
                &[
                    Some("2"),
                    Some("20"),
                    Some("two"),
                    Some("2.25"),
                    Some("2024-02-01"),
                ],
                &[Some("3"), None, None, None, None],
                &[
                    Some("4"),
                    Some("10"),
                    Some("four"),
                    Some("-4.00"),
                    Some("2023-12-31"),
                ],
            ],
        ),
        (
            "u",
            &[("id", "int8"), ("t_id", "int4"), ("x", "float8")],
            &[
                &[Some("1"), Some("1"), Some("0.5")],
                &[Some("2"), Some("1"), Some("1.5")],
                &[Some("3"), Some("2"), None],
                &[Some("4"), None, Some("9")],
            ],
        ),
    ])
}

fn check(world: &World, sql: &str, expected: &[&str]) {
    let problem = match world.rows(sql) {
        Ok(rows) if rows == expected => return,
        Ok(rows) => format!("{sql}\n    gave     {rows:?}\n    expected {expected:?}"),
        Err(error) => format!("{sql}\n    failed: {error}"),
    };
    world.failures.lock().push(problem);
}

fn fails(world: &World, sql: &str, state: &str, message: &str) {
    let problem = match world.rows(sql) {
        Ok(rows) => format!("{sql}\n    gave {rows:?}"),
        Err(error) if error.state.as_str() == state && error.message == message => return,
        Err(error) => format!("{sql}\n    failed: {error}\n    expected {state} {message}"),
    };
    world.failures.lock().push(problem);
}
