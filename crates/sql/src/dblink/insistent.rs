//! Canceling a remote statement until it ends.
//!
//! A cancel request has a connection of its own, and means nothing to the server if it overtakes its query.

use super::{Destination, Link, Reply};
use crate::instance::Instance;
use futures::future::{BoxFuture, Either, select};
use std::sync::Arc;
use std::time::Duration;
use types::Result;
use types::env::Clock;

/// Between two requests: most servers have answered the first one by then.
const PATIENCE_NANOS: u64 = 250_000_000;

/// A link that repeats [`Link::interrupt`] while the end of the query string is waited for.
struct Insistent {
    link: Box<dyn Link>,
    clock: Arc<dyn Clock>,
    /// When to ask again, on the monotonic clock.
    again_nanos: Option<u64>,
}

impl Instance {
    /// For dblink and foreign tables.
    pub(crate) async fn open_link(&self, to: Destination<'_>) -> Result<Box<dyn Link>> {
        Ok(Box::new(Insistent {
            link: self.connector()?.link(to).await?,
            clock: Arc::clone(&self.env.clock),
            again_nanos: None,
        }))
    }
}

impl Link for Insistent {
    fn send<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<()>> {
        self.again_nanos = None;
        self.link.send(sql)
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Reply>> {
        if self.again_nanos.is_none() {
            return self.link.next();
        }
        Box::pin(async move {
            loop {
                let now = self.clock.monotonic_nanos();
                if self.again_nanos.is_some_and(|again| again <= now) {
                    self.interrupt();
                }
                let left = self.again_nanos.map_or(0, |it| it.saturating_sub(now));
                let patience = self.clock.sleep(Duration::from_nanos(left));
                if let Either::Left((reply, _)) = select(self.link.next(), patience).await {
                    if matches!(reply, Ok(Reply::Ready) | Err(_)) {
                        self.again_nanos = None;
                    }
                    return reply;
                }
            }
        })
    }

    fn interrupt(&mut self) {
        self.again_nanos = Some(self.clock.monotonic_nanos() + PATIENCE_NANOS);
        self.link.interrupt();
    }

    fn has_used_password(&self) -> bool {
        self.link.has_used_password()
    }

    fn is_in_block(&self) -> bool {
        self.link.is_in_block()
    }

    fn style(&self, name: &str) -> Option<&str> {
        self.link.style(name)
    }
}
