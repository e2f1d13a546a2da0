//! Rows that are computed only when their reader asks for them ([`AnalyzedQuery::turns`]).
//!
//! An INSERT writes each row before the calls of the next one are made, and a query that locks rows makes no calls behind its LIMIT.

use super::attempts::Attempts;
use super::choice::Kept;
use super::run::reads::Reads;
use super::run::{Answer, Flow, Given, Limits, Stop};
use crate::explain::Measured;
use crate::query::{AnalyzedQuery, KeptRows};
use crate::response::{RowChunk, RowSource};
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::Poll;
use types::{Error, Row};

/// Where an execution leaves a row, and its counts so far.
#[derive(Default)]
pub(super) struct Turns(Mutex<Option<(Row, Vec<Measured>)>>);

impl Turns {
    /// Returns when the next row is asked for.
    pub async fn give(&self, row: Row, measured: &[Measured]) {
        *self.0.lock() = Some((row, measured.to_vec()));
        futures::pending!()
    }
}

/// Runs a plan up to its first row: until then it may be given up.
pub(super) async fn start(
    query: &AnalyzedQuery,
    kept: Arc<Kept>,
    given: &Given<'_>,
    mut reads: Reads,
    limits: Limits,
) -> Flow<Answer> {
    let (ctx, work) = (given.ctx.clone(), kept.expected());
    let (params, catalogs) = (given.params.to_vec(), given.catalogs.to_vec());
    let (turns, rows) = (Arc::new(Turns::default()), query.turns);
    let own = Arc::clone(&turns);
    let run = async move {
        let given = Given {
            ctx: &ctx,
            params: &params,
            catalogs: &catalogs,
            rows: rows.unwrap_or(usize::MAX),
        };
        let attempts = Attempts::new(&kept, given, &mut reads, limits);
        attempts.run(true, Some(&own)).await
    };
    let mut run = Some(run.boxed());
    let mut steps = stream::poll_fn(move |cx| match run.as_mut().map(|it| it.poll_unpin(cx)) {
        None => Poll::Ready(None),
        Some(Poll::Ready(end)) => {
            run = None;
            Poll::Ready(Some(end.map(|it| (Vec::new(), it.measured))))
        }
        Some(Poll::Pending) => match turns.0.lock().take() {
            Some((row, measured)) => Poll::Ready(Some(Ok((vec![row], measured)))),
            None => Poll::Pending,
        },
    });
    let (first, measured) = steps.next().await.expect("a run has an end")?;
    let explained = (given.ctx.profile.clone()).map(|it| (it, query.clone()));
    let later = steps.map(move |step| match step {
        Ok((rows, measured)) => {
            if let Some((profile, query)) = &explained {
                profile.note_query(query, |it| {
                    it.choice = it.choice.take().map(|it| it.with_counts(measured))
                });
            }
            Ok(RowChunk::Rows(rows))
        }
        Err(Stop::Failed(error)) => Err(error),
        Err(_) => Err(Error::internal("a query was given up after its first row")),
    });
    let all = stream::iter([Ok(RowChunk::Rows(first))]).chain(later);
    Ok(Answer {
        rows: Vec::new(),
        memory: KeptRows::default(),
        source: Some(RowSource::Stream(all.boxed())),
        work,
        measured,
        exchanges: 0,
    })
}
