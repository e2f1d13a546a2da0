//! Notifications on their way to one client.

use super::{MAX_BACKLOG_BYTES, Notification};
use parking_lot::Mutex;
use std::task::{Context, Poll, Waker};
use types::{Error, Result, SqlState};

/// They wait here while the session is in a transaction, or its client does not read. Senders never wait for a listener: when
/// too many have gathered, the listener's session ends.
#[derive(Default)]
pub struct Inbox(Mutex<State>);

#[derive(Default)]
struct State {
    waiting: Vec<(i32, Notification)>,
    bytes: usize,
    is_lost: bool,
    waker: Option<Waker>,
}

impl Inbox {
    /// Ready when there is something to take. An error: notifications are lost, and the session must end.
    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let mut state = self.0.lock();
        if state.is_lost {
            return Poll::Ready(Err(too_far_behind()));
        }
        if !state.waiting.is_empty() {
            return Poll::Ready(Ok(()));
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// All that waits, each with the process id of its sender.
    pub fn take(&self) -> Vec<(i32, Notification)> {
        let mut state = self.0.lock();
        state.bytes = 0;
        std::mem::take(&mut state.waiting)
    }

    pub(super) fn push(&self, pid: i32, notification: &Notification) {
        let mut state = self.0.lock();
        state.bytes += notification.bytes();
        state.is_lost |= state.bytes > MAX_BACKLOG_BYTES;
        match state.is_lost {
            true => state.waiting = Vec::new(),
            false => state.waiting.push((pid, notification.clone())),
        }
        state.wake();
    }

    pub(crate) fn forget(&self, channel: &str) {
        let mut state = self.0.lock();
        state
            .waiting
            .retain(|(_, notification)| *notification.channel != *channel);
    }

    pub(super) fn lose(&self) {
        let mut state = self.0.lock();
        state.is_lost = true;
        state.wake();
    }
}

impl State {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

pub(super) fn too_far_behind() -> Error {
    Error::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "terminating connection because it is too far behind its notifications",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_that_is_too_far_behind_is_told_and_gets_no_later_ones() {
        let inbox = Inbox::default();
        let large = Notification {
            channel: "c".into(),
            payload: "x".repeat(7000).into(),
        };
        for _ in 0..=MAX_BACKLOG_BYTES / large.bytes() {
            inbox.push(1, &large);
        }
        assert!(inbox.take().is_empty());
        inbox.push(1, &large);
        assert!(inbox.take().is_empty());
        let mut cx = Context::from_waker(Waker::noop());
        assert_eq!(inbox.poll(&mut cx), Poll::Ready(Err(too_far_behind())));
    }
}
