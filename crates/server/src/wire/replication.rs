//! Commands of a replication connection, and the conversation while a change stream runs (CopyBoth).
//!
//! The next piece is asked for only when the last one has left, so a slow client takes no memory. What the client says is read
//! all the time: one that is busy with earlier changes reports its position without reading.

use crate::compute;
use crate::wire::conversation::{Conversation, End, Failure};
use crate::wire::frontend::{self, FrontendMessage};
use crate::wire::limits::{FLUSH_BYTES, KEEPALIVE_INTERVAL, REPLY_INTERVAL};
use crate::wire::stream::Transport;
use sql::session::replication::Replicated;
use sql::streams::{ChangeStream, Messages};
use std::future::poll_fn;
use std::pin::pin;
use tokio::time::{Instant, MissedTickBehavior};
use types::{Error, SqlState};

impl<S: Transport> Conversation<'_, S> {
    pub(super) async fn replicate(&mut self, text: &str) -> Result<(), Failure> {
        let replicated = {
            let cancel = &self.cancel;
            let replicate = pin!(self.session.replicate(text));
            self.io.run(|| cancel.leave(), replicate).await?
        };
        match replicated {
            Replicated::Response(response) => {
                if let Some(tag) = self.respond(response, None).await? {
                    self.io.output.command_complete(&tag);
                }
            }
            Replicated::Stream(mut stream) => {
                self.io.output.copy_both_response();
                let ended = self.send_changes(&mut stream).await;
                stream.close().await;
                ended?;
                self.io.output.copy_done();
                // PostgreSQL ends the copy, then the command.
                self.io.output.command_complete("COPY 0");
                self.io.output.command_complete("START_REPLICATION");
            }
        }
        self.ready().await;
        Ok(())
    }

    /// Until the client says CopyDone.
    async fn send_changes(&mut self, stream: &mut ChangeStream) -> Result<(), Failure> {
        let timeout = self.session.sender_timeout();
        let reply_interval = timeout.map_or(REPLY_INTERVAL, |it| REPLY_INTERVAL.min(it / 2));
        let mut ticks = tokio::time::interval(KEEPALIVE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut heard, mut has_asked) = (Instant::now(), false);
        loop {
            let fatal = |error| Failure::End(End::Fatal(error));
            while let Some(frame) = self.io.input.next_frame().map_err(fatal)? {
                (heard, has_asked) = (Instant::now(), false);
                match frontend::decode(&frame).map_err(fatal)? {
                    FrontendMessage::CopyData(data) => {
                        if stream.hear(&data).map_err(fatal)? && self.io.output.is_empty() {
                            self.say(&stream.keepalive(false));
                        }
                    }
                    FrontendMessage::CopyDone => return Ok(()),
                    FrontendMessage::Terminate => return Err(Failure::End(End::Closed)),
                    _ => {
                        return Err(fatal(Error::new(
                            SqlState::PROTOCOL_VIOLATION,
                            format!("invalid standby message type \"{}\"", char::from(frame.tag)),
                        )));
                    }
                }
            }
            self.io.output.mark_awaited();
            let is_sent = self.io.output.is_empty();
            tokio::select! {
                biased;
                () = poll_fn(|cx| self.interruption.poll(cx)) => {
                    // A node that drains does not wait: the client goes on at another one.
                    if self.end.is_canceled() || self.must_end() {
                        return Err(fatal(self.end.last_words()));
                    }
                }
                () = self.cancel.canceled() => return Err(self.cancel.error().into()),
                exchanged = self.io.exchange() => exchanged?,
                _ = ticks.tick() => {
                    if timeout.is_some_and(|timeout| heard.elapsed() > timeout) {
                        return Err(fatal(Error::new(
                            SqlState::CONNECTION_FAILURE,
                            "terminating walsender process due to replication timeout",
                        )));
                    }
                    // A client that is behind is asked too, once.
                    let asks = heard.elapsed() > reply_interval;
                    if is_sent || asks && !has_asked {
                        self.say(&stream.keepalive(asks));
                        has_asked = asks;
                    }
                    compute::go_home().await;
                }
                piece = stream.next(), if is_sent => {
                    let piece = piece?;
                    self.say(&piece);
                    match piece.bytes() >= FLUSH_BYTES {
                        true => compute::make_way().await,
                        false => compute::go_home().await,
                    }
                }
            }
        }
    }

    fn say(&mut self, messages: &Messages) {
        for message in messages.iter() {
            self.io.output.copy_data(message);
        }
    }
}
