//! The connections of subscriptions to their publishers, by the program's own [`crate::client`].

use crate::client::{Answer, Canceller, Connection, Failure, Row, Settings};
use crate::link_client::{self, LinkClient};
use bytes::Bytes;
use futures::future::BoxFuture;
use sql::dblink::{Destination, Link};
use sql::subscriptions::{Connector, PublisherConnection};
use types::{Error, Result, SqlState};

/// See the module.
pub struct PublisherClient(pub LinkClient);

impl Connector for PublisherClient {
    fn describe(&self, connection: &str) -> Result<String> {
        let settings = settings(connection)?;
        let hosts = settings.hosts.iter();
        let hosts = Vec::from_iter(hosts.map(|it| format!("{}:{}", it.name, it.port)));
        let Settings { user, database, .. } = settings;
        Ok(format!("{user}@{}/{database}", hosts.join(",")))
    }

    fn link<'a>(&'a self, to: Destination<'a>) -> BoxFuture<'a, Result<Box<dyn Link>>> {
        Box::pin(self.0.open(to))
    }

    fn connect<'a>(
        &'a self,
        connection: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn PublisherConnection>>> {
        Box::pin(async move {
            let mut settings = settings(connection)?;
            settings.application_name.get_or_insert_with(|| name.into());
            match Connection::open(&settings).await {
                Ok(connection) => Ok(Box::new(connection) as Box<dyn PublisherConnection>),
                Err(failure) => {
                    let reason = &error(failure).message;
                    let message = format!("could not connect to the publisher: {reason}");
                    Err(Error::new(SqlState::CONNECTION_FAILURE, message))
                }
            }
        })
    }
}

impl PublisherConnection for Connection {
    fn query<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>>> {
        Box::pin(async move {
            let mut running = Running(Some(self.canceller()));
            let rows = self.query_hearing(sql, &mut drop).await;
            running.0 = None;
            rows.map_err(error)
        })
    }

    fn start<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.begin(sql).await.map_err(error)?;
            loop {
                match self.next().await.map_err(error)? {
                    Answer::CopyOut => return Ok(()),
                    Answer::Notice(_) => {}
                    _ => return Err(error(Failure::Other("no data was sent".into()))),
                }
            }
        })
    }

    fn receive(&mut self) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(async move {
            loop {
                match self.next().await.map_err(error)? {
                    Answer::CopyData(data) => return Ok(Some(data)),
                    Answer::Ready => return Ok(None),
                    _ => {}
                }
            }
        })
    }

    fn send<'a>(&'a mut self, data: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.copy(data).await.map_err(error) })
    }
}

/// Cancels a query that is given up. PostgreSQL does not notice a closed connection while it waits, and keeps its slot so long.
struct Running(Option<Canceller>);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(canceller) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move { canceller.cancel().await });
        }
    }
}

fn settings(connection: &str) -> Result<Settings> {
    Settings::of_subscription(connection).map_err(|reason| {
        Error::syntax(format!("invalid connection string syntax: {reason}"))
            .hint("For example 'host=old port=5432 dbname=shop user=replicator password=…'.")
    })
}

fn error(failure: Failure) -> Error {
    link_client::error(failure).context("at the publisher".into())
}
