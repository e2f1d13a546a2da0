//! Connections from the proxy to nodes: TCP with keepalive, and TLS where it is wanted.
//!
//! No TCP user timeout is set, although it would tell a dead machine sooner: the kernel also ends a connection
//! by it whose other side is alive and has not read for so long, as a node does with a client that sends far
//! ahead of a long statement. Probes tell death (`health`), keepalive what they do not.

use crate::client::tls::Verifier;
use crate::proxy::limits::{
    CONNECT_TIMEOUT, NODE_KEEPALIVE_COUNT, NODE_KEEPALIVE_IDLE, NODE_KEEPALIVE_INTERVAL,
};
use crate::tls::{Expiries, Renewed, TlsError, roots};
use crate::wire::startup::SSL_REQUEST;
use crate::wire::{is_loopback, proxy_protocol, stream::Stream};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, crypto};

/// When connections to nodes are encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum NodeTlsMode {
    /// To nodes on other machines that offer it; with --proxy-protocol, as the client's connection is
    #[default]
    Auto,
    /// Never
    Off,
    /// Always; a node that does not offer it is not used
    Require,
}

/// See the module.
pub struct NodeTls {
    mode: NodeTlsMode,
    connector: Renewed<TlsConnector>,
}

/// What a connection begins with ([`proxy_protocol`]).
#[derive(Clone, Copy, Default)]
pub enum Preface {
    #[default]
    None,
    /// A header that says that it is the proxy's own.
    Own,
    Client {
        address: SocketAddr,
        is_encrypted: bool,
    },
}

impl Preface {
    /// For a client's connection, given that of the proxy's own.
    pub fn of(self, address: SocketAddr, is_encrypted: bool) -> Preface {
        match self {
            Preface::None => Preface::None,
            _ => Preface::Client {
                address,
                is_encrypted,
            },
        }
    }

    pub fn client(self) -> Option<SocketAddr> {
        match self {
            Preface::Client { address, .. } => Some(address),
            _ => None,
        }
    }

    /// A node takes the TLS of a connection for that of the client which it is told of. `None`: the proxy is free to choose, as it tells
    /// of nobody, or of a client whose words cross no network on their way to it.
    fn needs_tls(self) -> Option<bool> {
        let Preface::Client {
            address,
            is_encrypted,
        } = self
        else {
            return None;
        };
        (is_encrypted || !is_loopback(address.ip())).then_some(is_encrypted)
    }
}

/// SSLRequest, as it stands in the stream.
pub fn ssl_request() -> [u8; 8] {
    let mut packet = [0, 0, 0, 8, 0, 0, 0, 0];
    packet[4..].copy_from_slice(&SSL_REQUEST.to_be_bytes());
    packet
}

impl NodeTls {
    /// With `ca`, a PEM file, nodes must prove that they are who their address says, and TLS is a must. Without
    /// it any certificate does: the connection is safe from listeners, not from impostors.
    pub fn new(mode: NodeTlsMode, ca: Option<&Path>) -> Result<Self, TlsError> {
        let ca = ca.map(Path::to_owned);
        Ok(NodeTls {
            mode: ca.as_ref().map_or(mode, |_| NodeTlsMode::Require),
            connector: Renewed::new(Vec::from_iter(ca.clone()), move || connector(ca.as_deref()))?,
        })
    }

    pub fn is_required(&self) -> bool {
        self.mode == NodeTlsMode::Require
    }

    pub fn add_to(&self, expiries: &mut Expiries) {
        expiries.add(Some(&self.connector));
    }

    /// Connects to a node, and encrypts by the mode. Bounded in time.
    pub async fn dial(&self, address: &str, preface: Preface) -> io::Result<Stream<TcpStream>> {
        let dialled = async {
            let stream = connect(address, preface).await?;
            let is_remote = !is_loopback(stream.peer_addr()?.ip());
            let wanted = match self.mode {
                NodeTlsMode::Off => false,
                NodeTlsMode::Auto => preface.needs_tls().unwrap_or(is_remote),
                NodeTlsMode::Require => true,
            };
            if wanted {
                self.encrypt(stream, address).await
            } else {
                Ok(Stream::Plain(stream))
            }
        };
        within(CONNECT_TIMEOUT, dialled).await
    }

    async fn encrypt(&self, mut stream: TcpStream, address: &str) -> io::Result<Stream<TcpStream>> {
        stream.write_all(&ssl_request()).await?;
        match stream.read_u8().await? {
            b'S' => {}
            b'N' if self.mode == NodeTlsMode::Auto => return Ok(Stream::Plain(stream)),
            _ => return Err(io::Error::other("the node does not offer TLS")),
        }
        let encrypted = self
            .connector
            .current()
            .connect(server_name(address)?, stream)
            .await?;
        Ok(Stream::Tls(Box::new(encrypted.into())))
    }
}

fn connector(ca: Option<&Path>) -> Result<TlsConnector, TlsError> {
    let provider = Arc::new(crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let builder = match ca {
        Some(path) => builder.with_root_certificates(roots(path)?),
        None => {
            let anybody = Arc::new(Verifier::of_anybody(&provider));
            builder
                .dangerous()
                .with_custom_certificate_verifier(anybody)
        }
    };
    Ok(TlsConnector::from(Arc::new(builder.with_no_client_auth())))
}

/// TCP to a node, in the clear. Bounded in time.
pub async fn dial_plain(address: &str, preface: Preface) -> io::Result<TcpStream> {
    within(CONNECT_TIMEOUT, connect(address, preface)).await
}

async fn connect(address: &str, preface: Preface) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(NODE_KEEPALIVE_IDLE)
        .with_interval(NODE_KEEPALIVE_INTERVAL)
        .with_retries(NODE_KEEPALIVE_COUNT);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
    if !matches!(preface, Preface::None) {
        let header = proxy_protocol::header(preface.client(), stream.peer_addr()?);
        stream.write_all(&header).await?;
    }
    Ok(stream)
}

async fn within<T>(
    bound: std::time::Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    match tokio::time::timeout(bound, work).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!("no answer within {bound:?}"),
        )),
    }
}

/// The host of `host:port`, an IPv6 address without its brackets.
fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_string()).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_hosts_without_ports() {
        for (address, host) in [
            ("db1.example.com:5450", "db1.example.com"),
            ("10.0.0.1:5450", "10.0.0.1"),
            ("[::1]:5450", "::1"),
        ] {
            let name = server_name(address).expect("a name");
            assert_eq!(name.to_str(), host);
        }
    }

    #[test]
    fn a_node_sees_the_encryption_of_the_client_that_it_is_told_of() {
        let [far, near] =
            [[10, 0, 0, 1], [127, 0, 0, 1]].map(|ip: [u8; 4]| SocketAddr::from((ip, 1)));
        assert_eq!(Preface::Own.of(far, false).needs_tls(), Some(false));
        assert_eq!(Preface::Own.of(near, true).needs_tls(), Some(true));
        assert_eq!(Preface::Own.of(near, false).needs_tls(), None);
        assert_eq!(Preface::None.of(far, false).needs_tls(), None);
    }
}
