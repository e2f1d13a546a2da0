//! Cursors in PL/pgSQL: their declarations, OPEN, FETCH and MOVE.

use super::reader::Reader;
use super::{Action, BoundCursor, Declared, Open, Sql, VariableId};
use crate::FetchCount;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use sqlparser::ast::{DataType, Ident};
use types::{Error, Result, SqlState};

impl Reader<'_> {
    fn scroll(&mut self) -> Option<bool> {
        match self.eat_all(&[K::No, K::Scroll]) {
            true => Some(false),
            false => self.eat(K::Scroll).then_some(true),
        }
    }

    /// After the cursor's name.
    pub fn cursor_declaration(&mut self, name: &str) -> Result<VariableId> {
        let scroll = self.scroll();
        self.expect(K::Cursor)?;
        self.open_scope(Some(name.to_string()), false);
        let mut parameters = Vec::new();
        if self.eat(Symbol::LeftParen) {
            parameters = self.separated(|reader| {
                let (name, declared) = (reader.name()?, reader.variable_type()?);
                Ok(reader.add_variable(&name, declared))
            })?;
            self.expect(Symbol::RightParen)?;
        }
        if !self.eat(K::Is) {
            self.expect(K::For)?;
        }
        let text = self.text_until(&[])?;
        let query = self.fragment(text, false)?;
        self.scopes.pop();
        let refcursor = DataType::Custom(vec![Ident::new("refcursor")].into(), Vec::new());
        let id = self.add_variable(name, Declared::Named(refcursor));
        self.program.variables[id].cursor = Some(BoundCursor {
            parameters,
            query,
            scroll,
        });
        Ok(id)
    }

    /// From the cursor's name on.
    pub fn open(&mut self) -> Result<Open> {
        let cursor = self.variable()?;
        let Some(bound) = self.program.variables[cursor].cursor.clone() else {
            let scroll = self.scroll();
            self.expect(K::For)?;
            return Ok(Open {
                cursor,
                arguments: Vec::new(),
                sql: self.sql_until(&[])?,
                scroll,
            });
        };
        let name = &self.program.variables[cursor].name;
        let mismatch = Error::syntax(format!(
            "arguments do not match the parameters of cursor \"{name}\""
        ));
        let (mut left, mut arguments) = (bound.parameters, Vec::new());
        if self.eat(Symbol::LeftParen) {
            arguments = self.separated(|reader| {
                let mut place = (!left.is_empty()).then_some(0);
                if reader.is(1, Symbol::ColonEqual) || reader.is(1, Symbol::Arrow) {
                    let name = reader.name()?;
                    reader.next();
                    place = left
                        .iter()
                        .position(|id| reader.program.variables[*id].name == name);
                }
                let parameter = left.remove(place.ok_or_else(|| mismatch.clone())?);
                Ok((parameter, reader.expression_until(&[","])?))
            })?;
            self.expect(Symbol::RightParen)?;
        }
        if !left.is_empty() {
            return Err(mismatch);
        }
        Ok(Open {
            cursor,
            arguments,
            sql: Sql::Static(bound.query),
            scroll: bound.scroll,
        })
    }

    /// After FETCH or MOVE.
    pub fn fetch_step(&mut self, moves_only: bool) -> Result<Action> {
        let at_cursor = |it: &Self| {
            it.at_any(&[K::From, K::In]) || it.is(1, K::Into) || it.is(1, Symbol::Semicolon)
        };
        let words = [
            K::Next,
            K::Prior,
            K::First,
            K::Last,
            K::Absolute,
            K::Relative,
            K::Forward,
            K::Backward,
        ];
        let direction = match (self.eat_any(&words), self.eat(K::All)) {
            (Some(K::Backward), true) => FetchCount::BackwardAll,
            (_, true) => FetchCount::All,
            (Some(K::Prior | K::Backward), _) => FetchCount::Rows(-1),
            (Some(K::First | K::Absolute), _) => FetchCount::Absolute(1),
            (Some(K::Last), _) => FetchCount::Absolute(-1),
            (Some(K::Relative), _) => FetchCount::Relative(1),
            _ => FetchCount::Rows(1),
        };
        let count = (!at_cursor(self))
            .then(|| self.expression_until(&["from", "in"]))
            .transpose()?;
        self.eat_any(&[K::From, K::In]);
        let cursor = self.variable()?;
        let mut targets = Vec::new();
        if !moves_only {
            if matches!(
                (direction, count),
                (FetchCount::All | FetchCount::BackwardAll, _) | (FetchCount::Rows(_), Some(_))
            ) {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "FETCH statement cannot return multiple rows",
                ));
            }
            self.expect(K::Into)?;
            targets = self.separated(Self::target)?;
        }
        Ok(Action::Fetch {
            cursor,
            direction,
            count,
            targets,
        })
    }
}
