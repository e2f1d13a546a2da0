//! The rows of schedules. A moment's saga is started by the transaction that moves its schedule on, so each moment has one.

use super::encode;
use super::keys::{self, Item};
use super::ledger::{Ledger, Start};
use super::tasks::passes;
use crate::access::Authority;
use crate::catalog::descriptor::ObjectId;
use saga::{Due, Schedule};
use serde::{Deserialize, Serialize};
use txn::kv::LockMode;
use types::Result;

/// A schedule's row.
#[derive(Serialize, Deserialize)]
pub(super) struct Scheduled {
    pub name: String,
    pub owner: ObjectId,
    pub schedule: Schedule,
    /// The saga that it starts.
    pub saga: String,
    /// If that saga was defined for it: its only step.
    pub sql: Option<String>,
    pub input: String,
    pub history: History,
}

/// What a schedule has done.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct History {
    pub runs: i64,
    /// A moment, and the id of its saga.
    pub last: Option<(i64, i64)>,
    /// Why the last moment has no saga.
    pub error: Option<String>,
}

impl Ledger<'_> {
    pub(super) async fn open_schedule(&mut self, name: &str) -> Result<Option<Scheduled>> {
        let key = keys::schedule(self.database, name);
        self.lock(&key, LockMode::Exclusive).await
    }

    /// `was_due`: its next moment when it was opened.
    pub(super) fn save_schedule(&mut self, it: &Scheduled, was_due: Option<i64>) -> Result<()> {
        let due = it.schedule.next_micros.map_or(Due::Never, Due::At);
        self.move_due(
            &Item::Schedule(self.database, it.name.clone()),
            was_due,
            due,
        )?;
        self.txn
            .put(keys::schedule(self.database, &it.name), encode(it))
    }

    /// Not the saga that was defined for it.
    pub(super) fn delete_schedule(&mut self, it: &Scheduled) -> Result<()> {
        let item = Item::Schedule(self.database, it.name.clone());
        self.move_due(&item, it.schedule.next_micros, Due::Never)?;
        self.txn.delete(keys::schedule(self.database, &it.name))
    }

    /// Gives a schedule to another role, or deletes it.
    pub(super) async fn hand_schedule_over(
        &mut self,
        name: &str,
        heir: Option<ObjectId>,
    ) -> Result<()> {
        match (self.open_schedule(name).await?, heir) {
            (None, _) => Ok(()),
            (Some(it), None) => self.delete_schedule(&it),
            (Some(it), Some(owner)) => {
                let was_due = it.schedule.next_micros;
                self.save_schedule(&Scheduled { owner, ..it }, was_due)
            }
        }
    }

    /// Starts the saga of a schedule's next moment. `false`: that has not come.
    pub(super) async fn fire(&mut self, name: &str) -> Result<bool> {
        let Some(mut it) = self.open_schedule(name).await? else {
            return Ok(false);
        };
        let (was_due, now) = (it.schedule.next_micros, self.now());
        if was_due.is_none_or(|due| due > now) {
            return Ok(false);
        }
        if let Some(moment) = it.schedule.fire(now)? {
            self.instance.see_definitions().await?;
            let catalog = self.instance.catalog.current();
            let owner = Authority {
                role: it.owner,
                database: self.database,
                ..Authority::SYSTEM
            };
            let start = Start {
                name: &it.saga,
                input: it.input.clone(),
                key: Some(Schedule::key(name, moment)),
                parent: None,
            };
            match self.start(start, &owner.rights(&catalog)).await {
                Ok(id) => {
                    it.history = History {
                        runs: it.history.runs + 1,
                        last: Some((moment, id)),
                        error: None,
                    }
                }
                Err(error) if passes(&error) => return Err(error),
                Err(error) => it.history.error = Some(error.message.clone()),
            }
        }
        self.save_schedule(&it, was_due)?;
        Ok(true)
    }
}
