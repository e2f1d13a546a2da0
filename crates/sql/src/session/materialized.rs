//! CREATE and REFRESH MATERIALIZED VIEW: the session runs the query, `ddl::materialized` does the rest.

use super::Session;
use crate::access::Actor;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::ddl::{DdlContext, materialized, quote_ident};
use crate::explain::profile::Profile;
use crate::pg_catalog::relations::schema_name;
use crate::response::{Response, RowSet};
use sqlparser::ast;
use std::sync::Arc;
use syntax::Statement;
use types::{Error, Result};

impl Session {
    pub(super) async fn run_create_materialized(
        &mut self,
        definition: &ast::Statement,
        with_data: bool,
        profile: Option<&Arc<Profile>>,
    ) -> Result<String> {
        const TAG: &str = "CREATE MATERIALIZED VIEW";
        self.ensure_active();
        self.refuse_if_read_only(TAG)?;
        let made = self
            .with_ddl(async |d: &mut DdlContext<'_>| materialized::define(d, definition).await)
            .await?;
        Ok(match made.filter(|_| with_data) {
            Some(oid) => format!("SELECT {}", self.refresh(oid, true, true, profile).await?),
            None => TAG.to_string(),
        })
    }

    pub(super) async fn run_refresh(
        &mut self,
        name: &ast::ObjectName,
        concurrently: bool,
        with_data: bool,
    ) -> Result<&'static str> {
        const TAG: &str = "REFRESH MATERIALIZED VIEW";
        self.ensure_active();
        self.refuse_if_read_only(TAG)?;
        if concurrently && !with_data {
            return Err(Error::syntax(
                "CONCURRENTLY and WITH NO DATA options cannot be used together",
            ));
        }
        let oid = self
            .with_ddl(async |d: &mut DdlContext<'_>| {
                materialized::lock(d, name, concurrently).await
            })
            .await?;
        self.refresh(oid, concurrently, with_data, None).await?;
        Ok(TAG)
    }

    /// Replaces the rows of a materialized view that is locked, and counts the new ones.
    async fn refresh(
        &mut self,
        oid: ObjectId,
        in_place: bool,
        with_data: bool,
        profile: Option<&Arc<Profile>>,
    ) -> Result<u64> {
        let table = self
            .with_ddl(async |d: &mut DdlContext<'_>| materialized::begin_refresh(d, oid))
            .await?;
        let _acting = self.act_as(Actor::Owner(table.owner));
        let rows = match with_data {
            true => Some(self.rows_of_view(&table, profile).await?),
            false => None,
        };
        self.with_ddl(async |d: &mut DdlContext<'_>| {
            materialized::make_room(d, &table, in_place, with_data).await
        })
        .await?;
        match rows {
            Some(rows) => self.insert_rows(oid, rows).await,
            None => Ok(0),
        }
    }

    async fn rows_of_view(
        &mut self,
        table: &Table,
        profile: Option<&Arc<Profile>>,
    ) -> Result<RowSet> {
        let schema = schema_name(&self.catalog(), table.schema);
        let columns: Vec<String> = table
            .columns
            .iter()
            .map(|column| quote_ident(&column.name))
            .collect();
        let text = format!(
            "SELECT {} FROM {}.{}",
            columns.join(", "),
            quote_ident(&schema),
            quote_ident(&table.name)
        );
        let query = self.plan(text.as_str().into(), Statement::parse(&text)?, Vec::new())?;
        match Box::pin(self.run_query(Arc::new(query), &[], profile)).await? {
            Response::Rows { set, .. } => Ok(set),
            _ => Err(Error::internal("a query gave no rows")),
        }
    }
}
