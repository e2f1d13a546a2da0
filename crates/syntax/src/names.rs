//! Identifiers and qualified names, as trees have them: in the case and with the quotes of the text, and cut to 63 bytes.

use crate::keywords::{Class, Keyword as K};
use crate::lexer::{Symbol, Token, TokenKind};
use crate::literals;
use crate::parser::Parser;
use sqlparser::ast::Expr;
use sqlparser::ast::{Ident, ObjectName, ObjectNamePart};
use std::ops::ControlFlow;
use types::Result;
use types::text::fit_name;

/// Stands between a name and its object id in the text of a definition, within the quotes.
pub const KEPT: &str = " #";

/// Keywords that may name columns, tables and their like.
pub(crate) const COLUMNS: &[Class] = &[Class::Unreserved, Class::ColumnName];
/// Keywords that may name types and functions.
pub(crate) const FUNCTIONS: &[Class] = &[Class::Unreserved, Class::TypeFunction];
/// All keywords.
pub(crate) const LABELS: &[Class] = &[
    Class::Unreserved,
    Class::ColumnName,
    Class::TypeFunction,
    Class::Reserved,
];
/// All that do not have to be quoted somewhere.
pub(crate) const FREE: &[Class] = &[Class::Unreserved, Class::ColumnName, Class::TypeFunction];

/// An identifier as the catalog has it: with A to Z in lower case, unless it was quoted. Other capitals stay, as they do
/// in a UTF8 database of PostgreSQL.
pub fn folded(name: &Ident) -> String {
    match name.quote_style {
        Some(_) => name.value.clone(),
        None => name.value.to_ascii_lowercase(),
    }
}

/// Where the first name of an expression stood in its text, in bytes. It tells equal expressions of one statement apart.
pub fn place_of(expr: &Expr) -> Option<u64> {
    let first = crate::walk::expressions(expr, |part| match part {
        Expr::Identifier(name) => ControlFlow::Break(Some(name.span.start.column)),
        Expr::CompoundIdentifier(names) => {
            ControlFlow::Break(names.first().map(|it| it.span.start.column))
        }
        _ => ControlFlow::Continue(()),
    });
    first.break_value().flatten()
}

/// What a token says as a name; `None` if it is none.
pub(crate) fn folded_token(token: Token, text: &str) -> Option<String> {
    match token.kind {
        TokenKind::Name | TokenKind::Keyword(_) => {
            Some(fit_name(token.text(text)).to_ascii_lowercase())
        }
        TokenKind::QuotedName => quoted_name(token, text).ok(),
        _ => None,
    }
}

/// As in PostgreSQL, a name is cut where it is read (manual, section 4.1.1). Those that no user has written keep their length.
fn quoted_name(token: Token, text: &str) -> Result<String> {
    let mut name = literals::quoted_name(token, text)?;
    let length = fit_name(&name).len();
    let is_kept = || {
        name.rsplit_once(KEPT)
            .is_some_and(|(_, oid)| oid.parse::<u32>().is_ok())
    };
    if length < name.len() && !name.contains(crate::MARK) && !is_kept() {
        name.truncate(length);
    }
    Ok(name)
}

impl Parser<'_> {
    pub fn ident_of(&self, token: Token) -> Result<Ident> {
        let mut name = match token.kind {
            TokenKind::QuotedName => Ident::with_quote('"', quoted_name(token, self.text)?),
            _ => Ident::new(fit_name(self.token_text(token))),
        };
        name.span.start.column = token.start() as u64;
        Ok(name)
    }

    fn name_of(&mut self, classes: &[Class]) -> Result<Ident> {
        if !self.is_name(0, classes) {
            return Err(self.unexpected());
        }
        let token = self.next();
        self.ident_of(token)
    }

    /// The name of a column, a table and so on.
    pub fn column_id(&mut self) -> Result<Ident> {
        self.name_of(COLUMNS)
    }

    /// A name where any word will do.
    pub fn label(&mut self) -> Result<Ident> {
        self.name_of(LABELS)
    }

    /// A name that may be any keyword that is not reserved.
    pub fn free_word(&mut self) -> Result<Ident> {
        self.name_of(FREE)
    }

    /// A role's name.
    pub fn role(&mut self) -> Result<Ident> {
        if self.at_any(&[K::CurrentRole, K::CurrentUser, K::SessionUser]) {
            let token = self.next();
            return self.ident_of(token);
        }
        self.free_word()
    }

    pub fn at_column_id(&self) -> bool {
        self.is_name(0, COLUMNS)
    }

    /// `name`, `schema.name` or `database.schema.name`.
    pub fn qualified_name(&mut self) -> Result<ObjectName> {
        let first = self.column_id()?;
        self.rest_of_name(first)
    }

    /// A name of a type or function with its schema, or of something that the grammar calls alike.
    pub fn any_name(&mut self) -> Result<ObjectName> {
        self.qualified_name()
    }

    pub fn rest_of_name(&mut self, first: Ident) -> Result<ObjectName> {
        let mut parts = vec![ObjectNamePart::Identifier(first)];
        while self.eat(Symbol::Dot) {
            parts.push(ObjectNamePart::Identifier(self.label()?));
        }
        Ok(ObjectName(parts))
    }

    pub fn qualified_names(&mut self) -> Result<Vec<ObjectName>> {
        self.list(Self::qualified_name)
    }

    /// `(a, b)`
    pub fn columns(&mut self) -> Result<Vec<Ident>> {
        self.in_parens(Self::column_id)
    }

    pub fn optional_columns(&mut self) -> Result<Vec<Ident>> {
        match self.at(Symbol::LeftParen) {
            true => self.columns(),
            false => Ok(Vec::new()),
        }
    }
}
