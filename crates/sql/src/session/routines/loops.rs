//! Loops, and the cursors that some go over.

use super::frame::Frame;
use super::statements::{Outcome, ROWS_AT_ONCE, count_in, row_type};
use super::steps::Flow;
use crate::response::Response;
use std::sync::Arc;
use syntax::procedural::{Action, FragmentId, Open, Over, Step, Target, VariableId};
use syntax::{FetchCount, FetchStatement, Statement};
use types::{Array, Datum, Error, Result, Row, SqlState, SqlType};

/// A loop between two of its turns.
enum Progress<'a> {
    Condition(Option<FragmentId>),
    Integers {
        variable: VariableId,
        next: i64,
        last: i64,
        by: i64,
    },
    Rows(&'a [Target], Outcome, std::vec::IntoIter<Row>),
    Cursor(&'a [Target], String),
    Elements(&'a [Target], SqlType, std::vec::IntoIter<Datum>),
}

impl Frame<'_> {
    pub async fn repeat(&mut self, level: usize, over: &Over, body: &[Step]) -> Result<Flow> {
        let place = self.place;
        let mut progress = Box::pin(self.begin_loop(over, body)).await?;
        let (mut has_run, mut rest) = (false, Vec::new());
        let flow = loop {
            self.place = place;
            self.ctx.pace().await?;
            if !self.advance(&mut progress, has_run).await? {
                break Flow::Next;
            }
            has_run = true;
            let mut flow = self.run_at_once(body, &mut rest)?;
            for steps in &rest {
                if let Flow::Next = flow {
                    flow = self.run_steps(steps).await?;
                }
            }
            rest.clear();
            match flow {
                Flow::Next => {}
                Flow::Leave {
                    level: left,
                    continues: true,
                } if left == level => {}
                Flow::Leave { level: left, .. } if left == level => break Flow::Next,
                outwards => break outwards,
            }
        };
        if let Progress::Cursor(_, name) = &progress {
            self.session.run_close(Some(name))?;
        }
        if !matches!(progress, Progress::Condition(_)) {
            self.set_found(has_run);
        }
        Ok(flow)
    }

    async fn begin_loop<'a>(&mut self, over: &'a Over, body: &[Step]) -> Result<Progress<'a>> {
        Ok(match over {
            Over::Condition(condition) => Progress::Condition(*condition),
            Over::Integers {
                variable,
                from,
                to,
                by,
                reverse,
            } => {
                let next = self
                    .evaluate_integer(*from, "lower bound of FOR loop")
                    .await?
                    .into();
                let last = self
                    .evaluate_integer(*to, "upper bound of FOR loop")
                    .await?
                    .into();
                let by: i64 = match by {
                    Some(by) => self
                        .evaluate_integer(*by, "BY value of FOR loop")
                        .await?
                        .into(),
                    None => 1,
                };
                if by <= 0 {
                    return Err(Error::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        "BY value of FOR loop must be greater than zero",
                    ));
                }
                Progress::Integers {
                    variable: *variable,
                    next,
                    last,
                    by: if *reverse { -by } else { by },
                }
            }
            Over::Rows(targets, sql) => {
                Progress::Rows(targets, self.run_sql(sql).await?, Default::default())
            }
            Over::Cursor(targets, open) => Progress::Cursor(
                targets,
                self.open(open, self.may_commit && may_end_transaction(body))
                    .await?,
            ),
            Over::Array {
                targets,
                slice,
                array,
            } => {
                let (value, planned) = self.evaluate(*array).await?;
                let whole = planned.value_type();
                match (value, whole.element_type()) {
                    (Datum::Array(array), Some(element)) if *slice == 0 => {
                        Progress::Elements(targets, element, array.elements.clone().into_iter())
                    }
                    (Datum::Array(array), _) => Progress::Elements(
                        targets,
                        whole.clone(),
                        slices(&array, *slice)?.into_iter(),
                    ),
                    (Datum::Null, _) => {
                        return Err(Error::new(
                            SqlState::NULL_VALUE_NOT_ALLOWED,
                            "FOREACH expression must not be null",
                        ));
                    }
                    _ => {
                        return Err(Error::new(
                            SqlState::DATATYPE_MISMATCH,
                            format!(
                                "FOREACH expression must yield an array, not type {}",
                                whole.bare_name()
                            ),
                        ));
                    }
                }
            }
        })
    }

    /// Sets the loop's variables for its next turn. `false`: there is none.
    async fn advance(&mut self, progress: &mut Progress<'_>, has_run: bool) -> Result<bool> {
        match progress {
            Progress::Condition(None) => {}
            Progress::Condition(Some(condition)) => {
                return match self.holds_at_once(*condition)? {
                    Some(holds) => Ok(holds),
                    None => self.holds(*condition).await,
                };
            }
            Progress::Integers {
                variable,
                next,
                last,
                by,
            } => {
                if (*last - *next) * by.signum() < 0 {
                    return Ok(false);
                }
                self.values[*variable] = Datum::Int4(*next as i32);
                *next += *by;
            }
            Progress::Rows(targets, outcome, ready) => {
                if ready.len() == 0 {
                    *ready = outcome.take(ROWS_AT_ONCE).await?.into_iter();
                }
                let has_row = ready.len() > 0;
                if has_row || !has_run {
                    self.assign_row(targets, ready.next(), &outcome.planned.row_type)
                        .await?;
                }
                return Ok(has_row);
            }
            Progress::Cursor(targets, name) => {
                return Ok(
                    Box::pin(self.fetch(name.clone(), FetchCount::Rows(1), targets)).await? > 0,
                );
            }
            Progress::Elements(targets, from, elements) => match elements.next() {
                None => return Ok(false),
                Some(Datum::Record(it)) if targets.len() > 1 => {
                    self.assign_row(targets, Some(it.values.clone()), &it.row_type)
                        .await?
                }
                Some(element) => self.assign(&targets[0], element, from).await?,
            },
        }
        Ok(true)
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
        let Statement::Query(query) = &prepared.statement else {
            return Err(Error::unsupported(
                "a cursor over a statement that is no query",
            ));
        };
        // A routine that calls itself opens its bound cursors again.
        let is_bound = self.code.program.variables[open.cursor].cursor.is_some();
        let name = self
            .cursor_name(open.cursor)
            .ok()
            .filter(|name| !(is_bound && self.session.cursors.contains_key(name)));
        let name = name
            .unwrap_or_else(|| format!("<unnamed portal {}>", self.session.cursors_declared + 1));
        let params = self.enter_statement(&planned, params);
        self.session
            .run_declare(&name, hold, open.scroll, query, &prepared, &params)
            .await?;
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

fn may_end_transaction(steps: &[Step]) -> bool {
    steps.iter().any(|it| {
        matches!(
            it.action,
            Action::EndTransaction { .. } | Action::Call { .. }
        ) || it.action.bodies().into_iter().any(may_end_transaction)
    })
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
