//! What tells a node or a proxy to stop: SIGTERM, SIGINT, and if it asks for that, the end of its standard input.

use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

/// See the module.
pub(crate) struct StopSignals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    stdin_ended: Arc<Notify>,
}

impl StopSignals {
    pub(crate) fn listen(watch_stdin: bool) -> std::io::Result<Self> {
        let stdin_ended = Arc::new(Notify::new());
        if watch_stdin {
            let ended = Arc::clone(&stdin_ended);
            // A thread of its own: one of the runtime's would keep the process from ending.
            std::thread::Builder::new()
                .name("stdin".to_string())
                .spawn(move || {
                    let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
                    ended.notify_one();
                })?;
        }
        Ok(StopSignals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            stdin_ended,
        })
    }

    pub(crate) async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            () = self.stdin_ended.notified() => {}
        }
    }
}
