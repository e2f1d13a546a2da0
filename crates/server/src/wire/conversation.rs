//! The messages of an authenticated connection: simple and extended queries, COPY.
//!
//! One frame is answered after the other, in order. Answers gather in the output buffer and leave
//! when the next frame is not here yet and the client has asked for some, or when 64 KiB wait; so a pipeline of a hundred
//! statements costs one read and one write, however it is cut into packets. As in PostgreSQL, errors and notices need no
//! asking. An answer the client waits for (up to its last Sync or Flush) also
//! leaves while a later statement of the pipeline has to wait.
//!
//! After an error in the extended protocol everything up to the next Sync is skipped. Every error,
//! the session's own or one made here, fails the transaction ([`Session::fail`]).

use crate::compute;
use crate::phase::Phase;
use crate::wire::WireServer;
use crate::wire::backend::Severity;
use crate::wire::frontend::{self, Bind, Frame, FrontendMessage, Target};
use crate::wire::interruption::Interruption;
use crate::wire::io::{Gone, Io};
use crate::wire::limits::{FLUSH_BYTES, LONG_MESSAGE_BYTES, ROWS_PER_PAUSE};
use crate::wire::pauses::Pauses;
use crate::wire::recode;
use crate::wire::rows::{BatchView, RowEncoder, expand_formats};
use crate::wire::stream::Transport;
use futures::StreamExt;
use sql::cancel::{CancelToken, transaction_timeout};
use sql::monitor::log;
use sql::response::{
    Response, ResultColumn, RowChunk, RowSet, RowSource, RowsTag, TransactionStatus,
};
use sql::session::Session;
use sql::session::limits::TimeLimit;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::watch;
use types::encoding::Encoding;
use types::long_work::Many;
use types::{Error, SqlState};

/// Why a conversation is over.
#[derive(Debug)]
pub enum End {
    /// The client said goodbye.
    Closed,
    /// The client is not there any more.
    Gone,
    /// This side ends it and says why.
    Fatal(Error),
}

/// What stops the handling of one message.
pub(super) enum Failure {
    /// The statement failed; the conversation goes on.
    Statement(Error),
    End(End),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Statement(error)
    }
}

impl From<Gone> for Failure {
    fn from(_: Gone) -> Self {
        Failure::End(End::Gone)
    }
}

impl From<Gone> for End {
    fn from(_: Gone) -> Self {
        End::Gone
    }
}

pub struct Conversation<'a, S> {
    pub(super) io: &'a mut Io<S>,
    pub(super) session: Session,
    /// Stops the statement that runs.
    pub(super) cancel: CancelToken,
    server: &'a WireServer,
    pub(super) interruption: Interruption,
    /// Canceled when another session ends this one.
    pub(super) end: CancelToken,
    /// As the session found it: any change since is worth a look.
    phase: watch::Receiver<Phase>,
    /// An extended message failed: nothing is done until Sync.
    skipping: bool,
    /// Nothing was begun since the last ReadyForQuery.
    at_rest: bool,
    /// An Execute or a COPY FROM was begun since then: a transaction may be open that the session's status does not show.
    is_under_way: bool,
    /// A Describe of the unnamed portal is answered with the Execute that follows it: by these columns, unless its rows have others.
    put_off: Option<Arc<[ResultColumn]>>,
    pauses: Pauses,
}

impl<'a, S: Transport> Conversation<'a, S> {
    pub fn new(
        io: &'a mut Io<S>,
        session: Session,
        server: &'a WireServer,
        mut phase: watch::Receiver<Phase>,
    ) -> Self {
        // The client waits for the end of its login.
        io.output.mark_awaited();
        // A node that began to drain while the session was opened is noticed at once.
        if *phase.borrow_and_update() != Phase::Serving {
            phase.mark_changed();
        }
        io.notices = session.raised_notices();
        let end = session.end_token();
        Conversation {
            io,
            cancel: session.cancel_token(),
            interruption: Interruption::new(&phase, &end),
            end,
            session,
            server,
            phase,
            skipping: false,
            at_rest: true,
            is_under_way: false,
            put_off: None,
            pauses: Pauses::default(),
        }
    }

    /// Answers messages until one side ends the conversation.
    pub async fn run(mut self) -> End {
        let end = self.answer_all().await;
        if let End::Fatal(error) = &end {
            self.session.note_error(log::Severity::Fatal, error);
        }
        end
    }

    async fn answer_all(&mut self) -> End {
        loop {
            // A long statement may have taken the connection along. Its client does not wait for the way back.
            if compute::is_away() && !self.io.input.sync_is_next() {
                self.io.send_awaited().await;
                compute::go_home().await;
            }
            let frame = match self.next_frame().await {
                Ok(frame) => frame,
                Err(end) => return end,
            };
            if let Err(end) = self.handle(&frame).await {
                return end;
            }
        }
    }

    /// The next message, waited for if need be.
    async fn next_frame(&mut self) -> Result<Frame, End> {
        if self.end.is_canceled()
            || self.at_rest && self.phase.has_changed().unwrap_or(true) && self.must_end()
        {
            return Err(End::Fatal(self.end.last_words()));
        }
        loop {
            // A frame that can't be told from the next one leaves nothing to go on with.
            if let Some(frame) = self.io.input.next_frame().map_err(End::Fatal)? {
                return Ok(frame);
            }
            self.wait_for_input(true).await?;
        }
    }

    /// Whether the node's phase ends this session now: a node that drains waits for the end of a transaction.
    pub(super) fn must_end(&self) -> bool {
        let phase = *self.phase.borrow();
        match phase {
            // Whoever told the phase is gone: the node is.
            _ if self.phase.has_changed().is_err() => true,
            Phase::Serving => false,
            Phase::Leaving if self.is_under_way => false,
            Phase::Leaving => self.session.status() == TransactionStatus::Idle,
            Phase::Stopping => true,
        }
    }

    /// Sends what the client waits for, and waits for more. `idles`: no statement runs, so the client's silence is limited.
    pub(super) async fn wait_for_input(&mut self, idles: bool) -> Result<(), End> {
        if self.io.input.at_end() {
            return Err(End::Gone);
        }
        let mut idle = pin!(idle_too_long(None));
        let mut is_sent = false;
        let mut starts_idling = idles;
        let inbox = self.session.inbox().filter(|_| self.at_rest).cloned();
        loop {
            let exchange = async {
                match is_sent {
                    true => self.pauses.fill(self.io).await.map(Some),
                    false if self.io.output.is_held_back() => Ok(None),
                    false => self.io.flush().await.map(|()| None),
                }
            };
            tokio::select! {
                biased;
                done = exchange => match done {
                    // The client is idle once it has its answer.
                    Ok(None) => {
                        is_sent = true;
                        if std::mem::take(&mut starts_idling) && let Some(limit) = self.idle_limit() {
                            idle.set(idle_too_long(Some(limit)));
                        }
                    }
                    Ok(Some(true)) => return Ok(()),
                    Ok(Some(false)) | Err(Gone) => return Err(End::Gone),
                },
                () = poll_fn(|cx| self.interruption.poll(cx)) => {
                    if self.end.is_canceled() || self.must_end() {
                        return Err(End::Fatal(self.end.last_words()));
                    }
                }
                error = &mut idle => return Err(End::Fatal(error)),
                arrived = poll_fn(|cx| match &inbox {
                    Some(inbox) if is_sent => inbox.poll(cx),
                    _ => Poll::Pending,
                }) => {
                    arrived.map_err(End::Fatal)?;
                    self.say_notifications();
                    self.io.output.mark_awaited();
                    is_sent = false;
                }
            }
        }
    }

    /// How long the client may be silent, and what it is told then.
    fn idle_limit(&mut self) -> Option<(Duration, Error)> {
        let in_transaction = self.session.status() != TransactionStatus::Idle;
        // As in PostgreSQL, a client that has yet to send its Sync is not idle: it may be reading a portal in parts.
        let limit = self.session.idle_timeout().filter(|_| self.at_rest);
        let transaction = self.session.transaction_time_left();
        if let Some(left) = transaction
            && limit.is_none_or(|limit| left <= limit)
        {
            return Some((left, transaction_timeout()));
        }
        let limit = limit?;
        let error = if in_transaction {
            Error::new(
                SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
                "terminating connection due to idle-in-transaction timeout",
            )
        } else {
            Error::new(
                SqlState(*b"57P05"),
                "terminating connection due to idle-session timeout",
            )
        };
        Some((limit, error))
    }

    async fn handle(&mut self, frame: &Frame) -> Result<(), End> {
        if self.skipping && !matches!(frame.tag, b'S' | b'X') {
            return Ok(());
        }
        // No ReadyForQuery has to follow Flush, Close, or what is left of a COPY that failed.
        self.at_rest &= matches!(frame.tag, b'H' | b'C' | b'd' | b'c' | b'f');
        if frame.body.len() >= LONG_MESSAGE_BYTES && matches!(frame.tag, b'Q' | b'P' | b'B') {
            compute::make_way().await;
        }
        let error = match self.read_and_answer(frame).await {
            Ok(()) => return Ok(()),
            Err(Failure::End(end)) => return Err(end),
            Err(Failure::Statement(error)) => self.session.with_names(error),
        };
        if error.state == SqlState::TRANSACTION_TIMEOUT {
            return Err(End::Fatal(error));
        }
        self.session.fail();
        if self.end.is_canceled() {
            return Err(End::Fatal(self.end.last_words()));
        }
        self.report(&error);
        if error.state == SqlState::QUERY_CANCELED && self.io.input.at_end() {
            // Its client's leaving has canceled it. What was sent behind it must not run without it.
            return Err(End::Gone);
        }
        if frontend::is_extended(frame.tag) {
            self.skipping = true;
        } else {
            self.ready().await;
        }
        Ok(())
    }

    /// Does what a message says.
    async fn read_and_answer(&mut self, frame: &Frame) -> Result<(), Failure> {
        let converted;
        let frame = match self.follow_encoding() {
            None => frame,
            Some(encoding) => {
                converted = recode::in_utf8(frame, encoding)?;
                &converted
            }
        };
        self.answer(frontend::decode(frame)?).await
    }

    /// The client's encoding if it is not UTF-8; the output is told too. Any statement may change it.
    fn follow_encoding(&mut self) -> Option<&'static Encoding> {
        let encoding = self.session.client_encoding();
        self.io.output.speak(encoding);
        encoding
    }

    pub(super) fn report(&mut self, error: &Error) {
        self.session.note_error(log::Severity::Error, error);
        self.io.output.discard_open();
        self.say_notices();
        self.io.output.error(Severity::Error, error);
    }

    async fn answer(&mut self, message: FrontendMessage<'_>) -> Result<(), Failure> {
        match message {
            FrontendMessage::Query(sql) if self.session.is_replication_command(sql) => {
                Box::pin(self.replicate(sql)).await
            }
            FrontendMessage::Query(sql) => self.simple_query(sql).await,
            FrontendMessage::Parse {
                name,
                sql,
                parameter_oids,
            } => {
                let cancel = &self.cancel;
                let parse = self.session.parse(name, sql, &parameter_oids);
                self.io.run(|| cancel.leave(), pin!(parse)).await?;
                self.io.output.parse_complete();
                Ok(())
            }
            FrontendMessage::Bind(bind) => self.bind(bind).await,
            FrontendMessage::Describe(target) => self.describe(target).await,
            FrontendMessage::Execute { portal, max_rows } => self.execute(portal, max_rows).await,
            FrontendMessage::Close(target) => {
                match target {
                    Target::Statement(name) => self.session.close_statement(name),
                    Target::Portal(name) => self.session.close_portal(name),
                }
                self.io.output.close_complete();
                Ok(())
            }
            FrontendMessage::Flush => {
                self.session.note_flush();
                self.io.output.mark_awaited();
                self.flush().await
            }
            FrontendMessage::Sync => {
                self.skipping = false;
                self.sync().await
            }
            // What is left of a COPY that failed.
            FrontendMessage::CopyData(_)
            | FrontendMessage::CopyDone
            | FrontendMessage::CopyFail(_) => Ok(()),
            FrontendMessage::FunctionCall(call) => Box::pin(self.call_function(call)).await,
            FrontendMessage::Terminate => Err(Failure::End(End::Closed)),
        }
    }

    // ---- simple protocol --------------------------------------------------------------------

    async fn simple_query(&mut self, sql: &str) -> Result<(), Failure> {
        let _timed = self.server.metrics.statement();
        let mut query = self.session.simple(sql);
        // The last statement is complete once the next step has shown that it is committed.
        let mut last: Option<String> = None;
        loop {
            let cancel = &self.cancel;
            let next = self.session.next_simple(&mut query);
            let Some(response) = self.io.run(|| cancel.leave(), pin!(next)).await else {
                break;
            };
            match self.respond(response?, None).await? {
                tag if query.is_done() => last = tag,
                Some(tag) => self.complete(&tag),
                None => {}
            }
        }
        if let Some(tag) = last {
            self.complete(&tag);
        }
        self.ready().await;
        Ok(())
    }

    async fn call_function(&mut self, call: frontend::FunctionCall) -> Result<(), Failure> {
        let _timed = self.server.metrics.statement();
        if self.session.client_encoding().is_some()
            && call.formats.iter().all(|format| *format == 0)
            && !call.arguments.is_empty()
        {
            return Err(Error::unsupported(
                "a function call in text format with a client encoding other than UTF8",
            )
            .into());
        }
        let cancel = &self.cancel;
        let called = self
            .session
            .call_function(call.function, &call.formats, &call.arguments);
        let (value, sql_type) = self.io.run(|| cancel.leave(), pin!(called)).await?;
        let mut bytes = Vec::new();
        match call.is_result_binary {
            _ if value.is_null() => {}
            true => value.write_binary(&sql_type, &mut bytes),
            false => {
                bytes = value
                    .to_text(&sql_type, self.session.format_context())
                    .into_bytes()
            }
        }
        self.say_notices();
        self.io
            .output
            .function_result((!value.is_null()).then_some(&bytes));
        self.ready().await;
        Ok(())
    }

    /// Tells that the next query may come.
    pub(super) async fn ready(&mut self) {
        self.session.unlocks_arrived().await;
        self.session.note_idle();
        self.say_notices();
        self.say_notifications();
        for (name, value) in self.session.take_parameter_changes() {
            self.io.output.parameter_status(&name, &value);
        }
        self.io.output.ready_for_query(self.session.status());
        self.io.output.mark_awaited();
        self.at_rest = true;
        self.is_under_way = false;
    }

    fn say_notifications(&mut self) {
        if let Some(inbox) = self.session.inbox() {
            for (pid, notification) in inbox.take() {
                self.io.output.notification(pid, &notification);
            }
        }
    }

    pub(super) fn say_notices(&mut self) {
        for notice in self.session.take_notices() {
            self.io.output.notice(&notice);
        }
    }

    // ---- extended protocol ------------------------------------------------------------------

    async fn bind(&mut self, bind: Bind<'_>) -> Result<(), Failure> {
        let cancel = &self.cancel;
        let bound = self.session.bind(
            bind.portal,
            bind.statement,
            &bind.parameter_formats,
            &bind.parameters,
            &bind.result_formats,
        );
        let bound = self.io.run(|| cancel.leave(), pin!(bound)).await;
        bound.inspect_err(|_| self.session.note_failed(bind.statement))?;
        // Before the statement runs: it may be committed by the time that its rows are sent.
        if !matches!(bind.result_formats[..], [] | [0 | 1])
            && let (Some(columns), formats) = self.session.describe_portal(bind.portal)?
        {
            expand_formats(formats, columns.len())?;
        }
        self.io.output.bind_complete();
        Ok(())
    }

    async fn describe(&mut self, target: Target<'_>) -> Result<(), Failure> {
        if target == Target::Portal("") && self.io.input.whole_execute_follows() {
            self.put_off = self.session.put_off_description("");
            if self.put_off.is_some() {
                return Ok(());
            }
        }
        let cancel = &self.cancel;
        match target {
            Target::Statement(name) => {
                let described = self.session.describe_statement(name);
                let described = self.io.run(|| cancel.leave(), pin!(described)).await;
                let (parameters, columns) = described?;
                let output = &mut self.io.output;
                output.parameter_description(&parameters);
                match columns {
                    Some(columns) => output.row_description(&columns, &[]),
                    None => output.no_data(),
                }
            }
            Target::Portal(name) => match self.session.describe_portal(name)? {
                (Some(columns), formats) => {
                    let formats = expand_formats(formats, columns.len())?;
                    self.io.output.row_description(columns, &formats);
                }
                (None, _) => self.io.output.no_data(),
            },
        }
        // A few bytes ask for a description of any size.
        if self.io.output.len() >= FLUSH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    /// Waits for the client to take what there is, unless the session is ended meanwhile.
    async fn flush(&mut self) -> Result<(), Failure> {
        tokio::select! {
            biased;
            sent = self.io.flush() => sent.map_err(Failure::from),
            _ = self.end.canceled() => Err(Failure::End(End::Fatal(self.end.last_words()))),
        }
    }

    async fn execute(&mut self, portal: &str, max_rows: u32) -> Result<(), Failure> {
        self.is_under_way = true;
        let _timed = self.server.metrics.statement();
        let cancel = &self.cancel;
        // Now, since a statement that ends its transaction takes the portal with it.
        let formats = self.session.portal_formats(portal)?;
        let last = self.io.input.sync_follows();
        let (io, session) = (&mut self.io, &mut self.session);
        let executed = io
            .run(
                || cancel.leave(),
                pin!(session.execute(portal, max_rows, last)),
            )
            .await;
        if let Some(bound) = self.put_off.take() {
            let columns = match executed.as_ref().map(|it| &it.response) {
                Ok(Response::Rows { set, .. }) => &set.columns,
                _ => &bound,
            };
            let formats = expand_formats(&formats, columns.len())?;
            self.io.output.row_description(columns, &formats);
        }
        let executed = executed?;
        let completion = self.respond(executed.response, Some(&formats)).await?;
        if !executed.suspended {
            // The client may take its time with Sync.
            self.session.end_turn();
        }
        match completion {
            // The rest of the rows waits for the next Execute.
            Some(_) if executed.suspended => self.io.output.portal_suspended(),
            Some(tag) => self.complete(&tag),
            None => {}
        }
        Ok(())
    }

    async fn sync(&mut self) -> Result<(), Failure> {
        let cancel = &self.cancel;
        let sync = self.session.sync();
        self.io.run(|| cancel.leave(), pin!(sync)).await?;
        self.ready().await;
        Ok(())
    }

    // ---- responses --------------------------------------------------------------------------

    /// Sends a statement's answer but for its completion: the command tag, if there is one.
    /// `formats` as Bind gave them; `None` in the simple protocol, which describes its rows.
    pub(super) async fn respond(
        &mut self,
        response: Response,
        formats: Option<&[i16]>,
    ) -> Result<Option<String>, Failure> {
        // First: an implicit transaction has ended by now, and what it has set locally ends with the next look at the settings.
        let context = Arc::clone(self.session.format_context());
        self.follow_encoding();
        self.say_notices();
        Ok(Some(match response {
            Response::Complete(tag) => tag,
            Response::Empty => {
                self.io.output.empty_query();
                return Ok(None);
            }
            Response::Rows { set, tag } => {
                let is_described = formats.is_some();
                let formats = match (formats, &tag) {
                    (None, RowsTag::BinaryFetch) => &[1][..],
                    _ => formats.unwrap_or_default(),
                };
                let formats = expand_formats(formats, set.columns.len())?;
                if !is_described {
                    self.io.output.row_description(&set.columns, &formats);
                }
                let sent = self.send_rows(set, &formats, &context).await?;
                tag.with_count(sent)
            }
            Response::CopyIn(format) => {
                self.is_under_way = true;
                Box::pin(self.copy_in(format)).await?
            }
            Response::CopyOut { format, data } => self.copy_out(format, data).await?,
        }))
    }

    fn complete(&mut self, tag: &str) {
        self.say_notices();
        self.io.output.command_complete(tag);
    }

    /// Sends rows as they come and as the client takes them. Returns their number.
    async fn send_rows(
        &mut self,
        set: RowSet,
        formats: &[i16],
        context: &types::FormatContext,
    ) -> Result<u64, Failure> {
        let encoder =
            RowEncoder::new(&set.columns, formats, context).within(self.session.large_values());
        let mut limit = self.session.time_limit();
        let mut sent = 0;
        match set.rows {
            RowSource::Ready(rows) => {
                let rows = Many::from(rows);
                for some in rows.chunks(ROWS_PER_PAUSE) {
                    if sent > 0 {
                        let others = async {
                            compute::make_way().await;
                            Ok(())
                        };
                        limit.run(others).await?;
                    }
                    for row in some {
                        encoder.row(row, &mut self.io.output)?;
                        self.push_full_buffer(&mut limit).await?;
                    }
                    sent += some.len() as u64;
                }
            }
            RowSource::Stream(mut chunks) => loop {
                if sent >= ROWS_PER_PAUSE as u64 {
                    compute::make_way().await;
                }
                let cancel = &self.cancel;
                let next = self
                    .io
                    .run(|| cancel.leave(), pin!(limit.hold(chunks.next())))
                    .await;
                match next.transpose()? {
                    None => break,
                    Some(RowChunk::Rows(rows)) => {
                        for row in &rows {
                            encoder.row(row, &mut self.io.output)?;
                            self.push_full_buffer(&mut limit).await?;
                        }
                        sent += rows.len() as u64;
                    }
                    Some(RowChunk::Batch(batch)) => {
                        let view = BatchView::new(&batch, &set.columns)?;
                        for row in 0..batch.num_rows() {
                            encoder.batch_row(&view, row, &mut self.io.output)?;
                            self.push_full_buffer(&mut limit).await?;
                        }
                        sent += batch.num_rows() as u64;
                    }
                }
            },
        }
        Ok(sent)
    }

    /// Waits for the client to take what there is. A statement whose time is up meanwhile ends; the client hears of it
    /// once it reads on.
    pub(super) async fn push_full_buffer(&mut self, limit: &mut TimeLimit) -> Result<(), Failure> {
        if self.io.output.len() >= FLUSH_BYTES {
            limit.run(async { Ok(self.io.flush().await) }).await??;
        }
        Ok(())
    }
}

async fn idle_too_long(limit: Option<(Duration, Error)>) -> Error {
    match limit {
        Some((limit, error)) => {
            tokio::time::sleep(limit).await;
            error
        }
        None => std::future::pending().await,
    }
}
