//! ALTER, COMMENT ON and DROP, which read the same for a trigger and for a rule.

use crate::keywords::Keyword as K;
use crate::parser::Parser;
use sqlparser::ast::Ident;
use types::Result;

/// What a statement does to a trigger or a rule that exists.
#[derive(Clone, Debug, PartialEq)]
pub enum Amendment {
    Rename(Ident),
    Comment(Option<String>),
    Drop { if_exists: bool },
}

impl Parser<'_> {
    /// After `name ON relation`.
    pub(super) fn amendment(&mut self, verb: K, if_exists: bool) -> Result<Amendment> {
        Ok(match verb {
            K::Comment => Amendment::Comment(self.comment_text()?),
            K::Alter => {
                self.expect_all(&[K::Rename, K::To])?;
                Amendment::Rename(self.column_id()?)
            }
            _ => {
                self.drop_behavior();
                Amendment::Drop { if_exists }
            }
        })
    }
}
