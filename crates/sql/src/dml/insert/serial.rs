//! The values of a serial or identity column, drawn for many rows at once.
//!
//! A call of `nextval` checks privileges, finds its sequence and notes its value for `currval`: a quarter of the work for a small row.
//! Where no other expression of the statement can tell, the rows get their values just before they are written. One row gets its
//! default in the usual way, and those behind it take what is reserved already. Each row gets the value that it would have got alone.

use super::{Given, Insert, Source};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::dml::prepared::{ColumnDefault, Prepared, sequence_value};
use crate::functions::Volatility;
use types::{Result, Row, SqlType};

impl Insert {
    /// The position of the column that can be left to [`draw`], unless triggers or routines run beside the statement.
    pub(super) fn serial_column(&self, target: &Prepared) -> Option<usize> {
        let is_plain = |given: &Given| matches!(given, Given::Value(it) if !it.scalar().waits());
        let has_plain_rows = match &self.source {
            Source::Values(rows) => rows.len() > 1 && rows.iter().flatten().all(is_plain),
            Source::Query { query, .. } => {
                query.volatility != Volatility::Volatile && !query.has_effects
            }
        };
        if !has_plain_rows || self.conflict.is_some() || target.is_view || target.routing.is_some()
        {
            return None;
        }
        let mut may_use_sequences = self
            .missing
            .iter()
            .filter(|at| match &target.defaults[**at] {
                ColumnDefault::Value(value) => value.scalar().waits(),
                ColumnDefault::Sequence(_) => true,
                ColumnDefault::Null | ColumnDefault::Region(_) => false,
            });
        let position = *may_use_sequences.next()?;
        let is_serial = match &target.defaults[position] {
            ColumnDefault::Value(value) => is_next_value(value.scalar(), true),
            _ => true,
        };
        let column = &target.table.columns[position];
        let is_integer = matches!(
            column.sql_type,
            SqlType::Int2 | SqlType::Int4 | SqlType::Int8
        );
        (is_serial && is_integer && may_use_sequences.next().is_none()).then_some(position)
    }
}

/// `may_be_cast`: to the column's type.
fn is_next_value(scalar: &Scalar, may_be_cast: bool) -> bool {
    match scalar {
        Scalar::Cast { operand, cast } if may_be_cast => {
            cast.rules.is_none() && cast.conversion.is_none() && is_next_value(operand, false)
        }
        Scalar::Call {
            function,
            arguments,
            ..
        } => {
            function.name == "nextval"
                && function.callee.is_none()
                && !arguments.iter().any(Scalar::is_volatile)
        }
        _ => false,
    }
}

/// Fills the column at `position`. After an error only the rows that have their value are left: their own errors come first.
pub(super) async fn draw(
    target: &Prepared,
    position: usize,
    rows: &mut Vec<Row>,
    ctx: &StatementContext,
) -> Result<()> {
    let sql_type = &target.table.columns[position].sql_type;
    let (later_rows, mut filled) = (ctx.rows_left() - 1, 0);
    let fill = async {
        while filled < rows.len() {
            ctx.expect_rows(rows.len() - filled + later_rows);
            let first = target.default_value(position, ctx).await?;
            // Of `nextval(NULL)`, which has drawn nothing.
            let wanted = if first.is_null() {
                0
            } else {
                rows.len() - filled - 1
            };
            rows[filled][position] = first;
            filled += 1;
            for value in ctx.effects.further_values(wanted) {
                rows[filled][position] = sequence_value(value, sql_type)?;
                filled += 1;
            }
        }
        Ok(())
    };
    let result = fill.await;
    rows.truncate(filled);
    result
}
