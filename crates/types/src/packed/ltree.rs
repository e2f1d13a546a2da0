//! `ltree`, of the extension of that name: a path of labels in a tree, `Top.Science.Astronomy`.

use super::{Kind, Reader, Value};
use crate::{Error, FormatContext, Result};

pub static LTREE: Kind = Kind {
    extension: Some("ltree"),
    ..Kind::of::<Ltree>("ltree", 16004, 16005, 'U')
};

/// Before the text, in the binary form.
pub(super) const VERSION: u8 = 1;

pub(super) fn is_of_label(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-')
}

pub struct Ltree(pub Vec<String>);

impl Ltree {
    /// Reads the text form.
    pub fn read(text: &str) -> Result<Ltree> {
        let mut last = '.';
        for (c, at) in text.chars().zip(1..) {
            if !(is_of_label(c) || (c == '.' && last != '.')) {
                return Err(Error::syntax(format!(
                    "ltree syntax error at character {at}"
                )));
            }
            last = c;
        }
        if text.ends_with('.') {
            return Err(Error::syntax("ltree syntax error").detail("Unexpected end of input."));
        }
        Ok(Ltree(
            text.split_terminator('.').map(String::from).collect(),
        ))
    }
}

impl Value for Ltree {
    fn kind(&self) -> &'static Kind {
        &LTREE
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        Ltree::read(text)
    }

    fn show(&self, _: &FormatContext) -> String {
        self.0.join(".")
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        match bytes.fixed()? {
            [VERSION] => Ltree::read(bytes.text(bytes.0.len())?),
            _ => Err(kind.malformed()),
        }
    }

    fn encode(&self) -> Vec<u8> {
        [&[VERSION], self.0.join(".").as_bytes()].concat()
    }

    /// A blank is below all that a label may have; a dot is not.
    fn key(&self) -> Vec<u8> {
        self.0.join(" ").into_bytes()
    }

    fn from_key(key: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ltree::read(&key.text(key.0.len())?.replace(' ', "."))
    }
}
