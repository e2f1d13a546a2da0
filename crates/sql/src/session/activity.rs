//! What a session is doing, for `pg_stat_activity`. A statement pays a copy of its text's beginning for it.

use super::Session;
use crate::monitor::beginning;
use crate::response::TransactionStatus;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

/// As PostgreSQL's `track_activity_query_size`.
pub(crate) const MAX_QUERY_BYTES: usize = 1023;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    #[default]
    Idle,
    Active,
    InTransaction,
    Aborted,
}

/// What a statement waits for before it may start, named as its wait event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    Processor,
    Memory,
    ConcurrencyLimit,
}

impl Wait {
    pub fn name(self) -> &'static str {
        match self {
            Wait::Processor => "Processor",
            Wait::Memory => "Memory",
            Wait::ConcurrencyLimit => "ConcurrencyLimit",
        }
    }
}

/// The TLS of a client's connection, as `pg_stat_ssl` shows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Encryption {
    pub version: String,
    pub cipher: String,
    pub bits: i32,
    pub certificate: Option<ClientCertificate>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientCertificate {
    pub subject: String,
    /// In decimal digits.
    pub serial: String,
    pub issuer: String,
}

/// Times are Unix microseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Activity {
    /// `None`: it has come by a Unix socket.
    pub client: Option<SocketAddr>,
    #[serde(default)]
    pub encryption: Option<Box<Encryption>>,
    /// See [`crate::instance::StartupParams::system_user`]. Only its own session asks.
    #[serde(skip)]
    pub system_user: Option<String>,
    pub state: State,
    /// The present or the last one.
    pub query: String,
    pub session_start: i64,
    pub transaction_start: Option<i64>,
    pub query_start: Option<i64>,
    pub state_change: i64,
    #[serde(default)]
    pub admission: Option<Wait>,
    /// Calls of `pg_sleep` that have begun and not ended.
    #[serde(default)]
    pub sleeps: u32,
    /// While it sends a change stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<Box<crate::streams::Progress>>,
    /// While it copies, or builds within its own transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<super::progress::Progress>,
}

impl Activity {
    pub(crate) fn new(
        client: Option<SocketAddr>,
        encryption: Option<Encryption>,
        system_user: Option<String>,
        now: i64,
    ) -> Activity {
        Activity {
            client,
            encryption: encryption.map(Box::new),
            system_user,
            session_start: now,
            state_change: now,
            ..Activity::default()
        }
    }
}

impl Session {
    /// A statement of the client begins.
    pub(super) fn note_query(&mut self, text: &str) {
        let now = self.instance.env.clock.wall_micros();
        self.came_micros = Some(now);
        self.shared.query_id.store(0, Relaxed);
        let mut activity = self.shared.activity.lock();
        beginning(text, MAX_QUERY_BYTES).clone_into(&mut activity.query);
        activity.transaction_start = Some(
            self.active
                .as_ref()
                .map_or(now, |active| active.started_micros),
        );
        (activity.state, activity.query_start, activity.state_change) =
            (State::Active, Some(now), now);
    }

    /// Shows another text for the running statement. Returns the one from before.
    pub(super) fn show_query(&self, text: &str) -> String {
        let shown = beginning(text, MAX_QUERY_BYTES).to_owned();
        std::mem::replace(&mut self.shared.activity.lock().query, shown)
    }

    /// The client has all answers.
    pub fn note_idle(&mut self) {
        self.note_client_waits();
        self.end_turn();
        self.end_traces();
        if let Some(active) = &mut self.active {
            active.txn.note_idle();
        }
        let mut activity = self.shared.activity.lock();
        activity.state = match self.status() {
            TransactionStatus::Idle => State::Idle,
            TransactionStatus::InBlock => State::InTransaction,
            TransactionStatus::Failed => State::Aborted,
        };
        activity.transaction_start = self.active.as_ref().map(|active| active.started_micros);
        activity.state_change = self.instance.env.clock.wall_micros();
    }
}
