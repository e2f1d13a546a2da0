//! What CREATE and ALTER EVENT TRIGGER have that other lesser objects have not.

use super::lesser::{LesserAction, LesserChange};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use types::Result;

impl Parser<'_> {
    /// At its name.
    pub(super) fn create_event_trigger(&mut self) -> Result<LesserAction> {
        let name = self.column_id()?;
        self.expect(K::On)?;
        let event = folded(&self.label()?);
        let mut filters = Vec::new();
        while self.eat(if filters.is_empty() { K::When } else { K::And }) {
            let variable = folded(&self.column_id()?);
            self.expect(K::In)?;
            filters.push((variable, self.in_parens(Self::string)?));
        }
        self.expect(K::Execute)?;
        if !self.eat(K::Procedure) {
            self.expect(K::Function)?;
        }
        let function = self.function_name_to_find()?;
        self.expect(Symbol::LeftParen)?;
        self.expect(Symbol::RightParen)?;
        Ok(LesserAction::CreateEventTrigger {
            name,
            event,
            filters,
            function,
        })
    }

    pub(super) fn event_trigger_change(&mut self) -> Result<LesserChange> {
        if self.at_any(&[K::Rename, K::Owner]) {
            return self.change_of_any_type().map(LesserChange::Place);
        }
        if self.eat(K::Disable) {
            return Ok(LesserChange::Enabled('D'));
        }
        self.expect(K::Enable)?;
        Ok(LesserChange::Enabled(
            match self.eat_any(&[K::Replica, K::Always]) {
                Some(K::Replica) => 'R',
                Some(_) => 'A',
                None => 'O',
            },
        ))
    }
}
