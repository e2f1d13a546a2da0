//! What all connections of a node share.

use crate::config::LoopbackAuth;
use crate::hba::RuleFiles;
use crate::metrics::WireMetrics;
use crate::tls::{Renewed, Tls};
use sql::instance::Instance;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::{Error, SqlState};

pub struct WireServer {
    pub instance: Arc<Instance>,
    /// Offered to every client, demanded of those on other machines.
    pub tls: Option<Renewed<Tls>>,
    /// Everybody is who they say they are.
    pub insecure: bool,
    pub loopback_auth: LoopbackAuth,
    /// They take the place of those two, and of the demand for TLS.
    pub rules: Option<Arc<RuleFiles>>,
    /// Longest message that carries a statement or data, in bytes.
    pub max_message_bytes: usize,
    /// One permit per session.
    pub slots: Arc<Semaphore>,
    pub metrics: WireMetrics,
}

impl WireServer {
    /// Whether the client may be any role without a proof. One without an address has come by the Unix socket.
    pub fn trusts(&self, peer: Option<SocketAddr>) -> bool {
        let is_local = peer.is_none_or(|peer| is_loopback(peer.ip()));
        self.rules.is_none()
            && (self.insecure || is_local && self.loopback_auth == LoopbackAuth::Trust)
    }

    /// What is offered to a client. As in PostgreSQL, a Unix socket has no TLS.
    pub fn tls_for(&self, peer: Option<SocketAddr>) -> Option<Arc<Tls>> {
        peer.and(self.tls.as_ref()).map(Renewed::current)
    }

    /// Room for one more session.
    pub fn take_slot(&self) -> Result<OwnedSemaphorePermit, Error> {
        Arc::clone(&self.slots).try_acquire_owned().map_err(|_| {
            self.metrics.connection_refused();
            Error::new(
                SqlState::TOO_MANY_CONNECTIONS,
                "sorry, too many clients already",
            )
            .hint("Raise --max-connections, or close idle connections.")
        })
    }
}

/// Whether the address is this machine's own, also when written as an IPv4 address within IPv6.
pub fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}
