//! HTTP for operators: `/health`, `/ready`, `/metrics`; of a cluster's node `/nodes` and `/events`, of a proxy `/stats`.
//! A node's port also serves the console, and speaks HTTPS besides if the node has a certificate.

mod port;

pub use port::Peer;

use crate::compute::Compute;
use crate::event_feed::EventFeed;
use crate::metrics::ProcessMetrics;
use crate::node_list::NodeList;
use crate::wire::WireServer;
use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use futures::future::BoxFuture;
use metrics_exporter_prometheus::PrometheusHandle;
use port::Port;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;

/// How often the samples of histograms are counted into their buckets. Until then each is kept, and `/metrics` may never be read.
const UPKEEP: Duration = Duration::from_secs(2);

/// Why the node should not get requests now, or nothing.
pub type Readiness = Arc<dyn Fn() -> Result<Remark, String> + Send + Sync>;

/// What is not well with somebody who is ready all the same; mostly empty.
pub type Remark = &'static str;

/// Brings metrics up to date that are not counted as things happen.
pub type Refresh = Arc<dyn Fn() + Send + Sync>;

/// A page of plain text.
pub type Text = Arc<dyn Fn() -> String + Send + Sync>;

/// Lines of metrics, which may have to be asked for.
pub type MoreMetrics = Arc<dyn Fn() -> BoxFuture<'static, String> + Send + Sync>;

/// What the pages are made of.
pub struct Pages {
    pub prometheus: PrometheusHandle,
    pub process: ProcessMetrics,
    pub ready: Readiness,
    /// Called before metrics are shown.
    pub refresh: Option<Refresh>,
    /// Those that the recorder does not have.
    pub more_metrics: MoreMetrics,
    /// `/nodes`: the nodes of the cluster, as JSON ([`crate::node_list`]).
    pub nodes: Option<NodeList>,
    /// `/events`: what happens to the nodes of the cluster ([`crate::event_feed`]).
    pub events: Option<EventFeed>,
    /// `/stats`: a table for people.
    pub stats: Option<Text>,
    /// `/`: the web console, with the SQL port whose rules it follows, and where its statements run.
    pub console: Option<(Arc<WireServer>, Compute)>,
}

/// Answers until `stop` turns true.
pub async fn serve(listener: TcpListener, pages: Pages, stop: watch::Receiver<bool>) {
    let mut router = Router::new()
        .route("/health", get(health))
        .route("/ready", get(is_ready))
        .route("/metrics", get(metrics));
    if let Some(list) = pages.nodes.clone() {
        router = router.route("/nodes", get(move || async move { nodes(&list) }));
    }
    if let Some(events) = pages.events.clone() {
        let answer = async move |RawQuery(query): RawQuery| events.answer(query.as_deref());
        router = router.route("/events", get(answer));
    }
    if let Some(stats) = pages.stats.clone() {
        router = router.route("/stats", get(move || async move { stats() }));
    }
    let prometheus = pages.prometheus.clone();
    let console = pages.console.clone();
    let server = console.as_ref().map(|it| Arc::clone(&it.0));
    let mut router: Router = router.with_state(Arc::new(pages));
    if let Some((server, compute)) = console {
        router = router.merge(crate::console::routes(server, compute));
    }
    let port = Port {
        router,
        server,
        stop,
    };
    let mut serving = std::pin::pin!(port.serve(listener));
    while timeout(UPKEEP, &mut serving).await.is_err() {
        prometheus.run_upkeep();
    }
}

/// The process is up and its runtime answers.
async fn health() -> &'static str {
    "ok\n"
}

async fn is_ready(State(pages): State<Arc<Pages>>) -> impl IntoResponse {
    match (pages.ready)() {
        Ok("") => (StatusCode::OK, "ready\n".to_string()),
        Ok(remark) => (StatusCode::OK, format!("ready, but {remark}\n")),
        Err(why) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {why}\n"),
        ),
    }
}

async fn metrics(State(pages): State<Arc<Pages>>) -> impl IntoResponse {
    let more = (pages.more_metrics)().await;
    let of_process = pages.process.update();
    if let Some(refresh) = &pages.refresh {
        refresh();
    }
    pages.prometheus.run_upkeep();
    let content_type = "text/plain; version=0.0.4; charset=utf-8";
    (
        [(header::CONTENT_TYPE, content_type)],
        pages.prometheus.render() + &of_process + &more,
    )
}

fn nodes(list: &NodeList) -> impl IntoResponse + use<> {
    match serde_json::to_string(&list()) {
        Ok(json) => (
            StatusCode::OK,
            [(header::CONTENT_TYPE, "application/json")],
            json,
        ),
        Err(error) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            [(header::CONTENT_TYPE, "text/plain")],
            error.to_string(),
        ),
    }
}
