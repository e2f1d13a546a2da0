//! The header by which a load balancer tells a client's address (HAProxy's "PROXY protocol", versions 1 and 2).
//!
//! A connection from a trusted proxy must begin with one, and no other may. If it were optional, a client could send its own through
//! a proxy that sends none.

use crate::wire::is_loopback;
use ipnet::IpNet;
use parking_lot::Mutex;
use proxy_header::{Error, ProxiedAddress, ProxyHeader};
use serde::Deserialize;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Some load balancers send the header only with the client's first bytes.
const HEADER_TIMEOUT: Duration = crate::wire::limits::AUTHENTICATION_TIMEOUT;
/// Addresses take about a hundred; the rest is for what clouds add.
const MAX_HEADER_BYTES: usize = 4 << 10;
/// A balancer that is set up wrongly fails with each of its health checks.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Addresses or networks, with commas between them.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub struct TrustedProxies(Arc<[IpNet]>);

impl TrustedProxies {
    /// The client's address. Takes a proxy's header from the stream, and no byte more.
    pub async fn client(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        peer: Option<SocketAddr>,
    ) -> io::Result<Option<SocketAddr>> {
        let is_trusted = |ip: IpAddr| self.0.iter().any(|it| it.contains(&ip.to_canonical()));
        let Some(proxy) = peer.filter(|peer| is_trusted(peer.ip())) else {
            return Ok(peer);
        };
        let told = tokio::time::timeout(HEADER_TIMEOUT, read(stream)).await?;
        let told = told.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                warn(
                    proxy,
                    "a connection from --trusted-proxies has no PROXY header",
                );
            }
        })?;
        // A loopback address there is of the proxy's machine, which need not be this one.
        let told = told.filter(|client| is_loopback(proxy.ip()) || !is_loopback(client.ip()));
        Ok(Some(told.unwrap_or(proxy)))
    }
}

impl FromStr for TrustedProxies {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let networks = text.split(',').map(str::trim).map(|part| {
            let single = |_| part.parse::<IpAddr>().map(IpNet::from);
            let network = part.parse::<IpNet>().or_else(single);
            network
                .map_err(|_| format!("`{part}` is not an address, or a network like 10.0.0.0/24"))
        });
        networks.collect::<Result<_, _>>().map(TrustedProxies)
    }
}

impl TryFrom<String> for TrustedProxies {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl std::fmt::Display for TrustedProxies {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&Vec::from_iter(self.0.iter().map(IpNet::to_string)).join(","))
    }
}

/// For a connection to `node`. Without a client it is the proxy's own, as for a probe.
pub fn header(client: Option<SocketAddr>, node: SocketAddr) -> Vec<u8> {
    // Both must be of one family.
    let in_ipv6 = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => SocketAddr::new(ip.to_ipv6_mapped().into(), address.port()),
        IpAddr::V6(_) => address,
    };
    let header = client.map_or_else(ProxyHeader::with_local, |client| {
        ProxyHeader::with_address(ProxiedAddress::stream(in_ipv6(client), in_ipv6(node)))
    });
    let mut bytes = Vec::new();
    (header.encode_v2(&mut bytes)).expect("two addresses of one family");
    bytes
}

/// Tells the log if what was refused as a client's first packet is a header. Drivers show no error that comes so early.
pub fn note_unexpected(bytes: &[u8], peer: Option<SocketAddr>) {
    let is_header = bytes.starts_with(b"PROXY ") || bytes.starts_with(b"\r\n\r\n\0");
    if let Some(proxy) = peer.filter(|_| is_header) {
        warn(
            proxy,
            "a connection with a PROXY header is not from --trusted-proxies",
        );
    }
}

fn warn(proxy: SocketAddr, what: &str) {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.lock();
    if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
        *last = Some(Instant::now());
        tracing::warn!(%proxy, "{what}");
    }
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<SocketAddr>> {
    let mut bytes = Vec::new();
    loop {
        // One by one: what follows may be a TLS handshake, which reads the socket itself.
        bytes.push(stream.read_u8().await?);
        match ProxyHeader::parse(&bytes, Default::default()) {
            Ok((header, _)) => {
                let client = header.proxied_address().map(|it| it.source);
                return Ok(client.map(|it| SocketAddr::new(it.ip().to_canonical(), it.port())));
            }
            Err(Error::BufferTooShort) if bytes.len() < MAX_HEADER_BYTES => {}
            Err(_) => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_trusted_proxy_tells_an_address_and_it_has_to() {
        let proxies: TrustedProxies = "10.0.0.0/24, 192.0.2.1".parse().expect("networks");
        let at = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let of = |client| header(Some(at(client)), at("10.0.0.9:5450"));
        let text = b"PROXY TCP4 198.51.100.7 10.0.0.9 7 5450\r\n".to_vec();
        for (peer, sent, expected) in [
            ("10.0.0.1:1", of("198.51.100.7:7"), "198.51.100.7:7"),
            ("[::ffff:10.0.0.1]:1", of("[fd00::7]:7"), "[fd00::7]:7"),
            ("192.0.2.1:1", text, "198.51.100.7:7"),
            ("10.0.0.1:1", of("127.0.0.1:7"), "10.0.0.1:1"),
            ("10.0.0.1:1", header(None, at("[::1]:1")), "10.0.0.1:1"),
            ("10.0.1.1:1", Vec::new(), "10.0.1.1:1"),
        ] {
            let sent = [&sent[..], b"rest"].concat();
            let mut stream = &sent[..];
            let client = proxies.client(&mut stream, Some(at(peer))).await;
            assert_eq!(client.expect(peer), Some(at(expected)));
            assert_eq!(stream, b"rest");
        }
        let mut without = &[0u8; 8][..];
        let client = proxies.client(&mut without, Some(at("10.0.0.1:1")));
        assert!(client.await.is_err());
    }
}
