//! Moves frames between a socket and their owner, as one task for both directions.

use crate::rpc::delay::Delay;
use crate::rpc::frame::{Codec, Frame, Kind, MAX_FRAME_BYTES, frame_bytes};
use crate::rpc::limits::{Limits, READ_BYTES};
use crate::rpc::metrics::Meter;
use crate::rpc::outbox::{Outbox, Part};
use crate::rpc::pieces::Pieces;
use crate::rpc::socket::Socket;
use crate::wire::stream::Stream;
use bytes::BytesMut;
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{Interval, MissedTickBehavior, interval_at};

/// A read buffer with less room than this many bytes gets a new chunk.
const LEAST_ROOM_BYTES: usize = 4 << 10;

/// See [`Gathering`].
const WRITES_AT_ONCE: u8 = 7;

/// What a connection runs with.
pub struct Pump<'a> {
    socket: Arc<Mutex<Socket>>,
    codec: Codec,
    outbox: &'a Outbox,
    meter: &'a Meter,
    /// Read, not yet decoded.
    input: BytesMut,
    pieces: Pieces,
    delay: Option<Delay>,
    gathering: Gathering,
    batch: Vec<Part>,
    life: Life,
}

/// Whether tasks that are ready run before a write, so that what they queue goes with it. The pump runs right after the task that
/// has woken it, and would write that one's frame alone.
///
/// Where no task is ready, the runtime looks for one and wakes another of its threads, which takes longer than the write. So after
/// a wait in vain some writes go at once.
#[derive(Default)]
struct Gathering {
    /// How many frames there were when the present wait began.
    before: Option<usize>,
    at_once: u8,
}

impl Gathering {
    fn waits_for_more(&mut self, frames: usize) -> bool {
        match self.before.take() {
            Some(before) if frames > before => {}
            Some(_) => self.at_once = WRITES_AT_ONCE,
            None if self.at_once > 0 => self.at_once -= 1,
            None => self.before = Some(frames),
        }
        self.before.is_some()
    }
}

/// Whether the other side is alive.
struct Life {
    tick: Interval,
    /// The side that asks.
    asks: bool,
    heard: bool,
    silent_ticks: u32,
    most_silent_ticks: u32,
}

impl<'a> Pump<'a> {
    /// `input` was read by the handshake already. One side of a connection `asks` for signs of life.
    pub fn new(
        stream: Stream<TcpStream>,
        codec: Codec,
        input: BytesMut,
        outbox: &'a Outbox,
        meter: &'a Meter,
        limits: &Limits,
        asks: bool,
    ) -> Self {
        let socket = Arc::new(Mutex::new(Socket::new(stream, codec)));
        let delay = Delay::new(limits.far_delay / 2);
        if delay.is_none() {
            outbox.share(&socket);
        }
        Pump {
            socket,
            codec,
            outbox,
            meter,
            input,
            pieces: Pieces::default(),
            delay,
            gathering: Gathering::default(),
            batch: Vec::new(),
            life: Life::new(limits, asks),
        }
    }

    /// Runs until the connection ends, and says why. Whole bodies are given to `receive`, which may end it; `None` follows those that came
    /// together.
    pub async fn run(
        mut self,
        mut receive: impl FnMut(Option<Frame>) -> Result<(), String> + Send,
    ) -> String {
        let _connection = crate::lone_session::PeerConnection::begin();
        let ended: Result<(), String> = std::future::poll_fn(|cx| {
            // First, so that nothing that is queued from now on is missed.
            self.outbox.register(cx.waker());
            self.poll(cx, &mut receive)
        })
        .await;
        ended.err().unwrap_or_default()
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        receive: &mut impl FnMut(Option<Frame>) -> Result<(), String>,
    ) -> Poll<Result<(), String>> {
        // What was buffered before the first read.
        self.decode(receive)?;
        loop {
            let wrote = self.write(cx)?.is_ready();
            let read = match self.read(cx)? {
                Poll::Ready(()) => true,
                Poll::Pending => false,
            };
            if read {
                self.decode(receive)?;
            }
            if !wrote && !read {
                break;
            }
        }
        while self.life.tick.poll_tick(cx).is_ready() {
            let said = std::mem::take(&mut self.socket.lock().said);
            self.life.tick(self.outbox, said)?;
        }
        Poll::Pending
    }

    /// Ready if something was written: there may be more.
    fn write(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), String>> {
        let socket = Arc::clone(&self.socket);
        // Also while it takes from the outbox: a later message must not be written in between.
        let mut socket = socket.lock();
        if socket.output.is_empty() {
            if !self.delay.as_ref().is_some_and(Delay::is_full) {
                self.fill(&mut socket, cx)?;
            }
            if let Some(delay) = &mut self.delay {
                delay.exchange(&mut socket.output, cx);
            }
        }
        socket.write(cx, self.meter)
    }

    /// Encodes what waits, unless more is to be gathered first.
    fn fill(&mut self, socket: &mut Socket, cx: &mut Context<'_>) -> Result<(), String> {
        let waiting = self.outbox.len()?;
        if waiting == 0 {
            return Ok(());
        }
        if self.gathering.waits_for_more(waiting) {
            let _ = pin!(tokio::task::yield_now()).poll(cx);
            return Ok(());
        }
        self.outbox.take(&mut self.batch)?;
        let frames = self.batch.iter().map(|it| frame_bytes(&it.body));
        socket.output.reserve(frames.sum());
        for part in self.batch.drain(..) {
            socket.encode(&part, self.meter);
        }
        Ok(())
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), String>> {
        if self.input.capacity() - self.input.len() < LEAST_ROOM_BYTES {
            self.input.reserve(READ_BYTES);
        }
        let mut socket = self.socket.lock();
        let read = pin!(socket.stream.read_buf(&mut self.input));
        match ready!(read.poll(cx)) {
            Ok(0) => Poll::Ready(Err("the peer closed the connection".to_string())),
            Ok(bytes) => {
                self.meter.received_bytes.increment(bytes as u64);
                self.life.heard = true;
                Poll::Ready(Ok(()))
            }
            Err(error) => Poll::Ready(Err(error.to_string())),
        }
    }

    fn decode(
        &mut self,
        receive: &mut impl FnMut(Option<Frame>) -> Result<(), String>,
    ) -> Result<(), String> {
        let broken = |error: crate::rpc::frame::FrameError| error.to_string();
        while let Some(frame) = self
            .codec
            .decode(&mut self.input, MAX_FRAME_BYTES)
            .map_err(broken)?
        {
            match frame.kind {
                Kind::Ping => self.outbox.push_control(Kind::Pong),
                Kind::Pong => {}
                Kind::Refused => {
                    let why = String::from_utf8_lossy(&frame.body);
                    return Err(format!("the peer ends the connection: {why}"));
                }
                Kind::Hello | Kind::Welcome | Kind::Ready => {
                    return Err("a second handshake on one connection".to_string());
                }
                _ => {
                    if let Some(whole) = self.pieces.add(frame).map_err(broken)? {
                        self.meter.received(whole.kind);
                        receive(Some(whole))?;
                    }
                }
            }
        }
        receive(None)
    }
}

impl Life {
    fn new(limits: &Limits, asks: bool) -> Self {
        let first = tokio::time::Instant::now() + limits.ping_every;
        let mut tick = interval_at(first, limits.ping_every);
        // A process that was stopped for a while counts one tick, and has time to hear the others.
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let ticks = limits.silence.as_nanos() / limits.ping_every.as_nanos().max(1);
        Life {
            tick,
            asks,
            heard: false,
            silent_ticks: 0,
            most_silent_ticks: u32::try_from(ticks).unwrap_or(u32::MAX).max(1),
        }
    }

    /// `said`: bytes were written since the last tick.
    fn tick(&mut self, outbox: &Outbox, said: bool) -> Result<(), String> {
        self.silent_ticks = if self.heard { 0 } else { self.silent_ticks + 1 };
        if self.silent_ticks > self.most_silent_ticks {
            let seconds = self.tick.period().as_secs_f64() * f64::from(self.silent_ticks);
            return Err(format!("the peer is silent for {seconds:.1} s"));
        }
        if self.asks && !(self.heard && said) {
            outbox.push_control(Kind::Ping);
        }
        self.heard = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_wait_for_more_as_long_as_more_comes() {
        let mut gathering = Gathering::default();
        let mut write = |comes: usize| {
            let waits = gathering.waits_for_more(1);
            assert!(!waits || !gathering.waits_for_more(1 + comes), "only once");
            u8::from(waits)
        };
        let waited = [2, 1, 0, 1, 1, 1, 1, 1, 1, 1, 1, 1].map(&mut write);
        assert_eq!(waited, [1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
    }
}
