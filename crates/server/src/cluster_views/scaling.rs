//! The rows of the views about scaling.

use super::{number, text};
use cluster::scaling::Metric;
use node::manager::{ClusterState, DecisionRow, PolicyRow};
use types::{Datum, Result, Row};

pub(super) fn usage(state: &ClusterState) -> Vec<Row> {
    let rows = state.reports.iter().map(|(store, report)| {
        let usage = &report.usage;
        let mut row = vec![number(store.0)];
        row.extend(Metric::ALL.map(|metric| rounded(metric.of_node(usage))));
        row.extend([
            rounded(usage.cpu_limit_millicores as f64 / 1000.0),
            number(usage.memory_bytes),
            number(usage.memory_limit_bytes),
            number(usage.disk_used_bytes),
            number(usage.disk_bytes),
        ]);
        row
    });
    rows.collect()
}

pub(super) fn policies(policies: &[PolicyRow]) -> Result<Vec<Row>> {
    let rows = policies.iter().map(|row| {
        let (policy, forecast) = (&row.policy, row.forecast.as_ref());
        let last = forecast.and_then(|forecast| forecast.last);
        Ok(vec![
            text(&policy.name),
            text(policy.rule.kind()),
            number(policy.min_nodes as u64),
            number(policy.max_nodes as u64),
            Datum::Bool(policy.dry_run),
            Datum::Jsonb(types::json::parse(&row.definition)?),
            last.map_or(Datum::Null, |(forecast, _)| rounded(forecast.into())),
            last.map_or(Datum::Null, |(_, came)| rounded(came.into())),
            forecast
                .and_then(|it| it.error())
                .map_or(Datum::Null, rounded),
        ])
    });
    rows.collect()
}

pub(super) fn decisions(decisions: &[DecisionRow]) -> Vec<Row> {
    let rows = decisions.iter().map(|row| {
        vec![
            number(row.number),
            text(&row.policy),
            number(row.from as u64),
            number(row.to as u64),
            row.change.as_deref().map_or(Datum::Null, text),
            text(&row.reason),
            text(row.outcome.name()),
            row.detail.as_deref().map_or(Datum::Null, text),
            Datum::TimestampTz(row.begun_micros),
            row.ended_micros.map_or(Datum::Null, Datum::TimestampTz),
        ]
    });
    rows.collect()
}

/// To three places: no measurement here is more exact.
fn rounded(value: f64) -> Datum {
    Datum::Float8((value * 1000.0).round() / 1000.0)
}
