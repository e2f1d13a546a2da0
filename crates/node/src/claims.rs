//! Locks that have come with a lease wait for their gateways: see `shard/src/replica/carrying.rs`.

use crate::registry::Registry;
use shard::Replica;
use std::sync::{Arc, Weak};
use std::time::Duration;
use txn::gateway::Gateway;
use txn::rpc::{EXPEL_AFTER, Service};
use types::env::{Clock, Env};

/// Between two reminders: one may be lost.
const PAUSE: Duration = Duration::from_millis(100);

/// Of the locks that came with one lease.
pub(crate) struct Claims {
    pub(crate) replica: Arc<Replica>,
    pub(crate) term: u64,
    /// With a gateway that is connected. One that is not has [`EXPEL_AFTER`].
    pub(crate) patience: Duration,
}

impl Claims {
    /// Reminds the gateways, and releases what they do not claim in time.
    pub(crate) fn start(self, registry: &Registry, env: &Env) {
        let own = registry.gateway.get().cloned().unwrap_or_default();
        let kv = registry.kv.get().cloned().unwrap_or_default();
        let store = registry.replicas.shared.store;
        let reminders = self.remind(store, own, kv, Arc::clone(&env.clock));
        env.spawn.spawn("reminders", Box::pin(reminders));
    }

    async fn remind(
        self,
        store: types::StoreId,
        own: Weak<Gateway>,
        kv: Weak<Service>,
        clock: Arc<dyn Clock>,
    ) {
        let mut waited = Duration::ZERO;
        loop {
            let gateways = self.replica.awaited_gateways(self.term);
            if gateways.is_empty() {
                return;
            }
            for gateway in gateways {
                let is_connected =
                    gateway == store || kv.upgrade().is_some_and(|kv| kv.is_connected(gateway));
                let patience = if is_connected {
                    self.patience
                } else {
                    EXPEL_AFTER
                };
                match own.upgrade().filter(|_| waited < patience) {
                    Some(own) => own.remind(gateway, self.replica.shard),
                    None => self.replica.end_claims(self.term, gateway),
                }
            }
            clock.sleep(PAUSE).await;
            waited += PAUSE;
        }
    }
}
