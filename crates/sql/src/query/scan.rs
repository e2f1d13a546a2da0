//! The scan of a stored table inside a physical plan.
//!
//! Its rows come from the store, page by page, or from the pages that earlier scans have left in memory
//! ([`super::columns`]); each partition has some of both, in key order.

use super::columns::{ColumnCache, Page, page_span};
use super::decode::ColumnDecoder;
use super::errors::external;
use super::index_scans::Indexed;
use super::join_costs::Mark;
use super::join_keys::{KeyFilter, Sieve};
use crate::arrow_bridge::array_from_datums;
use crate::catalog::descriptor::Table;
use crate::context::{ReadView, StatementContext};
use crate::cross_shard::Quota;
use crate::table_codec::TableCodec;
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{ColumnStatistics, DataFusionError, Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{
    Boundedness, EmissionType, ReplaceChildrenOptions,
};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use txn::kv::{Key, Span};
use types::{Datum, SqlType};

/// Rows in a page of a scan: as many as DataFusion's batches have. Tests want many pages of few rows.
pub(crate) const PAGE_ROWS: usize = if cfg!(test) { 4 } else { 8192 };
/// Rows in the page of a portion that is read again: it splits when it has grown to more.
pub(crate) const GROWN_PAGE_ROWS: usize = PAGE_ROWS + PAGE_ROWS / 2;
/// Bytes of keys and values in a page: what a few scans at once may hold in memory each.
const PAGE_BYTES: usize = 4 << 20;
/// Bytes guessed for a text value where sizes of tables are compared.
const TEXT_WIDTH: usize = 24;
/// Scans of fewer rows are not worth a second partition.
pub(crate) const MIN_PARTITION_ROWS: usize = 2 * PAGE_ROWS;

/// Where some rows of a scan are.
#[derive(Clone, Debug)]
pub(crate) enum Segment {
    /// With the first key of the rows' span.
    Memory(RecordBatch, Key),
    Store {
        span: Span,
        /// Guessed.
        rows: Option<usize>,
        /// Of a stored row; guessed, too.
        row_bytes: usize,
        /// Most rows of a page.
        page_rows: usize,
        /// Columns that the cache would like to have too.
        also: Vec<usize>,
        /// The cache may have the pages.
        keep: bool,
    },
}

impl Segment {
    fn rows(&self) -> Option<usize> {
        match self {
            Segment::Memory(batch, _) => Some(batch.num_rows()),
            Segment::Store { rows, .. } => *rows,
        }
    }

    fn start(&self) -> &Key {
        match self {
            Segment::Memory(_, start) => start,
            Segment::Store { span, .. } => &span.start,
        }
    }
}

/// Takes decoded pages to the cache.
pub(crate) struct Keeper {
    cache: Arc<ColumnCache>,
    /// The scan's name there.
    scan: u64,
    /// There is no room for more.
    full: AtomicBool,
}

impl Keeper {
    pub fn new(cache: Arc<ColumnCache>, scan: u64) -> Self {
        Keeper {
            cache,
            scan,
            full: AtomicBool::new(false),
        }
    }

    fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    fn take(&self, table: &Table, view: &ReadView, page: Page) {
        if !self.cache.keep(table, self.scan, view, page) {
            self.full.store(true, Ordering::Relaxed);
        }
    }
}

/// What all partitions of a scan know.
pub(crate) struct Scan {
    pub table: Arc<Table>,
    pub codec: Arc<TableCodec>,
    pub schema: SchemaRef,
    /// Positions of the wanted columns in the stored row.
    pub columns: Vec<usize>,
    /// Where among them the rows' keys come, if they are wanted.
    pub keys: Option<usize>,
    pub limit: Option<usize>,
    /// Conditions on the key narrow it.
    pub bounded: bool,
    /// How many of the table's buckets are read, and how many there are; `None`: it has none.
    pub buckets: Option<(u16, u16)>,
    pub context: Arc<StatementContext>,
    pub keeper: Option<Keeper>,
    /// Its rows were found through indexes.
    pub indexed: Option<Indexed>,
    /// Ends a scan of one partition early.
    pub quota: Option<Arc<Quota>>,
}

/// What estimates are told of a scan.
pub(crate) struct Scanned<'s> {
    pub table: &'s Table,
    /// Of its columns in the stored row; `None` for the rows' keys.
    pub positions: Vec<Option<usize>>,
    /// Guessed.
    pub rows: usize,
    /// Conditions on the key narrow it.
    pub bounded: bool,
    pub key_filters: &'s [KeyFilter],
    pub mark: &'s OnceLock<Mark>,
}

/// See the module.
#[derive(Clone)]
pub struct ScanExec {
    scan: Arc<Scan>,
    /// In key order, within and between the partitions, but for buckets: they follow each other.
    partitions: Vec<Arc<[Segment]>>,
    columns: Vec<ColumnStatistics>,
    /// See [`super::join_sides::JoinsByFacts`].
    tells_facts: bool,
    mark: Arc<OnceLock<Mark>>,
    key_filters: Vec<KeyFilter>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl fmt::Debug for ScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScanExec({})", self.scan.table.name)
    }
}

impl ScanExec {
    /// Reads these segments, over at most so many partitions. `columns` has facts for each column of
    /// the scan, or is empty.
    pub(crate) fn new(
        scan: Scan,
        segments: Vec<Segment>,
        columns: Vec<ColumnStatistics>,
        partitions: usize,
    ) -> Self {
        let partitions = split(segments, partitions);
        ScanExec {
            properties: Arc::new(PlanProperties::new(
                EquivalenceProperties::new(scan.schema.clone()),
                Partitioning::UnknownPartitioning(partitions.len()),
                EmissionType::Incremental,
                Boundedness::Bounded,
            )),
            scan: Arc::new(scan),
            partitions,
            columns,
            tells_facts: false,
            mark: Arc::default(),
            key_filters: Vec::new(),
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    /// The same scan, which may leave out the rows that a join has no use for.
    pub(crate) fn with_key_filter(mut self, filter: KeyFilter) -> Self {
        self.key_filters.push(filter);
        self
    }

    /// Guessed; `None`: not known.
    pub(super) fn rows(&self) -> Option<usize> {
        let segments = self.partitions.iter().flat_map(|segments| segments.iter());
        segments.map(Segment::rows).sum()
    }

    /// `None`: its rows are not known.
    pub(super) fn scanned(&self) -> Option<Scanned<'_>> {
        let mut positions = Vec::from_iter(self.scan.columns.iter().copied().map(Some));
        if let Some(place) = self.scan.keys {
            positions.insert(place, None);
        }
        Some(Scanned {
            table: &self.scan.table,
            positions,
            rows: (self.scan.indexed.as_ref())
                .map(|it| it.table_rows)
                .or(self.rows())?,
            bounded: self.scan.bounded,
            key_filters: &self.key_filters,
            mark: &self.mark,
        })
    }

    /// The same scan, whose statistics have facts of its columns or not.
    pub(super) fn telling_facts(&self, tells_facts: bool) -> Self {
        ScanExec {
            tells_facts,
            // Steps above compute theirs again only if these are others.
            properties: Arc::new(self.properties.as_ref().clone()),
            ..self.clone()
        }
    }

    fn statistics(&self, partitions: &[Arc<[Segment]>]) -> Statistics {
        let segments = partitions.iter().flat_map(|segments| segments.iter());
        let Some(rows) = segments.map(Segment::rows).sum::<Option<usize>>() else {
            return Statistics::new_unknown(&self.scan.schema);
        };
        let rows = rows.min(self.scan.limit.unwrap_or(rows));
        let mut statistics = guessed_statistics(&self.scan.schema, rows);
        if self.tells_facts && !self.columns.is_empty() {
            statistics.column_statistics = self.columns.clone();
        }
        statistics
    }

    /// Guessed bytes of a row where the rows are widest.
    pub(super) fn row_bytes(&self) -> usize {
        let segments = self.partitions.iter().flat_map(|segments| segments.iter());
        let widths = segments.map(|segment| match segment {
            Segment::Memory(batch, _) => super::bounded::mean_row_bytes(batch),
            Segment::Store { row_bytes, .. } => *row_bytes,
        });
        widths.max().unwrap_or(0)
    }

    fn is_in_memory(&self) -> bool {
        let mut segments = self.partitions.iter().flat_map(|segments| segments.iter());
        segments.all(|segment| matches!(segment, Segment::Memory(..)))
    }
}

/// Of a scan that gives about so many rows. Guesses all: they choose join orders, and answer nothing.
pub(crate) fn guessed_statistics(schema: &SchemaRef, rows: usize) -> Statistics {
    let fields = schema.fields().iter();
    let width: usize = fields
        .map(|f| f.data_type().primitive_width().unwrap_or(TEXT_WIDTH))
        .sum();
    Statistics {
        num_rows: Precision::Inexact(rows),
        total_byte_size: Precision::Inexact(rows.saturating_mul(width.max(1))),
        ..Statistics::new_unknown(schema)
    }
}

/// Neighbouring segments stay together; each partition gets about as many rows.
fn split(segments: Vec<Segment>, partitions: usize) -> Vec<Arc<[Segment]>> {
    let rows: Option<usize> = segments.iter().map(Segment::rows).sum();
    let rows = rows.unwrap_or(0);
    let partitions = (rows / MIN_PARTITION_ROWS).clamp(1, partitions.max(1));
    let share = rows.div_ceil(partitions).max(1);
    let mut lists = vec![Vec::new(); partitions];
    let mut before = 0;
    for segment in segments {
        let place = (before / share).min(partitions - 1);
        before += segment.rows().unwrap_or(0);
        lists[place].push(segment);
    }
    lists.into_iter().map(Arc::from).collect()
}

impl Scan {
    /// Decodes stored rows, each with its key. There is at least one.
    pub(super) fn segment_of(&self, rows: &[(Vec<u8>, Vec<u8>)]) -> types::Result<Segment> {
        let mut arrays = Vec::new();
        for position in &self.columns {
            let mut decoder = ColumnDecoder::new(&self.table, *position, rows.len())?;
            for (_, value) in rows {
                decoder.push(&self.codec.view(value)?)?;
            }
            arrays.push(decoder.finish()?);
        }
        if let Some(place) = self.keys {
            let keys = Vec::from_iter(rows.iter().map(|(key, _)| Datum::Bytea(key.clone().into())));
            arrays.insert(place, array_from_datums(keys.iter(), &SqlType::Bytea)?);
        }
        Ok(Segment::Memory(
            self.batch(arrays, rows.len())?,
            rows[0].0.clone().into(),
        ))
    }

    fn batch(&self, arrays: Vec<ArrayRef>, rows: usize) -> types::Result<RecordBatch> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options)
            .map_err(|e| types::Error::internal(e.to_string()))
    }

    /// The next page of `span`, of `most` rows and about `guess`, and what is left of the span.
    async fn page(
        &self,
        span: Span,
        most: usize,
        guess: Option<usize>,
        also: &[usize],
        keep: bool,
    ) -> types::Result<(RecordBatch, Option<Span>)> {
        let view = &self.context.view;
        let keeper = self.keeper.as_ref();
        let keeper = keeper.filter(|keeper| keep && !keeper.is_full());
        let guess = guess.unwrap_or(0).min(most);
        let decoder = |position: &usize| ColumnDecoder::new(&self.table, *position, guess);
        let decoders = self.columns.iter().map(decoder);
        let mut decoders = decoders.collect::<types::Result<Vec<_>>>()?;
        // Nobody has asked for these: one that cannot be decoded is nobody's error.
        let also = also.iter().filter(|_| keeper.is_some());
        let also = also.map(|position| (*position, decoder(position).ok()));
        let mut also: Vec<(usize, Option<ColumnDecoder>)> = also.collect();
        let (mut rows, mut stored_bytes) = (0, 0);
        let mut show = |value: &[u8]| {
            rows += 1;
            stored_bytes += value.len();
            let row = self.codec.view(value)?;
            for decoder in &mut decoders {
                decoder.push(&row)?;
            }
            for (_, decoder) in &mut also {
                if decoder.as_mut().is_some_and(|d| d.push(&row).is_err()) {
                    *decoder = None;
                }
            }
            Ok(())
        };
        let mut keys = Vec::new();
        let resume = match self.keys {
            None => view.visit(&span, most, PAGE_BYTES, &mut show).await?,
            Some(_) => {
                let page = view.scan(span.clone(), false, most, PAGE_BYTES).await?;
                for (key, value, _) in page.rows {
                    show(&value)?;
                    keys.push(Datum::Bytea(key));
                }
                page.resume
            }
        };
        let mut arrays = decoders
            .into_iter()
            .map(ColumnDecoder::finish)
            .collect::<types::Result<Vec<ArrayRef>>>()?;
        if let Some(place) = self.keys {
            arrays.insert(place, array_from_datums(keys.iter(), &SqlType::Bytea)?);
        }
        if let Some(keeper) = keeper {
            // While they are not shared. The last page of a shard may have far fewer rows than were guessed.
            arrays.iter_mut().for_each(Array::shrink_to_fit);
            let wanted = self.columns.iter().copied().zip(arrays.iter().cloned());
            let also = also.into_iter().filter_map(|(position, decoder)| {
                let array = decoder?.finish().ok()?;
                Some((position, array))
            });
            let page = Page {
                span: page_span(&span, resume.as_ref()),
                rows,
                stored_bytes,
                columns: wanted.chain(also).collect(),
            };
            keeper.take(&self.table, view, page);
        }
        let batch = self.batch(arrays, rows)?;
        let resume = resume.filter(|resume| *resume < span.end);
        let rest = resume.map(|resume| Span {
            start: resume,
            end: span.end,
        });
        Ok((batch, rest))
    }
}

/// Where a partition's stream is.
struct Cursor {
    scan: Arc<Scan>,
    segments: Arc<[Segment]>,
    place: usize,
    /// What is left of the segment at `place`, if it was begun.
    rest: Option<Span>,
    /// Rows still wanted.
    wanted: usize,
    sieve: Sieve,
    metrics: BaselineMetrics,
}

impl Cursor {
    /// The next batch. It is empty if joins have no use for its rows.
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let clock = Arc::clone(&self.scan.context.env.clock);
        self.sieve.wait(&*clock).await;
        let began_nanos = clock.monotonic_nanos();
        let batch = self.read().await.map_err(external)?;
        let batch = batch.map(|batch| self.sieve.sift(batch)).transpose()?;
        let took = Duration::from_nanos(clock.monotonic_nanos() - began_nanos);
        self.metrics.elapsed_compute().add_duration(took);
        self.metrics
            .record_output(batch.as_ref().map_or(0, RecordBatch::num_rows));
        Ok(batch)
    }

    /// The next batch with rows in it.
    async fn read(&mut self) -> types::Result<Option<RecordBatch>> {
        while self.wanted > 0
            && let Some(segment) = self.segments.get(self.place)
        {
            self.scan.context.cancel.check()?;
            let next = self.rest.as_ref().map_or(segment.start(), |it| &it.start);
            let quota = self.scan.quota.as_ref();
            if quota.is_some_and(|quota| quota.ends_before(next)) {
                break;
            }
            let batch = match segment {
                Segment::Memory(batch, _) => {
                    self.place += 1;
                    batch.slice(0, batch.num_rows().min(self.wanted))
                }
                Segment::Store {
                    span,
                    rows,
                    page_rows,
                    also,
                    keep,
                    ..
                } => {
                    let span = self.rest.take().unwrap_or_else(|| span.clone());
                    let most = self.wanted.min(*page_rows);
                    let (batch, rest) = self.scan.page(span, most, *rows, also, *keep).await?;
                    if rest.is_none() {
                        self.place += 1;
                    }
                    self.rest = rest;
                    batch
                }
            };
            if let Some(quota) = quota {
                quota.count(batch.num_rows());
            }
            if batch.num_rows() > 0 {
                self.wanted -= batch.num_rows();
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Scan: table={}", self.scan.table.name)?;
        if self.scan.bounded {
            write!(f, ", keys=bounded")?;
        }
        if let Some((read, all)) = self.scan.buckets {
            write!(f, ", buckets={read} of {all}")?;
        }
        if let Some(indexed) = &self.scan.indexed {
            write!(f, ", indexes=[{}]", indexed.names.join(", "))?;
        } else if self.is_in_memory() {
            write!(f, ", from=memory")?;
        }
        if let Some(limit) = self.scan.limit {
            write!(f, ", limit={limit}")?;
        }
        KeyFilter::show(&self.key_filters, &self.scan.schema, f)
    }
}

impl ExecutionPlan for ScanExec {
    fn name(&self) -> &str {
        "ScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn replace_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn partition_statistics(&self, partition: Option<usize>) -> Result<Arc<Statistics>> {
        let partitions = match partition {
            None => &self.partitions[..],
            Some(place) => self.partitions.get(place..=place).unwrap_or_default(),
        };
        Ok(Arc::new(self.statistics(partitions)))
    }

    fn execute(
        &self,
        partition: usize,
        _context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let unknown = || DataFusionError::Internal("a scan without this partition".into());
        let cursor = Cursor {
            scan: self.scan.clone(),
            segments: self.partitions.get(partition).ok_or_else(unknown)?.clone(),
            place: 0,
            rest: None,
            wanted: self.scan.limit.unwrap_or(usize::MAX),
            sieve: Sieve::new(&self.key_filters),
            metrics: BaselineMetrics::new(&self.metrics, partition),
        };
        let batches = futures::stream::try_unfold(cursor, |mut cursor| async move {
            let batch = cursor.next().await?;
            Ok(batch.map(|batch| (batch, cursor)))
        });
        let schema = self.scan.schema.clone();
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
