//! The steps in which the rows of a table are held against a new constraint.

use super::super::DdlContext;
use super::super::context::gone;
use super::super::rows::PAGE_ROWS;
use super::super::validation::{Batch, Rule};
use super::reading::hold;
use crate::jobs::work::ConstraintCheck;
use crate::table_codec::TableCodec;
use std::sync::Arc;
use txn::kv::{ReadScope, WaitPolicy};
use types::Result;

/// `true`: all rows meet it, and it is valid.
pub(super) async fn step(d: &mut DdlContext<'_>, check: &mut ConstraintCheck) -> Result<bool> {
    if check.read.is_over {
        return validate(d, check).await;
    }
    let table = hold(d, check.table).await?;
    check.read.begin(&table);
    // A second table is not waited for while this one is held.
    d.wait = WaitPolicy::NoWait;
    let rule = Rule::of(d, &table, check.constraint).await?;
    let codec = TableCodec::new(Arc::clone(&table))?;
    let spans = rule.spans(&table);
    let view = d.newest_view_in(ReadScope::Spans(&spans)).await?;
    let (mut batch, rows) = (Batch::default(), check.step_rows());
    let mut wanted = rows;
    while wanted > 0 {
        let page = check.read.page(d, &codec, &view, wanted.min(PAGE_ROWS));
        wanted = batch.fill(page.await?, rows);
    }
    rule.check(d, &codec, &view, &batch).await?;
    Ok(false)
}

async fn validate(d: &mut DdlContext<'_>, check: &mut ConstraintCheck) -> Result<bool> {
    let table = d.lock_definition(check.table).await?;
    let table = table.ok_or_else(|| gone(check.table))?;
    if table.data_id != check.read.data_id {
        // The rows have got another place since.
        check.read.is_over = false;
        return Ok(false);
    }
    let mut table = (*table).clone();
    for known in &mut table.checks {
        known.not_valid &= known.oid != check.constraint;
    }
    for known in &mut table.foreign_keys {
        // It may have been altered since the job began.
        known.not_valid &= known.oid != check.constraint || known.not_enforced;
    }
    d.put_table(table)?;
    Ok(true)
}
