//! The statements of one request, run as a simple query of the wire protocol is, and their answers as JSON.
//!
//! Two tasks take part. The session's may compute for long and move to other threads. The other one watches the clock
//! and the client, and cancels the first. That one is never dropped in the middle, since it may be committing.

use crate::compute::{self, Compute};
use crate::wire::limits::LONG_MESSAGE_BYTES;
use futures::StreamExt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sql::cancel::CancelToken;
use sql::response::{Response, RowChunk, RowSet, RowSource, TransactionStatus};
use sql::session::Session;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use types::{Error, Result, SqlState};

/// Most rows of one result: more than a browser draws well.
const MAX_ROWS: usize = 10_000;
/// About the most bytes of all rows and notices of an answer.
const MAX_ANSWER_BYTES: usize = 8 << 20;
/// What a value or a column counts beside its text, in bytes.
const CELL_BYTES: usize = 24;
/// A longer value is cut, in bytes.
const MAX_VALUE_BYTES: usize = 256 << 10;
/// Rows that are formatted between two pauses.
const ROWS_PER_PAUSE: usize = 256;

/// How long a request's statements may take together, unless it asks for less.
const MAX_TIME: Duration = Duration::from_secs(300);
/// Between two cancellations: a statement forgets one that came before it began.
const CANCEL_PAUSE: Duration = Duration::from_millis(50);

/// The body of `POST /api/sql`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    sql: String,
    /// Empty: the role's name.
    #[serde(default)]
    pub database: String,
    #[serde(default)]
    write: bool,
    timeout_millis: Option<u64>,
}

#[derive(Default, Serialize)]
pub struct Answer {
    /// Of each statement that has succeeded.
    results: Vec<Outcome>,
    notices: Vec<Value>,
    /// Of the one that has failed.
    error: Option<Value>,
    millis: f64,
    #[serde(skip)]
    bytes: usize,
}

#[derive(Default, Serialize)]
struct Outcome {
    tag: String,
    columns: Vec<Column>,
    /// In PostgreSQL's text format.
    rows: Vec<Vec<Option<String>>>,
    /// Rows, or the ends of values, are left out.
    truncated: bool,
}

#[derive(Serialize)]
struct Column {
    name: String,
    #[serde(rename = "type")]
    sql_type: String,
}

/// Runs the script and ends the session. Dropping the future cancels it.
pub async fn run(
    session: Session,
    slot: OwnedSemaphorePermit,
    script: Script,
    compute: Compute,
) -> Result<Answer> {
    let (cancel, end) = (session.cancel_token(), session.end_token());
    let limit = script.timeout_millis.map(Duration::from_millis);
    let limit = limit.unwrap_or(MAX_TIME).min(MAX_TIME);
    let (tell, mut told) = oneshot::channel();
    tokio::spawn(compute.roam(async move {
        let answer = converse(session, &script, limit).await;
        drop(slot);
        let _ = tell.send(answer);
    }));
    let (mut pass_on, answer) = oneshot::channel();
    tokio::spawn(async move {
        let unwanted = async {
            let _ = tokio::time::timeout(limit, pass_on.closed()).await;
            keep_canceling(&cancel, &end).await;
        };
        let answer = tokio::select! {
            answer = &mut told => answer.ok(),
            () = unwanted => None,
        };
        let _ = pass_on.send(answer);
    });
    let answer = answer.await.ok().flatten();
    answer.ok_or_else(|| Error::internal("the session has ended by a bug"))
}

/// Never completes.
async fn keep_canceling(cancel: &CancelToken, end: &CancelToken) {
    end.cancel();
    loop {
        cancel.cancel();
        tokio::time::sleep(CANCEL_PAUSE).await;
    }
}

async fn converse(mut session: Session, script: &Script, limit: Duration) -> Answer {
    let began = Instant::now();
    if !script.write {
        session.forbid_writes();
    }
    let mut answer = Answer::default();
    let outcome = answer.gather(&mut session, script).await;
    answer.take_notices(&mut session);
    if let Err(error) = outcome {
        let error = match error.state {
            SqlState::QUERY_CANCELED if began.elapsed() + CANCEL_PAUSE >= limit => Error::new(
                error.state,
                format!("canceling statement: the console allows it {limit:?}"),
            ),
            _ => session.with_names(error),
        };
        session.fail();
        session.note_error(sql::monitor::log::Severity::Error, &error);
        answer.error = Some(report("ERROR", &error));
    } else if session.status() != TransactionStatus::Idle {
        let open = Error::new(
            SqlState::ACTIVE_SQL_TRANSACTION,
            "the transaction was left open, and is rolled back",
        )
        .hint("Send BEGIN and COMMIT together.");
        answer.notices.push(report("WARNING", &open));
    }
    session.note_idle();
    answer.millis = began.elapsed().as_secs_f64() * 1000.0;
    answer
}

impl Answer {
    async fn gather(&mut self, session: &mut Session, script: &Script) -> Result<()> {
        let sql = &script.sql;
        // Unlike a message at the SQL port, JSON can have a zero byte.
        types::encoding::utf8_text(sql.as_bytes())?;
        if sql.len() >= LONG_MESSAGE_BYTES {
            compute::make_way().await;
        }
        let end = session.end_token();
        let mut query = session.simple(sql);
        loop {
            if !query.is_done() {
                end.check()?;
            }
            let Some(response) = session.next_simple(&mut query).await else {
                return Ok(());
            };
            let outcome = match response? {
                Response::Empty => continue,
                Response::Complete(tag) => Outcome {
                    tag,
                    ..Outcome::default()
                },
                Response::Rows { set, tag } => {
                    let (mut outcome, count) = self.rows(session, set, script.write).await?;
                    outcome.tag = tag.with_count(count as u64);
                    outcome
                }
                Response::CopyIn(_) | Response::CopyOut { .. } => {
                    return Err(Error::unsupported("COPY in the console"));
                }
            };
            self.results.push(outcome);
            self.take_notices(session);
        }
    }

    /// As many as there is room for, and the number for their tag. A query that has more is run to its end only if the request
    /// `writes`: the rest may have effects, or an error that undoes those of other statements.
    async fn rows(
        &mut self,
        session: &mut Session,
        set: RowSet,
        writes: bool,
    ) -> Result<(Outcome, usize)> {
        let RowSet { columns, rows } = set;
        let counts_all = writes || matches!(rows, RowSource::Ready(_));
        let mut outcome = Outcome::default();
        for column in columns.iter() {
            self.bytes += CELL_BYTES + column.name.len();
            outcome.columns.push(Column {
                name: column.name.clone(),
                sql_type: column.sql_type.to_string(),
            });
        }
        if self.bytes > 2 * MAX_ANSWER_BYTES {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many results for the console",
            ));
        }
        let context = Arc::clone(session.format_context());
        let mut limit = session.time_limit();
        let mut chunks = match rows {
            RowSource::Ready(rows) => futures::stream::iter([Ok(RowChunk::Rows(rows))]).boxed(),
            RowSource::Stream(chunks) => chunks,
        };
        let (mut count, mut is_full) = (0, false);
        while let Some(chunk) = limit.hold(chunks.next()).await {
            let chunk = chunk?;
            count += match &chunk {
                RowChunk::Rows(rows) => rows.len(),
                RowChunk::Batch(batch) => batch.num_rows(),
            };
            if is_full {
                compute::make_way().await;
                continue;
            }
            'pieces: for piece in chunk.pieces(ROWS_PER_PAUSE) {
                for row in piece.into_rows(&columns)? {
                    if outcome.rows.len() >= MAX_ROWS || self.bytes >= MAX_ANSWER_BYTES {
                        (outcome.truncated, is_full) = (true, true);
                        break 'pieces;
                    }
                    let mut values = Vec::with_capacity(row.len());
                    for (datum, column) in row.iter().zip(columns.iter()) {
                        let text = || datum.to_text(&column.sql_type, &context);
                        let text = (!datum.is_null()).then(text);
                        values.push(text.map(|text| self.fit(text, &mut outcome.truncated)));
                        self.bytes += CELL_BYTES;
                    }
                    outcome.rows.push(values);
                }
                // Short answers stay where they go first: the console is wanted most when a node is busy.
                if outcome.rows.len() >= ROWS_PER_PAUSE || self.bytes >= MAX_VALUE_BYTES {
                    compute::make_way().await;
                }
            }
            if is_full && !counts_all {
                count = outcome.rows.len();
                break;
            }
        }
        Ok((outcome, count))
    }

    /// Counts a value, and cuts it if it is too long or the answer is full.
    fn fit(&mut self, mut text: String, truncated: &mut bool) -> String {
        let room = MAX_ANSWER_BYTES.saturating_sub(self.bytes);
        let room = room.clamp(CELL_BYTES, MAX_VALUE_BYTES);
        if text.len() > room {
            text = format!("{}…", &text[..text.floor_char_boundary(room)]);
            *truncated = true;
        }
        self.bytes += text.len();
        text
    }

    fn take_notices(&mut self, session: &mut Session) {
        for notice in session.take_notices() {
            self.bytes += CELL_BYTES + notice.body.message.len();
            if self.bytes < MAX_ANSWER_BYTES {
                self.notices.push(report(notice.severity, &notice.body));
            }
        }
    }
}

/// An error or a notice, with the names that PostgreSQL's manual has for its fields.
pub fn report(severity: &str, error: &Error) -> Value {
    json!({
        "severity": severity,
        "code": error.state.as_str(),
        "message": error.message,
        "detail": error.fields.detail,
        "hint": error.fields.hint,
        "position": error.fields.position,
    })
}
