//! Whether an outer join has found a row, for that row as one value and for its `tableoid`.
//!
//! A column that is never NULL tells. A relation without one gets a hidden column, its witness, below the join. That costs a step
//! in the plan, and only the clauses behind FROM show whether it is needed. So they note which relations lack one, and the query is
//! bound a second time. RETURNING, which gets the columns of other relations from a query, asks for a witness by its name.

use super::binder::{Binder, literal};
use super::errors::from_datafusion;
use super::quantified::subquery_of;
use super::scope::{Relation, Scope, Typed, Visible};
use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, SubqueryAlias};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Datum, Result, SqlType};

/// The name of the column. No client can write it.
pub(crate) const WITNESS: &str = "\u{1}witness";

/// Aliases of relations.
#[derive(Default)]
pub(super) struct Witnesses {
    /// Those that get one.
    pub given: BTreeSet<String>,
    /// Those that would have needed one.
    pub missed: BTreeSet<String>,
}

impl Witnesses {
    /// Something asks whether the relation has a row.
    pub fn ask(&mut self, relation: &Relation) {
        if relation.row.lacks_witness {
            self.missed.insert(relation.alias.clone());
        }
    }

    /// The same of all tables in reach.
    pub fn ask_tables(&mut self, scope: &Scope<'_>) {
        let levels = std::iter::successors(Some(scope), |level| level.parent);
        let relations = levels.flat_map(|level| &level.relations);
        relations
            .filter(|it| it.source.is_some())
            .for_each(|it| self.ask(it));
    }

    pub fn are_given_in(&self, names: &Scope<'_>) -> bool {
        names
            .relations
            .iter()
            .any(|it| self.given.contains(&it.alias))
    }
}

impl Relation {
    pub(super) fn witness(&self) -> Option<&Visible> {
        self.columns.last().filter(|it| it.name == WITNESS)
    }
}

impl Binder<'_> {
    /// `alias.witness`. Until the second binding a constant stands for it.
    pub(super) fn named_witness(&mut self, alias: &str, scope: &Scope<'_>) -> Result<Typed> {
        if let Ok(witness) = scope.qualified_column(None, alias, WITNESS) {
            return Ok(witness.value);
        }
        self.witnesses.missed.insert(alias.into());
        Ok(Typed::new(
            literal(&Datum::Bool(true), &SqlType::Bool)?,
            SqlType::Bool,
        ))
    }

    /// The side of a join for which there may be no row.
    pub(super) fn nullable_side(
        &mut self,
        mut plan: LogicalPlan,
        names: &mut Scope<'_>,
    ) -> Result<LogicalPlan> {
        for relation in names.relations.iter_mut().filter(|it| !it.row.nullable) {
            relation.row.nullable = true;
            let tells = |it: &Visible| matches!(it.value.expr.nullable(plan.schema()), Ok(false));
            if !self.witnesses.given.contains(&relation.alias) {
                let is_told = relation.shown().any(tells);
                relation.row.lacks_witness = !is_told;
                continue;
            }
            let value =
                literal(&Datum::Bool(true), &SqlType::Bool)?.alias(self.qualifier("witness#"));
            let at = plan.schema().fields().len();
            plan = with_column(&plan, value).map_err(from_datafusion)?;
            let column = Column::from(plan.schema().qualified_field(at));
            relation.columns.push(Visible {
                name: WITNESS.into(),
                value: Typed::new(Expr::Column(column), SqlType::Bool),
                declared_modifier: true,
                table: 0,
                attribute: 0,
                domain: None,
                hidden: true,
            });
        }
        Ok(plan)
    }
}

/// The value, or NULL where the column is.
pub(super) fn if_present(column: &Visible, value: Expr) -> Expr {
    let there = column.value.expr.clone().is_not_null();
    Expr::Case(Case::new(
        None,
        vec![(Box::new(there), Box::new(value))],
        None,
    ))
}

/// A lateral query keeps the form by which its join knows it.
fn with_column(plan: &LogicalPlan, value: Expr) -> DfResult<LogicalPlan> {
    Ok(match plan {
        LogicalPlan::SubqueryAlias(it) => {
            let input = Arc::new(with_column(&it.input, value)?);
            LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(input, it.alias.clone())?)
        }
        LogicalPlan::Subquery(it) => {
            LogicalPlan::Subquery(subquery_of(with_column(&it.subquery, value)?))
        }
        _ => {
            let columns = plan.schema().columns().into_iter().map(Expr::Column);
            let all = columns.chain([value]).collect();
            LogicalPlan::Projection(Projection::try_new(all, Arc::new(plan.clone()))?)
        }
    })
}
