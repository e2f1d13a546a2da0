//! How far a session is with the rows of a long statement, for `pg_stat_progress_copy` and `pg_stat_progress_create_index`. Jobs tell
//! that by their own rows ([`crate::jobs`]).

use super::shared::SessionShared;
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Progress {
    pub task: Task,
    /// 0: it copies the rows of a query.
    pub table: ObjectId,
    pub rows: u64,
    /// Of the stored rows, or of the data of COPY.
    pub bytes: u64,
    /// Rows that COPY … WHERE has left out.
    pub excluded: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Task {
    /// `index` is 0 for the check of a constraint. `data_id`: of the rows that are read.
    Build {
        index: ObjectId,
        data_id: u32,
    },
    Copy {
        is_in: bool,
        is_file: bool,
    },
}

/// Shows a progress until it is dropped.
pub(crate) struct Meter {
    session: Option<Arc<SessionShared>>,
    progress: Progress,
}

impl Meter {
    pub fn of(ctx: &StatementContext, table: ObjectId, task: Task) -> Meter {
        let session = ctx.effects.session().ok();
        Meter::new(session.map(|(_, session)| session), table, task)
    }

    pub(super) fn new(session: Option<Arc<SessionShared>>, table: ObjectId, task: Task) -> Meter {
        let progress = Progress {
            task,
            table,
            rows: 0,
            bytes: 0,
            excluded: 0,
        };
        let mut meter = Meter { session, progress };
        meter.update(|_| {});
        meter
    }

    /// Takes a lock: for pages and batches, not for single rows.
    pub fn update(&mut self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.progress);
        if let Some(session) = &self.session {
            session.activity.lock().progress = Some(self.progress);
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        if let Some(session) = &self.session {
            session.activity.lock().progress = None;
        }
    }
}
