//! What LISTEN, UNLISTEN, NOTIFY and `pg_logical_emit_message` have asked for in a transaction. It takes effect with the commit.

use super::Notification;
use crate::streams::messages;
use logical::Emitted;
use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use types::{Error, Result, SqlState};

/// As in PostgreSQL.
const MAX_CHANNEL_BYTES: usize = 63;
const MAX_PAYLOAD_BYTES: usize = 7999;

/// Bytes of one transaction's notifications: each node with listeners has them in memory at once.
const MAX_TRANSACTION_BYTES: usize = super::MAX_BACKLOG_BYTES / 2;

pub(crate) enum Request {
    Listen(Arc<str>),
    /// `None`: all channels.
    Unlisten(Option<Arc<str>>),
    Notify(Notification),
    Emit(Emitted),
}

/// See the module. One per session; functions add to it from any thread.
#[derive(Default)]
pub(crate) struct Pending {
    state: Mutex<State>,
    /// Of the requests: all that a transaction without any looks at.
    count: AtomicUsize,
}

#[derive(Default)]
struct State {
    requests: Vec<Request>,
    /// Equal notifications of a transaction are sent once.
    notified: FxHashSet<Notification>,
    bytes: usize,
    emitted_bytes: usize,
}

/// A channel that is written as an identifier is cut as identifiers are.
pub(crate) fn channel_name(identifier: &str) -> &str {
    let mut end = identifier.len().min(MAX_CHANNEL_BYTES);
    while !identifier.is_char_boundary(end) {
        end -= 1;
    }
    &identifier[..end]
}

impl Pending {
    pub fn notify(&self, channel: &str, payload: &str) -> Result<()> {
        let fault = if channel.is_empty() {
            "channel name cannot be empty"
        } else if channel.len() > MAX_CHANNEL_BYTES {
            "channel name too long"
        } else if payload.len() > MAX_PAYLOAD_BYTES {
            "payload string too long"
        } else {
            return self.add(Request::Notify(Notification {
                channel: channel.into(),
                payload: payload.into(),
            }));
        };
        Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, fault))
    }

    pub fn add(&self, request: Request) -> Result<()> {
        let mut state = self.state.lock();
        if let Request::Notify(notification) = &request {
            if state.bytes >= MAX_TRANSACTION_BYTES {
                return Err(Error::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "too many notifications in the NOTIFY queue",
                ));
            }
            if !state.notified.insert(notification.clone()) {
                return Ok(());
            }
            state.bytes += notification.bytes();
        }
        if let Request::Emit(emitted) = &request {
            let bytes = state.emitted_bytes + messages::bytes(emitted);
            messages::check_bytes(bytes)?;
            state.emitted_bytes = bytes;
        }
        state.requests.push(request);
        self.count.store(state.requests.len(), Ordering::Release);
        Ok(())
    }

    /// How many requests there are, to return to.
    pub fn mark(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    pub fn has_messages(&self) -> bool {
        self.state.lock().emitted_bytes > 0
    }

    pub fn undo_to(&self, mark: usize) {
        if mark >= self.mark() {
            return;
        }
        let mut state = self.state.lock();
        for request in state.requests.split_off(mark) {
            if let Request::Notify(notification) = request {
                state.bytes -= notification.bytes();
                state.notified.remove(&notification);
            } else if let Request::Emit(emitted) = request {
                state.emitted_bytes -= messages::bytes(&emitted);
            }
        }
        self.count.store(mark, Ordering::Release);
    }

    pub fn take(&self) -> Vec<Request> {
        let mut state = self.state.lock();
        self.count.store(0, Ordering::Release);
        std::mem::take(&mut *state).requests
    }
}
