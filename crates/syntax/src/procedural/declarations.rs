//! Blocks: their variables and their handlers of errors.

use super::reader::Reader;
use super::{Action, Block, Conflict, Declared, Handler, VariableId, condition_code};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use sqlparser::ast::DataType;
use types::{Error, Result, SqlState};

impl Reader<'_> {
    /// `#variable_conflict use_column` and its like, before the first block.
    pub fn options(&mut self) -> Result<()> {
        while self.eat_text("#") {
            let first = self.peek();
            self.program.conflict = match (self.name()?.as_str(), self.name()?.as_str()) {
                ("variable_conflict", "error") => Conflict::Error,
                ("variable_conflict", "use_variable") => Conflict::UseVariable,
                ("variable_conflict", "use_column") => Conflict::UseColumn,
                ("print_strict_params" | "option", _) => continue,
                _ => return Err(self.error_at(first, "syntax error")),
            };
        }
        Ok(())
    }

    /// `<<name>>`
    pub fn block_label(&mut self) -> Result<Option<String>> {
        if !self.eat_text("<<") {
            return Ok(None);
        }
        let label = self.name()?;
        self.expect_text(">>")?;
        Ok(Some(label))
    }

    /// Ends a block or loop, whose label may be repeated here.
    pub fn close_scope(&mut self) -> Result<()> {
        let label = self.scopes.pop().and_then(|scope| scope.label);
        if self.at(Symbol::Semicolon) || self.at_end() {
            return Ok(());
        }
        match (self.name()?, label) {
            (end, Some(label)) if end == label => Ok(()),
            (end, Some(label)) => Err(Error::syntax(format!(
                "end label \"{end}\" differs from block's label \"{label}\""
            ))),
            (end, None) => Err(Error::syntax(format!(
                "end label \"{end}\" specified for unlabeled block"
            ))),
        }
    }

    pub fn block(&mut self, label: Option<String>) -> Result<Action> {
        let level = self.open_scope(label, false);
        let mut variables = Vec::new();
        while self.eat(K::Declare) {
            while !self.at_any(&[K::Begin, K::Declare]) {
                variables.extend(self.declaration()?);
                self.expect(Symbol::Semicolon)?;
            }
        }
        self.expect(K::Begin)?;
        let body = self.steps()?;
        let (state, mut handlers) = (self.program.variables.len(), Vec::new());
        if self.eat_word("exception") {
            for name in ["sqlstate", "sqlerrm"] {
                self.add_variable(name, Declared::Named(DataType::Text));
            }
            while handlers.is_empty() || self.at(K::When) {
                handlers.push(self.handler()?);
            }
        }
        self.expect(K::End)?;
        self.close_scope()?;
        Ok(Action::Block(Block {
            level,
            variables,
            body,
            handlers,
            state,
        }))
    }

    fn handler(&mut self) -> Result<Handler> {
        self.expect(K::When)?;
        let mut conditions = Vec::new();
        while conditions.is_empty() || self.eat(K::Or) {
            conditions.push(match self.at_word("sqlstate") {
                true => Some(self.condition_name()?.0),
                false => match self.name()?.as_str() {
                    "others" => None,
                    name => Some(condition_code(name)?),
                },
            });
        }
        self.expect(K::Then)?;
        Ok(Handler {
            conditions,
            body: self.steps()?,
        })
    }

    /// `division_by_zero` or `SQLSTATE '22012'`.
    pub fn condition_name(&mut self) -> Result<(SqlState, String)> {
        if self.eat_word("sqlstate") {
            let code = self.string()?;
            let state =
                condition_code(&code).map_err(|_| Error::syntax("invalid SQLSTATE code"))?;
            return Ok((state, code));
        }
        let name = self.name()?;
        Ok((condition_code(&name)?, name))
    }

    /// `None`: another name for a variable that is there.
    fn declaration(&mut self) -> Result<Option<VariableId>> {
        let first = self.peek();
        let name = self.name()?;
        if self.innermost().names.contains_key(&name) {
            return Err(self.error_at(first, "duplicate declaration"));
        }
        if self.is(1, K::For) && self.eat_word("alias") {
            self.next();
            let variable = self.variable()?;
            self.innermost().names.insert(name, variable);
            return Ok(None);
        }
        if self.at_any(&[K::No, K::Scroll, K::Cursor]) {
            return self.cursor_declaration(&name).map(Some);
        }
        let constant = self.eat_word("constant");
        let declared = self.variable_type()?;
        if self.eat(K::Collate) {
            let collation = self.name()?;
            if !matches!(collation.as_str(), "C" | "POSIX" | "default") {
                return Err(Error::unsupported(format!("collation \"{collation}\"")));
            }
        }
        let not_null = self.eat_all(&[K::Not, K::Null]);
        let has_default =
            self.eat(K::Default) || self.eat(Symbol::ColonEqual) || self.eat(Symbol::Equal);
        let default = has_default
            .then(|| self.expression_until(&[]))
            .transpose()?;
        if not_null && !has_default {
            return Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!(
                    "variable \"{name}\" must have a default value, since it's declared NOT NULL"
                ),
            ));
        }
        let id = self.add_variable(&name, declared);
        let variable = &mut self.program.variables[id];
        (variable.constant, variable.not_null, variable.default) = (constant, not_null, default);
        Ok(Some(id))
    }

    pub fn variable_type(&mut self) -> Result<Declared> {
        let declared = match self.peek_variable() {
            Some((_, tokens))
                if self.is(tokens, Symbol::Percent) && self.is(tokens + 1, K::Type) =>
            {
                let variable = self.variable()?;
                self.next();
                self.next();
                Declared::SameAs(variable)
            }
            _ => self.declared_type()?,
        };
        let mut is_array = self.eat(K::Array);
        while self.eat(Symbol::LeftBracket) {
            self.eat(TokenKind::Integer);
            self.expect(Symbol::RightBracket)?;
            is_array = true;
        }
        Ok(match is_array {
            true => Declared::ArrayOf(Box::new(declared)),
            false => declared,
        })
    }
}
