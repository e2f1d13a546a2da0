//! What PostgreSQL can define and this program cannot.
//!
//! Each is refused by its name (0A000), and not as an error of syntax.

use crate::parser::Parser;
use types::Error;

/// After which words a kind may stand.
pub(super) type Verbs = u8;
pub(super) const REPLACE: Verbs = 1;
pub(super) const CREATE: Verbs = 2;
pub(super) const ALTER: Verbs = 4;
pub(super) const DROP: Verbs = 8;
pub(super) const COMMENT: Verbs = 16;

/// Longer names first.
const KINDS: &[(&str, Verbs)] = &[
    ("access method", CREATE | DROP | COMMENT),
    ("conversion", CREATE | ALTER | DROP | COMMENT),
    ("default conversion", CREATE),
    ("foreign data wrapper", CREATE | ALTER | DROP | COMMENT),
    ("language", DROP | COMMENT),
    ("large object", COMMENT),
    ("operator class", CREATE | ALTER | DROP | COMMENT),
    ("operator family", CREATE | ALTER | DROP | COMMENT),
    ("procedural language", DROP | COMMENT),
    ("subscription", COMMENT),
    ("tablespace", CREATE | ALTER | DROP | COMMENT),
    ("text search parser", CREATE | ALTER | DROP | COMMENT),
    ("text search template", CREATE | ALTER | DROP | COMMENT),
    ("transform", REPLACE | CREATE | DROP | COMMENT),
    ("type", CREATE | ALTER),
];

/// The error for what comes next after a verb: its name if PostgreSQL has it there.
pub(super) fn refuse(parser: &Parser<'_>, verb: Verbs) -> Error {
    let mut furthest = 0;
    for (words, _) in KINDS.iter().filter(|(_, verbs)| verbs & verb != 0) {
        let count = words.split(' ').count();
        let fitting = words.split(' ').enumerate();
        let fitting = fitting.take_while(|(ahead, word)| parser.is_word(*ahead, word));
        let fitting = fitting.count();
        if fitting == count {
            let verb = match verb {
                ALTER => "ALTER",
                DROP => "DROP",
                COMMENT => "COMMENT ON",
                _ => "CREATE",
            };
            return Error::unsupported(format!("{verb} {}", words.to_ascii_uppercase()));
        }
        furthest = furthest.max(fitting);
    }
    parser.error_at(parser.peek_at(furthest), "syntax error")
}
