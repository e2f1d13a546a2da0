//! What SQL shows of the cluster, and does to it: schema `phantom`.
//!
//! The rows of its views come from whoever knows the cluster, the moment a query asks for them. Its functions
//! are in `actions`.

mod abandon;
pub(crate) mod actions;
mod insights;
pub(crate) mod loss;
mod split;

pub use actions::ClusterActions;

use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use sharding::key_load::Finding;
use std::sync::Arc;
use types::env::BoxFuture;
use types::{Datum, Error, Locality, Release, Result, Row, SqlState, SqlType};

const SCHEMA: &str = "phantom";
/// Object ids of the views, in their order.
const FIRST_OID: u32 = 13_900;

/// Knows the cluster.
pub trait ClusterStatus: Send + Sync {
    /// The rows of a view, with the columns of [`View::columns`].
    fn rows(&self, view: View) -> BoxFuture<Result<Vec<Row>>>;

    /// The hotspots of the last seconds, of which [`View::Insights`] is made.
    fn findings(&self) -> BoxFuture<Result<Vec<Finding>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// The oldest release that must be able to read what is written.
    fn cluster_version(&self) -> BoxFuture<Result<Release>> {
        Box::pin(std::future::ready(Ok(Release::OWN)))
    }
}

/// Refuses (55000) a feature that came with `release` while nodes may still go back to the one before.
pub(crate) async fn require_version(
    cluster: Option<Arc<dyn ClusterStatus>>,
    release: Release,
    feature: &str,
) -> Result<()> {
    let Some(cluster) = cluster else {
        return Ok(());
    };
    let version = cluster.cluster_version().await?;
    if version >= release {
        return Ok(());
    }
    let message =
        format!("{feature} needs cluster version {release}, and this cluster has {version}");
    let error = Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    Err(error.hint("The view phantom.upgrade says how to finish the upgrade."))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    /// Every node that belongs to the cluster or once did.
    Nodes,
    /// Every shard, and where it is.
    Shards,
    /// Every replica that a store reports.
    Replicas,
    /// Every lease that is held now.
    Leases,
    /// What the cluster manager has decided, and why.
    Moves,
    /// What has happened to nodes.
    Events,
    /// What each node that answers uses of its machine.
    NodeUsage,
    /// What says how many nodes there should be.
    ScalingPolicies,
    /// What those have decided, why, and what came of it.
    ScalingDecisions,
    /// One row: by which strategy shards are spread, and how evenly their load lies.
    Balance,
    /// What the cluster cannot mend by itself. Its rows are made here, but for those about nodes.
    Insights,
    /// One row: the cluster version, and what is left of an upgrade.
    Upgrade,
}

impl View {
    const ALL: [View; 12] = [
        View::Nodes,
        View::Shards,
        View::Replicas,
        View::Leases,
        View::Moves,
        View::Events,
        View::NodeUsage,
        View::ScalingPolicies,
        View::ScalingDecisions,
        View::Balance,
        View::Insights,
        View::Upgrade,
    ];

    pub fn name(self) -> &'static str {
        match self {
            View::Nodes => "nodes",
            View::Shards => "shards",
            View::Replicas => "replicas",
            View::Leases => "leases",
            View::Moves => "moves",
            View::Events => "events",
            View::NodeUsage => "node_usage",
            View::ScalingPolicies => "scaling_policies",
            View::ScalingDecisions => "scaling_decisions",
            View::Balance => "balance",
            View::Insights => "insights",
            View::Upgrade => "upgrade",
        }
    }

    pub fn columns(self) -> Vec<(&'static str, SqlType)> {
        use SqlType::{Bool, Float8, Int8, Jsonb, Text};
        const TIMESTAMPTZ: SqlType = SqlType::TimestampTz(None);
        match self {
            View::Nodes => vec![
                ("id", Int8),
                ("state", Text),
                ("sql_address", Text),
                ("rpc_address", Text),
                ("http_address", Text),
                ("locality", Text),
                ("version", Text),
                ("replicas", Int8),
                ("leases", Int8),
                ("used_bytes", Int8),
                ("sessions", Int8),
                ("wanted", Text),
                ("manages", Bool),
                ("health", Text),
                ("sync_millis", Int8),
                ("clock_ahead_millis", Int8),
                ("cores", Int8),
                ("load", Float8),
            ],
            View::Shards => vec![
                ("id", Int8),
                ("start_key", Text),
                ("end_key", Text),
                ("generation", Int8),
                ("replicas", Text),
                ("lease_holder", Int8),
                ("bytes", Int8),
                ("wanted_replicas", Int8),
                ("learners", Text),
                ("home", Text),
                ("survives", Text),
                ("missing", Text),
                ("lease_load", Float8),
                ("replica_load", Float8),
            ],
            View::Replicas => vec![
                ("shard", Int8),
                ("node", Int8),
                ("id", Int8),
                ("role", Text),
                ("leads", Bool),
                ("term", Int8),
                ("applied", Int8),
                ("log_entries", Int8),
            ],
            View::NodeUsage => vec![
                ("node", Int8),
                ("cpu", Float8),
                ("memory", Float8),
                ("disk", Float8),
                ("statements", Float8),
                ("p99", Float8),
                ("cores", Float8),
                ("memory_bytes", Int8),
                ("memory_limit_bytes", Int8),
                ("disk_used_bytes", Int8),
                ("disk_bytes", Int8),
            ],
            View::ScalingPolicies => vec![
                ("name", Text),
                ("kind", Text),
                ("min_nodes", Int8),
                ("max_nodes", Int8),
                ("dry_run", Bool),
                ("definition", Jsonb),
                ("last_forecast", Float8),
                ("last_actual", Float8),
                ("forecast_error", Float8),
            ],
            View::ScalingDecisions => vec![
                ("id", Int8),
                ("policy", Text),
                ("from_nodes", Int8),
                ("to_nodes", Int8),
                ("change", Text),
                ("reason", Text),
                ("outcome", Text),
                ("detail", Text),
                ("begun", TIMESTAMPTZ),
                ("ended", TIMESTAMPTZ),
            ],
            View::Leases => vec![("shard", Int8), ("node", Int8), ("term", Int8)],
            View::Moves => vec![
                ("id", Int8),
                ("shard", Int8),
                ("move", Text),
                ("reason", Text),
                ("state", Text),
                ("begun", TIMESTAMPTZ),
                ("ended", TIMESTAMPTZ),
            ],
            View::Events => vec![
                ("id", Int8),
                ("time", TIMESTAMPTZ),
                ("node", Int8),
                ("event", Text),
                ("detail", Text),
            ],
            View::Balance => vec![
                ("strategy", Text),
                ("mean_load", Float8),
                ("max_load", Float8),
                ("imbalance", Float8),
            ],
            View::Insights => insights::columns(),
            View::Upgrade => vec![("cluster_version", Text), ("next_step", Text)],
        }
    }

    pub(crate) async fn rows(
        self,
        cluster: Option<&dyn ClusterStatus>,
        ctx: &StatementContext,
    ) -> Result<Vec<Row>> {
        let mut rows = match (self, cluster) {
            (_, None) => Vec::new(),
            (View::Insights, Some(cluster)) => insights::rows(cluster, ctx).await?,
            (view, Some(cluster)) => cluster.rows(view).await?,
        };
        if self == View::Insights {
            rows.extend(crate::monitor::advice::rows(ctx).await);
        }
        Ok(rows)
    }

    pub(crate) fn of(table: &VirtualTable) -> Option<View> {
        let mut all = Self::ALL.into_iter();
        all.find(|view| table.schema == SCHEMA && table.name == view.name())
    }
}

/// Where the nodes stand that are to stay in the cluster, whether they answer now or not.
pub(crate) async fn localities(ctx: &StatementContext) -> Result<Vec<Locality>> {
    let Some(cluster) = ctx.effects.cluster() else {
        return Ok(Vec::new());
    };
    let columns = View::Nodes.columns();
    let staying = |row: &Row| {
        let text = |name: &str| match &row[columns.iter().position(|it| it.0 == name)?] {
            Datum::Text(text) => Some(&**text),
            _ => None,
        };
        match text("wanted")? {
            "serve" | "drain" => text("locality")?.parse().ok(),
            _ => None,
        }
    };
    let nodes = cluster.rows(View::Nodes).await?;
    Ok(nodes.iter().filter_map(staying).collect())
}

/// Whether the node is known to be decommissioned.
pub(crate) async fn has_left(instance: &crate::instance::Instance, node: types::StoreId) -> bool {
    let Some(cluster) = instance.cluster.get() else {
        return false;
    };
    let is_member = |row: &Row| matches!(&row[..], [Datum::Int8(id), Datum::Text(state), ..] if *id as u64 == node.0 && &**state != "decommissioned");
    let nodes = cluster.rows(View::Nodes).await;
    nodes.is_ok_and(|nodes| !nodes.iter().any(is_member))
}

/// The views as tables. A node that knows of no cluster shows them empty.
pub(crate) fn tables() -> impl Iterator<Item = VirtualTable> {
    let oids = FIRST_OID..;
    View::ALL
        .into_iter()
        .zip(oids)
        .map(|(view, oid)| VirtualTable {
            oid,
            schema: SCHEMA,
            name: view.name(),
            columns: view.columns(),
            rows: none,
        })
}

fn none(_context: &StatementContext) -> Result<Vec<Row>> {
    Ok(Vec::new())
}
