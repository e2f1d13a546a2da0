//! Constants in the texts of definitions, as a session's settings show such values.
//!
//! Stored texts have the default styles and UTC. Programs read a default with the code that reads their rows: Active Record sets
//! `IntervalStyle` to `iso_8601`, and knows no other form.

use super::quoted;
use crate::context::StatementContext;
use crate::query::casts::format_context;
use syntax::lexer::{TokenKind, tokenize};
use types::{Datum, FormatContext, SqlType};

/// The types whose values follow a setting, as they are shown behind a constant.
const STYLED: [&str; 5] = [
    "bytea",
    "date",
    "interval",
    "timestamp with time zone",
    "timestamp without time zone",
];

/// `text` has been shown: its constants stand before their types.
pub fn in_session_style(ctx: &StatementContext, text: String) -> String {
    if !text.contains("'::") {
        return text;
    }
    let (mut shown, mut copied) = (String::new(), 0);
    let tokens = tokenize(&text).unwrap_or_default();
    for token in tokens.iter().filter(|it| it.kind == TokenKind::String) {
        let value = &text[token.start() + 1..token.end() - 1];
        // `now` and its like are read when they are used.
        if !value.starts_with(char::is_alphabetic)
            && let Some(sql_type) = styled_type(&text[token.end()..])
            && let Ok(value) = Datum::parse_text(value, &sql_type, &FormatContext::default())
        {
            shown += &text[copied..token.start()];
            shown += &quoted(&value.to_text(&sql_type, &format_context(&ctx.settings)));
            copied = token.end();
        }
    }
    shown + &text[copied..]
}

/// The type of the cast that `rest` begins with, unless it is an array or has a modifier.
fn styled_type(rest: &str) -> Option<SqlType> {
    let rest = rest.strip_prefix("::")?;
    let goes_on = |next: char| next.is_alphanumeric() || "_[(.".contains(next);
    let is_named = |name: &&str| {
        rest.strip_prefix(name)
            .is_some_and(|it| !it.starts_with(goes_on))
    };
    SqlType::parse(STYLED.into_iter().find(is_named)?).ok()
}
