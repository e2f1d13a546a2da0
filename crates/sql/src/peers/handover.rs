//! A node's part in keeping advisory locks when their lease moves: see [`txn::Handover`].

use super::Question;
use crate::cancel::CancelReason;
use crate::instance::Instance;
use futures::channel::oneshot;
use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use txn::Handover;
use txn::shard_server::LeaseId;
use types::env::BoxFuture;

/// How soon a session whose locks are lost is ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node may take to reclaim: longer than it tries.
const PATIENCE: Duration = Duration::from_secs(8);

/// The last lease that this node has settled.
#[derive(Default)]
pub(crate) struct Settled {
    lease: Mutex<Option<LeaseId>>,
    settling: tokio::sync::Mutex<()>,
}

impl Settled {
    fn is(&self, lease: LeaseId) -> bool {
        self.lease
            .lock()
            .is_some_and(|settled| lease.keeps_locks_of(settled))
    }
}

pub(crate) struct NodeHandover(pub Weak<Instance>);

impl NodeHandover {
    /// In a task of its own.
    fn apart<F: Future<Output = ()> + Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Instance>) -> F,
    ) -> BoxFuture<()> {
        let (running, ended) = oneshot::channel::<()>();
        if let Some(instance) = self.0.upgrade() {
            let work = work(Arc::clone(&instance));
            instance.env.spawn.spawn(
                "advisory-locks",
                Box::pin(async move {
                    work.await;
                    drop(running);
                }),
            );
        }
        Box::pin(futures::FutureExt::map(ended, |_| ()))
    }
}

impl Handover for NodeHandover {
    fn is_settled(&self, lease: LeaseId) -> bool {
        self.0
            .upgrade()
            .is_none_or(|instance| instance.settled.is(lease) || !instance.has_peers())
    }

    fn settle(&self, lease: LeaseId) -> BoxFuture<()> {
        self.apart(move |instance| async move {
            let _settling = instance.settled.settling.lock().await;
            if !instance.settled.is(lease) {
                instance.ask_all(Question::Reclaim, PATIENCE).await;
                *instance.settled.lease.lock() = Some(lease);
            }
        })
    }

    fn reclaim(&self) -> BoxFuture<()> {
        self.apart(|instance| async move { instance.reclaim_locks().await })
    }
}

impl Instance {
    async fn reclaim_locks(&self) {
        let all = self
            .sessions()
            .into_iter()
            .map(|(pid, session)| async move {
                if let Err(error) = session.advisory.reclaim(&*self.env.clock).await {
                    tracing::warn!(
                        "session {pid} is ended, as its advisory locks cannot be confirmed: {error}"
                    );
                    session.end.cancel_for(CancelReason::LocksLost);
                    session.cancel.cancel();
                }
            });
        join_all(all).await;
    }

    /// Checks them as long as the instance lives.
    pub(super) fn watch_advisory_locks(self: &Arc<Self>) {
        self.every(CHECK_INTERVAL, "advisory-locks", |instance, _: &mut ()| {
            Box::pin(async move {
                if instance.has_peers() {
                    instance.reclaim_locks().await;
                }
            })
        });
    }
}
