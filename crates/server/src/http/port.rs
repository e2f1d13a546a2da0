//! One port for HTTP and HTTPS. Health checks and scrapers go on as they are when a node gets a certificate, and
//! a browser can keep its password to itself. The first byte of a connection tells which it is.

use crate::wire::WireServer;
use crate::wire::stream::Stream;
use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use sql::session::activity::Encryption;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// From accept to the first byte, or to the end of the handshake.
const OPENING_TIMEOUT: Duration = Duration::from_secs(20);
/// Most connections in that state. Further ones are taken to be plain, so that `/health` answers all the same.
const MAX_OPENING: usize = 256;

type Opened = (Stream<TcpStream>, SocketAddr);

pub struct Port {
    listener: TcpListener,
    /// Whose certificate is offered.
    server: Option<Arc<WireServer>>,
    opening: JoinSet<Option<Opened>>,
}

/// The other end of a connection.
#[derive(Clone)]
pub struct Peer {
    pub address: SocketAddr,
    pub encryption: Option<Encryption>,
}

impl Port {
    pub fn new(listener: TcpListener, server: Option<Arc<WireServer>>) -> Port {
        Port {
            listener,
            server: server.filter(|server| server.tls.is_some()),
            opening: JoinSet::new(),
        }
    }
}

impl Listener for Port {
    type Io = Stream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Opened {
        loop {
            let (stream, address) = tokio::select! {
                accepted = Listener::accept(&mut self.listener) => accepted,
                Some(opened) = self.opening.join_next() => match opened {
                    Ok(Some(opened)) => return opened,
                    _ => continue,
                },
            };
            let has_room = self.opening.len() < MAX_OPENING;
            let Some(server) = self.server.clone().filter(|_| has_room) else {
                return (Stream::Plain(stream), address);
            };
            self.opening.spawn(async move {
                let opened = tokio::time::timeout(OPENING_TIMEOUT, open(stream, &server));
                Some((opened.await.ok()??, address))
            });
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

async fn open(stream: TcpStream, server: &WireServer) -> Option<Stream<TcpStream>> {
    let mut first = [0];
    stream.peek(&mut first).await.ok()?;
    if first != [crate::tls::HANDSHAKE] {
        return Some(Stream::Plain(stream));
    }
    let tls = server.tls.as_ref()?.current();
    let encrypted = tls.https_acceptor.accept(stream).await.ok()?;
    Some(Stream::Tls(Box::new(encrypted.into())))
}

impl Connected<IncomingStream<'_, Port>> for Peer {
    fn connect_info(stream: IncomingStream<'_, Port>) -> Self {
        Peer {
            address: *stream.remote_addr(),
            encryption: stream.io().encryption(),
        }
    }
}
