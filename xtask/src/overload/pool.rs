//! Many connections that one thread serves, each with one prepared query.
//!
//! The clients share the processor with the cluster, and most of what they send is refused. A driver's tasks, channels and
//! parsed errors would take much of what is to be measured. Here a query is one write and one read.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use tokio_postgres::config::{Config, Host};

/// A server that is silent for longer while it owes an answer has failed.
const PATIENCE: Duration = Duration::from_secs(120);
/// Most answers fit.
const READ_BYTES: usize = 1024;
/// A message's type and length.
const HEADER_BYTES: usize = 5;
/// Bind of the statement `q` with one parameter of four bytes, all in binary; Execute; Sync.
const BEFORE_PARAMETER: &[u8] = b"B\0\0\0\x19\0q\0\0\x01\0\x01\0\x01\0\0\0\x04";
const AFTER_PARAMETER: &[u8] = b"\0\x01\0\x01E\0\0\0\x09\0\0\0\0\0S\0\0\0\x04";

#[derive(Debug, PartialEq)]
pub enum Outcome {
    Answered,
    /// With 53300 or 53200.
    Refused,
    /// SQLSTATE and message.
    Failed(String),
}

pub struct Pool {
    poll: Poll,
    events: Events,
    connections: Vec<Connection>,
    /// Those without a query, in the order in which they are taken.
    free: VecDeque<usize>,
    /// When a query was last sent or answered.
    last_progress: Instant,
}

struct Connection {
    socket: TcpStream,
    /// The answer so far.
    input: Vec<u8>,
    /// When the query that is under way was due.
    due: Option<Instant>,
}

impl Pool {
    /// So many connections, to the nodes in turn. Each runs `setup`, and prepares `sql`, which has one `int` parameter.
    pub fn connect(dsns: &[String], count: usize, setup: &str, sql: &str) -> Result<Pool> {
        let poll = Poll::new()?;
        let mut connections = Vec::new();
        for (index, dsn) in dsns.iter().cycle().take(count).enumerate() {
            let connection = Connection::open(dsn, setup, sql)
                .with_context(|| format!("cannot connect to {dsn}"))?;
            let socket = connection.socket.as_raw_fd();
            poll.registry()
                .register(&mut SourceFd(&socket), Token(index), Interest::READABLE)?;
            connections.push(connection);
        }
        Ok(Pool {
            poll,
            events: Events::with_capacity(count),
            connections,
            free: (0..count).collect(),
            last_progress: Instant::now(),
        })
    }

    pub fn has_free(&self) -> bool {
        !self.free.is_empty()
    }

    pub fn awaits_answers(&self) -> bool {
        self.free.len() < self.connections.len()
    }

    pub fn send(&mut self, parameter: i32, due: Instant) -> Result<()> {
        let index = self.free.pop_front().context("no connection is free")?;
        let connection = &mut self.connections[index];
        connection.due = Some(due);
        self.last_progress = Instant::now();
        let request = [BEFORE_PARAMETER, &parameter.to_be_bytes(), AFTER_PARAMETER].concat();
        Ok(connection.socket.write_all(&request)?)
    }

    /// The queries that have ended, and when each was due. Waits for at most `time` if none has.
    pub fn receive(&mut self, time: Duration) -> Result<Vec<(Instant, Outcome)>> {
        let mut ended = Vec::new();
        match self.poll.poll(&mut self.events, Some(time)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(ended),
            polled => polled?,
        }
        for event in &self.events {
            let Token(index) = event.token();
            let connection = &mut self.connections[index];
            if let Some(outcome) = connection.read()? {
                let due = connection.due.take().context("an answer to no query")?;
                ended.push((due, outcome));
                self.free.push_back(index);
            }
        }
        if !ended.is_empty() || !self.awaits_answers() {
            self.last_progress = Instant::now();
        }
        let silence = self.last_progress.elapsed();
        ensure!(silence < PATIENCE, "no answer for {silence:?}");
        Ok(ended)
    }
}

impl Connection {
    fn open(dsn: &str, setup: &str, sql: &str) -> Result<Connection> {
        let config: Config = dsn.parse()?;
        let ([Host::Tcp(host)], [port], Some(user), Some(database)) = (
            config.get_hosts(),
            config.get_ports(),
            config.get_user(),
            config.get_dbname(),
        ) else {
            bail!("one host, a port, a user and a database are needed");
        };
        let socket = TcpStream::connect((host.as_str(), *port))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        let mut connection = Connection {
            socket,
            input: Vec::new(),
            due: None,
        };
        let login = format!("\0\x03\0\0user\0{user}\0database\0{database}\0\0");
        for request in [
            message("", &login),
            message("Q", &format!("{setup}\0")),
            [message("P", &format!("q\0{sql}\0\0\0")), message("S", "")].concat(),
        ] {
            connection.socket.write_all(&request)?;
            let outcome = connection.read()?.context("no answer")?;
            ensure!(outcome == Outcome::Answered, "{outcome:?}");
        }
        connection.socket.set_nonblocking(true)?;
        Ok(connection)
    }

    /// `None`: the rest of the answer has not come yet.
    fn read(&mut self) -> Result<Option<Outcome>> {
        let mut bytes = [0; READ_BYTES];
        loop {
            match self.socket.read(&mut bytes) {
                Ok(0) => bail!("the server closed after \"{}\"", self.input.escape_ascii()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                count => self.input.extend_from_slice(&bytes[..count?]),
            }
            if let Some(outcome) = outcome_of(&self.input) {
                self.input.clear();
                return Ok(Some(outcome));
            }
        }
    }
}

fn message(tag: &str, body: &str) -> Vec<u8> {
    let length = (body.len() as u32 + 4).to_be_bytes();
    [tag.as_bytes(), &length, body.as_bytes()].concat()
}

/// Of the messages up to ReadyForQuery, if all are there.
fn outcome_of(mut input: &[u8]) -> Option<Outcome> {
    let mut outcome = Outcome::Answered;
    loop {
        let [tag, length @ ..] = *input.first_chunk::<HEADER_BYTES>()?;
        let (whole, rest) = input.split_at_checked(1 + u32::from_be_bytes(length) as usize)?;
        match tag {
            b'Z' => return Some(outcome),
            b'E' => outcome = error_of(whole.get(HEADER_BYTES..)?),
            _ => {}
        }
        input = rest;
    }
}

fn error_of(fields: &[u8]) -> Outcome {
    let field = |name: u8| {
        let mut all = fields.split(|byte| *byte == 0);
        let found = all.find_map(|field| field.strip_prefix(&[name]));
        String::from_utf8_lossy(found.unwrap_or_default())
    };
    match &*field(b'C') {
        "53300" | "53200" => Outcome::Refused,
        state => Outcome::Failed(format!("{state}: {}", field(b'M'))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_counts_once_it_is_whole_and_other_errors_are_no_refusals() {
        let failed = Outcome::Failed("XX000: 53300".to_owned());
        for (middle, outcome) in [
            (message("D", "Z\0\0\0\x05I"), Outcome::Answered),
            (message("E", "SERROR\0C53300\0Mfull\0\0"), Outcome::Refused),
            (message("E", "SERROR\0CXX000\0M53300\0\0"), failed),
        ] {
            let answer = [message("2", ""), middle, message("Z", "I")].concat();
            assert!((0..answer.len()).all(|end| outcome_of(&answer[..end]).is_none()));
            assert_eq!(outcome_of(&answer), Some(outcome));
        }
    }
}
