//! Foreign keys with PERIOD: the parents that equal a child in the other columns must cover its period together.
//!
//! A child locks all parents that overlap it, as another child locks its one. The columns of a key WITHOUT OVERLAPS count as key
//! columns, so who changes or deletes such a parent waits. That writer then looks for children in the *gaps*: those parts of the old
//! period that no parent covers any more. Only its own rows can cover any of it, so it waits for no writer of another parent.

use super::prepared::compile_over;
use crate::catalog::descriptor::{ForeignKey, Table};
use crate::context::{ReadView, StatementContext};
use crate::direct::cursor::Reader;
use crate::direct::query::matches;
use crate::direct::{AccessPath, Scalar};
use crate::query::errors::from_datafusion;
use crate::query::planner::Planner;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use types::packed::multirange::Multirange;
use types::{Datum, Error, Result};

/// What the parents that were found so far leave of a period.
pub struct Gaps<'a> {
    path: &'a AccessPath,
    values: &'a [Datum],
    /// Of the period in the path's table.
    position: usize,
    pub left: Multirange,
}

impl<'a> Gaps<'a> {
    /// `path` leads into `parent` or a partition of it. `values` are its parameters, without NULLs.
    pub fn new(
        key: &ForeignKey,
        parent: &Table,
        path: &'a AccessPath,
        values: &'a [Datum],
    ) -> Result<Self> {
        let position = key.referenced_columns[values.len() - 1];
        Ok(Gaps {
            path,
            values,
            position: path.codec.table().position_of(parent, position),
            left: period_of(values)?,
        })
    }

    /// Takes away what a stored row covers. Returns whether that is one of the parents.
    pub fn fill(&mut self, stored: &[u8], ctx: &StatementContext) -> Result<bool> {
        let is_parent = matches(self.path, stored, self.values, ctx)?;
        if is_parent {
            let period = self.path.codec.decode_row(stored, &[self.position])?;
            self.left = self.left.difference(&period_of(&period)?);
        }
        Ok(is_parent)
    }

    /// Whether a view has parents, and they leave nothing. An empty period has none.
    pub async fn are_filled_in(mut self, view: &ReadView, ctx: &StatementContext) -> Result<bool> {
        let mut cursor = self.path.open(self.values, ctx, None)?;
        while let Some((_, stored)) = cursor.next(&mut Reader::View(view)).await? {
            ctx.pace().await?;
            if self.fill(&stored, ctx)? && self.left.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The last one of a key's values.
pub fn period_of(values: &[Datum]) -> Result<Multirange> {
    Multirange::of(values.last().expect("a key has columns"))
}

/// `column && parameter`, both counted from zero.
pub fn overlaps(
    planner: &Planner<'_>,
    table: &Table,
    position: usize,
    parameter: usize,
) -> Result<Scalar> {
    let sql_type = &table.columns[position].sql_type;
    let field = crate::arrow_bridge::field("a", sql_type, true);
    let schema = DFSchema::try_from(Schema::new(vec![field])).map_err(from_datafusion)?;
    let expr = syntax::expression(&format!("a OPERATOR(pg_catalog.&&) ${}", parameter + 1))?;
    let mut declared = vec![Some(sql_type.clone()); parameter + 1];
    let compiled = compile_over(
        &planner.for_definitions(),
        &expr,
        &schema,
        &[position],
        &mut declared,
    )?;
    let (scalar, _) = compiled.ok_or_else(|| Error::internal("an operator that takes a query"))?;
    Ok(scalar)
}
