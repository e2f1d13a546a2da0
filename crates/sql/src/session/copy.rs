//! COPY, and its direction FROM: conversations with the client, and files on the server.

use super::Session;
use super::copy_encoding::Incoming;
use super::copy_reader::{Reading, Record, RowReader, Step, place};
use super::copy_skipped::Skipped;
use super::progress::{Meter, Task};
use crate::access::Privileges;
use crate::access::policy::{Command, Rows};
use crate::catalog::Relation;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::StatementContext;
use crate::dml::TableWriter;
use crate::files::FileAccess;
use crate::query::KeptRows;
use crate::response::{CopyFormat, Response, RowSet};
use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use sqlparser::ast;
use std::sync::Arc;
use syntax::{CopyDirection, CopyKind, CopySource, CopyStatement};
use types::routine::Event;
use types::{Error, Result, Row, SqlState};

/// Rows that are written in one go: enough that the set-up of a batch costs nothing.
const COPY_BATCH_ROWS: usize = 1024;

/// COPY … FROM between the pieces of its data.
pub(super) struct CopyIn {
    table: Arc<Table>,
    /// `None` only while the session has the reader in hand.
    reading: Option<Reading>,
    /// Position of each column that the data has, in its order.
    columns: Vec<usize>,
    /// Rows read and not yet written.
    pending: Vec<Row>,
    pending_lines: Vec<u64>,
    /// See [`TableWriter::insert`].
    pending_defaults: Vec<(usize, usize)>,
    skipped: Skipped,
    writer: TableWriter,
    ctx: StatementContext,
    rows: u64,
    meter: Meter,
    /// It counts as canceled unless it is told another outcome.
    pub(super) running: Option<super::watching::Running>,
}

impl Session {
    pub(super) async fn run_copy(&mut self, copy: &CopyStatement) -> Result<Response> {
        self.ensure_active();
        // A routine's variables mean nothing in COPY.
        self.routines.variables = None;
        let format = |columns: usize| CopyFormat {
            binary: copy.options.kind == CopyKind::Binary,
            columns: columns as u16,
        };
        let rows = match (copy.direction, &copy.file) {
            (CopyDirection::In, Some(path)) => self.copy_from_file(copy, path).await?,
            (CopyDirection::Out, Some(path)) => self.copy_to_file(copy, path).await?,
            (CopyDirection::In, None) => {
                let copy_in = self.start_copy_in(copy).await?;
                let format = format(copy_in.columns.len());
                self.copy = Some(copy_in);
                return Ok(Response::CopyIn(format));
            }
            (CopyDirection::Out, None) => {
                let (columns, data) = self.copy_out(copy).await?;
                let format = format(columns);
                return Ok(Response::CopyOut { format, data });
            }
        };
        Ok(Response::Complete(format!("COPY {rows}")))
    }

    async fn copy_from_file(&mut self, copy: &CopyStatement, path: &str) -> Result<u64> {
        let folder = self.file_folder(FileAccess::Read)?;
        let mut copy = self.start_copy_in(copy).await?;
        let mut pieces = folder.read(path, 0).await?;
        while let Some(piece) = pieces.try_next().await? {
            Box::pin(self.write_data(&mut copy, Some(piece))).await?;
        }
        Box::pin(self.write_rest(&mut copy)).await?;
        Ok(copy.rows)
    }

    async fn start_copy_in(&mut self, copy: &CopyStatement) -> Result<CopyIn> {
        let CopySource::Table {
            schema,
            table,
            columns,
        } = &copy.source
        else {
            return Err(Error::syntax("a query cannot be copied into"));
        };
        let encoding = self.copy_encoding(&copy.options)?;
        let table = copy_target(self.relation(schema.as_deref(), table)?, table)?;
        let lock_key = crate::table_codec::writer_lock_key(&table, self.instance.region.as_deref());
        self.admit_writes("COPY FROM", std::iter::once(&lock_key[..]))?;
        let policy = self.wait_policy();
        // Partitions may be attached while a lock is waited for. The catalog in which none is left to lock is the one to write by.
        let (mut left, mut locked) = (vec![table.oid], std::collections::BTreeSet::new());
        let catalog = loop {
            for oid in left.drain(..) {
                self.lock_as_writer(oid, policy).await?;
                locked.insert(oid);
            }
            self.begin_statement().await?;
            let catalog = self.catalog();
            let tables = locked.iter().filter_map(|oid| catalog.table(*oid));
            left.extend((tables.flat_map(|it| it.partitions())).filter(|it| !locked.contains(it)));
            if left.is_empty() {
                break catalog;
            }
        };
        let now = catalog.relation(table.oid);
        let table = copy_target(now.ok_or_else(|| vanished(&table.name))?, &table.name)?;
        let places = copy_columns(&table, columns)?;
        let rights = self.expr_settings.authority.rights(&catalog);
        rights.require_columns(table.object(), Privileges::INSERT, &places)?;
        if !rights
            .conditions(&table, &[Command::Insert], Rows::New)?
            .is_empty()
        {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "COPY FROM not supported with row-level security",
            )
            .hint("Use INSERT statements instead."));
        }
        if copy.options.freeze {
            self.check_freeze(&table)?;
        }
        let (incoming, format) = (encoding.map(Incoming::new), self.format_context());
        let reader = RowReader::new(&table, &places, &copy.options, incoming, Arc::clone(format))?;
        let ctx = self.statement_context(false)?;
        let txn = self.active_mut()?.txn.id();
        ctx.assign_id_to_writer(&table, txn).await?;
        let writer = self.table_writer(&catalog, &table, copy.condition.as_deref())?;
        Ok(CopyIn {
            reading: Some(reader.resting(Step::default())),
            columns: places,
            pending: Vec::new(),
            pending_lines: Vec::new(),
            pending_defaults: Vec::new(),
            skipped: Skipped::new(&copy.options),
            writer,
            ctx,
            rows: 0,
            meter: self.copy_meter(copy, table.oid),
            running: None,
            table,
        })
    }

    pub(super) fn copy_meter(&self, copy: &CopyStatement, table: ObjectId) -> Meter {
        let task = Task::Copy {
            is_in: matches!(copy.direction, CopyDirection::In),
            is_file: copy.file.is_some(),
        };
        Meter::new(Some(Arc::clone(&self.shared)), table, task)
    }

    /// PostgreSQL's conditions, so that a load that works here works there.
    fn check_freeze(&self, table: &Table) -> Result<()> {
        if table.partitioning.is_some() {
            let message = "cannot perform COPY FREEZE on a partitioned table";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let active = self.active.as_ref();
        let before = match active.and_then(|it| it.catalog_at_savepoint()) {
            Some(catalog) => Arc::clone(catalog),
            None => self.instance.catalog.current(),
        };
        match before.table(table.oid) {
            Some(old) if old.data_id == table.data_id => Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot perform COPY FREEZE because the table was not created or truncated in the current subtransaction",
            )),
            _ => Ok(()),
        }
    }

    fn table_writer(
        &self,
        catalog: &Arc<crate::catalog::Catalog>,
        table: &Arc<Table>,
        condition: Option<&ast::Expr>,
    ) -> Result<TableWriter> {
        let planner = self.planner(catalog, Default::default());
        let mut writer = TableWriter::new(&planner, table)?;
        if let Some(condition) = condition {
            writer.take_only(&planner, condition)?;
        }
        Ok(writer)
    }

    /// CopyData. After an error the COPY is over: what the client still sends of it means nothing.
    // In a box as `Session::dispatch` is.
    #[inline(never)]
    pub fn copy_in_data(&mut self, data: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mut copy = self.copy.take().ok_or_else(no_copy)?;
            let trace = copy.trace();
            let written = Box::pin(self.write_data(&mut copy, Some(data)));
            let written = trace.during(written).await;
            match &written {
                Ok(()) => self.copy = Some(copy),
                Err(_) => {
                    copy.end(&written);
                    self.fail();
                }
            }
            written
        })
    }

    /// CopyDone: the tag.
    // In a box as `Session::dispatch` is.
    #[inline(never)]
    pub fn copy_in_done(&mut self) -> BoxFuture<'_, Result<String>> {
        Box::pin(async move {
            let mut copy = self.copy.take().ok_or_else(no_copy)?;
            let written = (copy.trace().during(Box::pin(self.write_rest(&mut copy)))).await;
            copy.end(&written);
            if written.is_err() {
                self.fail();
            }
            written.map(|()| format!("COPY {}", copy.rows))
        })
    }

    async fn write_rest(&mut self, copy: &mut CopyIn) -> Result<()> {
        self.write_data(copy, None).await?;
        self.write_pending(copy).await?;
        self.tell(copy.skipped.summary());
        let mut limit = self.time_limit();
        let mut serving = self.serving(&mut copy.ctx)?;
        let end = copy.writer.end(&mut serving.txn, &copy.ctx);
        let deferred = limit.run(serving.server.run(end)).await?;
        drop(serving);
        self.active_mut()?.deferred.append(deferred);
        self.note_reads(&copy.ctx)
    }

    /// CopyFail.
    pub fn copy_in_fail(&mut self, message: &str) -> Error {
        self.copy = None;
        self.fail();
        Error::new(
            SqlState::QUERY_CANCELED,
            format!("COPY from stdin failed: {message}"),
        )
    }

    /// `None`: no more data comes. Otherwise the last step may still be read when this returns.
    async fn write_data(&mut self, copy: &mut CopyIn, data: Option<Bytes>) -> Result<()> {
        let may_leave_step = data.is_some();
        let bytes = data.as_ref().map_or(0, Bytes::len) as u64;
        copy.meter.update(|it| it.bytes += bytes);
        let (mut reader, mut step) = copy.reading.take().ok_or_else(no_copy)?.await;
        let fed = reader.feed(data);
        step.error = step.error.or(fed.err());
        loop {
            let is_last = may_leave_step && reader.reads_rest_ahead();
            let reading = reader.read(&copy.ctx);
            self.write_step(copy, step).await?;
            if is_last {
                copy.reading = Some(reading);
                return Ok(());
            }
            (reader, step) = reading.await;
            if step.rows.is_empty() && step.error.is_none() {
                copy.reading = Some(reader.resting(step));
                return Ok(());
            }
        }
    }

    async fn write_step(&mut self, copy: &mut CopyIn, mut step: Step) -> Result<()> {
        for (line, record) in (step.line..).zip(step.rows) {
            if let Err(error) = self.take_record(copy, record, line) {
                step.error = Some(error);
                break;
            }
            copy.ctx.pace().await?;
            if copy.pending.len() >= COPY_BATCH_ROWS {
                self.write_pending(copy).await?;
            }
        }
        if step.error.is_some() && !copy.pending.is_empty() {
            self.write_pending(copy).await?;
        }
        step.error.map_or(Ok(()), Err)
    }

    fn take_record(&mut self, copy: &mut CopyIn, record: Record, line: u64) -> Result<()> {
        let (format, skipped) = (self.format_context(), &mut copy.skipped);
        match skipped.sifted(record, &copy.columns, &copy.writer, format, &copy.ctx) {
            Record::Row(row, defaults) => {
                let target = copy.writer.prepared();
                if let Some(position) = defaults.iter().find(|it| !target.has_default(**it)) {
                    let column = &copy.table.columns[*position].name;
                    let message = "unexpected default marker in COPY data";
                    return Err(Error::new(SqlState::BAD_COPY_FILE_FORMAT, message)
                        .detail(format!("Column \"{column}\" has no default value."))
                        .context(place(&copy.table, line)));
                }
                let number = copy.pending.len();
                copy.pending_defaults
                    .extend(defaults.into_iter().map(|position| (number, position)));
                copy.pending_lines.push(line);
                copy.pending.push(row);
                Ok(())
            }
            Record::Unfit(unfit) => {
                let mut notices = Vec::new();
                let added = skipped.add(&unfit, &copy.table, line, &mut notices);
                self.tell(notices);
                added
            }
        }
    }

    async fn write_pending(&mut self, copy: &mut CopyIn) -> Result<()> {
        let rows = std::mem::take(&mut copy.pending);
        let lines = std::mem::take(&mut copy.pending_lines);
        let defaults = std::mem::take(&mut copy.pending_defaults);
        let mut limit = self.time_limit();
        let mut serving = self.serving(&mut copy.ctx)?;
        let insert =
            copy.writer
                .insert(&mut serving.txn, &copy.ctx, &copy.columns, rows, &defaults);
        let result = limit.run(serving.server.run(insert)).await;
        drop(serving);
        self.note_reads(&copy.ctx)?;
        let line = copy.writer.row_in_turn.and_then(|number| lines.get(number));
        let result = result.map_err(|error| match line {
            Some(line) => error.context(place(&copy.table, *line)),
            None => error,
        })?;
        copy.rows += result.affected;
        copy.meter.update(|it| {
            it.rows = copy.rows;
            it.excluded += (lines.len() as u64).saturating_sub(result.affected);
        });
        self.require_same_layout(vec![copy.table.oid], &copy.ctx)
    }

    /// Inserts all rows of a set, whose columns are the table's.
    pub(super) async fn insert_rows(&mut self, table: ObjectId, set: RowSet) -> Result<u64> {
        let catalog = self.catalog();
        let mut table = catalog.table(table).cloned().ok_or_else(|| vanished("?"))?;
        // As in PostgreSQL, domains do not check these values again, nor the NULLs that an outer join has put among them.
        for column in &mut Arc::make_mut(&mut table).columns {
            column.domain = None;
        }
        let mut writer = self.table_writer(&catalog, &table, None)?;
        // A hidden column that the set does not have comes last.
        let given = table.live_columns().take(set.columns.len());
        let places: Vec<usize> = given.map(|(place, _)| place).collect();
        self.begin_statement().await?;
        let mut ctx = self.statement_context(false)?;
        let mut rows = crate::response::RowCursor::new(set);
        let (mut count, mut few) = (0, KeptRows::default());
        loop {
            let some = rows.take(COPY_BATCH_ROWS, &mut few).await?;
            if some.is_empty() {
                return Ok(count);
            }
            let mut serving = self.serving(&mut ctx)?;
            count += serving
                .server
                .run(writer.insert(&mut serving.txn, &ctx, &places, some, &[]))
                .await?
                .affected;
        }
    }
}

impl CopyIn {
    fn trace(&self) -> types::trace::Context {
        let running = self.running.as_ref();
        running.map_or_else(Default::default, |it| it.execution.context().clone())
    }

    fn end(&mut self, written: &Result<()>) {
        if let Some(mut running) = self.running.take() {
            running.outcome = written.as_ref().map(|()| self.rows).map_err(|it| it.state);
        }
    }
}

/// A view is written by its INSTEAD OF trigger.
fn copy_target(relation: Relation, name: &str) -> Result<Arc<Table>> {
    let refused = |kind| {
        let message = format!("cannot copy to {kind} \"{name}\"");
        Error::new(SqlState::WRONG_OBJECT_TYPE, message)
    };
    match relation {
        Relation::Table(table) if table.materialized.is_none() => Ok(table),
        Relation::View(view) if view.has_instead_of(Event::Insert) => {
            Ok(Arc::new(view.as_target()))
        }
        Relation::View(_) => Err(refused("view")
            .hint("To enable copying to a view, provide an INSTEAD OF INSERT trigger.")),
        other => Err(refused(other.kind())),
    }
}

fn no_copy() -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, "no COPY is in progress")
}

/// Positions of the columns that the data has.
pub(super) fn copy_columns(table: &Table, names: &[String]) -> Result<Vec<usize>> {
    if names.is_empty() {
        let plain = table
            .shown_columns()
            .filter(|(_, column)| column.generated.is_none());
        return Ok(plain.map(|(place, _)| place).collect());
    }
    let mut places = Vec::with_capacity(names.len());
    for name in names {
        let place = named_column(table, name)?;
        if places.contains(&place) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        if table.columns[place].generated.is_some() {
            return Err(Error::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                format!("column \"{name}\" is a generated column"),
            )
            .detail("Generated columns cannot be used in COPY."));
        }
        places.push(place);
    }
    Ok(places)
}

pub(super) fn named_column(table: &Table, name: &str) -> Result<usize> {
    table.column_position(name).ok_or_else(|| {
        let table = &table.name;
        let message = format!("column \"{name}\" of relation \"{table}\" does not exist");
        Error::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn vanished(name: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_TABLE,
        format!("relation \"{name}\" does not exist"),
    )
}
