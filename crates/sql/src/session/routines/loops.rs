//! Loops, and the cursors that some go over.

use super::assign::{have_subscripts, record_to_fill};
use super::frame::Frame;
use super::machine::{Machine, Operand};
use super::statements::{Outcome, count_in, row_type};
use crate::direct::copy;
use crate::response::Response;
use std::ops::Range;
use std::sync::Arc;
use syntax::procedural::{FragmentId, Open, Sql, Target, VariableId};
use syntax::{FetchCount, FetchStatement, Statement};
use types::{Array, Datum, Error, Result, Row, SqlState, SqlType};

const INVALID_CURSOR_DEFINITION: SqlState = SqlState(*b"42P11");

/// A FOR or FOREACH between two of its turns.
pub(super) struct Loop<'c> {
    progress: Progress,
    targets: &'c [Target],
    has_run: bool,
}

enum Progress {
    Integers {
        variable: VariableId,
        next: i64,
        last: i64,
        by: i64,
    },
    Rows(Box<Outcome>),
    Cursor(String),
    Elements(Elements),
}

/// What is left of the array of a FOREACH. Its body may change the variable, which then gets a copy.
struct Elements {
    of: SqlType,
    array: Arc<Array>,
    left: Range<usize>,
}

impl Elements {
    fn next(&mut self) -> Option<&Datum> {
        Some(&self.array.elements[self.left.next()?])
    }
}

impl Loop<'_> {
    /// The cursor that has to be closed with it.
    pub fn cursor(&self) -> Option<&str> {
        match &self.progress {
            Progress::Cursor(name) => Some(name),
            _ => None,
        }
    }

    /// Whether it goes over the RETURNING of a change. A commit in it would hold rows that it has not reached.
    pub fn is_over_change(&self) -> bool {
        let Progress::Rows(outcome) = &self.progress else {
            return false;
        };
        let statement = &outcome.planned.prepared.statement;
        matches!(statement, Statement::Change(_) | Statement::ChangeWith(_))
    }
}

impl<'c> Machine<'c> {
    fn begin_loop(&mut self, targets: &'c [Target], progress: Progress) {
        self.loops.push(Loop {
            progress,
            targets,
            has_run: false,
        });
    }

    pub fn end_loop(&mut self) {
        let ended = self.loops.pop().expect("a loop ends after it has begun");
        self.set_found(ended.has_run);
    }

    pub fn begin_integers(
        &mut self,
        variable: VariableId,
        reverse: bool,
        operands: &[Operand<'_>],
    ) -> Result<()> {
        let mut numbers = [0, 0, 1];
        let names = ["lower bound", "upper bound", "BY value"];
        for (((value, from), number), name) in operands.iter().zip(&mut numbers).zip(names) {
            let value = self.convert(value.clone(), from, &SqlType::Int4)?;
            *number = value.as_i64().ok_or_else(|| {
                let message = format!("{name} of FOR loop cannot be null");
                Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
            })?;
        }
        let [next, last, by] = numbers;
        if by <= 0 {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "BY value of FOR loop must be greater than zero",
            ));
        }
        let progress = Progress::Integers {
            variable,
            next,
            last,
            by: if reverse { -by } else { by },
        };
        self.begin_loop(&[], progress);
        Ok(())
    }

    pub fn begin_elements(
        &mut self,
        targets: &'c [Target],
        slice: usize,
        array: Datum,
        of: &SqlType,
    ) -> Result<()> {
        let (of, array) = match (array, of.element_type()) {
            (Datum::Array(array), Some(element)) if slice == 0 => (element, array),
            (Datum::Array(array), _) => {
                let parts = Array::from_elements(of.clone(), slices(&array, slice)?);
                (of.clone(), Arc::new(parts))
            }
            (Datum::Null, _) => {
                return Err(Error::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "FOREACH expression must not be null",
                ));
            }
            _ => {
                let of = of.bare_name();
                return Err(Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("FOREACH expression must yield an array, not type {of}"),
                ));
            }
        };
        let left = 0..array.elements.len();
        self.begin_loop(targets, Progress::Elements(Elements { of, array, left }));
        Ok(())
    }

    /// Like [`Machine::turn`], if the loop is over integers.
    #[inline]
    pub fn count(&mut self) -> Option<bool> {
        let own = self.loops.last_mut()?;
        let Progress::Integers {
            variable,
            next,
            last,
            by,
        } = &mut own.progress
        else {
            return None;
        };
        if (*last - *next) * by.signum() < 0 {
            return Some(false);
        }
        match &mut self.values[*variable] {
            Datum::Int4(value) => *value = *next as i32,
            other => *other = Datum::Int4(*next as i32),
        }
        *next += *by;
        own.has_run = true;
        Some(true)
    }

    /// Sets the variables of the innermost loop for its next turn. `false`: there is none. `None`: that takes the session.
    pub fn turn(&mut self) -> Result<Option<bool>> {
        let own = self.loops.last_mut().expect("a turn is one of a loop");
        let targets = own.targets;
        match &mut own.progress {
            Progress::Integers { .. } => return Ok(self.count()),
            _ if have_subscripts(targets) => return Ok(None),
            Progress::Cursor(_) => return Ok(None),
            Progress::Rows(outcome) => {
                let (Some(rows), row_type) = (&mut outcome.rows, &outcome.planned.row_type) else {
                    return Ok(None);
                };
                if let Some(row) = record_to_fill(self.code, &mut self.values, targets, row_type) {
                    let has_row = rows.read_ready(row)?;
                    own.has_run |= has_row;
                    return Ok(has_row.then_some(true));
                }
                let mut row = Row::new();
                if !rows.read_ready(&mut row)? {
                    return Ok(None);
                }
                own.has_run = true;
                let row_type = row_type.clone();
                self.set_row(targets, row, &row_type)?;
            }
            Progress::Elements(elements) => {
                let is_plain =
                    matches!(targets, [only] if self.code.takes_as_it_is(only, &elements.of));
                let Some(element) = elements.next() else {
                    return Ok(Some(false));
                };
                own.has_run = true;
                if is_plain {
                    copy(&mut self.values[targets[0].variable], element);
                    return Ok(Some(true));
                }
                let (element, of) = (element.clone(), elements.of.clone());
                match element {
                    Datum::Record(it) if targets.len() > 1 => {
                        self.set_row(targets, it.values.clone(), &it.row_type)?
                    }
                    element => self.assign_at(&targets[0], &[], element, &of)?,
                }
            }
        }
        Ok(Some(true))
    }
}

impl<'s> Frame<'s> {
    pub async fn begin_rows(&mut self, targets: &'s [Target], sql: &Sql) -> Result<()> {
        let outcome = Box::new(self.run_sql(sql).await?);
        self.begin_loop(targets, Progress::Rows(outcome));
        Ok(())
    }

    pub async fn begin_cursor(
        &mut self,
        targets: &'s [Target],
        open: &Open,
        may_end_transaction: bool,
    ) -> Result<()> {
        let hold = self.may_commit && may_end_transaction;
        let name = self.open(open, hold).await?;
        self.begin_loop(targets, Progress::Cursor(name));
        Ok(())
    }

    /// Ends the innermost loops until so many are left.
    pub fn close_loops(&mut self, left: usize) -> Result<()> {
        while self.loops.len() > left {
            if let Some(name) = self.machine.loops.last().and_then(Loop::cursor) {
                self.session.run_close(Some(name))?;
            }
            self.end_loop();
        }
        Ok(())
    }

    /// What [`Machine::turn`] has left.
    pub async fn turn_with_session(&mut self) -> Result<bool> {
        let mut own = self.loops.pop().expect("a turn is one of a loop");
        let targets = own.targets;
        let has_turn = match &mut own.progress {
            Progress::Integers { .. } => unreachable!("the machine counts"),
            Progress::Rows(outcome) => {
                let row = outcome.take(1).await?.pop();
                let has_row = row.is_some();
                if has_row || !own.has_run {
                    self.assign_row(targets, row, &outcome.planned.row_type)
                        .await?;
                }
                has_row
            }
            Progress::Cursor(name) => {
                Box::pin(self.fetch(name.clone(), FetchCount::Rows(1), targets)).await? > 0
            }
            Progress::Elements(elements) => {
                let has_element = !elements.left.is_empty();
                match elements.next().cloned() {
                    None => {}
                    Some(Datum::Record(it)) if targets.len() > 1 => {
                        self.assign_row(targets, Some(it.values.clone()), &it.row_type)
                            .await?
                    }
                    Some(element) => self.assign(&targets[0], element, &elements.of).await?,
                }
                has_element
            }
        };
        own.has_run |= has_turn;
        self.loops.push(own);
        Ok(has_turn)
    }

    /// Returns the cursor's name. `hold`: it outlives a commit.
    pub async fn open(&mut self, open: &Open, hold: bool) -> Result<String> {
        for (parameter, value) in &open.arguments {
            let (value, planned) = self.evaluate(*value).await?;
            self.set(*parameter, value, planned.value_type())?;
        }
        let (planned, params) = self.prepare(&open.sql).await?;
        let (prepared, params) = match &planned.prepared.statement {
            Statement::Execute { name, arguments } => {
                Box::pin(self.session.with_arguments(name, arguments)).await?
            }
            _ => (std::sync::Arc::clone(&planned.prepared), params),
        };
        if prepared.columns.is_none() {
            let command = prepared.statement.command();
            let message = format!("cannot open {command} query as cursor");
            return Err(Error::new(INVALID_CURSOR_DEFINITION, message));
        }
        // A routine that calls itself opens its bound cursors again.
        let is_bound = self.code.program.variables[open.cursor].cursor.is_some();
        let name = self
            .cursor_name(open.cursor)
            .ok()
            .filter(|name| !(is_bound && self.session.cursors.contains_key(name)));
        let name = name
            .unwrap_or_else(|| format!("<unnamed portal {}>", self.session.cursors_declared + 1));
        let params = self.enter_statement(&planned, params);
        let options = syntax::CursorOptions {
            hold,
            scroll: open.scroll,
            binary: false,
        };
        self.admit(&prepared)?;
        (self.session.open_cursor(&name, options, &prepared, &params)).await?;
        self.set(
            open.cursor,
            Datum::Text(name.as_str().into()),
            &SqlType::Text,
        )?;
        Ok(name)
    }

    pub fn cursor_name(&self, cursor: VariableId) -> Result<String> {
        let variable = &self.code.program.variables[cursor].name;
        match &self.values[cursor] {
            Datum::Null => Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("cursor variable \"{variable}\" is null"),
            )),
            name => Ok(name.to_text(&self.code.types[cursor], self.session.format_context())),
        }
    }

    pub async fn fetch_step(
        &mut self,
        cursor: VariableId,
        mut direction: FetchCount,
        count: Option<FragmentId>,
        targets: &[Target],
    ) -> Result<()> {
        if let (
            FetchCount::Rows(number) | FetchCount::Absolute(number) | FetchCount::Relative(number),
            Some(count),
        ) = (&mut direction, count)
        {
            *number *= i64::from(self.evaluate_integer(count, "cursor position").await?);
        }
        let count = self
            .fetch(self.cursor_name(cursor)?, direction, targets)
            .await?;
        self.set_count(count);
        Ok(())
    }

    async fn fetch(
        &mut self,
        cursor: String,
        count: FetchCount,
        targets: &[Target],
    ) -> Result<u64> {
        match self
            .session
            .run_fetch(&FetchStatement {
                cursor,
                count,
                moves_only: targets.is_empty(),
            })
            .await?
        {
            Response::Rows { set, .. } => {
                let (row_type, row) = (row_type(&set.columns), set.collect().await?.pop());
                let count = row.is_some().into();
                self.assign_row(targets, row, &row_type).await?;
                Ok(count)
            }
            Response::Complete(tag) => Ok(count_in(&tag)),
            _ => Ok(0),
        }
    }
}

/// The parts of an array that have its last dimensions.
fn slices(array: &Array, dimensions: usize) -> Result<Vec<Datum>> {
    let Some(first) = array.dims.len().checked_sub(dimensions) else {
        let message = format!(
            "slice dimension ({dimensions}) is out of the valid range 0..{}",
            array.dims.len()
        );
        return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    };
    let dims = &array.dims[first..];
    let parts = array.elements.chunks(
        dims.iter()
            .map(|it| it.len as usize)
            .product::<usize>()
            .max(1),
    );
    parts
        .map(|part| {
            Ok(Datum::Array(Arc::new(Array::with_dims(
                array.element_type.clone(),
                dims.into(),
                part.to_vec(),
            )?)))
        })
        .collect()
}
