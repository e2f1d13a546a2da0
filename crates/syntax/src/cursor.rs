//! FETCH and MOVE.

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use types::Result;

/// What DECLARE says of a cursor beside its query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorOptions {
    pub hold: bool,
    /// SCROLL or NO SCROLL, if it says so.
    pub scroll: Option<bool>,
    pub binary: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchStatement {
    pub cursor: String,
    pub count: FetchCount,
    /// MOVE: rows are passed over, not sent.
    pub moves_only: bool,
}

/// Where to go, and what to bring along.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchCount {
    /// The next rows; with a negative number the previous ones, last first; 0 is the current row again.
    Rows(i64),
    All,
    BackwardAll,
    /// One row by its number from the start, or with a negative number from the end.
    Absolute(i64),
    /// One row by its distance from the current one.
    Relative(i64),
}

impl Parser<'_> {
    pub fn fetch_from_cursor(&mut self, moves_only: bool) -> Result<FetchStatement> {
        // These words may also be the cursor's name.
        let alone = self.is(1, TokenKind::End) || self.is(1, Symbol::Semicolon);
        let count = match alone {
            true => FetchCount::Rows(1),
            false => self.direction()?,
        };
        self.eat_any(&[K::From, K::In]);
        Ok(FetchStatement {
            cursor: self.folded_name()?,
            count,
            moves_only,
        })
    }

    fn direction(&mut self) -> Result<FetchCount> {
        for (word, count) in [
            (K::Next, FetchCount::Rows(1)),
            (K::Prior, FetchCount::Rows(-1)),
            (K::First, FetchCount::Absolute(1)),
            (K::Last, FetchCount::Absolute(-1)),
            (K::All, FetchCount::All),
        ] {
            if self.eat(word) {
                return Ok(count);
            }
        }
        if self.eat(K::Absolute) {
            return self.integer().map(FetchCount::Absolute);
        }
        if self.eat(K::Relative) {
            return self.integer().map(FetchCount::Relative);
        }
        let backward = self.eat(K::Backward);
        let named = backward || self.eat(K::Forward);
        if named && self.eat(K::All) {
            return Ok(match backward {
                true => FetchCount::BackwardAll,
                false => FetchCount::All,
            });
        }
        let given = matches!(
            self.peek().kind,
            TokenKind::Integer | TokenKind::Symbol(Symbol::Minus | Symbol::Plus)
        );
        let count = if given { self.integer()? } else { 1 };
        Ok(FetchCount::Rows(match backward {
            true => count.saturating_neg(),
            false => count,
        }))
    }
}
