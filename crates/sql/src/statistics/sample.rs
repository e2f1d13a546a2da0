//! A random sample of a table's rows: their values, and the statistics that they show. `picking` says which rows.

use super::picking::{Pick, Picker};
use super::{ColumnStatistics, TableStatistics};
use crate::catalog::descriptor::Table;
use crate::context::ReadView;
use crate::instance::Instance;
use crate::table_codec::{Access, TableCodec};
use std::sync::Arc;
use types::{Datum, Result};

/// Rows in a sample, and values: a table of many columns gives fewer rows.
const SAMPLE_ROWS: usize = 10_000;
const SAMPLE_VALUES: usize = 150_000;
/// Values that take more memory are not kept, and count as all different.
const WIDE_BYTES: usize = 256;
/// What is read while a plan is made.
const FIRST_ROWS: usize = 256;
const FIRST_BYTES: usize = 256 << 10;
/// What is counted then: a millisecond or two.
const COUNTED_ROWS: usize = 10_000;
const COUNTED_BYTES: usize = 2 << 20;

pub struct Sample {
    codec: TableCodec,
    /// Each with its number in the table. A wide value is its size.
    kept: Vec<(u64, Vec<Result<Datum, usize>>)>,
    picker: Picker,
    /// All rows were seen.
    pub is_whole: bool,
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
                if let Some(pick) = sample.picker.pick(row) {
                    sample.keep(pick)?;
                }
            }
            sample.is_whole =
                sample.rows() < FIRST_ROWS as f64 && sample.bytes() < FIRST_BYTES as u64;
            match page.resume {
                _ if !sample.is_whole => return Ok(sample),
                Some(resume) => span.start = resume,
                None => break,
            }
        }
    }
    Ok(sample)
}

/// How many rows a table has that the view's transaction has written to, where no analysis sees them. `None`: too many to count now.
pub async fn own_rows(first: &Sample, view: &ReadView) -> Result<Option<f64>> {
    let view = ReadView {
        reads: None,
        ..view.clone()
    };
    let spans = first.codec.spans(Access::Primary);
    if !spans.iter().any(|span| view.has_own_writes(span)) {
        return Ok(None);
    }
    let (mut rows, mut bytes) = (0, 0);
    for span in spans {
        let mut rest = Some(span);
        while let Some(span) = rest {
            let page = view
                .scan(span.clone(), false, COUNTED_ROWS, COUNTED_BYTES)
                .await?;
            rows += page.rows.len();
            bytes += page.rows.iter().map(|(_, row, _)| row.len()).sum::<usize>();
            if rows >= COUNTED_ROWS || bytes >= COUNTED_BYTES {
                return Ok(None);
            }
            rest = page.resume.map(|start| txn::Span { start, ..span });
        }
    }
    Ok(Some(rows as f64))
}

pub async fn whole(table: &Arc<Table>, view: &ReadView, instance: &Instance) -> Result<Sample> {
    let (mut sample, view) = (
        Sample::new(table)?,
        ReadView {
            reads: None,
            ..view.clone()
        },
    );
    let mut unread = sample.codec.spans(Access::Primary);
    if let Some(loaded) = instance.row_ids.loads.take_sample(table.data_id)
        && loaded.picker.size() == sample.picker.size()
        && loaded.is_of(&sample.codec, &view).await?
    {
        unread.clear();
        sample.picker = loaded.picker;
        for pick in loaded.picks {
            sample.keep(pick)?;
        }
    }
    let mut failed = Vec::new();
    for mut span in unread {
        while span.start < span.end {
            let step = instance.pick_rows(&view, &span, sample.picker, &mut failed);
            let step = step.await?;
            (sample.picker, span.start) = (step.picker, step.resume);
            for pick in step.picks {
                sample.keep(pick)?;
            }
        }
    }
    sample.kept.sort_unstable_by_key(|(number, _)| *number);
    Ok(sample)
}

pub(super) fn picker_for(table: &Table) -> Picker {
    Picker::new(SAMPLE_ROWS.min(SAMPLE_VALUES / table.columns.len().max(1)))
}

impl Sample {
    fn new(table: &Arc<Table>) -> Result<Sample> {
        Ok(Sample {
            codec: TableCodec::new(Arc::clone(table))?,
            kept: Vec::new(),
            picker: picker_for(table),
            is_whole: true,
        })
    }

    /// How many were seen.
    pub fn rows(&self) -> f64 {
        self.picker.rows as f64
    }

    /// Of those that were seen.
    pub fn bytes(&self) -> u64 {
        self.picker.bytes
    }

    fn keep(&mut self, pick: Pick) -> Result<()> {
        let values = self.codec.decode_whole_row(&pick.row)?.into_iter();
        let values = values.map(|value| match value.memory_size() {
            bytes if bytes > WIDE_BYTES => Err(bytes),
            _ => Ok(value),
        });
        self.kept.push((pick.number, values.collect()));
        if self.kept.len() > self.picker.size() {
            self.kept.swap_remove(pick.place as usize);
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
