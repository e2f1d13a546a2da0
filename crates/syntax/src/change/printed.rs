//! The clauses of changes and of row locks that the tree prints in a form of its own, written as SQL again.

use super::{CURRENT_OF, IMAGES, MARK, OVERRIDING_SYSTEM, OVERRIDING_USER};
use super::{WITH_ELEMENT, WITH_SLICE};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use crate::query::marked_lock;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};

/// `text` is what a tree has printed.
pub fn changes_in_own_words(text: &str) -> String {
    let may_have_some = text.contains(MARK) || text.contains("MERGE INTO");
    let Some(mut parser) = may_have_some.then(|| Parser::new(text).ok()).flatten() else {
        return text.to_owned();
    };
    let (mut written, mut copied) = (String::new(), 0);
    while !parser.at_end() {
        let first = parser.peek();
        match parser.printed_clause() {
            Some(clause) => {
                written.push_str(&text[copied..first.start()]);
                written.push_str(&clause);
                copied = first.start() + parser.text_from(first).len();
            }
            None => {
                parser.back_to(first.start());
                parser.next();
            }
        }
    }
    written + &text[copied..]
}

impl Parser<'_> {
    /// Reads such a clause, if one begins here.
    fn printed_clause(&mut self) -> Option<String> {
        if self.is(1, Symbol::Equal) && self.is_mark(2, &[WITH_ELEMENT, WITH_SLICE]) {
            let column = self.column_id().ok()?.to_string();
            self.next();
            let assignments = element_assignments(&column, &self.expression().ok()?);
            return Some(changes_in_own_words(&assignments.join(", ")));
        }
        if self.is_mark(1, &[OVERRIDING_SYSTEM, OVERRIDING_USER]) {
            let end_of_list = if self.at(Symbol::Comma) { ") " } else { "" };
            self.next();
            let clause = self.marked_clause()?.to_ascii_uppercase();
            return self
                .eat(Symbol::RightParen)
                .then(|| format!("{end_of_list}{clause}"));
        }
        if self.is_mark(0, &[CURRENT_OF]) {
            self.next();
            return self.eat(Symbol::Dot).then(|| "CURRENT OF ".into());
        }
        match self.next().kind {
            TokenKind::Keyword(K::Conflict) if self.eat(Symbol::LeftParen) => {
                let target = self.marked_clause()?;
                self.eat(Symbol::RightParen)
                    .then(|| format!("CONFLICT {target}"))
            }
            TokenKind::Keyword(K::Returning) => self.printed_images(),
            TokenKind::Keyword(K::For) => self.printed_lock(),
            TokenKind::Keyword(K::Then) => self.printed_merge_action(),
            _ => None,
        }
    }

    fn is_mark(&self, ahead: usize, marks: &[&str]) -> bool {
        let token = self.peek_at(ahead);
        token.kind == TokenKind::QuotedName
            && marks.contains(&self.token_text(token).trim_matches('"'))
    }

    /// Reads a name, and gives what follows its [`MARK`]. A name can have any length here.
    fn marked_clause(&mut self) -> Option<String> {
        let token = self.next();
        let quoted = self.token_text(token).strip_prefix('"')?;
        let clause = quoted.strip_suffix('"')?.strip_prefix(MARK)?;
        Some(clause.replace("\"\"", "\""))
    }

    fn printed_images(&mut self) -> Option<String> {
        let marks = IMAGES.map(|image| format!("{MARK}{image}"));
        let mut names = Vec::new();
        while self.is_mark(0, &[&marks[0], &marks[1]]) {
            let image = self.marked_clause()?.to_ascii_uppercase();
            self.expect(K::As).ok()?;
            names.push(format!("{image} AS {}", self.column_id().ok()?));
            self.expect(Symbol::Comma).ok()?;
        }
        (!names.is_empty()).then(|| format!("RETURNING WITH ({})", names.join(", ")))
    }

    fn printed_lock(&mut self) -> Option<String> {
        self.eat_any(&[K::Update, K::Share])?;
        self.expect(K::Of).ok()?;
        let names = self.locked_tables().ok()?;
        let strength = [names[0].value.clone()];
        let strength = marked_lock(&strength)?.0[MARK.len_utf8()..].to_ascii_uppercase();
        let tables = Vec::from_iter(names[1..].iter().map(ToString::to_string));
        Some(match tables.is_empty() {
            true => format!("FOR {strength}"),
            false => format!("FOR {strength} OF {}", tables.join(", ")),
        })
    }

    fn printed_merge_action(&mut self) -> Option<String> {
        if self.eat_all(&[K::Insert, K::Row]) {
            return Some("THEN INSERT DEFAULT VALUES".into());
        }
        self.expect_all(&[K::Update, K::Set]).ok()?;
        let is_empty = self.at_end()
            || self.at_any(&[K::When, K::Returning])
            || self.at(Symbol::RightParen)
            || self.at(Symbol::Semicolon);
        is_empty.then(|| "THEN DO NOTHING".into())
    }
}

/// Those that a value stands for, the first one first: see [`WITH_ELEMENT`].
fn element_assignments(column: &str, value: &Expr) -> Vec<String> {
    let Expr::Function(call) = value else {
        return Vec::new();
    };
    let FunctionArguments::List(list) = &call.args else {
        return Vec::new();
    };
    let [
        FunctionArg::Unnamed(FunctionArgExpr::Expr(whole)),
        new,
        subscripts @ ..,
    ] = &list.args[..]
    else {
        return Vec::new();
    };
    let name = call.name.0.first().and_then(|it| it.as_ident());
    let bounds = 1 + usize::from(name.is_some_and(|it| it.value == WITH_SLICE));
    let left_out = [i32::MIN, i32::MAX].map(|it| format!("'{it}'"));
    let mut target = column.to_owned();
    for subscript in subscripts.chunks(bounds) {
        let texts = subscript.iter().zip(&left_out).map(|(bound, left_out)| {
            let text = bound.to_string();
            match bounds == 2 && text == *left_out {
                true => String::new(),
                false => text,
            }
        });
        target += &format!("[{}]", Vec::from_iter(texts).join(":"));
    }
    let mut assignments = element_assignments(column, whole);
    assignments.push(format!("{target} = {new}"));
    assignments
}
