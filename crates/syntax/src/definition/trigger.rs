//! CREATE, ALTER, DROP and COMMENT ON TRIGGER.

use super::amendment::Amendment;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{DeferrableInitial, Expr, Ident, ObjectName};
use types::Result;
use types::routine::{Event, Timing};

#[derive(Clone, Debug, PartialEq)]
pub struct TriggerStatement {
    pub name: Ident,
    pub relation: ObjectName,
    pub change: TriggerChange,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TriggerChange {
    Create(Box<CreateTrigger>),
    Amend(Amendment),
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateTrigger {
    pub or_replace: bool,
    pub is_constraint: bool,
    /// FROM, of a constraint trigger.
    pub referenced: Option<ObjectName>,
    /// Of one that is DEFERRABLE: whether it is INITIALLY DEFERRED.
    pub deferred: Option<bool>,
    pub timing: Timing,
    pub events: Vec<Event>,
    /// UPDATE OF.
    pub columns: Vec<Ident>,
    pub old_table: Option<Ident>,
    pub new_table: Option<Ident>,
    pub for_each_row: bool,
    pub when: Option<Expr>,
    pub function: ObjectName,
    pub arguments: Vec<String>,
}

impl Parser<'_> {
    /// From `[CONSTRAINT] TRIGGER` on.
    pub(super) fn trigger_statement(
        &mut self,
        verb: K,
        or_replace: bool,
    ) -> Result<TriggerStatement> {
        let is_constraint = self.eat(K::Constraint);
        self.expect(K::Trigger)?;
        let if_exists = verb == K::Drop && self.if_exists();
        let name = self.column_id()?;
        if verb == K::Create {
            return self.create_trigger(name, or_replace, is_constraint);
        }
        self.expect(K::On)?;
        let relation = self.qualified_name()?;
        if verb == K::Alter && !self.at_all(&[K::Rename, K::To]) {
            return Err(self.unsupported_action("ALTER TRIGGER"));
        }
        let change = TriggerChange::Amend(self.amendment(verb, if_exists)?);
        Ok(TriggerStatement {
            name,
            relation,
            change,
        })
    }

    fn create_trigger(
        &mut self,
        name: Ident,
        or_replace: bool,
        is_constraint: bool,
    ) -> Result<TriggerStatement> {
        let timing = if !is_constraint && self.eat(K::Before) {
            Timing::Before
        } else if !is_constraint && self.eat_all(&[K::Instead, K::Of]) {
            Timing::InsteadOf
        } else {
            self.expect(K::After)?;
            Timing::After
        };
        let (events, columns) = self.trigger_events()?;
        self.expect(K::On)?;
        let relation = self.qualified_name()?;
        let referenced = (is_constraint && self.eat(K::From))
            .then(|| self.qualified_name())
            .transpose()?;
        let deferred = if is_constraint {
            self.trigger_deferral()?
        } else {
            None
        };
        let (mut old_table, mut new_table) = (None, None);
        if !is_constraint && self.eat(K::Referencing) {
            while let Some(which) = self.eat_any(&[K::Old, K::New]) {
                self.expect(K::Table)?;
                self.eat(K::As);
                let table = if which == K::Old {
                    &mut old_table
                } else {
                    &mut new_table
                };
                *table = Some(self.column_id()?);
            }
        }
        let mut for_each_row = is_constraint;
        if is_constraint {
            self.expect_all(&[K::For, K::Each, K::Row])?;
        } else if self.eat(K::For) {
            self.eat(K::Each);
            for_each_row = self.eat(K::Row);
            if !for_each_row {
                self.expect(K::Statement)?;
            }
        }
        let mut when = None;
        if self.eat(K::When) {
            self.expect(Symbol::LeftParen)?;
            when = Some(self.expression()?);
            self.expect(Symbol::RightParen)?;
        }
        self.expect(K::Execute)?;
        if !self.eat(K::Procedure) {
            self.expect(K::Function)?;
        }
        let function = self.function_name_to_find()?;
        self.expect(Symbol::LeftParen)?;
        let arguments = match self.at(Symbol::RightParen) {
            true => Vec::new(),
            false => {
                // PostgreSQL lets a comma stand before the first, and programs that put the list together count on it.
                self.eat(Symbol::Comma);
                self.list(Self::trigger_argument)?
            }
        };
        self.expect(Symbol::RightParen)?;
        let create = CreateTrigger {
            or_replace,
            is_constraint,
            referenced,
            deferred,
            timing,
            events,
            columns,
            old_table,
            new_table,
            for_each_row,
            when,
            function,
            arguments,
        };
        Ok(TriggerStatement {
            name,
            relation,
            change: TriggerChange::Create(Box::new(create)),
        })
    }

    /// A number that fits an `integer` loses its leading zeros.
    fn trigger_argument(&mut self) -> Result<String> {
        let is_integer = self.peek().kind == crate::lexer::TokenKind::Integer;
        let text = self.any_constant()?;
        let number = text.parse::<i32>().ok().filter(|_| is_integer);
        Ok(number.map_or(text, |it| it.to_string()))
    }

    /// `INSERT OR UPDATE OF a, b`
    fn trigger_events(&mut self) -> Result<(Vec<Event>, Vec<Ident>)> {
        let (mut events, mut columns) = (Vec::new(), Vec::new());
        while events.is_empty() || self.eat(K::Or) {
            let first = self.peek();
            let Some(event) = Event::ALL
                .into_iter()
                .find(|event| self.eat_word(event.name()))
            else {
                return Err(self.unexpected());
            };
            if events.contains(&event) {
                return Err(self.error_at(first, "duplicate trigger events specified"));
            }
            if event == Event::Update && self.eat(K::Of) {
                columns = self.list(Self::column_id)?;
            }
            events.push(event);
        }
        events.sort();
        Ok((events, columns))
    }

    fn trigger_deferral(&mut self) -> Result<Option<bool>> {
        let given = self.deferral()?.unwrap_or_default();
        let deferred = given.initially == Some(DeferrableInitial::Deferred);
        Ok(given.deferrable.unwrap_or(deferred).then_some(deferred))
    }
}
