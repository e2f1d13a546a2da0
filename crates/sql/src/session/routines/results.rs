//! What a routine returns.

use super::frame::Frame;
use super::machine::Machine;
use super::statements::{Outcome, ROWS_AT_ONCE};
use crate::catalog::routines::{Language, pseudo};
use std::sync::Arc;
use syntax::procedural::{FragmentId, Sql};
use types::{Array, CompositeType, Datum, Error, Result, Row, SqlState, SqlType};

impl Machine<'_> {
    /// The routine's value once it has ended. `returned`: that of RETURN's expression.
    pub fn result(&mut self, returned: Option<Datum>) -> Result<Datum> {
        let (routine, returns) = (&self.code.callee.routine, &self.code.callee.returns);
        Ok(match returned {
            _ if routine.returns_set => Datum::Array(Arc::new(Array::from_elements(
                returns.clone(),
                std::mem::take(&mut self.set),
            ))),
            Some(value) => value,
            _ if *returns == SqlType::Void && routine.language == Language::Plpgsql => {
                Datum::void()
            }
            _ if *returns == SqlType::Void => Datum::Null,
            _ if routine.outputs().next().is_some() => self.outputs(),
            _ => {
                self.place = (0, "");
                let what = if routine.returns == pseudo::TRIGGER {
                    "trigger procedure"
                } else {
                    "function"
                };
                return Err(Error::new(
                    SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
                    format!("control reached end of {what} without RETURN"),
                ));
            }
        })
    }

    pub fn outputs(&self) -> Datum {
        let callee = &self.code.callee;
        let mut values = callee
            .routine
            .outputs()
            .map(|(at, _)| self.values[at].clone());
        match &callee.returns {
            SqlType::Composite(row) if callee.routine.returns_outputs() => {
                row.record(values.collect())
            }
            _ => values.next().unwrap_or(Datum::Null),
        }
    }

    /// The value of RETURN or RETURN NEXT, as one of the routine's type.
    pub fn returned(&self, value: Datum, from: &SqlType) -> Result<Datum> {
        let returns = &self.code.callee.returns;
        match (&value, returns) {
            (Datum::Record(record), SqlType::Composite(to)) => require_alike(
                &record.row_type,
                to,
                "returned record type does not match expected record type",
            )?,
            (Datum::Null | Datum::Record(_), _) => {}
            _ if returns.is_record() => {
                return Err(Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    "cannot return non-composite value from function returning composite type",
                ));
            }
            _ => {}
        }
        self.convert(value, from, returns)
    }

    pub fn add_to_set(&mut self, value: Datum) -> Result<()> {
        let value = match (value, &self.code.callee.returns) {
            (Datum::Null, SqlType::Composite(row))
                if self.code.callee.routine.language == Language::Plpgsql =>
            {
                row.nulls()
            }
            (value, _) => value,
        };
        let budget = &self.ctx.large_values;
        let memory = self.memory.get_or_insert_with(|| budget.kept_rows());
        // Twice: the caller's plan makes a column of it.
        memory.add_bytes(2 * value.memory_size())?;
        self.set.push(value);
        Ok(())
    }
}

impl Frame<'_> {
    pub async fn return_query(&mut self, sql: &Sql) -> Result<()> {
        let outcome = self.run_sql(sql).await?;
        let wanted = match &self.code.callee.returns {
            SqlType::Composite(row) => row.clone(),
            SqlType::Record => outcome.planned.row_type.clone(),
            other => CompositeType::anonymous(vec![(String::new(), other.clone())]),
        };
        require_alike(
            &outcome.planned.row_type,
            &wanted,
            "structure of query does not match function result type",
        )?;
        self.return_rows(outcome).await
    }

    async fn return_rows(&mut self, mut outcome: Outcome) -> Result<()> {
        loop {
            let rows = outcome.take(ROWS_AT_ONCE).await?;
            if rows.is_empty() {
                self.set_count(outcome.count);
                return Ok(());
            }
            for row in rows {
                self.ctx.pace().await?;
                let value = self.value_of(row, &outcome.planned.row_type)?;
                self.add_to_set(value)?;
            }
        }
    }

    /// The last statement of a function in SQL.
    pub async fn return_result(&mut self, query: FragmentId) -> Result<Option<Datum>> {
        let callee = &self.code.callee;
        if self.code.program.fragments[query].is_expression && !callee.routine.returns_set {
            if callee.returns == SqlType::Void {
                self.evaluate(query).await?;
                return Ok(Some(Datum::Null));
            }
            return self.evaluate_as(query, &callee.returns).await.map(Some);
        }
        let mut outcome = self.run_sql(&Sql::Static(query)).await?;
        if callee.returns == SqlType::Void {
            // That of a call is handed on.
            let gives_void = matches!(outcome.planned.row_type.fields(), [(_, SqlType::Void)]);
            let first = match gives_void {
                true => outcome.take(1).await?.concat().pop(),
                false => None,
            };
            return outcome.finish().await.map(|_| first.or(Some(Datum::Null)));
        }
        callee.check_result(outcome.planned.prepared.columns.as_deref())?;
        if callee.routine.returns_set {
            return self.return_rows(outcome).await.map(|()| None);
        }
        let first = outcome.take(1).await?.pop();
        let value = first.map(|row| self.value_of(row, &outcome.planned.row_type));
        value.unwrap_or(Ok(Datum::Null)).map(Some)
    }

    fn value_of(&self, mut row: Row, row_type: &CompositeType) -> Result<Datum> {
        let callee = &self.code.callee;
        match (&callee.returns, row_type.fields()) {
            (to, [(_, from)]) if callee.is_whole_result(from) => {
                self.convert(row.swap_remove(0), from, to)
            }
            (SqlType::Composite(to), _) => self.record_of(row, row_type, to),
            _ => Ok(row_type.record(row)),
        }
    }
}

/// 42804 unless two rows have the same types. All strings count as one.
fn require_alike(found: &CompositeType, wanted: &CompositeType, message: &str) -> Result<()> {
    let mismatch =
        |detail: String| Err(Error::new(SqlState::DATATYPE_MISMATCH, message).detail(detail));
    if found == wanted {
        return Ok(());
    }
    let (count, expected) = (found.fields().len(), wanted.fields().len());
    if count != expected {
        return mismatch(format!(
            "Number of returned columns ({count}) does not match expected column count ({expected})."
        ));
    }
    for ((found, wanted), column) in found.field_types().zip(wanted.field_types()).zip(1..) {
        if !(found.oid() == wanted.oid()
            || found.uncollated().is_string() && wanted.uncollated().is_string()
            || *found == SqlType::Unknown)
        {
            return mismatch(format!(
                "Returned type {} does not match expected type {} in column {column}.",
                found.name(),
                wanted.name()
            ));
        }
    }
    Ok(())
}
