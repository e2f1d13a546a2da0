//! A thread that reads the leaves behind those that were missed, while the row cache has room.
//!
//! Without seeks a leaf takes a fraction of the time, so a large table is in the cache several times as soon. Read by the statements
//! themselves, these leaves made a join three times as slow until then.

use super::opened::Opened;
use super::row_cache::RowCache;
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

/// Keys that wait for the thread. Further ones are left out.
const WAITING_KEYS: usize = 32;

/// Where leaves are to begin. `None` ends the thread.
pub type Requests = SyncSender<Option<Vec<u8>>>;

/// Ends the thread when it is dropped, and waits for it: it must not keep the store open.
pub struct ReadAhead(Requests, Option<JoinHandle<()>>);

/// A row cache of so many bytes, and its thread.
pub fn start(
    capacity_bytes: u64,
    opened: Arc<RwLock<Option<Arc<Opened>>>>,
) -> std::io::Result<(Arc<RowCache>, ReadAhead)> {
    let (requests, keys) = sync_channel(WAITING_KEYS);
    let cache = Arc::new(RowCache::new(capacity_bytes, requests.clone()));
    let filled = Arc::clone(&cache);
    let thread = std::thread::Builder::new()
        .name("read-ahead".into())
        .spawn(move || {
            // Only Linux counts niceness by thread. If it is refused, statements share the processor for a while.
            #[cfg(target_os = "linux")]
            let _ = rustix::process::setpriority_process(None, 10);
            for key in keys.iter().map_while(|key| key) {
                if let Some(opened) = &*opened.read() {
                    filled.read_ahead(&opened.data, &key);
                }
            }
        })?;
    Ok((cache, ReadAhead(requests, Some(thread))))
}

impl Drop for ReadAhead {
    #[expect(
        clippy::disallowed_methods,
        reason = "the store closes, and the thread needs nothing but the disk"
    )]
    fn drop(&mut self) {
        if let Some(thread) = self.1.take().filter(|_| self.0.send(None).is_ok()) {
            // A panic there has been reported.
            let _ = thread.join();
        }
    }
}
