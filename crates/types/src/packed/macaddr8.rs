//! `macaddr8`: eight bytes, of which the middle two are FF and FE for an address of six (PostgreSQL's manual, section 8.9.5).

use super::macaddr::{MACADDR, MacAddress};
use super::{Cast, Kind, Reader, Value};
use crate::CastContext::Implicit;
use crate::text::invalid_syntax;
use crate::{Error, FormatContext, Result, SqlState, SqlType};

pub static MACADDR8: Kind = Kind {
    len: 8,
    casts,
    ..Kind::of::<MacAddress8>("macaddr8", 774, 775, 'U')
};

pub struct MacAddress8(pub u64);

impl MacAddress8 {
    /// Of six bytes or of eight.
    fn of(bytes: &[u8]) -> Option<MacAddress8> {
        let bytes = match *bytes {
            [a, b, c, d, e, f] => [a, b, c, 0xff, 0xfe, d, e, f],
            _ => bytes.try_into().ok()?,
        };
        Some(MacAddress8(u64::from_be_bytes(bytes)))
    }

    pub fn long(short: &MacAddress) -> MacAddress8 {
        MacAddress8((short.0 >> 24) << 40 | 0xfffe << 24 | short.0 & 0xff_ffff)
    }

    pub fn short(&self) -> Result<MacAddress> {
        if (self.0 >> 24) as u16 != 0xfffe {
            return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "macaddr8 data out of range to convert to macaddr").hint(
                "Only addresses that have FF and FE as values in the 4th and 5th bytes from the left, for example \
                 xx:xx:xx:ff:fe:xx:xx:xx, are eligible to be converted from macaddr8 to macaddr.",
            ));
        }
        Ok(MacAddress((self.0 >> 40) << 24 | self.0 & 0xff_ffff))
    }
}

impl Value for MacAddress8 {
    fn kind(&self) -> &'static Kind {
        &MACADDR8
    }

    /// Pairs of digits, behind each of which there may be one and the same separator.
    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let separator = text
            .chars()
            .find(|c| matches!(c, ':' | '-' | '.'))
            .unwrap_or(':');
        let (mut rest, mut bytes) = (text.trim_ascii(), Vec::new());
        while let Some((pair, tail)) = rest.split_at_checked(2).filter(|_| bytes.len() < 8)
            && let Some(byte) = u8::from_str_radix(pair, 16)
                .ok()
                .filter(|_| !pair.starts_with('+'))
        {
            bytes.push(byte);
            rest = tail.strip_prefix(separator).unwrap_or(tail);
        }
        let address = MacAddress8::of(&bytes).filter(|_| rest.is_empty());
        address.ok_or_else(|| invalid_syntax(kind.name, text))
    }

    fn show(&self, _: &FormatContext) -> String {
        self.0
            .to_be_bytes()
            .map(|byte| format!("{byte:02x}"))
            .join(":")
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        MacAddress8::of(bytes.take(bytes.0.len())?).ok_or_else(|| kind.malformed())
    }

    fn encode(&self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    if MACADDR.is(from) {
        return Some((Implicit, |value, _, _| {
            Ok(MacAddress8::long(&MacAddress::unpack(value)?).pack())
        }));
    }
    let short: super::Convert = |value, _, _| Ok(MacAddress8::unpack(value)?.short()?.pack());
    MACADDR.is(to).then_some((Implicit, short))
}
