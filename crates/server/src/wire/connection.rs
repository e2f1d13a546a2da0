//! One client connection from accept to close.

use crate::phase::Phase;
use crate::tls::Tls;
use crate::wire::authentication::authenticate;
use crate::wire::backend::{Output, Severity};
use crate::wire::conversation::{Conversation, End};
use crate::wire::input::Input;
use crate::wire::io::{Gone, Io};
use crate::wire::limits::{AUTHENTICATION_TIMEOUT, LAST_WORDS_TIMEOUT, MAX_STARTUP_BYTES};
use crate::wire::startup::{self, Opening, Refusal};
use crate::wire::stream::{Stream, Transport};
use crate::wire::{WireServer, proxy_protocol};
use futures::FutureExt;
use sql::instance::StartupParams;
use sql::session::Session;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, watch};
use types::{Error, SqlState};

/// Serves one connection. Returns when it is closed; whatever happens inside stays inside: a panic
/// ends this connection alone.
pub async fn serve<S: Transport>(
    stream: S,
    peer: Option<SocketAddr>,
    server: Arc<WireServer>,
    phase: watch::Receiver<Phase>,
) {
    let mut input = Input::new(server.max_message_bytes);
    let mut output = Output::default();
    // The same for the handshake and for the proof that is bound to it.
    let tls = server.tls_for(peer);
    let opening = startup::open(
        stream,
        &mut input,
        &mut output,
        tls.as_ref().map(|tls| &tls.acceptor),
    );
    let Ok(opened) = tokio::time::timeout(AUTHENTICATION_TIMEOUT, opening).await else {
        return;
    };
    let (stream, opening) = match opened {
        Ok(opened) => opened,
        Err(Refusal::Silent) => return,
        Err(Refusal::Told(stream, error)) => {
            proxy_protocol::note_unexpected(&input.take_rest(), peer);
            let mut io = Io {
                stream,
                notices: Default::default(),
                input,
                output,
            };
            return refuse(&mut io, &error).await;
        }
    };
    let mut io = Io {
        stream,
        notices: Default::default(),
        input,
        output,
    };
    let parameters = match opening {
        Opening::Session(parameters) => *parameters,
        Opening::Cancel { pid, secret } => {
            server.instance.cancel_anywhere(pid, secret).await;
            return io.close().await;
        }
        Opening::Closed => return,
    };
    let (user, database) = (parameters.user.clone(), parameters.database.clone());
    let greeting = greet(&mut io, &server, tls.as_deref(), peer, parameters);
    let greeted = match tokio::time::timeout(AUTHENTICATION_TIMEOUT, greeting).await {
        Ok(greeted) => greeted,
        Err(_) => return,
    };
    let (session, _slot) = match greeted {
        Ok(Some(greeted)) => greeted,
        Ok(None) => return,
        Err(error) => {
            server
                .instance
                .note_refused_login(&user, &database, peer, &error);
            return refuse(&mut io, &error).await;
        }
    };
    let open = server.metrics.connection_opened();
    converse(&mut io, session, &server, phase).await;
    drop(open);
}

/// Tells a client that the node takes no sessions. Cancel requests are still heard.
pub async fn turn_away<S: Transport>(
    stream: S,
    peer: Option<SocketAddr>,
    server: &WireServer,
    phase: Phase,
) {
    let error = match phase {
        Phase::Leaving => Error::new(SqlState::CANNOT_CONNECT_NOW, "the node is draining")
            .hint("Connect to another node of the cluster."),
        _ => Error::new(
            SqlState::CANNOT_CONNECT_NOW,
            "the database system is shutting down",
        ),
    };
    let other = refuse_session(stream, server.tls_for(peer), &error).await;
    if let Some((_open, Opening::Cancel { pid, secret })) = other {
        server.instance.cancel_anywhere(pid, secret).await;
    }
}

/// Tells a client that the node is not open yet.
pub async fn put_off<S: Transport>(stream: S, tls: Option<Arc<Tls>>) {
    let error = Error::new(
        SqlState::CANNOT_CONNECT_NOW,
        "the database system is starting up",
    )
    .hint("The node is reading its store, or waiting for a majority of its cluster. See its log.");
    refuse_session(stream, tls, &error).await;
}

/// Returns a connection that asks for something else than a session.
async fn refuse_session<S: Transport>(
    stream: S,
    tls: Option<Arc<Tls>>,
    error: &Error,
) -> Option<(Stream<S>, Opening)> {
    let (mut input, mut output) = (Input::new(MAX_STARTUP_BYTES), Output::default());
    let tls = tls.as_ref().map(|tls| &tls.acceptor);
    let opening = startup::open(stream, &mut input, &mut output, tls);
    let opened = tokio::time::timeout(LAST_WORDS_TIMEOUT, opening).await;
    let (stream, opening) = opened.ok()?.ok()?;
    let Opening::Session(_) = opening else {
        return Some((stream, opening));
    };
    let mut io = Io {
        stream,
        notices: Default::default(),
        input,
        output,
    };
    refuse(&mut io, error).await;
    None
}

async fn converse<S: Transport>(
    io: &mut Io<S>,
    session: Session,
    server: &WireServer,
    phase: watch::Receiver<Phase>,
) {
    let conversation = Conversation::new(io, session, server, phase);
    let end = AssertUnwindSafe(conversation.run()).catch_unwind().await;
    match end {
        Ok(End::Closed | End::Gone) => {}
        Ok(End::Fatal(error)) => {
            io.output.discard_open();
            io.output.error(Severity::Fatal, &error);
        }
        Err(panic) => {
            let what = crate::panics::text(&*panic);
            tracing::error!(panic = what, "a session ended by a bug");
            io.output.discard_open();
            let error = Error::internal(format!("internal error: {what}"))
                .hint("This is a bug. The connection is closed; the node goes on.");
            io.output.error(Severity::Fatal, &error);
        }
    }
    io.close().await;
}

async fn refuse<S: Transport>(io: &mut Io<S>, error: &Error) {
    io.output.error(Severity::Fatal, error);
    io.close().await;
}

/// Authenticates and opens the session. `None`: the client left.
async fn greet<S: Transport>(
    io: &mut Io<S>,
    server: &WireServer,
    tls: Option<&Tls>,
    peer: Option<SocketAddr>,
    parameters: StartupParams,
) -> Result<Option<(Session, OwnedSemaphorePermit)>, Error> {
    let mut parameters = StartupParams {
        client_addr: peer,
        encryption: io.stream.encryption(),
        ..parameters
    };
    if !authenticate(io, server, tls, &mut parameters).await? {
        return Ok(None);
    }
    let slot = server.take_slot()?;
    let session = server.instance.connect(parameters).await?;
    let output = &mut io.output;
    output.authentication_ok();
    for (name, value) in session.startup_parameters() {
        output.parameter_status(&name, &value);
    }
    output.backend_key_data(session.pid(), session.secret());
    output.ready_for_query(session.status());
    match io.flush().await {
        Ok(()) => Ok(Some((session, slot))),
        Err(Gone) => Ok(None),
    }
}
