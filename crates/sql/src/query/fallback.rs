//! A query that fails in DataFusion is tried on the row executor (decision 81).
//!
//! DataFusion computes an expression for rows that PostgreSQL never shows it: those of a batch beyond a LIMIT, and all rows on
//! both sides of a subquery that it has made a join of. So `body::int` may fail for a row that the query does not need. The row
//! executor runs a subquery when it is needed, and its outcome counts.
//!
//! **Guarantee:** both run at one snapshot, and no row or effect comes twice.

use super::apart::Rows;
use super::planner::AnalyzedQuery;
use super::runtime::Runtime;
use crate::context::{ExprSettings, StatementContext};
use crate::functions::Volatility;
use crate::response::{RowChunk, RowSource};
use crate::rows::{Executor, Outcome};
use futures::StreamExt;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState};

/// Whether the row executor may have an answer where DataFusion has this error, and may run the query once more.
pub(super) fn applies(error: &Error, query: &AnalyzedQuery, context: &StatementContext) -> bool {
    let is_of_data = error.state.as_str().starts_with("22");
    let may_be_avoided = is_of_data
        || matches!(
            error.state,
            SqlState::CARDINALITY_VIOLATION
                | SqlState::FEATURE_NOT_SUPPORTED
                | SqlState::INTERNAL_ERROR
        );
    let is_repeatable = query.volatility != Volatility::Volatile
        && !query.has_effects
        && context.queue.is_none()
        && !context.parts.as_ref().is_some_and(|it| it.keeps_rows());
    may_be_avoided
        && is_repeatable
        && context.settings.executor == Executor::Auto
        && context.cancel.check().is_ok()
}

impl Runtime {
    /// Gives an empty chunk and then the query's rows, or fails with `error` if the row executor cannot run it.
    pub(super) async fn fall_back(
        &self,
        error: Error,
        query: &AnalyzedQuery,
        params: &[Datum],
        context: &StatementContext,
        rows: &Rows,
    ) -> Result<()> {
        let context = StatementContext {
            settings: Arc::new(ExprSettings {
                executor: Executor::Rows,
                ..ExprSettings::clone(&context.settings)
            }),
            ..context.clone()
        };
        let Outcome::Rows(source) = query.by_rows(params, &context, self).run().await? else {
            return Err(error);
        };
        tracing::debug!(%error, "the row executor answers a query that has failed in DataFusion");
        if let Some(profile) = &context.profile {
            profile.note_query(query, |it| {
                (it.has_fallen_back, it.batch_steps) = (true, None)
            });
        }
        rows.give(RowChunk::Rows(Vec::new())).await?;
        match source {
            RowSource::Ready(all) => rows.give(RowChunk::Rows(all)).await,
            RowSource::Stream(mut chunks) => {
                while let Some(chunk) = chunks.next().await {
                    rows.give(chunk?).await?;
                }
                Ok(())
            }
        }
    }
}
