//! A hash join with the rows of its build side: as it travels, and as a step of DataFusion again.

use super::Plan;
use super::expression::{Decoder, Encoder, Expression, unknown};
use super::wire::Rows;
use crate::functions::Registry;
use crate::query::pauses::{as_written, looking};
use crate::query::statement::Statement;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::{JoinSide, JoinType, NullEquality, Result};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::joins::{HashJoinExec, HashJoinExecBuilder, PartitionMode};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Wider rows are joined by the gateway, which knows their tables and so makes batches of fewer.
pub(super) const MAX_ROW_BYTES: usize = 1 << 10;

/// The joins in which a row of the probe (right) side needs nothing but the build side. The others also give rows of the build side,
/// by whether any slice has a partner. A kind travels as its place here.
const KINDS: [JoinType; 5] = [
    JoinType::Inner,
    JoinType::Right,
    JoinType::RightSemi,
    JoinType::RightAnti,
    JoinType::RightMark,
];

/// See the module.
#[derive(Serialize, Deserialize)]
pub(super) struct Join {
    build: Rows,
    kind: usize,
    /// Of the build and the probe side.
    keys: Vec<(Expression, Expression)>,
    nulls_are_equal: bool,
    condition: Option<Condition>,
    projection: Option<Vec<usize>>,
}

/// What must hold of a pair of rows beside their keys.
#[derive(Serialize, Deserialize)]
struct Condition {
    predicate: Expression,
    /// Its columns, without rows.
    columns: Rows,
    /// For each of them whether it is of the build side, and its place in its side.
    origins: Vec<(bool, usize)>,
}

impl Join {
    /// Whether it can travel, if its build side is small.
    pub fn is_portable(join: &HashJoinExec, registry: &Registry) -> bool {
        Join::of(
            join,
            RecordBatch::new_empty(join.left().schema()),
            registry,
            true,
        )
        .is_some()
    }

    /// `None`: only the gateway can run it. `is_planning`: see [`Encoder`].
    pub fn of(
        join: &HashJoinExec,
        build: RecordBatch,
        registry: &Registry,
        is_planning: bool,
    ) -> Option<Join> {
        let kind = KINDS.iter().position(|it| it == join.join_type());
        let encode = |expr: &Arc<dyn PhysicalExpr>, schema: &Schema| {
            let encoder = Encoder {
                registry,
                schema,
                is_planning,
            };
            encoder.encode(expr)
        };
        let (left, right) = (join.left().schema(), join.right().schema());
        let keys = join.on().iter();
        let keys = keys.map(|(l, r)| encode(l, &left).zip(encode(r, &right)));
        let condition = |filter: &JoinFilter| {
            let origins = filter.column_indices().iter();
            let origins = origins.map(|it| (it.side == JoinSide::Left, it.index));
            Some(Condition {
                predicate: encode(as_written(filter.expression()), filter.schema())?,
                columns: Rows(RecordBatch::new_empty(filter.schema().clone())),
                origins: origins.collect(),
            })
        };
        Some(Join {
            build: Rows(build),
            kind: kind.filter(|_| !join.null_aware)?,
            keys: keys.collect::<Option<_>>()?,
            nulls_are_equal: join.null_equality() == NullEquality::NullEqualsNull,
            condition: join
                .filter()
                .map_or(Some(None), |it| condition(it).map(Some))?,
            projection: join.projection.as_ref().map(|it| it.to_vec()),
        })
    }

    /// The step as DataFusion runs it. `decoder` is for the rows of `probe`.
    pub fn above(&self, probe: Plan, decoder: &Decoder<'_>) -> Result<Plan> {
        let decode = |expr: &Expression, rows: &Rows| {
            let schema = rows.0.schema_ref();
            Decoder { schema, ..*decoder }.decode(expr)
        };
        let keys = self.keys.iter();
        let keys = keys.map(|(l, r)| Ok((decode(l, &self.build)?, decoder.decode(r)?)));
        let filter = self.condition.as_ref().map(|it| -> Result<_> {
            let origins = it.origins.iter().map(|&(is_build, index)| {
                let side = if is_build {
                    JoinSide::Left
                } else {
                    JoinSide::Right
                };
                ColumnIndex { index, side }
            });
            let predicate = decode(&it.predicate, &it.columns)?;
            let filter = JoinFilter::new(predicate, origins.collect(), it.columns.0.schema());
            Ok(looking(&filter, &Statement::of(decoder.options)?.cancel))
        });
        let kind = *KINDS.get(self.kind).ok_or_else(|| unknown("join"))?;
        let build = source_of(vec![self.build.0.clone()])?;
        HashJoinExecBuilder::new(build, probe, keys.collect::<Result<_>>()?, kind)
            .with_filter(filter.transpose()?)
            .with_projection(self.projection.clone())
            .with_partition_mode(PartitionMode::CollectLeft)
            .with_null_equality(match self.nulls_are_equal {
                true => NullEquality::NullEqualsNull,
                false => NullEquality::NullEqualsNothing,
            })
            .build_exec()
    }
}

/// A step that gives these batches, which are one at least.
pub(super) fn source_of(batches: Vec<RecordBatch>) -> Result<Plan> {
    let schema = batches[0].schema();
    Ok(MemorySourceConfig::try_new_exec(&[batches], schema, None)?)
}
