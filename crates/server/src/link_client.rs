//! The connections of `dblink` and `postgres_fdw`, by the program's own [`crate::client`].

use crate::client::{Answer, Connection, Failure, Settings, Status};
use futures::future::BoxFuture;
use sql::dblink::{Destination, Link, Reply, not_connected, password_required};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use types::{Error, Result, SqlState};

/// Of all sessions of a node. Each takes a file descriptor, of which the store must not run out.
const MAX_LINKS: usize = 512;
/// The last ones are for superusers: a link whose query was not waited for outlives its session.
const RESERVED_LINKS: usize = 64;

/// See the module.
pub struct LinkClient {
    /// Where this node takes clients.
    own: SocketAddr,
    places: Arc<Semaphore>,
}

struct OpenLink {
    connection: Connection,
    /// A message was sent only in part.
    is_torn: bool,
    /// The query string has had a COPY TO STDOUT.
    has_copied: bool,
    canceling: Option<JoinHandle<()>>,
    place: Arc<OwnedSemaphorePermit>,
}

impl LinkClient {
    pub fn new(own: SocketAddr) -> LinkClient {
        LinkClient {
            own,
            places: Arc::new(Semaphore::new(MAX_LINKS)),
        }
    }

    pub async fn open(&self, to: Destination<'_>) -> Result<Box<dyn Link>> {
        let settings = Settings::of_link(&to, self.own).map_err(not_connected)?;
        if !to.is_trusted && settings.password.is_none() {
            return Err(password_required(
                "Non-superusers must provide a password in the connection string.",
            ));
        }
        if !to.may_name_files && settings.names_files() {
            let message = "only superusers may name files of the server in a connection string";
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let place = Arc::clone(&self.places).try_acquire_owned().ok();
        let place =
            place.filter(|_| to.is_trusted || self.places.available_permits() >= RESERVED_LINKS);
        let place = place.ok_or_else(|| {
            not_connected(format!("A node has at most {MAX_LINKS} connections of dblink and postgres_fdw, the last {RESERVED_LINKS} for superusers."))
        })?;
        let connection = Connection::open(&settings).await;
        let connection = connection.map_err(|failure| not_connected(&error(failure).message))?;
        if !to.is_trusted && !connection.has_used_password() {
            return Err(password_required(
                "Non-superusers may only connect to a server that asks for their password.",
            )
            .hint("A node asks clients on its own machine only with --loopback-auth password."));
        }
        Ok(Box::new(OpenLink {
            connection,
            is_torn: false,
            has_copied: false,
            canceling: None,
            place: Arc::new(place),
        }))
    }
}

impl Link for OpenLink {
    fn send<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let Some(request) = &mut self.canceling {
                let _ = request.await;
            }
            (self.canceling, self.has_copied) = (None, false);
            if std::mem::replace(&mut self.is_torn, true) {
                return Err(error(Failure::Other("there is no connection".into())));
            }
            let sent = self.connection.begin(sql).await;
            self.is_torn = false;
            sent.map_err(error)
        })
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let no_copy = || Error::unsupported("COPY with STDIN or STDOUT over dblink");
            loop {
                match self.connection.next().await.map_err(error)? {
                    Answer::Columns(names) => return Ok(Reply::Columns(names.len())),
                    Answer::Row(row) => return Ok(Reply::Row(row)),
                    Answer::Done(tag) => return Ok(Reply::Done(tag)),
                    Answer::Notification(it) => {
                        return Ok(Reply::Notification(it.channel, it.pid, it.payload));
                    }
                    Answer::Ready if self.has_copied => return Err(no_copy()),
                    Answer::Ready => return Ok(Reply::Ready),
                    Answer::CopyIn => self
                        .connection
                        .end_copy(Some(&no_copy().message))
                        .await
                        .map_err(error)?,
                    Answer::CopyOut => self.has_copied = true,
                    Answer::CopyData(_) | Answer::Notice(_) => {}
                }
            }
        })
    }

    fn interrupt(&mut self) {
        if self.canceling.as_ref().is_none_or(JoinHandle::is_finished)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let (canceller, place) = (self.connection.canceller(), Arc::clone(&self.place));
            self.canceling = Some(runtime.spawn(async move {
                let _ = canceller.cancel().await;
                drop(place);
            }));
        }
    }

    fn has_used_password(&self) -> bool {
        self.connection.has_used_password()
    }

    fn is_in_block(&self) -> bool {
        self.connection.status() != Status::Idle
    }

    fn style(&self, name: &str) -> Option<&str> {
        self.connection.parameter(name)
    }
}

/// To be passed on to a client of this node.
pub fn error(failure: Failure) -> Error {
    let lost = |text: &str| Error::new(SqlState::CONNECTION_FAILURE, text);
    match failure {
        Failure::Server(report) => report.to_error(),
        Failure::NoPassword => lost("the connection string has no password"),
        Failure::Unreachable(text) | Failure::Other(text) => lost(&text),
    }
}
