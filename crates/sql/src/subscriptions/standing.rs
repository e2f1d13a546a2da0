//! What metrics tell of subscriptions. One that stands still makes its publisher keep its log, until that disk is full.

use super::stored;
use crate::context::ReadView;
use crate::instance::Instance;
use std::sync::Arc;
use txn::ReadScope;
use types::Result;

pub struct Standing {
    pub database: String,
    pub name: String,
    pub is_enabled: bool,
    /// Its last attempt has failed, also for a reason that may pass, such as a publisher out of reach.
    pub is_retrying: bool,
    /// Of copies and of changes, since it was made.
    pub errors: i64,
    /// Updates and deletions that found no row.
    pub missing_rows: i64,
    /// When the publisher committed the last transaction that is applied; Unix microseconds.
    pub commit_micros: Option<i64>,
}

impl Instance {
    /// Of all databases.
    pub async fn subscription_standings(&self) -> Result<Vec<Standing>> {
        let spans = [stored::span()];
        let at = self
            .coordinator
            .read_timestamp(ReadScope::Spans(&spans))
            .await?;
        let view = ReadView::committed(Arc::clone(self.coordinator.shards()), at);
        let all = stored::all(&view).await?.into_iter();
        self.catch_up().await?;
        let catalog = self.catalog.current();
        let standings = all.filter_map(|it| {
            Some(Standing {
                database: catalog.database(it.database)?.name.clone(),
                name: it.name,
                is_enabled: it.job.is_some(),
                is_retrying: it.job.is_some() && it.report.phase == stored::Phase::Retrying,
                errors: it.report.copy_errors + it.report.apply_errors,
                missing_rows: it.report.missing_rows,
                commit_micros: it.report.commit_micros,
            })
        });
        Ok(standings.collect())
    }
}
