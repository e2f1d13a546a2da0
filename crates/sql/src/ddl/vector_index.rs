//! What CREATE INDEX takes for `hnsw` and `ivfflat`, and the centroids for a table's rows. The index is in [`crate::vectors`].

use super::DdlContext;
use super::rows::{IndexExpressions, Rows};
use crate::access::Actor;
use crate::catalog::descriptor::{Index, IndexKind, Table};
use crate::catalog::extensions::{ExtensionClass, extension_classes};
use crate::vectors::{self, Centroids, POINTS_PER_LIST, Training, VectorIndex};
use std::ops::RangeInclusive;
use std::sync::Arc;
use types::packed::vector::{Elements, Metric};
use types::{Error, Result, SqlState, SqlType};
use xxhash_rust::xxh3::xxh3_64;

/// Rows of a list. A shorter one would take less time to read than to find.
const ROWS_PER_LIST: u64 = 160;
/// Each write and each search looks at all centroids.
const MAX_LISTS: usize = 4096;
/// Of the sample. It bounds the centroids, too: to about a mebibyte in the descriptor, and four in memory.
const MAX_SAMPLE_BYTES: usize = 128 << 20;

/// The operator classes that an index can serve. With one of pgvector's others it is only recorded.
const CLASSES: [(&str, Metric); 6] = [
    ("vector_l2_ops", Metric::Euclidean),
    ("vector_cosine_ops", Metric::Cosine),
    ("vector_ip_ops", Metric::NegativeProduct),
    ("halfvec_l2_ops", Metric::Euclidean),
    ("halfvec_cosine_ops", Metric::Cosine),
    ("halfvec_ip_ops", Metric::NegativeProduct),
];

/// pgvector's options, by method. They are checked and kept, and do not change the index.
const OPTIONS: [(&str, &str, RangeInclusive<i64>); 3] = [
    ("hnsw", "m", 2..=100),
    ("hnsw", "ef_construction", 4..=1000),
    ("ivfflat", "lists", 1..=32768),
];

pub(super) fn is_method(name: &str) -> bool {
    matches!(name, "hnsw" | "ivfflat")
}

/// The kind of a new index that has one of the two methods. `None`: it is only recorded.
pub(super) fn kind(table: &Table, index: &mut Index) -> Result<Option<IndexKind>> {
    check_options(index)?;
    check_column(table, index)?;
    let class = class_of(table, index)?;
    if class.is_default {
        // It is not shown.
        index.tuning.classes.clear();
    }
    let known = CLASSES.iter().find(|(name, _)| *name == class.name);
    Ok(known.map(|(_, metric)| IndexKind::Vector(VectorIndex::untrained(*metric))))
}

/// The dimensions of the column of an index that has one of the two methods; an error if its class does not take it.
pub(super) fn check_column(table: &Table, index: &Index) -> Result<usize> {
    class_of(table, index)?;
    usize::try_from(column_type(table, index).typmod()).map_err(|_| {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "column does not have dimensions",
        )
    })
}

fn class_of(table: &Table, index: &Index) -> Result<ExtensionClass> {
    let (sql_type, named) = (column_type(table, index), index.tuning.classes.get(&0));
    let found = extension_classes().find(|it| {
        (it.method, it.input) == (&index.method, sql_type.oid())
            && named.map_or(it.is_default, |name| name == it.name)
    });
    found.ok_or_else(|| match named {
        None => super::constraints::no_default_class(sql_type, &index.method),
        Some(class) => Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "operator class \"{class}\" does not accept data type {}",
                sql_type.bare_name()
            ),
        ),
    })
}

fn column_type<'t>(table: &'t Table, index: &'t Index) -> &'t SqlType {
    index.columns[0].sql_type(table)
}

fn check_options(index: &Index) -> Result<()> {
    for (name, value) in &index.tuning.options {
        let known = OPTIONS
            .iter()
            .find(|it| it.0 == index.method && it.1 == name);
        let message = match (known, value.parse()) {
            (None, _) => format!("unrecognized parameter \"{name}\""),
            (_, Err(_)) => format!("invalid value for integer option \"{name}\": {value}"),
            (Some((.., range)), Ok(number)) if range.contains(&number) => continue,
            _ => format!("value {value} out of bounds for option \"{name}\""),
        };
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

/// Gives a vector index that has no entries centroids for the rows that the table has now; leaves other indexes alone. The same
/// rows give the same centroids, unless memory is short.
pub(super) async fn train(d: &DdlContext<'_>, table: &Arc<Table>, index: &mut Index) -> Result<()> {
    let Some(metric) = index.vector().map(|it| it.metric) else {
        return Ok(());
    };
    let (dimensions, mut found) = (check_column(table, index)?, 0);
    let all = each_vector(d, table, index, |_, _| found += 1).await?;
    let list_bytes = POINTS_PER_LIST * dimensions * size_of::<f32>();
    let mut lists = (u64::div_ceil(found, ROWS_PER_LIST) as usize)
        .min(MAX_LISTS)
        .min(MAX_SAMPLE_BYTES / list_bytes);
    let mut memory = d.statement.large_values.kept_rows();
    while lists > 1 && memory.add_bytes(lists * list_bytes).is_err() {
        lists /= 2;
    }
    let most = lists * POINTS_PER_LIST * dimensions;
    let share = (lists * POINTS_PER_LIST) as f64 / found.max(1) as f64;
    let mut points = Vec::with_capacity(most);
    let sample = |key: &[u8], vector: Elements<'_>| {
        let row = &key[types::key::INDEX_PREFIX_LEN..];
        if xxh3_64(row) as f64 <= share * u64::MAX as f64 && points.len() < most {
            points.extend(vectors::point(vector.to_vec(), metric).unwrap_or_default());
        }
    };
    each_vector(d, table, index, sample).await?;
    let mut trained = VectorIndex::untrained(metric);
    let rows = if index.counted_column().is_some() {
        found
    } else {
        all
    };
    trained.trained_on = (table.data_id, rows);
    if !points.is_empty() {
        let mut training = Training::new(points, dimensions);
        trained.centroids = loop {
            d.statement.pause().await?;
            if let Some(centroids) = training.step() {
                break Centroids::new(&centroids, dimensions);
            }
        };
    }
    index.kind = IndexKind::Vector(trained);
    Ok(())
}

/// Shows the key and the vector of each row that has one in the index. Returns how many rows the table has.
async fn each_vector(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    index: &Index,
    mut show: impl FnMut(&[u8], Elements<'_>),
) -> Result<u64> {
    let expressions = IndexExpressions::new(d, table, index)?;
    let (mut rows, mut count) = (Rows::open(d, table).await?, 0);
    loop {
        let page = rows.next(d.statement).await?;
        if page.is_empty() {
            return Ok(count);
        }
        count += page.len() as u64;
        for (key, row) in &page {
            d.statement.pace().await?;
            let _actor = d.statement.call_as(Actor::Owner(table.owner));
            let values = expressions.settled_values(index, row, d.statement).await?;
            if let Some(vector) = values.as_ref().and_then(|it| Elements::of(&it[0])) {
                show(key, vector);
            }
        }
    }
}
