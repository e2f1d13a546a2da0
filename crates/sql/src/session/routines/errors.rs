//! RAISE, ASSERT, handlers of errors, GET DIAGNOSTICS.

use super::code::Guard;
use super::frame::Frame;
use super::steps::Returned;
use crate::response::Notice;
use syntax::procedural::{FragmentId, Item, Raise, Target, condition_code};
use types::{Datum, Error, Result, SqlState, SqlType};

/// Of a block with handlers. No client can write this name.
const SAVEPOINT: &str = "";
/// Notices that wait for a client that does not read them. Further ones are dropped.
const MAX_NOTICES: usize = 100_000;

/// How a check that a statement fails is reported.
#[derive(Clone, Copy)]
pub(super) enum ExtraCheck {
    Error,
    Warning,
}

impl Frame<'_> {
    /// Runs a block whose changes are undone if it fails. Variables keep their values.
    pub async fn with_handlers(&mut self, block: &Guard) -> Result<Returned> {
        self.session.set_savepoint(SAVEPOINT)?;
        // A view has no writes, but the routines that it calls may have.
        let lender = self.session.routines.lender.clone();
        let behind_view = lender
            .as_ref()
            .map(|it| (&it.lent, it.lent.lock().savepoint()));
        let may_commit = std::mem::take(&mut self.may_commit);
        let loops = self.loops.len();
        let outcome = self.run(block.body.clone()).await;
        self.may_commit = may_commit;
        if let Some((txn, savepoint)) = behind_view {
            let mut txn = txn.lock();
            if outcome.is_err() {
                txn.rollback_to(savepoint)?;
            }
            txn.release_savepoint(savepoint)?;
        }
        if outcome.is_err() {
            self.loops.truncate(loops);
            self.session.rollback_to_savepoint(SAVEPOINT)?;
            self.leave_statement();
        }
        self.session.release_savepoint(SAVEPOINT)?;
        let Err(error) = outcome else { return outcome };
        let handler = block
            .handlers
            .iter()
            .find(|(conditions, _)| conditions.iter().any(|it| catches(*it, error.state)));
        let Some((_, handler)) = handler.filter(|_| !self.ctx.cancel.is_canceled()) else {
            return Err(error);
        };
        let error = self.session.with_names(error);
        self.values[block.state] = Datum::Text(error.state.as_str().into());
        self.values[block.state + 1] = Datum::Text(error.message.as_str().into());
        let outer = self.caught.replace((error, self.machine.place));
        let returned = self.run(handler.clone()).await;
        self.caught = outer;
        returned
    }

    pub async fn raise(&mut self, raise: &Raise) -> Result<()> {
        let usual = match raise.severity {
            "ERROR" => SqlState::RAISE_EXCEPTION,
            "WARNING" => SqlState::WARNING,
            _ => SqlState::SUCCESSFUL_COMPLETION,
        };
        let (state, name) = raise
            .condition
            .clone()
            .unwrap_or_else(|| (usual, usual.as_str().into()));
        let mut body = Error::new(state, name);
        let mut message = raise.pieces.first().cloned();
        for (at, argument) in raise.arguments.iter().enumerate() {
            let text = self.evaluate_text(*argument).await?;
            message
                .get_or_insert_default()
                .extend([text.as_deref().unwrap_or("<NULL>"), &raise.pieces[at + 1]]);
        }
        for (item, value) in &raise.options {
            let text = self.evaluate_text(*value).await?;
            let text = text.ok_or_else(|| {
                Error::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "RAISE statement option cannot be null",
                )
            })?;
            if *item == Item::Code {
                (body.state, body.message) = (condition_code(&text)?, text);
            } else if field(&mut body, *item)
                .unwrap_or(&mut message)
                .replace(text)
                .is_some()
            {
                return Err(Error::syntax("RAISE option already specified"));
            }
        }
        if let Some(message) = message {
            body.message = message;
        }
        match raise.severity {
            "ERROR" => return Err(body),
            "LOG" => tracing::info!("{}", body.message),
            _ => {}
        }
        self.notify(raise.severity, body);
        Ok(())
    }

    fn notify(&mut self, severity: &'static str, body: Error) {
        let mut waiting = self.session.take_notices();
        if waiting.len() < MAX_NOTICES && self.session.shared.settings.lock().sends(severity) {
            waiting.push(Notice {
                severity,
                body: body.context(self.code.describe(self.place)),
            });
        }
        *self.session.raised.lock() = waiting;
    }

    /// What `plpgsql.extra_errors` and `plpgsql.extra_warnings` make of one of the checks of PostgreSQL's manual, section 41.12.2.
    pub fn extra_check(&self, check: &str) -> Option<ExtraCheck> {
        let names = |setting| {
            let list = self.ctx.effects.setting(setting).unwrap_or_default();
            let mut items = list.split(',').map(str::trim);
            items.any(|it| it.eq_ignore_ascii_case(check) || it.eq_ignore_ascii_case("all"))
        };
        match names("plpgsql.extra_errors") {
            true => Some(ExtraCheck::Error),
            false => names("plpgsql.extra_warnings").then_some(ExtraCheck::Warning),
        }
    }

    pub fn fail_check(&mut self, check: ExtraCheck, error: Error) -> Result<()> {
        match check {
            ExtraCheck::Error => return Err(error),
            ExtraCheck::Warning => self.notify("WARNING", error),
        }
        Ok(())
    }

    pub fn raise_again(&mut self) -> Error {
        let Some((error, place)) = self.caught.clone() else {
            return outside_handler("RAISE without parameters");
        };
        self.place = place;
        error
    }

    pub async fn assert(
        &mut self,
        condition: FragmentId,
        message: Option<FragmentId>,
    ) -> Result<()> {
        if self.ctx.effects.setting("plpgsql.check_asserts").as_deref() == Some("off")
            || self.holds(condition).await?
        {
            return Ok(());
        }
        let message = match message {
            Some(message) => self.evaluate_text(message).await?,
            None => None,
        };
        Err(Error::new(
            SqlState::ASSERT_FAILURE,
            message.as_deref().unwrap_or("assertion failed"),
        ))
    }

    pub async fn diagnostics(&mut self, items: &[(Target, Item)]) -> Result<()> {
        for (target, item) in items {
            let (value, from) = match item {
                Item::RowCount => (Datum::Int8(self.row_count as i64), SqlType::Int8),
                Item::RoutineOid => (Datum::Oid(self.code.callee.routine.oid), SqlType::Oid),
                other => (
                    Datum::Text(self.diagnostic_text(*other)?.into()),
                    SqlType::Text,
                ),
            };
            self.assign(target, value, &from).await?;
        }
        Ok(())
    }

    fn diagnostic_text(&self, item: Item) -> Result<String> {
        let stack_from = |place| {
            let callers = self
                .session
                .routines
                .stack
                .iter()
                .rev()
                .skip(1)
                .map(|(code, place)| code.describe(*place));
            let mut lines =
                Vec::from_iter(std::iter::once(self.code.describe(place)).chain(callers));
            // Event triggers find out by it what they fire for.
            if let Some((depth, line)) = self.session.routines.events.context() {
                lines.insert(lines.len().saturating_sub(depth), line);
            }
            lines.join("\n")
        };
        Ok(match (item, self.caught.clone()) {
            (Item::CallStack, _) => stack_from(self.place),
            (_, None) => return Err(outside_handler("GET STACKED DIAGNOSTICS")),
            (Item::Code, Some((error, _))) => error.state.as_str().into(),
            (Item::Message, Some((error, _))) => error.message.clone(),
            (_, Some((error, place))) => field(&mut error.context(stack_from(place)), item)
                .and_then(Option::take)
                .unwrap_or_default(),
        })
    }
}

/// A code that ends in `000` stands for its class. OTHERS lets cancel requests and failed assertions pass.
fn catches(condition: Option<SqlState>, state: SqlState) -> bool {
    match condition {
        None => state != SqlState::QUERY_CANCELED && state != SqlState::ASSERT_FAILURE,
        Some(wanted) => {
            wanted == state || wanted.0.ends_with(b"000") && wanted.0[..2] == state.0[..2]
        }
    }
}

fn field(error: &mut Error, item: Item) -> Option<&mut Option<String>> {
    let fields = &mut error.fields;
    Some(match item {
        Item::Detail => &mut fields.detail,
        Item::Hint => &mut fields.hint,
        Item::Context => &mut fields.context,
        Item::Column => &mut fields.column,
        Item::Constraint => &mut fields.constraint,
        Item::DataType => &mut fields.data_type,
        Item::Table => &mut fields.table,
        Item::Schema => &mut fields.schema,
        _ => return None,
    })
}

fn outside_handler(what: &str) -> Error {
    Error::new(
        SqlState::NO_ACTIVE_HANDLER,
        format!("{what} cannot be used outside an exception handler"),
    )
}
