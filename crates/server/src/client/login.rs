//! From an address to a session: a socket, TLS if both sides want it, and a proof of the password if the server asks.

use super::connection::{Connection, Wire};
use super::settings::{Binding, SslMode};
use super::{Failure, Host, Report, Settings, passfile, tls};
use crate::proxy::node_tls::ssl_request;
use crate::tls::PROTOCOL;
use crate::wire::socket::Socket;
use crate::wire::stream::Stream;
use bytes::BytesMut;
use console::Term;
use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, IsTerminal};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::rustls::pki_types::ServerName;

/// For one host, unless the settings say otherwise.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// After so long a silence the other machine is asked whether it is there; routers then keep a shell's connection, too.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// The node drains, starts or stops: another one may do.
const CANNOT_CONNECT_NOW: &str = "57P03";

impl Connection {
    /// A session at the first of the hosts that gives one.
    pub async fn open(settings: &Settings) -> Result<Connection, Failure> {
        let timeout = settings.connect_timeout.unwrap_or(CONNECT_TIMEOUT);
        let mut reasons = Vec::new();
        for host in &settings.hosts {
            let reason = match tokio::time::timeout(timeout, open_at(settings, host)).await {
                Err(_) => format!("no answer within {timeout:?}"),
                Ok(Err(Failure::Unreachable(reason))) => reason,
                Ok(Err(failure)) if failure.state() == Some(CANNOT_CONNECT_NOW) => {
                    failure.to_string()
                }
                Ok(Err(Failure::Other(reason))) => {
                    return Err(Failure::Other(format!(
                        "cannot connect to {host}: {reason}"
                    )));
                }
                Ok(opened) => return opened,
            };
            reasons.push(format!("cannot connect to {host}: {reason}"));
        }
        Err(Failure::Unreachable(reasons.join("\n")))
    }

    /// The same, but a person at a terminal is asked for a password that is missing. The settings keep it.
    pub async fn open_asking(settings: &mut Settings) -> Result<Connection, Failure> {
        let terminal = Term::stderr();
        match Connection::open(settings).await {
            Err(Failure::NoPassword) if io::stdin().is_terminal() && terminal.is_term() => {
                terminal.write_str(&format!("Password for user {}: ", settings.user))?;
                settings.password = Some(terminal.read_secure_line()?);
                Connection::open(settings).await
            }
            opened => opened,
        }
    }
}

/// A stream on which the first packet may be sent.
pub(super) async fn dial(settings: &Settings, host: &Host) -> Result<Wire, Failure> {
    let unreachable = |error: io::Error| Failure::Unreachable(error.to_string());
    // As with libpq, `sslmode` says nothing of Unix sockets.
    if let Some(path) = host.socket() {
        let stream = UnixStream::connect(path).await.map_err(unreachable)?;
        return Ok(Wire::new(settings, Stream::Plain(Socket::Unix(stream))));
    }
    let address = (host.address.as_deref().unwrap_or(&host.name), host.port);
    let tcp = TcpStream::connect(address).await.map_err(unreachable)?;
    tcp.set_nodelay(true)?;
    SockRef::from(&tcp).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_IDLE))?;
    let mut socket = Socket::Tcp(tcp);
    if settings.ssl_mode == SslMode::Disable {
        return Ok(Wire::new(settings, Stream::Plain(socket)));
    }
    if !settings.is_direct {
        socket
            .write_all(&ssl_request())
            .await
            .map_err(unreachable)?;
        // One byte and no more: what was sent in the clear must not pass for encrypted.
        match socket.read_u8().await.map_err(unreachable)? {
            b'S' => {}
            b'N' if settings.ssl_mode == SslMode::Prefer => {
                return Ok(Wire::new(settings, Stream::Plain(socket)));
            }
            b'N' => return Err(refusal("the server has no TLS, and sslmode demands it")),
            _ => return Err(refusal("that is no port for SQL")),
        }
    }
    let name = ServerName::try_from(host.name.clone()).map_err(io::Error::other)?;
    let encrypted = tls::connector(settings)?.connect(name, socket).await?;
    if settings.is_direct && encrypted.get_ref().1.alpn_protocol() != Some(PROTOCOL) {
        return Err(refusal("the server does not name PostgreSQL's protocol"));
    }
    Ok(Wire::new(settings, Stream::Tls(Box::new(encrypted.into()))))
}

async fn open_at(settings: &Settings, host: &Host) -> Result<Connection, Failure> {
    let mut wire = dial(settings, host).await?;
    let parameters = [
        ("user", Some(settings.user.as_str())),
        ("database", Some(settings.database.as_str())),
        ("client_encoding", Some("UTF8")),
        ("application_name", settings.application_name.as_deref()),
        ("options", settings.options.as_deref()),
        ("replication", settings.replicates.then_some("database")),
    ];
    let parameters = Vec::from_iter(parameters.iter().filter_map(|it| Some((it.0, it.1?))));
    wire.send(|out| frontend::startup_message(parameters, out))
        .await?;
    let request = receive(&mut wire).await?;
    let has_used_password = !matches!(request, Message::AuthenticationOk);
    let is_bound = match request {
        Message::AuthenticationOk => false,
        Message::AuthenticationSasl(offer) => {
            let may_bind = offer.mechanisms().any(|it| Ok(it == SCRAM_SHA_256_PLUS))?;
            prove(&mut wire, settings, host, may_bind).await?
        }
        // No weaker proof is given to a server that was to prove itself.
        _ if settings.channel_binding == Binding::Require => false,
        Message::AuthenticationMd5Password(challenge) => {
            let (user, password) = (settings.user.as_bytes(), password(settings, host)?);
            let hash = md5_hash(user, password.as_bytes(), challenge.salt());
            wire.send(|out| frontend::password_message(hash.as_bytes(), out))
                .await?;
            let Message::AuthenticationOk = receive(&mut wire).await? else {
                return Err(refusal("the server asks for a second proof"));
            };
            false
        }
        _ => {
            return Err(refusal(
                "the server asks for another proof than SCRAM or MD5",
            ));
        }
    };
    if settings.channel_binding == Binding::Require && !is_bound {
        return Err(refusal(UNBOUND));
    }
    Connection::greeted(wire, settings, host, has_used_password).await
}

const UNBOUND: &str = "channel binding is required, and the server does without";

/// SCRAM-SHA-256, by which the server proves in turn that it knows the password. Whether it was bound to the certificate.
async fn prove(
    wire: &mut Wire,
    settings: &Settings,
    host: &Host,
    may_bind: bool,
) -> Result<bool, Failure> {
    let end_point = match &wire.stream {
        Stream::Tls(stream) if settings.channel_binding != Binding::Disable => {
            let chain = stream.get_ref().1.peer_certificates();
            chain.and_then(|chain| tls::end_point(chain.first()?))
        }
        _ => None,
    };
    let (mechanism, binding) = match end_point {
        Some(hash) if may_bind => (
            SCRAM_SHA_256_PLUS,
            ChannelBinding::tls_server_end_point(hash),
        ),
        _ if settings.channel_binding == Binding::Require => return Err(refusal(UNBOUND)),
        Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
        None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
    };
    let mut scram = ScramSha256::new(password(settings, host)?.as_bytes(), binding);
    let out_of_turn = || refusal("the server does not follow SCRAM");
    wire.send(|out: &mut BytesMut| {
        frontend::sasl_initial_response(mechanism, scram.message(), out)
    })
    .await?;
    let Message::AuthenticationSaslContinue(challenge) = receive(wire).await? else {
        return Err(out_of_turn());
    };
    scram.update(challenge.data())?;
    wire.send(|out| frontend::sasl_response(scram.message(), out))
        .await?;
    let Message::AuthenticationSaslFinal(proof) = receive(wire).await? else {
        return Err(out_of_turn());
    };
    scram.finish(proof.data())?;
    match receive(wire).await? {
        Message::AuthenticationOk => Ok(mechanism == SCRAM_SHA_256_PLUS),
        _ => Err(out_of_turn()),
    }
}

fn password(settings: &Settings, host: &Host) -> Result<String, Failure> {
    let given = settings.password.clone();
    (given.or_else(|| passfile::password(settings, host))).ok_or(Failure::NoPassword)
}

async fn receive(wire: &mut Wire) -> Result<Message, Failure> {
    match wire.receive().await? {
        Message::ErrorResponse(error) => Err(Failure::Server(Report::read(error.fields())?)),
        message => Ok(message),
    }
}

fn refusal(why: &str) -> Failure {
    Failure::Other(why.to_owned())
}
