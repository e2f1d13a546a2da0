//! How a node runs slices for other gateways.
//!
//! A slice runs where statements compute, within the node's memory for queries, in a context that has the statement's snapshot
//! and settings and no session. Whatever goes wrong, the answer is empty, and the gateway runs the slice itself.

use super::wire::{self, Request, Settings};
use crate::access::Authority;
use crate::catalog::descriptor::ObjectId;
use crate::context::{
    CancelToken, ExprSettings, ReadView, SessionContext, SessionEffects, StatementContext,
};
use crate::instance::Instance;
use crate::query::TableData;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{Either, select};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use types::env::{BoxFuture, Env};
use types::{Error, MaybeReady, Result, Timestamp};

/// Slices that run at once for each core; others wait their turn. More than one, as they also wait for the disk.
const SLICES_PER_CORE: usize = 4;
/// A slice is broken off after this time, its wait included: a single page may take long, and its gateway may be gone.
const MAX_TIME: Duration = Duration::from_secs(20);

/// The slices that a node runs for others.
pub(crate) struct SliceService {
    turns: Semaphore,
    /// By the ids that their gateways chose. The transport bounds the number of calls.
    running: Mutex<BTreeMap<u64, CancelToken>>,
}

impl SliceService {
    pub fn new(cores: usize) -> Self {
        SliceService {
            turns: Semaphore::new(cores.max(1) * SLICES_PER_CORE),
            running: Mutex::default(),
        }
    }

    /// Ends the slice with this id, if it is here.
    pub fn cancel(&self, id: &[u8]) {
        let running = self.running.lock();
        let id = id.try_into().map(u64::from_be_bytes);
        if let Some(cancel) = id.ok().and_then(|id| running.get(&id)) {
            cancel.cancel();
        }
    }
}

/// A slice that can be canceled by its id, until this is dropped.
struct Running {
    instance: Arc<Instance>,
    id: u64,
    cancel: CancelToken,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.cancel.cancel();
        self.instance.slices.running.lock().remove(&self.id);
    }
}

impl Instance {
    /// How many slices of other gateways' queries run or wait at this node.
    pub fn slice_count(&self) -> usize {
        self.slices.running.lock().len()
    }

    /// Answers a request without its first byte. The slice can be canceled from this call on.
    pub(crate) fn serve_slice(self: Arc<Self>, request: Bytes) -> BoxFuture<Bytes> {
        let Some((id, body)) = request.split_first_chunk() else {
            return Box::pin(std::future::ready(Bytes::new()));
        };
        let (id, body) = (u64::from_be_bytes(*id), request.slice_ref(body));
        let cancel = CancelToken::default();
        self.slices.running.lock().insert(id, cancel.clone());
        let running = Running {
            instance: self,
            id,
            cancel,
        };
        Box::pin(async move {
            let running = running;
            let (instance, cancel) = (&running.instance, &running.cancel);
            let answer = pin!(async {
                let _turn = instance.slices.turns.acquire().await;
                let work = instance.clone().run_slice(body, cancel.clone());
                apart(&instance.env, cancel, work).await.flatten()
            });
            let canceled = pin!(cancel.canceled());
            let ended = select(canceled, instance.env.clock.sleep(MAX_TIME));
            match select(answer, ended).await {
                Either::Left((Some(answer), _)) => answer,
                _ => Bytes::new(),
            }
        })
    }

    async fn run_slice(self: Arc<Self>, request: Bytes, cancel: CancelToken) -> Option<Bytes> {
        let Some(Request {
            slice,
            settings,
            table,
            fragment,
            tail,
        }) = wire::decode_request(&request)
        else {
            tracing::debug!("a request for a slice is not understood");
            return None;
        };
        let context = Arc::new(self.slice_context(settings, cancel));
        let data = TableData::new(Arc::new(table));
        let output = slice.run(&self, &context, &data, &fragment).await;
        let output = output.inspect_err(|error| tracing::debug!(%error, "a slice has failed"));
        let mut output = output.ok()?;
        if let Some(tail) = tail {
            output.join(&self, &context, &tail).await;
        }
        wire::encode_answer(&output)
    }

    fn slice_context(&self, settings: Settings, cancel: CancelToken) -> StatementContext {
        // No function of a fragment looks at the names or the role, which has no rights.
        let own = Arc::new(ExprSettings {
            is_replica: false,
            region: None,
            time_zone: settings.time_zone.as_str().into(),
            style: settings.style,
            user: "".into(),
            session_user: "".into(),
            authority: Authority {
                role: 0,
                database: 0,
                row_security: true,
            },
            database: "".into(),
            search_path: Arc::new([]),
            application_name: "".into(),
            backend_pid: 0,
            executor: Default::default(),
            transaction_micros: settings.transaction_micros,
            statement_micros: settings.statement_micros,
        });
        self.context_without_session(own, Timestamp(settings.at), cancel)
    }

    /// For expressions that call no function of a session.
    pub(crate) fn context_without_session(
        &self,
        settings: Arc<ExprSettings>,
        at: Timestamp,
        cancel: CancelToken,
    ) -> StatementContext {
        StatementContext {
            view: ReadView::committed(self.coordinator.shards().clone(), at),
            settings,
            session: Arc::new(SessionContext {
                catalog: self.catalog.current(),
                cancel,
                env: self.env.clone(),
                effects: Arc::new(NoSession),
                lock_timeout_nanos: None,
                row_ids: self.row_ids.clone(),
                large_values: self.runtime.large_values(),
            }),
            read_only: true,
            parts: None,
            constraints: None,
            calls: None,
            queue: None,
            profile: None,
        }
    }
}

/// Starts `work` where statements compute, and ends it when what is returned is dropped. `None`: it broke off.
pub(crate) fn apart<T: Send + 'static>(
    env: &Env,
    cancel: &CancelToken,
    work: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<Option<T>> {
    let (sender, outcome) = oneshot::channel();
    let cancel = cancel.clone();
    let task = env.spawn.compute(Box::pin(async move {
        let _ = sender.send(cancel.during(work).await);
    }));
    Box::pin(async move {
        task.await;
        outcome.await.ok()
    })
}

/// Refuses all effects.
struct NoSession;

fn refused<T>() -> Result<T> {
    Err(Error::internal("a fragment needs its session"))
}

impl SessionEffects for NoSession {
    fn nextval(
        &self,
        _: ObjectId,
        _: usize,
        _: Option<&Arc<crate::waiting::Calls>>,
    ) -> MaybeReady<Result<i64>> {
        MaybeReady::ready(refused())
    }

    fn currval(&self, _: ObjectId) -> Result<i64> {
        refused()
    }

    fn lastval(&self) -> Result<i64> {
        refused()
    }

    fn setval(&self, _: ObjectId, _: i64, _: bool) -> MaybeReady<Result<i64>> {
        MaybeReady::ready(refused())
    }

    fn setting(&self, _: &str) -> Option<String> {
        None
    }

    fn set_setting(&self, _: &str, _: Option<&str>, _: bool) -> Result<String> {
        refused()
    }
}
