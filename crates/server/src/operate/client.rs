//! SQL on whichever node answers.

use crate::client::{Connection, Failure, Host, Row, Settings};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long nodes are tried before an operator is told that none answers: longer than a lease takes to pass on.
const REACH_TIMEOUT: Duration = Duration::from_secs(15);
/// How long one node may take to answer: it asks all others first.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two rounds through the nodes.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long one node may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

pub type Rows = Vec<Row>;

/// See the module.
pub struct Client {
    settings: Settings,
    open: Option<Mutex<Connection>>,
    /// Nodes that were met.
    known: Vec<Host>,
}

impl Client {
    /// Connects to the node that the settings name.
    pub async fn connect(mut settings: Settings) -> Result<Client, String> {
        let name = &mut settings.application_name;
        name.get_or_insert_with(|| "phantomdb operator".to_owned());
        settings.connect_timeout.get_or_insert(CONNECT_TIMEOUT);
        let open = Connection::open_asking(&mut settings).await;
        let open = open.map_err(|failure| match failure {
            Failure::Server(_) | Failure::NoPassword => format!("cannot connect: {failure}"),
            Failure::Unreachable(text) | Failure::Other(text) => text,
        })?;
        Ok(Client {
            settings,
            open: Some(Mutex::new(open)),
            known: Vec::new(),
        })
    }

    /// Nodes to go on with when the one that is connected goes away.
    pub fn remember<'a>(&mut self, addresses: impl Iterator<Item = &'a str>) {
        self.known = addresses.filter_map(Host::parse).collect();
    }

    /// All rows of a query, from another node if need be. What it does may be done twice.
    pub async fn query(&mut self, sql: &str) -> Result<Rows, String> {
        let began = Instant::now();
        loop {
            let failure = match self.open.as_mut().map(Mutex::get_mut) {
                None => "no node answers".to_owned(),
                Some(connection) => {
                    match tokio::time::timeout(ANSWER_TIMEOUT, connection.query(sql)).await {
                        Ok(Ok(rows)) => return Ok(rows),
                        Ok(Err(failure)) if is_final(&failure) => return Err(failure.text(sql)),
                        Ok(Err(failure)) => failure.to_string(),
                        Err(_) => format!("no answer within {ANSWER_TIMEOUT:?}"),
                    }
                }
            };
            self.open = None;
            if began.elapsed() > REACH_TIMEOUT {
                return Err(failure);
            }
            self.open = self.reconnect().await.map(Mutex::new);
            if self.open.is_none() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// All rows of a query that must not run twice.
    pub async fn query_once(&self, sql: &str) -> Result<Rows, String> {
        let connection = self.open.as_ref().ok_or("no node answers")?;
        let rows = connection.lock().await.query(sql).await;
        rows.map_err(|failure| failure.text(sql))
    }

    /// The same role and database, at whatever address.
    async fn reconnect(&self) -> Option<Connection> {
        let mut settings = self.settings.clone();
        for host in self.settings.hosts.iter().chain(&self.known) {
            settings.hosts = vec![host.clone()];
            if let Ok(connection) = Connection::open(&settings).await {
                return Some(connection);
            }
        }
        None
    }
}

/// Another node would say the same.
fn is_final(failure: &Failure) -> bool {
    const PASSING: [&str; 5] = ["57P01", "57P03", "40001", "40003", "08006"];
    let state = failure.state();
    state.is_some_and(|state| !PASSING.contains(&state))
}
