//! How the process takes its memory from the system, and gives it back.

use crate::config::CACHES_DIVISOR;
use crate::metrics::ProcessStat;
use std::sync::Weak;
use std::time::Duration;
use storage::FjallEngine;

/// How often the node looks whether it has become idle. What a busy node frees, it needs again.
const IDLE_CHECK: Duration = Duration::from_secs(2);
/// Looks at an idle node before its memtables are flushed. Four tables, however small, begin a compaction of the whole next level: a node
/// that works in bursts must not make one after each.
const LOOKS_BEFORE_FLUSH: u32 = 15;
/// CPU time between two looks that says work was done: ten times what an idle node may take.
const BUSY_CPU_SECONDS: f64 = 0.1;

/// Keeps transparent huge pages away from this process.
///
/// The allocator asks for them on all of its memory. A page of 2 MiB is cleared, and counted, as a
/// whole when its first byte is touched: measured, an idle node with the sample database held 60 MiB
/// more, and COPY of a million rows took twice as long, most of it in the kernel looking for and
/// clearing huge pages.
pub fn prefer_small_pages() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        // An old kernel, or a sandbox: slower, but right.
        eprintln!("phantomdb: transparent huge pages stay on: {error}");
    }
}

/// Once after each time of work: freed memory goes back to the system, and later what waits in the store's
/// memtables goes to disk. Ends with the store.
///
/// The allocator keeps what is freed for a second in case it is needed again, and looks at the time only
/// when somebody allocates: a node that falls silent after a load would hold it for good.
pub async fn give_back_when_idle(store: Weak<FjallEngine>) {
    let mut before = 0.0;
    // Since the last work.
    let mut looks = u32::MAX;
    while store.strong_count() > 0
        && let Some(stat) = ProcessStat::read()
    {
        let busy = stat.cpu_seconds - before >= BUSY_CPU_SECONDS;
        before = stat.cpu_seconds;
        looks = if busy { 0 } else { looks.saturating_add(1) };
        if looks == LOOKS_BEFORE_FLUSH {
            let Some(store) = store.upgrade() else { return };
            let flushed = tokio::task::spawn_blocking(move || store.flush()).await;
            if let Ok(Err(error)) = flushed {
                tracing::warn!(%error, "the idle store could not be flushed");
            }
        } else if [1, LOOKS_BEFORE_FLUSH + 1].contains(&looks) {
            collect();
        }
        tokio::time::sleep(IDLE_CHECK).await;
    }
}

/// How fast statements fill fresh memory, at most.
const GROWTH_BYTES_PER_MILLI: u64 = 2 << 20;
/// Milliseconds between two looks at the size of the process: while it changes near its limit, while it stays there, and far below.
const CHANGING_MILLIS: u64 = 10;
const STEADY_MILLIS: u64 = 100;
const SMALL_MILLIS: u64 = 500;

/// Gives freed memory back at once while the process has more than half of its limit. Ends with the store.
///
/// A row cache may be larger than the limit. What it has beyond its share of that does not count.
pub async fn give_back_when_large(store: Weak<FjallEngine>, limit_bytes: u64) {
    let mut before = (0, 0.0);
    while let Some(cached_bytes) = store.upgrade().map(|store| store.row_cache_bytes())
        && let Some(stat) = ProcessStat::read()
    {
        let is_changing = stat.resident_bytes != before.0 || stat.cpu_seconds > before.1;
        before = (stat.resident_bytes, stat.cpu_seconds);
        let beyond_bytes = cached_bytes.saturating_sub(limit_bytes / CACHES_DIVISOR);
        let room = (limit_bytes / 2 + beyond_bytes).saturating_sub(stat.resident_bytes);
        if room == 0 && is_changing {
            // Takes some milliseconds for each GiB.
            let _ = tokio::task::spawn_blocking(collect).await;
        }
        let least = if is_changing {
            CHANGING_MILLIS
        } else {
            STEADY_MILLIS
        };
        let millis = (room / GROWTH_BYTES_PER_MILLI).clamp(least, SMALL_MILLIS);
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }
}

#[expect(
    unsafe_code,
    reason = "a call of the allocator without arguments that could be wrong"
)]
fn collect() {
    // SAFETY: it may be called on any thread at any time, and frees nothing that is in use.
    unsafe { libmimalloc_sys::mi_collect(true) }
}
