//! CREATE, ALTER, DROP and COMMENT ON RULE.

use super::amendment::Amendment;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::statement::{ChannelStatement, Statement};
use sqlparser::ast::{self, Expr, Ident, ObjectName, Query};
use types::routine::Event;
use types::{Error, Result, SqlState};

#[derive(Clone, Debug, PartialEq)]
pub struct RuleStatement {
    pub name: Ident,
    pub relation: ObjectName,
    pub change: RuleChange,
}

#[derive(Clone, Debug, PartialEq)]
pub enum RuleChange {
    Create(Box<CreateRule>),
    /// `ON SELECT … DO INSTEAD query`, which defines a view.
    Select {
        or_replace: bool,
        query: Box<Query>,
    },
    Amend(Amendment),
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateRule {
    pub or_replace: bool,
    pub event: Event,
    pub when: Option<Expr>,
    pub is_instead: bool,
    /// SELECT, INSERT, UPDATE, DELETE and NOTIFY. None: NOTHING.
    pub actions: Vec<ast::Statement>,
}

/// One action of a rule, from its printed form.
pub fn action(text: &str) -> Result<ast::Statement> {
    let mut parser = Parser::new(text)?;
    let action = parser.rule_action()?;
    parser.expect_end()?;
    Ok(action)
}

impl Parser<'_> {
    /// After RULE.
    pub(super) fn rule_statement(&mut self, verb: K, or_replace: bool) -> Result<RuleStatement> {
        let if_exists = verb == K::Drop && self.if_exists();
        let name = self.column_id()?;
        if verb == K::Create {
            return self.create_rule(name, or_replace);
        }
        self.expect(K::On)?;
        let relation = self.qualified_name()?;
        let change = RuleChange::Amend(self.amendment(verb, if_exists)?);
        Ok(RuleStatement {
            name,
            relation,
            change,
        })
    }

    fn create_rule(&mut self, name: Ident, or_replace: bool) -> Result<RuleStatement> {
        self.expect_all(&[K::As, K::On])?;
        let event = match self.eat_any(&[K::Select, K::Insert, K::Update, K::Delete]) {
            Some(K::Select) => None,
            Some(K::Insert) => Some(Event::Insert),
            Some(K::Update) => Some(Event::Update),
            Some(_) => Some(Event::Delete),
            None => return Err(self.unexpected()),
        };
        self.expect(K::To)?;
        let relation = self.qualified_name()?;
        let when = self.eat(K::Where).then(|| self.expression()).transpose()?;
        self.expect(K::Do)?;
        let is_instead = self.eat_any(&[K::Instead, K::Also]) == Some(K::Instead);
        let change = match event {
            Some(event) => RuleChange::Create(Box::new(CreateRule {
                or_replace,
                event,
                when,
                is_instead,
                actions: self.rule_actions()?,
            })),
            None if is_instead && when.is_none() && self.at_query_or_paren() => {
                RuleChange::Select {
                    or_replace,
                    query: self.query()?,
                }
            }
            None => {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "rules on SELECT must have action INSTEAD SELECT",
                ));
            }
        };
        Ok(RuleStatement {
            name,
            relation,
            change,
        })
    }

    fn rule_actions(&mut self) -> Result<Vec<ast::Statement>> {
        if self.eat(K::Nothing) {
            return Ok(Vec::new());
        }
        if !self.eat(Symbol::LeftParen) {
            return Ok(vec![self.rule_action()?]);
        }
        let mut actions = Vec::new();
        loop {
            if !self.at(Symbol::Semicolon) && !self.at(Symbol::RightParen) {
                actions.push(self.rule_action()?);
            }
            if !self.eat(Symbol::Semicolon) {
                return self.expect(Symbol::RightParen).map(|_| actions);
            }
        }
    }

    fn rule_action(&mut self) -> Result<ast::Statement> {
        if self.at(K::With) {
            return Err(Error::unsupported("WITH as the action of a rule").hint("Use a trigger."));
        }
        if self.at_query_or_paren() {
            return self.query().map(ast::Statement::Query);
        }
        if !self.at_any(&[K::Insert, K::Update, K::Delete, K::Notify]) {
            return Err(self.unexpected());
        }
        match self.statement()? {
            Statement::Change(change) => Ok(*change),
            Statement::Channel(ChannelStatement::Notify { channel, payload }) => {
                if payload.contains(['\'', '\\']) {
                    return Err(Error::unsupported(
                        "a quote or a backslash in the payload of a rule's NOTIFY",
                    ));
                }
                Ok(ast::Statement::NOTIFY {
                    channel: Ident::with_quote('"', channel),
                    payload: Some(payload).filter(|it| !it.is_empty()),
                })
            }
            _ => Err(Error::internal("an action of another kind")),
        }
    }
}
