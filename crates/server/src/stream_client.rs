//! The connections of streams to other clusters: ordinary sessions that call `phantom.stream_exchange`.
//!
//! An address is a URL of libpq, with one or more hosts. They are tried side by side, each a moment after the one before, so that a
//! silent one costs little.

use crate::proxy::node_tls::{NodeTls, NodeTlsMode, Preface};
use bytes::Bytes;
use futures::future::{BoxFuture, select_ok};
use replication::protocol::{Dialer, Side};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Client, Config, NoTls, Statement};
use types::{Error, Result, SqlState};

const DEFAULT_PORT: u16 = 5450;
/// For one host, from the first packet until the session is ready.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Between the beginnings of two hosts.
const HOST_DELAY: Duration = Duration::from_millis(250);
/// A role's own settings must not end a long window.
const OPTIONS: &str =
    "-c statement_timeout=0 -c transaction_timeout=0 -c default_transaction_read_only=off";

/// See the module.
pub struct StreamClient;

/// A URL, taken apart.
struct Address {
    config: Config,
    /// `host:port`
    hosts: Vec<String>,
    tls: NodeTlsMode,
    /// A PEM file on this node, by which the other cluster's certificates are checked.
    roots: Option<PathBuf>,
}

struct Connection {
    client: Client,
    exchange: Statement,
    /// Reads and writes the socket, and ends with this.
    _driver: JoinSet<()>,
}

impl Dialer for StreamClient {
    fn describe(&self, url: &str) -> Result<String> {
        let Address { config, hosts, .. } = Address::parse(url)?;
        let user = config.get_user().unwrap_or_default();
        let database = config.get_dbname().unwrap_or(user);
        Ok(format!("postgres://{user}@{}/{database}", hosts.join(",")))
    }

    fn dial<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Box<dyn Side>>> {
        Box::pin(async move {
            let address = Address::parse(url)?;
            let (mode, roots) = (address.tls, address.roots.clone());
            let tls = tokio::task::spawn_blocking(move || NodeTls::new(mode, roots.as_deref()));
            let tls = tls.await.map_err(|it| Error::internal(it.to_string()))?;
            let tls = Arc::new(tls.map_err(|it| invalid(format!("sslrootcert: {it}")))?);
            let tries = (0..).zip(&address.hosts).map(|(number, host)| {
                let (config, tls) = (&address.config, &tls);
                Box::pin(async move {
                    tokio::time::sleep(HOST_DELAY * number).await;
                    let opened =
                        tokio::time::timeout(CONNECT_TIMEOUT, Connection::open(config, tls, host));
                    opened
                        .await
                        .unwrap_or_else(|_| Err(unreachable(host, "no answer")))
                })
            });
            let (connection, _) = select_ok(Vec::from_iter(tries)).await?;
            Ok(Box::new(connection) as Box<dyn Side>)
        })
    }
}

impl Address {
    /// No error repeats the URL, which may hold a password.
    fn parse(url: &str) -> Result<Address> {
        let malformed = || {
            invalid("the address of a cluster must be a URL with a user and a host".into())
                .hint("For example postgres://user:password@n1:5450,n2:5450/shop?sslmode=require.")
        };
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let (mut mode, mut roots) = ("prefer", None);
        for parameter in query.split('&').filter(|it| !it.is_empty()) {
            match parameter.split_once('=').ok_or_else(malformed)? {
                ("sslmode", value) => mode = value,
                ("sslrootcert", path) => roots = Some(PathBuf::from(path)),
                _ => {
                    return Err(Error::unsupported(
                        "a parameter other than sslmode and sslrootcert in the address of a cluster",
                    ));
                }
            }
        }
        let tls = match (mode, &roots) {
            ("disable", None) => NodeTlsMode::Off,
            ("prefer", _) => NodeTlsMode::Auto,
            ("require", _) | ("verify-full", Some(_)) => NodeTlsMode::Require,
            _ => {
                return Err(invalid(
                    "sslmode must be disable, prefer, require, or verify-full with sslrootcert"
                        .into(),
                ));
            }
        };
        let authority = base
            .split_once("://")
            .and_then(|(_, rest)| rest.rsplit('@').next());
        let authority = authority
            .ok_or_else(malformed)?
            .split('/')
            .next()
            .unwrap_or_default();
        let mut config: Config = base.parse().map_err(|_| malformed())?;
        let hosts = config
            .get_hosts()
            .iter()
            .zip(authority.split(','))
            .map(|(host, written)| {
                let has_port = written
                    .rsplit(']')
                    .next()
                    .is_some_and(|it| it.contains(':'));
                match host {
                    Host::Tcp(name) if name.is_empty() => Err(malformed()),
                    Host::Tcp(_) if has_port => Ok(written.to_owned()),
                    Host::Tcp(_) => Ok(format!("{written}:{DEFAULT_PORT}")),
                    _ => Err(malformed()),
                }
            });
        let hosts = hosts.collect::<Result<Vec<_>>>()?;
        if hosts.is_empty() || config.get_user().is_none() {
            return Err(malformed());
        }
        // TLS has begun before the library sees the connection.
        config
            .ssl_mode(SslMode::Disable)
            .application_name("phantomdb stream")
            .options(OPTIONS);
        Ok(Address {
            config,
            hosts,
            tls,
            roots,
        })
    }
}

impl Connection {
    async fn open(config: &Config, tls: &NodeTls, host: &str) -> Result<Connection> {
        let stream = tls
            .dial(host, Preface::None)
            .await
            .map_err(|it| unreachable(host, it))?;
        let (client, connection) = config.connect_raw(stream, NoTls).await.map_err(failure)?;
        let mut driver = JoinSet::new();
        // The client hears of an error.
        driver.spawn(async move { drop(connection.await) });
        let exchange = client.prepare("SELECT phantom.stream_exchange($1)").await;
        Ok(Connection {
            exchange: exchange.map_err(failure)?,
            client,
            _driver: driver,
        })
    }
}

impl Side for Connection {
    fn call(&mut self, request: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let row = self
                .client
                .query_one(&self.exchange, &[&&request[..]])
                .await;
            let answer: Vec<u8> = row.and_then(|row| row.try_get(0)).map_err(failure)?;
            Ok(answer.into())
        })
    }
}

/// What the other cluster has said, as it said it.
fn failure(error: tokio_postgres::Error) -> Error {
    let Some(said) = error.as_db_error() else {
        let cause = std::error::Error::source(&error).map(|it| format!(": {it}"));
        let message = format!(
            "the other cluster is lost: {error}{}",
            cause.unwrap_or_default()
        );
        return Error::new(SqlState::CONNECTION_FAILURE, message);
    };
    let state = said.code().code().as_bytes().try_into();
    let mut error = Error::new(
        state.map_or(SqlState::CONNECTION_FAILURE, SqlState),
        said.message(),
    );
    error.fields.detail = said.detail().map(String::from);
    error.fields.hint = said.hint().map(String::from);
    error
}

fn unreachable(host: &str, why: impl std::fmt::Display) -> Error {
    Error::new(
        SqlState(*b"08001"),
        format!("could not connect to {host}: {why}"),
    )
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_shown_without_its_password() {
        let shown = |url| {
            StreamClient
                .describe(url)
                .map_err(|it| format!("{} {it:?}", it.state.as_str()))
        };
        assert_eq!(
            shown("postgres://eu:secret@n1,[::1]:7,[::2]/shop?sslmode=require").unwrap(),
            "postgres://eu@n1:5450,[::1]:7,[::2]:5450/shop"
        );
        for (url, state) in [
            ("host=n1 user=eu password=secret", "22023"),
            ("postgres://eu:secret@/shop", "22023"),
            ("postgres://eu:secret@n1:x/shop", "22023"),
            ("postgres://eu:secret@n1?sslmode=verify-full", "22023"),
            ("postgres://eu@n1?password=secret", "0A000"),
        ] {
            let error = shown(url).unwrap_err();
            assert!(
                error.starts_with(state) && !error.contains("secret"),
                "{url}: {error}"
            );
        }
    }
}
