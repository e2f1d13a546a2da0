//! Virtual tables inside plans: rows computed when the plan runs, filters left to DataFusion.

use super::async_methods::scan_by;
use super::catalog_cache::{CatalogCache, CatalogRows, CatalogSource};
use super::columns::ColumnCache;
use super::errors::external;
use super::statement::Statement;
use crate::arrow_bridge::{array_from_datums, field};
use crate::cluster::View;
use crate::context::StatementContext;
use crate::jobs;
use crate::pg_catalog::VirtualTable;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::DefaultTableSource;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::logical_expr::TableSource;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use std::fmt;
use std::sync::Arc;

/// A virtual table as DataFusion scans it.
pub struct VirtualData {
    pub(super) table: Arc<VirtualTable>,
    pub(super) schema: SchemaRef,
}

impl fmt::Debug for VirtualData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VirtualData({}.{})", self.table.schema, self.table.name)
    }
}

impl VirtualData {
    pub fn new(table: Arc<VirtualTable>) -> Self {
        let fields: Vec<_> = table
            .columns
            .iter()
            .map(|(name, ty)| field(name, ty, true))
            .collect();
        VirtualData {
            table,
            schema: Arc::new(Schema::new(fields)),
        }
    }

    async fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let context = Statement::of(state.config_options())?;
        let all = self.all_columns();
        let wanted = projection.unwrap_or(&all);
        let batch = if CatalogCache::keeps(&self.table) {
            let unshared = CatalogCache::default();
            let cache =
                Statement::columns(state.config_options()).map_or(&unshared, |it| &it.catalogs);
            let rows = cache.current(self, context).await.map_err(external)?;
            rows.batch.project(wanted)?
        } else {
            self.batch(context, wanted).await?
        };
        let schema = batch.schema();
        let plan = MemorySourceConfig::try_new_exec(&[vec![batch]], schema, None)?;
        Ok(plan)
    }
}

impl TableProvider for VirtualData {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    scan_by!(VirtualData::plan_scan);
}

impl VirtualData {
    async fn batch(&self, context: &StatementContext, wanted: &[usize]) -> Result<RecordBatch> {
        let stored = match crate::sagas::views::has(self.table.schema, self.table.name) {
            true => Some(crate::sagas::views::rows_of(&self.table, context).await),
            false => crate::large_objects::rows_of(&self.table, context).await,
        };
        let stored = stored.or(crate::admission::view::rows_of(&self.table, context).await);
        let stored = stored.or(crate::backup::views::rows_of(&self.table, context).await);
        let stored = stored.or(crate::streams::views::rows_of(&self.table, context).await);
        let stored =
            stored
                .or(crate::pg_catalog::prepared_transactions::rows_of(&self.table, context).await);
        let stored = stored.or(crate::replicated::views::rows_of(&self.table, context).await);
        let stored = stored.or(crate::subscriptions::views::rows_of(&self.table, context).await);
        let stored = stored.or(crate::monitor::views::rows_of(&self.table, context).await);
        let stored = stored.or(crate::statistics::views::rows_of(&self.table, context).await);
        let rows = match (View::of(&self.table), context.effects.cluster()) {
            _ if stored.is_some() => stored.unwrap_or(Ok(Vec::new())),
            (Some(view), cluster) => view.rows(cluster.as_deref(), context).await,
            _ => match jobs::rows_of(&self.table, context).await {
                Some(rows) => rows,
                None => crate::pg_catalog::activity::rows_of(&self.table, context)
                    .await
                    .unwrap_or_else(|| self.table.all_rows(context)),
            },
        };
        let mut rows =
            crate::pg_catalog::grants::complete(&self.table, context, rows.map_err(external)?);
        crate::pg_catalog::server::add_last_values(&self.table, wanted, context, &mut rows)
            .await
            .map_err(external)?;
        self.batch_of(&rows, wanted)
    }

    pub(super) fn all_columns(&self) -> Vec<usize> {
        (0..self.table.columns.len()).collect()
    }

    pub(super) fn batch_of(&self, rows: &[types::Row], wanted: &[usize]) -> Result<RecordBatch> {
        let mut arrays = Vec::with_capacity(wanted.len());
        for index in wanted {
            let values = rows.iter().map(|row| &row[*index]);
            let ty = &self.table.columns[*index].1;
            arrays.push(array_from_datums(values, ty).map_err(external)?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(
            Arc::new(self.schema.project(wanted)?),
            arrays,
            &options,
        )?)
    }
}

/// A virtual table for the row executor: outdated rows will do if those of single objects can be made.
pub(crate) async fn source(
    table: &Arc<VirtualTable>,
    ctx: &StatementContext,
    cache: &ColumnCache,
) -> types::Result<CatalogSource> {
    match cache.catalogs.last(table, ctx) {
        Some(last) if !last.is_outdated || table.has_keys() => Ok(last),
        _ => current(table, ctx, cache).await,
    }
}

/// All rows and columns of a virtual table.
pub(crate) async fn current(
    table: &Arc<VirtualTable>,
    ctx: &StatementContext,
    cache: &ColumnCache,
) -> types::Result<CatalogSource> {
    let data = VirtualData::new(Arc::clone(table));
    let rows = if CatalogCache::keeps(table) {
        cache.catalogs.current(&data, ctx).await?
    } else {
        ctx.pause().await?;
        let batch = Box::pin(data.batch(ctx, &data.all_columns()))
            .await
            .map_err(super::errors::from_datafusion)?;
        Arc::new(CatalogRows::new(data.table, batch))
    };
    let is_outdated = false;
    Ok(CatalogSource { rows, is_outdated })
}

/// The virtual table behind a scan's source, if it is one.
pub(crate) fn table_of(source: &Arc<dyn TableSource>) -> Option<&Arc<VirtualTable>> {
    let source = source.as_ref().downcast_ref::<DefaultTableSource>()?;
    source
        .table_provider
        .downcast_ref::<VirtualData>()
        .map(|data| &data.table)
}
