//! Cuts a text into the tokens of PostgreSQL's default parser (manual, section 12.5).
//!
//! The first character tells which kinds a token can be of. They are tried in a fixed order, and each takes as much as it can; what
//! none takes is a blank. A hyphenated word and a URL are given as a whole and then in their parts. Apart from those two wholes the
//! tokens lie end to end. The manual leaves most of the rules open, so they are what `ts_parse` shows, with its oddities: a vector
//! that PostgreSQL has made must be found by a query that is made here.
//!
//! Time is linear. An attempt that can read far and then fail notes how far it came, so that the next token does not go there again.
//!
//! Letters are those of Unicode, whatever the locale. Nothing is put in lower case here.

use crate::catalog::search::Token;
use characters::{is_in_word, is_letter_or_digit, is_name_byte, is_space, is_url_byte};
use std::ops::Range;

mod characters;
mod markup;

/// The type and the bytes of each token of a text.
#[derive(Default)]
pub(in crate::functions) struct Tokens<'t> {
    text: &'t str,
    at: usize,
    within: Within,
    /// In a script or a style sheet all is blank but tags.
    is_in_script: bool,
    /// No host or address of e-mail begins before this byte.
    no_address_before: usize,
    /// No slash before this byte leads on to the name of a file.
    no_path_before: usize,
    has_no_comment_end: bool,
}

/// What is given again in parts.
#[derive(Clone, Copy, Default)]
enum Within {
    #[default]
    Nothing,
    Compound,
    /// With the ends of its host and of its path.
    Url(usize, usize),
}

/// The type of a token and the byte behind it.
type Found = (Token, usize);

/// What a word is made of. Several words together are of the greatest of their kinds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Letters {
    Ascii,
    Any,
    WithDigits,
}

impl<'t> Tokens<'t> {
    pub fn new(text: &'t str) -> Self {
        Tokens {
            text,
            ..Tokens::default()
        }
    }
}

impl Iterator for Tokens<'_> {
    type Item = (Token, Range<usize>);

    fn next(&mut self) -> Option<Self::Item> {
        let start = self.at;
        let first = self.char_at(start)?;
        let found = self.part(start).or_else(|| self.token(start, first));
        let (token, end) = found.unwrap_or_else(|| self.blank(start + first.len_utf8()));
        match token {
            // A tag that has failed has taken the rest of the text with it: see `quoted`.
            _ if self.at > start => return None,
            Token::Url => {}
            Token::AsciiCompound | Token::Compound | Token::NumberedCompound => {
                self.within = Within::Compound;
            }
            _ => self.at = end,
        }
        Some((token, start..end))
    }
}

impl Tokens<'_> {
    fn token(&mut self, start: usize, first: char) -> Option<Found> {
        match first {
            '<' => Some((Token::Tag, self.tag(start + 1)?)),
            _ if self.is_in_script => None,
            '&' => Some((Token::Entity, self.entity(start + 1)?)),
            '+' | '-' => match self.number(start + 1)? {
                (Token::Unsigned, end) => Some((Token::Signed, end)),
                (Token::Version, _) => Some((Token::Blank, start + 1)),
                other => Some(other),
            },
            // A name with a dot before it is a file only behind a slash.
            '.' if is_name_byte(self.byte(start + 1)) => None,
            '.' | '/' | '~' => self.file(start),
            '0'..='9' => {
                let digits_end = self.digits(start);
                if let Some(end) = self.exponent(digits_end) {
                    return Some((Token::Scientific, end));
                }
                self.address(start)
                    .or_else(|| self.word(start))
                    .or_else(|| self.file_behind(digits_end, b"/"))
                    .or_else(|| self.number(start))
            }
            _ if first.is_ascii_alphabetic() => self.address(start).or_else(|| self.word(start)),
            _ => self.word(start),
        }
    }

    /// A dot or a tilde does not end it, so a path that begins with one is seen only right behind another token.
    fn blank(&self, from: usize) -> Found {
        let end = self.chars_while(from, |it| match it {
            '<' => false,
            _ if self.is_in_script => true,
            '+' | '-' | '&' | '/' => false,
            _ => !is_letter_or_digit(it),
        });
        (Token::Blank, end)
    }

    /// The next part of the whole that was given last.
    fn part(&mut self, start: usize) -> Option<Found> {
        match std::mem::take(&mut self.within) {
            Within::Nothing => None,
            Within::Url(host_end, end) if start == host_end => Some((Token::UrlPath, end)),
            url @ Within::Url(host_end, _) => {
                self.within = url;
                Some((Token::Host, host_end))
            }
            Within::Compound => {
                let found = if self.byte(start) == b'-' {
                    // This also takes the sign from a number that follows the word.
                    self.char_at(start + 1).filter(|it| is_in_word(*it))?;
                    (Token::Blank, start + 1)
                } else {
                    match self.letters(start)? {
                        (Letters::Ascii, end) => (Token::AsciiPart, end),
                        (Letters::Any, end) => (Token::Part, end),
                        (Letters::WithDigits, end) => (Token::NumberedPart, end),
                    }
                };
                self.within = Within::Compound;
                Some(found)
            }
        }
    }

    /// A word, or something longer that begins with one.
    fn word(&mut self, start: usize) -> Option<Found> {
        let (letters, end) = self.letters(start)?;
        let longer = match (letters, self.byte(end)) {
            (_, b'-') => self.compound(letters, end),
            (Letters::Any, _) => None,
            (Letters::Ascii, b':') if self.text[end..].starts_with("://") => {
                Some((Token::Protocol, end + 3))
            }
            (Letters::WithDigits, b'@') => self.email(end),
            _ => self.file_behind(end, b"./"),
        };
        let token = match letters {
            Letters::Ascii => Token::AsciiWord,
            Letters::Any => Token::Word,
            Letters::WithDigits => Token::NumberedWord,
        };
        longer.or(Some((token, end)))
    }

    fn compound(&self, mut letters: Letters, first_end: usize) -> Option<Found> {
        let mut end = first_end;
        while self.byte(end) == b'-'
            && let Some((more, next_end)) = self.letters(end + 1)
        {
            (letters, end) = (letters.max(more), next_end);
        }
        let token = match letters {
            Letters::Ascii => Token::AsciiCompound,
            Letters::Any => Token::Compound,
            Letters::WithDigits => Token::NumberedCompound,
        };
        (end > first_end).then_some((token, end))
    }

    /// Letters, digits and marks that are not only digits and do not begin with a mark.
    fn letters(&self, start: usize) -> Option<(Letters, usize)> {
        self.char_at(start).filter(|it| is_letter_or_digit(*it))?;
        let ascii_end = self.bytes_while(start, u8::is_ascii_alphabetic);
        let end = self.chars_while(ascii_end, is_in_word);
        if end == ascii_end {
            return Some((Letters::Ascii, end));
        }
        match self.text[ascii_end..end].contains(|it: char| it.is_ascii_digit()) {
            true => (self.digits(start) < end).then_some((Letters::WithDigits, end)),
            false => Some((Letters::Any, end)),
        }
    }

    /// One without a sign.
    fn number(&self, start: usize) -> Option<Found> {
        let (mut end, mut dots) = (self.some_digits(start)?, 0_usize);
        while self.byte(end) == b'.'
            && let Some(next_end) = self.some_digits(end + 1)
        {
            (end, dots) = (next_end, dots + 1);
        }
        Some(match (dots, self.exponent(end)) {
            (2.., _) => (Token::Version, end),
            (_, Some(end)) => (Token::Scientific, end),
            (1, None) => (Token::Decimal, end),
            (_, None) => (Token::Unsigned, end),
        })
    }

    fn exponent(&self, at: usize) -> Option<usize> {
        match (self.byte(at), self.byte(at + 1)) {
            (b'e' | b'E', b'+' | b'-') => self.some_digits(at + 2),
            (b'e' | b'E', _) => self.some_digits(at + 1),
            _ => None,
        }
    }

    /// An address of e-mail, a URL or a host.
    fn address(&mut self, start: usize) -> Option<Found> {
        if start < self.no_address_before {
            return None;
        }
        let (host_end, labels_end) = self.labels(start);
        self.no_address_before = labels_end;
        if let Some(email) = self.email(labels_end) {
            return Some(email);
        }
        let host_end = host_end?;
        if self.byte(host_end) == b'/' && is_url_byte(&self.byte(host_end + 1)) {
            let end = self.bytes_while(host_end, is_url_byte);
            self.within = Within::Url(host_end, end);
            return Some((Token::Url, end));
        }
        Some((Token::Host, host_end))
    }

    /// From its `@` on. What begins like a number with an exponent is no host.
    fn email(&self, at: usize) -> Option<Found> {
        if self.byte(at) != b'@' || !self.byte(at + 1).is_ascii_alphanumeric() {
            return None;
        }
        match self.some_digits(at + 1).and_then(|it| self.exponent(it)) {
            Some(_) => None,
            None => Some((Token::Email, self.labels(at + 1).0?)),
        }
    }

    /// Reads runs of ASCII letters and digits with one of `.-_` between each two. Gives the end of the longest host among them, with
    /// its port, and their own end. A host ends in a dot and two letters or more.
    fn labels(&self, start: usize) -> (Option<usize>, usize) {
        let (mut host_end, mut end) = (None, self.bytes_while(start, u8::is_ascii_alphanumeric));
        while matches!(self.byte(end), b'.' | b'-' | b'_')
            && self.byte(end + 1).is_ascii_alphanumeric()
        {
            let joint = end;
            let letters_end = self.bytes_while(joint + 1, u8::is_ascii_alphabetic);
            end = self.bytes_while(letters_end, u8::is_ascii_alphanumeric);
            if self.byte(joint) == b'.' && end == letters_end && end > joint + 2 {
                host_end = match self.byte(end) {
                    b':' => self.some_digits(end + 1).or(Some(end)),
                    _ => Some(end),
                };
            }
        }
        (host_end, end)
    }

    /// The path that a word or a number is the beginning of, if one of `joints` follows it.
    fn file_behind(&mut self, at: usize, joints: &[u8]) -> Option<Found> {
        match self.byte(at) {
            joint if !joints.contains(&joint) => None,
            b'.' if !is_name_byte(self.byte(at + 1)) => None,
            _ => self.file(at),
        }
    }

    /// Steps with slashes between them. A step is a name, maybe behind `.` or `~`, or one of `.`, `~` and `..` alone. The path ends
    /// with its last name or `..`.
    fn file(&mut self, start: usize) -> Option<Found> {
        let (mut at, mut end) = (start, None);
        if self.byte(start) != b'/' {
            at = self.step(start, &mut end);
        }
        while self.byte(at) == b'/' && at >= self.no_path_before {
            let step_start = at + 1;
            at = self.step(step_start, &mut end);
            if at == step_start {
                break;
            }
        }
        self.no_path_before = self.no_path_before.max(at);
        Some((Token::File, end?))
    }

    /// Gives the byte behind a step, and makes it the path's end if a path may end there.
    fn step(&self, start: usize, path_end: &mut Option<usize>) -> usize {
        if self.text[start..].starts_with("..") {
            let behind = self.char_at(start + 2);
            if behind.is_none_or(|it| it == '/' || is_space(it)) {
                *path_end = Some(start + 2);
            }
            return start + 2;
        }
        let mut at = start + usize::from(matches!(self.byte(start), b'.' | b'~'));
        while is_name_byte(self.byte(at)) {
            at = self.bytes_while(at, |it| is_name_byte(*it) || *it == b'-');
            *path_end = Some(at);
            at += usize::from(self.byte(at) == b'.' && is_name_byte(self.byte(at + 1)));
        }
        at
    }

    /// Zero behind the end.
    fn byte(&self, at: usize) -> u8 {
        self.text.as_bytes().get(at).copied().unwrap_or(0)
    }

    fn char_at(&self, at: usize) -> Option<char> {
        self.text[at..].chars().next()
    }

    fn bytes_while(&self, from: usize, goes_on: impl Fn(&u8) -> bool) -> usize {
        let rest = self.text.as_bytes()[from..].iter();
        from + rest.take_while(|it| goes_on(it)).count()
    }

    fn chars_while(&self, from: usize, goes_on: impl Fn(char) -> bool) -> usize {
        self.text.len() - self.text[from..].trim_start_matches(goes_on).len()
    }

    fn digits(&self, from: usize) -> usize {
        self.bytes_while(from, u8::is_ascii_digit)
    }

    fn some_digits(&self, from: usize) -> Option<usize> {
        Some(self.digits(from)).filter(|end| *end > from)
    }
}
