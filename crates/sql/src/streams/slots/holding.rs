//! What a session does with slots: it makes, takes, moves and drops them. Each change replaces the row that was read, or fails.

use super::{
    Holder, Slot, all, check_name, decode, missing, read, require_history, slot_key, survey_for,
};
use crate::access::{Rights, denied};
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::session::shared::SessionShared;
use crate::streams::present;
use logical::{CreateSlot, Plugin, SnapshotUse, position};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use txn::kv::{LockMode, WaitPolicy};
use txn::{Isolation, LockedRow, ReadScope};
use types::{Error, Result, SqlState, Timestamp};

/// Slots of a cluster: `max_replication_slots`. All are read when one is made, and before dropped rows are deleted.
const MAX_SLOTS: usize = 256;
/// How long a slot's holder is waited for: a client that connects again may be faster than the end of its last session.
const HOLDER_PATIENCE: Duration = Duration::from_secs(1);
/// Between two looks at a slot that is held, and between two tries to change one.
const PAUSE: Duration = Duration::from_millis(100);
/// Tries of a change that fails because a lease has moved.
const TRIES: u32 = 5;
/// Reads of a slot whose row changes under its holder. One save at most is under way, so the second should do.
const OWN_READS: u32 = 8;

/// The slots as one session may use them.
#[derive(Clone)]
pub(crate) struct Slots {
    pub instance: Arc<Instance>,
    pub database: ObjectId,
    session: Holder,
}

impl Slots {
    /// 42501 unless the role has the attribute REPLICATION.
    pub fn of(
        instance: Arc<Instance>,
        shared: &SessionShared,
        pid: i32,
        rights: &Rights<'_>,
    ) -> Result<Slots> {
        if !rights.has_attribute(|role| role.replication) {
            return Err(denied(
                "must be superuser or replication role to use replication slots",
            ));
        }
        shared.uses_slots.store(true, Ordering::Relaxed);
        Ok(Slots::unchecked(instance, shared, pid))
    }

    /// Lets go of the slots of a session that has ended, in the background.
    pub fn end_session(instance: &Arc<Instance>, shared: &SessionShared, pid: i32) {
        if !shared.uses_slots.load(Ordering::Relaxed) {
            return;
        }
        let slots = Slots::unchecked(Arc::clone(instance), shared, pid);
        let release = async move {
            if let Err(error) = slots.release_all().await {
                tracing::debug!("the slots of session {pid} are left to their next user: {error}");
            }
        };
        instance.env.spawn.spawn("slots", Box::pin(release));
    }

    fn unchecked(instance: Arc<Instance>, shared: &SessionShared, pid: i32) -> Slots {
        let start_micros = shared.activity.lock().session_start;
        Slots {
            instance,
            database: shared.settings.lock().login().1,
            session: Holder { pid, start_micros },
        }
    }

    /// Returns the timestamp at which the slot begins: its snapshot has what the stream has not.
    pub async fn create(&self, create: &CreateSlot) -> Result<Timestamp> {
        let name = &create.name;
        check_name(name)?;
        Plugin::named(&create.plugin)?;
        self.make_room().await?;
        // The row comes first, so that no rows of dropped tables go that lie behind the position that is taken then.
        let mut slot = Slot {
            name: name.clone(),
            database: self.database,
            plugin: create.plugin.clone(),
            temporary: true,
            confirmed: present(&self.instance, ReadScope::system()).await?.0,
            exported: None,
            holder: Some(self.session),
        };
        if !self.replace(name, None, Some(&slot)).await? {
            return Err(Error::new(
                SqlState::DUPLICATE_OBJECT,
                format!("replication slot \"{name}\" already exists"),
            ));
        }
        let first = slot.clone();
        let at = present(&self.instance, ReadScope::All).await?;
        slot.confirmed = at.0;
        slot.exported = (create.snapshot == SnapshotUse::Export).then_some(at.0);
        slot.temporary = create.temporary;
        slot.holder = slot.holder.filter(|_| create.temporary);
        match self.replace(name, Some(&first), Some(&slot)).await? {
            true => Ok(at),
            false => Err(taken_over(name)),
        }
    }

    /// `waits`: for as long as another session holds it.
    pub async fn remove(&self, name: &str, waits: bool) -> Result<()> {
        self.change_free(name, waits, |_| Ok(None)).await.map(drop)
    }

    /// A slot that no other session holds.
    pub async fn find(&self, name: &str) -> Result<Slot> {
        let keep = |slot: &Slot| self.require_database(slot).map(|()| Some(slot.clone()));
        let found = self.change_free(name, false, keep).await?;
        found.ok_or_else(|| missing(name))
    }

    /// Makes the session the slot's holder.
    pub async fn take(&self, name: &str) -> Result<Slot> {
        let take = |slot: &Slot| {
            self.require_database(slot)?;
            let holder = Some(self.session);
            Ok(Some(Slot {
                holder,
                ..slot.clone()
            }))
        };
        let taken = self.change_free(name, false, take).await?;
        taken.ok_or_else(|| missing(name))
    }

    /// Moves a slot on, not beyond the present. Returns where it stands. One that is lost stays so (72000).
    pub async fn advance(&self, name: &str, to: Timestamp) -> Result<Timestamp> {
        let shards = self.instance.coordinator.shards();
        if let Some(slot) = read(shards, name).await? {
            require_history(shards, Timestamp(slot.confirmed)).await?;
        }
        let now = present(&self.instance, ReadScope::All).await?;
        let advance = |slot: &Slot| {
            self.require_database(slot)?;
            if to.0 < slot.confirmed {
                let [to, least] = [to, Timestamp(slot.confirmed)].map(position::after);
                return Err(Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    format!("cannot advance replication slot to {to}, minimum is {least}"),
                ));
            }
            Ok(Some(Slot {
                confirmed: slot.confirmed.max(to.min(now).0),
                holder: slot.holder.filter(|_| slot.temporary),
                ..slot.clone()
            }))
        };
        let moved = self.change_free(name, false, advance).await?;
        Ok(Timestamp(moved.ok_or_else(|| missing(name))?.confirmed))
    }

    /// Moves a slot on that is still as [`Slots::find`] gave it; else 55006, so that no two readers get the same changes.
    pub async fn consume(&self, slot: &Slot, to: Timestamp) -> Result<()> {
        let moved = Slot {
            confirmed: to.0,
            holder: slot.holder.filter(|_| slot.temporary),
            ..slot.clone()
        };
        if self.replace(&slot.name, Some(slot), Some(&moved)).await? {
            return Ok(());
        }
        let message = format!(
            "replication slot \"{}\" is active for another session",
            slot.name
        );
        Err(Error::new(SqlState::OBJECT_IN_USE, message)
            .hint("Give each reader a slot of its own."))
    }

    /// Notes what the client of a slot that the session holds has confirmed; 55006 if it is not the holder any more. `releases`: the
    /// stream has ended.
    pub async fn save(&self, name: &str, confirmed: Timestamp, releases: bool) -> Result<()> {
        let save = |slot: &Slot| {
            Some(Slot {
                confirmed: slot.confirmed.max(confirmed.0),
                holder: slot.holder.filter(|_| !releases || slot.temporary),
                ..slot.clone()
            })
        };
        match self.change_own(name, save).await? {
            true => Ok(()),
            false => Err(taken_over(name)),
        }
    }

    async fn release_all(&self) -> Result<()> {
        let free = |slot: &Slot| {
            (!slot.temporary).then(|| Slot {
                holder: None,
                ..slot.clone()
            })
        };
        let all = all(self.instance.coordinator.shards()).await?;
        for slot in all.iter().filter(|it| it.holder == Some(self.session)) {
            self.change_own(&slot.name, free).await?;
        }
        Ok(())
    }

    /// Puts what `change` makes in the place of a slot that the session holds. `false`: it does not hold it.
    ///
    /// The row can change under its holder: a stream that ends leaves the commit of its last save under way.
    async fn change_own(&self, name: &str, change: impl Fn(&Slot) -> Option<Slot>) -> Result<bool> {
        for _ in 0..OWN_READS {
            let slot = read(self.instance.coordinator.shards(), name).await?;
            let Some(slot) = slot.filter(|slot| slot.holder == Some(self.session)) else {
                return Ok(false);
            };
            let changed = change(&slot);
            if changed.as_ref() == Some(&slot)
                || self.replace(name, Some(&slot), changed.as_ref()).await?
            {
                return Ok(true);
            }
        }
        Err(Error::new(
            SqlState::OBJECT_IN_USE,
            format!("replication slot \"{name}\" is being changed concurrently"),
        ))
    }

    /// Removes what is left over; 53400 if there are too many slots even so.
    async fn make_room(&self) -> Result<()> {
        let all = all(self.instance.coordinator.shards()).await?;
        let survey = survey_for(&self.instance, &all).await?;
        let mut count = all.len();
        for slot in all.iter().filter(|it| it.is_over(&self.instance, &survey)) {
            count -= usize::from(self.replace(&slot.name, Some(slot), None).await?);
        }
        match count < MAX_SLOTS {
            true => Ok(()),
            false => Err(
                Error::new(SqlState(*b"53400"), "all replication slots are in use")
                    .hint(format!("Drop one; a cluster has at most {MAX_SLOTS}.")),
            ),
        }
    }

    /// Puts what `change` makes in the place of a slot that no other session holds, and returns it.
    async fn change_free(
        &self,
        name: &str,
        waits: bool,
        change: impl Fn(&Slot) -> Result<Option<Slot>>,
    ) -> Result<Option<Slot>> {
        let clock = &self.instance.env.clock;
        let until_nanos = clock.monotonic_nanos() + HOLDER_PATIENCE.as_nanos() as u64;
        loop {
            let slot = read(self.instance.coordinator.shards(), name).await?;
            let slot = slot.ok_or_else(|| missing(name))?;
            let survey = survey_for(&self.instance, std::slice::from_ref(&slot)).await?;
            if slot.is_over(&self.instance, &survey) {
                return Err(missing(name));
            }
            let other = slot.live_holder(&survey).filter(|it| *it != self.session);
            if other.is_none() {
                let changed = change(&slot)?;
                if changed.as_ref() == Some(&slot)
                    || self.replace(name, Some(&slot), changed.as_ref()).await?
                {
                    return Ok(changed);
                }
            }
            if !waits && clock.monotonic_nanos() >= until_nanos {
                let pid = other.or(slot.holder).map_or(0, |it| it.pid);
                return Err(Error::new(
                    SqlState::OBJECT_IN_USE,
                    format!("replication slot \"{name}\" is active for PID {pid}"),
                ));
            }
            clock.sleep(PAUSE).await;
        }
    }

    /// Writes a slot's row, in a transaction of its own. `false`: it was not `old`.
    async fn replace(&self, name: &str, old: Option<&Slot>, new: Option<&Slot>) -> Result<bool> {
        let attempt = async |is_first: bool| -> Result<bool> {
            let (key, deadline_nanos) = (slot_key(name), None);
            let policy = WaitPolicy::Wait { deadline_nanos };
            let coordinator = &self.instance.coordinator;
            let mut txn = coordinator.begin(Isolation::ReadCommitted, false);
            let found = match txn.lock_and_get(&key, LockMode::Update, policy).await? {
                LockedRow::Unchanged(found) | LockedRow::Changed(found) => found,
                LockedRow::Skipped => None,
            };
            let found = found.as_deref().map(decode).transpose()?;
            if found.as_ref() != old {
                // An earlier try may have been committed although it failed.
                return Ok(!is_first && found.as_ref() == new);
            }
            match new {
                Some(new) => txn.put(key, serde_json::to_vec(new).expect("it is plain data"))?,
                None => txn.delete(key)?,
            }
            txn.commit().await.map(|_| true)
        };
        for number in 1..TRIES {
            match attempt(number == 1).await {
                Err(error) if error.state.as_str().starts_with("40") => {}
                done => return done,
            }
            self.instance.env.clock.sleep(PAUSE).await;
        }
        attempt(false).await
    }

    fn require_database(&self, slot: &Slot) -> Result<()> {
        match slot.database == self.database {
            true => Ok(()),
            false => Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!(
                    "replication slot \"{}\" was not created in this database",
                    slot.name
                ),
            )),
        }
    }
}

fn taken_over(name: &str) -> Error {
    Error::new(
        SqlState::OBJECT_IN_USE,
        format!("replication slot \"{name}\" was taken over by another session"),
    )
    .detail("This session's node did not answer for a while.")
}
