//! The functions that tell the transaction's id and its snapshot, and what has become of another id.
//!
//! They may have to wait, and yet must bound the scans of indexes. So they are planned as stable routines are, whose values are
//! computed before a statement's first row. Their calls do not go through the session's queue.

use crate::catalog::descriptor::{ObjectId, PG_CATALOG_OID};
use crate::catalog::routines::Routine;
use crate::context::StatementContext;
use crate::routines::built_in::{Returns, routine};
use std::sync::{Arc, LazyLock};
use txn::ReadScope;
use types::packed::Value;
use types::packed::id_snapshot::{PG_SNAPSHOT, TXID_SNAPSHOT};
use types::packed::xid::{XID8, Xid8};
use types::routine::Volatility;
use types::{Datum, Result, SqlType, Timestamp};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tells {
    Id,
    IdIfAssigned,
    Snapshot,
    /// Of the id in its argument. It alone is volatile.
    Status,
}

/// PostgreSQL's object id, the name, and what it tells.
#[derive(Clone, Copy)]
pub(crate) struct IdFunction(ObjectId, &'static str, Tells);

const FUNCTIONS: [IdFunction; 8] = [
    IdFunction(2943, "txid_current", Tells::Id),
    IdFunction(2944, "txid_current_snapshot", Tells::Snapshot),
    IdFunction(3348, "txid_current_if_assigned", Tells::IdIfAssigned),
    IdFunction(3360, "txid_status", Tells::Status),
    IdFunction(5059, "pg_current_xact_id", Tells::Id),
    IdFunction(5060, "pg_current_xact_id_if_assigned", Tells::IdIfAssigned),
    IdFunction(5061, "pg_current_snapshot", Tells::Snapshot),
    IdFunction(5066, "pg_xact_status", Tells::Status),
];

pub(crate) static ALL: LazyLock<[Arc<Routine>; 8]> =
    LazyLock::new(|| FUNCTIONS.map(|it| Arc::new(it.routine())));

impl IdFunction {
    pub fn of(routine: &Routine) -> Option<IdFunction> {
        FUNCTIONS.iter().find(|it| it.0 == routine.oid).copied()
    }

    pub fn tells_id(self) -> bool {
        matches!(self.2, Tells::Id | Tells::IdIfAssigned)
    }

    /// Whether the rows that its own statement writes may change its value.
    pub fn follows_writes(self) -> bool {
        self.2 == Tells::IdIfAssigned
    }

    /// Its value, if that takes no waiting and has no effect.
    pub fn at_hand(self, ctx: &StatementContext) -> Option<Datum> {
        if !self.tells_id() {
            return None;
        }
        let own = ctx.effects.own_id()?;
        if let Some(id) = own.get() {
            return Some(self.id(id));
        }
        // In PostgreSQL a change gives a transaction its id.
        let has_written = own.has_changed_rows() || ctx.view.overlay.is_some();
        (self.2 == Tells::IdIfAssigned && !has_written).then_some(Datum::Null)
    }

    pub async fn call(self, ctx: StatementContext, arguments: Vec<Datum>) -> Result<Datum> {
        if let Some(value) = self.at_hand(&ctx) {
            return Ok(value);
        }
        let (instance, session) = ctx.effects.session()?;
        if self.tells_id() {
            return Ok(self.id(session.own_id.assign(&instance).await?));
        }
        if self.2 == Tells::Status {
            let id = match &arguments[0] {
                Datum::Null => return Ok(Datum::Null),
                Datum::Int8(id) => id.cast_unsigned(),
                id => Xid8::unpack(id)?.0,
            };
            let status = instance.transaction_status(id).await?;
            return Ok(status.map_or(Datum::Null, |it| Datum::Text(it.into())));
        }
        let at = match ctx.view.at {
            // The expression belongs to no statement that reads rows.
            Timestamp::ZERO => ctx.view.shards.read_timestamp(ReadScope::All).await?,
            at => at,
        };
        let mut snapshot = session.own_id.snapshot(&instance, at).await?;
        if self.is_older() {
            snapshot.kind = &TXID_SNAPSHOT;
        }
        Ok(snapshot.pack())
    }

    /// Of the spelling from before PostgreSQL 13, which has other types.
    fn is_older(self) -> bool {
        self.1.starts_with("txid_")
    }

    fn id(self, id: u64) -> Datum {
        match self.is_older() {
            true => Datum::Int8(id.cast_signed()),
            false => Xid8(id).pack(),
        }
    }

    fn routine(self) -> Routine {
        let (id, snapshot) = match self.is_older() {
            true => (SqlType::Int8, TXID_SNAPSHOT.sql_type()),
            false => (XID8.sql_type(), PG_SNAPSHOT.sql_type()),
        };
        let (inputs, returns, volatility) = match self.2 {
            Tells::Id | Tells::IdIfAssigned => (Vec::new(), id, Volatility::Stable),
            Tells::Snapshot => (Vec::new(), snapshot, Volatility::Stable),
            Tells::Status => (vec![("", id, None)], SqlType::Text, Volatility::Volatile),
        };
        Routine {
            schema: PG_CATALOG_OID,
            body: self.1.into(),
            volatility,
            strict: true,
            ..routine(self.0, self.1, inputs, Returns::Value(returns))
        }
    }
}
