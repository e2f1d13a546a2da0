//! Who sends a request, and whether they need a password.
//!
//! The SQL port trusts the clients of its own machine. A browser is such a client, but any site in the world tells
//! it what to send. So trust asks for more here:
//!
//! - `Host` is `localhost` or an IP address. A site that lets its own name point to this machine (DNS rebinding) has
//!   to send that name.
//! - No header says that a proxy has passed the request on.
//!
//! Under rules for logins there is no trust: they must let the visitor in, and it needs a password besides.
//!
//! And whoever sends it, a request must be JSON, which browsers send to other sites only with a permission that is
//! never given (CORS), and must not name another `Origin`.

use crate::hba::{Attempt, Certificate, Method};
use crate::http::Peer;
use crate::wire::{WireServer, is_loopback};
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, header};
use sql::access::md5_password;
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

    /// No password crosses a network in the clear where there is a certificate. Nor does one under rules: they allow only its proof.
    pub fn needs_tls(&self, server: &WireServer) -> bool {
        let is_safe = self.encryption.is_some() || is_loopback(self.address.ip());
        (server.tls.is_some() || server.rules.is_some()) && !is_safe && !self.is_trusted(server)
    }

    /// What the role's password has to fit now, for this visitor and that database. `None`: none does.
    pub async fn verifier(
        &self,
        server: &WireServer,
        user: &str,
        database: &str,
    ) -> Result<Option<String>> {
        let role = server.instance.role_password(user).await?;
        let takes_md5 = self.method(server, user, database).await? != Method::Scram;
        let stored = role
            .filter(|role| role.can_login)
            .and_then(|role| role.verifier);
        Ok(stored.filter(|it| takes_md5 || !md5_password::is_one(it)))
    }

    /// The method of its rule, or 28000 if no password will do.
    async fn method(&self, server: &WireServer, user: &str, database: &str) -> Result<Method> {
        let Some(rules) = server.rules.as_ref().map(|files| files.current()) else {
            return Ok(Method::Md5);
        };
        let attempt = Attempt {
            address: Some(self.address.ip()),
            is_encrypted: self.encryption.is_some(),
            user,
            database,
            is_member_of: &|role| server.instance.is_member(user, role),
        };
        let rule = rules.rule_for(&attempt).await?;
        match rule.certificate {
            Certificate::None => Ok(rule.method),
            _ => Err(Error::new(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                "pg_hba.conf asks for a client certificate, which the console does not take",
            )),
        }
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
            .hint("Use https:// with the same port, at a node that has a certificate."));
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
