//! The words of a path. Numbers and strings are written as in JavaScript.

use crate::{Error, Numeric, Result, SqlState};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    Symbol(&'static str),
    /// A keyword or a member's name.
    Word(String),
    String(String),
    Variable(String),
    Integer(Numeric),
    Decimal(Numeric),
    End,
}

/// Longer ones before their beginnings.
const SYMBOLS: [&str; 32] = [
    "&&", "||", "**", "<=", ">=", "==", "<>", "!=", "?", "%", "$", ".", "[", "]", "{", "}", "(",
    ")", "|", "&", "!", "=", "<", ">", "@", "#", ",", "*", ":", "-", "+", "/",
];

pub(super) struct Lexer<'t> {
    rest: &'t str,
    /// From the beginning of the last token on.
    from: &'t str,
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0c')
}

fn is_of_word(c: char) -> bool {
    !is_blank(c) && !"?%$.[]{}()|&!=<>@#,*:-+/\\\"".contains(c)
}

impl<'t> Lexer<'t> {
    pub fn new(text: &'t str) -> Self {
        Lexer {
            rest: text,
            from: text,
        }
    }

    /// An error at the last token.
    pub fn error(&self, what: &str) -> Error {
        Error::syntax(match &self.from[..self.from.len() - self.rest.len()] {
            "" => format!("{what} at end of jsonpath input"),
            token => format!("{what} at or near \"{token}\" of jsonpath input"),
        })
    }

    pub fn token(&mut self) -> Result<Token> {
        self.skip_blanks()?;
        let Some(first) = self.rest.chars().next() else {
            return Ok(Token::End);
        };
        let second = self.rest[first.len_utf8()..].chars().next();
        if first.is_ascii_digit() || first == '.' && second.is_some_and(|c| c.is_ascii_digit()) {
            return self.number();
        }
        if self.eat("\"") {
            return self.quoted().map(Token::String);
        }
        if self.eat("$\"") {
            return self.quoted().map(Token::Variable);
        }
        if second.is_some_and(is_of_word) && self.eat("$") {
            return Ok(Token::Variable(self.take_while(is_of_word).into()));
        }
        if let Some(symbol) = SYMBOLS.into_iter().find(|own| self.eat(own)) {
            return Ok(Token::Symbol(if symbol == "<>" { "!=" } else { symbol }));
        }
        let mut word = String::from(self.take_while(is_of_word));
        while self.eat("\\") {
            word.push(self.escaped()?);
            word.push_str(self.take_while(is_of_word));
        }
        Ok(Token::Word(word))
    }

    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            self.take_while(is_blank);
            self.from = self.rest;
            if !self.eat("/*") {
                return Ok(());
            }
            match self.rest.split_once("*/") {
                Some((_, rest)) => self.rest = rest,
                None => return Err(Lexer::new("").error("unexpected end of comment")),
            }
        }
    }

    fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take_while(&mut self, fits: impl Fn(char) -> bool) -> &'t str {
        let end = self.rest.find(|c| !fits(c)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// Digits with single underscores between them. Whether there were any.
    fn digits(&mut self, radix: u32) -> bool {
        let is_digit = |c: char| c.is_digit(radix);
        let any = !self.take_while(is_digit).is_empty();
        while any && self.rest.starts_with('_') && self.rest[1..].starts_with(is_digit) {
            self.eat("_");
            self.take_while(is_digit);
        }
        any
    }

    fn number(&mut self) -> Result<Token> {
        let prefixes = [
            ("0x", 16),
            ("0X", 16),
            ("0o", 8),
            ("0O", 8),
            ("0b", 2),
            ("0B", 2),
        ];
        let mut is_integer = true;
        if let Some((_, radix)) = prefixes.into_iter().find(|(prefix, _)| self.eat(prefix)) {
            let digits = self.rest;
            if !self.digits(radix) || !self.take_while(is_of_word).is_empty() {
                return Err(self.error("trailing junk after numeric literal"));
            }
            let digits = digits[..digits.len() - self.rest.len()].replace('_', "");
            let number = u128::from_str_radix(&digits, radix)
                .map_err(|_| self.error("invalid numeric literal"))?;
            return Ok(Token::Integer(Numeric::from_bigint(number.into(), 0)));
        }
        if !self.eat("0") {
            self.digits(10);
        }
        if self.eat(".") {
            is_integer = false;
            self.digits(10);
        }
        if self.eat("e") || self.eat("E") {
            is_integer = false;
            let has_sign = self.eat("+") || self.eat("-");
            match self.digits(10) {
                true => {}
                false if has_sign => return Err(self.error("invalid numeric literal")),
                false => return Err(self.error("trailing junk after numeric literal")),
            }
        }
        if !self.take_while(is_of_word).is_empty() {
            return Err(self.error("trailing junk after numeric literal"));
        }
        let number =
            Numeric::parse_sql(&self.from[..self.from.len() - self.rest.len()].replace('_', ""))?;
        Ok(match is_integer {
            true => Token::Integer(number),
            false => Token::Decimal(number),
        })
    }

    /// After the opening quote.
    fn quoted(&mut self) -> Result<String> {
        let mut text = String::new();
        loop {
            text.push_str(self.take_while(|c| c != '"' && c != '\\'));
            if self.eat("\"") {
                return Ok(text);
            }
            if !self.eat("\\") {
                return Err(Lexer::new("").error("unterminated quoted string"));
            }
            text.push(self.escaped()?);
        }
    }

    /// After a backslash.
    fn escaped(&mut self) -> Result<char> {
        let Some(letter) = self.rest.chars().next().filter(|c| *c != '\n') else {
            return Err(self.error("unexpected end after backslash"));
        };
        self.rest = &self.rest[letter.len_utf8()..];
        let code = match letter {
            'b' => 8,
            't' => 9,
            'n' => 10,
            'v' => 11,
            'f' => 12,
            'r' => 13,
            'x' => self
                .hexadecimal(2)
                .ok_or_else(|| self.error("invalid hexadecimal character sequence"))?,
            'u' => self.unicode()?,
            other => other.into(),
        };
        match char::from_u32(code) {
            Some('\0') => Err(Error::new(
                SqlState::UNTRANSLATABLE_CHARACTER,
                "unsupported Unicode escape sequence",
            )
            .detail("\\u0000 cannot be converted to text.")),
            Some(c) => Ok(c),
            None => Err(Error::syntax("invalid Unicode code point")),
        }
    }

    fn hexadecimal(&mut self, digits: usize) -> Option<u32> {
        let (taken, rest) = self.rest.split_at_checked(digits)?;
        let code = u32::from_str_radix(taken, 16)
            .ok()
            .filter(|_| !taken.starts_with('+'))?;
        self.rest = rest;
        Some(code)
    }

    /// After `\u`: four digits, or up to six in braces.
    fn code_unit(&mut self) -> Result<u32> {
        let code = match self.eat("{") {
            true => {
                let digits = self.rest.bytes().take(7).position(|byte| byte == b'}');
                let code = digits.and_then(|digits| self.hexadecimal(digits));
                code.filter(|_| self.eat("}"))
            }
            false => self.hexadecimal(4),
        };
        code.ok_or_else(|| self.error("invalid Unicode escape sequence"))
    }

    fn unicode(&mut self) -> Result<u32> {
        let first = self.code_unit()?;
        if !(0xd800..0xe000).contains(&first) {
            return Ok(first);
        }
        if first < 0xdc00 && self.eat("\\u") {
            let second = self.code_unit()?;
            if (0xdc00..0xe000).contains(&second) {
                return Ok(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00));
            }
        }
        Err(Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            "invalid input syntax for type jsonpath",
        )
        .detail("Unicode low surrogate must follow a high surrogate."))
    }
}
