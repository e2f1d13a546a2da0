//! One end of a stream in this cluster: it answers the messages of [`replication::protocol`], for a pump here or elsewhere.

use super::applying::Window;
use super::reading::Reading;
use super::states::{States, key_class};
use super::{functions, stored};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::dml::PreparedSet;
use crate::instance::Instance;
use crate::json_rows;
use crate::session::Session;
use bytes::Bytes;
use futures::future::BoxFuture;
use replication::column_id;
use replication::protocol::{
    self, Applied, Apply, ColumnShape, Entry, Opened, Request, Shape, Side, violation,
};
use std::sync::Arc;
use txn::Sorter;
use types::{Error, Result, SqlState};

/// See the module. What it does, it does in transactions of its own.
pub(crate) struct End {
    instance: Arc<Instance>,
    database: ObjectId,
    open: Option<Open>,
}

/// What a conversation is about.
struct Open {
    stream: u64,
    /// In the order of the stream. Definitions may change as long as these stay.
    shapes: Vec<Shape>,
    definitions: Definitions,
    reading: Option<Reading>,
    /// The window that is coming. Keys: the table's place · the entry's key.
    kept: Option<Sorter>,
    /// The tables in which clients were in the way of this window, the last one first.
    crowded: Vec<ObjectId>,
}

/// The stream's tables in one catalog.
struct Definitions {
    catalog: Arc<Catalog>,
    tables: Vec<States>,
    /// Once something was applied.
    prepared: Option<Arc<PreparedSet>>,
}

impl Side for End {
    fn call(&mut self, request: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            // After an error, or a call that was given up, nothing is left to go on with.
            let mut open = self.open.take();
            let answer = self.answer(&mut open, request).await.map_err(|mut error| {
                if error.state == SqlState::SERIALIZATION_FAILURE {
                    error.state = protocol::OPEN_AGAIN;
                }
                error
            })?;
            self.open = open;
            Ok(answer)
        })
    }
}

impl End {
    pub fn new(instance: &Arc<Instance>, database: ObjectId) -> End {
        End {
            instance: Arc::clone(instance),
            database,
            open: None,
        }
    }

    async fn answer(&self, open: &mut Option<Open>, message: Bytes) -> Result<Bytes> {
        let (request, entries) = protocol::decode(&message)?;
        match (request, open) {
            (
                Request::Enlist {
                    tables,
                    retention_micros,
                },
                _,
            ) => {
                self.instance.see_definitions().await?;
                let mut session = Session::of_job(&self.instance, self.database);
                session.enlist_alone(&tables, retention_micros).await?;
                let shapes = self.definitions(&tables)?.shapes()?;
                Ok(protocol::encode(&shapes, &[]))
            }
            (Request::Open { stream, tables }, open) => {
                self.instance.see_definitions().await?;
                let definitions = self.definitions(&tables)?;
                let key = stored::progress_key(self.database, stream);
                let progress =
                    json_rows::newest(&**self.instance.coordinator.shards(), &key).await?;
                let opened = Opened {
                    shapes: definitions.shapes()?,
                    progress: progress.unwrap_or_default(),
                };
                let answer = protocol::encode(&opened, &[]);
                *open = Some(Open {
                    stream,
                    shapes: opened.shapes,
                    definitions,
                    reading: None,
                    kept: None,
                    crowded: Vec::new(),
                });
                Ok(answer)
            }
            (_, None) => Err(violation("no stream is open")),
            (Request::Read(wanted), Some(open)) => {
                let reading = Reading::begin(&self.instance, &open.definitions.tables, wanted);
                open.reading = Some(reading.await?);
                self.instance.catch_up().await?;
                self.follow(open)?;
                self.next_page(open).await
            }
            (Request::ReadOn, Some(open)) => self.next_page(open).await,
            (Request::Check, Some(open)) => {
                self.instance.see_definitions().await?;
                self.follow(open).map(|()| protocol::encode(&(), &[]))
            }
            (Request::Keep, Some(open)) => {
                self.keep(open, entries)?;
                Ok(protocol::encode(&(), &[]))
            }
            (Request::Apply(apply), Some(open)) => {
                self.keep(open, entries)?;
                Ok(protocol::encode(&self.apply(open, apply).await?, &[]))
            }
        }
    }

    fn definitions(&self, names: &[String]) -> Result<Definitions> {
        let catalog = self.instance.catalog.current();
        let tables = names.iter().map(|name| {
            let table = catalog.replicated_table(self.database, name);
            table.and_then(States::of).ok_or_else(|| {
                let message = format!("table {name} was dropped, or is not replicated any more");
                Error::new(SqlState::UNDEFINED_TABLE, message)
                    .hint("Drop the stream, and make one of the tables that are left.")
            })
        });
        Ok(Definitions {
            tables: tables.collect::<Result<_>>()?,
            catalog,
            prepared: None,
        })
    }

    /// Goes on with the newest catalog; 40001 if the pump has to know.
    fn follow(&self, open: &mut Open) -> Result<()> {
        if !Arc::ptr_eq(&open.definitions.catalog, &self.instance.catalog.current()) {
            let names = Vec::from_iter(open.shapes.iter().map(|it| it.name.clone()));
            open.definitions = self.definitions(&names)?;
            if open.definitions.shapes()? != open.shapes {
                let message = "a table of the stream has another definition";
                return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
            }
        }
        Ok(())
    }

    async fn next_page(&self, open: &mut Open) -> Result<Bytes> {
        let reading = open.reading.as_mut();
        let reading = reading.ok_or_else(|| violation("no window is being read"))?;
        let mut entries = Vec::new();
        let page = reading.next(&self.instance, &mut entries).await?;
        Ok(protocol::encode(&page, &entries))
    }

    fn keep(&self, open: &mut Open, entries: Bytes) -> Result<()> {
        let kept = (open.kept).get_or_insert_with(|| Sorter::new(&self.instance.coordinator));
        for entry in Entry::all(entries) {
            let Entry { table, key, value } = entry?;
            if table >= open.shapes.len() {
                return Err(violation("an entry is of no table"));
            }
            kept.push(
                [&(table as u32).to_be_bytes()[..], &key].concat(),
                value.into(),
            )?;
        }
        Ok(())
    }

    async fn apply(&self, open: &mut Open, apply: Apply) -> Result<Option<Applied>> {
        let entries = open.kept.take().expect("the last entries were kept");
        if [apply.renews.len(), apply.progress.origins.len()] != [open.shapes.len(); 2] {
            return Err(violation("it is about other tables"));
        }
        self.follow(open)?;
        let session = Session::of_job(&self.instance, self.database);
        let definitions = &mut open.definitions;
        let tables = Vec::from_iter(definitions.tables.iter().map(|it| Arc::clone(&it.table)));
        let oids = Vec::from_iter(tables.iter().map(|it| it.oid));
        let set = match definitions.prepared.take() {
            Some(set) => set,
            None => Arc::new(session.prepare_tables(&definitions.catalog, tables)?),
        };
        let window = Window {
            set: Arc::clone(definitions.prepared.insert(set)),
            tables: oids,
            crowded: open.crowded.clone(),
            progress_key: stored::progress_key(self.database, open.stream),
            apply,
            entries,
        };
        match session.apply_window(window).await? {
            Ok(applied) => {
                open.crowded.clear();
                Ok(Some(applied))
            }
            Err(table) => {
                open.crowded.retain(|other| *other != table);
                open.crowded.insert(0, table);
                Ok(None)
            }
        }
    }
}

impl Definitions {
    fn shapes(&self) -> Result<Vec<Shape>> {
        self.tables
            .iter()
            .map(|it| shape(&self.catalog, it))
            .collect()
    }
}

/// What the other end is told of a table.
pub(super) fn shape(catalog: &Catalog, states: &States) -> Result<Shape> {
    let (table, replicated) = (&states.table, states.replicated());
    let key = states.key.iter().map(|(_, position)| {
        let class = key_class(&table.columns[*position].sql_type);
        column_id(&format!("{} {class}", replicated.columns[position].name))
    });
    let columns = states.columns.iter().map(|(id, position)| {
        let shared = &replicated.columns[position];
        Ok(ColumnShape {
            id: *id,
            name: shared.name.clone(),
            present_name: table.columns[*position].name.clone(),
            type_name: table.columns[*position].sql_type.to_string(),
            rule: (shared.rule.map(|it| functions::words(catalog, it))).transpose()?,
        })
    });
    Ok(Shape {
        name: replicated.name.clone(),
        origin: states.origin,
        key: key.collect(),
        rule: functions::words(catalog, replicated.rule)?,
        columns: columns.collect::<Result<_>>()?,
    })
}
