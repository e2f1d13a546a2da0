//! The sessions and locks of all nodes at about one moment. A lock is known to its lease holder, by the name of its transaction,
//! and that name to the session's node.

use crate::access::{Rights, roles};
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::session::activity::Activity;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use txn::kv::{LockMode, TxnId};

#[derive(Default, Serialize, Deserialize)]
pub struct Survey {
    pub sessions: Vec<SessionLine>,
    pub locks: Vec<LockLine>,
    #[serde(default)]
    pub(crate) admission: Vec<crate::admission::view::Line>,
    #[serde(default)]
    pub(crate) report: crate::monitor::Report,
    /// Why the node has not done what it was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct SessionLine {
    pub pid: i32,
    /// That has logged in.
    pub role: ObjectId,
    pub database: ObjectId,
    pub application_name: String,
    pub activity: Activity,
    #[serde(default)]
    pub query_id: Option<i64>,
    /// See [`TxnId::session`].
    pub holder: u128,
    /// The timestamps of the snapshots that its transaction has exported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exported: Vec<u64>,
}

impl SessionLine {
    /// Whether a role may cancel its statement, or end it.
    pub(crate) fn takes_signals_of(&self, rights: Rights<'_>) -> bool {
        (rights.inherits(self.role) || rights.inherits(roles::SIGNAL_BACKEND))
            && (rights.is_superuser || !rights.of(self.role).is_superuser)
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LockLine {
    pub key: Vec<u8>,
    pub holder: u128,
    pub exclusive: bool,
    /// If it is on a table.
    #[serde(default)]
    pub admits_writers: bool,
    /// `None`: it is granted.
    pub blockers: Option<Vec<u128>>,
}

impl Survey {
    pub(super) fn of_node(instance: &Instance, with_held: bool) -> Survey {
        let holder = |txn: TxnId| txn.session().0;
        let locks = instance
            .coordinator
            .shards()
            .listed_locks(with_held)
            .into_iter();
        let locks = locks.map(|lock| LockLine {
            key: lock.key.to_vec(),
            holder: holder(lock.txn),
            exclusive: lock.mode > LockMode::Share,
            admits_writers: lock.mode < LockMode::Update,
            blockers: lock
                .blockers
                .map(|all| all.into_iter().map(holder).collect()),
        });
        let sessions = instance.sessions().into_iter().map(|(pid, session)| {
            let (holder, mut activity) = (
                session.advisory.session().0,
                session.activity.lock().clone(),
            );
            activity.query = syntax::text::without_secrets(&activity.query).into_owned();
            let settings = session.settings.lock();
            let (role, database) = settings.login();
            SessionLine {
                pid,
                role,
                database,
                application_name: settings.get("application_name").unwrap_or_default(),
                activity,
                query_id: Some(session.query_id.load(Relaxed)).filter(|id| *id != 0),
                holder,
                exported: session.exported.timestamps(),
            }
        });
        let node = instance.peers.get().map_or(0, |peers| peers.own_node().0);
        Survey {
            sessions: sessions.collect(),
            admission: instance.gate.lines(node),
            locks: locks.collect(),
            ..Survey::default()
        }
    }

    pub(super) fn merged(parts: impl Iterator<Item = Survey>) -> Survey {
        let mut all = Survey::default();
        for part in parts {
            all.sessions.extend(part.sessions);
            all.locks.extend(part.locks);
            all.admission.extend(part.admission);
            all.report.add(part.report);
        }
        all.sessions.sort_by_key(|session| session.pid);
        all.admission.sort_by_key(|line| line.node);
        all.locks.sort();
        all.locks.dedup();
        all
    }

    pub fn session(&self, pid: i32) -> Option<&SessionLine> {
        let place = self
            .sessions
            .binary_search_by_key(&pid, |session| session.pid);
        place.ok().map(|place| &self.sessions[place])
    }

    pub fn by_holder(&self) -> BTreeMap<u128, &SessionLine> {
        self.sessions
            .iter()
            .map(|session| (session.holder, session))
            .collect()
    }

    /// The lock that a session waits for.
    pub fn wait(&self, session: &SessionLine) -> Option<&LockLine> {
        self.locks
            .iter()
            .find(|lock| lock.holder == session.holder && lock.blockers.is_some())
    }

    /// The sessions that hold it or wait before. 0 stands for the server's own transactions.
    pub fn blocking_pids(&self, pid: i32) -> BTreeSet<i32> {
        let Some(wait) = self.session(pid).and_then(|session| self.wait(session)) else {
            return BTreeSet::new();
        };
        let sessions = self.by_holder();
        wait.blockers
            .iter()
            .flatten()
            .map(|holder| sessions.get(holder).map_or(0, |session| session.pid))
            .collect()
    }
}
