//! Policies of row-level security, and the conditions that they make for a role.

use super::{PUBLIC, Rights, denied};
use crate::catalog::descriptor::{ObjectId, Table};
use crate::dml::prepared::parse_expression;
use serde::{Deserialize, Serialize};
use sqlparser::ast::{BinaryOperator, Expr, Value};
use types::Result;

/// Of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RowSecurity {
    pub enabled: bool,
    /// For its owner, too.
    pub forced: bool,
    /// By name.
    pub policies: Vec<Policy>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    pub oid: ObjectId,
    pub name: String,
    /// The letter of a [`Command`], or `*` for all.
    pub command: char,
    pub permissive: bool,
    pub roles: Vec<ObjectId>,
    /// SQL text of the condition for stored rows, kept as the queries of views are.
    pub using: Option<String>,
    /// The same for new rows; without it, `using` is for them, too.
    pub check: Option<String>,
    /// Relations that its subqueries name.
    pub depends_on: Vec<ObjectId>,
    pub comment: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Command {
    Select = b'r',
    Insert = b'a',
    Update = b'w',
    Delete = b'd',
}

/// Which rows a condition is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rows {
    Stored,
    New,
}

/// What a row must meet, over the columns of the table under its own name.
#[derive(PartialEq)]
pub struct Condition {
    /// A restrictive policy; `None` for all permissive ones together.
    pub policy: Option<String>,
    pub expr: Expr,
}

impl Rights<'_> {
    /// Whether the table's policies hold for this role.
    pub fn is_restricted(&self, table: &Table) -> bool {
        let security = &table.row_security;
        security.enabled
            && !self.has_attribute(|role| role.bypass_row_security)
            && (security.forced || !self.inherits(table.owner))
    }

    /// All that rows must meet for these commands; none if the role is not restricted.
    pub fn conditions(
        &self,
        table: &Table,
        commands: &[Command],
        rows: Rows,
    ) -> Result<Vec<Condition>> {
        if commands.is_empty() || !self.is_restricted(table) {
            return Ok(Vec::new());
        }
        if !self.authority.row_security {
            return Err(denied(format!(
                "query would be affected by row-level security policy for table \"{}\"",
                table.name
            )));
        }
        let mut all = Vec::new();
        for command in commands {
            for condition in self.conditions_of(table, *command, rows)? {
                if !all.contains(&condition) {
                    all.push(condition);
                }
            }
        }
        Ok(all)
    }

    fn conditions_of(&self, table: &Table, command: Command, rows: Rows) -> Result<Vec<Condition>> {
        let applies = |policy: &&Policy| {
            ['*', char::from(command as u8)].contains(&policy.command)
                && policy
                    .roles
                    .iter()
                    .any(|role| *role == PUBLIC || self.inherits(*role))
        };
        let (mut permissive, mut conditions) = (Vec::new(), Vec::new());
        for policy in table.row_security.policies.iter().filter(applies) {
            let check = policy
                .check
                .as_ref()
                .filter(|_| rows == Rows::New && command != Command::Select);
            let Some(text) = check.or(policy.using.as_ref()) else {
                continue;
            };
            let expr = parse_expression(text)?;
            match policy.permissive {
                true => permissive.push(expr),
                false => conditions.push(Condition {
                    policy: Some(policy.name.clone()),
                    expr,
                }),
            }
        }
        let or = |left, right| Expr::BinaryOp {
            left: Box::new(left),
            op: BinaryOperator::Or,
            right: Box::new(right),
        };
        let expr = permissive
            .into_iter()
            .reduce(or)
            .unwrap_or_else(|| Expr::Value(Value::Boolean(false).into()));
        conditions.insert(0, Condition { policy: None, expr });
        Ok(conditions)
    }
}
