//! Backup and restore (`docs/backup.md`, `docs/decisions/0036-backups-are-versions-of-keys.md`).
//!
//! # What it is
//! A backup is a folder of files that hold versions of keys: rows, index entries and descriptors as the store has them. A *full* one
//! has what a snapshot shows. An *incremental* one has every version that was committed since its parent, so a *chain* of them says
//! what any snapshot of its time would have shown.
//!
//! ```text
//!   full              incremental                    incremental
//!   rows at A         changes above A, up to B       changes above B, up to C
//!   ├─────────────────┼──────────────────────────────┼───────────▲──────────────┤
//!                                                                └ RESTORE … AS OF
//! ```
//!
//! # What it guarantees
//! - **A backup is whole or is none:** its manifest is written last, and names every file with a checksum.
//! - **A restore shows nothing before it shows all.** Rows go under new data ids, which no descriptor has; the last step writes all
//!   descriptors in one commit. Every object gets a new id, so what is restored can stand beside its original.
//! - Both are jobs ([`crate::jobs`]). A step is one file, and commits together with the note of how far the job is.
//!
//! # Where things are
//! `format` and `archive` say what a location holds; `writing` fills it from `sources`. `selection` finds what a restore is about, `binding` what
//! that becomes in this cluster (by `renumbering`), and `restoring` brings it there (`places`). `ledger` has the rows that tell of all this,
//! `worker` takes their steps, `schedules` starts backups, `retention` deletes them, and `standing` sums them up for metrics.
//! `copying` makes one database of another without files. `naming` finds the ids of objects in rows, and `exchange` has their new ones.
//!
//! # What it does not do
//! One node reads and writes all files of a job. Sagas, replication slots, the states of replicated tables and statistics are left out.

mod archive;
mod binding;
mod copying;
mod exchange;
mod format;
pub(crate) mod ledger;
mod location;
mod naming;
mod places;
mod renumbering;
pub(crate) mod request;
mod restoring;
pub(crate) mod retention;
pub(crate) mod schedules;
mod selection;
mod sources;
mod standing;
pub(crate) mod views;
pub(crate) mod worker;
mod writing;

pub(crate) use binding::{claims, is_empty};
pub(crate) use copying::copy_database;
pub use location::{Listing, Location, Locations};
pub(crate) use selection::no_database;
pub use standing::{Good, Standing};
pub use syntax::backup::shown_location;

use crate::instance::Instance;
use std::sync::Arc;
use types::env::Env;
use types::{Error, Result, SqlState};

impl Instance {
    /// Gives the way to the places where backups are kept. Only the first call counts.
    pub fn keep_backups_with(&self, locations: Arc<dyn Locations>) {
        let _ = self.locations.set(locations);
    }

    pub(crate) fn location(&self, url: &str) -> Result<Arc<dyn Location>> {
        // A job may be taken over before the host has called.
        let not_yet = || {
            let message = "this node does not reach the locations of backups";
            Error::new(SqlState::CANNOT_CONNECT_NOW, message)
        };
        self.locations.get().ok_or_else(not_yet)?.open(url)
    }
}

/// Runs what computes for long where it holds up no statement.
async fn apart<T: Send + 'static>(
    env: &Env,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let (sender, result) = futures::channel::oneshot::channel();
    let task = async move { drop(sender.send(work.await)) };
    env.spawn.compute(Box::pin(task)).await;
    let lost = |_| Error::internal("a step of a backup or restore has ended without a result");
    result.await.map_err(lost)?
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
