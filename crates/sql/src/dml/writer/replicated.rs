//! The writer's part in replication between clusters ([`crate::replicated`]): a write of a row changes its state, and a stream writes
//! rows as their states say.

use super::{Writer, values_at};
use crate::context::StatementContext;
use crate::dml::PreparedSet;
use crate::dml::prepared::{Incoming, Prepared};
use replication::Life;
use txn::Transaction;
use txn::kv::Key;
use types::{Datum, Result, Row, SqlState};

impl<'a> Writer<'a> {
    /// One that leaves states alone. Unless it is finished, foreign keys are the caller's matter.
    pub(crate) fn of_states(
        set: &'a PreparedSet,
        txn: &'a mut Transaction,
        ctx: &'a StatementContext,
    ) -> Writer<'a> {
        Writer {
            is_origin: false,
            ..Writer::new(set, txn, ctx)
        }
    }

    /// All rows of a transaction get its time, so that a conflict of two transactions has one winner in all of them.
    pub(super) async fn change_state(
        &mut self,
        prepared: &Prepared,
        old: Option<&Row>,
        new: Option<&Row>,
    ) -> Result<()> {
        let Some(states) = prepared.states.as_ref().filter(|_| self.is_origin) else {
            return Ok(());
        };
        let now_micros = u64::try_from(self.ctx.settings.transaction_micros).unwrap_or(0);
        let how = (now_micros, Life::Deleted);
        let policy = self.ctx.wait_policy();
        states.change(self.txn, policy, (old, new), how).await
    }

    /// Whether a row's nth foreign key holds; its parent is kept then.
    pub(crate) async fn has_parent(
        &mut self,
        child: &Prepared,
        number: usize,
        row: &[Datum],
    ) -> Result<bool> {
        let values = values_at(row, &child.outgoing[number].key.columns);
        match self.require_parent(child, number, &values).await {
            Err(error) if error.state == SqlState::FOREIGN_KEY_VIOLATION => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    /// The keys of the rows that refer to a row, which is locked.
    pub(crate) async fn children_of(
        &mut self,
        incoming: &Incoming,
        row: &[Datum],
    ) -> Result<Vec<Key>> {
        let values = values_at(row, &incoming.key.referenced_columns);
        if values.iter().any(Datum::is_null) {
            return Ok(Vec::new());
        }
        self.see_newest().await?;
        self.children(incoming, &values).await
    }
}
