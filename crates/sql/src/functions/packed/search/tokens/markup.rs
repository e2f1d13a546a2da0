//! Tags and entities of XML and HTML. Each function gives the byte behind what it has read.
//!
//! A tag that fails is read again from its next `<`. That stays linear: a `<` outside quotes ends an attempt, and attempts that
//! overlap are never in the same kind of quotes.

use super::Tokens;
use super::characters::{is_letter_or_digit, is_space};

impl Tokens<'_> {
    /// From behind its `&`.
    pub(super) fn entity(&self, from: usize) -> Option<usize> {
        let end = match self.text.as_bytes()[from..] {
            [b'#', b'x' | b'X', digit, ..] if digit.is_ascii_hexdigit() => {
                self.bytes_while(from + 2, u8::is_ascii_hexdigit)
            }
            [b'#', ..] => self.some_digits(from + 1)?,
            _ => self.markup_name(from)?,
        };
        (self.byte(end) == b';').then_some(end + 1)
    }

    /// From behind its `<`. Comments and declarations are tags too.
    pub(super) fn tag(&mut self, from: usize) -> Option<usize> {
        let name_end = match self.text.as_bytes()[from..] {
            [b'!', b'-', b'-', ..] if !self.has_no_comment_end => {
                let length = self.text[from + 3..].find("-->");
                self.has_no_comment_end = length.is_none();
                return Some(from + 3 + length? + 3);
            }
            [b'!', b'd' | b'D', ..] | [b'?', b'x', ..] => return self.attributes(from + 2),
            [b'/', first, ..] if first.is_ascii_alphabetic() => self.markup_name(from + 1)?,
            _ => self.markup_name(from)?,
        };
        if self.text[name_end..].starts_with("/>") {
            return Some(name_end + 2);
        }
        self.char_at(name_end)
            .filter(|it| *it == '>' || is_space(*it))?;
        // The name counts even if no tag comes of it.
        let name = &self.text[from..name_end];
        let bare = name.trim_start_matches('/');
        if bare.eq_ignore_ascii_case("script") || bare.eq_ignore_ascii_case("style") {
            self.is_in_script = bare.len() == name.len();
        }
        self.attributes(name_end)
    }

    fn markup_name(&self, start: usize) -> Option<usize> {
        let is_name = matches!(self.byte(start), b'a'..=b'z' | b'A'..=b'Z' | b':' | b'_');
        is_name.then(|| self.chars_while(start, |it| is_letter_or_digit(it) || ":_.-".contains(it)))
    }

    /// The rest of a tag, with its `>`.
    fn attributes(&mut self, mut at: usize) -> Option<usize> {
        loop {
            at = self.chars_while(at, |it| {
                it.is_ascii_alphanumeric() || is_space(it) || "=-_#/:.&?%~".contains(it)
            });
            at = match self.byte(at) {
                b'>' => return Some(at + 1),
                quote @ (b'"' | b'\'') => self.quoted(at + 1, char::from(quote))?,
                _ => return None,
            };
        }
    }

    /// From behind the opening quote. A backslash protects a character, unless it comes right behind a protected one. If the text
    /// ends with a protected one, PostgreSQL gives no token from the tag's beginning on.
    fn quoted(&mut self, from: usize, quote: char) -> Option<usize> {
        let (mut chars, mut is_behind_protected) = (self.text[from..].chars(), false);
        while let Some(next) = chars.next() {
            if next == quote {
                return Some(self.text.len() - chars.as_str().len());
            }
            is_behind_protected = next == '\\' && !is_behind_protected && chars.next().is_some();
        }
        if is_behind_protected {
            self.at = self.text.len();
        }
        None
    }
}
