//! `point`: two coordinates, with neither an order nor `=` (PostgreSQL's manual, section 8.8.1).

use super::{Kind, Reader, Value};
use crate::text::invalid_syntax;
use crate::{Datum, FormatContext, Result, SqlType};

pub static POINT: Kind = Kind {
    len: 16,
    ordered: false,
    ..Kind::of::<Point>("point", 600, 1017, 'G')
};

pub struct Point(pub f64, pub f64);

impl Value for Point {
    fn kind(&self) -> &'static Kind {
        &POINT
    }

    fn parse(text: &str, kind: &'static Kind, format: &FormatContext) -> Result<Self> {
        let inner = text
            .trim()
            .strip_prefix('(')
            .and_then(|rest| rest.strip_suffix(')'));
        let number = |text| Datum::parse_text(text, &SqlType::Float8, format);
        match inner
            .unwrap_or(text)
            .split_once(',')
            .map(|(x, y)| (number(x), number(y)))
        {
            Some((Ok(Datum::Float8(x)), Ok(Datum::Float8(y)))) => Ok(Point(x, y)),
            _ => Err(invalid_syntax(kind.name, text)),
        }
    }

    fn show(&self, format: &FormatContext) -> String {
        let [x, y] =
            [self.0, self.1].map(|own| Datum::Float8(own).to_text(&SqlType::Float8, format));
        format!("({x},{y})")
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(Point(
            f64::from_be_bytes(bytes.fixed()?),
            f64::from_be_bytes(bytes.fixed()?),
        ))
    }

    fn encode(&self) -> Vec<u8> {
        [self.0.to_be_bytes(), self.1.to_be_bytes()].concat()
    }
}
