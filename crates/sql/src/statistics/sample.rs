//! A random sample of a table's rows (Vitter's algorithm R).

use super::{ColumnStatistics, TableStatistics};
use crate::catalog::descriptor::Table;
use crate::context::ReadView;
use crate::table_codec::{Access, TableCodec};
use std::sync::Arc;
use types::env::Env;
use types::{Datum, Result};

/// Rows in a sample, and values: a table of many columns gives fewer rows.
const SAMPLE_ROWS: usize = 10_000;
const SAMPLE_VALUES: usize = 150_000;
/// Values that take more memory are not kept, and count as all different.
const WIDE_BYTES: usize = 256;
/// What is read while a plan is made.
const FIRST_ROWS: usize = 256;
const FIRST_BYTES: usize = 256 << 10;
const PAGE_ROWS: usize = 4096;
const PAGE_BYTES: usize = 1 << 20;

pub struct Sample {
    codec: TableCodec,
    /// Each with its number in the table. A wide value is its size.
    kept: Vec<(u64, Vec<Result<Datum, usize>>)>,
    /// How many were seen, and whether they are all.
    pub rows: f64,
    pub is_whole: bool,
    /// Of those that were seen.
    pub bytes: u64,
    random: u64,
}

pub async fn first_page(table: &Arc<Table>, view: &ReadView) -> Result<Sample> {
    let (mut sample, view) = (
        Sample::new(table)?,
        ReadView {
            reads: None,
            ..view.clone()
        },
    );
    for mut span in sample.codec.spans(Access::Primary) {
        loop {
            let page = view
                .scan(span.clone(), false, FIRST_ROWS, FIRST_BYTES)
                .await?;
            for (_, row, _) in &page.rows {
                sample.add(row)?;
            }
            sample.is_whole = sample.rows < FIRST_ROWS as f64 && sample.bytes < FIRST_BYTES as u64;
            match page.resume {
                _ if !sample.is_whole => return Ok(sample),
                Some(resume) => span.start = resume,
                None => break,
            }
        }
    }
    Ok(sample)
}

pub async fn whole(table: &Arc<Table>, view: &ReadView, env: &Env) -> Result<Sample> {
    let (mut sample, view) = (
        Sample::new(table)?,
        ReadView {
            reads: None,
            ..view.clone()
        },
    );
    for mut span in sample.codec.spans(Access::Primary) {
        loop {
            env.spawn.make_way().await;
            crate::cancel::check()?;
            match view
                .visit(&span, PAGE_ROWS, PAGE_BYTES, &mut |row| sample.add(row))
                .await?
            {
                Some(resume) => span.start = resume,
                None => break,
            }
        }
    }
    sample.kept.sort_unstable_by_key(|(number, _)| *number);
    Ok(sample)
}

impl Sample {
    fn new(table: &Arc<Table>) -> Result<Sample> {
        Ok(Sample {
            codec: TableCodec::new(Arc::clone(table))?,
            kept: Vec::new(),
            rows: 0.0,
            is_whole: true,
            bytes: 0,
            random: 0,
        })
    }

    fn add(&mut self, row: &[u8]) -> Result<()> {
        let (number, size) = (
            self.rows as u64,
            SAMPLE_ROWS.min(SAMPLE_VALUES / self.codec.table().columns.len().max(1)),
        );
        self.rows += 1.0;
        self.bytes += row.len() as u64;
        // Knuth's generator for MMIX, always from the same seed: the same rows give the same plans.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let place = ((u128::from(self.random) * u128::from(number + 1)) >> 64) as usize;
        if place >= size {
            return Ok(());
        }
        let values =
            self.codec
                .decode_whole_row(row)?
                .into_iter()
                .map(|value| match value.memory_size() {
                    bytes if bytes > WIDE_BYTES => Err(bytes),
                    _ => Ok(value),
                });
        self.kept.push((number, values.collect()));
        if self.kept.len() > size {
            self.kept.swap_remove(place);
        }
        Ok(())
    }

    /// Of a table of so many rows.
    pub fn statistics(&self, rows: f64) -> TableStatistics {
        let columns = self
            .codec
            .table()
            .columns
            .iter()
            .enumerate()
            .map(|(position, column)| {
                let values: Vec<_> = self.kept.iter().map(|(_, row)| &row[position]).collect();
                (!column.dropped && !values.is_empty())
                    .then(|| ColumnStatistics::of_sample(&values, &column.sql_type, rows))
            });
        TableStatistics {
            rows,
            columns: columns.collect(),
            is_exact: self.is_whole && rows < FIRST_ROWS as f64,
        }
    }
}
