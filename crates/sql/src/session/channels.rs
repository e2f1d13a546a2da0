//! A session's part in LISTEN and NOTIFY ([`crate::notify`]): the statements, and the commit of a transaction that has any.

use super::Session;
use crate::notify::pending::{Request, channel_name};
use crate::notify::{Batch, Inbox, lanes};
use crate::streams::messages;
use logical::Emitted;
use std::sync::Arc;
use syntax::ChannelStatement;
use txn::kv::Isolation;
use types::{Result, SqlState};

/// Times a commit of nothing but notifications is tried again because a lease has moved.
const MAX_RETRIES: usize = 10;

impl Session {
    /// Where the notifications wait that the client may be sent now: none within a transaction.
    pub fn inbox(&self) -> Option<&Arc<Inbox>> {
        self.inbox.as_ref().filter(|_| self.active.is_none())
    }

    pub(super) fn run_channel(&mut self, statement: &ChannelStatement) -> Result<&'static str> {
        self.ensure_active();
        let pending = &self.shared.channel_requests;
        let name = |identifier: &String| Arc::from(channel_name(identifier));
        match statement {
            ChannelStatement::Listen(channel) => pending
                .add(Request::Listen(name(channel)))
                .map(|()| "LISTEN"),
            ChannelStatement::Unlisten(channel) => pending
                .add(Request::Unlisten(channel.as_ref().map(name)))
                .map(|()| "UNLISTEN"),
            ChannelStatement::Notify { channel, payload } => pending
                .notify(channel_name(channel), payload)
                .map(|()| "NOTIFY"),
        }
    }

    /// Commits a transaction that has used one of these statements, or has messages for change streams.
    pub(super) async fn commit_with_channels(&mut self) -> Result<()> {
        let before = self.shared.channels.lock().clone();
        let mut after = before.clone();
        let mut batch = Batch {
            database: self.database_oid,
            pid: self.pid,
            notifications: Vec::new(),
        };
        let mut emitted = Vec::new();
        for request in self.shared.channel_requests.take() {
            match request {
                Request::Listen(channel) if after.contains(&channel) => {}
                Request::Listen(channel) => after.push(channel),
                Request::Unlisten(Some(channel)) => after.retain(|other| *other != channel),
                Request::Unlisten(None) => after.clear(),
                Request::Notify(notification) => batch.notifications.push(notification),
                Request::Emit(message) => emitted.push(message),
            }
        }
        // Before the commit, after which nothing may fail, and whose own notifications are heard.
        let new = after.iter().filter(|channel| !before.contains(channel));
        let mut ready = self.listen(new.cloned().collect()).await;
        if ready.is_ok() && !emitted.is_empty() {
            ready = self.write_messages(&emitted).await;
        }
        // A client that was idle is owed what others had committed by then, also if this node has not read it yet.
        let is_owed = self.is_implicit()
            && batch.notifications.is_empty()
            && before.iter().any(|channel| !after.contains(channel));
        if is_owed {
            self.instance.hub.catch_up().await;
        }
        let result = match ready {
            Ok(()) if batch.notifications.is_empty() => self.commit_writes().await,
            Ok(()) => self.commit_batch(&batch).await,
            Err(error) => Err(error),
        };
        if result.is_err() {
            self.abort();
        }
        match &result {
            Ok(()) if is_owed => drop(self.unsubscribe_others(&after)),
            Ok(()) => self.keep_channels(&after),
            Err(_) => self.keep_channels(&before),
        }
        result
    }

    /// Stops listening to all others, and forgets what has come by them.
    pub(super) fn keep_channels(&self, kept: &[Arc<str>]) {
        for channel in self.unsubscribe_others(kept) {
            self.inbox.iter().for_each(|inbox| inbox.forget(&channel));
        }
    }

    /// Returns those others.
    fn unsubscribe_others(&self, kept: &[Arc<str>]) -> Vec<Arc<str>> {
        let Some(inbox) = &self.inbox else {
            return Vec::new();
        };
        let mut channels = self.shared.channels.lock();
        let others = Vec::from_iter(channels.extract_if(.., |channel| !kept.contains(channel)));
        for channel in &others {
            let channel = (self.database_oid, Arc::clone(channel));
            self.instance.hub.unsubscribe(inbox, &channel);
        }
        others
    }

    async fn listen(&mut self, names: Vec<Arc<str>>) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        let channels = names
            .iter()
            .map(|name| (self.database_oid, Arc::clone(name)))
            .collect();
        let inbox = self.inbox.get_or_insert_default();
        self.instance.hub.subscribe(inbox, channels).await?;
        self.shared.channels.lock().extend(names);
        Ok(())
    }

    async fn write_messages(&mut self, emitted: &[Emitted]) -> Result<()> {
        let (database, pid) = (self.database_oid, self.pid);
        let txn = &mut self.active_mut()?.txn;
        // It may have become read-only since.
        txn.set_read_only(false);
        messages::write(txn, database, pid, emitted).await
    }

    async fn commit_batch(&mut self, batch: &Batch) -> Result<()> {
        let is_only_node = self.instance.is_only_node();
        // A foreign server may still refuse its commit.
        let has_foreign_writes = self.shared.foreign.has_writes();
        let txn = &mut self.active_mut()?.txn;
        if txn.has_writes() || has_foreign_writes {
            // It may have become read-only after it wrote.
            txn.set_read_only(false);
            lanes::write(txn, batch).await?;
        } else if is_only_node {
            // All listeners end with this process, so nothing has to outlive it.
            self.instance.hub.deliver(batch);
            return self.commit_writes().await;
        } else {
            self.commit_apart(batch).await?;
        }
        self.commit_writes().await?;
        self.instance.wake_listeners();
        // A client gets its own notifications with the answer. On one node, the next ones may bypass the lanes.
        match is_only_node || self.inbox.is_some() {
            true => self.instance.hub.catch_up().await,
            false => self.instance.hub.wake(),
        }
        Ok(())
    }

    /// For a transaction without writes: its reads are not validated, and its commit cannot fail.
    async fn commit_apart(&mut self, batch: &Batch) -> Result<()> {
        let mut retries = 0;
        loop {
            let mut txn = self
                .instance
                .coordinator
                .begin(Isolation::ReadCommitted, false);
            let committed = async {
                lanes::write(&mut txn, batch).await?;
                txn.commit().await
            };
            match committed.await {
                Err(error)
                    if error.state == SqlState::SERIALIZATION_FAILURE && retries < MAX_RETRIES =>
                {
                    retries += 1
                }
                done => return done.map(drop),
            }
        }
    }
}
