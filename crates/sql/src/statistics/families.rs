//! The statistics of a family of partitions, from those of a few of them and from the bounds.

use super::{ColumnStatistics, TableStatistics};
use crate::catalog::descriptor::IndexKey;
use crate::catalog::partitions::Bound;
use crate::pruning::Family;
use std::sync::Arc;
use types::{Datum, key};

/// With more than this share of distinct values, a column is taken to have other ones in each partition.
const MOSTLY_DISTINCT: f64 = 0.1;

impl TableStatistics {
    /// Leaves are taken to be as large as those of the `sample`, and to be filled like its largest.
    pub fn of_family(family: &Family, sample: &[&Arc<TableStatistics>]) -> TableStatistics {
        let Some(largest) = sample.iter().max_by(|a, b| a.rows.total_cmp(&b.rows)) else {
            return TableStatistics {
                rows: 0.0,
                columns: Vec::new(),
                is_exact: true,
            };
        };
        let mean = sample.iter().map(|it| it.rows).sum::<f64>() / sample.len() as f64;
        let rows = mean * family.leaves.len() as f64;
        let column = |(position, own): (usize, &Option<ColumnStatistics>)| {
            let mut all = own.as_ref()?.convert(|value| Some(value.clone()));
            if family.has_key(position) || all.distinct > MOSTLY_DISTINCT * largest.rows {
                all.distinct *= (rows / largest.rows.max(1.0)).max(1.0);
                all.common.clear();
            }
            if let Some(bounds) = range_bounds(family, position) {
                all.histogram = bounds;
            }
            Some(all)
        };
        TableStatistics {
            rows,
            columns: largest.columns.iter().enumerate().map(column).collect(),
            is_exact: sample.iter().all(|it| it.is_exact),
        }
    }
}

/// The values between the partitions, if the column at this position of the leaves is the first of a key of ranges.
fn range_bounds(family: &Family, position: usize) -> Option<Vec<Datum>> {
    let (table, column) = (&family.table, family.codec.table().columns.get(position)?);
    let partitioning = table.partitioning.as_ref()?;
    if *partitioning.keys.first()? != IndexKey::Column(table.column_position(&column.name)?) {
        return None;
    }
    let mut edges = Vec::new();
    for (bound, _) in &partitioning.partitions {
        if let Bound::Range(from, to) = bound {
            edges.extend([&from[0], &to[0]]);
        }
    }
    edges.dedup();
    let values = edges.into_iter();
    let key_type = table.partition_key_types().swap_remove(0);
    let values = values.filter_map(|it| {
        let value = key::decode(&mut &it[..], &key_type, false).ok()?;
        match key_type == column.sql_type {
            true => Some(value),
            false => value.uncollated(),
        }
    });
    Some(values.collect::<Vec<_>>()).filter(|it| it.len() > 1)
}
