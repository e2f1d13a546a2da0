//! `FOR UPDATE` and its like.
//!
//! The tree knows two strengths and one table. For the others the clause's OF begins with a name that no user writes, which
//! says the strength: `FOR UPDATE OF "no key update".a.b`.

use crate::change::MARK;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{Ident, LockClause, LockType, NonBlock, ObjectName};
use types::Result;

pub const UPDATE: &str = "\u{1}update";
pub const NO_KEY_UPDATE: &str = "\u{1}no key update";
pub const SHARE: &str = "\u{1}share";
pub const KEY_SHARE: &str = "\u{1}key share";

/// The strength and the tables of a locking clause's OF, if it begins with a strength.
pub fn marked_lock(of: &[String]) -> Option<(&str, &[String])> {
    match of {
        [strength, tables @ ..] if strength.starts_with(MARK) => Some((strength, tables)),
        _ => None,
    }
}

impl Parser<'_> {
    pub(super) fn locks(&mut self, locks: &mut Vec<LockClause>) -> Result<()> {
        while self.eat(K::For) {
            if self.eat(K::Read) {
                self.expect(K::Only)?;
                continue;
            }
            let strength = if self.eat(K::Update) {
                UPDATE
            } else if self.eat(K::Share) {
                SHARE
            } else if self.eat(K::Key) {
                self.expect(K::Share)?;
                KEY_SHARE
            } else {
                self.expect_all(&[K::No, K::Key, K::Update])?;
                NO_KEY_UPDATE
            };
            let mut tables = Vec::new();
            if self.eat(K::Of) {
                tables = self.list(Self::locked_tables)?.concat();
            }
            let nonblock = if self.eat(K::Nowait) {
                Some(NonBlock::Nowait)
            } else if self.eat_all(&[K::Skip, K::Locked]) {
                Some(NonBlock::SkipLocked)
            } else {
                None
            };
            let is_marked = tables.first().is_some_and(|it| it.value.starts_with(MARK));
            if !is_marked && (!matches!(strength, UPDATE | SHARE) || tables.len() > 1) {
                tables.insert(0, Ident::with_quote('"', strength));
            }
            locks.push(LockClause {
                lock_type: match strength {
                    SHARE => LockType::Share,
                    _ => LockType::Update,
                },
                of: (!tables.is_empty()).then(|| ObjectName::from(tables)),
                nonblock,
            });
        }
        Ok(())
    }

    /// One table, or a strength and its tables as the tree prints them.
    pub(crate) fn locked_tables(&mut self) -> Result<Vec<Ident>> {
        let first = self.peek();
        let mut names = vec![self.column_id()?];
        while names[0].value.starts_with(MARK) && self.eat(Symbol::Dot) {
            names.push(self.column_id()?);
        }
        if self.at(Symbol::Dot) {
            let message = "FOR UPDATE must specify unqualified relation names";
            return Err(self.refuse(first, message));
        }
        Ok(names)
    }
}
