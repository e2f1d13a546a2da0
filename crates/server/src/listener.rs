//! Accepts SQL connections and, when the node stops, drains them.

mod socket_file;

pub use socket_file::{SocketFile, socket_path};

use crate::compute::Compute;
use crate::open_files::Shares;
use crate::phase::Phase;
use crate::tls::{Renewed, Tls};
use crate::wire::proxy_protocol::TrustedProxies;
use crate::wire::socket::{Socket, prepare_for_client};
use crate::wire::{WireServer, connection};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

/// How long running statements may take to finish once the node stops.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// After an accept failed for want of file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// For so long after a start clients wait for the node. Later they are refused, so that they try their next host.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// Where clients come in.
pub struct Listener {
    pub tcp: TcpListener,
    pub unix: Option<SocketFile>,
    pub proxies: TrustedProxies,
}

impl Listener {
    /// Answers clients until the future is dropped, while the node opens.
    pub async fn put_off(&self, tls: Option<&Renewed<Tls>>) -> std::convert::Infallible {
        tokio::time::sleep(START_PATIENCE).await;
        let sockets = Arc::new(Semaphore::new(Shares::of_process().starting));
        loop {
            let socket = Arc::clone(&sockets).acquire_owned().await;
            let Ok((mut stream, peer)) = self.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let tls = peer.and(tls).map(Renewed::current);
            let proxies = self.proxies.clone();
            tokio::spawn(async move {
                if proxies.client(&mut stream, peer).await.is_ok() {
                    connection::put_off(stream, tls).await;
                }
                drop(socket);
            });
        }
    }

    /// A client of the Unix socket has no address. Dropping the future loses nothing.
    async fn accept(&self) -> std::io::Result<(Socket, Option<SocketAddr>)> {
        let by_file = async {
            match &self.unix {
                Some(file) => file.listener.accept().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            accepted = by_file => Ok((Socket::Unix(accepted?.0), None)),
            accepted = self.tcp.accept() => {
                let (stream, peer) = accepted?;
                prepare_for_client(&stream);
                Ok((Socket::Tcp(stream), Some(peer)))
            }
        }
    }
}

/// Serves until the node stops, then lets running statements finish, within a bound. While the node leaves its
/// clients, new ones are told so.
pub async fn serve(
    listener: Listener,
    server: Arc<WireServer>,
    mut phase: watch::Receiver<Phase>,
    compute: Compute,
) {
    // One more is closed at once.
    let sockets = Arc::new(Semaphore::new(
        server.slots.available_permits() + Shares::of_process().starting,
    ));
    let mut connections = JoinSet::new();
    let each = phase.clone();
    loop {
        let accepted = tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase == Phase::Stopping) => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let (mut stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(socket) = Arc::clone(&sockets).try_acquire_owned() else {
            server.metrics.connection_refused();
            continue;
        };
        let (server, phase) = (Arc::clone(&server), each.clone());
        let now = *phase.borrow();
        let proxies = listener.proxies.clone();
        connections.spawn(compute.clone().roam(async move {
            let Ok(peer) = proxies.client(&mut stream, peer).await else {
                return;
            };
            match now {
                Phase::Serving => connection::serve(stream, peer, server, phase).await,
                leaving => connection::turn_away(stream, peer, &server, leaving).await,
            }
            drop(socket);
        }));
    }
    let drained = async {
        // Who comes now is told so, as PostgreSQL does it, and not left to guess at a closed port.
        loop {
            tokio::select! {
                ended = connections.join_next() => if ended.is_none() {
                    break;
                },
                Ok((mut stream, peer)) = listener.accept() => {
                    if let Ok(socket) = Arc::clone(&sockets).try_acquire_owned() {
                        let (server, proxies) = (Arc::clone(&server), listener.proxies.clone());
                        tokio::spawn(async move {
                            if let Ok(peer) = proxies.client(&mut stream, peer).await {
                                connection::turn_away(stream, peer, &server, Phase::Stopping).await;
                            }
                            drop(socket);
                        });
                    }
                }
            }
        }
    };
    if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::warn!(
            sessions = connections.len(),
            "statements still running after {DRAIN_TIMEOUT:?} are broken off"
        );
        connections.shutdown().await;
    }
}
