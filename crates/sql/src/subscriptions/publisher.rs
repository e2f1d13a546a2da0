//! What a subscription asks of its publisher: PostgreSQL from version 12 on, or PhantomDB.

use super::stored::Subscription;
use super::target::{qualified, quoted};
use crate::dblink::{Destination, Link};
use crate::functions::text_format::quote_literal;
use crate::instance::Instance;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use types::packed::lsn::Lsn;
use types::{Error, Result, SqlState};

/// Values must read the same here, a long copy must not be ended, and a policy must not hide rows without an error.
const SETTINGS: &str = "SET search_path = ''; SET datestyle = ISO; SET intervalstyle = postgres; SET extra_float_digits = 3;
    SET lc_monetary = 'C'; SET row_security = off; SET default_transaction_read_only = off;
    SELECT set_config(name, '0', false) FROM pg_settings
    WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout', 'idle_in_transaction_session_timeout')";

/// Opens connections for logical replication and for dblink, by libpq's connection strings.
pub trait Connector: Send + Sync {
    /// User, hosts and database, without a password; 42601 if the string is malformed.
    fn describe(&self, connection: &str) -> Result<String>;

    /// `name` is the `application_name`, unless the string has one. Fails with 08006.
    fn connect<'a>(
        &'a self,
        connection: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn PublisherConnection>>>;

    /// Fails with 08001, or with 2F003 or 42501 if it would need the trust that it lacks.
    fn link<'a>(&'a self, to: Destination<'a>) -> BoxFuture<'a, Result<Box<dyn Link>>>;
}

/// Errors are the publisher's, or 08006.
pub trait PublisherConnection: Send {
    /// The rows of a simple query, as text. It is canceled if the future is dropped.
    fn query<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Vec<Vec<Option<String>>>>>;

    /// Begins COPY TO STDOUT or START_REPLICATION.
    fn start<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<()>>;

    /// Its next CopyData message; `None`: it has ended without an error. Nothing is lost if the future is dropped.
    fn receive(&mut self) -> BoxFuture<'_, Result<Option<Bytes>>>;

    /// Sends a CopyData message.
    fn send<'a>(&'a mut self, data: &'a [u8]) -> BoxFuture<'a, Result<()>>;
}

/// See the module.
pub(crate) struct Publisher(pub(super) Box<dyn PublisherConnection>);

/// A published table. Before version 15 there are no column lists and row filters.
#[derive(Deserialize)]
pub(crate) struct Source {
    #[serde(rename = "schemaname")]
    pub schema: String,
    #[serde(rename = "tablename")]
    pub name: String,
    #[serde(rename = "attnames")]
    columns: Option<Vec<String>>,
    #[serde(rename = "rowfilter")]
    filter: Option<String>,
    id: i64,
    is_partitioned: bool,
    ancestors: Vec<i64>,
}

#[derive(Deserialize)]
pub(crate) struct Sequence {
    pub schema: String,
    pub name: String,
    pub ascends: bool,
}

#[derive(Deserialize)]
pub(crate) struct Counter {
    pub last_value: i64,
    pub is_called: bool,
}

impl Instance {
    /// From now on subscriptions reach their publishers by `connector`. Only the first call counts.
    pub fn subscribe_with(&self, connector: Arc<dyn Connector>) {
        self.connector.get_or_init(|| connector);
    }

    pub(crate) fn connector(&self) -> Result<&dyn Connector> {
        let none = || Error::unsupported("a connection from a node without a network");
        self.connector.get().map(|it| &**it).ok_or_else(none)
    }
}

impl Publisher {
    pub async fn connect(instance: &Instance, subscription: &Subscription) -> Result<Publisher> {
        let connector = instance.connector()?;
        let connecting = connector.connect(&subscription.connection, &subscription.name);
        let mut connection = connecting.await?;
        // In older releases of PostgreSQL, a replication connection takes one statement at a time.
        for statement in SETTINGS.split(';') {
            connection.query(statement.trim()).await?;
        }
        Ok(Publisher(connection))
    }

    /// Each table once, under the name that its changes come with. 42704 if a publication does not exist.
    pub async fn sources(&mut self, publications: &[String]) -> Result<Vec<Source>> {
        let known = self.texts("SELECT pubname FROM pg_publication").await?;
        if let Some(name) = publications.iter().find(|it| !known.contains(it)) {
            let message = format!("publication \"{name}\" does not exist on the publisher");
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
        }
        self.sources_where(publications, "true").await
    }

    /// As it is in the open snapshot: it may have got columns, or been replaced, while other tables were copied.
    pub(super) async fn source_now(
        &mut self,
        publications: &[String],
        source: &Source,
    ) -> Result<Source> {
        let (schema, name) = (quote_literal(&source.schema), quote_literal(&source.name));
        let condition = format!("t.schemaname = {schema} AND t.tablename = {name}");
        self.sources_where(publications, &condition)
            .await?
            .pop()
            .ok_or_else(altered)
    }

    async fn sources_where(
        &mut self,
        publications: &[String],
        condition: &str,
    ) -> Result<Vec<Source>> {
        let names = Vec::from_iter(publications.iter().map(|it| quote_literal(it))).join(", ");
        let query = format!(
            "SELECT t.*, c.oid::int8 AS id, c.relkind = 'p' AS is_partitioned,
                ARRAY(SELECT relid::oid::int8 FROM pg_partition_ancestors(c.oid)) AS ancestors
            FROM pg_publication_tables t JOIN pg_namespace n ON n.nspname = t.schemaname
            JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename WHERE t.pubname IN ({names}) AND {condition}"
        );
        let mut sources = BTreeMap::new();
        for source in self.records::<Source>(&query).await? {
            match sources.entry(source.id) {
                Entry::Vacant(entry) => _ = entry.insert(source),
                Entry::Occupied(entry) => entry.into_mut().unite(source)?,
            }
        }
        let ids = Vec::from_iter(sources.keys().copied());
        let is_published = |id: &i64| ids.binary_search(id).is_ok();
        sources.retain(|own, it| !it.ancestors.iter().any(|id| id != own && is_published(id)));
        Ok(sources.into_values().collect())
    }

    /// Where its stream begins. The publisher waits for its open transactions first.
    pub async fn create_slot(&mut self, name: &str) -> Result<u64> {
        self.slot(name, "LOGICAL pgoutput NOEXPORT_SNAPSHOT").await
    }

    /// Waits for its reader to leave. `false`: there was none of this name.
    pub async fn drop_slot(&mut self, name: &str) -> Result<bool> {
        let command = format!("DROP_REPLICATION_SLOT {} WAIT", quoted(name));
        match self.0.query(&command).await {
            Err(error) if error.state == SqlState::UNDEFINED_OBJECT => Ok(false),
            dropped => dropped.map(|_| true),
        }
    }

    /// The position before which a slot sends nothing any more.
    pub(super) async fn confirmed(&mut self, name: &str) -> Result<Lsn> {
        let slot = quote_literal(name);
        let query = format!(
            "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = {slot}"
        );
        let confirmed = self.texts(&query).await?.pop();
        confirmed.and_then(|it| Lsn::read(&it)).ok_or_else(|| {
            let message = format!("replication slot \"{name}\" does not exist on the publisher");
            Error::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    /// All that it has ever sent lies before this. PhantomDB's positions are times, on which its nodes need not agree.
    pub(super) async fn end_of_log(&mut self) -> Result<u64> {
        match self.is_phantomdb().await? {
            true => Ok(u64::MAX),
            false => self.position("IDENTIFY_SYSTEM", 2).await,
        }
    }

    /// Begins a transaction that sees exactly the commits before a position. Only a new slot tells that position.
    pub(super) async fn begin_snapshot(&mut self, slot: &str) -> Result<u64> {
        let begin = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";
        self.0.query(begin).await?;
        self.slot(slot, "TEMPORARY LOGICAL pgoutput USE_SNAPSHOT")
            .await
    }

    /// After its copy, which has locked it. PostgreSQL shows a table as empty that was rewritten or replaced since the snapshot: 40001.
    pub(super) async fn check_storage(&mut self, source: &Source) -> Result<()> {
        let (id, name) = (
            source.id,
            quote_literal(&qualified(&source.schema, &source.name)),
        );
        let others = format!(
            "SELECT oid FROM pg_class WHERE oid IN (SELECT '{id}'::oid UNION SELECT relid::oid FROM pg_partition_tree('{id}'))
            AND (relfilenode <> pg_relation_filenode(oid) OR {name}::regclass::oid <> '{id}')"
        );
        match self.is_phantomdb().await? || self.texts(&others).await?.is_empty() {
            true => Ok(()),
            false => Err(altered()),
        }
    }

    pub(super) async fn end_snapshot(&mut self, slot: &str) -> Result<()> {
        self.0.query("COMMIT").await?;
        self.drop_slot(slot).await.map(drop)
    }

    /// Those that its changes have. Before version 18 generated columns are listed and not sent.
    pub(super) async fn columns(&mut self, source: &Source) -> Result<Vec<String>> {
        let query = format!(
            "SELECT attname FROM pg_attribute WHERE attrelid = '{}' AND attnum > 0 AND NOT attisdropped
            AND (attgenerated = '' OR current_setting('server_version_num')::int >= 180000) ORDER BY attnum",
            source.id
        );
        let mut columns = self.texts(&query).await?;
        columns.retain(|name| source.columns.as_ref().is_none_or(|it| it.contains(name)));
        Ok(columns)
    }

    /// Its rows follow, one in each message. `columns`: quoted, with commas.
    pub(super) async fn start_copy(&mut self, source: &Source, columns: &str) -> Result<()> {
        let only = if source.is_partitioned { "" } else { "ONLY " };
        let name = qualified(&source.schema, &source.name);
        let filter = source.filter.as_deref().unwrap_or("true");
        let copy = format!("COPY (SELECT {columns} FROM {only}{name} WHERE {filter}) TO STDOUT");
        self.0.start(&copy).await
    }

    pub(super) async fn start_stream(
        &mut self,
        slot: &str,
        subscription: &Subscription,
    ) -> Result<()> {
        let names = Vec::from_iter(subscription.publications.iter().map(|it| quoted(it)));
        let command = format!(
            "START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names '{}')",
            quoted(slot),
            Lsn(subscription.position),
            names.join(",").replace('\'', "''")
        );
        self.0.start(&command).await
    }

    pub async fn sequences(&mut self) -> Result<Vec<Sequence>> {
        self.records("SELECT schemaname AS schema, sequencename AS name, increment_by > 0 AS ascends FROM pg_sequences")
            .await
    }

    /// Not from `pg_sequences`, which shows one that the role may not read as unused.
    pub async fn counter(&mut self, sequence: &Sequence) -> Result<Counter> {
        let name = qualified(&sequence.schema, &sequence.name);
        let query = format!("SELECT last_value, is_called FROM {name}");
        self.records(&query).await?.pop().ok_or_else(unexpected)
    }

    async fn is_phantomdb(&mut self) -> Result<bool> {
        let version = self.texts("SELECT version()").await?;
        Ok(version.iter().any(|it| it.contains("(PhantomDB ")))
    }

    async fn slot(&mut self, name: &str, kind: &str) -> Result<u64> {
        let command = format!("CREATE_REPLICATION_SLOT {} {kind}", quoted(name));
        self.position(&command, 1).await
    }

    async fn position(&mut self, command: &str, column: usize) -> Result<u64> {
        let rows = self.0.query(command).await?;
        let position = rows
            .first()
            .and_then(|row| Lsn::read(row.get(column)?.as_ref()?));
        position.map(|it| it.0).ok_or_else(unexpected)
    }

    async fn records<T: DeserializeOwned>(&mut self, query: &str) -> Result<Vec<T>> {
        let rows = self
            .texts(&format!("SELECT to_json(r) FROM ({query}) r"))
            .await?;
        let read = |row: &String| serde_json::from_str(row).map_err(|_| unexpected());
        rows.iter().map(read).collect()
    }

    /// Of a query with one column.
    async fn texts(&mut self, query: &str) -> Result<Vec<String>> {
        let rows = self.0.query(query).await?;
        Ok(rows.into_iter().flatten().flatten().collect())
    }
}

impl Source {
    /// With what another publication has of the table.
    fn unite(&mut self, other: Source) -> Result<()> {
        if self.columns != other.columns {
            let Source { schema, name, .. } = other;
            let message = format!(
                "cannot use different column lists for table \"{schema}.{name}\" in different publications"
            );
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let both = self.filter.take().zip(other.filter);
        self.filter = both.map(|(own, other)| format!("{own} OR {other}"));
        Ok(())
    }
}

pub(super) fn altered() -> Error {
    let message = "the table was altered just before its copy";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
}

pub(super) fn unexpected() -> Error {
    let message = "unexpected message from the publisher";
    Error::new(SqlState::PROTOCOL_VIOLATION, message)
}
