//! Whether a body fits its routine's signature. CREATE asks, and so does a call if `check_function_bodies` was off.

use super::Callee;
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::Language;
use crate::query::coerce::{CastContext, can_cast};
use crate::response::ResultColumn;
use syntax::procedural::{Action, Declared, Program, Step};
use types::routine::RoutineKind;
use types::{Error, Result, SqlState, SqlType};

impl Callee {
    /// The types of all variables of a body.
    pub fn variable_types(
        &self,
        program: &Program,
        catalog: &Catalog,
        database: ObjectId,
        path: &[String],
    ) -> Result<Vec<SqlType>> {
        let mut types = self.types.clone();
        for variable in &program.variables[types.len()..] {
            types.push(match (&variable.declared, variable.name.as_str()) {
                (Declared::Given, "found" | "") => SqlType::Bool,
                (Declared::Given, "new" | "old" | syntax::procedural::RESULT) => {
                    self.returns.clone()
                }
                (Declared::Given, "tg_relid") => SqlType::Oid,
                (Declared::Given, "tg_nargs") => SqlType::Int4,
                (Declared::Given, "tg_argv") => SqlType::array_of(SqlType::Text),
                (Declared::Given, "tg_op" | "tg_when" | "tg_level" | "tg_event" | "tg_tag") => {
                    SqlType::Text
                }
                (Declared::Given, name) if super::XMIN_VARIABLES.contains(&name) => {
                    types::packed::xid::XID.sql_type()
                }
                (Declared::Given, _) => SqlType::Name,
                (declared, _) => catalog.variable_type(database, path, declared, &types)?,
            });
        }
        Ok(types)
    }

    /// Whether the steps of its body fit what the routine returns.
    pub fn check_steps(&self, steps: &[Step]) -> Result<()> {
        if self.routine.language != Language::Plpgsql && steps.is_empty() {
            self.check_result(None)?;
        }
        self.check_returns(steps)
    }

    fn check_returns(&self, steps: &[Step]) -> Result<()> {
        let (is_set, has_outputs) = (
            self.routine.returns_set,
            self.routine.outputs().next().is_some(),
        );
        let is_void = self.returns == SqlType::Void;
        for Step { action, .. } in steps {
            let problem = match action {
                Action::ReturnNext(_) | Action::ReturnQuery(_) if !is_set => {
                    "cannot be used in a non-SETOF function"
                }
                Action::Return(Some(_))
                    if self.routine.kind == RoutineKind::Procedure && self.routine.oid != 0 =>
                {
                    return Err(Error::syntax(
                        "RETURN cannot have a parameter in a procedure",
                    ));
                }
                Action::Return(Some(_)) if is_set => {
                    "cannot have a parameter in function returning set"
                }
                Action::Return(Some(_)) if is_void => {
                    "cannot have a parameter in function returning void"
                }
                Action::Return(Some(_)) | Action::ReturnNext(Some(_)) if has_outputs => {
                    "cannot have a parameter in function with OUT parameters"
                }
                Action::Return(None) if is_set || is_void => continue,
                Action::Return(None) | Action::ReturnNext(None) if !has_outputs => {
                    return Err(Error::syntax("missing expression at or near \";\""));
                }
                _ => {
                    action
                        .bodies()
                        .into_iter()
                        .try_for_each(|body| self.check_returns(body))?;
                    continue;
                }
            };
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!("{} {problem}", action.name()),
            ));
        }
        Ok(())
    }

    /// Whether a query's only column is the routine's value, and not the first field of that.
    pub fn is_whole_result(&self, column: &SqlType) -> bool {
        match &self.returns {
            SqlType::Composite(row) if matches!(row.fields(), [(_, field)] if field.same_base(column)) => {
                false
            }
            returns => !returns.is_record() || column.is_record(),
        }
    }

    /// 42P13 unless the last statement of a function in SQL, with these columns, gives what the function returns.
    pub fn check_result(&self, columns: Option<&[ResultColumn]>) -> Result<()> {
        let fits = |column: &ResultColumn, to: &SqlType| {
            can_cast(&column.sql_type, to, CastContext::Assignment)
        };
        let detail = match (columns, &self.returns) {
            (_, SqlType::Void) | (Some(_), SqlType::Record) => return Ok(()),
            (None, _) => {
                "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING."
                    .into()
            }
            (Some([one]), to) if self.is_whole_result(&one.sql_type) => match fits(one, to) {
                true => return Ok(()),
                false => format!("Actual return type is {}.", one.sql_type.bare_name()),
            },
            (Some(columns), SqlType::Composite(row)) if columns.len() == row.fields().len() => {
                match (1..)
                    .zip(columns.iter().zip(row.field_types()))
                    .find(|(_, (column, to))| !fits(column, to))
                {
                    None => return Ok(()),
                    Some((number, (column, to))) => format!(
                        "Final statement returns {} instead of {} at column {number}.",
                        column.sql_type.bare_name(),
                        to.bare_name()
                    ),
                }
            }
            (Some(columns), _) => format!("Final statement returns {} columns.", columns.len()),
        };
        let message = format!(
            "return type mismatch in function declared to return {}",
            self.returns.bare_name()
        );
        Err(Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message).detail(detail))
    }
}
