//! A large query uses indexes for the tables of which it wants few rows.
//!
//! Before DataFusion rewrites a plan, each scan is given the access path of the conditions above it that concern its table alone.
//! If the statistics say that the path has few rows, they are read while the scan is planned. If they turn out to be many, the
//! table is scanned after all, so a wrong estimate costs about one more scan.
//!
//! **Why it is right.** The conditions stay where they are, so a scan only has to give all rows that meet them. They pass no step
//! for which the other rows matter, and so no barrier of a policy. Only the bounds of a path are evaluated here.

use super::memory::KeptRows;
use super::provider::{TableData, codec_of, data_of, definitions_of};
use super::scan::MIN_PARTITION_ROWS;
use crate::context::StatementContext;
use crate::direct::cursor::Reader;
use crate::direct::rivals::Wanted;
use crate::direct::{AccessPath, Input, Locator, Scalar};
use crate::table_codec::{Access, prefix_span};
use crate::walk::Walk;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, TableScan};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::Datum;
use types::key::table_prefix;

/// Of a table's rows. To fetch so many takes about as long as to scan all in the column cache.
const MAX_SHARE: f64 = 0.01;
/// A path is tried if its estimate is within this part of the most rows.
const MARGIN: f64 = 0.5;
/// Whatever the size of the table.
const MAX_ROWS: f64 = 100_000.0;
const MAX_BYTES: usize = 16 << 20;
/// Of a table that other nodes hold. Each hundred rows take an exchange, and those nodes would scan it themselves.
const MAX_FAR_ROWS: f64 = 2000.0;

/// The way to the rows of a scan in one execution.
pub(super) struct IndexScan {
    path: AccessPath,
    params: Arc<[Datum]>,
}

/// All stored rows that may meet the conditions, by their keys.
pub(super) struct FoundRows {
    pub rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub source: Indexed,
}

/// What a scan keeps of the way in which its rows were found.
pub(crate) struct Indexed {
    pub names: Vec<String>,
    /// For the estimates of joins, which apply the conditions themselves.
    pub table_rows: usize,
    _memory: KeptRows,
}

/// Gives scans their paths. The plan is as it was bound, and has no volatile calls.
pub(super) fn with_paths(plan: LogicalPlan, params: &[Datum]) -> Result<LogicalPlan> {
    Ok(visit(plan, Vec::new(), &params.into())?.data)
}

/// `terms`: a row of the plan that does not meet them all is of no use.
fn visit(
    plan: LogicalPlan,
    terms: Vec<Expr>,
    params: &Arc<[Datum]>,
) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::TableScan(mut scan) = plan {
        if let Some(data) = with_path(&scan, &terms, params) {
            scan.source = provider_as_source(Arc::new(data));
        }
        return Ok(Transformed::yes(LogicalPlan::TableScan(scan)));
    }
    let mut of_inputs = terms_of_inputs(&plan, terms).into_iter();
    crate::rows::with_stack(|| {
        let plan = plan
            .map_subqueries(|query| visit(query, Vec::new(), params))?
            .data;
        plan.map_children(|input| visit(input, of_inputs.next().unwrap_or_default(), params))
    })
}

fn terms_of_inputs(plan: &LogicalPlan, mut terms: Vec<Expr>) -> Vec<Vec<Expr>> {
    match plan {
        LogicalPlan::Filter(filter) => {
            terms.extend(plain_terms(&filter.predicate));
            vec![terms]
        }
        LogicalPlan::SubqueryAlias(alias) => {
            vec![renamed(terms, plan.schema(), alias.input.schema(), &Some)]
        }
        LogicalPlan::Projection(projection) => {
            let input = projection.input.schema();
            let place = |at: usize| {
                let item = match &projection.expr[at] {
                    Expr::Alias(alias) => &*alias.expr,
                    other => other,
                };
                input.maybe_index_of_column(item.try_as_col()?)
            };
            vec![renamed(terms, plan.schema(), input, &place)]
        }
        LogicalPlan::Join(join) => {
            let own = Vec::from_iter(join.filter.iter().flat_map(plain_terms));
            let sides = match join.join_type {
                JoinType::Inner => {
                    terms.extend(own);
                    [&terms, &terms]
                }
                JoinType::Left => [&terms, &own],
                JoinType::Right => [&own, &terms],
                _ => return Vec::new(),
            };
            let (left, right) = (join.left.schema(), join.right.schema());
            let width = left.fields().len();
            vec![
                renamed(sides[0].clone(), plan.schema(), left, &|at| {
                    (at < width).then_some(at)
                }),
                renamed(sides[1].clone(), plan.schema(), right, &|at| {
                    at.checked_sub(width)
                }),
            ]
        }
        _ => Vec::new(),
    }
}

/// Those that read no outer row.
fn plain_terms(condition: &Expr) -> impl Iterator<Item = Expr> {
    let terms = split_conjunction(condition).into_iter();
    terms
        .filter(|it| it.any_column_refs() && !it.contains_outer())
        .cloned()
}

/// The terms whose columns are all in the input, as it names them. `place`: where a column is there.
fn renamed(
    terms: Vec<Expr>,
    output: &DFSchema,
    input: &DFSchema,
    place: &dyn Fn(usize) -> Option<usize>,
) -> Vec<Expr> {
    let below = |expr: &Expr| {
        let at = output.maybe_index_of_column(expr.try_as_col()?)?;
        let (qualifier, field) = input.iter().nth(place(at)?)?;
        // The metadata has the SQL type.
        (field.metadata() == output.field(at).metadata())
            .then(|| Expr::Column((qualifier, field).into()))
    };
    let rename = |term: Expr| {
        let mut is_whole = true;
        let term = term.transform_up(|expr| {
            let column = below(&expr);
            is_whole &= column.is_some() || expr.try_as_col().is_none();
            Ok(column.map_or(Transformed::no(expr), Transformed::yes))
        });
        Some(term.ok()?.data).filter(|_| is_whole)
    };
    terms.into_iter().filter_map(rename).collect()
}

fn with_path(scan: &TableScan, terms: &[Expr], params: &Arc<[Datum]>) -> Option<TableData> {
    let (data, schema) = (data_of(&scan.source)?, &*scan.projected_schema);
    if terms.is_empty() || scan.projection.is_some() || scan.fetch.is_some() {
        return None;
    }
    let places = Vec::from_iter((0..schema.fields().len()).map_while(|at| data.position(at)));
    let input = Input {
        schema,
        places: Some(&places),
    };
    // The key of a row is no stored column.
    let stored = renamed(terms.to_vec(), schema, schema, &|at| {
        (at < places.len()).then_some(at)
    });
    let compiled = stored.iter().filter_map(|it| Scalar::compile(it, &input));
    let compiled = Vec::from_iter(compiled.filter(|it| !it.waits()));
    let condition = (!compiled.is_empty()).then(|| Scalar::And(compiled));
    let path = AccessPath::choose(Arc::clone(codec_of(&scan.source)?), condition, &[]);
    let path = path.or_derived(definitions_of(&scan.source), &[]);
    let params = Arc::clone(params);
    (path.is_bounded() || path.has_rivals())
        .then(|| data.with_index_scan(IndexScan { path, params }))
}

impl IndexScan {
    /// `None`: the table is to be scanned. `is_bounded`: that scan would read a range of the primary key only.
    pub(super) async fn find(
        &self,
        is_bounded: bool,
        ctx: &StatementContext,
    ) -> types::Result<Option<FoundRows>> {
        let (IndexScan { path, params }, Ok((instance, _))) = (self, ctx.effects.session()) else {
            return Ok(None);
        };
        let table = path.codec.table();
        let statistics = instance
            .runtime
            .statistics
            .of_table(table, ctx, false)
            .await;
        if statistics.rows < MIN_PARTITION_ROWS as f64 {
            return Ok(None);
        }
        let paths = path.cheapest(Wanted::default(), params, ctx).await.paths;
        let is_range = matches!(&paths[..], [only] if only.access == Access::Primary && matches!(only.locator, Locator::Range { .. }));
        let share: f64 = paths
            .iter()
            .map(|it| it.share(&statistics, params, ctx))
            .sum();
        let is_far = (ctx.view.shards).is_any_elsewhere(&prefix_span(&table_prefix(table.data_id)));
        let most = (statistics.rows * MAX_SHARE).min(if is_far { MAX_FAR_ROWS } else { MAX_ROWS });
        if is_range && is_bounded || statistics.rows * share > most * MARGIN {
            return Ok(None);
        }
        let (mut rows, mut memory) = (BTreeMap::new(), ctx.large_values.kept_rows());
        for path in &paths {
            // A bound that fails does so in its condition, if a row gets there.
            let Ok(mut cursor) = path.open(params, ctx, None) else {
                return Ok(None);
            };
            while let Some((key, value)) = cursor.next(&mut Reader::View(&ctx.view)).await? {
                ctx.pace().await?;
                if rows.len() as f64 >= most
                    || memory.add_bytes(key.len() + value.len()).is_err()
                    || memory.bytes() > MAX_BYTES
                {
                    return Ok(None);
                }
                // Copies, which do not keep the pages that they were read in.
                rows.insert(key.to_vec(), value.to_vec());
            }
        }
        paths.iter().for_each(|it| ctx.note_scan(it));
        let mut names = Vec::from_iter(paths.iter().filter_map(|it| it.index_name().cloned()));
        names.dedup();
        let source = Indexed {
            names,
            table_rows: statistics.rows as usize,
            _memory: memory,
        };
        Ok(Some(FoundRows { rows, source }))
    }
}
