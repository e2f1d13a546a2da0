//! A session over the simple protocol: statements go out, and what the server says comes back message by message.

use super::login::{self, CONNECT_TIMEOUT};
use super::{Failure, Host, Report, Settings};
use crate::wire::socket::Socket;
use crate::wire::stream::Stream;
use bytes::{Bytes, BytesMut};
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Room that is made for one read.
const READ_BYTES: usize = 16 << 10;
/// Those that are kept of what the server reports.
const PARAMETERS: [&str; 3] = ["server_version", "DateStyle", "IntervalStyle"];

/// Values in their text form.
pub type Row = Vec<Option<String>>;

/// See the module.
pub struct Connection {
    wire: Wire,
    canceller: Canceller,
    status: Status,
    /// An error is told when the server is ready again, or gone.
    error: Option<Report>,
    is_closed: bool,
    has_used_password: bool,
    parameters: BTreeMap<String, String>,
}

/// One thing that the server says.
#[derive(Debug)]
pub enum Answer {
    /// Rows with these columns follow.
    Columns(Vec<String>),
    Row(Row),
    /// A statement has ended, with this tag.
    Done(String),
    /// The server waits for [`Connection::copy`] and [`Connection::end_copy`].
    CopyIn,
    /// [`Answer::CopyData`] follow.
    CopyOut,
    CopyData(Bytes),
    Notice(Report),
    Notification(Notification),
    /// All that was sent is done.
    Ready,
}

#[derive(Debug)]
pub struct Notification {
    pub channel: String,
    pub payload: String,
    /// The sender's process id.
    pub pid: i32,
}

/// Of the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Idle,
    Open,
    Failed,
}

/// Cancels what a connection runs, over one of its own.
#[derive(Clone)]
pub struct Canceller {
    settings: Settings,
    host: Host,
    pid: i32,
    secret: i32,
}

impl Connection {
    /// Reads what follows a login.
    pub(super) async fn greeted(
        wire: Wire,
        settings: &Settings,
        host: &Host,
        has_used_password: bool,
    ) -> Result<Connection, Failure> {
        let mut connection = Connection {
            wire,
            canceller: Canceller {
                settings: settings.clone(),
                host: host.clone(),
                pid: 0,
                secret: 0,
            },
            status: Status::Idle,
            error: None,
            is_closed: false,
            has_used_password,
            parameters: BTreeMap::new(),
        };
        loop {
            match connection.next().await? {
                Answer::Ready => return Ok(connection),
                answer if settings.prints_notices => print_aside(answer),
                _ => {}
            }
        }
    }

    pub fn settings(&self) -> &Settings {
        &self.canceller.settings
    }

    /// The one of the settings' hosts that has answered.
    pub fn host(&self) -> &Host {
        &self.canceller.host
    }

    /// Version and cipher of TLS.
    pub fn encryption(&self) -> Option<String> {
        let tls = self.wire.stream.encryption()?;
        Some(format!("{}, {}", tls.version, tls.cipher))
    }

    pub fn server_version(&self) -> &str {
        self.parameter("server_version").unwrap_or("")
    }

    /// `server_version`, `DateStyle` or `IntervalStyle`.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    /// Whether the server has asked for it at the login.
    pub fn has_used_password(&self) -> bool {
        self.has_used_password
    }

    pub fn status(&self) -> Status {
        self.status
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub fn canceller(&self) -> Canceller {
        self.canceller.clone()
    }

    /// All rows of a query. Notices and notifications go to the standard error. If the future is dropped, the connection
    /// is of no more use.
    pub async fn query(&mut self, sql: &str) -> Result<Vec<Row>, Failure> {
        self.query_hearing(sql, &mut print_aside).await
    }

    /// The same for a caller who wants the notices and notifications.
    pub async fn query_hearing(
        &mut self,
        sql: &str,
        hear: &mut (dyn FnMut(Answer) + Send),
    ) -> Result<Vec<Row>, Failure> {
        self.begin(sql).await?;
        let mut rows = Vec::new();
        loop {
            match self.next().await? {
                Answer::Row(row) => rows.push(row),
                Answer::CopyIn => self.end_copy(Some("there are no data")).await?,
                aside @ (Answer::Notice(_) | Answer::Notification(_)) => hear(aside),
                Answer::Ready => return Ok(rows),
                Answer::Columns(_) | Answer::Done(_) | Answer::CopyOut | Answer::CopyData(_) => {}
            }
        }
    }

    /// Sends statements. [`Connection::next`] is then to be called until it gives [`Answer::Ready`] or fails.
    pub async fn begin(&mut self, sql: &str) -> Result<(), Failure> {
        if sql.contains('\0') {
            return Err(Failure::Other("a statement has a zero byte".to_owned()));
        }
        self.send(|out| frontend::query(sql, out)).await
    }

    /// A piece of the data of COPY FROM.
    pub async fn copy(&mut self, data: &[u8]) -> Result<(), Failure> {
        self.send(|out| frontend::CopyData::new(data).map(|it| it.write(out)))
            .await
    }

    /// Ends COPY FROM; with a reason, it fails.
    pub async fn end_copy(&mut self, reason: Option<&str>) -> Result<(), Failure> {
        self.send(|out| match reason {
            Some(reason) => frontend::copy_fail(reason, out),
            None => {
                frontend::copy_done(out);
                Ok(())
            }
        })
        .await
    }

    async fn send(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> io::Result<()>,
    ) -> Result<(), Failure> {
        if self.is_closed {
            return Err(Failure::Other("there is no connection".to_owned()));
        }
        let sent = self.wire.send(write).await;
        sent.map_err(|error| self.lost(&error))
    }

    /// Waits for the next thing that the server says. Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> Result<Answer, Failure> {
        loop {
            let message = self.wire.receive().await;
            match message.and_then(|message| self.read(message)) {
                Ok(None) => {}
                Ok(Some(Answer::Ready)) => {
                    let error = self.error.take();
                    return error.map_or(Ok(Answer::Ready), |it| Err(Failure::Server(it)));
                }
                Ok(Some(answer)) => return Ok(answer),
                Err(error) => return Err(self.lost(&error)),
            }
        }
    }

    /// Gives the connection up, with whatever runs in it.
    pub fn abandon(&mut self, why: &Failure) -> Failure {
        self.lost(&io::Error::other(why.to_string()))
    }

    fn lost(&mut self, error: &io::Error) -> Failure {
        self.is_closed = true;
        match self.error.take() {
            Some(last_words) => Failure::Server(last_words),
            None => Failure::Other(format!("the connection is lost: {error}")),
        }
    }

    fn read(&mut self, message: Message) -> io::Result<Option<Answer>> {
        Ok(Some(match message {
            Message::RowDescription(body) => {
                Answer::Columns(body.fields().map(|it| Ok(it.name().to_owned())).collect()?)
            }
            Message::DataRow(body) => {
                let text = |range| String::from_utf8_lossy(&body.buffer()[range]).into_owned();
                Answer::Row(body.ranges().map(|range| Ok(range.map(text))).collect()?)
            }
            Message::CommandComplete(body) => Answer::Done(body.tag()?.to_owned()),
            Message::CopyInResponse(_) => Answer::CopyIn,
            Message::CopyOutResponse(_) => Answer::CopyOut,
            Message::CopyData(body) => Answer::CopyData(body.into_bytes()),
            Message::NoticeResponse(body) => Answer::Notice(Report::read(body.fields())?),
            Message::NotificationResponse(body) => Answer::Notification(Notification {
                channel: body.channel()?.to_owned(),
                payload: body.message()?.to_owned(),
                pid: body.process_id(),
            }),
            Message::ReadyForQuery(body) => {
                self.status = match body.status() {
                    b'T' => Status::Open,
                    b'E' => Status::Failed,
                    _ => Status::Idle,
                };
                Answer::Ready
            }
            Message::ErrorResponse(body) => {
                self.error = Some(Report::read(body.fields())?);
                return Ok(None);
            }
            Message::ParameterStatus(body) if PARAMETERS.contains(&body.name()?) => {
                self.parameters
                    .insert(body.name()?.into(), body.value()?.into());
                return Ok(None);
            }
            Message::BackendKeyData(body) => {
                (self.canceller.pid, self.canceller.secret) =
                    (body.process_id(), body.secret_key());
                return Ok(None);
            }
            _ => return Ok(None),
        }))
    }
}

fn print_aside(answer: Answer) {
    if let Some(text) = answer.aside() {
        eprintln!("{text}");
    }
}

impl Answer {
    /// A notice or a notification, for people.
    pub fn aside(&self) -> Option<String> {
        match self {
            Answer::Notice(notice) => Some(notice.text("")),
            Answer::Notification(it) => {
                let payload = match it.payload.as_str() {
                    "" => String::new(),
                    payload => format!(": {}", payload.replace(char::is_control, " ")),
                };
                let (channel, pid) = (it.channel.escape_debug(), it.pid);
                Some(format!("NOTIFY {channel} from session {pid}{payload}"))
            }
            _ => None,
        }
    }
}

impl Canceller {
    /// Returns when the server has acted, so that the request cannot meet a later statement.
    pub async fn cancel(&self) -> Result<(), Failure> {
        let request = async {
            let mut wire = login::dial(&self.settings, &self.host).await?;
            let write = |out: &mut BytesMut| {
                frontend::cancel_request(self.pid, self.secret, out);
                Ok(())
            };
            wire.send(write).await?;
            // It answers by hanging up.
            let _ = wire.receive().await;
            Ok(())
        };
        let answered = tokio::time::timeout(CONNECT_TIMEOUT, request).await;
        answered.unwrap_or_else(|_| Err(Failure::Unreachable("no answer".to_owned())))
    }
}

/// Messages over a stream.
pub(super) struct Wire {
    pub(super) stream: Stream<Socket>,
    input: BytesMut,
    max_message_bytes: usize,
}

impl Wire {
    pub(super) fn new(settings: &Settings, stream: Stream<Socket>) -> Wire {
        Wire {
            stream,
            input: BytesMut::new(),
            max_message_bytes: settings.max_message_bytes,
        }
    }

    /// Reads while it waits: a server that cannot get rid of its notices takes no more data.
    pub(super) async fn send(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        write(&mut bytes)?;
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        let mut writing = pin!(async {
            writer.write_all(&bytes).await?;
            writer.flush().await
        });
        loop {
            if self.input.len() > self.max_message_bytes {
                return Err(too_long());
            }
            self.input.reserve(READ_BYTES);
            tokio::select! {
                biased;
                written = &mut writing => return written,
                read = reader.read_buf(&mut self.input) => if read? == 0 {
                    return Err(hung_up());
                }
            }
        }
    }

    pub(super) async fn receive(&mut self) -> io::Result<Message> {
        loop {
            // The library does not know CopyBothResponse, which has the fields of CopyOutResponse.
            if let Some(tag @ b'W') = self.input.first_mut() {
                *tag = b'H';
            }
            if let [_, a, b, c, d, ..] = self.input[..]
                && u32::from_be_bytes([a, b, c, d]) as usize > self.max_message_bytes
            {
                return Err(too_long());
            }
            if let Some(message) = Message::parse(&mut self.input)? {
                return Ok(message);
            }
            self.input.reserve(READ_BYTES);
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(hung_up());
            }
        }
    }
}

fn too_long() -> io::Error {
    io::Error::other("a message of the server is too long")
}

fn hung_up() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the server has hung up")
}
