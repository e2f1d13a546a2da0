//! A connection's byte stream, in the clear or under TLS.

use sql::session::activity::Encryption;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// What a connection runs over: a socket, or a pipe in memory in tests.
pub trait Transport: AsyncRead + AsyncWrite + Unpin + Send {
    /// Whether the operating system has nothing to read now, and no error. Takes nothing, and does not ask the runtime.
    fn is_silent(&self) -> bool {
        false
    }

    /// The user of the process at the other end of a Unix socket.
    fn peer_user_id(&self) -> Option<u32> {
        None
    }
}

impl Transport for TcpStream {}

impl Transport for tokio::io::DuplexStream {}

pub enum Stream<S> {
    Plain(S),
    Tls(Box<TlsStream<S>>),
}

impl<S> Stream<S> {
    pub fn is_encrypted(&self) -> bool {
        matches!(self, Stream::Tls(_))
    }

    pub fn encryption(&self) -> Option<Encryption> {
        match self {
            Stream::Plain(_) => None,
            Stream::Tls(stream) => crate::tls::encryption(stream.get_ref().1),
        }
    }

    /// The role that the client's certificate proves.
    pub fn certified_role(&self) -> Option<String> {
        let Stream::Tls(stream) = self else {
            return None;
        };
        crate::tls::role_of(stream.get_ref().1.peer_certificates()?.first()?)
    }
}

impl<S: Transport> Transport for Stream<S> {
    fn is_silent(&self) -> bool {
        match self {
            Stream::Plain(stream) => stream.is_silent(),
            Stream::Tls(stream) => stream.get_ref().0.is_silent(),
        }
    }

    fn peer_user_id(&self) -> Option<u32> {
        match self {
            Stream::Plain(stream) => stream.peer_user_id(),
            Stream::Tls(_) => None,
        }
    }
}

impl<S: Transport> AsyncRead for Stream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Stream::Tls(stream) => Pin::new(stream.as_mut()).poll_read(cx, buffer),
        }
    }
}

impl<S: Transport> AsyncWrite for Stream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Stream::Tls(stream) => Pin::new(stream.as_mut()).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Stream::Tls(stream) => Pin::new(stream.as_mut()).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Stream::Tls(stream) => Pin::new(stream.as_mut()).poll_shutdown(cx),
        }
    }
}
