//! CREATE, ALTER and DROP SUBSCRIPTION. The rest is in [`crate::subscriptions`].

use super::Session;
use super::applying::ApplyingSession;
use crate::access::denied;
use crate::catalog::Relation;
use crate::catalog::descriptor::ObjectId;
use crate::cluster::require_version;
use crate::functions::text_format::quote_literal;
use crate::jobs::work::Work;
use crate::jobs::{self, Job};
use crate::json_rows;
use crate::response::Notice;
use crate::subscriptions::options::Options;
use crate::subscriptions::publisher::{Counter, Publisher};
use crate::subscriptions::stored::{self, Phase, SubscribedTable, Subscription};
use crate::subscriptions::{qualified, relation_named, table_named};
use std::collections::BTreeSet;
use syntax::subscription::{Action, Alteration, SubscriptionStatement};
use txn::kv::{Isolation, LockMode};
use types::{Error, Release, Result, SqlState};

impl Session {
    pub(super) async fn run_subscription(
        &mut self,
        statement: &SubscriptionStatement,
    ) -> Result<()> {
        let (name, command) = (&statement.name, statement.command());
        self.begin_beside_worker().await?;
        if !(self.expr_settings.authority.rights(&self.catalog())).is_superuser {
            return Err(denied(
                "must be superuser to create, alter or drop subscriptions",
            ));
        }
        self.refuse_if_read_only(command)?;
        require_version(self.instance.cluster.get().cloned(), Release::V0_2, command).await?;
        let options = Options::new(&statement.options)?;
        let missing = format!("subscription \"{name}\" does not exist");
        match (&statement.action, self.lock_subscription(name).await?) {
            (Action::Create { .. }, Some(_)) => Err(exists(name)),
            (
                Action::Create {
                    connection,
                    publications,
                },
                None,
            ) => {
                self.instance.connector()?.describe(connection)?;
                let subscription = Subscription {
                    oid: self.instance.ids.object_id().await?,
                    database: self.database_oid,
                    name: name.clone(),
                    owner: self.expr_settings.authority.role,
                    connection: connection.clone(),
                    publications: distinct(publications.clone())?,
                    slot: Some(name.clone()),
                    ..Subscription::default()
                };
                self.create_subscription(subscription, options).await
            }
            (Action::Drop { if_exists: true }, None) => {
                self.tell_of_subscription(format!("{missing}, skipping"));
                Ok(())
            }
            (_, None) => Err(Error::new(SqlState::UNDEFINED_OBJECT, missing)),
            (Action::Alter(alteration), Some(it)) => {
                self.alter_subscription(it, alteration, options).await
            }
            (Action::RefreshSequences, Some(it)) => {
                options.end()?;
                self.refresh_sequences(&it).await
            }
            (Action::Drop { .. }, Some(it)) => {
                options.end()?;
                self.drop_subscription(it).await
            }
        }
    }

    async fn create_subscription(
        &mut self,
        mut subscription: Subscription,
        mut options: Options<'_>,
    ) -> Result<()> {
        let connects = options.flag("connect", true)?;
        let is_enabled = options.connected_flag("enabled", connects)?;
        let creates_slot = options.connected_flag("create_slot", connects)?;
        let copies = options.connected_flag("copy_data", connects)?;
        options.configure(&mut subscription)?;
        options.end()?;
        if subscription.slot.is_none() && (is_enabled || creates_slot) {
            return Err(Error::syntax(
                "subscription with slot_name = NONE must also set enabled = false and create_slot = false",
            ));
        }
        if !connects {
            let message = "the subscription is not connected: create its slot, REFRESH PUBLICATION, and ENABLE it";
            self.tell_of_subscription(message.into());
            return self.keep_subscription(subscription, false).await;
        }
        if creates_slot {
            self.require_alone("CREATE SUBSCRIPTION ... WITH (create_slot = true)")?;
        }
        let mut publisher = self.refresh_tables(&subscription, copies).await?;
        let Some(slot) = subscription.slot.clone().filter(|_| creates_slot) else {
            return self.keep_subscription(subscription, is_enabled).await;
        };
        subscription.position = publisher.create_slot(&slot).await?;
        let kept = match self.keep_subscription(subscription, is_enabled).await {
            Ok(()) => self.commit_active().await,
            failed => failed,
        };
        match &kept {
            Ok(()) => self
                .tell_of_subscription(format!("created replication slot \"{slot}\" on publisher")),
            Err(error) if error.state == SqlState::STATEMENT_COMPLETION_UNKNOWN => {}
            // It would keep the publisher's log for ever.
            Err(_) => _ = publisher.drop_slot(&slot).await,
        }
        kept
    }

    async fn alter_subscription(
        &mut self,
        mut it: Subscription,
        alteration: &Alteration,
        mut options: Options<'_>,
    ) -> Result<()> {
        use Alteration::*;
        let mut is_enabled = it.job.is_some();
        match alteration {
            Connection(connection) => {
                self.instance.connector()?.describe(connection)?;
                it.connection = connection.clone();
            }
            SetPublications(names) => it.publications = distinct(names.clone())?,
            AddPublications(names) => {
                it.publications = distinct([&it.publications[..], names].concat())?
            }
            DropPublications(names) => drop_publications(&mut it, names)?,
            Refresh => {}
            Enable(enables) => is_enabled = *enables,
            Set => options.configure(&mut it)?,
            Skip => it.skip = options.skipped(it.position)?,
            Owner(name) => it.owner = self.subscription_owner(name.as_deref())?,
            Rename(name) if self.lock_subscription(name).await?.is_some() => {
                return Err(exists(name));
            }
            Rename(name) => {
                self.active_mut()?.txn.delete(it.key())?;
                it.name = name.clone();
            }
        }
        let (refreshes, copies) = match alteration {
            Refresh => (true, options.flag("copy_data", true)?),
            SetPublications(_) | AddPublications(_) | DropPublications(_) => (
                options.flag("refresh", true)?,
                options.flag("copy_data", true)?,
            ),
            _ => (false, false),
        };
        options.end()?;
        if is_enabled && it.slot.is_none() {
            let message = "an enabled subscription must have a slot name";
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                message,
            ));
        }
        if refreshes {
            self.refresh_tables(&it, copies).await?;
            it.report.ignored_tables.clear();
        }
        self.keep_subscription(it, is_enabled).await
    }

    async fn drop_subscription(&mut self, mut subscription: Subscription) -> Result<()> {
        if let Some(slot) = subscription.slot.clone() {
            self.require_alone("DROP SUBSCRIPTION")?;
            let connected = Publisher::connect(&self.instance, &subscription).await;
            let mut publisher = connected.map_err(|error| {
                error.hint("To leave its slot behind, first DISABLE the subscription and SET (slot_name = NONE).")
            })?;
            // The worker lets go of the slot once it sees this.
            self.keep_subscription(subscription.clone(), false).await?;
            self.commit_active().await?;
            self.begin_beside_worker().await?;
            let again = self.lock_subscription(&subscription.name).await?;
            let is_same = |it: &Subscription| {
                (it.oid, &it.slot, it.job) == (subscription.oid, &subscription.slot, None)
            };
            subscription = again.filter(is_same).ok_or_else(|| {
                Error::new(
                    SqlState::SERIALIZATION_FAILURE,
                    "the subscription was altered meanwhile",
                )
            })?;
            if publisher.drop_slot(&slot).await? {
                self.tell_of_subscription(format!(
                    "dropped replication slot \"{slot}\" on publisher"
                ));
            }
        }
        self.set_tables(&subscription, BTreeSet::new(), false)
            .await?;
        self.active_mut()?.txn.delete(subscription.key())
    }

    /// Gives the subscription the tables that its publications have now.
    async fn refresh_tables(
        &mut self,
        subscription: &Subscription,
        copies: bool,
    ) -> Result<Publisher> {
        let mut publisher = Publisher::connect(&self.instance, subscription).await?;
        let (catalog, mut tables) = (self.catalog(), BTreeSet::new());
        for source in publisher.sources(&subscription.publications).await? {
            tables.insert(
                table_named(&catalog, self.database_oid, &source.schema, &source.name)?.oid,
            );
        }
        self.set_tables(subscription, tables, copies).await?;
        Ok(publisher)
    }

    async fn set_tables(
        &mut self,
        subscription: &Subscription,
        tables: BTreeSet<ObjectId>,
        copies: bool,
    ) -> Result<()> {
        // A snapshot that is newer than the subscription's lock.
        self.begin_statement().await?;
        let (view, policy) = (self.statement_context(false)?.view, self.wait_policy());
        let before = BTreeSet::from_iter(subscription.tables(&view).await?.iter().map(|it| it.oid));
        let txn = &mut self.active_mut()?.txn;
        for oid in &before ^ &tables {
            let (key, copied_at) = (subscription.table_key(oid), (!copies).then_some(0));
            txn.lock(&key, LockMode::Update, policy).await?;
            match tables.contains(&oid) {
                true => json_rows::put(txn, key, &SubscribedTable { oid, copied_at })?,
                false => txn.delete(key)?,
            }
        }
        Ok(())
    }

    /// Brings each sequence as far as the publisher's of the same name. None goes back.
    async fn refresh_sequences(&mut self, subscription: &Subscription) -> Result<()> {
        let mut publisher = Publisher::connect(&self.instance, subscription).await?;
        let mut session = ApplyingSession::new(&self.instance, self.database_oid)?;
        session.begin().await?;
        let catalog = self.instance.catalog.current();
        for sequence in publisher.sequences().await? {
            let own = relation_named(
                &catalog,
                self.database_oid,
                &sequence.schema,
                &sequence.name,
            );
            let Some(Relation::Sequence(own)) = own else {
                continue;
            };
            let Counter {
                last_value,
                is_called,
            } = publisher.counter(&sequence).await?;
            let name = qualified(&sequence.schema, &sequence.name);
            let (literal, before) = (
                quote_literal(&name),
                if sequence.ascends { '<' } else { '>' },
            );
            let advance = format!(
                "SELECT setval({literal}, {last_value}, {is_called}) FROM {name}
                WHERE last_value {before} {last_value} OR last_value = {last_value} AND NOT is_called"
            );
            session.execute(own.owner, &advance).await?;
        }
        session.commit().await
    }

    /// Writes its row, with a new job if it is enabled.
    async fn keep_subscription(
        &mut self,
        mut subscription: Subscription,
        is_enabled: bool,
    ) -> Result<()> {
        (subscription.job, subscription.report.phase) = (None, Phase::Starting);
        if is_enabled {
            let job = Job {
                id: self.instance.ids.object_id().await?,
                work: Work::Subscription(subscription.name.clone()),
                command: format!("SUBSCRIPTION {}", subscription.name),
                database: self.database_oid,
                pid: self.pid,
                token: 0,
                beats: 0,
                canceled: false,
                begun_micros: self.instance.env.clock.wall_micros(),
                settings: Default::default(),
                end: None,
            };
            subscription.job = Some(job.id);
            jobs::write(&mut self.active_mut()?.txn, &job)?;
        }
        json_rows::put(
            &mut self.active_mut()?.txn,
            subscription.key(),
            &subscription,
        )
    }

    /// The worker writes the subscription's row with each commit, so a stricter level would fail again and again.
    async fn begin_beside_worker(&mut self) -> Result<()> {
        self.ensure_active();
        if !self.counts_as_block() && !self.active_mut()?.txn.has_begun() {
            self.active_mut()?
                .txn
                .set_isolation(Isolation::ReadCommitted)?;
        }
        self.begin_statement().await.map(drop)
    }

    async fn lock_subscription(&mut self, name: &str) -> Result<Option<Subscription>> {
        let (key, policy) = (stored::key_of(self.database_oid, name), self.wait_policy());
        json_rows::lock(&mut self.active_mut()?.txn, &key, policy).await
    }

    fn subscription_owner(&self, name: Option<&str>) -> Result<ObjectId> {
        let (catalog, authority) = (self.catalog(), self.expr_settings.authority);
        let Some(name) = name else {
            return Ok(authority.role);
        };
        match catalog.role_by_name(name) {
            Some(role) if authority.rights(&catalog).of(role.oid).is_superuser => Ok(role.oid),
            Some(_) => Err(denied("the owner of a subscription must be a superuser")),
            None => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("role \"{name}\" does not exist"),
            )),
        }
    }

    /// For what cannot be a part of a transaction: no rollback undoes what is done at a publisher, say.
    /// At the head of a pipeline it is committed before the next statement begins.
    pub(super) fn require_alone(&mut self, what: &str) -> Result<()> {
        if self.counts_as_block() {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            ));
        }
        self.is_alone = true;
        Ok(())
    }

    fn tell_of_subscription(&mut self, message: String) {
        let body = Error::new(SqlState::SUCCESSFUL_COMPLETION, message);
        self.tell([Notice {
            severity: "NOTICE",
            body,
        }]);
    }
}

fn distinct(publications: Vec<String>) -> Result<Vec<String>> {
    let mut seen = BTreeSet::new();
    if let Some(name) = publications.iter().find(|it| !seen.insert(*it)) {
        let message = format!("publication name \"{name}\" used more than once");
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
    }
    Ok(publications)
}

fn drop_publications(subscription: &mut Subscription, names: &[String]) -> Result<()> {
    let invalid = |message| Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    let Subscription {
        name, publications, ..
    } = subscription;
    if let Some(other) = names.iter().find(|it| !publications.contains(it)) {
        return invalid(format!(
            "publication \"{other}\" is not in subscription \"{name}\""
        ));
    }
    publications.retain(|it| !names.contains(it));
    match publications.is_empty() {
        true => invalid("cannot drop all the publications from a subscription".into()),
        false => Ok(()),
    }
}

fn exists(name: &str) -> Error {
    Error::new(
        SqlState::DUPLICATE_OBJECT,
        format!("subscription \"{name}\" already exists"),
    )
}
