//! Runs the streams of all databases, at the node that holds the lease of their rows. Their positions keep two nodes that both believe
//! so from applying a window twice, so no other fence is needed.

use super::end::End;
use super::stored::{self, Stream, Way};
use super::sweep;
use crate::cancel::CancelToken;
use crate::context::ReadView;
use crate::instance::Instance;
use crate::json_rows;
use futures::future::{BoxFuture, join, select};
use parking_lot::Mutex;
use replication::protocol::{Dialer, OPEN_AGAIN};
use replication::stream::{Phase, Pump, Report};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::WaitPolicy;
use txn::{Isolation, ReadScope};
use types::{Error, Result};

/// How often the rows of streams are looked at. That takes no message.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// After an error; twice as long after each further one, up to a limit.
const FIRST_REST: Duration = Duration::from_millis(50);
const MAX_REST: Duration = Duration::from_secs(1);
/// How often a report is stored if it has news, and else.
const REPORT_EVERY: Duration = Duration::from_secs(1);
pub(super) const IDLE_REPORT_EVERY: Duration = Duration::from_secs(10);

/// A direction that runs here, until this is dropped.
struct Running {
    stream: Stream,
    stop: CancelToken,
}

/// The task of one direction.
struct Runner {
    instance: Arc<Instance>,
    stream: Stream,
    way: Way,
    report: Mutex<Report>,
}

impl Instance {
    /// From now on it takes part in running streams to other clusters, which it reaches by `dialer`. Only the first call counts.
    pub fn run_streams_with(self: &Arc<Self>, dialer: Arc<dyn Dialer>) {
        if self.dialer.set(dialer).is_ok() {
            self.every(LOOK_EVERY, "streams", |instance, running| {
                Box::pin(keep(instance, running))
            });
            self.every(sweep::LOOK_EVERY, "tombstones", |instance, sweeps| {
                Box::pin(sweep::round(instance, sweeps))
            });
        }
    }

    /// Whether streams are this node's matter.
    pub(super) fn keeps_streams(&self) -> bool {
        self.coordinator
            .shards()
            .holds_lease(&stored::all_streams().start)
    }

    /// What is committed in a span now.
    pub(crate) async fn view_of(&self, span: &txn::kv::Span) -> Result<ReadView> {
        let scope = ReadScope::Spans(std::slice::from_ref(span));
        Ok(crate::streams::view(
            self,
            self.coordinator.shards().read_timestamp(scope).await?,
        ))
    }
}

async fn keep(instance: &Arc<Instance>, running: &mut BTreeMap<(u64, Way), Running>) {
    if !instance.keeps_streams() {
        running.clear();
    } else if let Err(error) = look(instance, running).await {
        tracing::debug!("streams are not looked after: {error}");
    }
}

/// Starts and stops tasks as the rows say.
async fn look(instance: &Arc<Instance>, running: &mut BTreeMap<(u64, Way), Running>) -> Result<()> {
    let span = stored::all_streams();
    let all = json_rows::all::<Stream>(&instance.view_of(&span).await?, span).await?;
    running.retain(|_, it| all.iter().any(|(_, stream, _)| *stream == it.stream));
    for (_, stream, _) in all {
        instance.catch_up().await?;
        if instance
            .catalog
            .current()
            .database(stream.database)
            .is_none()
        {
            let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
            stored::delete(&mut txn, &stream, WaitPolicy::NoWait).await?;
            txn.commit().await?;
            continue;
        }
        for way in stream.ways.iter().filter(|_| !stream.is_paused) {
            let start = || start(instance, stream.clone(), *way);
            running.entry((stream.plan.id, *way)).or_insert_with(start);
        }
    }
    Ok(())
}

fn start(instance: &Arc<Instance>, stream: Stream, way: Way) -> Running {
    let runner = Runner {
        instance: Arc::clone(instance),
        stream: stream.clone(),
        way,
        report: Mutex::default(),
    };
    let stop = CancelToken::default();
    let (spawn, parts) = (&instance.env.spawn, (Arc::new(runner), stop.clone()));
    spawn.keep_running("stream", parts, |(runner, stop)| async move {
        select(pin!(stop.canceled()), pin!(runner.run())).await;
    });
    Running { stream, stop }
}

impl Runner {
    async fn run(&self) {
        let (shards, key) = (
            self.instance.coordinator.shards(),
            self.stream.report_key(self.way),
        );
        loop {
            if let Ok(report) = json_rows::newest::<Report>(&**shards, &key).await {
                *self.report.lock() = report.unwrap_or_default();
                break;
            }
            self.instance.env.clock.sleep(MAX_REST).await;
        }
        self.report.lock().phase = Phase::Starting;
        join(self.pump_for_ever(), self.report_for_ever()).await;
    }

    async fn pump_for_ever(&self) {
        let (clock, mut rest) = (&self.instance.env.clock, FIRST_REST);
        loop {
            let failure = self.pump().await.err();
            // A definition or a lease has changed, which is nothing to tell of.
            let failure = failure.filter(|it| it.state != OPEN_AGAIN);
            if self.report.lock().phase == Phase::Streaming {
                rest = FIRST_REST;
            }
            match failure {
                Some(error) => self.note(&error),
                None => self.report.lock().phase = Phase::Starting,
            }
            clock.sleep(rest).await;
            rest = (2 * rest).min(MAX_REST);
        }
    }

    async fn pump(&self) -> Result<()> {
        let (instance, stream) = (&self.instance, &self.stream);
        let dialer = instance.dialer.get().expect("the keeper began with it");
        let mut far = dialer.dial(&stream.url).await?;
        let mut near = End::new(instance, stream.database);
        let is_wanted = || -> BoxFuture<'_, Result<bool>> {
            Box::pin(async move {
                let now =
                    json_rows::newest(&**instance.coordinator.shards(), &stream.key()).await?;
                Ok(now.is_some_and(|now: Stream| now == *stream))
            })
        };
        let pump = Pump {
            plan: &stream.plan,
            clock: &*instance.env.clock,
            report: &self.report,
            is_wanted: &is_wanted,
        };
        match self.way {
            Way::Pull => pump.run(&mut *far, &mut near).await,
            Way::Push => pump.run(&mut near, &mut *far).await,
        }
    }

    fn note(&self, error: &Error) {
        let parts = [
            Some(&error.message),
            error.fields.detail.as_ref(),
            error.fields.hint.as_ref(),
        ];
        let text = Vec::from_iter(
            parts
                .into_iter()
                .flatten()
                .map(|it| it.trim_end_matches('.')),
        )
        .join(". ");
        let mut report = self.report.lock();
        let is_known = report
            .error
            .as_ref()
            .is_some_and(|(known, _)| *known == text);
        if std::mem::replace(&mut report.phase, Phase::Retrying) != Phase::Retrying && !is_known {
            tracing::warn!(
                "stream {} cannot {}: {text}",
                self.stream.plan.name,
                self.way.name()
            );
        }
        let now_micros = self.instance.env.clock.wall_micros();
        let is_fresh = |(_, micros): &(String, i64)| {
            now_micros - micros < IDLE_REPORT_EVERY.as_micros() as i64
        };
        if !is_known || !report.error.as_ref().is_some_and(is_fresh) {
            report.error = Some((text, now_micros));
        }
    }

    async fn report_for_ever(&self) {
        let clock = &self.instance.env.clock;
        let mut last: Option<(Report, u64)> = None;
        loop {
            clock.sleep(REPORT_EVERY).await;
            let mut report = {
                let mut own = self.report.lock();
                let report = own.clone();
                (own.lag_micros, own.lag_bytes) = (0, own.pending_bytes);
                report
            };
            // A window that takes long counts while it does.
            let waited = report.caught_up_micros.map(|it| clock.wall_micros() - it);
            let is_late = |it: &i64| *it > REPORT_EVERY.as_micros() as i64;
            if let Some(waited) = waited
                .filter(is_late)
                .filter(|_| report.phase == Phase::Streaming)
            {
                report.lag_micros = report.lag_micros.max(waited);
            }
            let news = Report {
                caught_up_micros: None,
                ..report.clone()
            };
            let now_nanos = clock.monotonic_nanos();
            let is_stored = |(known, nanos): &(Report, u64)| {
                *known == news && Duration::from_nanos(now_nanos - nanos) < IDLE_REPORT_EVERY
            };
            if !last.as_ref().is_some_and(is_stored) {
                match self.store(&report).await {
                    Ok(()) => last = Some((news, now_nanos)),
                    Err(error) => tracing::debug!("a stream's report is stored later: {error}"),
                }
            }
        }
    }

    /// Unless the stream was dropped, which takes the same lock.
    async fn store(&self, report: &Report) -> Result<()> {
        let coordinator = &self.instance.coordinator;
        let mut txn = coordinator.begin(Isolation::ReadCommitted, false);
        let key = self.stream.report_key(self.way);
        json_rows::lock::<Report>(&mut txn, &key, WaitPolicy::NoWait).await?;
        let now: Option<Stream> =
            json_rows::newest(&**coordinator.shards(), &self.stream.key()).await?;
        if now.is_some_and(|now| now.plan.id == self.stream.plan.id) {
            json_rows::put(&mut txn, key, report)?;
            txn.commit().await?;
        }
        Ok(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
