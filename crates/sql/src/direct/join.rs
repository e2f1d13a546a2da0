//! Inner joins in which keys lead from table to table: an order and its lines, a line and its item.
//!
//! The tables are put in an order in which each has a narrow [`AccessPath`], given the rows of those before it. For that path the
//! columns of the earlier tables are parameters, so a row under way is the statement's parameters, then all columns of the join.
//! Rows that are found by their whole primary key are asked for all at once. A join that reads many rows is left to DataFusion.

use super::access::{AccessPath, Locator};
use super::cursor::Reader;
use super::query::{MAX_ROWS_READ, decode_wanted};
use super::scalar::{Input, Scalar};
use crate::context::StatementContext;
use crate::query::table_of;
use crate::table_codec::TableCodec;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, JoinType};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::ops::Range;
use std::sync::Arc;
use types::{Datum, Result, Row};

/// Finding an order takes time by the square of their number.
const MAX_TABLES: usize = 8;
/// Rows for which the next table is looked into: each may cost an exchange with another node.
const MAX_LOOKUPS: usize = 512;

/// See the module.
pub(super) struct Join {
    pub(super) lookups: Vec<Lookup>,
    /// How many the statement has.
    parameters: usize,
    /// Columns of all tables.
    width: usize,
}

/// How the rows of one table are found.
pub(super) struct Lookup {
    pub(super) path: AccessPath,
    /// The positions of the table that are read, and the place of each among the join's columns.
    wanted: Vec<usize>,
    places: Vec<usize>,
}

/// The tables and conditions of a join, in no order yet.
pub(super) struct Parts<'p> {
    schema: &'p DFSchema,
    parameters: usize,
    /// Each with its places among the join's columns.
    tables: Vec<(Arc<TableCodec>, Range<usize>)>,
    /// For each column of the join, its position in its table.
    positions: Vec<usize>,
    /// Each with the places that it reads.
    conditions: Vec<(&'p Expr, Vec<usize>)>,
}

impl<'p> Parts<'p> {
    /// `None`: the plan has more than inner joins of tables and conditions on them.
    pub(super) fn of(plan: &'p LogicalPlan, parameters: usize) -> Option<Self> {
        let mut parts = Parts {
            schema: plan.schema(),
            parameters,
            tables: Vec::new(),
            positions: Vec::new(),
            conditions: Vec::new(),
        };
        parts.add(plan)?;
        (parts.positions.len() == parts.schema.fields().len()).then_some(parts)
    }

    pub(super) fn width(&self) -> usize {
        self.positions.len()
    }

    fn add(&mut self, plan: &'p LogicalPlan) -> Option<()> {
        // A table's policies come before all other conditions on it, and stay there.
        let plan = match crate::query::barrier::behind(plan).map(AsRef::as_ref) {
            Some(policies @ LogicalPlan::Filter(filter))
                if matches!(*filter.input, LogicalPlan::TableScan(_)) =>
            {
                policies
            }
            _ => plan,
        };
        let condition = match plan {
            LogicalPlan::Filter(filter) => {
                self.add(&filter.input)?;
                Some(&filter.predicate)
            }
            LogicalPlan::Join(join) if join.join_type == JoinType::Inner && join.on.is_empty() => {
                self.add(&join.left)?;
                self.add(&join.right)?;
                join.filter.as_ref()
            }
            table => return self.add_table(table),
        };
        for term in condition.into_iter().flat_map(split_conjunction) {
            let columns = term.column_refs().into_iter();
            let places = columns.map(|column| self.schema.maybe_index_of_column(column));
            self.conditions.push((term, places.collect::<Option<_>>()?));
        }
        Some(())
    }

    fn add_table(&mut self, plan: &LogicalPlan) -> Option<()> {
        let scan = match plan {
            LogicalPlan::SubqueryAlias(alias) => return self.add_table(&alias.input),
            LogicalPlan::TableScan(scan) => scan,
            _ => return None,
        };
        let is_whole = !crate::query::provider::has_keys(&scan.source)
            && scan.filters.is_empty()
            && scan.fetch.is_none()
            && scan.projection.is_none();
        let table =
            table_of(&scan.source).filter(|_| is_whole && self.tables.len() < MAX_TABLES)?;
        let first = self.width();
        self.positions
            .extend(table.live_columns().map(|(position, _)| position));
        let codec = Arc::new(TableCodec::new(table.clone()).ok()?);
        self.tables.push((codec, first..self.width()));
        Some(())
    }

    /// Takes the table with the narrowest path next, again and again. `wanted`: the columns that later steps read. `None`: no key
    /// leads to one of the tables.
    pub(super) fn order(mut self, mut wanted: Vec<usize>) -> Option<Join> {
        wanted.extend(self.conditions.iter().flat_map(|(_, places)| places));
        let mut known = vec![false; self.width()];
        let mut lookups = Vec::new();
        while !self.tables.is_empty() {
            let paths = self
                .tables
                .iter()
                .map(|(codec, own)| self.path(codec, own, &known));
            let paths = paths.collect::<Option<Vec<_>>>()?.into_iter().enumerate();
            let narrow = paths.filter(|(_, path)| path.is_narrow());
            let (next, path) = narrow.rev().max_by_key(|(_, path)| narrowness(path))?;
            let (_, own) = self.tables.remove(next);
            known[own.clone()].fill(true);
            self.conditions
                .retain(|(_, places)| !places.iter().all(|place| known[*place]));
            let places: Vec<usize> = own.filter(|place| wanted.contains(place)).collect();
            let wanted = places.iter().map(|place| self.positions[*place]).collect();
            lookups.push(Lookup {
                path,
                wanted,
                places,
            });
        }
        Some(Join {
            lookups,
            parameters: self.parameters,
            width: self.width(),
        })
    }

    /// The path to a table under all conditions that read only its `own` columns and `known` ones.
    fn path(
        &self,
        codec: &Arc<TableCodec>,
        own: &Range<usize>,
        known: &[bool],
    ) -> Option<AccessPath> {
        let input = Input {
            schema: self.schema,
            places: Some(&self.positions),
        };
        let mut terms = Vec::new();
        for (term, places) in &self.conditions {
            if places
                .iter()
                .all(|place| known[*place] || own.contains(place))
            {
                let term = Scalar::compile(&self.with_parameters(term, known)?, &input)?;
                if term.is_volatile() || term.waits() {
                    return None;
                }
                terms.push(term);
            }
        }
        Some(AccessPath::choose(
            Arc::clone(codec),
            Some(Scalar::And(terms)),
            &[],
        ))
    }

    /// The term with a parameter for each known column.
    fn with_parameters(&self, term: &Expr, known: &[bool]) -> Option<Expr> {
        let replaced = term.clone().transform(|node| {
            let place = node
                .try_as_col()
                .and_then(|column| self.schema.maybe_index_of_column(column));
            let Some(place) = place.filter(|place| known[*place]) else {
                return Ok(Transformed::no(node));
            };
            let id = format!("${}", self.parameters + place + 1);
            let field = Some(Arc::clone(&self.schema.fields()[place]));
            Ok(Transformed::yes(Expr::Placeholder(Placeholder {
                id,
                field,
            })))
        });
        replaced.ok().map(|replaced| replaced.data)
    }
}

/// Greater for a path that is likely to find fewer rows.
fn narrowness(path: &AccessPath) -> (bool, usize, usize) {
    let (equal, bounds) = match &path.locator {
        Locator::Points { equal, .. } => (equal.len(), 2),
        Locator::Range {
            equal,
            lower,
            upper,
        } => (equal.len(), lower.len().min(1) + upper.len().min(1)),
    };
    (path.is_point(), equal, bounds)
}

impl Join {
    /// `None`: too many rows for this road.
    pub(super) async fn rows(
        &self,
        reader: &mut Reader<'_>,
        ctx: &StatementContext,
        params: &[Datum],
    ) -> Result<Option<Vec<Row>>> {
        let mut first = params.to_vec();
        first.resize(self.parameters + self.width, Datum::Null);
        let mut rows = vec![first];
        for (number, lookup) in self.lookups.iter().enumerate() {
            let is_last = number + 1 == self.lookups.len();
            let most = if is_last { MAX_ROWS_READ } else { MAX_LOOKUPS };
            match self.look_up(lookup, &rows, most, reader, ctx).await? {
                Some(joined) => rows = joined,
                None => return Ok(None),
            }
        }
        for row in &mut rows {
            row.drain(..self.parameters);
        }
        Ok(Some(rows))
    }

    /// Each of `rows` with each row of the next table that belongs to it. `None`: they are more than `most`.
    async fn look_up(
        &self,
        lookup: &Lookup,
        rows: &[Row],
        most: usize,
        reader: &mut Reader<'_>,
        ctx: &StatementContext,
    ) -> Result<Option<Vec<Row>>> {
        let (mut joined, mut asked) = (Vec::new(), Vec::new());
        let mut read = 0;
        for row in rows {
            ctx.pace().await?;
            if let Some(key) = lookup.path.primary_point(row, ctx) {
                asked.extend(key?.map(|key| (row, reader.get(&key))));
                continue;
            }
            let mut cursor = lookup.path.open(row, ctx, None)?;
            while let Some((_, value)) = cursor.next(reader).await? {
                ctx.pace().await?;
                joined.extend(self.joined(lookup, row, &value, ctx)?);
                read += 1;
                if read > MAX_ROWS_READ || joined.len() > most {
                    return Ok(None);
                }
            }
        }
        // A question leaves for another node when it is first awaited.
        let (rows, asked): (Vec<_>, Vec<_>) = asked.into_iter().unzip();
        for (row, found) in rows
            .into_iter()
            .zip(futures::future::try_join_all(asked).await?)
        {
            ctx.pace().await?;
            if let Some(value) = found {
                joined.extend(self.joined(lookup, row, &value, ctx)?);
            }
        }
        Ok(Some(joined))
    }

    /// `None`: the stored row does not meet the conditions.
    fn joined(
        &self,
        lookup: &Lookup,
        row: &Row,
        value: &[u8],
        ctx: &StatementContext,
    ) -> Result<Option<Row>> {
        let mut found = decode_wanted(&lookup.path.codec, value, &lookup.wanted)?;
        if let Some(residual) = &lookup.path.residual
            && !residual.holds(&found, row, ctx)?
        {
            return Ok(None);
        }
        let mut joined = row.clone();
        for (position, place) in lookup.wanted.iter().zip(&lookup.places) {
            std::mem::swap(&mut joined[self.parameters + place], &mut found[*position]);
        }
        Ok(Some(joined))
    }
}
