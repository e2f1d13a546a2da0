//! Stored tables inside plans: the table provider.
//!
//! A scan reads pages of rows at the statement's snapshot through [`crate::context::ReadView`] and
//! decodes the wanted columns straight into Arrow builders. Absent columns (added after a row was
//! written) get the value that the descriptor says. Pages may be in memory already ([`super::columns`]).

use super::access::{SpanFacts, key_condition, probe, spans_of};
use super::async_methods::scan_by;
use super::columns::{ColumnCache, Found};
use super::errors::external;
use super::index_scans::{FoundRows, IndexScan};
use super::scan::{GROWN_PAGE_ROWS, Keeper, PAGE_ROWS, Scan, ScanExec, Segment};
use super::statement::Statement;
use crate::arrow_bridge::field;
use crate::catalog::descriptor::Table;
use crate::context::{ReadView, StatementContext};
use crate::cross_shard::{self, Placement, Quota};
use crate::direct::derived::Definitions;
use crate::monitor::Use;
use crate::table_codec::TableCodec;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{ColumnStatistics, Result};
use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableSource, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::try_join_all;
use std::fmt;
use std::sync::Arc;
use txn::kv::Span;
use types::SqlType;

/// The column that holds the keys of a table's rows, where a plan asks for it: how a row without primary key is found
/// again. No client can write this name.
pub(crate) const ROW_KEY: &str = "\u{1}row key";

/// A stored table as DataFusion scans it.
#[derive(Clone)]
pub struct TableData {
    pub table: Arc<Table>,
    schema: SchemaRef,
    /// An error if the descriptor makes no sense; then its scans say so.
    codec: types::Result<Arc<TableCodec>>,
    /// Positions in the stored row of the schema's columns. [`ROW_KEY`], if it is there, comes after them.
    positions: Vec<usize>,
    definitions: Definitions,
    index_scan: Option<Arc<IndexScan>>,
}

/// What a scan reads of a table.
pub(crate) struct Read<'a> {
    pub context: &'a Arc<StatementContext>,
    pub cache: Option<&'a Arc<ColumnCache>>,
    /// Places in the table's schema.
    pub projection: &'a [usize],
    pub spans: &'a [Span],
    /// Conditions on the key narrow the spans.
    pub bounded: bool,
    pub limit: Option<usize>,
    /// The most that it may have.
    pub partitions: usize,
    /// Of a slice, which has one span and one partition. It gives no row from outside of its span.
    pub quota: Option<Arc<Quota>>,
}

impl fmt::Debug for TableData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TableData({})", self.table.name)
    }
}

/// The Arrow schema of a table's live columns.
pub fn arrow_schema(table: &Table) -> Schema {
    Schema::new(
        table
            .live_columns()
            .map(|(_, c)| field(&c.name, &c.sql_type, !c.not_null))
            .collect::<Vec<_>>(),
    )
}

/// The stored table behind a scan's source, if it is one.
pub fn table_of(source: &Arc<dyn TableSource>) -> Option<&Arc<Table>> {
    data_of(source).map(|data| &data.table)
}

pub(crate) fn codec_of(source: &Arc<dyn TableSource>) -> Option<&Arc<TableCodec>> {
    data_of(source)?.codec.as_ref().ok()
}

pub(crate) fn definitions_of(source: &Arc<dyn TableSource>) -> Definitions {
    let own = data_of(source).map(|data| &data.definitions);
    let found = own.or(super::partitions::definitions_of(source));
    found.cloned().unwrap_or_default()
}

pub(super) fn data_of(source: &Arc<dyn TableSource>) -> Option<&TableData> {
    let source = source.as_ref();
    let provider = source.downcast_ref::<DefaultTableSource>()?;
    let provider: &dyn std::any::Any = provider.table_provider.as_ref();
    provider.downcast_ref()
}

/// Whether a scan shows the keys of its rows.
pub fn has_keys(source: &Arc<dyn TableSource>) -> bool {
    source
        .schema()
        .fields()
        .last()
        .is_some_and(|field| field.name() == ROW_KEY)
}

impl TableData {
    pub fn new(table: Arc<Table>) -> Self {
        TableData {
            schema: Arc::new(arrow_schema(&table)),
            codec: TableCodec::new(table.clone()).map(Arc::new),
            positions: table.live_columns().map(|(position, _)| position).collect(),
            definitions: Definitions::default(),
            index_scan: None,
            table,
        }
    }

    /// The same with `ROW_KEY`.
    pub fn with_keys(table: Arc<Table>) -> Self {
        let mut fields = arrow_schema(&table).fields().to_vec();
        fields.push(Arc::new(field(ROW_KEY, &SqlType::Bytea, false)));
        TableData {
            schema: Arc::new(Schema::new(fields)),
            ..TableData::new(table)
        }
    }

    /// The same with what it takes to use all of the table's indexes.
    pub(super) fn with_definitions(self, planner: &super::Planner<'_>) -> Self {
        TableData {
            definitions: Definitions::of(planner, &self.table),
            ..self
        }
    }

    /// The same for one execution, which may leave out the rows that this does not find.
    pub(super) fn with_index_scan(&self, scan: IndexScan) -> Self {
        TableData {
            index_scan: Some(Arc::new(scan)),
            ..self.clone()
        }
    }

    fn codec(&self) -> Result<&Arc<TableCodec>> {
        self.codec.as_ref().map_err(|e| external(e.clone()))
    }

    /// The keys of all rows, without those of indexes.
    pub(crate) fn rows_span(&self) -> Option<Span> {
        let buckets = spans_of(self.codec.as_ref().ok()?, &[]);
        Some(Span {
            start: buckets.first()?.start.clone(),
            end: buckets.last()?.end.clone(),
        })
    }

    /// The position in the stored row of the column at this place of the schema; `None` for [`ROW_KEY`].
    pub(crate) fn position(&self, place: usize) -> Option<usize> {
        self.positions.get(place).copied()
    }

    /// A scan by this node. `probed`: what is known of some spans already.
    pub(crate) async fn scan_here(
        &self,
        read: Read<'_>,
        probed: &[(Span, SpanFacts)],
    ) -> Result<ScanExec> {
        let (spans, view) = (read.spans, &read.context.view);
        let mut scan = self.scan_of(&read)?;
        // The cache has no keys.
        let (mut parts, statistics, keeper) = match read.cache.filter(|_| scan.keys.is_none()) {
            // A slice has no joins to choose.
            Some(cache) => self.look_up(cache, &scan.columns, spans, view, read.quota.is_none()),
            None => (
                spans.iter().cloned().map(Found::Gap).collect(),
                Vec::new(),
                None,
            ),
        };
        if read.quota.is_some() {
            assert!(spans.len() == 1 && read.partitions == 1, "not a slice");
            parts = parts.into_iter().map(|it| it.within(&spans[0])).collect();
            if !parts.iter().all(|it| matches!(it, Found::Memory { .. })) {
                view.shards.catch_up_to_scan(&spans[0].start, view.at).await;
            }
        }
        let plan = SegmentPlan {
            view,
            schema: &scan.schema,
            partitions: read.partitions,
            keep: !read.bounded,
            row_bytes: read.cache.map_or(0, |cache| cache.row_bytes(&self.table)),
            limit: read.limit,
            probed,
        };
        let segments = parts.into_iter().map(|part| plan.segments(part));
        let segments = try_join_all(segments).await?.into_iter().flatten();
        let segments = segments.collect();
        scan.keeper = keeper.filter(|_| read.limit.is_none());
        Ok(ScanExec::new(scan, segments, statistics, read.partitions))
    }

    fn scan_of(&self, read: &Read<'_>) -> Result<Scan> {
        let (wanted, codec) = (read.projection, self.codec()?);
        Ok(Scan {
            table: self.table.clone(),
            codec: codec.clone(),
            schema: Arc::new(self.schema.project(wanted)?),
            columns: wanted.iter().filter_map(|i| self.position(*i)).collect(),
            keys: wanted.iter().position(|i| *i == self.positions.len()),
            limit: read.limit,
            bounded: read.bounded,
            buckets: match codec.buckets() {
                0 => None,
                all => Some((read.spans.len() as u16, all)),
            },
            keeper: None,
            indexed: None,
            quota: read.quota.clone(),
            context: read.context.clone(),
        })
    }

    fn scan_found(&self, read: &Read<'_>, found: FoundRows) -> Result<ScanExec> {
        let scan = Scan {
            bounded: false,
            buckets: None,
            indexed: Some(found.source),
            ..self.scan_of(read)?
        };
        let rows = Vec::from_iter(found.rows);
        let segments = rows
            .chunks(PAGE_ROWS)
            .map(|rows| scan.segment_of(rows).map_err(external));
        let segments = segments.collect::<Result<_>>()?;
        Ok(ScanExec::new(scan, segments, Vec::new(), read.partitions))
    }

    /// Where the columns at these positions are, span after span.
    fn look_up(
        &self,
        cache: &Arc<ColumnCache>,
        columns: &[usize],
        spans: &[Span],
        view: &ReadView,
        with_statistics: bool,
    ) -> (Vec<Found>, Vec<ColumnStatistics>, Option<Keeper>) {
        let mut parts = Vec::with_capacity(spans.len());
        let mut statistics = Vec::new();
        let mut keeper = None;
        for span in spans {
            let found = cache.find(&self.table, columns, span, view, with_statistics);
            if found
                .parts
                .iter()
                .any(|p| matches!(p, Found::Memory { .. }))
            {
                view.note_read(span);
            }
            parts.extend(found.parts);
            statistics = found.statistics;
            // All of them are one scan: the first name keeps what the others find.
            keeper.get_or_insert_with(|| Keeper::new(cache.clone(), found.scan));
        }
        (parts, statistics, keeper)
    }

    async fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let context = Statement::of(state.config_options())?;
        let all: Vec<usize> = (0..self.schema.fields().len()).collect();
        let codec = self.codec()?;
        let read = Read {
            context,
            cache: Statement::columns(state.config_options()),
            projection: projection.unwrap_or(&all),
            spans: &spans_of(codec, filters),
            bounded: filters.iter().any(|f| key_condition(codec, f).is_some()),
            limit,
            partitions: state.config().target_partitions(),
            quota: None,
        };
        if let Some(index_scan) = &self.index_scan
            && let Some(found) = Box::pin(index_scan.find(read.bounded, context))
                .await
                .map_err(external)?
        {
            return Ok(Arc::new(self.scan_found(&read, found)?));
        }
        context.note_use(&self.table, Use::primary(&self.table, read.bounded), 1);
        match cross_shard::place(self, &read).await? {
            Placement::Spread(spread) => Ok(Arc::new(spread)),
            Placement::Gateway(probed) => Ok(Arc::new(self.scan_here(read, &probed).await?)),
        }
    }
}

/// How a scan makes segments of what the cache has found.
struct SegmentPlan<'a> {
    view: &'a ReadView,
    schema: &'a SchemaRef,
    partitions: usize,
    /// The cache may have what nobody has read yet.
    keep: bool,
    limit: Option<usize>,
    /// Of a stored row, as far as the cache knows.
    row_bytes: usize,
    /// Spans that need not be probed again.
    probed: &'a [(Span, SpanFacts)],
}

impl SegmentPlan<'_> {
    async fn segments(&self, part: Found) -> Result<Vec<Segment>> {
        Ok(match part {
            Found::Memory { span, rows, arrays } => {
                let options = RecordBatchOptions::new().with_row_count(Some(rows));
                let schema = self.schema.clone();
                let batch = RecordBatch::try_new_with_options(schema, arrays, &options)?;
                vec![Segment::Memory(batch, span.start)]
            }
            Found::Store {
                span,
                rows,
                also,
                keep,
            } => vec![Segment::Store {
                span,
                rows: Some(rows),
                row_bytes: self.row_bytes,
                page_rows: GROWN_PAGE_ROWS,
                also,
                keep,
            }],
            Found::Gap(span) => {
                let keep = self.keep && !self.view.has_own_writes(&span);
                let (spans, rows, row_bytes) = match self.limit {
                    Some(limit) if limit <= PAGE_ROWS => (vec![span], None, 0),
                    _ => {
                        let facts = match self.probed.iter().find(|(it, _)| *it == span) {
                            Some((_, facts)) => facts.clone(),
                            None => probe(self.view, span, self.partitions)
                                .await
                                .map_err(external)?,
                        };
                        let rows = facts.rows as usize / facts.parts.len().max(1);
                        (facts.parts, Some(rows), facts.row_bytes)
                    }
                };
                let store = |span| Segment::Store {
                    span,
                    rows,
                    row_bytes: row_bytes.max(self.row_bytes),
                    page_rows: PAGE_ROWS,
                    also: Vec::new(),
                    keep,
                };
                spans.into_iter().map(store).collect()
            }
        })
    }
}

impl TableProvider for TableData {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let codec = self.codec()?;
        Ok(filters
            .iter()
            .map(|filter| match key_condition(codec, filter) {
                Some(_) => TableProviderFilterPushDown::Inexact,
                None => TableProviderFilterPushDown::Unsupported,
            })
            .collect())
    }

    scan_by!(TableData::plan_scan);
}
