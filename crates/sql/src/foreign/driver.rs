//! The task that has the link to a foreign server, and sends it one command after the other.
//!
//! Several scans and changes of a statement share a link, and any of them may be dropped or not polled for a while. With a task
//! between them, none holds up the others, and a session can roll back without waiting.

use super::Login;
use crate::dblink::{Link, Reply, password_required};
use crate::instance::Instance;
use crate::query::KeptRows;
use futures::StreamExt;
use futures::channel::{mpsc, oneshot};
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use types::{Error, Result, SqlState};

/// Names must mean built-in objects, and values must read the same here.
const SETTINGS: &str = "SET search_path = pg_catalog; SET timezone = 'UTC'; SET datestyle = ISO; \
    SET intervalstyle = postgres; SET extra_float_digits = 3";

/// The link is closed when this is dropped, and what runs is canceled.
pub(super) struct Driver {
    /// Bounded by the statement: each of its scans and changes waits for one answer at a time, and only what was waited for
    /// leaves something to close or roll back.
    requests: mpsc::UnboundedSender<Request>,
    /// Why the task has ended.
    failure: Arc<OnceLock<Error>>,
    _alive: oneshot::Sender<()>,
}

/// What the server has answered.
#[derive(Default)]
pub(crate) struct Answer {
    pub rows: Vec<Vec<Option<String>>>,
    pub tag: String,
    /// Without it, rows are thrown away.
    memory: Option<KeptRows>,
}

/// Cancels a command when it is dropped, unless that is over.
pub(super) struct Pending(oneshot::Sender<()>);

enum Request {
    /// Of transactions. If it fails, nobody knows what is open there, and the link is closed.
    Control(String),
    Command(Command),
}

struct Command {
    sql: String,
    needs_password: bool,
    memory: Option<KeptRows>,
    given_up: oneshot::Receiver<()>,
    answer: oneshot::Sender<Result<Answer>>,
}

/// Cancels what runs when the task is dropped: a server that waits for a lock does not notice a closed connection.
struct Conversation {
    link: Box<dyn Link>,
    is_running: bool,
}

impl Driver {
    /// If the server cannot be reached, the first command fails.
    pub fn start(instance: Arc<Instance>, login: Login) -> Driver {
        let (requests, mut received) = mpsc::unbounded();
        let (alive, dropped) = oneshot::channel();
        let failure = Arc::new(OnceLock::new());
        let (noted, spawn) = (Arc::clone(&failure), Arc::clone(&instance.env.spawn));
        let task = async move {
            let served = pin!(serve(instance, &login, &mut received));
            if let Either::Right((Err(error), _)) = select(dropped, served).await {
                noted.get_or_init(|| error);
            }
        };
        spawn.spawn(super::EXTENSION, Box::pin(task));
        Driver {
            requests,
            failure,
            _alive: alive,
        }
    }

    pub fn has_ended(&self) -> bool {
        self.requests.is_closed()
    }

    /// Sends a statement of transaction control. If it fails, so does the next command.
    pub fn control(&self, sql: String) {
        let _ = self.requests.unbounded_send(Request::Control(sql));
    }

    /// Sends any other one. It runs to its end also if the future is dropped.
    pub fn command(
        &self,
        sql: String,
        needs_password: bool,
        memory: Option<KeptRows>,
    ) -> (Pending, impl Future<Output = Result<Answer>> + use<>) {
        let ((pending, given_up), (answer, answered)) = (oneshot::channel(), oneshot::channel());
        let command = Command {
            sql,
            needs_password,
            memory,
            given_up,
            answer,
        };
        let _ = self.requests.unbounded_send(Request::Command(command));
        let failure = Arc::clone(&self.failure);
        let ended = move |_| Err(failure.get().cloned().unwrap_or_else(rolled_back));
        (Pending(pending), async move {
            answered.await.unwrap_or_else(ended)
        })
    }
}

impl Pending {
    pub fn is_over(&self) -> bool {
        self.0.is_canceled()
    }
}

impl Answer {
    /// The rows that the statement has changed.
    pub fn affected(&self) -> usize {
        let count = self.tag.rsplit(' ').next();
        count.and_then(|it| it.parse().ok()).unwrap_or(0)
    }
}

pub(super) fn rolled_back() -> Error {
    Error::new(
        SqlState::IN_FAILED_SQL_TRANSACTION,
        "the remote transaction was rolled back",
    )
}

async fn serve(
    instance: Arc<Instance>,
    login: &Login,
    requests: &mut mpsc::UnboundedReceiver<Request>,
) -> Result<()> {
    let name = &login.server_name;
    let link = instance.open_link(login.destination()).await;
    drop(instance);
    let link = link.map_err(|mut error| {
        if error.state == SqlState(*b"08001") {
            error.message = format!("could not connect to server \"{name}\"");
        }
        error
    })?;
    let mut own = Conversation {
        link,
        is_running: false,
    };
    let lost = |cause: Error| {
        Error::new(
            SqlState::CONNECTION_FAILURE,
            format!("connection to server \"{name}\" was lost"),
        )
        .detail(cause.message.clone())
    };
    own.control(SETTINGS).await?;
    loop {
        // A server that has gone is noticed between transactions, so that the next one connects anew.
        let request = match select(own.link.next(), requests.next()).await {
            Either::Left((Ok(_), _)) => continue,
            Either::Left((Err(error), _)) => return Err(lost(error)),
            Either::Right((request, _)) => request,
        };
        match request {
            None => return Ok(()),
            Some(Request::Control(sql)) => own.control(&sql).await.map_err(lost)?,
            Some(Request::Command(mut command)) => {
                let answer = own.command(&mut command).await;
                drop(command.given_up);
                let _ = command.answer.send(answer);
            }
        }
    }
}

impl Conversation {
    async fn control(&mut self, sql: &str) -> Result<()> {
        self.link.send(sql).await?;
        self.is_running = true;
        self.read(None).await.map(drop)
    }

    async fn command(&mut self, command: &mut Command) -> Result<Answer> {
        // A superuser may have opened the link, by a mapping for PUBLIC.
        if command.needs_password && !self.link.has_used_password() {
            return Err(password_required(
                "Non-superusers may only connect to a server that asks for their password.",
            ));
        }
        if command.given_up.try_recv().is_err() {
            return Err(rolled_back());
        }
        self.link.send(&command.sql).await?;
        self.is_running = true;
        let answer = match select(
            pin!(self.read(command.memory.take())),
            &mut command.given_up,
        )
        .await
        {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err(rolled_back()),
        };
        if self.is_running {
            self.link.interrupt();
            let _ = self.read(None).await;
        }
        answer
    }

    async fn read(&mut self, memory: Option<KeptRows>) -> Result<Answer> {
        let mut answer = Answer {
            memory,
            ..Answer::default()
        };
        loop {
            let reply = self.link.next().await;
            self.is_running = !matches!(reply, Ok(Reply::Ready) | Err(_));
            match (reply?, &mut answer.memory) {
                (Reply::Row(row), Some(memory)) => {
                    let texts: usize = row.iter().flatten().map(String::len).sum();
                    memory.add_bytes(texts + size_of_val(&row[..]) + size_of_val(&row))?;
                    answer.rows.push(row);
                }
                (Reply::Done(tag), _) => answer.tag = tag,
                (Reply::Ready, _) => return Ok(answer),
                _ => {}
            }
        }
    }
}

impl Drop for Conversation {
    fn drop(&mut self) {
        if self.is_running {
            self.link.interrupt();
        }
    }
}
