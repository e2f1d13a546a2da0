//! Definitions of sagas: their versions, their owners, and what other roles may do with them.

use super::ledger::{Ledger, Pages, Stored};
use super::schedules::Scheduled;
use super::{decode, encode, keys};
use crate::access::{PUBLIC, Rights, denied, roles};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::store;
use crate::context::{ReadView, StatementContext};
use crate::instance::Instance;
use saga::Definition;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

/// Versions that an instance keeps parsed. When there are more, it begins anew.
const MAX_CACHED: usize = 256;

/// What all versions of a name have in common.
#[derive(Serialize, Deserialize)]
pub(super) struct Registration {
    pub database: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    /// A version's id.
    pub newest: ObjectId,
    pub grants: BTreeSet<(ObjectId, Privilege)>,
    /// That any of its versions names.
    queues: BTreeSet<String>,
}

/// What an owner can grant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Privilege {
    Start,
    Signal,
    Work,
    See,
}

/// A version's row. It never changes.
#[derive(Serialize, Deserialize)]
pub(super) struct Source {
    pub id: ObjectId,
    /// From 1.
    pub number: u32,
    pub json: String,
    /// The setting, as the definer had it.
    pub search_path: String,
    pub defined_micros: i64,
}

/// A version, parsed.
pub(super) struct Version {
    pub source: Source,
    pub definition: Definition,
}

impl Privilege {
    pub const ALL: [Privilege; 4] = [Self::Start, Self::Signal, Self::Work, Self::See];

    pub fn name(self) -> &'static str {
        match self {
            Privilege::Start => "start",
            Privilege::Signal => "signal",
            Privilege::Work => "work",
            Privilege::See => "see",
        }
    }
}

impl Registration {
    pub fn allows(&self, rights: &Rights<'_>, privilege: Privilege) -> bool {
        let grants = |(role, granted): &(ObjectId, Privilege)| {
            *granted == privilege && (*role == PUBLIC || rights.inherits(*role))
        };
        rights.inherits(self.owner)
            || self.grants.iter().any(grants)
            || privilege == Privilege::See && rights.inherits(roles::READ_ALL_DATA)
    }

    /// Whether the role may see one of its sagas.
    pub fn shows(&self, rights: &Rights<'_>, saga: &saga::Saga) -> bool {
        rights.inherits(saga.origin.started_by) || self.allows(rights, Privilege::See)
    }

    pub fn require(&self, rights: &Rights<'_>, privilege: Privilege) -> Result<()> {
        if self.allows(rights, privilege) {
            return Ok(());
        }
        let (name, privilege) = (&self.name, privilege.name());
        Err(
            denied(format!("permission denied for saga {name}")).hint(format!(
                "Its owner can allow it with phantom.grant_saga('{name}', '{privilege}', role)."
            )),
        )
    }

    pub fn require_owner(&self, rights: &Rights<'_>) -> Result<()> {
        match rights.inherits(self.owner) {
            true => Ok(()),
            false => Err(denied(format!("must be owner of saga {}", self.name))),
        }
    }
}

impl Instance {
    /// A version that is committed, or that was used by its own transaction.
    pub(super) async fn saga_version(
        &self,
        database: ObjectId,
        name: &str,
        id: ObjectId,
    ) -> Result<Arc<Version>> {
        if let Some(known) = self.sagas.versions.lock().get(&id) {
            return Ok(Arc::clone(known));
        }
        let source = self.newest_row(&keys::version(database, name, id)).await?;
        self.keep_version(source.ok_or_else(|| no_saga(name))?)
    }

    pub(super) async fn saga_registration(
        &self,
        database: ObjectId,
        name: &str,
    ) -> Result<Registration> {
        let found = self.newest_row(&keys::registration(database, name)).await?;
        found.ok_or_else(|| no_saga(name))
    }

    pub(super) fn keep_version(&self, source: Source) -> Result<Arc<Version>> {
        let definition = Definition::parse(&source.json)?;
        let version = Arc::new(Version { source, definition });
        let mut versions = self.sagas.versions.lock();
        if versions.len() >= MAX_CACHED {
            versions.clear();
        }
        versions.insert(version.source.id, Arc::clone(&version));
        Ok(version)
    }
}

impl Ledger<'_> {
    /// 42704 if there is none.
    pub(super) async fn registration(
        &mut self,
        name: &str,
        mode: LockMode,
    ) -> Result<Registration> {
        let found = self
            .lock(&keys::registration(self.database, name), mode)
            .await?;
        found.ok_or_else(|| no_saga(name))
    }

    pub(super) fn put_registration(&mut self, registration: &Registration) -> Result<()> {
        let key = keys::registration(self.database, &registration.name);
        self.txn.put(key, encode(registration))
    }

    pub(super) async fn version(&mut self, name: &str, id: ObjectId) -> Result<Arc<Version>> {
        match self.txn.written(&keys::version(self.database, name, id))? {
            Some(own) if !self.instance.sagas.versions.lock().contains_key(&id) => {
                self.instance.keep_version(decode(&own)?)
            }
            _ => self.instance.saga_version(self.database, name, id).await,
        }
    }

    /// Keeps a role or a database from being dropped until this transaction ends.
    pub(super) async fn hold(&mut self, oid: ObjectId) -> Result<()> {
        if oid == PUBLIC || roles::predefined(oid).is_some() {
            return Ok(());
        }
        match store::refresh(self.txn, oid, LockMode::KeyShare, self.policy).await? {
            Some(_) => Ok(()),
            None => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("the role or database {oid} was concurrently dropped"),
            )),
        }
    }

    /// Makes the next version of a name, unless the newest is the same, and gives its number.
    pub(super) async fn define(
        &mut self,
        ctx: &StatementContext,
        name: &str,
        json: String,
        definition: &Definition,
    ) -> Result<u32> {
        let (database, rights) = (self.database, ctx.rights());
        self.hold(database).await?;
        self.hold(rights.authority.role).await?;
        let lock = keys::registry_lock(database);
        self.txn.lock(&lock, LockMode::Update, self.policy).await?;
        let key = keys::registration(database, name);
        let before: Option<Registration> = self.lock(&key, LockMode::NoKeyUpdate).await?;
        let search_path = ctx.effects.setting("search_path").unwrap_or_default();
        let mut number = 1;
        if let Some(before) = &before {
            before.require_owner(&rights)?;
            let newest = self.version(name, before.newest).await?;
            if newest.source.json == json && newest.source.search_path == search_path {
                return Ok(newest.source.number);
            }
            number = newest.source.number + 1;
        }
        let mut registration = before.unwrap_or_else(|| Registration {
            database,
            name: name.into(),
            owner: rights.authority.role,
            newest: 0,
            grants: BTreeSet::new(),
            queues: BTreeSet::new(),
        });
        if definition.has_http() {
            require_http(&rights.of(registration.owner))?;
        }
        self.take_queues(&mut registration, definition).await?;
        self.instance.want_standing_jobs().await?;
        let source = Source {
            id: self.instance.ids.object_id().await?,
            number,
            json,
            search_path,
            defined_micros: self.now(),
        };
        registration.newest = source.id;
        self.txn
            .put(keys::version(database, name, source.id), encode(&source))?;
        self.put_registration(&registration)?;
        Ok(number)
    }

    /// A worker does what it is given, so no other role's saga may feed its queue.
    async fn take_queues(&mut self, own: &mut Registration, definition: &Definition) -> Result<()> {
        let view = self.newest_view().await?;
        let all = Pages::new(&view, keys::registrations(Some(self.database)));
        for other in all.all::<Registration>().await? {
            let is_taken = |queue: &&str| other.owner != own.owner && other.queues.contains(*queue);
            if let Some(queue) = definition.queues().find(is_taken) {
                return Err(denied(format!("permission denied for queue {queue}"))
                    .detail("A saga of another owner uses it."));
            }
        }
        own.queues.extend(definition.queues().map(String::from));
        Ok(())
    }

    /// Deletes a name with its versions and sagas, and counts those. The caller has locked it exclusively, so none is being started.
    pub(super) async fn undefine(
        &mut self,
        ctx: &StatementContext,
        name: &str,
        is_forced: bool,
    ) -> Result<i64> {
        let (database, view) = (self.database, self.newest_view().await?);
        let mut count = 0;
        for span in keys::sagas(database) {
            let mut pages = Pages::new(&view, span);
            while let Some(page) = pages.next::<Stored>().await? {
                ctx.pace().await?;
                for Stored { saga, .. } in page.iter().filter(|it| it.saga.origin.name == name) {
                    if !is_forced && !saga.state.is_final() {
                        return Err(in_use(saga));
                    }
                    if let Some(open) = self.open(saga.origin.id).await? {
                        self.delete(open).await?;
                        count += 1;
                    }
                }
            }
        }
        for source in Pages::new(&view, keys::versions(database, name))
            .all::<Source>()
            .await?
        {
            self.txn.delete(keys::version(database, name, source.id))?;
        }
        self.txn.delete(keys::registration(database, name))?;
        Ok(count)
    }

    /// Gives the sagas and schedules whose owners `fits` accepts to `heir`. Without one it deletes them, and what is granted to such roles.
    pub async fn hand_over(
        &mut self,
        ctx: &StatementContext,
        fits: impl Fn(ObjectId) -> bool,
        heir: Option<ObjectId>,
    ) -> Result<()> {
        let (database, view) = (Some(self.database), self.newest_view().await?);
        for seen in Pages::new(&view, keys::schedules(database))
            .all::<Scheduled>()
            .await?
        {
            if fits(seen.owner) {
                self.hand_schedule_over(&seen.name, heir).await?;
            }
        }
        let all = Pages::new(&view, keys::registrations(database));
        for seen in all.all::<Registration>().await? {
            if !fits(seen.owner) && !seen.grants.iter().any(|(role, _)| fits(*role)) {
                continue;
            }
            let mut it = self.registration(&seen.name, LockMode::Exclusive).await?;
            match (fits(it.owner), heir) {
                (true, None) => {
                    self.undefine(ctx, &it.name, true).await?;
                    continue;
                }
                (true, Some(heir)) => it.owner = heir,
                (false, None) => it.grants.retain(|(role, _)| !fits(*role)),
                (false, Some(_)) => continue,
            }
            self.put_registration(&it)?;
        }
        Ok(())
    }
}

/// Lines for the detail of DROP ROLE's refusal.
pub(crate) async fn dependents(view: &ReadView, role: ObjectId) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for it in Pages::new(view, keys::registrations(None))
        .all::<Registration>()
        .await?
    {
        if it.owner == role {
            lines.push(format!("owner of saga {}", it.name));
        } else if it.grants.iter().any(|(grantee, _)| *grantee == role) {
            lines.push(format!("privileges for saga {}", it.name));
        }
    }
    let schedules = Pages::new(view, keys::schedules(None))
        .all::<Scheduled>()
        .await?;
    let owned = schedules.iter().filter(|it| it.owner == role);
    lines.extend(owned.map(|it| format!("owner of schedule {}", it.name)));
    Ok(lines)
}

/// A request reaches whatever the server can reach.
pub(super) fn require_http(owner: &Rights<'_>) -> Result<()> {
    match owner.inherits(roles::EXECUTE_SERVER_PROGRAM) {
        true => Ok(()),
        false => Err(denied("permission denied to send HTTP requests").detail(
            "Only roles with privileges of the \"pg_execute_server_program\" role may own a saga with HTTP steps.",
        )),
    }
}

fn no_saga(name: &str) -> Error {
    let message = format!("saga \"{name}\" does not exist");
    Error::new(SqlState::UNDEFINED_OBJECT, message).hint("Define it with phantom.define_saga.")
}

fn in_use(saga: &saga::Saga) -> Error {
    let message = format!(
        "cannot drop saga \"{}\" while it is in use",
        saga.origin.name
    );
    Error::new(SqlState::OBJECT_IN_USE, message)
        .detail(format!("Saga {} is {}.", saga.origin.id, saga.state.name()))
        .hint("Wait for its end, cancel it, or use force => true, which undoes nothing.")
}
