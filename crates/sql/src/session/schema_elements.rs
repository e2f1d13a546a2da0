//! CREATE SCHEMA with the definitions of what is in it (PostgreSQL's manual, CREATE SCHEMA).
//!
//! They run after the schema is made, in its owner's name, and with the schema first in the search path.

use super::Session;
use crate::access::Actor;
use crate::ddl::quote_ident;
use crate::query::names::object_name;
use futures::future::BoxFuture;
use sqlparser::ast::{self, SchemaName};
use syntax::Statement;
use types::{Error, Result};

const SEARCH_PATH: &str = "search_path";

impl Session {
    /// `elements`: their texts, in the order in which they are to run.
    pub(super) fn create_schema_with<'a>(
        &'a mut self,
        schema: &'a ast::Statement,
        elements: &'a [String],
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(self.run_elements(schema, elements))
    }

    async fn run_elements(
        &mut self,
        schema: &ast::Statement,
        elements: &[String],
    ) -> Result<String> {
        // All of it is one transaction.
        self.is_alone = false;
        let tag = self.run_definition(schema).await?;
        let name = match schema {
            ast::Statement::CreateSchema {
                schema_name: SchemaName::Simple(name) | SchemaName::NamedAuthorization(name, _),
                ..
            } => object_name(name).pop(),
            _ => None,
        };
        let catalog = self.catalog();
        let made = name.and_then(|name| catalog.schema_by_name(self.database_oid, &name));
        let made = made.ok_or_else(|| Error::internal("the new schema is not there"))?;
        let before = self.shared.with_settings(|it| it.get(SEARCH_PATH));
        let before = before.unwrap_or_default();
        let own = quote_ident(&made.name);
        self.set_path(&match before.trim().is_empty() {
            true => own,
            false => format!("{own}, {before}"),
        })?;
        let owner = self.act_as(Actor::Role(made.owner));
        for text in elements {
            match Statement::parse(text)? {
                Statement::Define(it) => self.run_definition(&it).await?,
                Statement::DefineExtra(it) => self.run_extra_definition(&it).await?,
                _ => return Err(Error::syntax("this cannot be a part of CREATE SCHEMA")),
            };
        }
        drop(owner);
        self.set_path(&before)?;
        Ok(tag)
    }

    /// As SET LOCAL, so that a failure undoes it.
    fn set_path(&mut self, path: &str) -> Result<()> {
        self.shared
            .with_settings(|it| it.assign(SEARCH_PATH, path, true))?;
        self.refresh_settings();
        Ok(())
    }
}
