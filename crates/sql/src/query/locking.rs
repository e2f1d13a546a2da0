//! FOR UPDATE, FOR NO KEY UPDATE, FOR SHARE and FOR KEY SHARE.

use super::binder::Binder;
use super::names::object_name;
use super::planner::{LockStrength, LockWait, Locking};
use super::scope::Scope;
use crate::functions::Volatility;
use sqlparser::ast;
use syntax::{KEY_SHARE, NO_KEY_UPDATE, SHARE, marked_lock};
use types::{Error, Result, SqlState};

impl Binder<'_> {
    pub(super) fn lock_clauses(
        &mut self,
        locks: &[ast::LockClause],
        scope: &Scope<'_>,
        select: &ast::Select,
    ) -> Result<()> {
        if locks.is_empty() {
            return Ok(());
        }
        check_lockable(select)?;
        for lock in locks {
            let of = lock.of.as_ref().map(object_name).unwrap_or_default();
            let (strength, names) = match marked_lock(&of) {
                Some((strength, names)) => (strength, names),
                None if lock.lock_type == ast::LockType::Share => (SHARE, of.as_slice()),
                None => ("", of.as_slice()),
            };
            let strength = match strength {
                SHARE => LockStrength::Share,
                NO_KEY_UPDATE => LockStrength::NoKeyUpdate,
                KEY_SHARE => LockStrength::KeyShare,
                _ => LockStrength::Update,
            };
            let wait = match lock.nonblock {
                None => LockWait::Block,
                Some(ast::NonBlock::Nowait) => LockWait::NoWait,
                Some(ast::NonBlock::SkipLocked) => LockWait::SkipLocked,
            };
            for name in names {
                check_locked(scope, name)?;
            }
            self.saw_volatility(Volatility::Volatile);
            self.locking.push(Locking {
                strength,
                wait,
                tables: (!names.is_empty()).then(|| names.to_vec()),
            });
        }
        Ok(())
    }
}

/// 0A000 if a query's clauses make one row of several.
pub(crate) fn check_lockable(select: &ast::Select) -> Result<()> {
    let grouped = !matches!(&select.group_by,
            ast::GroupByExpr::Expressions(e, _) if e.is_empty())
        || select.having.is_some();
    if grouped || select.distinct.is_some() {
        let what = if grouped { "GROUP BY" } else { "DISTINCT" };
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("FOR UPDATE is not allowed with {what} clause"),
        ));
    }
    Ok(())
}

pub(crate) fn not_with_aggregates() -> Error {
    let message = "FOR UPDATE is not allowed with aggregate functions";
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// An error if OF names no FROM item.
fn check_locked(scope: &Scope<'_>, name: &str) -> Result<()> {
    let found = scope.find_relation(None, name).map(drop);
    found.ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation \"{name}\" in FOR UPDATE clause not found in FROM clause"),
        )
    })
}
