//! Functions of schema `phantom` that need the session's transaction, as a user's routines do: how they are declared, and their arguments.

use super::Callee;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::{Language, Parameter, Routine};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use std::sync::Arc;
use types::routine::{Mode, RoutineKind, Volatility};
use types::{Array, Datum, Error, Result, Row, SqlState, SqlType};

/// A name and a type.
pub(crate) type Column = (&'static str, SqlType);
/// With its default, as SQL.
pub(crate) type Input = (&'static str, SqlType, Option<&'static str>);

pub(crate) enum Returns {
    Value(SqlType),
    Rows(Vec<Column>),
}

/// The values of a call's input parameters, whose types the planner has seen to.
#[derive(Clone, Copy)]
pub(crate) struct Arguments<'a> {
    pub callee: &'a Callee,
    pub values: &'a [Datum],
}

impl<'a> Arguments<'a> {
    pub fn function(self) -> &'a str {
        &self.callee.routine.name
    }

    /// 22004 for NULL.
    pub fn required<T>(self, at: usize, read: impl FnOnce(&'a Datum) -> Option<T>) -> Result<T> {
        read(&self.values[at]).ok_or_else(|| {
            let (name, function) = (&self.callee.routine.parameters[at].name, self.function());
            let message = format!("argument \"{name}\" of phantom.{function} must not be null");
            Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
        })
    }

    pub fn optional_text(self, at: usize) -> Option<&'a str> {
        match &self.values[at] {
            Datum::Text(text) => Some(text),
            _ => None,
        }
    }

    pub fn text(self, at: usize) -> Result<&'a str> {
        self.required(at, |_| self.optional_text(at))
    }

    pub fn number(self, at: usize) -> Result<i64> {
        self.required(at, Datum::as_i64)
    }

    pub fn flag(self, at: usize) -> Result<bool> {
        self.required(at, Datum::as_bool)
    }

    /// SQL's NULL is JSON's.
    pub fn json(self, at: usize) -> String {
        match &self.values[at] {
            Datum::Jsonb(value) => value.to_string(),
            _ => "null".into(),
        }
    }

    /// The value of a function that returns these rows.
    pub fn set_of(self, rows: Vec<Row>) -> Result<Datum> {
        let record = |row| match &self.callee.returns {
            SqlType::Composite(row_type) => Ok(row_type.record(row)),
            _ => Err(Error::internal("a built-in function returns no rows")),
        };
        let records = rows.into_iter().map(record).collect::<Result<_>>()?;
        let set = Array::from_elements(self.callee.returns.clone(), records);
        Ok(Datum::Array(Arc::new(set)))
    }
}

pub(crate) fn routine(oid: ObjectId, name: &str, inputs: Vec<Input>, returns: Returns) -> Routine {
    let parameter = |mode, (name, sql_type, default): Input| Parameter {
        name: name.into(),
        mode,
        type_oid: sql_type.oid(),
        default: default.map(String::from),
    };
    let (returns, columns) = match returns {
        Returns::Value(sql_type) => (sql_type, Vec::new()),
        Returns::Rows(columns) => (SqlType::Record, columns),
    };
    let returns_set = !columns.is_empty();
    let inputs = inputs.into_iter().map(|it| parameter(Mode::In, it));
    let outputs = columns.into_iter();
    let outputs = outputs.map(|(name, sql_type)| parameter(Mode::Out, (name, sql_type, None)));
    Routine {
        oid,
        name: name.into(),
        owner: BOOTSTRAP_ROLE_OID,
        kind: RoutineKind::Function,
        parameters: inputs.chain(outputs).collect(),
        returns: returns.oid(),
        returns_set,
        language: Language::Internal,
        volatility: Volatility::Volatile,
        ..Routine::default()
    }
}
