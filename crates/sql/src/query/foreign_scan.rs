//! Foreign tables inside plans: a query at the foreign server, read through a cursor. Only DataFusion runs these scans.

mod conditions;

use super::async_methods::scan_by;
use super::errors::external;
use super::provider::ROW_KEY;
use super::statement::Statement;
use crate::arrow_bridge::{array_from_datums, field};
use crate::context::StatementContext;
use crate::foreign::{Login, RemoteCursor, RemoteTable, remote_format};
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use std::fmt;
use std::sync::{Arc, OnceLock};
use types::{Error, Row, SqlType};

/// A foreign table as DataFusion scans it.
#[derive(Debug)]
pub(super) struct ForeignData {
    remote: RemoteTable,
    /// The live columns, and perhaps [`ROW_KEY`].
    schema: SchemaRef,
}

struct ForeignScanExec {
    scan: Arc<Scan>,
    properties: Arc<PlanProperties>,
}

struct Scan {
    remote: RemoteTable,
    login: Login,
    sql: String,
    schema: SchemaRef,
    /// Of the columns that are fetched.
    positions: Vec<usize>,
    /// The place of [`ROW_KEY`] in the schema.
    key: Option<usize>,
    /// See [`RemoteTable::key_columns`]. The first row tells.
    key_columns: OnceLock<Vec<(usize, String)>>,
}

enum Progress {
    Unopened,
    Open(RemoteCursor),
    Done,
}

impl ForeignData {
    pub fn new(remote: RemoteTable, keyed: bool) -> ForeignData {
        // Nothing enforces the NOT NULL of a foreign table.
        let columns = remote
            .table
            .live_columns()
            .map(|(_, it)| field(&it.name, &it.sql_type, true));
        let key = keyed.then(|| field(ROW_KEY, &SqlType::Bytea, false));
        let schema = Arc::new(Schema::new(Vec::from_iter(columns.chain(key))));
        ForeignData { remote, schema }
    }

    async fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (context, remote) = (Statement::of(state.config_options())?, &self.remote);
        let schema = match projection {
            Some(wanted) => Arc::new(self.schema.project(wanted)?),
            None => Arc::clone(&self.schema),
        };
        let names = schema.fields().iter().map(|it| it.name());
        let positions = Vec::from_iter(names.filter_map(|it| remote.table.column_position(it)));
        let key = schema.column_with_name(ROW_KEY).map(|(at, _)| at);
        let mut items = Vec::from_iter(positions.iter().map(|at| remote.column(*at)));
        items.extend(key.map(|_| RemoteTable::ROW_ID.to_string()));
        if items.is_empty() {
            items.push("NULL".into());
        }
        let mut sql = format!("SELECT {} FROM {}", items.join(", "), remote.name);
        for (number, filter) in filters.iter().enumerate() {
            let changed = || {
                external(Error::internal(format!(
                    "a remote condition has become {filter}"
                )))
            };
            sql += if number == 0 { " WHERE " } else { " AND " };
            sql += &conditions::as_sql(filter, remote).ok_or_else(changed)?;
        }
        if let Some(limit) = limit.and_then(|it| i64::try_from(it).ok()) {
            sql += &format!(" LIMIT {limit}");
        }
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let login = remote.login(context).map_err(external)?;
        Ok(Arc::new(ForeignScanExec {
            scan: Arc::new(Scan {
                remote: remote.clone(),
                login,
                sql,
                schema,
                positions,
                key,
                key_columns: OnceLock::new(),
            }),
            properties: Arc::new(properties),
        }))
    }
}

impl TableProvider for ForeignData {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match conditions::as_sql(filter, &self.remote) {
            Some(_) => TableProviderFilterPushDown::Exact,
            None => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    scan_by!(ForeignData::plan_scan);
}

impl Scan {
    async fn next(
        &self,
        progress: Progress,
        ctx: &StatementContext,
    ) -> types::Result<Option<(Vec<Row>, Progress)>> {
        let placed = |error: Error| {
            error.context(format!(
                "remote SQL command: {}",
                syntax::text::without_secrets(&self.sql)
            ))
        };
        let cursor = match progress {
            Progress::Unopened => self.login.declare(&self.sql, ctx).await.map_err(placed)?,
            Progress::Open(cursor) => cursor,
            Progress::Done => return Ok(None),
        };
        let count = self.remote.rows_at_once("fetch_size", &self.login);
        let answer = cursor.fetch(count, ctx).await.map_err(placed)?;
        let (format, mut rows) = (remote_format(ctx), Vec::with_capacity(answer.rows.len()));
        for texts in &answer.rows {
            ctx.cancel.check()?;
            let mut row = self.remote.values(&self.positions, texts, &format, ctx)?;
            if let Some(place) = self.key {
                let columns = match self.key_columns.get() {
                    Some(known) => known,
                    None => {
                        let found = self.remote.key_columns(&self.positions, texts, ctx).await?;
                        self.key_columns.get_or_init(|| found)
                    }
                };
                row.insert(place, RemoteTable::key(texts, columns)?);
            }
            rows.push(row);
        }
        let progress = if rows.len() < count {
            Progress::Done
        } else {
            Progress::Open(cursor)
        };
        Ok((!rows.is_empty()).then_some((rows, progress)))
    }

    fn batch(&self, rows: &[Row]) -> Result<RecordBatch> {
        let mut types = Vec::from_iter(
            self.positions
                .iter()
                .map(|at| self.remote.table.columns[*at].sql_type.clone()),
        );
        if let Some(place) = self.key {
            types.insert(place, SqlType::Bytea);
        }
        let array = |(at, sql_type): (usize, &SqlType)| {
            array_from_datums(rows.iter().map(|row| &row[at]), sql_type).map_err(external)
        };
        let arrays = types.iter().enumerate().map(array).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(
            Arc::clone(&self.schema),
            arrays,
            &options,
        )?)
    }
}

impl fmt::Debug for ForeignScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ForeignScanExec({})", self.scan.remote.table.name)
    }
}

impl DisplayAs for ForeignScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Foreign Scan on {}, Remote SQL: {}",
            self.scan.remote.table.name, self.scan.sql
        )
    }
}

impl ExecutionPlan for ForeignScanExec {
    fn name(&self) -> &str {
        "ForeignScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        _partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let ctx = Arc::clone(Statement::of(context.session_config().options())?);
        let start = (Arc::clone(&self.scan), ctx, Progress::Unopened);
        let batches = futures::stream::try_unfold(start, |(scan, ctx, progress)| async move {
            match scan.next(progress, &ctx).await.map_err(external)? {
                Some((rows, progress)) => scan
                    .batch(&rows)
                    .map(|batch| Some((batch, (scan, ctx, progress)))),
                None => Ok(None),
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            Arc::clone(&self.scan.schema),
            batches,
        )))
    }
}
