//! A cursor over a statement's tokens: what all parts of the grammar are made of.
//!
//! The grammar is read from left to right by functions that look at the next tokens and then know what they read. Nothing is
//! read twice, so a text takes time in proportion to its length, and the first token that does not fit is the one that
//! PostgreSQL names.

use crate::definition::unkept::Unkept;
use crate::keywords::{Class, Keyword};
use crate::lexer::{self, Symbol, Token, TokenKind, error_near};
use crate::literals;
use std::cell::Cell;
use types::{Error, Result, SqlState, long_work};

/// Deepest nesting of expressions, subqueries and joins in one statement. What works on the tree later goes as deep.
pub const MAX_DEPTH: usize = 120;
/// Most levels that chains add to a tree or its plan, as `a + b + …`, `… UNION …` and joins do. They are read in a loop, but
/// copied, compared and dropped by recursion.
const MAX_HEIGHT: usize = 1000;

pub(crate) struct Parser<'t> {
    pub text: &'t str,
    tokens: Vec<Token>,
    /// What is wrong with the last token, if the text is broken there.
    broken: Option<Error>,
    at: usize,
    depth: usize,
    /// Of the highest tree that the innermost [`Parser::measured`] has read so far.
    height: usize,
    /// Operands read so far.
    operands: usize,
    /// The furthest token that words were compared with after others had fitted: `GROUP` alone fails at what follows it.
    furthest: Cell<usize>,
    /// Clauses that were read and left out.
    pub unkept: Vec<(String, Unkept)>,
}

/// What the grammar tests the next token with.
pub(crate) trait Pattern: Copy {
    fn fits(self, token: Token) -> bool;
}

impl Pattern for Keyword {
    fn fits(self, token: Token) -> bool {
        token.kind == TokenKind::Keyword(self)
    }
}

impl Pattern for Symbol {
    fn fits(self, token: Token) -> bool {
        token.kind == TokenKind::Symbol(self)
    }
}

impl Pattern for TokenKind {
    fn fits(self, token: Token) -> bool {
        token.kind == self
    }
}

impl<'t> Parser<'t> {
    pub fn new(text: &'t str) -> Result<Self> {
        let (tokens, broken) = lexer::tokens(text)?;
        Ok(Parser {
            text,
            tokens,
            broken,
            at: 0,
            depth: 0,
            height: 0,
            operands: 0,
            furthest: Cell::new(0),
            unkept: Vec::new(),
        })
    }

    // ---- looking ----------------------------------------------------------------------------

    pub fn peek(&self) -> Token {
        self.tokens[self.at]
    }

    /// The token after `ahead` others; the end stays the end.
    pub fn peek_at(&self, ahead: usize) -> Token {
        let last = self.tokens.len() - 1;
        self.tokens[(self.at + ahead).min(last)]
    }

    pub fn token_text(&self, token: Token) -> &'t str {
        token.text(self.text)
    }

    pub fn at(&self, pattern: impl Pattern) -> bool {
        pattern.fits(self.peek())
    }

    pub fn is(&self, ahead: usize, pattern: impl Pattern) -> bool {
        pattern.fits(self.peek_at(ahead))
    }

    pub fn at_any(&self, patterns: &[Keyword]) -> bool {
        matches!(self.peek().kind, TokenKind::Keyword(keyword) if patterns.contains(&keyword))
    }

    pub fn at_all(&self, patterns: &[Keyword]) -> bool {
        for (ahead, keyword) in patterns.iter().enumerate() {
            if !self.is(ahead, *keyword) {
                if ahead > 0 {
                    self.furthest.set(self.furthest.get().max(self.at + ahead));
                }
                return false;
            }
        }
        true
    }

    /// Whether a word comes next that is no keyword everywhere, in any case.
    pub fn at_word(&self, word: &str) -> bool {
        self.is_word(0, word)
    }

    pub fn is_word(&self, ahead: usize, word: &str) -> bool {
        let token = self.peek_at(ahead);
        matches!(token.kind, TokenKind::Name | TokenKind::Keyword(_))
            && self.token_text(token).eq_ignore_ascii_case(word)
    }

    pub fn at_end(&self) -> bool {
        matches!(self.peek().kind, TokenKind::End | TokenKind::Broken)
    }

    // ---- taking -----------------------------------------------------------------------------

    pub fn next(&mut self) -> Token {
        let token = self.peek();
        if !matches!(token.kind, TokenKind::End | TokenKind::Broken) {
            self.at += 1;
        }
        token
    }

    /// Goes back to the token that begins at this byte.
    pub fn back_to(&mut self, start: usize) {
        while self.at > 0 && self.tokens[self.at].start() > start {
            self.at -= 1;
        }
    }

    pub fn eat(&mut self, pattern: impl Pattern) -> bool {
        let found = self.at(pattern);
        if found {
            self.next();
        }
        found
    }

    /// Takes these keywords if all of them come next.
    pub fn eat_all(&mut self, keywords: &[Keyword]) -> bool {
        let found = self.at_all(keywords);
        if found {
            self.at += keywords.len();
        }
        found
    }

    pub fn eat_any(&mut self, keywords: &[Keyword]) -> Option<Keyword> {
        let found = keywords.iter().copied().find(|keyword| self.at(*keyword));
        if found.is_some() {
            self.next();
        }
        found
    }

    pub fn eat_word(&mut self, word: &str) -> bool {
        let found = self.at_word(word);
        if found {
            self.next();
        }
        found
    }

    pub fn expect(&mut self, pattern: impl Pattern) -> Result<Token> {
        match self.at(pattern) {
            true => Ok(self.next()),
            false => Err(self.unexpected()),
        }
    }

    pub fn expect_all(&mut self, keywords: &[Keyword]) -> Result<()> {
        for keyword in keywords {
            self.expect(*keyword)?;
        }
        Ok(())
    }

    pub fn expect_end(&mut self) -> Result<()> {
        while self.eat(Symbol::Semicolon) {}
        self.expect(TokenKind::End).map(drop)
    }

    // ---- lists ------------------------------------------------------------------------------

    /// One item or more, with commas between.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(Symbol::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// The same between parentheses.
    pub fn in_parens<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect(Symbol::LeftParen)?;
        let items = self.list(item)?;
        self.expect(Symbol::RightParen)?;
        Ok(items)
    }

    /// The text from a token on to the last one taken.
    pub fn text_from(&self, first: Token) -> &'t str {
        let last = self.tokens[self.at.saturating_sub(1)];
        &self.text[first.start()..last.end().max(first.start())]
    }

    // ---- bounds -----------------------------------------------------------------------------

    /// Reads something that may hold more of its kind. All recursion goes through here.
    #[recursive::recursive]
    pub fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= MAX_DEPTH {
            return Err(too_deep().hint(format!(
                "Nest expressions and subqueries less deep; at most {MAX_DEPTH} levels are read."
            )));
        }
        self.depth += 1;
        let read = self.measured(read);
        self.depth -= 1;
        read
    }

    /// Reads a tree that stands beside those before it, not above them.
    pub fn measured<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let beside = std::mem::take(&mut self.height);
        let read = read(self);
        self.height = self.height.max(beside);
        read
    }

    /// To be told of the levels that a loop puts above all that it has read.
    pub fn rise(&mut self, levels: usize) -> Result<()> {
        self.height += levels;
        if self.height > MAX_HEIGHT {
            return Err(too_deep().hint(format!(
                "Chains of operators other than AND and OR, of set operations and of joins have at most {MAX_HEIGHT} links."
            )));
        }
        Ok(())
    }

    /// To be told of each operand, which is a moment to hear that the statement is to end.
    pub fn count_operand(&mut self) -> Result<()> {
        self.operands += 1;
        long_work::check(self.operands)
    }

    // ---- errors -----------------------------------------------------------------------------

    /// PostgreSQL's error for the next token that does not fit.
    pub fn unexpected(&self) -> Error {
        let at = self.furthest.get().clamp(self.at, self.tokens.len() - 1);
        self.error_at(self.tokens[at], "syntax error")
    }

    pub fn error_at(&self, token: Token, what: &str) -> Error {
        match token.kind {
            TokenKind::Broken => match &self.broken {
                Some(error) => error.clone(),
                None => Error::internal("a broken token has no error"),
            },
            TokenKind::End => Error::syntax(format!("{what} at end of input"))
                .position(lexer::position(self.text, token.start())),
            _ => error_near(self.text, token.start(), token.end(), what),
        }
    }

    /// An error that has a place and does not quote it.
    pub fn refuse(&self, token: Token, message: impl Into<String>) -> Error {
        Error::syntax(message).position(lexer::position(self.text, token.start()))
    }

    // ---- literals ---------------------------------------------------------------------------

    pub fn at_string(&self) -> bool {
        matches!(
            self.peek().kind,
            TokenKind::String
                | TokenKind::EscapeString
                | TokenKind::UnicodeString
                | TokenKind::DollarString
        )
    }

    /// A literal of text, in any of its forms.
    pub fn string(&mut self) -> Result<String> {
        if !self.at_string() {
            return Err(self.unexpected());
        }
        let token = self.peek();
        let value = literals::text_of(token, self.text)?.unwrap_or_default();
        self.next();
        Ok(value.into_owned())
    }

    /// Whether the next token may stand for a name of this kind.
    pub fn is_name(&self, ahead: usize, classes: &[Class]) -> bool {
        match self.peek_at(ahead).kind {
            TokenKind::Name | TokenKind::QuotedName => true,
            TokenKind::Keyword(keyword) => classes.contains(&keyword.class()),
            _ => false,
        }
    }
}

fn too_deep() -> Error {
    Error::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        "stack depth limit exceeded",
    )
}
