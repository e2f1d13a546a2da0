//! Which gateways a replica works for.

use types::StoreId;

/// Fewer requests than these do not tell a gateway's share from chance.
const LEAST_REQUESTS: f64 = 32.0;

/// Nanoseconds of work by the stores of the gateways that asked for it. Older requests count less.
#[derive(Default)]
pub(super) struct Origins {
    work: Vec<(StoreId, f64)>,
    requests: f64,
}

impl Origins {
    pub(super) fn add(&mut self, gateway: StoreId, nanos: u64) {
        self.requests += 1.0;
        match self.work.iter_mut().find(|(store, _)| *store == gateway) {
            Some((_, work)) => *work += nanos as f64,
            None => self.work.push((gateway, nanos as f64)),
        }
    }

    /// Of all that was added, this part is left.
    pub(super) fn fade(&mut self, left: f64) {
        self.requests *= left;
        self.work.retain_mut(|(_, work)| {
            *work *= left;
            *work >= 1.0
        });
    }

    /// The gateway with the most work, and its part of all.
    pub(super) fn busiest(&self) -> Option<(StoreId, f64)> {
        let all: f64 = self.work.iter().map(|(_, work)| work).sum();
        let (store, most) = self.work.iter().max_by(|a, b| a.1.total_cmp(&b.1))?;
        (self.requests >= LEAST_REQUESTS).then_some((*store, most / all))
    }
}
