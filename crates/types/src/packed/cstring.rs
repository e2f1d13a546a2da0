//! `cstring`: the text that functions for the input and output of types work on. Routines have variables of it.

use super::{Kind, Reader, Value};
use crate::{FormatContext, Result};

/// The type's row of `pg_type`.
pub static CSTRING: Kind = Kind {
    len: -2,
    ..Kind::of::<CString>("cstring", 2275, 1263, 'P')
};

/// Its characters, without the zero behind them.
pub struct CString(pub String);

impl Value for CString {
    fn kind(&self) -> &'static Kind {
        &CSTRING
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        Ok(CString(text.to_string()))
    }

    fn show(&self, _: &FormatContext) -> String {
        self.0.clone()
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(CString(bytes.text(bytes.0.len())?.to_string()))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.clone().into_bytes()
    }
}
