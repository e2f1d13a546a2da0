//! `JOIN … USING (a, b) AS j`. The tree has no place for the alias, so it stands last among the columns, behind a marked name.

use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{Ident, JoinConstraint, ObjectName};
use types::Result;

const ALIAS: &str = "\u{1}as";

/// The columns of USING, and its alias.
pub fn using_parts(names: &[ObjectName]) -> (&[ObjectName], Option<&Ident>) {
    match names.split_last() {
        Some((last, columns)) if last.0.len() == 2 => (columns, last.0[1].as_ident()),
        _ => (names, None),
    }
}

impl Parser<'_> {
    /// What follows USING.
    pub(super) fn using_columns(&mut self) -> Result<JoinConstraint> {
        let mut names = self.in_parens(|p| {
            let mut parts = vec![p.column_id()?];
            if parts[0].value == ALIAS && p.eat(Symbol::Dot) {
                parts.push(p.column_id()?);
            }
            Ok(ObjectName::from(parts))
        })?;
        if self.eat(K::As) {
            names.push(vec![Ident::with_quote('"', ALIAS), self.column_id()?].into());
        }
        Ok(JoinConstraint::Using(names))
    }
}

/// A printed tree with each such alias behind its parenthesis.
pub(crate) fn aliases_in_own_words(mut text: String) -> String {
    let marker = format!(", \"{ALIAS}\".");
    while let Some(at) = text.find(&marker) {
        let rest = &text[at + marker.len()..];
        let Some(end) = crate::expression::closing_parenthesis(rest) else {
            break;
        };
        text = format!("{}) AS {}{}", &text[..at], &rest[..end], &rest[end + 1..]);
    }
    text
}
