//! One terminal: the five transactions (clause 2), in their mix, over one connection.

use std::collections::HashMap;
use std::ops::AddAssign;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Error, Row, Statement};

use crate::peer::{Session, connect, describe, sqlstate};

const DISTRICTS: i32 = 10;
const CUSTOMERS: i32 = 3000;
const ITEMS: i32 = 100_000;
const NAME_PARTS: [&str; 10] = [
    "BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING",
];
/// A transaction that takes longer, with all its attempts, has failed.
const LIMIT: Duration = Duration::from_secs(30);
/// `C` of the specification's uneven draw.
const C: i32 = 123;

/// What terminals have done.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub transactions: u64,
    pub new_orders: u64,
    /// Attempts that ended with 40001 or 40P01.
    pub again: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.transactions += other.transactions;
        self.new_orders += other.new_orders;
        self.again += other.again;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    NewOrder,
    Payment,
    OrderStatus,
    Delivery,
    StockLevel,
}

struct Line {
    item: i32,
    supplier: i32,
    quantity: i32,
}

pub struct Terminal {
    session: Session,
    statements: HashMap<&'static str, Statement>,
    rng: SmallRng,
    /// `None`: it serves all warehouses.
    home: Option<i32>,
    /// Of the present transaction.
    warehouse: i32,
    warehouses: i32,
}

type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

impl Terminal {
    pub async fn open(
        dsn: &str,
        home: Option<i32>,
        warehouses: i32,
        seed: u64,
    ) -> Result<Terminal> {
        Ok(Terminal {
            session: connect(dsn).await?,
            statements: HashMap::new(),
            rng: SmallRng::seed_from_u64(seed),
            home,
            warehouse: 1,
            warehouses,
        })
    }

    pub async fn work_until(mut self, deadline: Instant) -> Result<Counts> {
        let mut counts = Counts::default();
        while Instant::now() < deadline {
            self.warehouse = self
                .home
                .unwrap_or_else(|| self.rng.random_range(1..=self.warehouses));
            let kind = match self.rng.random_range(0..100) {
                0..45 => Kind::NewOrder,
                45..88 => Kind::Payment,
                88..92 => Kind::OrderStatus,
                92..96 => Kind::Delivery,
                _ => Kind::StockLevel,
            };
            let done = tokio::time::timeout(LIMIT, self.until_done(kind, &mut counts.again));
            let committed = done
                .await
                .with_context(|| format!("{kind:?} took too long"))??;
            counts.transactions += 1;
            counts.new_orders += u64::from(committed && kind == Kind::NewOrder);
        }
        Ok(counts)
    }

    /// `false`: it rolled itself back, as one new order in a hundred does.
    async fn until_done(&mut self, kind: Kind, again: &mut u64) -> Result<bool> {
        loop {
            let error = match self.attempt(kind).await {
                Ok(committed) => return Ok(committed),
                Err(error) => error,
            };
            let state = sqlstate(&error).unwrap_or_default();
            if !["40001", "40P01"].contains(&state) {
                return Err(anyhow!("{kind:?}: {}", describe(&error)));
            }
            *again += 1;
            self.session.batch_execute("ROLLBACK").await?;
        }
    }

    async fn attempt(&mut self, kind: Kind) -> Result<bool, Error> {
        self.session.batch_execute("BEGIN").await?;
        let commits = match kind {
            Kind::NewOrder => self.new_order().await?,
            Kind::Payment => self.payment().await?,
            Kind::OrderStatus => self.order_status().await?,
            Kind::Delivery => self.delivery().await?,
            Kind::StockLevel => self.stock_level().await?,
        };
        let end = if commits { "COMMIT" } else { "ROLLBACK" };
        self.session.batch_execute(end).await?;
        Ok(commits)
    }

    async fn query(&mut self, sql: &'static str, with: Parameters<'_>) -> Result<Vec<Row>, Error> {
        let statement = match self.statements.get(sql) {
            Some(statement) => statement.clone(),
            None => {
                let statement = self.session.prepare(sql).await?;
                self.statements.insert(sql, statement.clone());
                statement
            }
        };
        self.session.query(&statement, with).await
    }

    /// The specification's uneven draw (clause 2.1.6).
    fn uneven(&mut self, a: i32, from: i32, to: i32) -> i32 {
        let mixed = self.rng.random_range(0..=a) | self.rng.random_range(from..=to);
        (mixed + C) % (to - from + 1) + from
    }

    fn district(&mut self) -> i32 {
        self.rng.random_range(1..=DISTRICTS)
    }

    /// With this chance in a hundred, a warehouse that is not the terminal's.
    fn warehouse_or_other(&mut self, chance: i32) -> i32 {
        if self.warehouses == 1 || self.rng.random_range(0..100) >= chance {
            return self.warehouse;
        }
        let other = self.rng.random_range(1..self.warehouses);
        other + i32::from(other >= self.warehouse)
    }

    fn lines(&mut self) -> Vec<Line> {
        let count = self.rng.random_range(5..=15);
        let line = |_| Line {
            item: self.uneven(8191, 1, ITEMS),
            supplier: self.warehouse_or_other(1),
            quantity: self.rng.random_range(1..=10),
        };
        let mut lines: Vec<Line> = (0..count).map(line).collect();
        // Rows of the stock are locked in one order, so that orders do not wait for each other in a circle.
        lines.sort_by_key(|line| (line.supplier, line.item));
        lines
    }

    async fn new_order(&mut self) -> Result<bool, Error> {
        let (warehouse, district) = (self.warehouse, self.district());
        let customer = self.uneven(1023, 1, CUSTOMERS);
        let mut lines = self.lines();
        if self.rng.random_range(0..100) == 0 {
            // An item that does not exist.
            lines.last_mut().expect("an order has lines").item = ITEMS + 1;
        }
        self.query(
            "SELECT c_discount::float8, c_last, c_credit, w_tax::float8 FROM customer, warehouse
             WHERE w_id = $1 AND c_w_id = $1 AND c_d_id = $2 AND c_id = $3",
            &[&warehouse, &district, &customer],
        )
        .await?;
        let order: i32 = self
            .query(
                "UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_w_id = $1 AND d_id = $2 RETURNING d_next_o_id - 1",
                &[&warehouse, &district],
            )
            .await?[0]
            .get(0);
        let count = lines.len() as i32;
        let all_local = i32::from(lines.iter().all(|line| line.supplier == warehouse));
        self.query(
            "INSERT INTO orders (o_w_id, o_d_id, o_id, o_c_id, o_entry_d, o_ol_cnt, o_all_local) VALUES ($1, $2, $3, $4, now(), $5, $6)",
            &[&warehouse, &district, &order, &customer, &count, &all_local],
        )
        .await?;
        self.query(
            "INSERT INTO new_order VALUES ($1, $2, $3)",
            &[&warehouse, &district, &order],
        )
        .await?;
        for (number, line) in lines.iter().enumerate() {
            let price = self
                .query(
                    "SELECT i_price::float8 FROM item WHERE i_id = $1",
                    &[&line.item],
                )
                .await?;
            let Some(price) = price.first().map(|row| row.get::<_, f64>(0)) else {
                return Ok(false);
            };
            let remote = i32::from(line.supplier != warehouse);
            let info: String = self
                .query(
                    "UPDATE stock SET s_quantity = CASE WHEN s_quantity >= $3 + 10 THEN s_quantity - $3 ELSE s_quantity - $3 + 91 END,
                     s_ytd = s_ytd + $3, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + $4
                     WHERE s_w_id = $1 AND s_i_id = $2 RETURNING s_dist",
                    &[&line.supplier, &line.item, &line.quantity, &remote],
                )
                .await?[0]
                .get(0);
            let amount = price * f64::from(line.quantity);
            self.query(
                "INSERT INTO order_line VALUES ($1, $2, $3, $4, $5, $6, NULL, $7, $8::float8::numeric(6, 2), $9)",
                &[&warehouse, &district, &order, &(number as i32 + 1), &line.item, &line.supplier, &line.quantity, &amount, &info],
            )
            .await?;
        }
        Ok(true)
    }

    /// A customer by number, or the middle one of those with a name.
    async fn customer(&mut self, warehouse: i32, district: i32) -> Result<i32, Error> {
        if self.rng.random_range(0..100) >= 60 {
            return Ok(self.uneven(1023, 1, CUSTOMERS));
        }
        let name = self.uneven(255, 0, 999) as usize;
        let name: String = [name / 100, name / 10 % 10, name % 10]
            .iter()
            .map(|part| NAME_PARTS[*part])
            .collect();
        let same = self
            .query(
                "SELECT c_id FROM customer WHERE c_w_id = $1 AND c_d_id = $2 AND c_last = $3 ORDER BY c_first",
                &[&warehouse, &district, &name],
            )
            .await?;
        Ok(same[same.len() / 2].get(0))
    }

    async fn payment(&mut self) -> Result<bool, Error> {
        let (warehouse, district) = (self.warehouse, self.district());
        let theirs = self.warehouse_or_other(15);
        let their_district = if theirs == warehouse {
            district
        } else {
            self.district()
        };
        let amount = f64::from(self.rng.random_range(100..=500_000)) / 100.0;
        self.query(
            "UPDATE warehouse SET w_ytd = w_ytd + $2::float8::numeric(12, 2) WHERE w_id = $1 RETURNING w_name",
            &[&warehouse, &amount],
        )
        .await?;
        self.query(
            "UPDATE district SET d_ytd = d_ytd + $3::float8::numeric(12, 2) WHERE d_w_id = $1 AND d_id = $2 RETURNING d_name",
            &[&warehouse, &district, &amount],
        )
        .await?;
        let customer = self.customer(theirs, their_district).await?;
        self.query(
            "UPDATE customer SET c_balance = c_balance - $4::float8::numeric(12, 2), c_ytd_payment = c_ytd_payment + $4::float8::numeric(12, 2),
             c_payment_cnt = c_payment_cnt + 1,
             c_data = CASE WHEN c_credit = 'BC' THEN left(c_id || ' ' || $4::float8 || ' ' || c_data, 500) ELSE c_data END
             WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3 RETURNING c_first, c_last, c_credit, c_balance::float8",
            &[&theirs, &their_district, &customer, &amount],
        )
        .await?;
        self.query(
            "INSERT INTO history (h_c_id, h_c_d_id, h_c_w_id, h_d_id, h_w_id, h_date, h_amount, h_data)
             VALUES ($1, $2, $3, $4, $5, now(), $6::float8::numeric(6, 2), 'payment')",
            &[&customer, &their_district, &theirs, &district, &warehouse, &amount],
        )
        .await?;
        Ok(true)
    }

    async fn order_status(&mut self) -> Result<bool, Error> {
        let (warehouse, district) = (self.warehouse, self.district());
        let customer = self.customer(warehouse, district).await?;
        let last = self
            .query(
                "SELECT o_id, o_carrier_id FROM orders WHERE o_w_id = $1 AND o_d_id = $2 AND o_c_id = $3 ORDER BY o_id DESC LIMIT 1",
                &[&warehouse, &district, &customer],
            )
            .await?;
        let order: i32 = last[0].get(0);
        self.query(
            "SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount::float8, ol_delivery_d::text FROM order_line
             WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3",
            &[&warehouse, &district, &order],
        )
        .await?;
        Ok(true)
    }

    async fn delivery(&mut self) -> Result<bool, Error> {
        let warehouse = self.warehouse;
        let carrier = self.rng.random_range(1..=10);
        for district in 1..=DISTRICTS {
            let oldest = self
                .query(
                    "SELECT no_o_id FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 ORDER BY no_o_id LIMIT 1 FOR UPDATE",
                    &[&warehouse, &district],
                )
                .await?;
            let Some(order) = oldest.first().map(|row| row.get::<_, i32>(0)) else {
                continue;
            };
            self.query(
                "DELETE FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 AND no_o_id = $3",
                &[&warehouse, &district, &order],
            )
            .await?;
            let customer: i32 = self
                .query(
                    "UPDATE orders SET o_carrier_id = $4 WHERE o_w_id = $1 AND o_d_id = $2 AND o_id = $3 RETURNING o_c_id",
                    &[&warehouse, &district, &order, &carrier],
                )
                .await?[0]
                .get(0);
            let lines = self
                .query(
                    "UPDATE order_line SET ol_delivery_d = now() WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3 RETURNING ol_amount::float8",
                    &[&warehouse, &district, &order],
                )
                .await?;
            let sum: f64 = lines.iter().map(|row| row.get::<_, f64>(0)).sum();
            self.query(
                "UPDATE customer SET c_balance = c_balance + $4::float8::numeric(12, 2), c_delivery_cnt = c_delivery_cnt + 1
                 WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3",
                &[&warehouse, &district, &customer, &sum],
            )
            .await?;
        }
        Ok(true)
    }

    async fn stock_level(&mut self) -> Result<bool, Error> {
        let (warehouse, district) = (self.warehouse, self.district());
        let threshold = self.rng.random_range(10..=20);
        self.query(
            "SELECT count(DISTINCT s_i_id) FROM district, order_line, stock
             WHERE d_w_id = $1 AND d_id = $2 AND ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id < d_next_o_id AND ol_o_id >= d_next_o_id - 20
               AND s_w_id = $1 AND s_i_id = ol_i_id AND s_quantity < $3",
            &[&warehouse, &district, &threshold],
        )
        .await?;
        Ok(true)
    }
}
