//! Statements that are carried out from their syntax: transaction control, settings, definitions,
//! prepared statements, maintenance.

mod blocks;
mod locking;
mod reindex;
mod table_as;

use super::prepared::{Prepared, columns_changed, same_columns};
use super::settings::isolation_name;
use super::transaction::BlockState;
use super::{Session, modes, run};
use crate::access::Privileges;
use crate::catalog::Relation;
use crate::ddl::events::Subject;
use crate::ddl::{self, DdlContext};
use crate::query::type_names::from_text;
use crate::response::{Notice, Response, ResultColumn, RowSet, RowSource, RowsTag};
use sqlparser::ast;
use std::sync::Arc;
use syntax::access::AccessStatement;
use syntax::{Discard, SetValue, Statement, TransactionModes};
use types::{Datum, Error, Result, Row, SqlState, SqlType};

impl Session {
    /// The result columns of a statement that is neither query nor change.
    pub(super) fn columns_of(
        &mut self,
        statement: &Statement,
    ) -> Result<Option<Arc<[ResultColumn]>>> {
        Ok(match statement {
            Statement::Show(name) => Some(show_columns(name)),
            Statement::Backup(backup) => super::backup::columns(backup),
            Statement::ShowAll => Some(text_columns(&["name", "setting", "description"])),
            Statement::Explain { options, .. } => Some(super::explain::columns(*options)),
            Statement::Fetch(fetch) if !fetch.moves_only => {
                let cursor = self.cursors.get(&fetch.cursor);
                cursor.map(|cursor| Arc::clone(cursor.columns()))
            }
            Statement::Execute { name, .. } => self.statement(name)?.columns.clone(),
            _ => None,
        })
    }

    pub(super) async fn run_other(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Result<Response> {
        self.unhide_indexes();
        let response = match Subject::of(&prepared.statement) {
            Some(subject) => Box::pin(self.run_with_events(subject, prepared, params)).await?,
            None => self.run_from_syntax(prepared, params).await?,
        };
        if prepared.statement.may_leave_clauses_out() {
            let notice = |body| Notice {
                severity: "NOTICE",
                body,
            };
            let texts = self.catalog().text_order(self.database_oid);
            self.tell(
                syntax::unkept_clauses(&prepared.text, texts.is_bytes())
                    .into_iter()
                    .map(notice),
            );
        }
        Ok(response)
    }

    /// The same without event triggers.
    pub(super) async fn run_from_syntax(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Result<Response> {
        match self.run_utility(prepared, params).await {
            Err(error) if error.state == ddl::temporary::NO_TEMPORARY_SCHEMA => {
                Box::pin(self.begin_temporary()).await?;
                Box::pin(self.run_utility(prepared, params)).await
            }
            done => done,
        }
    }

    async fn run_utility(&mut self, prepared: &Prepared, params: &[Datum]) -> Result<Response> {
        if let Some(what) = run::prevents_block(&prepared.statement)
            && self
                .active
                .as_ref()
                .is_some_and(|active| active.state == BlockState::Block)
        {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            ));
        }
        self.may_change_session(&prepared.statement)?;
        if run::looks_names_up(&prepared.statement) {
            self.see_definitions_for(&prepared.statement).await?;
        }
        let profile = prepared.profile.as_ref();
        let tag = match &prepared.statement {
            Statement::Empty => return Ok(Response::Empty),
            Statement::Begin(modes, tag) => self.run_begin(*modes).map(|()| *tag)?,
            Statement::Commit { chain } => self.run_commit(*chain).await?,
            Statement::Rollback { chain } => self.run_rollback(*chain)?,
            Statement::PrepareTransaction(gid) => {
                Box::pin(self.run_prepare_transaction(gid)).await?
            }
            Statement::FinishPrepared { gid, commits } => {
                let tag = prepared.statement.command();
                Box::pin(self.run_finish_prepared(gid, *commits, tag)).await?
            }
            Statement::Savepoint(name) => {
                self.set_savepoint(name)?;
                "SAVEPOINT"
            }
            Statement::Release(name) => {
                self.block("RELEASE SAVEPOINT")?;
                self.release_savepoint(name)?;
                "RELEASE"
            }
            Statement::RollbackTo(name) => {
                self.rollback_to_savepoint(name)?;
                "ROLLBACK"
            }
            Statement::Set { name, value, local } => self.run_set(name, value, *local)?,
            Statement::SetTransaction { modes, session } => {
                self.run_set_transaction(*modes, *session)?
            }
            Statement::SetSnapshot(name) => Box::pin(self.run_set_snapshot(name)).await?,
            Statement::SetConstraints { names, deferred } => {
                self.run_set_constraints(names, *deferred).await?
            }
            Statement::Channel(statement) => self.run_channel(statement)?,
            Statement::Show(name) => return self.run_show(name),
            Statement::ShowAll => return Ok(self.run_show_all()),
            Statement::Reset(name) => {
                self.run_set(name, &SetValue::Default, false)?;
                "RESET"
            }
            Statement::ResetAll => {
                self.ensure_active();
                self.shared.with_settings(|settings| settings.reset_all());
                "RESET"
            }
            Statement::Discard(what) => {
                if self.temporary.is_some() && matches!(what, Discard::All | Discard::Temporary) {
                    Box::pin(self.discard_temporary()).await?;
                }
                self.run_discard(*what)
            }
            Statement::CreateMaterializedView {
                definition,
                with_data,
            } => {
                let create = self.run_create_materialized(definition, *with_data, profile);
                return Box::pin(create).await.map(Response::Complete);
            }
            Statement::Refresh {
                name,
                concurrently,
                with_data,
            } => Box::pin(self.run_refresh(name, *concurrently, *with_data)).await?,
            Statement::Prepare {
                name,
                types,
                statement,
            } => {
                let text = &prepared.text;
                let tag = self.run_prepare(name, types, statement, text).await?;
                self.shared.note_unrepeatable();
                tag
            }
            Statement::Execute { name, arguments } => {
                return Box::pin(self.run_execute(name, arguments)).await;
            }
            Statement::Deallocate(Some(name)) => {
                self.statement(name)?;
                self.close_statement(name);
                self.shared.note_unrepeatable();
                "DEALLOCATE"
            }
            Statement::Deallocate(None) => {
                self.statements.retain(|name, _| name.is_empty());
                self.shared.note_unrepeatable();
                "DEALLOCATE ALL"
            }
            Statement::Declare {
                name,
                options,
                query,
            } => {
                let declare = self.run_declare(name, *options, query, prepared, params);
                Box::pin(declare).await?
            }
            Statement::Fetch(fetch) => return Box::pin(self.run_fetch(fetch)).await,
            Statement::CloseCursor(name) => self.run_close(name.as_deref())?,
            Statement::Backup(backup) => return Box::pin(self.run_backup(backup)).await,
            Statement::Subscription(statement) => {
                Box::pin(self.run_subscription(statement)).await?;
                statement.command()
            }
            Statement::Copy(copy) => return Box::pin(self.run_copy(copy)).await,
            Statement::Explain { options, statement } => {
                let explain = self.run_explain(prepared, *options, statement, params);
                return Box::pin(explain).await;
            }
            Statement::Maintenance { tag, relations } => {
                if matches!(*tag, "ANALYZE" | "VACUUM") {
                    Box::pin(self.run_analyze(tag, relations)).await?;
                    return Ok(Response::Complete((*tag).into()));
                }
                for (schema, name) in relations {
                    let relation = self.maintained(schema.as_deref(), name)?;
                    if let ("CLUSTER", Some(Relation::Table(table))) = (*tag, &relation) {
                        self.expr_settings
                            .authority
                            .rights(&self.catalog())
                            .require(table.object(), Privileges::MAINTAIN)?;
                    }
                }
                tag
            }
            Statement::Reindex {
                relation,
                concurrently,
            } => {
                Box::pin(self.run_reindex(relation.as_ref(), *concurrently)).await?;
                "REINDEX"
            }
            Statement::LockTable {
                relations,
                mode,
                no_wait,
            } => self.run_lock(relations, *mode, *no_wait).await?,
            Statement::Define(definition) => {
                let tag = Box::pin(self.run_definition(definition)).await;
                return tag.map(Response::Complete);
            }
            Statement::DefineExtra(definition) => {
                let tag = Box::pin(self.run_extra_definition(definition)).await;
                return tag.map(Response::Complete);
            }
            Statement::CreateTableAs {
                table,
                query,
                with_data,
            } => {
                let create =
                    self.run_create_table_as(table, query, *with_data, prepared, params, profile);
                return Box::pin(create).await.map(Response::Complete);
            }
            Statement::CreateTableAsExecute {
                table,
                name,
                arguments,
                with_data,
            } => {
                let create =
                    self.run_create_table_as_execute(table, name, arguments, *with_data, profile);
                return Box::pin(create).await.map(Response::Complete);
            }
            Statement::Do(body) => Box::pin(self.run_do(body)).await?,
            Statement::Call(_)
            | Statement::Refused(_)
            | Statement::Query(_)
            | Statement::Change(_)
            | Statement::ChangeWith(_) => {
                return Err(Error::internal(
                    "a planned statement was run from its syntax",
                ));
            }
        };
        Ok(Response::Complete(tag.to_string()))
    }

    pub(super) fn warn(&mut self, state: SqlState, message: &str) {
        self.tell([Notice {
            severity: "WARNING",
            body: Error::new(state, message),
        }]);
    }

    fn run_set(&mut self, name: &str, value: &SetValue, local: bool) -> Result<&'static str> {
        let catalog = self.catalog();
        if name.starts_with("transaction_") {
            // Also at the head of a pipeline, whose modes it sets.
            self.ensure_active();
        }
        if let (Some(_), SetValue::Text(text)) = (&self.active, value) {
            self.apply_modes(modes::set_by_name(name, text))?;
        }
        match value {
            SetValue::Default => self.shared.set(&catalog, name, None, local)?,
            SetValue::Text(text) => self.shared.set(&catalog, name, Some(text), local)?,
        }
        if local && !self.counts_as_block() {
            self.warn(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "SET LOCAL can only be used in transaction blocks",
            );
        }
        self.ensure_active();
        Ok("SET")
    }

    fn run_set_transaction(
        &mut self,
        modes: TransactionModes,
        session: bool,
    ) -> Result<&'static str> {
        if session {
            self.ensure_active();
            self.shared.with_settings(|settings| {
                if let Some(isolation) = modes.isolation {
                    let level = isolation_name(isolation);
                    settings.assign("default_transaction_isolation", level, false)?;
                }
                if let Some(read_only) = modes.read_only {
                    let flag = if read_only { "on" } else { "off" };
                    settings.assign("default_transaction_read_only", flag, false)?;
                }
                Ok::<_, Error>(())
            })?;
            return Ok("SET");
        }
        if !self.counts_as_block() {
            // It holds all the same for the pipeline that it begins.
            self.warn(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION can only be used in transaction blocks",
            );
        }
        self.ensure_active();
        self.apply_modes(modes)?;
        Ok("SET")
    }

    fn run_show(&mut self, name: &str) -> Result<Response> {
        self.note_modes();
        let value = match self.shared.modes.shown(name) {
            Some(own) => own.to_string(),
            None => self.shared.settings.lock().show(name)?,
        };
        let columns = show_columns(name);
        Ok(rows(
            columns,
            vec![vec![Datum::Text(value.into())]],
            RowsTag::Fixed("SHOW"),
        ))
    }

    fn run_show_all(&mut self) -> Response {
        self.note_modes();
        let all = self.shared.settings.lock().all();
        let row = |(name, value): (&str, String)| -> Row {
            let own = self.shared.modes.shown(name).map(str::to_string);
            let value = own.unwrap_or(value);
            vec![
                Datum::Text(name.into()),
                Datum::Text(value.into()),
                Datum::Text("".into()),
            ]
        };
        let all = all.into_iter().map(row).collect();
        rows(
            text_columns(&["name", "setting", "description"]),
            all,
            RowsTag::Fixed("SHOW"),
        )
    }

    fn run_discard(&mut self, what: Discard) -> &'static str {
        match what {
            Discard::All => {
                self.ensure_active();
                self.cursors.clear();
                self.statements.retain(|name, _| name.is_empty());
                self.shared.forget_sequences();
                self.shared.advisory.unlock_all();
                self.keep_channels(&[]);
                self.shared
                    .with_settings(|settings| settings.reset_identity(false));
                self.shared.with_settings(|settings| settings.reset_all());
                "DISCARD ALL"
            }
            Discard::Plans => "DISCARD PLANS",
            Discard::Sequences => {
                self.shared.forget_sequences();
                "DISCARD SEQUENCES"
            }
            Discard::Temporary => "DISCARD TEMP",
        }
    }

    async fn run_prepare(
        &mut self,
        name: &str,
        types: &[String],
        statement: &str,
        text: &str,
    ) -> Result<&'static str> {
        let mut declared = Vec::with_capacity(types.len());
        for name in types {
            declared.push(match name.as_str() {
                "unknown" => None,
                name => {
                    let named = from_text(name, &self.catalog(), &self.expr_settings)?;
                    // As in PostgreSQL, a length or precision counts only within a domain.
                    let is_built_in = crate::query::type_names::built_in(name).is_ok();
                    Some(if is_built_in {
                        named.without_typmod()
                    } else {
                        named
                    })
                }
            });
        }
        let parsed = Statement::parse(statement)?;
        if matches!(
            parsed,
            Statement::Prepare { .. } | Statement::Execute { .. }
        ) {
            return Err(Error::syntax("only queries and changes can be prepared"));
        }
        let prepared = self.plan_newest(statement.into(), parsed, declared).await?;
        self.keep_statement(name, text, Arc::new(prepared))?;
        Ok("PREPARE")
    }

    async fn run_execute(&mut self, name: &str, arguments: &[ast::Expr]) -> Result<Response> {
        let (prepared, params) = self.with_arguments(name, arguments).await?;
        let columns = prepared.columns.clone();
        if let super::prepared::Plan::Other = prepared.plan {
            return Box::pin(self.run_other(&prepared, &params)).await;
        }
        let response = Box::pin(self.dispatch(prepared, &params)).await?;
        // The catalog may have changed while the statement waited for a lock.
        if let Response::Rows { set, .. } = &response
            && !same_columns(Some(&set.columns), columns.as_deref())
        {
            return Err(columns_changed());
        }
        Ok(response)
    }

    /// A prepared statement, and the values that EXECUTE gives it.
    pub(super) async fn with_arguments(
        &mut self,
        name: &str,
        arguments: &[ast::Expr],
    ) -> Result<(Arc<Prepared>, Vec<Datum>)> {
        let prepared = self.current_statement(name).await?;
        // Parse takes these, and they could execute each other without end.
        if prepared.statement.executes_another() {
            return Err(Error::unsupported(
                "EXECUTE of a statement that executes another",
            ));
        }
        if arguments.len() != prepared.parameter_types.len() {
            return Err(Error::syntax(format!(
                "wrong number of parameters for prepared statement \"{name}\""
            ))
            .detail(format!(
                "Expected {} parameters but got {}.",
                prepared.parameter_types.len(),
                arguments.len()
            )));
        }
        self.ensure_active();
        let mut params = Vec::with_capacity(arguments.len());
        for (argument, sql_type) in arguments.iter().zip(&prepared.parameter_types) {
            params.push(self.evaluate(argument, sql_type).await?);
        }
        Ok((prepared, params))
    }

    /// A constant expression's value as a parameter of the type.
    async fn evaluate(&mut self, expr: &ast::Expr, sql_type: &SqlType) -> Result<Datum> {
        use crate::ddl::analysis::Analyser as _;
        let catalog = self.catalog();
        self.begin_statement().await?;
        let mut ctx = self.statement_context(false)?;
        let analysed = self
            .analyser()
            .expression(&catalog, None, expr, Some(sql_type))?;
        let mut serving = self.serving(&mut ctx)?;
        let _loan = ctx.lend(&mut serving.txn);
        serving
            .server
            .run(crate::waiting::settled(&ctx, |ctx| {
                analysed.expression.evaluate(&[], ctx)
            }))
            .await
    }

    pub(super) fn relation(&self, schema: Option<&str>, name: &str) -> Result<Relation> {
        let path = &self.expr_settings.search_path;
        let catalog = self.catalog();
        let rights = self.expr_settings.authority.rights(&catalog);
        rights.relation(self.database_oid, path, schema, name)
    }

    /// What VACUUM, ANALYZE and their like name. `None`: a system catalog, whose rows are computed and need no maintenance.
    pub(super) fn maintained(&self, schema: Option<&str>, name: &str) -> Result<Option<Relation>> {
        let built_in = crate::pg_catalog::virtual_tables();
        match self.relation(schema, name) {
            Err(_) if (built_in.lookup(schema.unwrap_or("pg_catalog"), name)).is_some() => Ok(None),
            found => found.map(Some),
        }
    }

    pub(super) async fn run_definition(&mut self, definition: &ast::Statement) -> Result<String> {
        self.ensure_active();
        self.refuse_if_read_only("a definition")?;
        if let ast::Statement::Truncate(truncate) = definition {
            self.see_definitions().await?;
            if self
                .catalog()
                .triggers(self.database_oid)
                .any(|(.., it)| it.events.contains(&types::routine::Event::Truncate))
            {
                return Box::pin(self.truncate_with_triggers(definition, truncate)).await;
            }
        }
        let run = async |d: &mut DdlContext<'_>| ddl::execute(definition, d).await;
        match definition {
            ast::Statement::CreateIndex(create) => {
                self.create_index(create.concurrently, run).await
            }
            other if syntax::drops_concurrently(other) && self.is_alone => {
                self.with_short_waits(run).await
            }
            _ => self.with_ddl(run).await,
        }
    }

    pub(super) async fn run_extra_definition(
        &mut self,
        definition: &syntax::ExtraStatement,
    ) -> Result<String> {
        if let syntax::ExtraStatement::CreateSchema { schema, elements } = definition {
            return self.create_schema_with(schema, elements).await;
        }
        self.ensure_active();
        let mut was_read_only = false;
        if let syntax::ExtraStatement::Access(access) = definition
            && matches!(**access, AccessStatement::System(_))
        {
            // A reload in the same transaction would not see it.
            self.require_alone("ALTER SYSTEM")?;
            // It must be able to take `default_transaction_read_only` back.
            self.shared.refuse_if_only_reading("execute ALTER SYSTEM")?;
            let txn = &mut self.active_mut()?.txn;
            was_read_only = txn.is_read_only();
            txn.set_read_only(false);
        }
        self.refuse_if_read_only("a definition")?;
        let run = async |d: &mut DdlContext<'_>| ddl::extra::execute(definition, d).await;
        if let syntax::ExtraStatement::AlterRelation { changes, .. } = definition
            && matches!(changes[..], [syntax::TableChange::Detach { concurrently, .. }] if concurrently)
            && self.is_alone
        {
            return self.with_short_waits(run).await;
        }
        let tag = self.with_ddl(run).await?;
        if was_read_only {
            self.active_mut()?.txn.set_read_only(true);
        }
        Ok(tag)
    }
}

pub(super) fn text_column(name: &str) -> ResultColumn {
    ResultColumn {
        name: name.to_string(),
        sql_type: SqlType::Text,
        table: 0,
        attribute: 0,
        domain: None,
    }
}

/// The column of SHOW has the setting's name, as PostgreSQL spells it.
fn show_columns(name: &str) -> Arc<[ResultColumn]> {
    text_columns(&[super::settings_table::display_name(&name.to_lowercase())])
}

pub(super) fn text_columns(names: &[&str]) -> Arc<[ResultColumn]> {
    names.iter().map(|name| text_column(name)).collect()
}

pub(super) fn rows(columns: Arc<[ResultColumn]>, rows: Vec<Row>, tag: RowsTag) -> Response {
    Response::Rows {
        set: RowSet {
            columns,
            rows: RowSource::Ready(rows),
        },
        tag,
    }
}
