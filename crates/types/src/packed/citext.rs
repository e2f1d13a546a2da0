//! `citext`, of the extension of that name: text that keeps its letter case and compares without it.

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::{Assignment, Implicit};
use crate::{Datum, FormatContext, Result, SqlType};

pub static CITEXT: Kind = Kind {
    extension: Some("citext"),
    casts,
    ..Kind::of::<Citext>("citext", 16000, 16001, 'S')
};

pub struct Citext(pub String);

impl Value for Citext {
    fn kind(&self) -> &'static Kind {
        &CITEXT
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        Ok(Citext(text.to_string()))
    }

    fn show(&self, _: &FormatContext) -> String {
        self.0.clone()
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(Citext(bytes.text(bytes.0.len())?.to_string()))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.clone().into_bytes()
    }

    fn key(&self) -> Vec<u8> {
        folded(&self.0).into_bytes()
    }
}

/// What is compared of a value.
pub fn folded(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).collect()
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    Some(match (from, to) {
        (_, SqlType::Text | SqlType::Varchar(_)) => (Implicit, |value, _, _| {
            Ok(Datum::Text(Citext::unpack(value)?.0.into()))
        }),
        (SqlType::Char(_), _) => (Assignment, |value, _, _| {
            Ok(Citext(
                value
                    .as_str()
                    .unwrap_or_default()
                    .trim_end_matches(' ')
                    .into(),
            )
            .pack())
        }),
        _ => return None,
    })
}
