//! Distance on one machine: what a connection writes is held back for a while (`--simulate-region-delay`).

use bytes::BytesMut;
use std::collections::VecDeque;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// Bytes on their way, as in the window of a real connection. More wait in the outbox.
const MOST_BYTES: usize = 4 << 20;

/// See the module.
pub struct Delay {
    one_way: Duration,
    /// With the times at which they are due, the earliest first.
    held: VecDeque<(Instant, BytesMut)>,
    bytes: usize,
    timer: Pin<Box<Sleep>>,
}

impl Delay {
    /// `None` for no time.
    pub fn new(one_way: Duration) -> Option<Self> {
        (!one_way.is_zero()).then(|| Delay {
            one_way,
            held: VecDeque::new(),
            bytes: 0,
            timer: Box::pin(sleep(one_way)),
        })
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= MOST_BYTES
    }

    /// Takes what is in `output`, and leaves there what is due. The task is woken when more is.
    pub fn exchange(&mut self, output: &mut BytesMut, cx: &mut Context<'_>) {
        let now = Instant::now();
        if !output.is_empty() {
            self.bytes += output.len();
            self.held.push_back((now + self.one_way, output.split()));
        }
        while let Some((_, due)) = self.held.pop_front_if(|(at, _)| *at <= now) {
            self.bytes -= due.len();
            output.extend_from_slice(&due);
        }
        if let Some((at, _)) = self.held.front() {
            self.timer.as_mut().reset(*at);
            if self.timer.as_mut().poll(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
        }
    }
}
