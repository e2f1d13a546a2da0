//! The session in which a subscription writes ([`crate::subscriptions`]).

use super::Session;
use super::acting::Acting;
use super::prepared::Prepared;
use crate::access::{Actor, PUBLIC};
use crate::catalog::descriptor::ObjectId;
use crate::dml::ConstraintModes;
use crate::instance::Instance;
use crate::response::Response;
use bytes::Bytes;
use std::sync::Arc;
use syntax::Statement;
use txn::{ReadTime, Transaction};
use types::{Datum, Result, SqlType};

/// As in PostgreSQL: the publisher has checked foreign keys and fired triggers, and a policy is an error, not a filter.
const SETTINGS: [(&str, &str); 3] = [
    ("session_replication_role", "replica"),
    ("row_security", "off"),
    ("search_path", ""),
];

/// It has no client, no time limits, and does not wait for admission. After an error it is of no more use.
pub(crate) struct ApplyingSession {
    acting: Option<(ObjectId, Acting)>,
    session: Session,
}

impl ApplyingSession {
    pub fn new(instance: &Arc<Instance>, database: ObjectId) -> Result<Self> {
        let mut session = Session::of_job(instance, database);
        session.applies = true;
        for (name, value) in SETTINGS {
            session
                .shared
                .with_settings(|it| it.assign(name, value, false))?;
        }
        session.end_settings(true);
        Ok(ApplyingSession {
            acting: None,
            session,
        })
    }

    pub async fn begin(&mut self) -> Result<()> {
        self.session.see_definitions().await?;
        self.session.begin_block();
        // A statement of the publisher comes row by row, and may break a deferrable constraint half-way.
        let mut modes = ConstraintModes::immediate();
        modes.set_all(true);
        self.session.active_mut()?.constraints = Some(Arc::new(modes));
        Ok(())
    }

    pub async fn commit(&mut self) -> Result<()> {
        // A deferred trigger takes the role of its statement. Nothing else that was deferred may have any rights.
        self.act_as(PUBLIC);
        self.txn()?.set_read_time(ReadTime::Newest);
        self.session.deferred_checks().await?;
        self.acting = None;
        self.session.refresh_settings();
        self.session.commit_block().await
    }

    pub fn txn(&mut self) -> Result<&mut Transaction> {
        Ok(&mut self.session.active_mut()?.txn)
    }

    /// For the statements that follow in this transaction.
    pub fn act_as(&mut self, owner: ObjectId) {
        if self.acting.as_ref().is_none_or(|(role, _)| *role != owner) {
            // The one before must have ended.
            self.acting = None;
            self.acting = Some((owner, self.session.act_as(Actor::Owner(owner))));
        }
        self.session.refresh_settings();
    }

    pub fn read(&self, text: &str, sql_type: &SqlType) -> Result<Datum> {
        self.session.read_text(text, sql_type)
    }

    pub fn plan(&mut self, text: &str, types: Vec<Option<SqlType>>) -> Result<Arc<Prepared>> {
        let statement = Statement::parse(text)?;
        self.session
            .plan(text.into(), statement, types)
            .map(Arc::new)
    }

    pub fn is_current(&self, plan: &Prepared) -> bool {
        self.session.is_current(plan)
    }

    /// `false`: it has counted no row.
    pub async fn run(&mut self, plan: Arc<Prepared>, values: &[Datum]) -> Result<bool> {
        let response = self.session.dispatch(plan, values).await?;
        self.session.take_notices();
        Ok(match response {
            Response::Complete(tag) => !tag.ends_with(" 0"),
            Response::Rows { set, .. } => set.count().await? > 0,
            _ => false,
        })
    }

    /// A statement that runs once.
    pub async fn execute(&mut self, owner: ObjectId, text: &str) -> Result<()> {
        self.act_as(owner);
        let plan = self.plan(text, Vec::new())?;
        self.run(plan, &[]).await.map(drop)
    }

    /// Data for the COPY FROM that was executed.
    pub async fn copy(&mut self, data: Bytes) -> Result<()> {
        self.session.take_notices();
        self.session.copy_in_data(data).await
    }

    pub async fn end_copy(&mut self) -> Result<()> {
        self.session.copy_in_done().await.map(drop)
    }

    /// Lets other tasks run now and then.
    pub async fn pace(&mut self) -> Result<()> {
        self.session.context_without_rows().pace().await
    }
}
