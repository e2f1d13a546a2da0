//! A connection's socket, with what is encoded for it and not written yet.
//!
//! Its pump shares it with threads outside of the runtime, which write a short message themselves when nothing waits before it
//! (`Outbox::write_at_once`). To hand a message of the log-writer to the pump wakes two threads, and takes longer than the write.

use crate::rpc::frame::Codec;
use crate::rpc::limits::KEPT_BUFFER_BYTES;
use crate::rpc::metrics::Meter;
use crate::rpc::outbox::Part;
use crate::wire::stream::Stream;
use bytes::{Buf, BytesMut};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;

/// See the module.
pub struct Socket {
    pub stream: Stream<TcpStream>,
    pub output: BytesMut,
    /// Bytes were written since the pump last looked.
    pub said: bool,
    codec: Codec,
    unflushed: bool,
}

impl Socket {
    pub fn new(stream: Stream<TcpStream>, codec: Codec) -> Self {
        Socket {
            stream,
            output: BytesMut::new(),
            said: false,
            codec,
            unflushed: false,
        }
    }

    pub fn encode(&mut self, part: &Part, meter: &Meter) {
        (self.codec).encode(part.kind, part.more, part.id, &part.body, &mut self.output);
        if !part.more {
            meter.sent(part.kind);
        }
    }

    /// The operating system has all that was encoded.
    pub fn is_idle(&self) -> bool {
        self.output.is_empty() && !self.unflushed
    }

    /// Ready if something was written: there may be more.
    pub fn write(&mut self, cx: &mut Context<'_>, meter: &Meter) -> Poll<Result<(), String>> {
        if self.output.is_empty() {
            if self.unflushed {
                ready!(Pin::new(&mut self.stream).poll_flush(cx)).map_err(|e| e.to_string())?;
                self.unflushed = false;
            }
            return Poll::Pending;
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, &self.output));
        let written = written.map_err(|error| error.to_string())?;
        if written == 0 {
            return Poll::Ready(Err("the peer takes no more bytes".to_string()));
        }
        self.output.advance(written);
        meter.sent_bytes.increment(written as u64);
        (self.said, self.unflushed) = (true, true);
        if self.output.is_empty() && self.output.capacity() > KEPT_BUFFER_BYTES {
            self.output = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }

    /// Writes what the socket takes now. Unless it is idle afterwards the pump must be woken, which then meets an error again.
    pub fn write_without_waiting(&mut self, meter: &Meter) {
        let mut cx = Context::from_waker(Waker::noop());
        while let Poll::Ready(Ok(())) = self.write(&mut cx, meter) {}
    }
}
