//! What applications ask all day, written as an ORM would: joins, pages, subqueries and sums over a few rows of a shop.

use crate::peer::connect;
use anyhow::{Context, Result};

/// Numbers of orders, and their names.
pub const SIZES: [(u32, &str); 2] = [(200_000, "shop 200k"), (5_000_000, "shop 5M")];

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
            self.sql
        )
    }

    /// Makes its shop, in the place of any other.
    pub async fn prepare(&self, dsn: &str) -> Result<()> {
        let session = connect(dsn).await?;
        for sql in include_str!("shop/schema.sql")
            .replace(":orders", &self.size.0.to_string())
            .split_terminator(";\n")
        {
            session
                .batch_execute(sql)
                .await
                .with_context(|| sql.to_owned())?;
        }
        Ok(())
    }
}
