//! What applications ask all day, written as an ORM would: joins, pages, subqueries and sums over a few rows of a shop.

use super::pgbench::{self, At, Mode, Run, Script};
use crate::peer::connect;
use anyhow::{Context, Result};
use std::path::Path;

/// Numbers of orders, and their names.
pub const SIZES: [(u32, &str); 2] = [(200_000, "shop 200k"), (5_000_000, "shop 5M")];

/// For so many orders each query runs a second before any is measured.
const WARMED_ORDERS: u32 = 2_000_000;

#[derive(Clone, Copy, Debug)]
pub struct Query {
    pub size: (u32, &'static str),
    pub name: &'static str,
    sql: &'static str,
}

pub fn queries(size: (u32, &'static str)) -> impl Iterator<Item = Query> {
    let named = include_str!("shop/queries.sql")
        .split("-- ")
        .filter_map(|part| part.split_once('\n'));
    named.map(move |(name, sql)| Query { size, name, sql })
}

impl Query {
    /// For pgbench.
    pub fn script(&self) -> String {
        let orders = self.size.0;
        format!(
            "\\set order random(1, {orders})\n\\set customer random(1, {})\n{}",
            orders / 10,
            in_schema(self.sql, orders)
        )
    }

    /// If not, a server has nothing left to do for it a moment after it was sent.
    pub fn writes(&self) -> bool {
        self.sql.starts_with("INSERT") || self.sql.starts_with("UPDATE")
    }
}

/// Each size has a schema of its own.
fn in_schema(sql: &str, orders: u32) -> String {
    sql.replace(" shop", &format!(" shop_{orders}"))
}

/// Makes a shop, in the place of any other of its size.
pub async fn fill(dsn: &str, orders: u32) -> Result<()> {
    let session = connect(dsn).await?;
    let statements = include_str!("shop/schema.sql").replace(":orders", &orders.to_string());
    for sql in in_schema(&statements, orders).split_terminator(";\n") {
        let done = session.batch_execute(sql).await;
        done.with_context(|| sql.to_owned())?;
    }
    Ok(())
}

/// Fills the server's caches, so that a figure does not depend on which queries ran before it.
pub fn warm_up(tools: &Path, at: &At, size: (u32, &'static str)) -> Result<()> {
    for query in queries(size).filter(|query| !query.writes()) {
        let run = Run {
            script: Script::Shop(query),
            mode: Mode::Prepared,
            clients: 1,
        };
        pgbench::run(tools, at, run, size.0.div_ceil(WARMED_ORDERS))?;
    }
    Ok(())
}
