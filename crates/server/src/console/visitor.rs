//! Who sends a request, and whether they need a password.
//!
//! The SQL port trusts the clients of its own machine. A browser is such a client, but any site in the world tells
//! it what to send. So trust asks for more here:
//!
//! - `Host` is `localhost` or an IP address. A site that lets its own name point to this machine (DNS rebinding) has
//!   to send that name.
//! - No header says that a proxy has passed the request on.
//!
//! And whoever sends it, a request must be JSON, which browsers send to other sites only with a permission that is
//! never given (CORS), and must not name another `Origin`.

use crate::http::Peer;
use crate::wire::{WireServer, is_loopback};
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, header};
use sql::session::activity::Encryption;
use std::net::{IpAddr, SocketAddr};
use types::{Error, Result, SqlState};

const PROXY_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

pub struct Visitor {
    pub address: SocketAddr,
    /// Empty: none was sent.
    pub token: String,
    pub encryption: Option<Encryption>,
    /// Its address is its own, and it means this node.
    is_direct: bool,
    is_own_page: bool,
}

impl<S: Send + Sync> FromRequestParts<S> for Visitor {
    type Rejection = <ConnectInfo<Peer> as FromRequestParts<S>>::Rejection;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Self::Rejection> {
        let ConnectInfo(peer) = ConnectInfo::<Peer>::from_request_parts(parts, state).await?;
        let headers = &parts.headers;
        let token = text(headers, header::AUTHORIZATION).strip_prefix("Bearer ");
        let is_forwarded = PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
        Ok(Visitor {
            address: peer.address,
            token: token.unwrap_or_default().to_owned(),
            encryption: peer.encryption,
            is_direct: !is_forwarded && needs_no_dns(text(headers, header::HOST)),
            is_own_page: is_own_page(headers),
        })
    }
}

impl Visitor {
    pub fn is_trusted(&self, server: &WireServer) -> bool {
        self.is_direct && server.trusts(Some(self.address))
    }

    /// As at the SQL port: no password crosses a network in the clear where there is a certificate.
    pub fn needs_tls(&self, server: &WireServer) -> bool {
        let is_safe = self.encryption.is_some() || is_loopback(self.address.ip());
        server.tls.is_some() && !is_safe && !self.is_trusted(server)
    }

    /// Whether the request may be looked at.
    pub fn check(&self, server: &WireServer) -> Result<()> {
        if !self.is_own_page {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "requests must be application/json, and not come from another site",
            ));
        }
        if self.needs_tls(server) {
            return Err(Error::new(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                "connections from other machines must be encrypted",
            )
            .hint("Use https:// with the same port."));
        }
        Ok(())
    }
}

fn text(headers: &HeaderMap, name: HeaderName) -> &str {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.unwrap_or_default()
}

fn needs_no_dns(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let host = authority.host();
        host.eq_ignore_ascii_case("localhost")
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
    })
}

/// Programs other than browsers send no `Origin`.
fn is_own_page(headers: &HeaderMap) -> bool {
    let media_type = text(headers, header::CONTENT_TYPE).split(';').next();
    let origin = text(headers, header::ORIGIN).split_once("://");
    media_type.is_some_and(|it| it.trim().eq_ignore_ascii_case("application/json"))
        && (!headers.contains_key(header::ORIGIN)
            || origin.is_some_and(|(_, host)| host == text(headers, header::HOST)))
}
