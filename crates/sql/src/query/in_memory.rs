//! Rows that the statement has already, as a table inside a plan.

use super::async_methods::scan_by;
use super::errors::external;
use super::kernels::as_type;
use super::memory::KeptRows;
use super::statement::Statement;
use crate::arrow_bridge::{array_from_datums, sql_type_of};
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Column, DFSchema, DataFusionError, Result, TableReference};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::{DefaultTableSource, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableSource, TableType};
use datafusion::physical_plan::ExecutionPlan;
use std::sync::Arc;
use types::Row;

/// Where the rows are.
#[derive(Debug)]
pub(super) enum Origin {
    /// A part of the statement returns them: see [`super::returned`].
    Returned(usize),
    Given {
        rows: Vec<Row>,
        _counted: KeptRows,
    },
}

#[derive(Debug)]
pub(super) struct InMemory {
    origin: Origin,
    schema: SchemaRef,
}

/// A plan that has these columns and rows. The rows count in `memory` as long as it is there.
pub(crate) fn in_place_of(
    name: String,
    schema: &DFSchema,
    rows: Vec<Row>,
    memory: KeptRows,
) -> Result<LogicalPlan> {
    let (mut fields, mut shown) = (Vec::new(), Vec::new());
    for (number, (qualifier, field)) in schema.iter().enumerate() {
        let own = format!("{name}#{number}");
        fields.push(field.as_ref().clone().with_name(&own));
        let column = Column::new(Some(TableReference::bare(name.as_str())), own);
        shown.push(Expr::Column(column).alias_qualified(qualifier.cloned(), field.name()));
    }
    let table = InMemory::new(
        Origin::Given {
            rows,
            _counted: memory,
        },
        fields,
    );
    LogicalPlanBuilder::scan(
        TableReference::bare(name),
        provider_as_source(Arc::new(table)),
        None,
    )?
    .project(shown)?
    .build()
}

/// Of a scan's source, if it is such a table.
pub(super) fn origin_of(source: &Arc<dyn TableSource>) -> Option<&Origin> {
    let source = source.as_ref().downcast_ref::<DefaultTableSource>()?;
    source
        .table_provider
        .downcast_ref::<InMemory>()
        .map(|table| &table.origin)
}

impl InMemory {
    pub fn new(origin: Origin, fields: Vec<Field>) -> InMemory {
        InMemory {
            origin,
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
        let returned;
        let rows: &[Row] = match &self.origin {
            Origin::Given { rows, .. } => rows,
            Origin::Returned(slot) => {
                let parts = Statement::of(state.config_options())?.parts.as_deref();
                returned = parts
                    .and_then(|parts| parts.returned(*slot))
                    .ok_or_else(|| {
                        DataFusionError::Internal("a part of WITH has not run".into())
                    })?;
                &returned
            }
        };
        scan_of(rows, &self.schema, projection)
    }
}

/// A plan that gives some columns of these rows.
pub(super) fn scan_of(
    rows: &[Row],
    schema: &Schema,
    projection: Option<&Vec<usize>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let all: Vec<usize> = (0..schema.fields().len()).collect();
    let wanted = projection.unwrap_or(&all);
    let schema: SchemaRef = Arc::new(schema.project(wanted)?);
    let mut arrays = Vec::with_capacity(wanted.len());
    for (index, field) in wanted.iter().zip(schema.fields()) {
        let values = rows.iter().map(|row| &row[*index]);
        let array = array_from_datums(values, &sql_type_of(field));
        arrays.push(
            array
                .and_then(|it| as_type(it, field.data_type()))
                .map_err(external)?,
        );
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    let batch = RecordBatch::try_new_with_options(schema.clone(), arrays, &options)?;
    Ok(MemorySourceConfig::try_new_exec(
        &[vec![batch]],
        schema,
        None,
    )?)
}

impl TableProvider for InMemory {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    scan_by!(InMemory::plan_scan);
}
