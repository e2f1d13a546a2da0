//! `inet` and `cidr`: an IPv4 or IPv6 address with the length of its network's prefix (PostgreSQL's manual, section 8.9).

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::{Assignment, Implicit};
use crate::text::invalid_syntax;
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};
use std::net::{Ipv4Addr, Ipv6Addr};

pub static INET: Kind = Kind {
    preferred: true,
    casts,
    ..Kind::of::<Inet>("inet", 869, 1041, 'I')
};
pub static CIDR: Kind = Kind {
    casts,
    ..Kind::of::<Inet>("cidr", 650, 651, 'I')
};

/// The address families on the wire.
const FAMILY_4: u8 = 2;
const FAMILY_6: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Inet {
    pub address: u128,
    /// Bits of the address: 32 or 128.
    pub width: u8,
    /// Bits of the network's prefix.
    pub prefix: u8,
    /// Then no bit is set behind the prefix.
    pub is_cidr: bool,
}

impl Inet {
    /// The bits behind the prefix.
    pub fn host_mask(self) -> u128 {
        u128::MAX
            .checked_shr(128 - u32::from(self.width - self.prefix))
            .unwrap_or(0)
    }

    pub fn network(self) -> Inet {
        Inet {
            address: self.address & !self.host_mask(),
            is_cidr: true,
            ..self
        }
    }

    /// An `inet` of this family, with as many of the bits as it has.
    pub fn with(self, address: u128, prefix: u8) -> Inet {
        let address = address & (u128::MAX >> (128 - self.width));
        Inet {
            address,
            prefix,
            is_cidr: false,
            ..self
        }
    }

    /// Whether its network contains or equals the other's.
    pub fn contains(self, other: Inet) -> bool {
        self.width == other.width
            && self.prefix <= other.prefix
            && (self.address ^ other.address) & !self.host_mask() == 0
    }

    /// The address alone.
    pub fn host(self) -> String {
        let short = Ipv4Addr::from(self.address as u32);
        match (self.width, self.address) {
            (32, _) => short.to_string(),
            (_, 0x1_0000..=0xffff_ffff) => format!("::{short}"),
            _ => Ipv6Addr::from(self.address).to_string(),
        }
    }

    fn is_valid(self) -> bool {
        self.prefix <= self.width && (!self.is_cidr || self == self.network())
    }
}

impl Value for Inet {
    fn kind(&self) -> &'static Kind {
        if self.is_cidr { &CIDR } else { &INET }
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let read = read(text, *kind == CIDR).ok_or_else(|| invalid_syntax(kind.name, text))?;
        if !read.is_valid() {
            let message = format!("invalid cidr value: \"{text}\"");
            return Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
                .detail("Value has bits set to right of mask."));
        }
        Ok(read)
    }

    fn show(&self, _: &FormatContext) -> String {
        match self.is_cidr || self.prefix < self.width {
            true => format!("{}/{}", self.host(), self.prefix),
            false => self.host(),
        }
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let (address, width, prefix) = match bytes.fixed()? {
            [FAMILY_4, prefix, _, 4] => (u32::from_be_bytes(bytes.fixed()?).into(), 32, prefix),
            [FAMILY_6, prefix, _, 16] => (u128::from_be_bytes(bytes.fixed()?), 128, prefix),
            _ => return Err(kind.malformed()),
        };
        let read = Inet {
            address,
            width,
            prefix,
            is_cidr: *kind == CIDR,
        };
        read.is_valid()
            .then_some(read)
            .ok_or_else(|| kind.malformed())
    }

    fn encode(&self) -> Vec<u8> {
        let (family, len) = if self.width == 32 {
            (FAMILY_4, 4)
        } else {
            (FAMILY_6, 16)
        };
        let head = [family, self.prefix, self.is_cidr.into(), len];
        [&head, &self.address.to_be_bytes()[usize::from(16 - len)..]].concat()
    }

    /// The family, the network, the length of its prefix, and then the host.
    fn key(&self) -> Vec<u8> {
        let unused = usize::from(16 - self.width / 8);
        let (network, address) = (
            self.network().address.to_be_bytes(),
            self.address.to_be_bytes(),
        );
        [
            &[self.width],
            &network[unused..],
            &[self.prefix],
            &address[unused..],
        ]
        .concat()
    }

    fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let [width] = key.fixed()?;
        key.take(usize::from(width / 8))?;
        let [prefix] = key.fixed()?;
        let address = key
            .0
            .iter()
            .fold(0, |all, byte| all << 8 | u128::from(*byte));
        Ok(Inet {
            address,
            width,
            prefix,
            is_cidr: *kind == CIDR,
        })
    }
}

fn read(text: &str, is_cidr: bool) -> Option<Inet> {
    let number = |digits: &str| {
        digits
            .parse::<u8>()
            .ok()
            .filter(|_| !digits.starts_with('+'))
    };
    let (host, prefix) = match text.split_once('/') {
        Some((host, prefix)) => (host, Some(number(prefix)?)),
        None => (text, None),
    };
    let (address, width, prefix) = if host.contains(':') {
        (
            host.parse::<Ipv6Addr>().ok()?.into(),
            128,
            prefix.unwrap_or(128),
        )
    } else {
        let written = host.split('.').map(number).collect::<Option<Vec<u8>>>()?;
        let mut octets = [0; 4];
        octets.get_mut(..written.len())?.copy_from_slice(&written);
        let written = written.len() as u8;
        // Without a length, a network has that of its class.
        let prefix = prefix.unwrap_or(match octets[0] {
            0..128 if is_cidr => written * 8,
            128..192 if is_cidr => written.max(2) * 8,
            192..224 if is_cidr => written.max(3) * 8,
            _ => 32,
        });
        if !is_cidr && prefix / 8 > written {
            return None;
        }
        (u32::from_be_bytes(octets).into(), 32, prefix)
    };
    (prefix <= width).then_some(Inet {
        address,
        width,
        prefix,
        is_cidr,
    })
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    Some(match to {
        _ if CIDR.is(from) && INET.is(to) => (Implicit, |value, _, _| {
            Ok(Inet {
                is_cidr: false,
                ..Inet::unpack(value)?
            }
            .pack())
        }),
        _ if INET.is(from) && CIDR.is(to) => (Assignment, |value, _, _| {
            Ok(Inet::unpack(value)?.network().pack())
        }),
        // Always with the length.
        _ if to.is_string() => (Assignment, |value, _, _| {
            let own = Inet::unpack(value)?;
            Ok(Datum::Text(format!("{}/{}", own.host(), own.prefix).into()))
        }),
        _ => return None,
    })
}
