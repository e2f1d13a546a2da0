//! A call with a column definition list within ROWS FROM: `f(x) AS (a integer, b text)`.
//!
//! `sqlparser`'s tree has no place for the list. It stands as [`words`] behind an operator `AS`, which prints as it was written.

use crate::parser::Parser;
use crate::{words, words_of};
use sqlparser::ast::{BinaryOperator, Expr, TableAliasColumnDef};
use types::Result;

const AS: &str = "AS";

/// The call and its list, if it is one.
pub fn defined_call(expr: &Expr) -> Option<(&Expr, Vec<TableAliasColumnDef>)> {
    let Expr::BinaryOp {
        left,
        op: BinaryOperator::Custom(word),
        right,
    } = expr
    else {
        return None;
    };
    let list = words_of(right).filter(|_| word == AS)?;
    Some((left, Parser::new(list).ok()?.column_definitions().ok()?))
}

/// The other way.
pub fn with_definitions(call: Expr, columns: &[TableAliasColumnDef]) -> Expr {
    let columns = Vec::from_iter(columns.iter().map(ToString::to_string));
    Expr::BinaryOp {
        left: Box::new(call),
        op: BinaryOperator::Custom(AS.into()),
        right: Box::new(words(format!("({})", columns.join(", ")))),
    }
}

impl Parser<'_> {
    pub(super) fn column_definitions(&mut self) -> Result<Vec<TableAliasColumnDef>> {
        self.in_parens(|p| {
            Ok(TableAliasColumnDef {
                name: p.column_id()?,
                data_type: Some(p.data_type()?),
            })
        })
    }
}
