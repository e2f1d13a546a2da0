//! Changes of sagas within one transaction.
//!
//! **Invariant:** a saga's entries, by due time and in queues, are written only under the lock of its row, and only by
//! [`Ledger::save`] and [`Ledger::delete`]. So they always say what the row says.

use super::keys::{self, Item};
use super::registry::{Privilege, Version};
use super::{Aftermath, ENDS, decode, encode};
use crate::access::Rights;
use crate::catalog::descriptor::ObjectId;
use crate::context::ReadView;
use crate::dml::writer::found;
use crate::instance::Instance;
use crate::notify::pending::Pending;
use saga::{Attempt, Due, Event, Failure, Origin, Parent, Phase, Saga, State};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use txn::Transaction;
use txn::kv::{LockMode, ReadScope, Span, WaitPolicy};
use types::{Error, Result, SqlState};

/// Where workers hear of steps that they may claim.
const CHANNEL: &str = "phantom_steps";
/// Bytes of a saga's key, which is a part of a row's key.
const MAX_KEY_BYTES: usize = 512;
/// Sagas that have started each other: one that starts itself must end.
const MAX_DEPTH: u32 = 16;
/// Rows and bytes that one scan asks for.
const SCAN_ROWS: usize = 512;
pub(super) const SCAN_BYTES: usize = 1 << 20;

/// The sagas of one database, as one transaction changes them.
pub(crate) struct Ledger<'a> {
    pub instance: &'a Arc<Instance>,
    pub txn: &'a mut Transaction,
    pub database: ObjectId,
    pub policy: WaitPolicy,
    pub aftermath: &'a mut Aftermath,
    /// Of the transaction's session. `None`: workers are not told, and find new steps when they ask next.
    pub notifications: Option<&'a Pending>,
}

/// A saga's row.
#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    /// Where its entry by due time is.
    due: Option<i64>,
    pub saga: Saga,
}

/// The value of an entry in a queue.
#[derive(Serialize, Deserialize)]
pub(super) struct Offer {
    pub name: String,
    pub id: i64,
    pub attempt: Attempt,
}

/// A saga whose row is locked, with what its entries were then.
pub(super) struct Open {
    pub saga: Saga,
    pub version: Arc<Version>,
    /// Its own driver changes it, which goes on without being told.
    pub is_driven: bool,
    due: Option<i64>,
    offers: Vec<(Vec<u8>, Attempt)>,
    state: State,
}

/// What a saga is to be started with.
pub(super) struct Start<'a> {
    pub name: &'a str,
    pub input: String,
    pub key: Option<String>,
    pub parent: Option<Parent>,
}

impl Open {
    pub fn apply(&mut self, event: Event, now: i64) -> Result<bool> {
        self.saga.apply(&self.version.definition, event, now)
    }

    /// Ends an attempt whose effect cannot be rolled back: an output that is too large is a failure in doubt.
    pub fn conclude(
        &mut self,
        attempt: Attempt,
        outcome: Result<String, Failure>,
        now: i64,
    ) -> Result<bool> {
        let failure = match outcome.map(|output| self.apply(Event::Succeeded(attempt, output), now))
        {
            Ok(Ok(is_taken)) => return Ok(is_taken),
            Ok(Err(error)) => Failure {
                may_retry: false,
                ..Failure::in_doubt(error.message.clone())
            },
            Err(failure) => failure,
        };
        self.apply(Event::Failed(attempt, failure), now)
    }

    fn offers(&self, database: ObjectId) -> impl Iterator<Item = (&str, Vec<u8>, Attempt)> {
        let (id, offers) = (
            self.saga.origin.id,
            self.saga.offers(&self.version.definition),
        );
        offers.map(move |(queue, since, attempt)| {
            let key = keys::offer(database, queue, since, id, attempt.run);
            (queue, key, attempt)
        })
    }
}

impl Ledger<'_> {
    pub(super) fn now(&self) -> i64 {
        self.instance.env.clock.wall_micros()
    }

    /// Locks a row and reads its newest value.
    pub(super) async fn lock<T: DeserializeOwned>(
        &mut self,
        key: &[u8],
        mode: LockMode,
    ) -> Result<Option<T>> {
        let row = found(self.txn.lock_and_get(key, mode, self.policy).await?);
        row.map(|row| decode(&row)).transpose()
    }

    /// What is committed by now, with the transaction's own writes. The transaction's snapshot is older, and holds what this sees.
    pub(super) async fn newest_view(&mut self) -> Result<ReadView> {
        let shards = Arc::clone(self.instance.coordinator.shards());
        Ok(ReadView {
            at: shards
                .read_timestamp(ReadScope::Spans(&[keys::all()]))
                .await?,
            shards,
            overlay: self.txn.overlay(),
            reads: None,
            guard: None,
        })
    }

    /// Starts a saga in the name of a role, unless one has the key; the id of either. After an error nothing is written.
    pub(super) async fn start(&mut self, start: Start<'_>, rights: &Rights<'_>) -> Result<i64> {
        check(&start)?;
        let (database, name) = (self.database, start.name);
        // It is not dropped before this transaction ends.
        let registration = self.registration(name, LockMode::KeyShare).await?;
        registration.require(rights, Privilege::Start)?;
        let key = start
            .key
            .as_ref()
            .map(|key| keys::saga_key(database, name, key));
        if let Some(key) = &key
            && let Some(id) = self.lock(key, LockMode::Exclusive).await?
        {
            return Ok(id);
        }
        let version = self.version(name, registration.newest).await?;
        let id = self.instance.ids.saga_id().await?;
        let origin = Origin {
            id,
            name: name.into(),
            definition_id: registration.newest,
            version: version.source.number,
            key: start.key,
            input: start.input,
            parent: start.parent,
            started_by: rights.authority.role,
            nonce: self.instance.env.rng.next_u64(),
        };
        if let Some(key) = key {
            self.txn.put(key, encode(&id))?;
        }
        // The id is this transaction's alone, so its row needs no lock.
        self.save(&mut Open {
            saga: Saga::start(&version.definition, origin, self.now()),
            version,
            is_driven: false,
            due: None,
            offers: Vec::new(),
            state: State::Running,
        })?;
        Ok(id)
    }

    /// `None`: there is no such saga, or the policy is to skip one that another transaction has locked.
    pub(super) async fn open(&mut self, id: i64) -> Result<Option<Open>> {
        let key = keys::saga(self.database, id);
        let Some(Stored { due, saga }) = self.lock(&key, LockMode::Exclusive).await? else {
            return Ok(None);
        };
        let origin = &saga.origin;
        let mut open = Open {
            version: self.version(&origin.name, origin.definition_id).await?,
            is_driven: false,
            due,
            offers: Vec::new(),
            state: saga.state,
            saga,
        };
        let offers = open.offers(self.database).map(|(_, key, it)| (key, it));
        open.offers = offers.collect();
        Ok(Some(open))
    }

    /// Applies an event, and saves the saga if it is taken.
    pub(super) fn apply(&mut self, open: &mut Open, event: Event) -> Result<bool> {
        let is_taken = open.apply(event, self.now())?;
        if is_taken {
            self.save(open)?;
        }
        Ok(is_taken)
    }

    /// Writes a saga's row, and what has changed of its entries.
    pub(super) fn save(&mut self, open: &mut Open) -> Result<()> {
        let (id, now) = (open.saga.origin.id, self.now());
        let wanted = open.saga.due(&open.version.definition);
        // From one SQL step to the next the entry stays where it is.
        if !(open.is_driven && wanted == Due::Now && open.due.is_some_and(|due| due <= now)) {
            open.due = self.move_due(&Item::Saga(self.database, id), open.due, wanted)?;
        }
        self.save_offers(open)?;
        let state = open.saga.state;
        if std::mem::replace(&mut open.state, state) != state
            && let Some(at) = ENDS.iter().position(|end| *end == state)
        {
            self.aftermath.ended[at] += 1;
        }
        #[derive(Serialize)]
        struct Borrowed<'a> {
            due: Option<i64>,
            saga: &'a Saga,
        }
        let (due, saga) = (open.due, &open.saga);
        let row = encode(&Borrowed { due, saga });
        self.txn.put(keys::saga(self.database, id), row)
    }

    fn save_offers(&mut self, open: &mut Open) -> Result<()> {
        let origin = &open.saga.origin;
        let mut offers = Vec::new();
        for (queue, key, attempt) in open.offers(self.database) {
            let entry = (key, attempt);
            if !open.offers.contains(&entry) {
                let (name, id) = (origin.name.clone(), origin.id);
                self.txn
                    .put(entry.0.clone(), encode(&Offer { name, id, attempt }))?;
                if let Some(notifications) = self.notifications {
                    notifications.notify(CHANNEL, queue)?;
                }
            }
            offers.push(entry);
        }
        for (key, _) in std::mem::replace(&mut open.offers, offers) {
            if open.offers.iter().all(|(kept, _)| *kept != key) {
                self.txn.delete(key)?;
            }
        }
        Ok(())
    }

    /// Moves the entry of an item whose row is locked, and says where it is now.
    pub(super) fn move_due(
        &mut self,
        item: &Item,
        from: Option<i64>,
        to: Due,
    ) -> Result<Option<i64>> {
        let now = self.now();
        let (due, value): (_, &'static [u8]) = match to {
            Due::At(due) if from == Some(due) => return Ok(from),
            Due::At(due) => (Some(due), &[]),
            Due::Now => (Some(now), &[1]),
            Due::Never => (None, &[]),
        };
        if let Some(from) = from {
            self.txn.delete(item.due_key(from))?;
        }
        let Some(due) = due else { return Ok(None) };
        self.txn.put(item.due_key(due), value)?;
        let earliest = self.aftermath.due[item.partition()].get_or_insert(due);
        *earliest = due.min(*earliest);
        Ok(Some(due))
    }

    /// Deletes a saga in whatever state, and frees its key. A step that waits for it fails.
    pub(super) async fn delete(&mut self, open: Open) -> Result<()> {
        let (database, origin) = (self.database, &open.saga.origin);
        if let Some(key) = &origin.key {
            let key = keys::saga_key(database, &origin.name, key);
            self.lock::<i64>(&key, LockMode::Exclusive).await?;
            self.txn.delete(key)?;
        }
        self.move_due(&Item::Saga(database, origin.id), open.due, Due::Never)?;
        for (key, _) in open.offers {
            self.txn.delete(key)?;
        }
        self.txn.delete(keys::saga(database, origin.id))?;
        let Some(parent) = origin.parent else {
            return Ok(());
        };
        let failure = Failure::in_doubt(format!("saga {} was dropped", origin.id));
        self.tell_parent(parent, Err(failure)).await
    }

    /// Ends the attempt that waits for a saga, if it still does.
    pub(super) async fn tell_parent(
        &mut self,
        parent: Parent,
        outcome: Result<String, Failure>,
    ) -> Result<()> {
        if let Some(mut open) = self.open(parent.id).await?
            && let Some(Phase::Nested { .. }) = open.saga.phase_of(parent.attempt)
            && open.conclude(parent.attempt, outcome, self.now())?
        {
            self.save(&mut open)?;
        }
        Ok(())
    }
}

fn check(start: &Start<'_>) -> Result<()> {
    saga::check_size("the input", &start.input)?;
    let excess = if start
        .key
        .as_ref()
        .is_some_and(|key| key.len() > MAX_KEY_BYTES)
    {
        format!("a saga's key has more than {MAX_KEY_BYTES} bytes")
    } else if start.parent.is_some_and(|parent| parent.depth > MAX_DEPTH) {
        format!("sagas are nested more than {MAX_DEPTH} deep")
    } else {
        return Ok(());
    };
    Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, excess))
}

/// Reads the rows of a span a page at a time.
pub(super) struct Pages<'v> {
    view: &'v ReadView,
    left: Option<Span>,
}

impl<'v> Pages<'v> {
    pub fn new(view: &'v ReadView, span: Span) -> Self {
        let left = Some(span);
        Pages { view, left }
    }

    /// `None` after the last.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<Vec<T>>> {
        let Some(span) = self.left.take() else {
            return Ok(None);
        };
        let page = self
            .view
            .scan(span.clone(), false, SCAN_ROWS, SCAN_BYTES)
            .await?;
        self.left = page.resume.map(|start| Span { start, ..span });
        let rows = page.rows.iter().map(|(_, row, _)| decode(row));
        rows.collect::<Result<_>>().map(Some)
    }

    /// For definitions and schedules, which are few.
    pub async fn all<T: DeserializeOwned>(mut self) -> Result<Vec<T>> {
        let mut all = Vec::new();
        while let Some(page) = self.next().await? {
            all.extend(page);
        }
        Ok(all)
    }
}
