//! What an instance does again and again, as long as it lives.

use super::Instance;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// Is given what earlier rounds have left for it.
type Round<S> = for<'a> fn(&'a Arc<Instance>, &'a mut S) -> BoxFuture<'a, ()>;

impl Instance {
    /// Runs a round after each pause, in which the instance is not kept alive. After a panic the rounds go on with a new state.
    pub(crate) fn every<S: Default + Send + 'static>(
        self: &Arc<Self>,
        pause: Duration,
        name: &'static str,
        round: Round<S>,
    ) {
        let (spawn, clock) = (&self.env.spawn, Arc::clone(&self.env.clock));
        let weak = Arc::downgrade(self);
        let start = move || -> BoxFuture<'static, ()> {
            let (weak, clock) = (weak.clone(), Arc::clone(&clock));
            Box::pin(async move {
                let mut state = S::default();
                loop {
                    clock.sleep_about(pause).await;
                    match weak.upgrade() {
                        Some(instance) => round(&instance, &mut state).await,
                        None => return,
                    }
                }
            })
        };
        spawn.spawn_loop(name, Box::new(start));
    }
}
