//! The triggers of TRUNCATE. They fire around the definition, which has the catalog to itself while it runs.

use crate::ddl::{self, DdlContext};
use crate::dml::triggers::PreparedTrigger;
use crate::session::Session;
use sqlparser::ast;
use types::Result;
use types::routine::{Event, Timing};

impl Session {
    pub(in crate::session) async fn truncate_with_triggers(
        &mut self,
        statement: &ast::Statement,
        truncate: &ast::Truncate,
    ) -> Result<String> {
        let notices = self.notices.len();
        let tables = self
            .with_ddl(async |d: &mut DdlContext<'_>| ddl::truncated_tables(d, truncate))
            .await?;
        self.notices.truncate(notices);
        let (catalog, analyser) = (self.catalog(), self.analyser());
        let mut triggers = Vec::new();
        for table in tables.into_iter().filter_map(|oid| catalog.table(oid)) {
            triggers.extend(PreparedTrigger::all(&analyser.planner(&catalog), table)?);
        }
        self.fire_for_truncate(&triggers, Timing::Before).await?;
        let tag = self
            .with_ddl(async |d: &mut DdlContext<'_>| ddl::execute(statement, d).await)
            .await?;
        self.fire_for_truncate(&triggers, Timing::After).await?;
        Ok(tag)
    }

    async fn fire_for_truncate(
        &mut self,
        triggers: &[PreparedTrigger],
        timing: Timing,
    ) -> Result<()> {
        let mut ctx = self.statement_context(false)?;
        let mut serving = self.serving(&mut ctx)?;
        let _loan = ctx.lend(&mut serving.txn);
        for trigger in triggers {
            if trigger.concerns(Event::Truncate, &[], ctx.is_replica()) {
                serving
                    .server
                    .run(trigger.fire_for_statement(timing, Event::Truncate, &[], &ctx))
                    .await?;
            }
        }
        Ok(())
    }
}
