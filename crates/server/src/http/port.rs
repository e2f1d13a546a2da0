//! One port for HTTP and HTTPS. Health checks and scrapers go on as they are when a node gets a certificate, and
//! a browser can keep its password to itself. The first byte of a connection tells which it is.
//!
//! Connections are bounded. At the bound the oldest one is closed, not the new one: `/health` must answer all the same.

use crate::open_files::Shares;
use crate::wire::WireServer;
use crate::wire::socket::prepare_for_client;
use crate::wire::stream::Stream;
use axum::Router;
use axum::extract::ConnectInfo;
use axum::serve::Listener;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use sql::session::activity::Encryption;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

#[derive(Clone)]
pub struct Port {
    pub router: Router,
    /// Whose certificate is offered.
    pub server: Option<Arc<WireServer>>,
    pub stop: watch::Receiver<bool>,
}

/// The other end of a connection.
#[derive(Clone)]
pub struct Peer {
    pub address: SocketAddr,
    pub encryption: Option<Encryption>,
}

impl Port {
    /// Accepts until `stop` turns true. Requests that have begun by then are still answered.
    pub async fn serve(mut self, mut listener: TcpListener) {
        let most = Shares::of_process().http;
        let mut connections = VecDeque::<JoinHandle<()>>::new();
        loop {
            let (stream, address) = tokio::select! {
                accepted = Listener::accept(&mut listener) => accepted,
                () = self.stopped() => return,
            };
            connections.retain(|it| !it.is_finished());
            if connections.len() >= most
                && let Some(oldest) = connections.pop_front()
            {
                oldest.abort();
                // Its socket is closed only then.
                let _ = oldest.await;
            }
            connections.push_back(tokio::spawn(self.clone().converse(stream, address)));
        }
    }

    async fn stopped(&mut self) {
        let _ = self.stop.wait_for(|stop| *stop).await;
    }

    async fn converse(mut self, stream: TcpStream, address: SocketAddr) {
        prepare_for_client(&stream);
        let Some(stream) = self.open(stream).await else {
            return;
        };
        let encryption = stream.encryption();
        let peer = Peer {
            address,
            encryption,
        };
        let router = TowerToHyperService::new(self.router.clone());
        let service = service_fn(move |mut request: hyper::Request<hyper::body::Incoming>| {
            request.extensions_mut().insert(ConnectInfo(peer.clone()));
            router.call(request)
        });
        let http = hyper::server::conn::http1::Builder::new();
        let mut connection = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service));
        // Its errors are the client's.
        tokio::select! {
            _ = connection.as_mut() => return,
            () = self.stopped() => connection.as_mut().graceful_shutdown(),
        }
        let _ = connection.await;
    }

    async fn open(&self, stream: TcpStream) -> Option<Stream<TcpStream>> {
        let mut first = [0];
        stream.peek(&mut first).await.ok()?;
        let tls = self.server.as_ref().and_then(|server| server.tls.as_ref());
        let Some(tls) = tls.filter(|_| first == [crate::tls::HANDSHAKE]) else {
            return Some(Stream::Plain(stream));
        };
        let encrypted = tls.current().https_acceptor.accept(stream).await.ok()?;
        Some(Stream::Tls(Box::new(encrypted.into())))
    }
}
