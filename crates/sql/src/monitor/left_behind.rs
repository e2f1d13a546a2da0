//! What outlives its session and waits for a client that may never come back: prepared transactions, and replication slots.

use super::advice::{long_transaction_micros, period, row};
use crate::context::StatementContext;
use crate::functions::text_format::quote_literal;
use crate::instance::Instance;
use crate::streams::slots::{self, Slot};
use types::{Result, Row, Timestamp};

/// For metrics.
pub struct LeftBehind {
    /// When the oldest prepared transaction was prepared; Unix microseconds.
    pub prepared_micros: Option<i64>,
    /// Without the temporary ones.
    pub slots: Vec<SlotStanding>,
}

pub struct SlotStanding {
    pub database: String,
    pub name: String,
    /// The moment up to which its client has confirmed all changes; Unix microseconds.
    pub confirmed_micros: i64,
}

impl Instance {
    /// Of all databases.
    pub async fn left_behind(&self) -> Result<LeftBehind> {
        let shards = self.coordinator.shards();
        let prepared = txn::two_phase::all(&**shards).await?;
        let (slots, catalog) = (slots::all(shards).await?, self.catalog.current());
        let standing = |slot: Slot| {
            Some(SlotStanding {
                database: catalog.database(slot.database)?.name.clone(),
                confirmed_micros: Timestamp(slot.confirmed).millis() as i64 * 1000,
                name: slot.name,
            })
        };
        let lasting = slots.into_iter().filter(|it| !it.temporary);
        Ok(LeftBehind {
            prepared_micros: prepared.iter().map(|it| it.1.origin.unix_micros).min(),
            slots: lasting.filter_map(standing).collect(),
        })
    }
}

/// Rows of `phantom.insights`.
pub(super) async fn insights(ctx: &StatementContext) -> Result<Vec<Row>> {
    let (shards, database) = (&ctx.view.shards, ctx.settings.authority.database);
    let mut rows = Vec::new();
    for (gid, record) in txn::two_phase::all(&**shards).await? {
        let age = (ctx.env.clock.wall_micros() - record.origin.unix_micros).max(0);
        let is_old = long_transaction_micros(ctx).is_some_and(|long| age >= long);
        if is_old && record.origin.database == database {
            let finding = format!(
                "Role \"{}\" prepared it {} ago, and it keeps its locks. Find out from its coordinator whether to COMMIT PREPARED or ROLLBACK PREPARED.",
                ctx.catalog.role_text(record.origin.owner),
                period(age),
            );
            rows.push(row("old prepared transaction", &gid, &finding, None));
        }
    }
    for slot in slots::all(shards).await? {
        if slot.database == database
            && !slot.temporary
            && !slots::is_kept(shards, Timestamp(slot.confirmed)).await?
        {
            let finding = "Its client is further behind than --gc-ttl, so the changes that it lacks are gone. The client needs a new slot and a new copy of its tables.";
            let name = quote_literal(&slot.name);
            let statement = format!("SELECT pg_drop_replication_slot({name})");
            rows.push(row("lost slot", &slot.name, finding, Some(&statement)));
        }
    }
    Ok(rows)
}
