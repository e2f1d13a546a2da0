//! PREPARE TRANSACTION, COMMIT PREPARED and ROLLBACK PREPARED: what a session refuses, and who may finish what. How it works is in
//! [`txn::two_phase`].

use super::Session;
use super::prepared::Prepared;
use super::transaction::BlockState;
use crate::catalog::Relation;
use crate::cluster::require_version;
use crate::table_codec::table_lock_key;
use std::sync::Arc;
use std::time::Duration;
use txn::two_phase::{Origin, Record};
use txn::{ReadTime, TxnId};
use types::{Error, Release, Result, SqlState};

/// Times that finishing is tried again because a lease has moved or a shard was split: for ten seconds at least.
const MAX_RETRIES: u32 = 200;
const PAUSE: Duration = Duration::from_millis(50);

impl Session {
    /// The session has no transaction afterwards, whatever the outcome.
    pub(super) async fn run_prepare_transaction(&mut self, gid: &str) -> Result<&'static str> {
        let state = self.active.as_ref().map(|active| active.state);
        if matches!(state, None | Some(BlockState::Implicit)) {
            self.warn(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "there is no transaction in progress",
            );
        }
        if matches!(state, None | Some(BlockState::Failed)) {
            self.abort();
            return Ok("ROLLBACK");
        }
        let prepared = self.prepare_active(gid).await;
        self.active = None;
        if prepared.is_err() {
            self.note_transaction(false);
        }
        // What it has SET stays, as after a commit.
        self.after_transaction(prepared.is_ok());
        prepared.map(|()| "PREPARE TRANSACTION")
    }

    async fn prepare_active(&mut self, gid: &str) -> Result<()> {
        self.shared
            .refuse_if_only_reading("prepare a transaction")?;
        let cluster = self.instance.cluster.get().cloned();
        require_version(cluster, Release::V0_2, "PREPARE TRANSACTION").await?;
        self.active_mut()?.txn.set_read_time(ReadTime::Newest);
        self.deferred_checks().await?;
        self.refuse_what_needs_the_session()?;
        if let Some(id) = self.shared.own_id.running() {
            self.end_own_id(id).await?;
        }
        self.refresh_settings();
        let origin = Origin {
            owner: self.expr_settings.authority.role,
            database: self.database_oid,
            unix_micros: self.instance.env.clock.wall_micros(),
        };
        let shared = Arc::clone(&self.shared);
        let txn = &mut self.active_mut()?.txn;
        shared.advisory.hand_to(txn).await?;
        txn.prepare(gid, origin).await
    }

    fn refuse_what_needs_the_session(&mut self) -> Result<()> {
        let what = if self.cursors.values().any(|it| it.waits_to_be_held()) {
            "created a cursor WITH HOLD"
        } else if self.shared.foreign.has_transactions() {
            "operated on postgres_fdw foreign tables"
        } else if self.has_used_temporary()? {
            "operated on temporary objects"
        } else if self.shared.channel_requests.has_messages() {
            "called pg_logical_emit_message"
        } else if self.shared.channel_requests.mark() > 0 {
            "executed LISTEN, UNLISTEN, or NOTIFY"
        } else if self.active_mut()?.sagas.is_some() {
            "started or changed sagas"
        } else {
            return Ok(());
        };
        let message = format!("cannot PREPARE a transaction that has {what}");
        Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    /// Of a session with a temporary schema: a query or a change is about to run.
    pub(super) fn note_temporary_tables(&mut self, prepared: &Prepared) {
        let catalog = prepared.catalog();
        let tables = prepared.tables().into_iter();
        let mut tables = tables.filter_map(|(oid, _)| catalog.table(oid));
        if tables.any(|table| catalog.is_temporary_schema(table.schema))
            && let Some(active) = &mut self.active
        {
            active.used_temporary = true;
        }
    }

    /// Other statements lock the tables that they write or define.
    fn has_used_temporary(&mut self) -> Result<bool> {
        let Some(schema) = self.temporary.as_ref().map(|it| it.oid) else {
            return Ok(false);
        };
        let catalog = self.catalog();
        let active = self.active_mut()?;
        let is_used = |oid| {
            let working = active.working.as_ref();
            working.is_some_and(|it| it.changes.contains_key(&oid))
                || matches!(catalog.relation(oid), Some(Relation::Table(_)))
                    && active.txn.has_asked(&table_lock_key(oid))
        };
        let has_made = active.claim.as_ref().is_some_and(|it| it.is_used());
        Ok(has_made
            || active.used_temporary
            || catalog.relation_names(schema).any(|(_, oid)| is_used(oid)))
    }

    pub(super) async fn run_finish_prepared(
        &mut self,
        gid: &str,
        commits: bool,
        tag: &'static str,
    ) -> Result<&'static str> {
        if self.active.as_ref().is_some_and(|it| it.txn.has_begun()) {
            let message = format!("{tag} cannot run inside a transaction block");
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        self.shared
            .refuse_if_only_reading("finish a prepared transaction")?;
        self.time_limit().run(self.see_definitions()).await?;
        // After an attempt whose outcome is unknown, no other error would be true.
        let (mut name, mut unknown) = (None, None);
        let mut retries = 0;
        loop {
            let Err(error) = self.try_to_finish(gid, commits, &mut name).await else {
                return Ok(tag);
            };
            if error.state == SqlState::STATEMENT_COMPLETION_UNKNOWN {
                unknown = Some(error.clone());
            } else if error.state != SqlState::SERIALIZATION_FAILURE {
                return Err(unknown.unwrap_or(error));
            }
            retries += 1;
            if retries > MAX_RETRIES {
                return Err(unknown.unwrap_or(error));
            }
            self.instance.env.clock.sleep(PAUSE).await;
        }
    }

    /// `name`: of the transaction that an earlier attempt has found. Its identifier may be another one's by now.
    async fn try_to_finish(
        &mut self,
        gid: &str,
        commits: bool,
        name: &mut Option<TxnId>,
    ) -> Result<()> {
        let mut limit = self.time_limit();
        let claim = self.instance.coordinator.claim_prepared(gid);
        let claim = limit.run(claim).await?;
        let claim = claim.filter(|it| *name.get_or_insert(it.record.name) == it.record.name);
        let Some(claim) = claim else {
            let message = format!("prepared transaction with identifier \"{gid}\" does not exist");
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
        };
        self.may_finish(&claim.record)?;
        let at = claim.finish(commits).await?;
        self.note_transaction(commits);
        self.seen = self.seen.max(at);
        Ok(())
    }

    fn may_finish(&mut self, record: &Record) -> Result<()> {
        self.refresh_settings();
        let (catalog, authority) = (self.catalog(), self.expr_settings.authority);
        if record.origin.owner != authority.role && !authority.rights(&catalog).is_superuser {
            let message = "permission denied to finish prepared transaction";
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .hint("Must be superuser or the user that prepared the transaction."));
        }
        // A session may outlive its database. What it prepares then must not stay for ever.
        let database = record.origin.database;
        if database != self.database_oid && catalog.database(database).is_some() {
            let message = "prepared transaction belongs to another database";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .hint("Connect to the database where the transaction was prepared to finish it."));
        }
        Ok(())
    }
}
