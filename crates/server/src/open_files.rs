//! The process's limit of open files, and how it is shared out.
//!
//! The engine ends when a flush or a compaction cannot open a file. So sockets get only a part of the limit.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// What macOS grants in any case (`OPEN_MAX`), while it reports no hard limit.
const UNSTATED_LIMIT: u64 = 10_240;
/// 128 GiB of the engine's tables. Further ones are opened when they are read.
const MAX_TABLES: usize = 16_384;
const MAX_STARTING: usize = 256;
const MAX_HTTP: usize = 1024;

/// Most file descriptors of each kind. An eighth of the limit is left for journals, tables that are being written, temporary
/// files and connections between nodes.
#[derive(Clone, Copy, Debug)]
pub struct Shares {
    pub sessions: usize,
    /// Sockets of the SQL port without a session: clients that are logging in, cancel requests.
    pub starting: usize,
    pub http: usize,
    /// Tables that the engine keeps open for reading.
    pub tables: usize,
}

impl Shares {
    /// Of the present soft limit.
    pub fn of_process() -> Shares {
        let limit = getrlimit(Resource::Nofile).current;
        let limit = limit.map_or(usize::MAX, |it| usize::try_from(it).unwrap_or(usize::MAX));
        Shares {
            sessions: limit / 2,
            starting: MAX_STARTING.min(limit / 16),
            http: MAX_HTTP.min(limit / 16),
            tables: MAX_TABLES.min(limit / 4),
        }
    }

    /// Sessions of a proxy, where each client takes two sockets. A sixteenth of the limit is left for its probes, without which it
    /// would take all nodes for dead.
    pub fn proxied_sessions(self) -> usize {
        self.sessions / 4 * 3
    }
}

/// Raises the soft limit, which is 1,024 in most shells and 256 on macOS, to the hard one.
pub fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.map(|it| it.max(maximum.unwrap_or(UNSTATED_LIMIT)));
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current, maximum }) {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
}
