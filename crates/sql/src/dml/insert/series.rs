//! An INSERT of one row that runs for many sets of parameters at once.

use super::{Given, Source, Written};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::dml::writer::Writer;
use crate::dml::{DmlPlan, DmlResult, Work};
use crate::query::Runtime;
use txn::Transaction;
use types::{Error, Result, Row};

impl DmlPlan {
    /// Whether it inserts one row, fails, or waits, and does nothing else. Several executions then are one INSERT of all their rows.
    pub fn only_adds_a_row(&self) -> bool {
        let Work::Insert(insert) = &self.work else {
            return false;
        };
        let is_value = |given: &Given| {
            match given {
            Given::Default => true,
            Given::Value(value) => !value.scalar().any(&mut |part| {
                matches!(part, Scalar::Call { function, .. } if function.name == "set_config")
            }),
            Given::Query(_) => false,
        }
        };
        let target = &self.target;
        matches!(&insert.source, Source::Values(rows) if rows.len() == 1 && rows[0].iter().all(is_value))
            && insert.conflict.is_none()
            && (self.returned.is_none() && self.rules.is_none())
            && (self.guard.is_none() && self.view_checks.is_none())
            && (target.triggers.is_empty() && target.routing.is_none() && !target.is_view) && target.remote.is_none()
            && !self.set.has_regions
            // A row could refer to a later one.
            && (target.outgoing.iter()).all(|it| it.key.referenced_table != target.table.oid)
    }

    /// Runs one that [only adds a row](DmlPlan::only_adds_a_row), under the lock of its table. An error is the one that the first
    /// failing execution would have had, but that foreign keys are checked last; the caller has to roll back.
    pub async fn execute_for_each(
        &self,
        txn: &mut Transaction,
        ctx: &StatementContext,
        runtime: &Runtime,
        parameters: &[Row],
    ) -> Result<DmlResult> {
        let Work::Insert(insert) = &self.work else {
            return Err(Error::internal("a series of statements that are no INSERT"));
        };
        let (mut writer, mut written) = (Writer::new(&self.set, txn, ctx), Written::default());
        let mut computed = Ok(());
        for (done, params) in parameters.iter().enumerate() {
            written.to_come = parameters.len() - done - 1;
            computed = (insert.write_all(self, &mut writer, runtime, params, &mut written)).await;
            if computed.is_err() {
                break;
            }
        }
        (insert.write_waiting(self, &mut writer, runtime, &[], &mut written)).await?;
        computed?;
        writer.finish().await?;
        written.result.deferred.add(&self.set, writer.deferred);
        Ok(written.result)
    }
}
