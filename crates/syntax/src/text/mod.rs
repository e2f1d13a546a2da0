//! Statement text without its grammar: where statements end, literals lifted out, secrets hidden, and where an error's name stands.

mod comments;
mod constants;
mod normalise;
mod place;
mod secrets;

pub use comments::without_outer_comments;
pub use constants::{WithoutConstants, without_constants};
pub use normalise::{Literal, Normalised, normalise};
pub use place::located;
pub use secrets::{may_hold_secret, message_without_secrets, without_secrets};

use crate::keywords::Keyword;
use crate::lexer::{Symbol, TokenKind, tokenize};
use std::ops::Range;
use types::Result;

/// The non-empty statements of a query string, as byte ranges without the `;`.
pub fn split_statements(sql: &str) -> Result<Vec<Range<usize>>> {
    let mut statements = Vec::new();
    let mut current: Option<Range<usize>> = None;
    // BEGIN ATOMIC, and CASE within it, that have not had their END.
    let (mut open, mut before) = (0, TokenKind::End);
    // Parentheses that are open around the actions of a rule.
    let mut actions = 0;
    for token in tokenize(sql)? {
        match (std::mem::replace(&mut before, token.kind), token.kind) {
            (TokenKind::Keyword(Keyword::Begin), TokenKind::Keyword(Keyword::Atomic)) => open += 1,
            (_, TokenKind::Keyword(Keyword::Case)) if open > 0 => open += 1,
            (_, TokenKind::Keyword(Keyword::End)) if open > 0 => open -= 1,
            (
                TokenKind::Keyword(Keyword::Do | Keyword::Also | Keyword::Instead),
                TokenKind::Symbol(Symbol::LeftParen),
            ) => actions += 1,
            (_, TokenKind::Symbol(Symbol::LeftParen)) if actions > 0 => actions += 1,
            (_, TokenKind::Symbol(Symbol::RightParen)) if actions > 0 => actions -= 1,
            _ => {}
        }
        if token.kind == TokenKind::End
            || open + actions == 0 && token.kind == TokenKind::Symbol(Symbol::Semicolon)
        {
            statements.extend(current.take());
        } else {
            let start = current.as_ref().map_or(token.start(), |range| range.start);
            current = Some(start..token.end());
        }
    }
    Ok(statements)
}

/// How many names, constants and operators a text has: about as many as its tree has nodes.
pub fn count_words(sql: &str) -> Result<usize> {
    let marks = [Symbol::Comma, Symbol::LeftParen, Symbol::RightParen].map(TokenKind::Symbol);
    Ok(tokenize(sql)?
        .iter()
        .filter(|token| !marks.contains(&token.kind))
        .count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_outside_of_quotes_and_comments() {
        let sql = "select ';'; -- a;b\n /* c; /* d; */ */ select $x$;$x$ ;; select \";\"";
        let parts: Vec<&str> = split_statements(sql)
            .unwrap()
            .into_iter()
            .map(|range| &sql[range])
            .collect();
        assert_eq!(parts, ["select ';'", "select $x$;$x$", "select \";\""]);
    }

    #[test]
    fn unterminated_quotes_are_syntax_errors() {
        for sql in ["select 'a", "select \"a", "select $$a", "/* a"] {
            let error = split_statements(sql).unwrap_err();
            assert_eq!(error.state, types::SqlState::SYNTAX_ERROR, "{sql}");
        }
    }
}
