//! LISTEN and NOTIFY (`docs/decisions/0018-notifications.md`).
//!
//! # What it guarantees
//! - Notifications are committed with their transaction, so they outlive the node that sent them.
//! - A session gets each one that was committed after its LISTEN, once, in the order of the commits. That order is the same
//!   at all nodes.
//! - A session for which this cannot hold is ended: see [`Inbox`].
//!
//! # How it works
//! ```text
//!   NOTIFY ─► Pending ─► commit writes a lane ─► nodes are woken ─► Hub reads the lanes ─► Inbox ─► client
//! ```
//! Only nodes with listeners read. They also do so now and then without being woken, since the sender may have died.

mod inbox;
pub(crate) mod lanes;
pub(crate) mod pending;

pub use inbox::Inbox;

use crate::catalog::descriptor::ObjectId;
use futures::future::select;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use txn::Coordinator;
use types::env::Env;
use types::{Result, SqlState, Timestamp};

/// How late a notification is if the message that tells of it is lost.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Bytes of notifications that may wait for one client. Clients of one node share their memory.
const MAX_BACKLOG_BYTES: usize = 256 << 20;

/// Bytes that a notification takes beside its texts.
const NOTIFICATION_BYTES: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notification {
    pub channel: Arc<str>,
    pub payload: Arc<str>,
}

impl Notification {
    fn bytes(&self) -> usize {
        NOTIFICATION_BYTES + self.channel.len() + self.payload.len()
    }
}

/// The notifications of one transaction.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub database: ObjectId,
    pub pid: i32,
    pub notifications: Vec<Notification>,
}

/// A database and a name in it.
type Channel = (ObjectId, Arc<str>);

/// The listeners of one node.
pub(crate) struct Hub {
    coordinator: Coordinator,
    env: Env,
    listeners: Mutex<BTreeMap<Channel, Vec<Arc<Inbox>>>>,
    /// Commits up to here are delivered; `None` while no task follows the lanes. Held while they are read.
    cursor: tokio::sync::Mutex<Option<Timestamp>>,
    woken: tokio::sync::Notify,
}

impl Hub {
    pub fn new(coordinator: Coordinator, env: Env) -> Arc<Hub> {
        Arc::new(Hub {
            coordinator,
            env,
            listeners: Mutex::default(),
            cursor: tokio::sync::Mutex::default(),
            woken: tokio::sync::Notify::new(),
        })
    }

    /// The inbox gets what is committed in these channels from now on.
    pub async fn subscribe(
        self: &Arc<Self>,
        inbox: &Arc<Inbox>,
        channels: Vec<Channel>,
    ) -> Result<()> {
        let mut cursor = self.cursor.lock().await;
        let upto = self.read(cursor.unwrap_or(Timestamp::MAX)).await?;
        if cursor.is_none() {
            let spawn = &self.env.spawn;
            spawn.keep_running("notifications", Arc::clone(self), Hub::follow);
        }
        *cursor = (*cursor).max(Some(upto));
        let mut listeners = self.listeners.lock();
        for channel in channels {
            listeners
                .entry(channel)
                .or_default()
                .push(Arc::clone(inbox));
        }
        Ok(())
    }

    pub fn unsubscribe(&self, inbox: &Arc<Inbox>, channel: &Channel) {
        let mut listeners = self.listeners.lock();
        if let Some(inboxes) = listeners.get_mut(channel) {
            inboxes.retain(|other| !Arc::ptr_eq(other, inbox));
            if inboxes.is_empty() {
                listeners.remove(channel);
            }
        }
        if listeners.is_empty() {
            self.wake();
        }
    }

    /// A lane was written.
    pub fn wake(&self) {
        self.woken.notify_one();
    }

    /// Delivers what is committed by now. What cannot be read stays for the next time.
    pub async fn catch_up(&self) {
        let mut cursor = self.cursor.lock().await;
        let Some(after) = *cursor else { return };
        match self.read(after).await {
            Ok(upto) => *cursor = Some(upto.max(after)),
            Err(error) => tracing::debug!("notifications are read later: {error}"),
        }
    }

    pub fn deliver(&self, batch: &Batch) {
        let listeners = self.listeners.lock();
        for notification in &batch.notifications {
            let channel = (batch.database, Arc::clone(&notification.channel));
            for inbox in listeners.get(&channel).into_iter().flatten() {
                inbox.push(batch.pid, notification);
            }
        }
    }

    /// Delivers the commits above `after`, and tells how far it has read.
    async fn read(&self, after: Timestamp) -> Result<Timestamp> {
        let shards = self.coordinator.shards();
        let (upto, batches) = match lanes::read(shards, after).await {
            Err(error)
                if matches!(
                    error.state,
                    SqlState::SNAPSHOT_TOO_OLD | SqlState::PROGRAM_LIMIT_EXCEEDED
                ) =>
            {
                let listeners = std::mem::take(&mut *self.listeners.lock());
                listeners.values().flatten().for_each(|inbox| inbox.lose());
                lanes::read(shards, Timestamp::MAX).await?
            }
            read => read?,
        };
        batches.iter().for_each(|batch| self.deliver(batch));
        Ok(upto)
    }

    /// Runs as long as there are listeners.
    async fn follow(self: Arc<Self>) {
        loop {
            select(
                pin!(self.woken.notified()),
                self.env.clock.sleep(POLL_INTERVAL),
            )
            .await;
            {
                let mut cursor = self.cursor.lock().await;
                if self.listeners.lock().is_empty() {
                    *cursor = None;
                    return;
                }
            }
            self.catch_up().await;
        }
    }
}
