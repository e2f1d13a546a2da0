//! `money`: a number of cents, written as in the locale C (PostgreSQL's manual, section 8.2).

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::Assignment;
use crate::text::invalid_syntax;
use crate::{Datum, Error, FormatContext, Numeric, Result, SqlState, SqlType};

pub static MONEY: Kind = Kind {
    len: 8,
    casts,
    ..Kind::of::<Money>("money", 790, 791, 'N')
};

/// In cents.
pub struct Money(pub i64);

impl Money {
    /// 22003 for `None`.
    pub fn checked(cents: Option<i64>) -> Result<Money> {
        cents
            .map(Money)
            .ok_or_else(|| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "money out of range"))
    }

    fn of(amount: &Numeric) -> Result<Money> {
        Money::checked(
            amount
                .round(2)
                .to_i128_at_scale(2)
                .and_then(|cents| cents.try_into().ok()),
        )
    }
}

impl Value for Money {
    fn kind(&self) -> &'static Kind {
        &MONEY
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let digits = text
            .trim_start_matches([' ', '$', '-', '+', '('])
            .trim_end_matches([' ', '$', '-', ')'])
            .replace(',', "");
        let sign = if text.contains(['-', '(']) { "-" } else { "" };
        let plain = digits
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.');
        let amount = Numeric::parse(&format!("{sign}0{digits}")).filter(|_| plain);
        Money::of(&amount.ok_or_else(|| invalid_syntax(kind.name, text))?)
    }

    fn show(&self, _: &FormatContext) -> String {
        let (cents, sign) = (self.0.unsigned_abs(), if self.0 < 0 { "-" } else { "" });
        let mut whole = (cents / 100).to_string();
        for at in (1..whole.len()).rev().skip(2).step_by(3) {
            whole.insert(at, ',');
        }
        format!("{sign}${whole}.{:02}", cents % 100)
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        bytes.i64().map(Money)
    }

    fn encode(&self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }

    fn key(&self) -> Vec<u8> {
        Money(self.0 ^ i64::MIN).encode()
    }

    fn from_key(key: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(Money(key.i64()? ^ i64::MIN))
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    Some(match (from, to) {
        (_, SqlType::Numeric(_)) => (Assignment, |value, _, _| {
            Ok(Datum::Numeric(Numeric::from_i128(
                Money::unpack(value)?.0.into(),
                2,
            )))
        }),
        (SqlType::Int4 | SqlType::Int8 | SqlType::Numeric(_), _) => (Assignment, |value, _, _| {
            let money = match value {
                Datum::Numeric(amount) => Money::of(amount),
                whole => Money::checked(whole.as_i64().and_then(|whole| whole.checked_mul(100))),
            };
            Ok(money?.pack())
        }),
        _ => return None,
    })
}
