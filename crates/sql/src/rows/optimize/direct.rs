//! The same estimates for the scans of the direct executor, which only EXPLAIN asks for.

use super::estimates::Among;
use crate::context::StatementContext;
use crate::direct::AccessPath;
use crate::direct::access::conjuncts;
use crate::direct::rivals::Paths;
use crate::explain::Estimated;
use crate::query::Runtime;
use crate::rows::cost::{self, Estimate};
use crate::rows::planner::{Made, Origin, Planner};
use crate::statistics::TableStatistics;
use std::sync::Arc;
use types::Datum;

/// `paths`: `own` or its rivals.
pub async fn estimate_scan(
    own: &AccessPath,
    paths: &Paths<'_>,
    params: &[Datum],
    ctx: &StatementContext,
    runtime: &Runtime,
) -> Estimated {
    let table = own.codec.table();
    let statistics = match &own.partitions {
        None => runtime.statistics.of_table(table, ctx, false).await,
        Some(partitions) => {
            let family = &partitions.pruning.family;
            let leaves = Vec::from_iter(family.sample().cloned());
            let known = runtime.statistics.of_tables(&leaves, ctx, false).await;
            let sample = Vec::from_iter(known.iter().map(|(_, it)| it));
            Arc::new(TableStatistics::of_family(family, &sample))
        }
    };
    let (slots, all) = (0..table.columns.len(), statistics.rows.max(1.0));
    let origins = slots
        .clone()
        .map(|at| Origin::Table(Arc::clone(&statistics), at));
    let planner = Planner {
        keeps_sets: false,
        has_few_loops: false,
        ctx,
        params,
        statistics: &[],
        catalogs: &[],
        common: &[],
        runs_bodies: false,
        made: Made {
            origins: origins.collect(),
            ..Made::default()
        },
    };
    let reading = |path: &AccessPath| {
        let rows = all * path.share(&statistics, params, ctx);
        planner.reading(
            path,
            rows,
            cost::of_fetch(all, statistics.correlation(path)),
        )
    };
    let read: Estimate = paths.iter().map(|it| reading(it)).sum();
    let mut terms = own.condition.iter().flat_map(conjuncts);
    let share = planner.share_of_all(
        &mut terms,
        &Among {
            slots: &slots,
            rows: all,
        },
    );
    Estimated {
        startup_cost: read.once + read.start,
        total_cost: read.total(),
        rows: read.rows.min(all * share),
    }
}
