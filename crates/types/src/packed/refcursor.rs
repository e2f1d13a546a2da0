//! `refcursor`: the name of a cursor. Drivers tell by this type that a function's result is to be fetched.

use super::{Kind, Reader, Value};
use crate::{FormatContext, Result};

/// The type's row of `pg_type`.
pub static REFCURSOR: Kind = Kind::of::<CursorName>("refcursor", 1790, 2201, 'U');

struct CursorName(String);

impl Value for CursorName {
    fn kind(&self) -> &'static Kind {
        &REFCURSOR
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        Ok(CursorName(text.to_string()))
    }

    fn show(&self, _: &FormatContext) -> String {
        self.0.clone()
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(CursorName(bytes.text(bytes.0.len())?.to_string()))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.clone().into_bytes()
    }
}
