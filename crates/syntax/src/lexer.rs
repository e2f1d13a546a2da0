//! PostgreSQL's lexical structure (manual, section 4.1).
//!
//! Text becomes [`Token`]s, which know their kind and their place; what a literal or a quoted name says is read from there
//! when it is needed (`literals`). White space and comments leave nothing behind.
//!
//! A literal that goes on in another line, and one with a UESCAPE, is one token.

use crate::keywords::Keyword;
use types::{Error, Result, long_work};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    Keyword(Keyword),
    /// An unquoted identifier.
    Name,
    /// `"…"` and `U&"…"`.
    QuotedName,
    Integer,
    /// A number with a point or an exponent.
    Decimal,
    /// `$1`
    Parameter,
    /// `'…'`
    String,
    /// `E'…'`
    EscapeString,
    /// `U&'…'`
    UnicodeString,
    /// `B'…'`
    BitString,
    /// `X'…'`
    HexString,
    /// `N'…'`
    NationalString,
    /// `$tag$…$tag$`
    DollarString,
    Symbol(Symbol),
    /// Where the text is no more made of tokens.
    Broken,
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symbol {
    LeftParen,
    RightParen,
    LeftBracket,
    RightBracket,
    Comma,
    Semicolon,
    Dot,
    DotDot,
    Colon,
    DoubleColon,
    ColonEqual,
    /// `=>`
    Arrow,
    Plus,
    Minus,
    Star,
    Slash,
    Percent,
    Caret,
    Less,
    Greater,
    Equal,
    LessEqual,
    GreaterEqual,
    NotEqual,
    /// Every other operator.
    Operator,
    /// What begins no token of SQL.
    Foreign,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    pub kind: TokenKind,
    start: u32,
    end: u32,
}

impl Token {
    pub fn start(self) -> usize {
        self.start as usize
    }

    pub fn end(self) -> usize {
        self.end as usize
    }

    pub fn text(self, text: &str) -> &str {
        &text[self.start()..self.end()]
    }
}

/// The text's tokens, with one of kind [`TokenKind::End`] at the end.
pub fn tokenize(text: &str) -> Result<Vec<Token>> {
    match tokens(text)? {
        (tokens, None) => Ok(tokens),
        (_, Some(broken)) => Err(broken),
    }
}

/// The same for a parser, which is to find faults in the text's order: what is wrong with the last token, if that is
/// [`TokenKind::Broken`].
pub(crate) fn tokens(text: &str) -> Result<(Vec<Token>, Option<Error>)> {
    if u32::try_from(text.len()).is_err() {
        return Err(Error::unsupported("a statement of more than 4 GiB"));
    }
    let mut tokens = Vec::with_capacity(text.len() / 4 + 4);
    let mut lexer = Lexer {
        text,
        bytes: text.as_bytes(),
        at: 0,
    };
    loop {
        long_work::check(tokens.len())?;
        match lexer.next_token() {
            Ok(token) => {
                tokens.push(token);
                if token.kind == TokenKind::End {
                    return Ok((tokens, None));
                }
            }
            Err(broken) => {
                let end = text.len() as u32;
                tokens.push(Token {
                    kind: TokenKind::Broken,
                    start: end,
                    end,
                });
                return Ok((tokens, Some(broken)));
            }
        }
    }
}

/// A text that was written for `standard_conforming_strings = off`, as it is written otherwise: its plain strings with
/// backslashes become `E'…'`.
pub fn with_escape_strings(text: &str) -> Result<String> {
    let mut lexer = Lexer {
        text,
        bytes: text.as_bytes(),
        at: 0,
    };
    let (mut out, mut copied) = (String::with_capacity(text.len()), 0);
    loop {
        lexer.skip_blank()?;
        let start = lexer.at;
        let prefix = usize::from(lexer.peek(0).eq_ignore_ascii_case(&b'n'));
        if lexer.peek(prefix) == b'\'' {
            lexer.string(prefix, TokenKind::EscapeString)?;
            if text[start..lexer.at].contains('\\') {
                out.extend([&text[copied..start], " E"]);
                copied = start + prefix;
            }
        } else if lexer.next_token()?.kind == TokenKind::End {
            return Ok(out + &text[copied..]);
        }
    }
}

/// Where in a text a byte stands: in characters, from 1.
pub fn position(text: &str, byte: usize) -> u32 {
    text[..byte].chars().count() as u32 + 1
}

/// A syntax error as PostgreSQL words it.
pub fn error_near(text: &str, start: usize, end: usize, what: &str) -> Error {
    let near = &text[start..end];
    Error::syntax(format!("{what} at or near \"{near}\"")).position(position(text, start))
}

struct Lexer<'t> {
    text: &'t str,
    bytes: &'t [u8],
    at: usize,
}

fn is_word_start(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || byte >= 0x80
}

fn is_word_part(byte: u8) -> bool {
    is_word_start(byte) || byte.is_ascii_digit() || byte == b'$'
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c)
}

fn is_operator(byte: u8) -> bool {
    b"~!@#^&|`?+-*/%<>=".contains(&byte)
}

impl Lexer<'_> {
    fn peek(&self, ahead: usize) -> u8 {
        self.bytes.get(self.at + ahead).copied().unwrap_or(0)
    }

    fn skip_while(&mut self, matches: impl Fn(u8) -> bool) {
        while self.bytes.get(self.at).is_some_and(|byte| matches(*byte)) {
            self.at += 1;
        }
    }

    fn error(&self, start: usize, what: &str) -> Error {
        error_near(self.text, start, self.at, what)
    }

    fn unterminated(&mut self, start: usize, what: &str) -> Error {
        self.at = self.bytes.len();
        self.error(start, &format!("unterminated {what}"))
    }

    fn next_token(&mut self) -> Result<Token> {
        self.skip_blank()?;
        let start = self.at;
        let kind = match self.bytes.get(start) {
            None => TokenKind::End,
            Some(byte) => self.token(*byte)?,
        };
        Ok(Token {
            kind,
            start: start as u32,
            end: self.at as u32,
        })
    }

    fn token(&mut self, first: u8) -> Result<TokenKind> {
        match first {
            b'\'' => self.string(0, TokenKind::String),
            b'"' => self.quoted_name(0),
            b'0'..=b'9' => self.number(),
            b'.' if self.peek(1).is_ascii_digit() => self.number(),
            b'$' => self.after_dollar(),
            _ if is_word_start(first) => self.word(first),
            _ if is_operator(first) => Ok(TokenKind::Symbol(self.operator())),
            _ => Ok(TokenKind::Symbol(self.punctuation(first))),
        }
    }

    fn skip_blank(&mut self) -> Result<()> {
        loop {
            self.skip_while(is_blank);
            match (self.peek(0), self.peek(1)) {
                (b'-', b'-') => self.skip_while(|byte| byte != b'\n' && byte != b'\r'),
                (b'/', b'*') => self.skip_block_comment()?,
                _ => return Ok(()),
            }
        }
    }

    /// Block comments nest.
    fn skip_block_comment(&mut self) -> Result<()> {
        let start = self.at;
        let mut depth = 0;
        while self.at < self.bytes.len() {
            match (self.peek(0), self.peek(1)) {
                (b'/', b'*') => {
                    depth += 1;
                    self.at += 2;
                }
                (b'*', b'/') => {
                    depth -= 1;
                    self.at += 2;
                    if depth == 0 {
                        return Ok(());
                    }
                }
                _ => self.at += 1,
            }
        }
        Err(self.unterminated(start, "/* comment"))
    }

    /// A literal whose opening quote stands after a prefix of `prefix` bytes, with all lines that it goes on in.
    fn string(&mut self, prefix: usize, kind: TokenKind) -> Result<TokenKind> {
        let start = self.at;
        let what = match kind {
            TokenKind::BitString => "bit string literal",
            TokenKind::HexString => "hexadecimal string literal",
            _ => "quoted string",
        };
        self.at += prefix;
        loop {
            if !self.skip_quoted(b'\'', kind == TokenKind::EscapeString) {
                return Err(self.unterminated(start, what));
            }
            let end = self.at;
            if !self.goes_on() {
                self.at = end;
                return Ok(kind);
            }
        }
    }

    /// From an opening quote to after the closing one, of which doubled ones are none.
    fn skip_quoted(&mut self, quote: u8, backslash_escapes: bool) -> bool {
        self.at += 1;
        let escape = if backslash_escapes { b'\\' } else { quote };
        loop {
            let rest = self.bytes.get(self.at..).unwrap_or_default();
            let Some(found) = memchr::memchr2(quote, escape, rest) else {
                self.at = self.bytes.len();
                return false;
            };
            self.at += found + 1;
            if rest[found] == quote && self.peek(0) != quote {
                return true;
            }
            self.at += 1;
        }
    }

    /// Whether another quote follows with a line's end between. It is next then.
    fn goes_on(&mut self) -> bool {
        let mut new_line = false;
        loop {
            match self.peek(0) {
                b'\n' | b'\r' => new_line = true,
                b'-' if self.peek(1) == b'-' => {
                    self.skip_while(|byte| byte != b'\n' && byte != b'\r');
                    continue;
                }
                b'\'' => return new_line,
                byte if is_blank(byte) => {}
                _ => return false,
            }
            self.at += 1;
        }
    }

    fn quoted_name(&mut self, prefix: usize) -> Result<TokenKind> {
        let start = self.at;
        self.at += prefix;
        if !self.skip_quoted(b'"', false) {
            return Err(self.unterminated(start, "quoted identifier"));
        }
        if self.at == start + prefix + 2 {
            return Err(self.error(start, "zero-length delimited identifier"));
        }
        Ok(TokenKind::QuotedName)
    }

    /// `UESCAPE 'c'` belongs to the literal or name before it.
    fn with_uescape(&mut self, kind: TokenKind) -> Result<TokenKind> {
        let end = self.at;
        self.skip_blank()?;
        let start = self.at;
        self.skip_while(is_word_part);
        if !self.text[start..self.at].eq_ignore_ascii_case("uescape") {
            self.at = end;
            return Ok(kind);
        }
        self.skip_blank()?;
        if self.peek(0) != b'\'' {
            let start = self.at;
            self.skip_while(|byte| !is_blank(byte));
            let message = "UESCAPE must be followed by a simple string literal";
            return Err(self.error(start, message));
        }
        self.string(0, kind)
    }

    fn after_dollar(&mut self) -> Result<TokenKind> {
        let start = self.at;
        self.at += 1;
        if self.peek(0).is_ascii_digit() {
            self.skip_while(|byte| byte.is_ascii_digit());
            if is_word_start(self.peek(0)) {
                self.skip_while(is_word_part);
                return Err(self.error(start, "trailing junk after parameter"));
            }
            return Ok(TokenKind::Parameter);
        }
        self.skip_while(|byte| is_word_part(byte) && byte != b'$');
        if self.peek(0) != b'$' {
            self.at = start + 1;
            return Ok(TokenKind::Symbol(Symbol::Foreign));
        }
        self.at += 1;
        let tag = &self.text[start..self.at];
        match self.text[self.at..].find(tag) {
            Some(length) => {
                self.at += length + tag.len();
                Ok(TokenKind::DollarString)
            }
            None => Err(self.unterminated(start, "dollar-quoted string")),
        }
    }

    fn number(&mut self) -> Result<TokenKind> {
        let start = self.at;
        let digits = |byte: u8| byte.is_ascii_digit() || byte == b'_';
        let mut kind = TokenKind::Integer;
        let based = self.peek(0) == b'0'
            && matches!(self.peek(1) | 0x20, b'x' | b'o' | b'b')
            && self.peek(2).is_ascii_hexdigit();
        if based {
            self.at += 2;
            self.skip_while(|byte| byte.is_ascii_hexdigit() || byte == b'_');
        } else {
            self.skip_while(digits);
            // `1..10` are two numbers.
            if self.peek(0) == b'.' && self.peek(1) != b'.' {
                kind = TokenKind::Decimal;
                self.at += 1;
                self.skip_while(digits);
            }
            if self.peek(0) | 0x20 == b'e' {
                let sign = usize::from(matches!(self.peek(1), b'+' | b'-'));
                if self.peek(1 + sign).is_ascii_digit() {
                    kind = TokenKind::Decimal;
                    self.at += 1 + sign;
                    self.skip_while(digits);
                }
            }
        }
        if is_word_start(self.peek(0)) || self.bytes[self.at - 1] == b'_' {
            self.skip_while(is_word_part);
            return Err(self.error(start, "trailing junk after numeric literal"));
        }
        Ok(kind)
    }

    fn word(&mut self, first: u8) -> Result<TokenKind> {
        match (first | 0x20, self.peek(1), self.peek(2)) {
            (b'e', b'\'', _) => return self.string(1, TokenKind::EscapeString),
            (b'b', b'\'', _) => return self.string(1, TokenKind::BitString),
            (b'x', b'\'', _) => return self.string(1, TokenKind::HexString),
            (b'n', b'\'', _) => return self.string(1, TokenKind::NationalString),
            (b'u', b'&', b'\'') => {
                let kind = self.string(2, TokenKind::UnicodeString)?;
                return self.with_uescape(kind);
            }
            (b'u', b'&', b'"') => {
                let kind = self.quoted_name(2)?;
                return self.with_uescape(kind);
            }
            _ => {}
        }
        let start = self.at;
        self.skip_while(is_word_part);
        Ok(match Keyword::of(&self.text[start..self.at]) {
            Some(keyword) => TokenKind::Keyword(keyword),
            None => TokenKind::Name,
        })
    }

    /// The longest run of operators' characters that is one (section 4.1.3): no comment begins in it, and `+` and `-` end it
    /// only beside certain others, so that `a=-1` has two operators.
    fn operator(&mut self) -> Symbol {
        let start = self.at;
        let mut lets_sign_end = false;
        while is_operator(self.peek(0)) {
            if matches!((self.peek(0), self.peek(1)), (b'-', b'-') | (b'/', b'*')) {
                break;
            }
            lets_sign_end |= b"~!@#^&|`?%".contains(&self.peek(0));
            self.at += 1;
        }
        while self.at > start + 1
            && !lets_sign_end
            && matches!(self.bytes[self.at - 1], b'+' | b'-')
        {
            self.at -= 1;
        }
        match &self.bytes[start..self.at] {
            b"+" => Symbol::Plus,
            b"-" => Symbol::Minus,
            b"*" => Symbol::Star,
            b"/" => Symbol::Slash,
            b"%" => Symbol::Percent,
            b"^" => Symbol::Caret,
            b"<" => Symbol::Less,
            b">" => Symbol::Greater,
            b"=" => Symbol::Equal,
            b"<=" => Symbol::LessEqual,
            b">=" => Symbol::GreaterEqual,
            b"<>" | b"!=" => Symbol::NotEqual,
            b"=>" => Symbol::Arrow,
            _ => Symbol::Operator,
        }
    }

    fn punctuation(&mut self, first: u8) -> Symbol {
        let (symbol, length) = match (first, self.peek(1)) {
            (b'(', _) => (Symbol::LeftParen, 1),
            (b')', _) => (Symbol::RightParen, 1),
            (b'[', _) => (Symbol::LeftBracket, 1),
            (b']', _) => (Symbol::RightBracket, 1),
            (b',', _) => (Symbol::Comma, 1),
            (b';', _) => (Symbol::Semicolon, 1),
            (b'.', b'.') => (Symbol::DotDot, 2),
            (b'.', _) => (Symbol::Dot, 1),
            (b':', b':') => (Symbol::DoubleColon, 2),
            (b':', b'=') => (Symbol::ColonEqual, 2),
            (b':', _) => (Symbol::Colon, 1),
            _ => (Symbol::Foreign, 1),
        };
        self.at += length;
        symbol
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<&str> {
        let mut tokens = tokenize(text).unwrap();
        tokens.pop();
        tokens.into_iter().map(|token| token.text(text)).collect()
    }

    fn message(text: &str) -> String {
        let error = tokenize(text).unwrap_err();
        format!("{} {}", error.fields.position.unwrap(), error.message)
    }

    #[test]
    fn operators_end_where_postgresql_ends_them() {
        assert_eq!(texts("a=-1"), ["a", "=", "-", "1"]);
        assert_eq!(texts("a@-1"), ["a", "@-", "1"]);
        assert_eq!(texts("a+--b"), ["a", "+"]);
        assert_eq!(texts("a*/* c */b"), ["a", "*", "b"]);
        assert_eq!(texts("a->>'b'::text"), ["a", "->>", "'b'", "::", "text"]);
        assert_eq!(
            texts("1..10 .5 1.e3 0x1F"),
            ["1", "..", "10", ".5", "1.e3", "0x1F"]
        );
    }

    #[test]
    fn literals_are_whole() {
        let text = "'a' -- it's\n 'b' U&'!0041' uescape '!' $x$ $$ $x$ E'\\'' \"a\"\"b\"";
        let whole = [
            "'a' -- it's\n 'b'",
            "U&'!0041' uescape '!'",
            "$x$ $$ $x$",
            "E'\\''",
            "\"a\"\"b\"",
        ];
        assert_eq!(texts(text), whole);
        assert_eq!(texts("'a' 'b'"), ["'a'", "'b'"]);
        assert_eq!(texts("'a' /* \n */ 'b'"), ["'a'", "'b'"]);
    }

    #[test]
    fn errors_are_worded_like_postgresqls() {
        for (text, expected) in [
            (
                "select 'a",
                "8 unterminated quoted string at or near \"'a\"",
            ),
            (
                "a \"b",
                "3 unterminated quoted identifier at or near \"\"b\"",
            ),
            ("é /* a", "3 unterminated /* comment at or near \"/* a\""),
            (
                "$$a",
                "1 unterminated dollar-quoted string at or near \"$$a\"",
            ),
            (
                "select 1a",
                "8 trailing junk after numeric literal at or near \"1a\"",
            ),
            (
                "\"\"",
                "1 zero-length delimited identifier at or near \"\"\"\"",
            ),
        ] {
            assert_eq!(message(text), expected, "{text}");
        }
    }
}
