//! `macaddr`: six bytes (PostgreSQL's manual, section 8.9.4).

use super::{Kind, Reader, Value};
use crate::text::invalid_syntax;
use crate::{FormatContext, Result};

pub static MACADDR: Kind = Kind {
    len: 6,
    ..Kind::of::<MacAddress>("macaddr", 829, 1040, 'U')
};

/// In the lower 48 bits.
pub struct MacAddress(pub u64);

impl Value for MacAddress {
    fn kind(&self) -> &'static Kind {
        &MACADDR
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let groups: Vec<&str> = text.trim().split([':', '-', '.']).collect();
        let digits = 12 / groups.len();
        let address = groups.iter().try_fold(0, |all, group| {
            let fits = matches!(
                (groups.len(), group.len()),
                (1, 12) | (2, 6) | (3, 4) | (6, 1 | 2)
            );
            let group = u64::from_str_radix(group, 16)
                .ok()
                .filter(|_| fits && !group.starts_with('+'))?;
            Some(all << (4 * digits) | group)
        });
        address
            .map(MacAddress)
            .ok_or_else(|| invalid_syntax(kind.name, text))
    }

    fn show(&self, _: &FormatContext) -> String {
        let bytes = self.encode().into_iter().map(|byte| format!("{byte:02x}"));
        bytes.collect::<Vec<_>>().join(":")
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(MacAddress(
            bytes
                .take(6)?
                .iter()
                .fold(0, |all, byte| all << 8 | u64::from(*byte)),
        ))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.to_be_bytes()[2..].to_vec()
    }
}
