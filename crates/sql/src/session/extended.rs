//! The extended protocol: Parse, Bind, Describe, Execute, Sync (manual, section 55.2.3).

use super::listed::ListedStatement;
use super::portals::{Description, Formats, Portal, PortalState};
use super::prepared::{Prepared, columns_changed, same_columns};
use super::retry::Place;
use super::traces::{Commented, Origin};
use super::{KeptStatement, Session, run};
use crate::catalog::Catalog;
use crate::catalog::descriptor::FIRST_USER_OBJECT_ID;
use crate::dml::domain_parameters::{cast_parameters, domain_parameters};
use crate::query::object_names::follow_definitions;
use crate::response::{Response, ResultColumn, RowCursor, RowSet, RowSource, RowsTag};
use bytes::Bytes;
use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;
use syntax::Statement;
use syntax::text::split_statements;
use types::{Datum, Error, Result, SqlState, SqlType};

/// Prepared statements of one session; guards memory.
const MAX_STATEMENTS: usize = 10_000;

/// Some drivers choose types by the values, so a long list of them hardly comes twice. Such plans would only push others out of the cache.
const MAX_SHARED_TYPES: usize = 32;

/// What Execute gives.
pub struct Execution {
    pub response: Response,
    /// PortalSuspended instead of CommandComplete.
    pub suspended: bool,
}

impl Session {
    /// Parse. Object ids of 0 leave a parameter's type open.
    pub async fn parse(&mut self, name: &str, sql: &str, types: &[u32]) -> Result<()> {
        if !name.is_empty() && self.statements.contains_key(name) {
            return Err(Error::new(
                SqlState::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        if self.statements.len() >= MAX_STATEMENTS {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("more than {MAX_STATEMENTS} prepared statements in a session"),
            )
            .hint("Close or DEALLOCATE those that are no longer used."));
        }
        let commented = Commented::of(sql);
        let origin = self.trace_parse(commented.parent);
        self.begin_limits();
        let mut limit = self.time_limit();
        let trace = self.tracing.last.clone();
        let prepared = {
            let prepared = pin!(self.prepare_text(sql, commented, types, !name.is_empty()));
            limit.run(trace.during(prepared)).await
        };
        let prepared = prepared.map_err(|error| {
            // The next Bind must not get the unnamed statement that this one was to replace.
            self.statements.remove(name);
            self.note_query(sql);
            syntax::text::located(error, sql)
        })?;
        self.trace_text(&prepared.text);
        self.insert_statement(name, sql, prepared, types, Some(origin));
        Ok(())
    }

    /// Without an origin it is of PREPARE.
    fn insert_statement(
        &mut self,
        name: &str,
        text: &str,
        prepared: Arc<Prepared>,
        types: &[u32],
        origin: Option<Origin>,
    ) {
        let types = types.iter().copied().enumerate();
        let user_types: Vec<_> = types.filter(|it| it.1 >= FIRST_USER_OBJECT_ID).collect();
        let listed = (!name.is_empty()).then(|| {
            self.shared.statements.add(ListedStatement {
                name: name.to_string(),
                text: text.into(),
                parameter_types: self.parameter_oids(&prepared, &user_types),
                from_sql: origin.is_none(),
                prepared_at: self.instance.env.clock.wall_micros(),
            })
        });
        let kept = KeptStatement {
            prepared,
            user_types,
            origin: origin.unwrap_or_default(),
            has_fixed_columns: !name.is_empty(),
            _listed: listed,
        };
        self.statements.insert(name.to_string(), kept);
    }

    async fn prepare_text(
        &mut self,
        sql: &str,
        commented: Commented<'_>,
        types: &[u32],
        is_named: bool,
    ) -> Result<Arc<Prepared>> {
        self.refresh_settings();
        let escaped = self
            .kept
            .backslash_escapes
            .then(|| syntax::lexer::with_escape_strings(sql))
            .transpose()?;
        let sql = escaped.as_deref().unwrap_or(sql);
        let commented = escaped.as_deref().map_or(commented, Commented::of);
        let shared = shared_text(commented, types, is_named);
        if let Some(text) = shared.as_deref()
            && let Some(plan) = self.kept_plan(text)
        {
            self.refuse_in_failed_block(&plan.statement)?;
            // The client may ask for its columns next.
            if run::is_planned(&plan.statement) {
                self.see_definitions_for(&plan.statement).await?;
            }
            return self.cached(text, plan).await;
        }
        let ranges = split_statements(sql)?;
        let text = match ranges.as_slice() {
            [] => "",
            [range] => &sql[range.clone()],
            _ => {
                return Err(Error::syntax(
                    "cannot insert multiple commands into a prepared statement",
                ));
            }
        };
        let (statement, memory) = self.parse_counted(text)?;
        self.refuse_in_failed_block(&statement)?;
        // Such a type may just have been made or changed at another gateway.
        let has_user_types = types.iter().any(|oid| *oid >= FIRST_USER_OBJECT_ID);
        if has_user_types {
            self.see_definitions_for(&statement).await?;
        }
        let catalog = self.catalog();
        let declared = types
            .iter()
            .map(|oid| declared_type(*oid, &catalog))
            .collect::<Result<Vec<_>>>()?;
        let mut prepared = match has_user_types {
            true => self.plan(text.into(), statement, declared)?,
            false => self.plan_newest(text.into(), statement, declared).await?,
        };
        prepared.memory = memory;
        let prepared = Arc::new(prepared);
        if let Some(shared) = shared.as_deref()
            && (types.is_empty() || run::is_planned(&prepared.statement))
            && !prepared.has_inner_parameters()
            && is_statement(commented.bare, text)
        {
            self.keep_plan(shared, &prepared);
        }
        Ok(prepared)
    }

    pub(super) fn refuse_in_failed_block(&self, statement: &Statement) -> Result<()> {
        match statement.ends_transaction() {
            true => Ok(()),
            false => self.refuse_failed_block(),
        }
    }

    fn refuse_failed_block(&self) -> Result<()> {
        if self.status() == crate::response::TransactionStatus::Failed {
            return Err(Error::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }

    pub(super) fn statement(&self, name: &str) -> Result<&Arc<Prepared>> {
        let found = self.statements.get(name).map(|kept| &kept.prepared);
        found.ok_or_else(|| {
            Error::new(
                SqlState::INVALID_SQL_STATEMENT_NAME,
                match name {
                    "" => "unnamed prepared statement does not exist".to_string(),
                    name => format!("prepared statement \"{name}\" does not exist"),
                },
            )
            // postgres.js knows it by the routine, and prepares anew, as it must after DISCARD ALL.
            .routine("FetchPreparedStatement")
        })
    }

    /// PREPARE, whose whole text is given.
    pub(super) fn keep_statement(
        &mut self,
        name: &str,
        text: &str,
        prepared: Arc<Prepared>,
    ) -> Result<()> {
        if self.statements.contains_key(name) {
            return Err(Error::new(
                SqlState::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        self.insert_statement(name, text, prepared, &[], None);
        Ok(())
    }

    /// The prepared statement that a message is about. The message may be the first of its execution, whose time begins.
    async fn statement_for_message(&mut self, name: &str) -> Result<Arc<Prepared>> {
        let found = Arc::clone(self.statement(name)?);
        self.refuse_in_failed_block(&found.statement)?;
        self.begin_limits();
        self.refresh_settings();
        if self.is_current(&found) {
            return Ok(found);
        }
        let mut limit = self.time_limit();
        let trace = self.tracing.last.clone();
        let current = pin!(self.current_statement(name));
        limit.run(trace.during(current)).await
    }

    /// A prepared statement. If the catalog has changed under its plan, it is made anew and kept. One whose rows would look
    /// different from what the client was told is refused, on which drivers prepare it again.
    pub(super) async fn current_statement(&mut self, name: &str) -> Result<Arc<Prepared>> {
        let found = Arc::clone(self.statement(name)?);
        let current = self.current_kept(&found).await?;
        if let Some(kept) = self.statements.get_mut(name) {
            if kept.has_fixed_columns
                && !same_columns(found.columns.as_deref(), current.columns.as_deref())
            {
                return Err(columns_changed());
            }
            kept.prepared = Arc::clone(&current);
        }
        Ok(current)
    }

    /// The client may know the statement's columns from now on. Returns whether it could not before.
    fn fix_columns(&mut self, name: &str) -> bool {
        let kept = self.statements.get_mut(name);
        kept.is_some_and(|it| !std::mem::replace(&mut it.has_fixed_columns, true))
    }

    /// The types of a statement's parameters as clients are told them, domains among them.
    fn parameter_oids(&self, prepared: &Prepared, user_types: &[(usize, u32)]) -> Vec<u32> {
        let mut oids = Vec::from_iter(prepared.parameter_types.iter().map(SqlType::oid));
        let (catalog, path) = (prepared.catalog(), &self.expr_settings.search_path);
        let mut inferred = match &prepared.statement {
            _ if oids.is_empty() => Vec::new(),
            Statement::Change(it) => [
                domain_parameters(it, catalog, self.database_oid, path),
                cast_parameters(&**it, catalog, self.database_oid, path),
            ]
            .concat(),
            Statement::Query(it) | Statement::ChangeWith(it) => {
                cast_parameters(&**it, catalog, self.database_oid, path)
            }
            _ => Vec::new(),
        };
        inferred.retain(|(place, _)| prepared.declared.get(*place).is_none_or(Option::is_none));
        for (place, domain) in inferred.iter().chain(user_types) {
            // The statement may have decided for another type before, as in `$1::int`.
            let base = catalog.sql_type(*domain, -1).map(|base| base.oid());
            if let Some(oid) = oids.get_mut(*place).filter(|oid| Some(**oid) == base) {
                *oid = *domain;
            }
        }
        oids
    }

    /// The object ids of its parameters' types and, if it returns rows, columns.
    #[allow(clippy::type_complexity)]
    pub async fn describe_statement(
        &mut self,
        name: &str,
    ) -> Result<(Vec<u32>, Option<Arc<[ResultColumn]>>)> {
        let prepared = self.statement_for_message(name).await?;
        self.fix_columns(name);
        let user_types = self
            .statements
            .get(name)
            .map_or(&[][..], |it| &it.user_types);
        Ok((
            self.parameter_oids(&prepared, user_types),
            self.described(&prepared).cloned(),
        ))
    }

    /// Those of FETCH are its cursor's, which may have been declared, or declared anew, since it was parsed.
    fn described<'a>(&'a self, prepared: &'a Prepared) -> Option<&'a Arc<[ResultColumn]>> {
        match &prepared.statement {
            Statement::Fetch(fetch) if !fetch.moves_only => match self.cursors.get(&fetch.cursor) {
                Some(cursor) => Some(cursor.columns()),
                None => self.portals.get(&fetch.cursor)?.prepared.columns.as_ref(),
            },
            _ => prepared.columns.as_ref(),
        }
    }

    /// The columns of a portal, or of a cursor of DECLARE, if it returns rows; and the result formats
    /// as Bind gave them: none, one for all, or one a column.
    pub fn describe_portal(&self, name: &str) -> Result<(Option<&[ResultColumn]>, &[i16])> {
        let (columns, formats) = match (self.portals.get(name), self.cursors.get(name)) {
            (Some(portal), _) => (self.described(&portal.prepared), &portal.formats[..]),
            (None, Some(cursor)) => (Some(cursor.columns()), &[][..]),
            (None, None) => return Err(no_portal(name)),
        };
        if columns.is_some() {
            self.refuse_failed_block()?;
        }
        Ok((columns.map(|it| &it[..]), formats))
    }

    /// For a Describe of a portal that is about to be executed whole. Gives its present columns if the rows of that execution may be
    /// described instead, and then lets them have others: the statement may have to wait for a definition of its table.
    pub fn put_off_description(&mut self, name: &str) -> Option<Arc<[ResultColumn]>> {
        self.refuse_failed_block().ok()?;
        let portal = self.portals.get_mut(name).filter(|it| {
            !matches!(it.prepared.statement, Statement::Fetch(_))
                && it.description == Description::Bind
                && matches!(it.state, PortalState::New)
                && it.formats.len() <= 1
        })?;
        let columns = portal.prepared.columns.clone()?;
        portal.description = Description::Execution;
        Some(columns)
    }

    /// Result formats of a portal.
    pub fn portal_formats(&self, name: &str) -> Result<Formats> {
        match (self.portals.get(name), self.cursors.get(name)) {
            (Some(portal), _) => Ok(portal.formats.clone()),
            (None, Some(_)) => Ok(Formats::new()),
            (None, None) => Err(no_portal(name)),
        }
    }

    /// Bind. Formats: 0 text, 1 binary; none, one for all, or one each.
    pub async fn bind(
        &mut self,
        portal: &str,
        statement: &str,
        param_formats: &[i16],
        params: &[Option<Bytes>],
        result_formats: &[i16],
    ) -> Result<()> {
        let origin = self.statements.get(statement).map(|kept| kept.origin);
        let origin = origin.unwrap_or_default();
        self.trace_message(origin);
        let mut prepared = self.statement_for_message(statement).await?;
        let description = match self.fix_columns(statement) {
            true => Description::Bind,
            false => Description::Statement,
        };
        if !portal.is_empty() {
            self.require_free_cursor_name(portal)?;
            self.portals.check_room()?;
            if let Some(active) = self.active.as_mut().filter(|it| it.has_savepoints()) {
                // A savepoint that is set again would count it as older than itself.
                active.replay = None;
            }
        }
        let types = &prepared.parameter_types;
        if params.len() != types.len() {
            return Err(Error::new(
                SqlState::PROTOCOL_VIOLATION,
                format!(
                    "bind message supplies {} parameters, but prepared statement \"{statement}\" \
                     requires {}",
                    params.len(),
                    types.len()
                ),
            ));
        }
        if self.active.is_none() && types.iter().any(SqlType::is_datetime) {
            self.set_transaction_time(self.instance.env.clock.wall_micros());
        }
        let mut values = self.read_parameters(types, param_formats, params);
        // Another gateway may have given a name to another object, or a new label to an enum.
        if types.iter().any(follow_definitions)
            || (values.is_err() && types.iter().any(|it| it.user_type().is_some()))
        {
            let mut limit = self.time_limit();
            let seen = Box::pin(self.see_definitions_for_query());
            limit.run(seen).await?;
            self.refresh_context();
            prepared = Box::pin(self.statement_for_message(statement)).await?;
            values = self.read_parameters(&prepared.parameter_types, param_formats, params);
        }
        let portal_value = Portal {
            prepared,
            origin,
            params: values?,
            formats: result_formats.into(),
            state: PortalState::New,
            description,
        };
        self.portals.insert(portal, portal_value);
        Ok(())
    }

    fn read_parameters(
        &mut self,
        types: &[SqlType],
        param_formats: &[i16],
        params: &[Option<Bytes>],
    ) -> Result<Vec<Datum>> {
        let encoding = self.client_encoding();
        let mut values = Vec::with_capacity(params.len());
        for (index, (param, sql_type)) in params.iter().zip(types).enumerate() {
            values.push(match param {
                None => Datum::Null,
                Some(bytes) => match format_of(param_formats, index)? {
                    1 if encoding.is_some() && sql_type.is_string() => {
                        let text = encoding.map(|encoding| encoding.decode(bytes));
                        self.text_parameter(
                            text.transpose()?.unwrap_or_default().as_bytes(),
                            sql_type,
                        )?
                    }
                    1 => Datum::parse_binary(bytes, sql_type)?,
                    _ => self.text_parameter(bytes, sql_type)?,
                },
            });
        }
        Ok(values)
    }

    fn text_parameter(&self, bytes: &[u8], sql_type: &SqlType) -> Result<Datum> {
        self.read_text(types::encoding::utf8_text(bytes)?, sql_type)
    }

    /// A text as a value of the type; names of objects are looked up.
    pub(super) fn read_text(&self, text: &str, sql_type: &SqlType) -> Result<Datum> {
        if crate::query::object_names::are_read_for(sql_type) {
            let catalog = self.catalog();
            return crate::query::object_names::parse(
                text,
                sql_type,
                &catalog,
                &self.expr_settings,
            );
        }
        Datum::parse_text(text, sql_type, self.format_context())
    }

    /// Execute: all rows when `max_rows` is 0. `last`: Sync follows, so that the implicit transaction may end
    /// before the answer is given out.
    pub async fn execute(&mut self, name: &str, max_rows: u32, last: bool) -> Result<Execution> {
        if let Some(portal) = self.portals.get(name)
            && !matches!(portal.state, PortalState::New)
        {
            self.refuse_in_failed_block(&portal.prepared.statement)?;
        }
        let Some(portal) = self.portals.get_mut(name) else {
            return match self.cursors.contains_key(name) {
                true => self.execute_cursor(name, max_rows, last).await,
                false => Err(no_portal(name)),
            };
        };
        match std::mem::replace(&mut portal.state, PortalState::Unusable) {
            PortalState::New => {}
            PortalState::Unusable => return Err(super::portals::cannot_run(name)),
            PortalState::Suspended(rows, tag) => {
                self.begin_limits();
                self.end_limits();
                return self.send_rows(name, rows, tag, max_rows).await;
            }
            PortalState::Done(tag) => {
                portal.state = PortalState::Done(tag.clone());
                let columns = portal
                    .prepared
                    .columns
                    .clone()
                    .unwrap_or_else(|| Arc::new([]));
                let set = RowSet {
                    columns,
                    rows: RowSource::Ready(Vec::new()),
                };
                return Ok(Execution {
                    response: Response::Rows { set, tag },
                    suspended: false,
                });
            }
        }
        let prepared = Arc::clone(&portal.prepared);
        let params = std::mem::take(&mut portal.params);
        let (origin, described) = (portal.origin, portal.description != Description::Execution);
        self.trace_message(origin);
        self.note_query(&prepared.text);
        let place = Place {
            in_script: false,
            last,
            described,
        };
        let response = self
            .execute_prepared(prepared, &params, None, place)
            .await?;
        match response {
            Response::Rows { set, tag } => {
                if max_rows == 0 {
                    if let Some(portal) = self.portals.get_mut(name) {
                        portal.state = PortalState::Done(tag.clone());
                    }
                    return Ok(Execution {
                        response: Response::Rows { set, tag },
                        suspended: false,
                    });
                }
                self.send_rows(name, RowCursor::new(set), tag, max_rows)
                    .await
            }
            other => {
                self.portals.remove(name);
                Ok(Execution {
                    response: other,
                    suspended: false,
                })
            }
        }
    }

    pub(super) async fn send_rows(
        &mut self,
        name: &str,
        mut rows: RowCursor,
        tag: RowsTag,
        max_rows: u32,
    ) -> Result<Execution> {
        let limit = if max_rows == 0 {
            usize::MAX
        } else {
            max_rows as usize
        };
        let columns = Arc::clone(&rows.columns);
        let mut time = self.time_limit();
        let mut memory = self.instance.runtime.kept_rows();
        let taken = match time.run(pin!(rows.take(limit, &mut memory))).await {
            Ok(taken) => taken,
            Err(error) => {
                self.fail();
                return Err(error);
            }
        };
        // PostgreSQL suspends whenever the limit was reached, even if nothing is left.
        let suspended = taken.len() == limit;
        if let Some(portal) = self.portals.get_mut(name) {
            portal.state = match suspended {
                true => PortalState::Suspended(rows, tag.clone()),
                false => PortalState::Done(tag.clone()),
            };
        }
        let set = RowSet {
            columns,
            rows: RowSource::counted(taken, memory),
        };
        Ok(Execution {
            response: Response::Rows { set, tag },
            suspended,
        })
    }

    /// Sync: ends the implicit transaction of a pipeline.
    pub async fn sync(&mut self) -> Result<()> {
        self.fix_columns("");
        self.note_client_waits();
        self.end_limits();
        if self.is_implicit() {
            // Deferred checks have a time of their own: the client may have paused since its last statement.
            self.begin_limits();
            self.end_limits();
        }
        self.end_unwatched().await?;
        if self.active.is_none() {
            self.portals.clear();
        }
        Ok(())
    }

    pub fn close_statement(&mut self, name: &str) {
        self.statements.remove(name);
    }

    /// Or a cursor of DECLARE.
    pub fn close_portal(&mut self, name: &str) {
        self.portals.remove(name);
        self.cursors.remove(name);
    }
}

/// What the plan of a Parse is found by in the plan cache, if it may be there.
///
/// A driver that declares types and names its statements keeps them prepared, by their texts. It cannot when each has another comment.
fn shared_text<'t>(text: Commented<'t>, types: &[u32], is_named: bool) -> Option<Cow<'t, str>> {
    if types.is_empty() {
        return Some(text.bare.into());
    }
    let is_shared = (text.has_comments || !is_named && types.len() <= MAX_SHARED_TYPES)
        && types.iter().all(|oid| *oid < FIRST_USER_OBJECT_ID);
    // No statement has a NUL.
    is_shared.then(|| format!("{}\0{types:?}", text.bare).into())
}

/// Whether the lexer finds just this statement in `bare`, which was cut without it.
fn is_statement(bare: &str, statement: &str) -> bool {
    let is_only = |ranges: Vec<std::ops::Range<usize>>| matches!(&ranges[..], [only] if bare[only.clone()] == *statement);
    bare == statement || split_statements(bare).is_ok_and(is_only)
}

fn declared_type(oid: u32, catalog: &Catalog) -> Result<Option<SqlType>> {
    if oid == 0 || oid == SqlType::Unknown.oid() {
        return Ok(None);
    }
    match catalog.sql_type(oid, -1) {
        Some(sql_type) => Ok(Some(sql_type)),
        None => Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("type with OID {oid} does not exist"),
        )),
    }
}

/// The format of one value: none given means text, one given means all.
fn format_of(formats: &[i16], index: usize) -> Result<i16> {
    let format = match formats {
        [] => 0,
        [all] => *all,
        each => *each
            .get(index)
            .ok_or_else(|| Error::new(SqlState::PROTOCOL_VIOLATION, "too few parameter formats"))?,
    };
    if matches!(format, 0 | 1) {
        return Ok(format);
    }
    Err(Error::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("unsupported format code: {format}"),
    ))
}

fn no_portal(name: &str) -> Error {
    Error::new(
        SqlState::INVALID_CURSOR_NAME,
        format!("portal \"{name}\" does not exist"),
    )
}
