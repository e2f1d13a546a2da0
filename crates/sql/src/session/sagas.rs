//! A session's part in sagas ([`crate::sagas`]): calls of their functions, and the sessions in which SQL steps run.

use super::prepared::Prepared;
use super::retry::Place;
use super::settings::Settings;
use super::shared::SessionShared;
use super::transaction::{Active, BlockState};
use super::{Identity, Session, run};
use crate::access::Authority;
use crate::cancel::CancelToken;
use crate::instance::Instance;
use crate::query::KeptRows;
use crate::response::{Response, RowCursor};
use crate::routines::Callee;
use crate::routines::built_in::Arguments;
use crate::sagas::calls::{Call, definition_of, only_reads};
use crate::sagas::{Ledger, keys};
use futures::future::{Either, select};
use saga::{Definition, Failure, Kind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use syntax::text::split_statements;
use syntax::{ChannelStatement, Statement};
use txn::ReadScope;
use types::{Datum, Error, Jsonb, Result, SqlState, SqlType};

/// Of a step's statements: the input, the outputs, the saga's id.
const PARAMETERS: [SqlType; 3] = [SqlType::Jsonb, SqlType::Jsonb, SqlType::Int8];

/// As whom, and how, a SQL step runs.
pub(crate) struct Login<'a> {
    pub authority: Authority,
    pub search_path: &'a str,
    pub timeout: Duration,
}

/// A session without a client, logged in as the owner of a saga, so that no statement gets beyond that role's rights.
pub(crate) struct StepSession {
    pub session: Session,
    authority: Authority,
    search_path: String,
    timeout: Duration,
    /// At the login. The catalog holds the role's settings.
    catalog_version: u64,
    settings_version: u64,
}

impl StepSession {
    pub async fn new(instance: &Arc<Instance>, login: &Login<'_>) -> Result<StepSession> {
        instance.see_definitions().await?;
        let (catalog_version, catalog) = (instance.catalog.version(), instance.catalog.current());
        let Authority { role, database, .. } = login.authority;
        let (Some(role), Some(database)) = (catalog.role(role), catalog.database(database)) else {
            let message = "the owner or the database of the saga does not exist";
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
        };
        // The setting also stops what computes without a pause.
        let timeout_millis = login.timeout.as_millis().min(i32::MAX as u128).to_string();
        let options = [
            ("search_path", login.search_path),
            ("statement_timeout", &timeout_millis),
            ("default_transaction_read_only", "off"),
            ("application_name", "saga"),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut settings = Settings::new(0, &Default::default());
        settings.offer(instance.system_values(&catalog));
        settings.log_in(&catalog, role, database.oid, &options)?;
        let identity = Identity {
            pid: instance.new_pid(),
            secret: 0,
            user: role.name.as_str().into(),
            database: database.name.as_str().into(),
            database_oid: database.oid,
        };
        let shared = Arc::new(SessionShared::new(instance, settings));
        Ok(StepSession {
            settings_version: shared.settings_version.load(Ordering::Acquire),
            session: Session::new(Arc::clone(instance), shared, identity),
            authority: login.authority,
            search_path: login.search_path.into(),
            timeout: login.timeout,
            catalog_version,
        })
    }

    pub fn fits(&self, login: &Login<'_>) -> bool {
        (self.authority, self.timeout) == (login.authority, login.timeout)
            && self.search_path == login.search_path
            && self.catalog_version == self.session.instance.catalog.version()
    }

    /// Begins a transaction and runs a step's statements in it, until they are done, the time is over, or `stop` says so.
    /// Gives the output.
    pub async fn run(
        &mut self,
        sql: &str,
        parameters: &[Datum],
        stop: &CancelToken,
    ) -> Result<String> {
        let session = &mut self.session;
        session.begin_block();
        let (cancel, id) = (session.cancel_token(), session.active_mut()?.txn.id());
        let timer = session.instance.env.clock.sleep(self.timeout);
        let ended = {
            let statements = pin!(session.run_statements(sql, parameters));
            let stopped = pin!(stop.canceled());
            match select(statements, select(stopped, timer)).await {
                Either::Left((output, _)) => Some(output),
                Either::Right(_) => None,
            }
        };
        let output = match ended {
            Some(output) if !cancel.is_canceled() => output?,
            // That limit is the owner's, not the step's.
            Some(Err(error)) if error.state == SqlState::TRANSACTION_TIMEOUT => return Err(error),
            _ => {
                cancel.cancel();
                let message = Failure::timeout(self.timeout);
                return Err(Error::new(SqlState::QUERY_CANCELED, message));
            }
        };
        let txn = &mut session.active_mut()?.txn;
        if txn.id() != id {
            return Err(Error::internal("a step has ended its transaction"));
        }
        txn.set_read_only(false);
        if !txn.has_begun() {
            session.begin_statement().await?;
        }
        Ok(output)
    }

    /// Gives what it has counted to the node, which asks only the sessions of clients for that.
    pub fn hand_in_counts(&self) {
        self.session.instance.take_over(&self.session.shared.tally);
    }

    /// Rolls back what is open. `false`: the step has left something in the session that the next one must not find.
    pub fn reset(&mut self) -> bool {
        let session = &mut self.session;
        if session.active.is_some() {
            session.abort();
        }
        session.take_notices();
        session.shared.advisory.unlock_all();
        session.shared.forget_sequences();
        session.shared.settings_version.load(Ordering::Acquire) == self.settings_version
            && !session.shared.cancel.is_canceled()
            && session.temporary.is_none()
            && session.inbox.is_none()
            && session.cursors.is_empty()
            && session.remotes.is_empty()
            && session.statements.is_empty()
    }
}

impl Session {
    /// Runs one of [`crate::sagas::routines`].
    pub(super) async fn saga_call(&mut self, callee: &Callee, values: &[Datum]) -> Result<Datum> {
        let arguments = Arguments { callee, values };
        if !only_reads(arguments.function()) && self.is_read_only() {
            self.refuse_if_read_only(&format!("phantom.{}()", arguments.function()))?;
        }
        // A start reads only what it locks, and a snapshot may take an exchange with other nodes.
        let ctx = if arguments.function() == "start_saga" {
            self.context_without_rows()
        } else {
            self.begin_in(ReadScope::Spans(&[keys::all()])).await?;
            self.statement_context(false)?
        };
        if let Some((_, definition)) = definition_of(arguments)? {
            self.check_statements(&definition)?;
        }
        let call = Call {
            ledger: self.ledger()?,
            ctx: &ctx,
            arguments,
        };
        let result = call.run().await;
        self.note_reads(&ctx)?;
        result
    }

    /// The sagas of the session's database, in its open transaction.
    pub(crate) fn ledger(&mut self) -> Result<Ledger<'_>> {
        let policy = self.wait_policy();
        let Some(active) = &mut self.active else {
            return Err(Error::internal("no transaction is open"));
        };
        Ok(Ledger {
            instance: &self.instance,
            txn: &mut active.txn,
            database: self.database_oid,
            policy,
            aftermath: active.sagas.get_or_insert_default(),
            notifications: Some(&self.shared.channel_requests),
        })
    }

    /// The last that a transaction does.
    pub(super) async fn sagas_on_commit(&mut self) -> Result<()> {
        let Some(Active {
            txn,
            sagas: Some(aftermath),
            ..
        }) = self.active.as_deref_mut()
        else {
            return Ok(());
        };
        let is_slow = txn.is_large();
        aftermath.lower_floors(&self.instance, txn, is_slow).await
    }

    /// For a session without a client. In a block, no procedure can commit.
    pub(crate) fn begin_block(&mut self) {
        self.begin_statement_clock();
        self.begin(BlockState::Block);
    }

    /// The end of [`Session::begin_block`].
    pub(crate) async fn commit_block(&mut self) -> Result<()> {
        self.commit_active().await
    }

    /// Finds the mistakes in a definition's SQL that can be found without running it.
    fn check_statements(&mut self, definition: &Definition) -> Result<()> {
        let mut plans = self.shared.settings.lock().flag("check_function_bodies");
        for (step, action) in definition.actions() {
            let Kind::Sql(sql) = &action.kind else {
                continue;
            };
            // The caller may be a routine, whose variables the step will not have.
            let variables = self.routines.variables.take();
            let checked = self.check_sql(sql, &mut plans);
            self.routines.variables = variables;
            checked.map_err(|mut error| {
                error.fields.position = None;
                error.context(format!("SQL of step \"{}\"", step.name))
            })?;
        }
        Ok(())
    }

    /// `plans` ends with the first statement that may make what later ones name.
    fn check_sql(&mut self, sql: &str, plans: &mut bool) -> Result<()> {
        for range in split_statements(sql)? {
            let text = &sql[range];
            let statement = step_statement(text)?;
            *plans &= run::is_planned(&statement);
            if *plans {
                let plan = self.plan(text.into(), statement, PARAMETERS.map(Some).into())?;
                check_parameters(&plan)?;
            }
        }
        Ok(())
    }

    async fn run_statements(&mut self, sql: &str, parameters: &[Datum]) -> Result<String> {
        let mut output = Jsonb::Null;
        for range in split_statements(sql)? {
            let prepared = self.plan_step(&sql[range]).await?;
            let parameters = &parameters[..prepared.parameter_types.len()];
            let place = Place {
                in_script: false,
                last: false,
                described: false,
            };
            let response = self
                .execute_prepared(prepared, parameters, None, place)
                .await?;
            output = self.output_of(response).await?;
        }
        Ok(output.to_string())
    }

    async fn plan_step(&mut self, text: &str) -> Result<Arc<Prepared>> {
        self.refresh_settings();
        // The text of a client, whose parameters have other types, holds no zero byte.
        let marked = format!("\0{text}");
        if let Some(plan) = self.kept_plan(&marked)
            && run::is_planned(&plan.statement)
            && self.is_current(&plan)
        {
            return Ok(plan);
        }
        let (statement, declared) = (step_statement(text)?, PARAMETERS.map(Some).into());
        let plan = Arc::new(Box::pin(self.plan_newest(text.into(), statement, declared)).await?);
        check_parameters(&plan)?;
        self.keep_plan(&marked, &plan);
        Ok(plan)
    }

    /// The first row: its only value, or an object. The others are computed and dropped.
    async fn output_of(&mut self, response: Response) -> Result<Jsonb> {
        let Response::Rows { set, .. } = response else {
            return Ok(Jsonb::Null);
        };
        let columns = Arc::clone(&set.columns);
        let mut rows = RowCursor::new(set);
        let first = rows.take(1, &mut KeptRows::default()).await?.pop();
        rows.into_rest().count().await?;
        let mut members = Vec::new();
        for (value, column) in first.iter().flatten().zip(columns.iter()) {
            let value = match &column.sql_type {
                SqlType::Void => Jsonb::Null,
                sql_type => Jsonb::from_datum(value, sql_type, self.format_context())?,
            };
            members.push((Arc::from(column.name.as_str()), value));
        }
        Ok(match members.len() {
            0 | 1 => members.pop().map_or(Jsonb::Null, |(_, value)| value),
            _ => Jsonb::object(members),
        })
    }
}

/// 0A000 for a statement that would end the transaction, or needs a client.
fn step_statement(text: &str) -> Result<Statement> {
    use Statement::*;
    match Statement::parse(text)? {
        Refused(error) => Err(error),
        statement @ (Query(_)
        | Change(_)
        | ChangeWith(_)
        | Call(_)
        | Do(_)
        | Define(_)
        | DefineExtra(_)
        | CreateTableAs { .. }
        | CreateMaterializedView { .. }
        | Refresh { .. }
        | Maintenance { .. }
        | Reindex { .. }
        | LockTable { .. }
        | Set { .. }
        | SetTransaction { .. }
        | SetConstraints { .. }
        | Channel(ChannelStatement::Notify { .. }))
            if run::prevents_block(&statement).is_none() =>
        {
            Ok(statement)
        }
        _ => Err(
            Error::unsupported(format!("\"{text}\" in a step of a saga"))
                .hint("A step is one transaction, which the saga begins and ends."),
        ),
    }
}

fn check_parameters(plan: &Prepared) -> Result<()> {
    match plan.parameter_types.len() {
        count if count <= PARAMETERS.len() => Ok(()),
        count => Err(Error::new(
            SqlState::UNDEFINED_PARAMETER,
            format!("there is no parameter ${count}"),
        )
        .hint(
            "A step has $1, the input; $2, the outputs of earlier steps; and $3, the saga's id.",
        )),
    }
}
