//! TABLESAMPLE. Both methods choose row by row, since rows are not in pages, and read the whole table.

use super::binder::{Binder, literal};
use super::errors::from_datafusion;
use super::expressions::Site;
use super::from::Factor;
use super::permission::Mark;
use super::scope::{Scope, Typed};
use crate::functions::forms::SAMPLED;
use datafusion::logical_expr::LogicalPlanBuilder;
use sqlparser::ast;
use types::{Datum, Error, Result, SqlState, SqlType};

impl Binder<'_> {
    pub(super) fn sampled(
        &mut self,
        name: &ast::ObjectName,
        alias: Option<&ast::TableAlias>,
        mut marks: Vec<Mark>,
        sample: &ast::TableSample,
    ) -> Result<Factor> {
        marks.push(Mark::Keys);
        let table = self.table(name, alias, &marks)?;
        let stored = table.names.relations.first().filter(|relation| {
            relation
                .source
                .as_ref()
                .is_some_and(|it| it.foreign.is_none())
        });
        let (Some(relation), Some(quantity)) = (stored, &sample.quantity) else {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "TABLESAMPLE clause can only be applied to tables and materialized views",
            ));
        };
        let key = table
            .names
            .qualified_column(None, &relation.alias, super::ROW_KEY)?
            .value;
        let percent = self.expr(
            &quantity.value,
            &Site::plain(&Scope::default(), "TABLESAMPLE"),
        )?;
        let seed = match &sample.seed {
            Some(seed) => self.value(&seed.value.value)?,
            None => Typed::new(literal(&Datum::Null, &SqlType::Float8)?, SqlType::Float8),
        };
        let chosen = self.call(SAMPLED, vec![key, percent, seed])?;
        let plan = LogicalPlanBuilder::from(table.plan)
            .filter(chosen.expr)
            .and_then(|b| b.build())
            .map_err(from_datafusion)?;
        Ok(Factor { plan, ..table })
    }
}
