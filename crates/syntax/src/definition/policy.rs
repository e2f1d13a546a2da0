//! Policies of row-level security.

use super::access::{AccessStatement, PolicyChange, PolicyClauses};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::{Statement, folded};
use sqlparser::ast::Expr;
use types::Result;

impl Parser<'_> {
    /// After CREATE.
    pub(super) fn create_policy(&mut self) -> Result<Statement> {
        self.expect(K::Policy)?;
        self.policy(|p| {
            Ok(PolicyChange::Create {
                permissive: p.policy_kind()?,
                command: p.policy_command()?,
                clauses: p.policy_clauses()?,
            })
        })
    }

    /// After ALTER POLICY.
    pub(super) fn alter_policy(&mut self) -> Result<Statement> {
        self.policy(|p| match p.eat_all(&[K::Rename, K::To]) {
            true => p.column_id().map(PolicyChange::Rename),
            false => p.policy_clauses().map(PolicyChange::Alter),
        })
    }

    /// After DROP.
    pub(super) fn drop_policy(&mut self) -> Result<Statement> {
        self.expect(K::Policy)?;
        let if_exists = self.if_exists();
        self.policy(|p| {
            p.drop_behavior();
            Ok(PolicyChange::Drop { if_exists })
        })
    }

    /// After COMMENT ON POLICY.
    pub(super) fn comment_on_policy(&mut self) -> Result<Statement> {
        self.policy(|p| p.comment_text().map(PolicyChange::Comment))
    }

    fn policy(
        &mut self,
        rest: impl FnOnce(&mut Self) -> Result<PolicyChange>,
    ) -> Result<Statement> {
        let name = self.column_id()?;
        self.expect(K::On)?;
        let table = self.qualified_name()?;
        Ok(AccessStatement::Policy {
            name,
            table,
            change: rest(self)?,
        }
        .into())
    }

    /// Whether it is permissive.
    fn policy_kind(&mut self) -> Result<bool> {
        if !self.eat(K::As) {
            return Ok(true);
        }
        let first = self.peek();
        match folded(&self.column_id()?).as_str() {
            "permissive" => Ok(true),
            "restrictive" => Ok(false),
            other => Err(self.refuse(
                first,
                format!("unrecognized row security option \"{other}\""),
            )),
        }
    }

    fn policy_command(&mut self) -> Result<char> {
        const COMMANDS: [(K, char); 5] = [
            (K::All, '*'),
            (K::Select, 'r'),
            (K::Insert, 'a'),
            (K::Update, 'w'),
            (K::Delete, 'd'),
        ];
        if !self.eat(K::For) {
            return Ok('*');
        }
        let found = COMMANDS.iter().find(|(word, _)| self.eat(*word));
        found
            .map(|(_, letter)| *letter)
            .ok_or_else(|| self.unexpected())
    }

    fn policy_clauses(&mut self) -> Result<PolicyClauses> {
        Ok(PolicyClauses {
            roles: match self.eat(K::To) {
                true => self.list(Self::role)?,
                false => Vec::new(),
            },
            using: self.policy_condition(&[K::Using])?,
            check: self.policy_condition(&[K::With, K::Check])?,
        })
    }

    fn policy_condition(&mut self, words: &[K]) -> Result<Option<Box<Expr>>> {
        if !self.eat_all(words) {
            return Ok(None);
        }
        self.expect(Symbol::LeftParen)?;
        let condition = self.expression()?;
        self.expect(Symbol::RightParen)?;
        Ok(Some(Box::new(condition)))
    }
}
