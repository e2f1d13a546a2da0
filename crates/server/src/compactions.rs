//! The timer by which the engine compacts while little is written (decision 86).

use std::sync::Weak;
use std::time::Duration;
use storage::FjallEngine;

/// So long without writes is a quiet time. The steps of a load follow each other sooner.
const QUIET: Duration = Duration::from_secs(2);
/// Between two looks while a compaction runs: a small part of its time.
const STEP_PAUSE: Duration = Duration::from_millis(100);

/// Ends with the store.
pub async fn run_when_quiet(store: Weak<FjallEngine>) {
    while let Some(store) = store.upgrade() {
        let goes_on = tokio::task::spawn_blocking(move || store.compact_if_quiet()).await;
        tokio::time::sleep(match goes_on {
            Ok(true) => STEP_PAUSE,
            _ => QUIET,
        })
        .await;
    }
}
