//! What a plan asks of an inverted index.

use super::query::{Builder, Query};
use super::{Class, Operator, Search};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::table_codec::TableCodec;
use types::{Datum, Result};

/// `column operator argument`.
pub struct Condition {
    /// Its place in the index.
    pub column: usize,
    pub class: Class,
    pub operator: Operator,
    /// The same for all rows.
    pub argument: Scalar,
}

/// Conditions that all must hold.
pub struct Lookup {
    /// Its place among the table's indexes.
    pub index: usize,
    pub conditions: Vec<Condition>,
    /// The index's predicate and then the conditions, over the table's columns by position.
    pub test: Scalar,
}

impl Lookup {
    /// The search for one execution.
    pub fn open(
        &self,
        codec: &TableCodec,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Search> {
        let mut builder = Builder {
            column: 0,
            is_exact: true,
        };
        let mut parts = Vec::with_capacity(self.conditions.len());
        for condition in &self.conditions {
            builder.column = condition.column;
            parts.push(match &*condition.argument.eval_ref(&[], params, ctx)? {
                Datum::Null => Query::NOTHING,
                argument => {
                    condition
                        .class
                        .query(condition.operator, argument, &mut builder, ctx)?
                }
            });
        }
        let query = builder.all(parts);
        Ok(Search::new(codec, self.index, query, builder.is_exact))
    }

    /// The test with values in the place of what is the same for all rows, and the positions that it reads.
    pub fn test_for(&self, params: &[Datum], ctx: &StatementContext) -> (Scalar, Vec<usize>) {
        let (mut test, mut reads) = (self.test.clone(), Vec::new());
        test.rewrite(&mut |part| {
            let value = part
                .is_row_independent()
                .then(|| part.eval(&[], params, ctx))?;
            value.ok().map(Scalar::Constant)
        });
        test.collect_columns(&mut reads);
        reads.sort_unstable();
        reads.dedup();
        (test, reads)
    }
}
