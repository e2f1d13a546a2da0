//! The analyser that definitions use: the planner, and the direct executor's expressions.

use super::Session;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::{ExprSettings, StatementContext};
use crate::ddl::analysis::{Analysed, Analyser, RowExpression};
use crate::ddl::parse_expression;
use crate::direct::{Input, Scalar};
use crate::instance::Instance;
use crate::query::later::OpenedRows;
use crate::query::permission::{ColumnId, Noting};
use crate::query::returned::Surrounding;
use crate::query::routine_calls::volatility;
use crate::query::{CastContext, Planner};
use crate::response::ResultColumn;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

pub(crate) struct SessionAnalyser {
    pub instance: Arc<Instance>,
    pub database: ObjectId,
    pub settings: Arc<ExprSettings>,
}

impl Session {
    pub(super) fn analyser(&self) -> SessionAnalyser {
        SessionAnalyser {
            instance: Arc::clone(&self.instance),
            database: self.database_oid,
            settings: Arc::clone(&self.expr_settings),
        }
    }
}

struct Compiled(Scalar);

impl RowExpression for Compiled {
    fn waits(&self) -> bool {
        self.0.waits()
    }

    fn collect_columns(&self, out: &mut Vec<usize>) {
        self.0.collect_columns(out);
    }

    fn evaluate(&self, row: &[Datum], ctx: &StatementContext) -> Result<Datum> {
        self.0.eval(row, &[], ctx)
    }
}

impl SessionAnalyser {
    pub(super) fn planner<'a>(&'a self, catalog: &'a Arc<Catalog>) -> Planner<'a> {
        Planner {
            catalog,
            database: self.database,
            settings: &self.settings,
            registry: &self.instance.registry,
            virtual_tables: &self.instance.virtual_tables,
            surrounding: Surrounding {
                is_unchecked: true,
                ..Surrounding::default()
            },
        }
    }
}

impl Analyser for SessionAnalyser {
    fn planner_for<'a>(&'a self, catalog: &'a Arc<Catalog>) -> Result<Planner<'a>> {
        Ok(self.planner(catalog))
    }

    fn expression(
        &self,
        catalog: &Arc<Catalog>,
        table: Option<&Arc<Table>>,
        expr: &ast::Expr,
        target: Option<&SqlType>,
    ) -> Result<Analysed> {
        analysed(&self.planner(catalog), table, expr, target)
    }

    fn kept_expression(
        &self,
        catalog: &Arc<Catalog>,
        table: Option<&Arc<Table>>,
        text: &str,
        target: Option<&SqlType>,
    ) -> Result<Analysed> {
        let mut planner = self.planner(catalog);
        planner.surrounding.is_stored = true;
        analysed(&planner, table, &parse_expression(text)?, target)
    }

    fn index_expression(
        &self,
        catalog: &Arc<Catalog>,
        table: &Arc<Table>,
        text: &str,
        target: Option<&SqlType>,
    ) -> Result<Analysed> {
        let mut planner = self.planner(catalog);
        (
            planner.surrounding.is_stored,
            planner.surrounding.is_indexed,
        ) = (true, true);
        analysed(&planner, Some(table), &parse_expression(text)?, target)
    }

    fn column_places(
        &self,
        catalog: &Arc<Catalog>,
        query: &ast::Query,
    ) -> Result<Vec<Option<usize>>> {
        let mut places = Vec::new();
        let plan = self.planner(catalog).query(query, &[])?.plan;
        let walked = plan.apply_throughout(|node| {
            let inputs: Vec<_> = node
                .inputs()
                .iter()
                .flat_map(|input| input.schema().columns())
                .collect();
            node.apply_to_expressions(|expr| {
                expr.apply(|part| {
                    match part {
                        Expr::Column(column) => {
                            places.push(inputs.iter().position(|input| input == column))
                        }
                        Expr::OuterReferenceColumn(..) => places.push(None),
                        _ => {}
                    }
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        });
        walked.map_err(|error| Error::internal(error.to_string()))?;
        Ok(places)
    }

    fn columns_of_query(
        &self,
        catalog: &Arc<Catalog>,
        query: &ast::Query,
    ) -> Result<(Vec<ColumnId>, OpenedRows)> {
        self.planner(catalog).columns_of_query(query)
    }

    fn columns_read(
        &self,
        catalog: &Arc<Catalog>,
        table: &Table,
        condition: &ast::Expr,
        is_stored: bool,
    ) -> Result<Vec<ColumnId>> {
        let mut planner = self.planner(catalog);
        planner.surrounding.is_stored = is_stored;
        let from = [crate::dml::permission::target_item(
            catalog,
            table,
            &table.name,
        )];
        planner.columns_read(&from, Some(condition), &[], Noting::Named, &[])
    }

    fn domain_rules(
        &self,
        catalog: &Arc<Catalog>,
        column: &crate::catalog::descriptor::Column,
    ) -> Result<Option<crate::query::domains::DomainRules>> {
        self.planner(catalog)
            .domain_rules(&column.sql_type, column.domain)
    }

    fn query(&self, catalog: &Arc<Catalog>, query: &ast::Query) -> Result<Vec<ResultColumn>> {
        Ok(self.planner(catalog).query(query, &[])?.columns.to_vec())
    }
}

fn analysed(
    planner: &Planner<'_>,
    table: Option<&Arc<Table>>,
    expr: &ast::Expr,
    target: Option<&SqlType>,
) -> Result<Analysed> {
    let (schema, places) = match table {
        None => (DFSchema::empty(), Vec::new()),
        Some(table) => {
            let places = table.live_columns().map(|(place, _)| place).collect();
            (Planner::table_schema(table, &table.name)?, places)
        }
    };
    let cast = target.map(|sql_type| (sql_type, CastContext::Assignment));
    let (analysed, sql_type) = planner.typed_scalar(expr, &schema, cast, &mut Vec::new())?;
    // It keeps its own type where no assignment makes it the wanted one.
    if let Some(wanted) = target.filter(|wanted| !sql_type.same_base(wanted)) {
        let (wanted, own) = (wanted.bare_name(), sql_type.bare_name());
        return Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!("expression is of type {own} where type {wanted} is needed"),
        ));
    }
    let input = Input {
        schema: &schema,
        places: Some(&places),
    };
    let scalar = Scalar::compile(&analysed, &input)
        .ok_or_else(|| Error::unsupported("a subquery or aggregate in this expression"))?;
    let volatility = volatility(&analysed);
    Ok(Analysed {
        sql_type,
        volatility,
        expression: Box::new(Compiled(scalar)),
    })
}
