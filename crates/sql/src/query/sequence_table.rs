//! `SELECT … FROM sequence`: its one row, as pg_dump and people ask for it.

use super::async_methods::scan_by;
use super::errors::external;
use super::statement::Statement;
use crate::arrow_bridge::{array_from_datums, field};
use crate::catalog::descriptor::{ObjectId, Sequence};
use crate::context::StatementContext;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use std::sync::Arc;
use types::{Datum, SqlType};

pub(super) const COLUMNS: [(&str, SqlType); 3] = [
    ("last_value", SqlType::Int8),
    // How many values are reserved ahead, which PostgreSQL shows here, is known to no single node.
    ("log_cnt", SqlType::Int8),
    ("is_called", SqlType::Bool),
];

#[derive(Debug)]
pub(super) struct SequenceRow {
    sequence: ObjectId,
    schema: SchemaRef,
}

impl SequenceRow {
    pub fn new(sequence: &Sequence) -> Self {
        let fields = COLUMNS.map(|(name, ty)| field(name, &ty, false));
        SequenceRow {
            sequence: sequence.oid,
            schema: Arc::new(Schema::new(fields.to_vec())),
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
        let row = state_of(context, self.sequence).await;
        let (last_value, is_called) = row.map_err(external)?;
        let row = [
            Datum::Int8(last_value),
            Datum::Int8(0),
            Datum::Bool(is_called),
        ];
        let columns = row.iter().zip(COLUMNS);
        let columns =
            columns.map(|(value, (_, ty))| array_from_datums(std::iter::once(value), &ty));
        let columns = columns.collect::<types::Result<Vec<_>>>();
        let batch = RecordBatch::try_new(self.schema.clone(), columns.map_err(external)?)?;
        let schema = self.schema.clone();
        let plan = MemorySourceConfig::try_new_exec(&[vec![batch]], schema, projection.cloned())?;
        Ok(plan)
    }
}

impl TableProvider for SequenceRow {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    scan_by!(SequenceRow::plan_scan);
}

/// A dump still has the sequences that were dropped or restarted after its snapshot, and must not take them for unused.
async fn state_of(context: &StatementContext, oid: ObjectId) -> types::Result<(i64, bool)> {
    let (last_value, is_called) = context.effects.sequence_row(oid).await?;
    if !is_called
        && context.read_only
        && let Some(sequence) = context.catalog.sequence(oid)
        && !context.catalog.is_temporary_schema(sequence.schema)
        && let Ok((instance, _)) = context.effects.session()
        && let Some(state) = (instance.sequences.deleted_state(sequence, context.view.at)).await?
    {
        return Ok(state);
    }
    Ok((last_value, is_called))
}
