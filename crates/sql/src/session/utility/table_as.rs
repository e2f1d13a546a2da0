//! CREATE TABLE … AS, of a query or of a prepared statement.

use crate::ddl::{self, DdlContext};
use crate::explain::profile::Profile;
use crate::response::Response;
use crate::session::Session;
use crate::session::prepared::Prepared;
use sqlparser::ast;
use std::sync::Arc;
use syntax::Statement;
use types::{Datum, Error, Result, SqlState};

impl Session {
    pub(super) async fn run_create_table_as(
        &mut self,
        table: &ast::CreateTable,
        query: &ast::Query,
        with_data: bool,
        statement: &Prepared,
        params: &[Datum],
        profile: Option<&Arc<Profile>>,
    ) -> Result<String> {
        self.ensure_active();
        self.refuse_if_read_only("CREATE TABLE AS")?;
        let text: Arc<str> = query.to_string().into();
        let inner = Statement::of_query(Box::new(query.clone()));
        let mut source = self.plan(Arc::clone(&text), inner, statement.declared_types())?;
        let name = crate::query::names::object_name(&table.name)
            .pop()
            .unwrap_or_default();
        if self.relation(None, &name).is_ok() {
            // The new table may hide one that the query reads.
            let query = self
                .with_ddl(async |d: &mut DdlContext<'_>| ddl::qualified(d, query))
                .await?;
            source = self.plan(
                text,
                Statement::of_query(Box::new(query)),
                statement.declared_types(),
            )?;
        }
        let columns = source.columns.clone().unwrap_or_else(|| Arc::new([]));
        let made = self
            .with_ddl(async |d: &mut DdlContext<'_>| ddl::create_table_as(table, &columns, d).await)
            .await?;
        let Some(oid) = made.filter(|_| with_data) else {
            return Ok("CREATE TABLE AS".to_string());
        };
        let response = Box::pin(self.run_query(Arc::new(source), params, profile)).await?;
        let Response::Rows { set, .. } = response else {
            return Err(Error::internal("a query gave no rows"));
        };
        let count = self.insert_rows(oid, set).await?;
        Ok(format!("SELECT {count}"))
    }

    pub(super) async fn run_create_table_as_execute(
        &mut self,
        table: &ast::CreateTable,
        name: &str,
        arguments: &[ast::Expr],
        with_data: bool,
        profile: Option<&Arc<Profile>>,
    ) -> Result<String> {
        let (source, params) = self.with_arguments(name, arguments).await?;
        let (Statement::Query(query) | Statement::ChangeWith(query), "SELECT") =
            (&source.statement, source.statement.command())
        else {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                "prepared statement is not a SELECT",
            ));
        };
        // The query's parameters are its own, and it sees no variables of a routine that executes it.
        let variables = self.routines.variables.take();
        let create = self.run_create_table_as(table, query, with_data, &source, &params, profile);
        let tag = Box::pin(create).await;
        self.routines.variables = variables;
        tag
    }
}
