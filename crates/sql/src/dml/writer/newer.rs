//! A statement that goes on at a newer snapshot.
//!
//! At READ COMMITTED a change looks for its rows again if one has gone or changed while it waited. It may then find rows that its
//! first snapshot does not have. Judged or filled by what was read at that snapshot, they would be deleted or overwritten wrongly. So
//! either all that the statement reads moves on with the search, or such rows are left alone, as PostgreSQL leaves them.

use super::Writer;
use crate::context::StatementContext;
use std::sync::OnceLock;
use types::Result;

/// Keeps the contexts that a [`Writer`] goes on with: one for each newer snapshot, so no more than the statement has restarts.
#[derive(Default)]
pub struct NewerContexts(OnceLock<Box<(StatementContext, NewerContexts)>>);

impl NewerContexts {
    pub fn last(&self) -> Option<&StatementContext> {
        let (ctx, later) = &**self.0.get()?;
        later.last().or(Some(ctx))
    }
}

impl Writer<'_> {
    /// Its context at the transaction's snapshot, which may have been raised.
    pub fn newest_context(&self) -> Result<StatementContext> {
        let mut ctx = self.ctx.clone();
        ctx.view.at = self.txn.read_timestamp()?;
        Ok(ctx)
    }

    /// From now on assignments, policies and RETURNING read by `ctx`.
    pub fn go_on_with(&mut self, ctx: StatementContext) {
        if let Some(newer) = self.newer {
            let kept = || Box::new((ctx, NewerContexts::default()));
            let (ctx, later) = &**newer.0.get_or_init(kept);
            (self.ctx, self.newer) = (ctx, Some(later));
        }
    }
}
