//! ANALYZE: see [`crate::statistics`].

use super::Session;
use crate::access::Privileges;
use crate::catalog::Relation;
use types::{Error, Result, SqlState};

impl Session {
    /// `command`: ANALYZE or VACUUM. Without names: all tables of the database that the role may maintain.
    pub(super) async fn run_analyze(
        &mut self,
        command: &str,
        names: &[(Option<String>, String)],
    ) -> Result<()> {
        self.ensure_active();
        self.begin_statement().await?;
        let ctx = self.statement_context(false)?;
        let mut tables: Vec<_> = ctx
            .catalog
            .tables(self.database_oid)
            .filter(|_| names.is_empty())
            .cloned()
            .collect();
        for (schema, name) in names {
            if let Some(Relation::Table(table)) = self.maintained(schema.as_deref(), name)? {
                tables.extend(ctx.catalog.with_descendants(&table));
            }
        }
        let owns_database = ctx
            .catalog
            .database(self.database_oid)
            .is_some_and(|it| ctx.rights().inherits(it.owner));
        for table in tables {
            if owns_database
                || ctx
                    .rights()
                    .on(table.object())
                    .has_any(Privileges::MAINTAIN)
            {
                let unstored = self.instance.analyze(&table, &ctx.view).await?;
                self.active_mut()?
                    .analyses
                    .extend(unstored.map(|it| (table.oid, it)));
            } else if !names.is_empty() {
                ctx.effects.warn(Error::new(
                    SqlState::WARNING,
                    format!(
                        "permission denied to {} \"{}\", skipping it",
                        command.to_ascii_lowercase(),
                        table.name
                    ),
                ));
            }
        }
        Ok(())
    }
}
