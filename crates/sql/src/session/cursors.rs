//! DECLARE, FETCH, MOVE, CLOSE.

use super::Session;
use super::extended::Execution;
use super::listed::ListedCursor;
use super::prepared::{Plan, Prepared};
use super::retry::Place;
use super::scroll::{Cursor, Reading, Source};
use crate::catalog::descriptor::Table;
use crate::response::{Response, RowCursor, RowSet, RowSource, RowsTag};
use futures::future::BoxFuture;
use sqlparser::ast;
use std::sync::Arc;
use syntax::{CursorOptions, FetchCount, FetchStatement, Statement};
use txn::kv::{Key, ReadScope};
use types::{Datum, Error, Result, SqlState, SqlType};

impl Session {
    pub(super) async fn run_declare(
        &mut self,
        name: &str,
        options: CursorOptions,
        query: &ast::Query,
        declaration: &Prepared,
        params: &[Datum],
    ) -> Result<&'static str> {
        if !options.hold && !self.counts_as_block() {
            return Err(Error::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "DECLARE CURSOR can only be used in transaction blocks",
            ));
        }
        self.require_free_cursor_name(name)?;
        let text: Arc<str> = query.to_string().into();
        let statement = Statement::Query(Box::new(query.clone()));
        let prepared = Arc::new(self.plan(text, statement, declaration.declared_types())?);
        let rows = self.cursor_rows(&prepared, options.hold, params).await?;
        self.add_cursor(name, options, rows, &declaration.text);
        Ok("DECLARE CURSOR")
    }

    /// OPEN in a routine, whose statement has a plan already. It may also be a change with RETURNING, which runs at once.
    pub(super) async fn open_cursor(
        &mut self,
        name: &str,
        options: CursorOptions,
        prepared: &Arc<Prepared>,
        params: &[Datum],
    ) -> Result<()> {
        self.require_free_cursor_name(name)?;
        let rows = self.cursor_rows(prepared, options.hold, params).await?;
        self.add_cursor(name, options, rows, &prepared.text);
        Ok(())
    }

    async fn cursor_rows(
        &mut self,
        prepared: &Arc<Prepared>,
        hold: bool,
        params: &[Datum],
    ) -> Result<Source> {
        let response = match &prepared.statement {
            Statement::Query(query) => {
                prepared.check_populated()?;
                if let Some(rows) = self.traced(query, prepared, hold, params).await? {
                    return Ok(rows);
                }
                Box::pin(self.run_query(Arc::clone(prepared), params, None)).await?
            }
            _ => self.dispatch(Arc::clone(prepared), params).await?,
        };
        match response {
            Response::Rows { set, .. } => Ok(Source::new(set)),
            _ => Err(Error::internal("a statement with columns gave no rows")),
        }
    }

    fn add_cursor(&mut self, name: &str, options: CursorOptions, rows: Source, text: &Arc<str>) {
        let CursorOptions {
            hold,
            scroll,
            binary,
        } = options;
        let listed = self.shared.cursors.add(ListedCursor {
            name: name.to_string(),
            text: Arc::clone(text),
            hold,
            scroll: scroll != Some(false),
            binary,
            declared_at: self.expr_settings.statement_micros,
        });
        let cursor = Cursor::new(rows, listed, scroll, self.cursors_declared);
        self.cursors_declared += 1;
        self.cursors.insert(name.to_string(), cursor);
    }

    /// Cursors and portals share their names.
    pub(super) fn require_free_cursor_name(&self, name: &str) -> Result<()> {
        if self.cursors.contains_key(name) || self.portals.get(name).is_some() {
            return Err(Error::new(
                SqlState::DUPLICATE_CURSOR,
                format!("cursor \"{name}\" already exists"),
            ));
        }
        Ok(())
    }

    /// The rows of a cursor that WHERE CURRENT OF can name, or that locks them as it is read.
    async fn traced(
        &mut self,
        query: &ast::Query,
        prepared: &Arc<Prepared>,
        hold: bool,
        params: &[Datum],
    ) -> Result<Option<Source>> {
        if hold || prepared.calls.needs_session {
            return Ok(None);
        }
        let current = Box::pin(self.lock_tables_of_cursor(prepared, params)).await?;
        let Some(columns) = current.columns.clone() else {
            return Ok(None);
        };
        let Some(traced) = self.trace(query, &prepared.declared_types(), params)? else {
            return Ok(None);
        };
        self.ensure_active();
        self.begin_statement().await?;
        let ctx = self.statement_context(true)?;
        let instance = Arc::clone(&self.instance);
        let (traced, txn) = (Arc::new(traced), &mut self.active_mut()?.txn);
        let later = Some(txn.watch_rows());
        let rows = traced
            .open(&ctx, &instance.runtime, params, txn, later)
            .await?;
        Ok(Some(Source::Traced(columns, Box::new(rows))))
    }

    /// A cursor that locks rows has the locks of their tables from its start, as a query has. Gives the plan for the definitions
    /// that it may have waited for.
    async fn lock_tables_of_cursor(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
    ) -> Result<Arc<Prepared>> {
        let tables = match &prepared.plan {
            Plan::Query { analyzed, .. } if !analyzed.locking.is_empty() => {
                self.tables_with_locked_rows(prepared, params)
            }
            Plan::With(plan) => plan.lock_keys().map(<[u8]>::to_vec).collect(),
            _ => return Ok(Arc::clone(prepared)),
        };
        self.ensure_active();
        let tables: Vec<&[u8]> = tables.iter().map(Vec::as_slice).collect();
        self.admit_writes("SELECT FOR UPDATE", tables.iter().copied())?;
        self.begin_with(&tables, ReadScope::All, None).await?;
        let current = self.current_with(Arc::clone(prepared), params.into());
        Ok(current.await?.0)
    }

    /// Where the row is that WHERE CURRENT OF means. In a routine it may name a variable, which is among `params` then.
    /// `None`: the transaction has deleted it.
    pub(super) fn current_row(
        &self,
        cursor: &str,
        params: &[Datum],
        table: &Table,
    ) -> Result<Option<Key>> {
        let variable = self
            .routines
            .parameter_of(cursor)
            .and_then(|at| params.get(at));
        let named = variable
            .filter(|it| !it.is_null())
            .map(|it| it.to_text(&SqlType::Text, self.format_context()));
        let cursor = named.as_deref().unwrap_or(cursor);
        let found = self.cursors.get(cursor).ok_or_else(|| no_cursor(cursor))?;
        let active = self.active.as_ref().ok_or_else(|| no_cursor(cursor))?;
        found.current_key(cursor, table, &active.txn)
    }

    pub(super) async fn run_fetch(&mut self, fetch: &FetchStatement) -> Result<Response> {
        if !self.cursors.contains_key(&fetch.cursor) {
            if let Some(portal) = self.portals.get(&fetch.cursor) {
                // Portals that fetch from each other could nest without a bound.
                let inner = &portal.prepared;
                if inner.columns.is_none()
                    || matches!(
                        inner.statement,
                        Statement::Fetch(_) | Statement::Execute { .. }
                    )
                {
                    return Err(super::portals::cannot_run(&fetch.cursor));
                }
                return self.fetch_from_portal(fetch).await;
            }
            return Err(no_cursor(&fetch.cursor));
        }
        self.ensure_active();
        let instance = Arc::clone(&self.instance);
        let (Some(cursor), Some(active)) = (self.cursors.get_mut(&fetch.cursor), &mut self.active)
        else {
            return Err(no_cursor(&fetch.cursor));
        };
        // Until the end below: this may be dropped at any await.
        if std::mem::replace(&mut cursor.is_broken, true) {
            return Err(super::portals::cannot_run(&fetch.cursor));
        }
        if cursor.is_held() {
            self.shared.note_unrepeatable();
        }
        let mut reading = Reading {
            txn: &mut active.txn,
            runtime: &instance.runtime,
        };
        if fetch.moves_only {
            let passed = cursor.pass(fetch.count, &mut reading).await?;
            cursor.is_broken = false;
            return Ok(Response::Complete(format!("MOVE {passed}")));
        }
        let rows = cursor.fetch(fetch.count, &mut reading).await?;
        let columns = Arc::clone(cursor.columns());
        let mut memory = instance.runtime.kept_rows();
        memory.add(&rows)?;
        cursor.is_broken = false;
        let set = RowSet {
            columns,
            rows: RowSource::counted(rows, memory),
        };
        let tag = match cursor.is_binary() {
            true => RowsTag::BinaryFetch,
            false => RowsTag::Counted("FETCH"),
        };
        Ok(Response::Rows { set, tag })
    }

    /// Execute takes a cursor for a portal: it gives the next rows, or all if `max_rows` is 0.
    ///
    /// In a box as [`Session::dispatch`] is.
    pub(super) fn execute_cursor<'a>(
        &'a mut self,
        name: &'a str,
        max_rows: u32,
        last: bool,
    ) -> BoxFuture<'a, Result<Execution>> {
        let count = match max_rows {
            0 => FetchCount::All,
            rows => FetchCount::Rows(rows.into()),
        };
        let fetch = FetchStatement {
            cursor: name.to_owned(),
            count,
            moves_only: false,
        };
        let text = format!("FETCH FROM {}", crate::ddl::quote_ident(name));
        let place = Place {
            in_script: false,
            last,
            described: true,
        };
        Box::pin(async move {
            let prepared = Arc::new(self.plan(text.into(), Statement::Fetch(fetch), Vec::new())?);
            self.note_query(&prepared.text);
            let Response::Rows { set, .. } =
                self.execute_prepared(prepared, &[], None, place).await?
            else {
                return Err(Error::internal("FETCH gave no rows"));
            };
            let tag = RowsTag::Counted("SELECT");
            self.send_rows(name, RowCursor::new(set), tag, max_rows)
                .await
        })
    }

    /// A portal of the extended protocol is a cursor, too: one that goes forward.
    async fn fetch_from_portal(&mut self, fetch: &FetchStatement) -> Result<Response> {
        let count = match fetch.count {
            FetchCount::All => 0,
            FetchCount::Rows(count) if count > 0 => u32::try_from(count).unwrap_or(u32::MAX),
            _ => return Err(super::scroll::forward_only()),
        };
        let executed = Box::pin(self.execute(&fetch.cursor, count, false)).await?;
        let Response::Rows { set, .. } = executed.response else {
            return Err(no_cursor(&fetch.cursor));
        };
        if fetch.moves_only {
            return Ok(Response::Complete(format!("MOVE {}", set.count().await?)));
        }
        let tag = RowsTag::Counted("FETCH");
        Ok(Response::Rows { set, tag })
    }

    pub(super) fn run_close(&mut self, name: Option<&str>) -> Result<&'static str> {
        match name {
            None => {
                self.shared.note_unrepeatable();
                self.cursors.clear();
                self.portals.undo_to(0);
                Ok("CLOSE CURSOR ALL")
            }
            Some(name) if self.portals.get(name).is_some() => {
                self.portals.remove(name);
                Ok("CLOSE CURSOR")
            }
            Some(name) => match self.cursors.remove(name) {
                Some(cursor) => {
                    if cursor.is_held() {
                        self.shared.note_unrepeatable();
                    }
                    Ok("CLOSE CURSOR")
                }
                None => Err(no_cursor(name)),
            },
        }
    }
}

fn no_cursor(name: &str) -> Error {
    Error::new(
        SqlState::INVALID_CURSOR_NAME,
        format!("cursor \"{name}\" does not exist"),
    )
}
